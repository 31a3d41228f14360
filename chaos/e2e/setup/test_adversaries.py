"""One test for each row of the threat model's table, on the README's cluster. Nobody alone gets a key that is not exportable.

Each test uses Conclave's own commands, sees the guard refuse, and looks for the key's known material in all that the adversary holds.
"""

import base64
import os
import re
import shutil
import unittest

from harness import dev_cluster, documents, listens, prerequisite, until
from world import Node, World

MATERIAL = os.urandom(32)
# Base64 has another form at each of three offsets.
FORMS = [MATERIAL, MATERIAL.hex().encode(), MATERIAL.hex().upper().encode(), *(base64.b64encode(MATERIAL[at:])[:36] for at in range(3))]
KEY, UNSEAL = "cards/pan", "conclave custody unseal"


class Readme(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        world = cls.world = cls.enterClassContext(World())
        cls.ops, cls.alice, cls.quorum = world.ops, world.alice, list(world.custodians)
        world.custodians.append(world.person("carol"))
        world.plan("--hsm softhsm")
        for node in world.nodes:
            node.make_token("conclave")
        for it in [node.spawn(node.enrolment()) for node in world.nodes]:
            it.ends()
        cls.web = [world.address(it.host) for it in world.nodes]
        for node, web in zip(world.nodes, cls.web, strict=True):
            node.config.write_text(f'{node.config.read_text()}[web]\nlisten = "{web}"\n')
        world.admit_nodes().hold_ceremony()
        cls.ops("access add 'allow ops admin,user on cards'")
        (world.folder / "material").write_bytes(MATERIAL)
        cls.ops(f"key import {KEY} --material {world.folder}/material --timeout 60s")
        cls.ciphertext = cls.ops.data(f"conclave encrypt {KEY}", b"hello")
        cls.id = cls.ops("custody status")["nodes"][0]["cluster_id"]

    def tearDown(self):
        self.assertEqual(self.ops.data("conclave decrypt", self.ciphertext), b"hello")

    def assert_no_material(self, *folders):
        files = [it for folder in folders for it in folder.rglob("*") if it.is_file()]
        self.assertTrue(files)
        for file in files:
            try:
                data = file.read_bytes()
            except FileNotFoundError:
                continue  # A running node has replaced it.
            self.assertFalse(any(it in data for it in FORMS), file)

    def assert_gets_no_share(self, node, said, options="", address=None):
        """A quorum unseals as always: in a script, and at a terminal, where they do not know the key."""
        for who in self.quorum:
            self.assertRegex(who.refused(f"{UNSEAL} {options}"), f"{node.name}: not sent: .*{said}.*{node.fingerprint}")
            self.assertEqual(who.types(f"{UNSEAL} {options}", ("Do you know this node", "n"))[0], 1)
        self.assertEqual(self.custody(node, options), ("sealed", []))
        self.assertIn(b"sealed", self.ops.attempt(f"conclave decrypt --endpoint {address or node.api}", self.ciphertext).stderr)
        self.assert_no_material(node.home, self.ops.home)

    def custody(self, node, options=""):
        (found,) = (it for it in self.ops(f"custody status {options}")["nodes"] if it["node"] == node.name)
        return found.get("state"), found.get("submitted_by")

    def restart(self, node):
        node.restart()
        until(lambda: self.custody(node)[0] == "sealed", "the node to answer")

    def unseal(self):
        for who in self.quorum:
            who.run(UNSEAL)


class Adversaries(Readme):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.other = cls.enterClassContext(dev_cluster(log="off"))

    def offer_region(self, name):
        """The other cluster asks to be a region. Returns the fingerprint that custodians would approve."""
        offer = self.other.run(f"conclave region follow {self.id} --web {','.join(self.web)} --home-ca {self.ops.authority}/ca.pem")
        (self.ops.home / "offer").write_bytes(offer)
        self.ops(f"region add {name} offer")
        return self.region(name)["fingerprint"]

    def region(self, name):
        (found,) = (it for it in self.ops("region status")["regions"] if it["name"] == name)
        return found

    def assert_not_linked(self, name):
        self.assertIn("is not linked", self.ops.refused(f"conclave region share cards {name}"))
        self.assertNotEqual(self.other.attempt("decrypt", self.ciphertext).returncode, 0)
        self.assert_no_material(self.other.folder)

    def restore(self, name, source):
        """The holder of the authority makes a cluster of one node from a copy."""
        ops, node = self.ops, Node(self.world, name)
        tls = f'[tls]\nca = "{ops.authority}/ca.pem"\ncert = "cert.pem"\nkey = "key.pem"\n'
        text = f'[cluster]\nid = "{self.id}"\nmay_be_alone = true\n[node]\ndata_dir = "data"\n{tls}[hsm]\nkind = "software"\n'
        node.config.write_text(text + '[log]\nformat = "json"\nlevel = "info"\n')
        trust = f"--verifier-key {ops('audit root')['verifier_key']} --accept-loss"
        restoring = node.spawn(f"conclaved restore --config node.toml --name {name} --api {node.api} --peer {node.peer} {source} {trust}")
        number = re.findall(r"/node/(\d+)", restoring.ends())[-1]
        ops(f"authority issue --node {number} --name {node.host} --key-out {node.home}/key.pem --out {node.home}/cert.pem")
        node.start()
        self.addCleanup(node.kill)
        until(lambda: documents(ops.attempt(f"conclave cluster members --endpoint {node.api} --output json").stdout), "the members")
        return node

    def test_the_administrator_cannot_export_the_key(self):
        self.ops("access add 'allow ops export on cards'")
        self.ops("key create cards/wrapping")
        self.assertRegex(self.ops.refused(f"conclave key export {KEY} --to-key cards/wrapping --out wrapped"), "not exportable")
        self.assert_no_material(self.ops.home)

    def test_the_administrator_adds_a_learner(self):
        learner, restarted = Node(self.world, "learner"), self.world.nodes[0]
        learner.make_token("conclave")
        self.world.add_learner(learner)
        self.addCleanup(learner.kill)
        self.addCleanup(self.ops, "cluster remove learner")
        self.restart(restarted)
        self.assert_gets_no_share(learner, "is new to you")
        self.assertEqual(self.custody(restarted)[0], "unsealed")

    def test_the_administrator_certifies_another_key_for_a_known_node(self):
        node = self.world.nodes[2]
        cert = node.tls / "cert.pem"
        own = {it: it.read_text() for it in (node.config, cert)}
        node.kill()
        self.ops(f"authority issue --node 3 --key-out {node.home}/other.key --out {node.home}/other.pem")
        node.config.write_text(re.sub(r'"hsm:\w+"', '"other.key"', own[node.config]))
        shutil.copy(node.home / "other.pem", cert)
        self.restart(node)
        self.assert_gets_no_share(node, "THE KEY HAS CHANGED")
        for file, text in own.items():
            file.write_text(text)
        self.restart(node)
        self.unseal()

    def test_the_administrator_has_certificates_in_the_names_of_all_custodians(self):
        fingerprint, custody = self.offer_region("forged"), self.ops("custody status")["nodes"][0]
        self.addCleanup(self.ops, "region remove forged")
        for number, name in enumerate(("alice", "bob", "carol"), 1):
            who = self.world.issued(name)
            recipient = who("custody keygen --out identity.txt")["recipient"]
            # All of a share file but its last line is public (docs/internals/format/share.md).
            public = f"cluster: {self.id}\nset: {custody['set_id']}\ngeneration: {custody['generation']}\ncustodian: {name}"
            text = f"conclave-share-v1\n{public}\nthreshold: 2\ncount: 3\nshare: {number:02x}{os.urandom(112).hex()}\n"
            who.data(f"{prerequisite('tool', 'age')} --encrypt --recipient {recipient} --output share.age", text.encode())
            said = who.refused(f"conclave region approve forged {fingerprint} --share share.age --identity identity.txt")
            self.assertRegex(said, "error: .*signature")
        self.assert_not_linked("forged")

    def test_the_administrator_joins_a_rekey_in_the_names_of_custodians(self):
        self.ops("custody reshare")
        self.addCleanup(self.ops, "custody abandon")
        for who in self.world.custodians:
            who("custody keygen --out next.txt")
            who("custody join --identity next.txt")
        impostor = self.world.issued("alice")
        impostor("custody keygen --out impostor.txt")
        impostor("custody join --identity impostor.txt")
        approve = f"conclave custody approve {self.ops('custody status')['nodes'][0]['handover']['digest']}"
        self.assertIn("poses as you", self.alice.refused(approve))
        self.assertEqual(self.quorum[1].types(approve, ("this recipient is theirs", "n"))[0], 1)
        self.assertEqual(self.ops("custody status")["nodes"][0]["handover"]["approved_by"], [])

    def test_one_custodian_even_with_the_administrator(self):
        fingerprint, node = self.offer_region("lonely"), self.world.nodes[1]
        self.addCleanup(self.ops, "region remove lonely")
        self.addCleanup(self.unseal)
        self.ops("custody seal --node 2")
        for _ in range(2):
            self.alice.run(UNSEAL)
            self.alice(f"region approve lonely {fingerprint}")
        self.assertEqual(self.custody(node), ("sealed", ["alice"]))
        self.assert_not_linked("lonely")
        self.assertIn(b"error", self.alice.attempt("conclave decrypt", self.ciphertext).stderr)
        self.assert_no_material(self.alice.home)

    def test_the_administrator_of_a_region(self):
        region, ops = self.other, self.ops
        fingerprint = self.offer_region("eu")
        self.addCleanup(ops, "region remove eu")
        self.assertIn(b"region eu waits for approval", self.alice.attempt("conclave custody attend").stderr)
        self.assertEqual(self.alice.types("conclave custody attend", ("Type the fingerprint", "0" * 32))[0], 1)
        self.assertEqual(self.alice.types("conclave custody attend", ("Type the fingerprint", fingerprint))[0], 0)
        self.quorum[1](f"region approve eu {fingerprint}")
        until(lambda: ops.attempt("conclave region share cards eu").returncode == 0, "the region to reach home")
        region.wait_for(f"key get {KEY}", lambda it: it.get("name") == KEY)
        ops("key create unshared/key")
        region("key create own/wrapping")
        stranger = f"region follow {self.id} --web {self.web[0]} --home-ca cluster/ca.pem"
        for line, said in (
            (f"key export {KEY} --to-key own/wrapping --out wrapped", "ASK_HOME|PERMISSION_DENIED"),
            ("decrypt", "may not decrypt"),
            ("key get unshared/key", "NOT_FOUND"),
            (stranger, "custodians"),
        ):
            done = region.attempt(line, self.ciphertext)
            self.assertNotEqual(done.returncode, 0, line)
            self.assertRegex(done.stderr.decode(), said)
        region("backup take --out region.backup")
        self.assert_no_material(region.folder)

    def test_a_disk(self):
        node = self.world.nodes[1]
        node.kill()
        disk = shutil.copytree(node.home / "data", self.world.folder / "disk")
        self.restart(node)
        self.unseal()
        self.assert_no_material(disk)
        self.assertFalse([it for it in disk.rglob("*.pem") if "PRIVATE KEY" in it.read_text()])
        copy = self.restore("from-disk", f"--survivor {disk} --trust-records")
        self.assert_gets_no_share(copy, "is new to you", f"--endpoint {copy.api}")

    def test_a_backup(self):
        self.ops("backup take --out taken.backup")
        copy = self.restore("from-backup", f"--file {self.ops.home}/taken.backup")
        self.assert_gets_no_share(copy, "is new to you", f"--endpoint {copy.api}")
        self.assertEqual(self.alice.known_nodes(), ["kms1", "kms2", "kms3"])


class StolenMachine(Readme):
    def test_the_identity_of_a_node(self):
        """A copy of the machine has SoftHSM's token, and so the pinned key. With it, the thief can move the node, as ops does here."""
        node, thief = self.world.nodes[2], Node(self.world, "thief")
        thief.api, thief.peer = thief.new_address(), thief.new_address()
        self.ops(f"cluster move kms3={thief.place.partition('=')[2]}")
        until(lambda: not listens(node.api), "the old port to close")
        node.kill()
        shutil.copytree(node.home, thief.home, dirs_exist_ok=True)
        for file in thief.config, thief.home / "softhsm2.conf":
            file.write_text(file.read_text().replace(str(node.home), str(thief.home)))
        thief.variables["SOFTHSM2_CONF"] = str(thief.home / "softhsm2.conf")
        thief.start()
        self.assertEqual(thief.fingerprint, node.fingerprint)
        until(lambda: self.custody(node)[0] == "sealed", "the thief to answer")
        self.assert_gets_no_share(node, "THE ADDRESS HAS CHANGED", address=thief.api)
        self.assert_no_material(thief.home)
