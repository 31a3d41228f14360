"""Each step of docs/operate/setup.md can be repeated after an interruption, and the plan can be made at a terminal."""

import os
import pty
import select
import subprocess
import termios

from harness import PATIENCE_S, PROGRAMS, slow, until
from world import PASSPHRASE, Case

CEREMONY, ATTEND = "conclave custody ceremony --yes", "conclave custody attend --yes"


def kill_at(machine, line, pattern):
    """Kills the program as soon as it has made a file."""
    process = machine.spawn(line)
    while not any(machine.home.glob(pattern)):
        assert process.child.poll() is None or any(machine.home.glob(pattern)), process.said
    process.kill()


def join(world):
    """Ends with custodians who have joined, and without a root key."""
    asking = [world.ask(who, world.invitation(who.name)) for who in world.custodians]
    world.ops("authority admit")
    for it in asking:
        it.ends()
    return world


def finish(world):
    for it in [world.ops.spawn(CEREMONY), *(who.spawn(ATTEND) for who in world.custodians)]:
        it.ends()
    world.first_key()
    world.ops.round_trip()


class Interruptions(Case):
    @slow
    def test_each_step_can_be_killed_and_repeated(self):
        world = self.world().plan()
        ops, alice, bob = world.ops, world.alice, world.bob
        for node, file in zip(world.nodes, ["node.toml", "data/tls/key.pem", "data/tls/request.pem"], strict=True):
            kill_at(node, node.enrolment(), file)
            node.run(node.enrolment())
            node.start().kill()
        for file in ["pending/*/key.pem", "pending/*/request.pem", "key.pem", "cert.pem"]:
            kill_at(ops, f"conclave enrol {world.invitation('ops')}", f".config/conclave/profiles/ops/{file}")
        ops(f"enrol {world.invitation('ops')}")
        enrol = f"conclave enrol {world.invitation('alice')}"
        kill_at(alice, enrol, ".config/conclave/profiles/alice/pending/*/key.pem")
        alice.spawn(f"{enrol} --timeout 200ms").says("waiting for a node that answers").kill()
        ops.spawn(f"{CEREMONY} --timeout 200ms").says("waiting for nodes to enrol").kill()

        for node in world.nodes:
            node.start()
        kill_at(ops, CEREMONY, ".config/conclave/authority/nodes/*.pem")
        ops.spawn(CEREMONY).says("waiting for alice, bob to run `conclave enrol`").kill()
        for who in world.custodians:
            world.ask(who, world.invitation(who.name)).kill()
        ops.spawn(CEREMONY).says("admitted alice").kill()
        for file in ["cert.pem", "identity.txt"]:
            kill_at(alice, enrol, f".config/conclave/profiles/alice/{file}")
        alice.run(enrol)
        alice.spawn(ATTEND).says("waiting for the administrator").kill()
        bob(f"enrol {world.invitation('bob')}")

        ops.spawn(CEREMONY).says("the root key is made").kill()
        kill_at(alice, ATTEND, ".config/conclave/profiles/alice/share.age")
        share = (alice.profile / "share.age").read_bytes()
        alice.spawn(ATTEND).says("waiting for .*bob").kill()
        bob.spawn(ATTEND).says("you have confirmed").kill()
        finish(world)
        self.assertEqual((alice.profile / "share.age").read_bytes(), share)

        # At the end, each step changes nothing.
        for node in world.nodes:
            self.assertIn("has its certificate already", node.run(node.enrolment()))
        for who, line in [(alice, enrol), (alice, ATTEND), (ops, CEREMONY)]:
            who.run(line)
        self.assertEqual(len(ops("authority list")["certificates"]), 6)
        self.assertEqual((alice.profile / "share.age").read_bytes(), share)
        ops.round_trip()

    @slow
    def test_the_ceremony_is_held_again_if_its_node_restarts_before_all_have_their_shares(self):
        world = join(self.world().plan().start())
        ceremony = world.ops.spawn(CEREMONY).says("the root key is made")
        attending = world.alice.spawn(ATTEND).says("you have confirmed")
        void = (world.alice.profile / "share.age").read_bytes()
        (maker,) = (it for it in world.nodes if "the root key was made" in it.process.said)
        maker.restart()
        for it in (world.bob.spawn(ATTEND), attending, ceremony):
            it.ends()
        self.assertNotEqual((world.alice.profile / "share.age").read_bytes(), void)
        self.assertEqual([it.read_bytes() for it in world.alice.profile.glob("share.age.*")], [void])
        world.first_key()
        maker.restart()
        world.unseal()
        world.ops.round_trip(f"--endpoint {maker.api}")

    def test_a_custodian_gets_a_post_quantum_share_and_unseals_with_the_profile(self):
        world = join(self.world(1).plan().start())
        enrol = f"conclave enrol {world.invitation('alice')} --post-quantum"
        self.assertIn("is classical", world.alice.refused(enrol))
        (world.alice.profile / "identity.txt").unlink()
        world.alice.run(enrol)
        finish(world)
        self.assertEqual(world.alice("custody status")["nodes"][0]["custodians"][0]["recipient"][:7], "age1pq1")
        world.nodes[0].restart()
        world.unseal()
        world.ops.round_trip()

    def test_a_node_requires_hybrid_tls_while_it_waits_for_its_certificate(self):
        (node,) = self.world(1).plan().nodes
        node.run(node.enrolment())
        config = node.home / "node.toml"
        config.write_text(config.read_text().replace("[tls]", '[tls]\nrequire_post_quantum = ["api"]'))
        node.start()
        command = ["openssl", "s_client", "-groups", "P-256", "-connect", node.api]
        self.assertIn(b"alert number 40", subprocess.run(command, input=b"", capture_output=True, check=False).stderr)

    @slow
    def test_a_custodian_notices_somebody_who_has_joined_under_their_name(self):
        world = join(self.world(1).plan().start())
        other = world.issued("alice")
        other("custody keygen --out identity.txt")
        other("custody join --identity identity.txt")
        alarm = "somebody has joined as alice with another identity"
        self.assertIn(alarm, world.alice.refused(f"{ATTEND} --wait 5s"))
        world.ops.spawn(CEREMONY).says("the root key is made").kill()
        self.assertIn(alarm, world.alice.refused(f"{ATTEND} --wait 5s"))
        world.alice(f"custody join --identity {world.alice.profile}/identity.txt")
        finish(world)
        other.refused(f"{ATTEND} --identity identity.txt --share share.age --wait 1s")
        self.assertFalse((other.home / "share.age").exists())


class Advice(Case):
    def test_before_the_ceremony_each_refusal_leads_to_the_ceremony_that_requires_signatures(self):
        ops = self.world(1).plan().start().ops
        ops.status_says("hold the ceremony with `conclave custody ceremony`")
        self.assertNotIn("custody init", ops.status())
        ops("access add 'allow ops user on demo'")
        for line in "backup take --out first.backup", "key create demo/first", "custody rotate-kek":
            advice = ops.refused(f"conclave {line}").partition("what to do:")[2]
            self.assertIn("`conclave custody ceremony`", advice, line)
            self.assertNotRegex(advice, "custody (init|unseal)", line)


class Terminal(Case):
    def test_the_plan_asks_its_questions_and_hides_the_passphrase(self):
        world = self.world(1)
        ops, node = world.ops, world.nodes[0]
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        self.addCleanup(os.close, theirs)
        variables = {name: it for name, it in ops.variables.items() if name != "CONCLAVE_PASSPHRASE_FILE"}
        command = ["setsid", "--ctty", "--wait", PROGRAMS / "conclave", "cluster", "plan"]
        child = self.enterContext(subprocess.Popen(command, cwd=ops.home, env=variables, stdin=theirs, stdout=theirs, stderr=theirs))
        self.addCleanup(child.kill)
        screen = ""

        def expect(text):
            nonlocal screen
            start = len(screen)
            while text not in screen[start:]:
                self.assertTrue(select.select([ours], [], [], PATIENCE_S)[0], f"no '{text}' in: {screen}")
                screen += os.read(ours, 4096).decode()

        def echoes():
            return termios.tcgetattr(theirs)[3] & termios.ECHO

        for question, answer in [
            ("Their hosts", "a.invalid b.invalid"),
            ("Please name 1, 3, 5, 7 or 9 nodes", node.place),
            ("in small letters:", "ops"),
            ("Their names:", "alice bob carol dave"),
            ("[3]:", "1"),
            ("Please write a number from 2 to 4", "2"),
            ("or softhsm:", "softhsm"),
            ("[yes]:", "no"),
            ("or none [", "none"),
        ]:
            expect(question)
            os.write(ours, f"{answer}\n".encode())
        for question in ("Choose the passphrase", "Once more:"):
            expect(question)
            until(lambda: not echoes(), "the echo to end")
            os.write(ours, f"{PASSPHRASE}\n".encode())
        expect("conclave custody attend")
        self.assertEqual(child.wait(PATIENCE_S), 0)
        self.assertTrue(echoes())
        self.assertIn("alice bob carol dave", screen)
        self.assertNotIn(PASSPHRASE, screen)
        self.assertIn("2 of 4 unseal", screen)
        self.assertIn('residency = "token"', node.run(f"{node.enrolment()} --print config"))
        ops(f"enrol {world.invitation('ops')}")
