"""`conclave backup restore` leads from a repository to a whole cluster."""

import re
import shutil

from harness import split, until
from world import Case, Node, opened


class Restore(Case):
    def begin(self, size):
        world = self.world(size).plan().start().hold_ceremony()
        self.place = world.folder / "repository"
        self.ciphertext = world.ops.data("conclave encrypt demo/first", b"hello")
        return world

    def back_up(self, world):
        world.ops(f"backup take --to {self.place} --encrypt")

    def burn(self, world):
        """Returns the option that names the new nodes."""
        for node in world.nodes:
            node.kill()
            shutil.rmtree(node.home)
        world.nodes = [Node(world, f"kms{next(world.numbers) + 10}") for _ in world.nodes]
        return "--backup-to none --node " + ",".join(it.place for it in world.nodes)

    def enrol_nodes(self, world, planner):
        for node in reversed(world.nodes):
            node.run(node.enrolment(planner.home / f"invitations/{node.name}.invitation"))
            node.start()

    def test_a_custodian_restores_all_with_nothing_but_their_profile(self):
        world = self.begin(3)
        for node in world.nodes:
            with node.config.open("a") as config:
                config.write(f'\n[web]\nlisten = "{node.new_address()}"\ndoors = ["vault"]\n')
        world.ops("cluster reload")
        self.back_up(world)
        nodes = self.burn(world)
        shutil.rmtree(world.ops.home)
        alice, bob, ops = world.alice, world.bob, world.person("ops")
        line = f"conclave backup restore --from {self.place} {nodes} --yes"
        alice.spawn(line).says("waiting for").kill()
        restoring = alice.spawn(line).says("going on with the restore")
        self.enrol_nodes(world, alice)
        for who, name in ((ops, "ops"), (bob, "bob")):
            who(f"enrol {alice.home}/invitations/{name}.invitation")
        self.assertIn("fingerprint", bob.refused("conclave custody unseal"), "each custodian agrees to the new nodes")
        bob(f"custody attend {' '.join(f'--trust-node {it.fingerprint}' for it in world.nodes)}")
        self.assertIn("3 nodes vote", restoring.ends())
        for node in world.nodes:
            self.assertEqual(ops.data(f"conclave decrypt --endpoint {node.api}", self.ciphertext), b"hello")
            port = split(re.findall(r'(?s)\[web\].*?listen = "(.*?)"', node.config.read_text())[0])[1]
            self.assertTrue(node.shown(f"{node.host}:{port}"))
        ops.all_gets_right()
        ops(f"backup take --to {self.place}")
        self.assertIn("If you have just restored them, you are done", alice.refused(line))

    def test_undo_finds_the_mistake_and_waits_until_the_old_nodes_are_off(self):
        world = self.begin(1)
        ops = world.ops
        self.back_up(world)
        line = f"conclave backup restore --from {self.place} --undo demo/first --yes"
        self.assertIn("demo/first", ops.refused(line))
        ops("key deactivate demo/first")
        self.back_up(world)
        (old,), world.nodes = world.nodes, [Node(world, "kms2")]
        restoring = ops.spawn(f"{line} --backup-to none --node {world.nodes[0].place}").says("the old nodes to stop")
        old.kill()
        restoring.says("Hand each invitation")
        self.enrol_nodes(world, ops)
        for who in world.custodians:
            until(lambda who=who: who.attempt(f"conclave renew --endpoint {world.nodes[0].api}").returncode == 0)
            who(f"custody unseal --trust-node {world.nodes[0].fingerprint}")
        restoring.ends()
        self.assertEqual(ops.data("conclave decrypt", self.ciphertext), b"hello")

    def test_a_changed_backup_or_a_missing_answer_changes_nothing(self):
        world = self.begin(1)
        self.back_up(world)
        world.ops("key create demo/later")
        self.back_up(world)
        line = f"conclave backup restore --from {self.place} {self.burn(world)} --yes"
        newest = max(self.place.glob("*.backup"))
        whole = newest.read_bytes()
        newest.write_bytes(whole[:-20] + bytes(20))
        self.assertIn(newest.name, world.alice.refused(line))
        newest.write_bytes(whole)
        self.assertIn("--yes", world.alice.refused(line.removesuffix("--yes")))
        self.assertFalse(world.alice.authority.exists() or (world.alice.home / "invitations").exists())

    def test_no_invitation_has_the_identity_of_a_custodian(self):
        world = self.begin(1)
        world.ops(f"backup take --to {self.place}")
        key = world.ops("audit root")["verifier_key"]
        nodes, alice = self.burn(world), world.alice
        (alice.profile / "share.age").unlink()
        alice.spawn(f"conclave backup restore --from {self.place} {nodes} --verifier-key {key} --yes").says("Hand each invitation")
        self.assertNotIn("AGE-SECRET", opened(alice.home / f"invitations/{world.nodes[0].name}.invitation")["terms"])
