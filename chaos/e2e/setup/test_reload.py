"""A reload applies all changes or none (docs/operate/configuration.md), and members move (docs/operate/members.md)."""

import json
import re
import signal
import socket
import unittest

from harness import listens, split, until
from world import SOFTHSM, Case, World, blocks


class Reload(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.world = cls.enterClassContext(World(1))
        cls.ops, cls.node = cls.world.ops, cls.world.nodes[0]
        cls.world.plan()
        # With a token, `enrol` tries every algorithm, and its RSA keys take many seconds.
        cls.node.run(cls.node.enrolment())
        cls.node.make_token("conclave")
        hsm = f'kind = "pkcs11"\nmodule = "{SOFTHSM}"\ntoken = "conclave"\npin_file = "pin"\nresidency = "session"'
        cls.node.config.write_text(cls.node.config.read_text().replace('kind = "software"', hsm))
        cls.world.admit_nodes().hold_ceremony()
        cls.thief = cls.world.issued("thief")
        cls.ops("authority revoke thief")
        cls.planned = cls.node.config.read_text()
        cls.metrics = re.search(r'listen = "(.*)"', cls.planned)[1]

    def tearDown(self):
        self.reload(self.planned)
        self.ops.all_gets_right()
        self.ops.round_trip()

    def reload(self, text):
        self.node.config.write_text(text)
        return self.ops("cluster reload")["nodes"][0]["changed"]

    def address(self):
        return self.world.address(self.node.host)

    def get(self, url):
        options = f"--disable --silent --noproxy '*' --cacert {self.ops.authority}/ca.pem --output /dev/null --write-out '%{{http_code}}'"
        return int(self.ops.run(f"curl {options} {url}"))

    def logs_details(self):
        start = len(self.node.process.said)
        self.ops.round_trip()
        return '"DEBUG"' in self.node.process.said[start:]

    def own_files(self, text=None, **settings):
        """The configuration with files that the operator manages."""
        (self.node.tls / "crl.pem").unlink(missing_ok=True)
        text = (text or self.planned).replace("managed = true\n", "")
        for name, value in settings.items():
            text = re.sub(rf"(?m)^{name} = .*\n", "", text).replace("[tls]\n", f"[tls]\n{name} = {value!r}\n")
        return text

    def certify(self, name, request):
        self.ops(f"authority issue --node 1 --name {self.node.host} --request {request} --out {self.node.home}/{name}")
        return blocks((self.node.home / name).read_text(), "CERTIFICATE")[0]

    def test_the_log_level(self):
        self.assertEqual(self.reload(self.planned), [])
        self.assertFalse(self.logs_details())
        self.assertEqual(self.reload(self.planned.replace('"info"', '"debug"')), ["log.level"])
        self.assertTrue(self.logs_details())
        self.reload(self.planned)
        self.assertFalse(self.logs_details())

    def test_a_revocation_list_that_is_added_later(self):
        self.reload(self.own_files())
        self.assertFalse(self.thief.is_locked_out(self.node))
        self.assertEqual(self.reload(self.own_files(crl=[f"{self.ops.authority}/crl.pem"])), ["tls"])
        self.assertTrue(self.thief.is_locked_out(self.node))

    def test_a_new_key_in_a_file(self):
        self.node.openssl_key("new.key")
        self.node.run("openssl req -new -key new.key -subj /CN=kms1 -out file.csr")
        certificate = self.certify("file.pem", self.node.home / "file.csr")
        self.assertEqual(self.reload(self.own_files(key="new.key", cert="file.pem")), ["tls"])
        self.assertEqual(self.node.shown(), certificate)
        self.ops.round_trip()

    def test_a_new_key_in_the_hsm(self):
        for label in ("first", "second"):
            self.node.config.write_text(self.own_files(key=f"hsm:{label}"))
            (self.node.home / "hsm.csr").write_text(self.node.run("conclaved certificate-request --config node.toml"))
            certificate = self.certify(f"{label}.pem", self.node.home / "hsm.csr")
            self.assertEqual(self.reload(self.own_files(key=f"hsm:{label}", cert=f"{label}.pem")), ["tls"])
            self.assertEqual(self.node.shown(), certificate)
            self.ops.round_trip()

    def test_ports_open_move_and_close(self):
        without = re.sub(r"\[metrics\]\n.*\n", "", self.planned)
        for section in ("web", "kmip", "metrics"):
            with self.subTest(section):
                self.reload(without)
                before = None
                for address in (self.address(), self.address(), None):
                    self.assertEqual(self.reload(without + (f'[{section}]\nlisten = "{address}"\n' if address else "")), [section])
                    if address and section == "metrics":
                        self.assertEqual(self.get(f"http://{address}/ready"), 200)
                    elif address:
                        self.assertEqual(self.node.shown(address), self.node.shown())
                    if before:
                        until(lambda closed=before: not listens(closed), "the old port to close")
                    before = address

    def test_doors_open_and_close(self):
        web = self.address()
        for doors, status in [([], 404), (["vault"], 403), (["aws"], 404), (["aws", "vault"], 403), ([], 404)]:
            self.reload(f'{self.planned}[web]\nlisten = "{web}"\ndoors = {doors}\n')
            self.assertEqual(self.get(f"https://{web}/v1/demo/keys/first"), status, doors)

    def test_a_refused_reload_changes_nothing(self):
        old_web, web, metrics, taken = (self.address() for _ in range(4))
        self.enterContext(socket.create_server(split(taken)))
        self.node.openssl_key("wrong.key")
        self.reload(f'{self.planned}[web]\nlisten = "{old_web}"\n')
        certificate = self.node.shown()
        right = self.planned.replace('"info"', '"debug"').replace(self.metrics, metrics) + f'[web]\nlisten = "{web}"\ndoors = ["vault"]\n'
        for text, reason in [
            (right + "[kmip\n", "node.toml"),
            (right + "dors = []\n", "dors"),
            (right + f'[kmip]\nlisten = "{taken}"\n', re.escape(taken)),
            (right.replace(metrics, taken), re.escape(taken)),
            (self.own_files(right, key="wrong.key"), "wrong.key"),
            (self.own_files(right, key="hsm:missing"), "missing"),
            (self.own_files(right, crl=["missing.crl"]), "missing.crl"),
            (right.replace('"debug"', '"loud"'), "log.level"),
            (right + "[raft]\nheartbeat_ms = 50\n", r"\[raft\] needs a restart"),
            (right.replace('"session"', '"token"'), r"\[hsm\] needs a restart"),
            (right.replace(self.node.peer, self.address()), "conclave cluster move"),
        ]:
            with self.subTest(reason):
                self.node.config.write_text(text)
                self.assertRegex(self.ops.refused("conclave cluster reload"), reason)
                self.assertRegex(self.ops.status(), reason)
                self.assertRegex(self.node.process.said.rpartition("was not reloaded, and nothing has changed")[2], reason)
                self.assertFalse(self.logs_details())
                self.assertEqual(self.node.shown(), certificate)
                self.assertEqual(self.get(f"http://{self.metrics}/ready"), 200)
                self.assertEqual(self.get(f"https://{old_web}/v1/demo/keys/first"), 404)
                until(lambda: not listens(web) and not listens(metrics), "the new ports to close")
        self.assertEqual(self.reload(right), ["log.level", "web", "metrics"])

    def test_sighup(self):
        web = self.address()
        self.node.config.write_text(self.planned + "[web\n")
        self.node.process.child.send_signal(signal.SIGHUP)
        self.ops.status_says("node.toml")
        self.node.config.write_text(f'{self.planned}[web]\nlisten = "{web}"\n')
        self.node.process.child.send_signal(signal.SIGHUP)
        until(lambda: listens(web), "the web port")
        until(lambda: self.last_reload() == ("", "changed: web"), "the audit record")

    def last_reload(self):
        records = [json.loads(it)["record"] for it in self.ops.run("conclave audit export").splitlines()]
        return next(((it["principal"], it["detail"]) for it in reversed(records) if it["operation"] == "ReloadConfiguration"), None)

    def test_the_audit_log_names_the_caller_and_the_sections(self):
        self.reload(f'{self.planned}[web]\nlisten = "{self.address()}"\n')
        self.assertEqual(self.last_reload(), ("ops", "changed: web"))


class Moves(Case):
    def move(self, world, nodes):
        old = [address for it in nodes for address in (it.api, it.peer)]
        for it in nodes:
            it.host = world.host()
            it.api, it.peer = world.address(it.host), world.address(it.host)
        world.ops(f"cluster move {' '.join(it.place for it in nodes)}")
        until(lambda: not any(map(listens, old)), "the old ports to close")
        self.check(world)

    def check(self, world):
        members = world.ops("cluster members")["members"]
        self.assertEqual([(it["api_address"], it["peer_address"]) for it in members], [(it.api, it.peer) for it in world.nodes])
        world.ops.all_gets_right()
        for node in world.nodes:
            world.ops.round_trip(f"--endpoint {node.api}")

    def test_one_node_and_all_nodes_move_and_restart(self):
        world = self.world().plan().start().hold_ceremony()
        self.move(world, world.nodes[1:2])
        self.move(world, world.nodes)
        world.ops("cluster reload")
        for node in world.nodes:
            node.kill()
        for node in world.nodes:
            node.restart()
        for who in world.custodians:
            world.tell_endpoints(who, world.nodes)
        world.ops.status_says("leader")
        world.unseal()
        self.check(world)

    def test_no_node_moves_to_a_port_that_another_process_has(self):
        world = self.world().plan().start()
        node, host = world.nodes[1], world.host()
        with socket.create_server((host, split(node.peer)[1])):
            self.assertIn("another process", world.ops.refused(f"conclave cluster move kms2={host}"))
        self.assertEqual(world.ops("cluster members")["members"][1]["peer_address"], node.peer)

    def test_a_configuration_that_contradicts_the_cluster_is_reported(self):
        world = self.world().plan().start()
        first, _, third = world.nodes
        world.ops("access add 'allow ops user on demo'")
        wrong = world.address(third.host)
        first.config.write_text(first.config.read_text().replace(third.api, wrong))
        first.restart()
        world.ops.status_says(f"kms1: its configuration has kms3 at .*{wrong}.* but the cluster has kms3 at .*{third.api}")
