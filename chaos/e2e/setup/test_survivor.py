"""`conclave backup restore --survivor` begins from a node that has outlived its cluster, and loses nothing that this node has."""

import shutil

from harness import slow, until
from test_restore import Disaster
from world import Node


class Survivor(Disaster):
    def seal_secret(self, world, key):
        world.ops(f"key create {key}")
        return world.ops.data(f"conclave encrypt {key}", key.encode())

    def lose(self, world, survivor):
        """Returns the lost nodes, and the command without its repository. The survivor runs, and knows that it is alone.

        As in the manual, the new machines have the names and addresses of the lost ones.
        """
        lost = [node for node in world.nodes if node is not survivor]
        for node in lost:
            node.kill()
        survivor.restart()
        world.nodes = [survivor, *(Node(world, f"kms{next(world.numbers) + 10}") for _ in lost)]
        for new, old in zip(world.nodes[1:], lost, strict=True):
            new.name, new.host, new.api, new.peer = old.name, old.host, old.api, old.peer
        return lost, f"conclave backup restore --survivor {survivor.name} --yes --node {','.join(it.place for it in world.nodes[1:])}"

    def finish(self, world, planner, line):
        restoring = planner.spawn(line).says("Hand each invitation")
        world.nodes[0].kill()
        self.enrol_nodes(world, planner)
        restoring.says("custodians to unseal")
        for who in world.custodians:
            self.attend(world, who)
        return restoring

    def attend(self, world, who):
        who.spawn(f"conclave custody attend {' '.join(f'--trust-node {node.fingerprint}' for node in world.nodes)}")

    def opens(self, world, ciphertext):
        return world.ops.attempt("conclave decrypt", ciphertext).returncode == 0

    def test_a_custodian_restores_keys_that_no_backup_has_without_the_authority(self):
        world = self.begin(3)
        survivor, alice = world.nodes[2], world.alice
        self.back_up(world)
        late = self.seal_secret(world, "demo/late")
        world.ops.data(f"conclave decrypt --endpoint {survivor.api}", late)
        self.assertIn("would make a second one", alice.refused(f"conclave backup restore --survivor kms3 --from {self.place} --yes"))
        _, line = self.lose(world, survivor)
        shutil.rmtree(world.ops.home)
        self.assertIn("--from", alice.refused(line))
        line += f" --from {self.place} --backup-to none"
        self.assertIn("is none of the nodes that answer: kms3", alice.refused(line.replace("--survivor kms3", "--survivor kms1")))
        alice.spawn(line).says("The repository has nothing newer").says("waiting for").kill()

        enrolment, before = survivor.enrolment(alice.home / "invitations/kms3.invitation"), survivor.config.read_text()
        self.assertIn("use it on the machine of", world.nodes[1].refused(enrolment))
        self.assertIn("stop the old node", survivor.refused(enrolment))
        self.assertEqual(survivor.config.read_text(), before)
        restoring = alice.spawn(line).says("going on with the restore")
        survivor.kill()
        survivor.run(enrolment)
        self.enrol_nodes(world, alice)
        self.assertEqual((survivor.home / "node.toml.before-restore").read_text(), before)
        world.ops = world.person("ops")
        for who, name in ((world.ops, "ops"), (world.bob, "bob")):
            who(f"enrol {alice.home}/invitations/{name}.invitation")
        self.attend(world, world.bob)
        self.assertIn("3 nodes vote", restoring.ends())
        self.assertTrue(self.opens(world, late) and self.opens(world, self.ciphertext))
        world.ops("backup take --to restored --encrypt")
        world.ops.all_gets_right()

    @slow
    def test_a_survivor_that_was_cut_off_gets_the_later_records(self):
        world = self.begin(3)
        ops, survivor = world.ops, world.nodes[2]
        job = ops.spawn(f"conclave backup take --to {self.place} --encrypt --every 1h")
        late = self.seal_secret(world, "demo/late")
        ops.all_gets_right()
        ops.data(f"conclave decrypt --endpoint {survivor.api}", late)
        survivor.kill()
        until(lambda: ops.attempt("conclave key disable demo/first").returncode == 0)
        size = ops("audit root")["size"]
        until(lambda: any(int(file.stem.rpartition("-")[2]) >= size for file in self.place.glob("*.records")), "the job to save the record")
        job.kill()
        _, line = self.lose(world, survivor)
        line += f" --from {self.place} --backup-to none"
        self.assertIn("conclave backup identity", ops.refused(f"{line} --wait 1s"))
        world.alice(f"backup identity {self.place} --out {ops.home}/identity")
        restoring = self.finish(world, ops, f"{line} --identity identity")
        self.assertIn("adds the repository's later records", restoring.ends())
        self.assertTrue(self.opens(world, late))
        self.assertEqual(ops("key get demo/first")["state"], "DISABLED")

    @slow
    def test_a_later_backup_that_is_gone_is_a_loss(self):
        world = self.begin(3)
        ops, survivor = world.ops, world.nodes[2]
        self.back_up(world)
        ops.data(f"conclave decrypt --endpoint {survivor.api}", self.ciphertext)
        survivor.kill()
        until(lambda: ops.attempt("conclave key disable demo/first").returncode == 0)
        self.back_up(world)
        max(self.place.glob("*.backup")).unlink()
        _, line = self.lose(world, survivor)
        said = ops.refused(f"{line} --from {self.place} --backup-to none --wait 1s")
        self.assertRegex(said, r"(?s)later records, which are missing.*--accept-loss")

    @slow
    def test_a_later_backup_takes_the_place_of_the_survivor(self):
        world = self.begin(3)
        ops, survivor = world.ops, world.nodes[2]
        survivor.kill()
        until(lambda: self.opens(world, self.ciphertext))
        late = self.seal_secret(world, "demo/late")
        self.back_up(world)
        _, line = self.lose(world, survivor)
        world.alice(f"backup identity {self.place} --out {ops.home}/identity")
        restoring = self.finish(world, ops, f"{line} --from {self.place} --backup-to none --identity identity")
        self.assertIn("begins from the backup", restoring.ends())
        self.assertTrue(self.opens(world, late))

    def test_the_backup_of_a_restore_that_was_given_up_does_not_replace_the_survivor(self):
        world = self.begin(3)
        ops, old, survivor = world.ops, world.nodes, world.nodes[2]
        self.back_up(world)
        world.alice(f"backup identity {self.place} --out {ops.home}/identity")
        ops.data(f"conclave decrypt --endpoint {survivor.api}", self.seal_secret(world, "demo/late"))
        for node in old:
            node.kill()
        world.nodes = [Node(world, "kms4")]
        origin = f"--from {self.place} --identity identity --verifier-key ceremony.txt --take-over --yes"
        restoring = ops.spawn(f"conclave backup restore {origin} --node {world.nodes[0].place}").says("Hand each invitation")
        self.enrol_nodes(world, ops)
        restoring.says("custodians to unseal").kill()
        for who in world.custodians:
            until(lambda who=who: who.attempt(f"conclave renew --endpoint {world.nodes[0].api}").returncode == 0)
            who(f"custody unseal --trust-node {world.nodes[0].fingerprint}")
        for _ in range(10):
            ops.data("conclave decrypt", self.ciphertext)
        ops(f"backup take --to {self.place} --encrypt --take-over")
        world.nodes[0].kill()
        survivor.restart()
        ops("backup restore --give-up")
        self.assertIn("another incarnation than kms3", ops.refused(f"conclave backup restore --survivor kms3 {origin} --wait 1s"))

    @slow
    def test_no_second_cluster_is_made_if_a_lost_node_returns_after_the_plan(self):
        world = self.begin(3)
        ops, old, survivor = world.ops, world.nodes, world.nodes[2]
        lost, line = self.lose(world, survivor)
        line += " --backup-to none"
        ops.spawn(line).says("nothing shows whether this node was cut off").says("waiting for").kill()
        lost[0].start()
        until(lambda: ops.attempt("conclave access add 'allow shop user on demo'").returncode == 0)
        self.assertIn("its old nodes run again", ops.refused(line))
        survivor.process.stop()
        self.assertIn("has had a majority since", survivor.refused(survivor.enrolment()))

        self.assertIn("conclaved-setup give-up", ops.run("conclave backup restore --give-up"))
        (survivor.home / "node.toml.before-restore").rename(survivor.config)
        world.nodes = old
        for node in (survivor, lost[1]):
            node.start().says("the node runs")
        world.tell_endpoints(ops, old)
        world.unseal()
        self.assertTrue(self.opens(world, self.ciphertext))
