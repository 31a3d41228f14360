"""Custodians pin the keys of nodes, and protect their identities (docs/operate/custodians.md)."""

import json
import os
import shutil
from pathlib import Path

from harness import PROGRAMS, prerequisite
from world import PASSPHRASE, Case, Node, World

UNSEAL, QUESTION = "conclave custody unseal", "Do you know this node"
TOKEN = "AGE-PLUGIN-MOCK-1Z8UG54"


def plug_in(who):
    """Gives this person the mock token, and its identity in token.txt."""
    (who.home / "token").write_bytes(os.urandom(16))
    (who.home / "token.txt").write_text(f"# Serial: 1\n{TOKEN}\n")
    who.variables |= {"MOCK_TOKEN": str(who.home / "token"), "PATH": f"{PROGRAMS}:{Path(__file__).parent}:{os.environ['PATH']}"}


class KnownNodes(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(World(1)).plan()
        cls.node, cls.alice, cls.bob = cls.cluster.nodes[0], cls.cluster.alice, cls.cluster.bob
        cls.enrolled = cls.node.run(cls.node.enrolment())
        cls.cluster.admit_nodes().hold_ceremony()
        (cls.pins,) = cls.alice.profile.glob("known-nodes-*")
        cls.pinned = cls.pins.read_text()

    def setUp(self):
        self.pins.write_text(self.pinned)
        self.cluster.ops("custody seal --node 1")
        self.cluster.ops("custody cancel")

    def shares_given(self):
        return self.cluster.ops("custody status")["nodes"][0]["submitted_by"]

    def test_the_operator_reads_the_pinned_fingerprint_on_the_node(self):
        self.assertIn(self.node.fingerprint.replace("-", ""), self.pinned)
        self.assertIn(self.node.fingerprint, self.enrolled)
        self.node.kill()
        checked = json.loads(self.node.run("conclaved check --config node.toml --output json"))
        self.node.restart()
        self.cluster.unseal()
        self.assertEqual(checked["key_fingerprint"], self.node.fingerprint)

    def test_without_pins_a_script_is_warned_and_a_person_is_asked(self):
        self.pins.unlink()
        self.assertIn("pinned no nodes", self.alice.attempt(UNSEAL).stderr.decode())
        self.assertEqual((self.shares_given(), self.pins.exists()), (["alice"], False))
        self.cluster.ops("custody cancel")
        self.assertEqual(self.alice.types(UNSEAL, (QUESTION, "n"))[0], 1)
        self.assertIn("UNKNOWN_NODE", self.alice.refused(f"{UNSEAL} --output json --trust-node {'0' * 24}"))
        self.assertEqual(self.shares_given(), [])
        code, screen = self.alice.types(UNSEAL, (QUESTION, "y"))
        self.assertIn(f"node 1 (kms1, at {self.node.api}) is new to you, with the key {self.node.fingerprint}", screen)
        self.assertEqual((code, self.shares_given(), self.pins.read_text()), (0, ["alice"], self.pinned))

    def test_the_connection_for_the_share_must_prove_the_key_that_was_shown(self):
        files = {it: it.read_bytes() for it in (self.node.tls / "key.pem", self.node.tls / "cert.pem")}

        def swap_the_key_and_agree():
            self.node.kill()
            for it in files:
                it.unlink()
            self.cluster.ops(f"authority issue --node 1 --key-out {self.node.tls}/key.pem --out {self.node.tls}/cert.pem")
            self.node.restart()
            return "y"

        self.pins.write_text("")
        code, screen = self.alice.types(UNSEAL, (QUESTION, swap_the_key_and_agree))
        self.assertIn("another key than the pinned one", screen)
        self.assertEqual((code, self.shares_given(), self.pins.read_text()), (1, [], self.pinned))
        self.node.kill()
        for it, data in files.items():
            it.write_bytes(data)
        self.node.restart()

    def test_a_damaged_or_empty_file_sends_nothing(self):
        for text, said in ((self.pinned[:-20], "line 3"), ("", "is new to you")):
            self.pins.write_text(text)
            self.assertIn(said, self.alice.refused(UNSEAL))
        self.assertEqual(self.shares_given(), [])

    def test_pins_lie_beside_a_share_that_is_elsewhere(self):
        self.pins.unlink()
        (stick := self.alice.home / "stick").mkdir()
        shutil.copy(self.alice.profile / "share.age", stick)
        self.alice.run(f"{UNSEAL} --share stick/share.age --trust-node {self.node.fingerprint.upper()}")
        self.assertEqual((self.alice.known_nodes(stick), self.pins.exists()), (["kms1"], False))

    def test_attend_and_approve_send_nothing_to_an_unknown_node(self):
        ops, alice = self.cluster.ops, self.alice
        self.pins.write_text("")
        self.assertIn("is new to you", alice.refused("conclave custody attend --yes"))
        self.assertEqual(self.shares_given(), [])
        self.cluster.unseal(f"--trust-node {self.node.fingerprint}")
        self.pins.write_text("")
        digest = ops("custody rotate-kek")["handover"]["digest"]
        self.addCleanup(ops, "custody abandon")
        self.assertIn("is new to you", alice.refused(f"conclave custody approve {digest}"))
        self.assertEqual(ops("custody status")["nodes"][0]["handover"]["approved_by"], [])
        self.assertEqual(alice(f"custody approve {digest} --trust-node {self.node.fingerprint}")["handover"]["approved_by"], ["alice"])


class Ceremony(Case):
    def test_protected_identities_attend_and_a_member_that_appears_meanwhile_gets_nothing(self):
        world = self.world(1).plan().start()
        ops, alice, bob, late = world.ops, world.alice, world.bob, Node(world, "late")
        plug_in(bob)
        ceremony = ops.spawn("conclave custody ceremony --yes")
        for who, lock in ((alice, "--with-passphrase"), (bob, "--with-plugin token.txt")):
            who.run(f"conclave enrol {world.invitation(who.name)} {lock}")
            self.assertNotIn("AGE-SECRET-KEY", (who.profile / "identity.txt").read_text())
        ceremony.says("the root key is made").kill()
        code, screen = alice.types("conclave custody attend --wait 1s", ("The passphrase of", PASSPHRASE), ("[y/N]", "y"))
        self.assertRegex(screen, f"(?s)The nodes' fingerprint is .* kms1 .* {world.nodes[0].fingerprint}.*waited for bob")
        self.assertEqual((code, alice.known_nodes()), (1, ["kms1"]))

        attending = alice.spawn("conclave custody attend --yes").says("waiting for bob")
        world.add_learner(late)
        bob.spawn("conclave custody attend --yes")
        self.assertIn(f"(late, at {late.api}) is new to you", attending.ends(well=False))
        states = [(it["state"], "alice" in it["submitted_by"]) for it in ops("custody status")["nodes"]]
        self.assertEqual(states, [("unsealed", False), ("sealed", False)])


class Steps(Case):
    """The single steps have the checks of `attend`."""

    def test_an_unseal_that_waits_does_not_undo_a_seal_that_comes_meanwhile(self):
        world = self.world().plan().start().hold_ceremony()
        world.ops("custody seal --node 3")
        waiting = world.alice.spawn(f"{UNSEAL} --wait 5m").says("waiting for kms3 to be unsealed")
        world.ops("custody seal --node 2 --reason intrusion")
        waiting.says("kms2 to be unsealed: it was sealed while this command ran")
        self.assertEqual([it["submitted_by"] for it in world.ops("custody status")["nodes"]], [[], [], ["alice"]])

    def test_a_profile_knows_the_recipient_with_which_it_has_joined(self):
        world = self.world(1).plan().start()
        ops, alice, bob = world.ops, world.alice, world.bob
        asking = [world.ask(who, world.invitation(who.name)) for who in world.custodians]
        ops("authority admit")
        for it in asking:
            it.ends()
        ops("custody init --custodian alice,bob --threshold 2 --out shares")
        for who in world.custodians:
            shutil.copy(ops.home / f"shares/{who.name}/share.age", who.profile)
            who("custody confirm")
        ops("custody reshare")
        for who in world.custodians:
            who("custody keygen --out new.txt")
            who("custody join --identity new.txt")
        digest = ops("custody status")["nodes"][0]["handover"]["digest"]

        # A node refuses the share of another custodian. The command still says which node has got it.
        others = f"--share {bob.profile}/share.age --identity {bob.profile}/identity.txt"
        self.assertIn("your share goes to node 1", alice.refused(f"conclave custody approve {digest} {others}"))

        # A join that is refused changes nothing.
        alice.refused("conclave custody join --recipient age1nonsense")
        self.assertNotIn("has not joined", alice.attempt(f"conclave custody approve {digest}").stderr.decode())
        # Without signatures and pins, a script that has joined on another machine is warned.
        (bob.profile / "joined-with.txt").unlink()
        approved = bob.attempt(f"conclave custody approve {digest}")
        self.assertRegex(approved.stderr.decode(), "warning: the new share of bob would go to .* has not joined")
        self.assertEqual((approved.returncode, ops("custody status")["nodes"][0]["handover"]["drawn"]), (0, True))


class Identities(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(World(1)).plan().start().hold_ceremony()
        cls.alice, cls.age = cls.cluster.alice, prerequisite("tool", "age")
        plug_in(cls.alice)
        cls.alice.variables["IDENTITY"] = str(cls.alice.profile / "identity.txt")

    def rehearse(self, identity):
        return f"conclave custody rehearse --identity {identity}"

    def test_age_and_conclave_open_each_others_files_with_a_passphrase(self):
        alice = self.alice
        typed = [("Choose the passphrase", PASSPHRASE), ("Once more", PASSPHRASE)]
        self.assertEqual(alice.types("conclave custody keygen --with-passphrase --out ours.txt", *typed)[0], 0)
        self.assertEqual(alice.types(f"{self.age} --encrypt --identity ours.txt -o hello.age token.txt", ("passphrase", PASSPHRASE))[0], 0)
        self.assertIn(TOKEN, alice.types(f"{self.age} --decrypt --identity ours.txt hello.age", ("passphrase", PASSPHRASE))[1])

        line = f"{self.age} --encrypt --passphrase --armor --output theirs.txt {alice.variables['IDENTITY']}"
        alice.types(line, ("Enter passphrase", PASSPHRASE), ("Confirm passphrase", PASSPHRASE))
        alice.run(self.rehearse("theirs.txt"))
        (alice.home / "short").write_text("too short")
        self.assertIn("does not open with this passphrase", alice.refused(self.rehearse("theirs.txt --passphrase-file short")))
        self.assertIn("needs a passphrase", alice.refused(self.rehearse("theirs.txt"), CONCLAVE_PASSPHRASE_FILE=""))
        self.assertIn("at least 12", alice.refused("conclave custody keygen --with-passphrase --out no.txt --passphrase-file short"))

    def test_age_and_conclave_open_each_others_files_with_a_token(self):
        alice, keygen = self.alice, "conclave custody keygen --with-plugin token.txt --out"
        recipient = alice.run(f"{keygen} own.txt").strip()
        script = f"sed -n '/^-----BEGIN/,$p' own.txt | {self.age} --decrypt --identity token.txt"
        self.assertIn(recipient, alice.data("sh", script.encode(), MOCK_WITHOUT_PIN="yes").decode())

        script = f"(cat token.txt; {self.age} --encrypt --armor --identity token.txt $IDENTITY) > locked.txt"
        alice.data("sh", script.encode())
        code, screen = alice.types(self.rehearse("locked.txt"), ("The PIN of the mock token", PASSPHRASE))
        self.assertEqual((code, "Touch the mock token" in screen), (0, True))
        for variables, said in (
            ({"MOCK_TOKEN": "/absent"}, "no token is plugged in"),
            ({"MOCK_TOKEN": str(alice.home / "token.txt")}, "age-plugin-mock has failed"),
            ({"CONCLAVE_PASSPHRASE_FILE": "token.txt"}, "token.txt|the PIN is wrong"),
            ({"PATH": str(PROGRAMS)}, "age-plugin-mock"),
        ):
            self.assertRegex(alice.refused(self.rehearse("locked.txt"), **variables), said)
        self.assertIn("keygen --with-plugin", alice.refused(self.rehearse("token.txt")))
        alice.refused(f"{keygen} never.txt", CONCLAVE_PASSPHRASE_FILE="")
        self.assertFalse((alice.home / "never.txt").exists())
