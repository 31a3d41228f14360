"""`conclave backup restore` leads from a repository to a whole cluster."""

import re
import shutil

from harness import clock, slow, split, until
from world import Case, Node, opened


def files(*folders):
    return {path: path.read_bytes() for folder in folders for path in folder.rglob("*") if path.is_file()}


class Disaster(Case):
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

    def start_job(self, world, planner):
        """What the package's service does on the first node's machine."""
        node, job = world.nodes[0], world.person("job")
        line = node.enrolment(planner.home / f"invitations/{node.name}.invitation")
        place, options, invitation = (node.run(f"{line} --print backup-{part}") for part in ("place", "options", "invitation"))
        (job.home / "invitation").write_text(invitation)
        ready = "until conclave audit root; do sleep 1; done"
        return job.spawn(f"sh -ec 'conclave enrol invitation; {ready}; exec conclave backup take --to {place} --every 1h {options}'")

    def begin_undo(self, world, options="--backup-to none", planner=None, key="demo/first"):
        """Ends with a new node that runs, and is sealed. Returns the command's line, its process, and the old node."""
        (old,), world.nodes = world.nodes, [Node(world, "kms2")]
        world.nodes[0].variables |= {name: value for name, value in old.variables.items() if name != "HOME"}
        line = f"conclave backup restore --from {self.place} --undo {key} --yes {options} --node {world.nodes[0].place}"
        planner = planner or world.ops
        restoring = planner.spawn(line).says("the old nodes to stop")
        old.kill()
        restoring.says("Hand each invitation")
        self.enrol_nodes(world, planner)
        return line, restoring.says("custodians to unseal"), old

    def destroy_first_key(self):
        """Returns a world with a backup from before the destruction, and one from after it."""
        world = self.world(1)
        self.place, offset = world.folder / "repository", world.folder / "offset"
        offset.write_text("+0")
        shifted = clock(1) | {"FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_CACHE_DURATION": "1"}
        del shifted["FAKETIME"]
        for machine in (world.ops, *world.custodians, *world.nodes):
            machine.variables |= shifted
        ops = world.plan().start().hold_ceremony().ops
        self.ciphertext = ops.data("conclave encrypt demo/first", b"hello")
        ops("key destroy demo/first --force --after 1d")
        self.back_up(world)
        offset.write_text("+25h")
        until(lambda: ops("key get demo/first")["state"] == "DESTROYED")
        self.back_up(world)
        return world

    def unseal(self, world):
        for who in world.custodians:
            until(lambda who=who: who.attempt(f"conclave renew --endpoint {world.nodes[0].api}").returncode == 0)
            who(f"custody unseal --trust-node {world.nodes[0].fingerprint}")

    def reshare(self, world):
        """Ends with custodians who keep their old shares. Returns the id of the old set."""
        old = world.ops("custody status")["nodes"][0]["set_id"]
        world.ops("custody reshare")
        world.alice.spawn("conclave custody attend").says("waiting for").kill()
        fingerprint = re.search(r"the rekey with the fingerprint (\S+)", world.bob.refused("conclave custody attend"))[1]
        for attending in [who.spawn(f"conclave custody attend --approve {fingerprint}") for who in world.custodians]:
            attending.says("your share is a new one").kill()
        return old


class Restore(Disaster):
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

    def test_an_undo_that_cannot_work_is_refused_while_the_old_nodes_run(self):
        world = self.begin(1)
        ops = world.ops
        self.back_up(world)
        line = f"conclave backup restore --from {self.place} --undo demo/first --yes"
        self.assertIn("demo/first", ops.refused(line))
        ops("key deactivate demo/first")
        self.back_up(world)
        self.assertIn("--yes", ops.refused(line.removesuffix("--yes")), "before anybody stops the old node")
        ops("key create demo/young")
        ops("key deactivate demo/young")
        self.back_up(world)
        self.assertIn("no restore brings it back", ops.refused(line.replace("first", "young") + " --accept-loss"))
        ops("key compromise demo/first --version 1")
        self.back_up(world)
        self.assertIn("would come back DEACTIVATED", ops.refused(line))

    def test_an_authority_that_may_be_an_old_copy_admits_no_old_invitation_and_warns_at_a_revocation(self):
        world = self.begin(1)
        ops = world.ops
        ops("authority invite gone")
        self.back_up(world)
        ops("key deactivate demo/first")
        self.back_up(world)
        _, restoring, _ = self.begin_undo(world)
        self.unseal(world)
        self.assertIn("The open invitation of gone no longer counts", restoring.ends())
        self.assertIn("knows no such certificate and no such invitation", ops.refused("conclave authority revoke gone"))
        self.assertIn(b"STILL WORK", ops.attempt("conclave authority revoke bob").stderr)

    def test_an_undo_takes_the_repository_over_and_ends_with_a_key_that_works(self):
        world = self.begin(1)
        ops = world.ops
        ops("access add 'allow backup audit,backup on *'")
        self.back_up(world)
        ops("key deactivate demo/first")
        self.back_up(world)
        _, restoring, _ = self.begin_undo(world, "--take-over")
        self.start_job(world, ops)
        self.unseal(world)
        self.assertIn("demo/first is ACTIVE again", restoring.ends())
        self.assertEqual(ops.data("conclave decrypt", self.ciphertext), b"hello")
        self.assertEqual(len(list(self.place.glob("*.backup"))), 3)

    @slow
    def test_without_take_over_nothing_is_written_into_the_repository_under_any_name(self):
        world = self.begin(1)
        ops, other_name = world.ops, world.folder / "link"
        ops("access add 'allow backup audit,backup on *'")
        self.back_up(world)
        ops("key deactivate demo/first")
        self.back_up(world)
        other_name.symlink_to(self.place)
        before = files(self.place)
        _, restoring, _ = self.begin_undo(world, f"--backup-to {other_name}")
        job = self.start_job(world, ops)
        self.unseal(world)
        self.assertIn("takes NO BACKUPS", restoring.ends())
        job.says("belongs to another incarnation")
        self.assertEqual(files(self.place), before)

    @slow
    def test_an_undo_cancels_the_destruction_that_it_brings_back(self):
        world = self.destroy_first_key()
        _, restoring, _ = self.begin_undo(world)
        self.unseal(world)
        self.assertNotIn("NOT DONE YET", restoring.ends())
        self.assertEqual(world.ops.data("conclave decrypt", self.ciphertext), b"hello")

    @slow
    def test_an_undo_finds_a_key_that_has_released_its_name_after_its_destruction(self):
        world = self.destroy_first_key()
        name = world.ops("key release-name demo/first")["name"]
        self.back_up(world)
        _, restoring, _ = self.begin_undo(world, key=name)
        self.unseal(world)
        self.assertIn("demo/first is ACTIVE again", restoring.ends())

    @slow
    def test_a_planner_who_may_not_cancel_the_destruction_is_told_the_commands(self):
        world = self.destroy_first_key()
        _, restoring, _ = self.begin_undo(world, planner=world.alice)
        for name in "ops", "bob":
            getattr(world, name)(f"enrol {world.alice.home}/invitations/{name}.invitation")
        world.bob(f"custody unseal --trust-node {world.nodes[0].fingerprint}")
        commands = re.findall("`conclave (key .*?)`", restoring.ends().split("NOT DONE YET")[1])
        self.assertEqual(commands, ["key cancel-destroy demo/first", "key enable demo/first"])
        for command in commands:
            world.ops(command)
        self.assertEqual(world.ops.data("conclave decrypt", self.ciphertext), b"hello")

    @slow
    def test_an_undo_is_refused_when_the_shares_of_its_backup_are_discarded(self):
        world = self.begin(1)
        self.back_up(world)
        world.ops("key deactivate demo/first")
        old = self.reshare(world)
        self.back_up(world)
        world.alice(f"custody attend --approve {old}")
        self.back_up(world)
        said = world.ops.refused(f"conclave backup restore --from {self.place} --undo demo/first --accept-loss --yes --wait 1s")
        self.assertIn(f"nobody could unseal the restored cluster, because custodians have destroyed shares of the set {old}", said)
        self.assertNotIn("to stop", said)

    @slow
    def test_a_backup_that_a_rotation_of_the_root_key_refuses_still_saves_the_records(self):
        world = self.begin(1)
        self.back_up(world)
        world.ops("custody rotate-root")
        world.alice.spawn("conclave custody attend").says("waiting for").kill()
        fingerprint = re.search(r"the rekey with the fingerprint (\S+)", world.bob.refused("conclave custody attend"))[1]
        for who in world.custodians:
            who.attempt(f"conclave custody attend --approve {fingerprint} --wait 2s")
        before = set(self.place.glob("*.records"))
        world.ops.refused(f"conclave backup take --to {self.place}")
        self.assertGreater(set(self.place.glob("*.records")), before)

    @slow
    def test_the_planner_uses_her_kept_share_and_the_first_attend_forgets_the_old_nodes(self):
        world = self.begin(1)
        alice, bob = world.alice, world.bob
        self.back_up(world)
        old = self.reshare(world)
        line = f"conclave backup restore --from {self.place} {self.burn(world)} --yes"
        self.assertIn("none of the repository's .identity files", alice.refused(f"{line} --identity {alice.profile}/identity.txt"))
        restoring = alice.spawn(line).says(f"your kept share of the set {old}")
        self.enrol_nodes(world, alice)
        bob(f"enrol {alice.home}/invitations/bob.invitation")
        restoring.says("custodians to unseal")
        self.assertEqual(bob.talks("conclave custody attend", lambda more: "y" if "[y/N]" in more else None), 0)
        restoring.ends()
        self.assertEqual(bob.known_nodes(), [world.nodes[0].name])

    def test_a_changed_backup_or_a_missing_answer_changes_nothing(self):
        world = self.begin(1)
        self.back_up(world)
        world.ops("key create demo/later")
        self.back_up(world)
        line = f"conclave backup restore --from {self.place} {self.burn(world)} --yes"
        newest = max(self.place.glob("*.backup"))
        whole = newest.read_bytes()
        newest.write_bytes(whole[:-20] + bytes(20))
        said = world.alice.refused(line)
        self.assertIn(newest.name, said)
        self.assertIn(f"The last good backup is {min(self.place.glob('*.backup'))}", said)
        newest.write_bytes(whole)
        half = shutil.copytree(self.place, world.folder / "half", ignore=shutil.ignore_patterns("*.identity"))
        self.assertIn("the repository has no .identity files", world.alice.refused(line.replace(str(self.place), str(half))))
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


class GivingUp(Disaster):
    def test_a_stored_restore_goes_on_only_with_its_request_and_its_cluster(self):
        world = self.begin(1)
        ops = world.ops
        self.back_up(world)
        ops("key deactivate demo/first")
        self.back_up(world)
        line, restoring, old = self.begin_undo(world)
        restoring.kill()
        shown = ops("backup restore --show")["restore"]
        self.assertIn("--undo demo/first", shown["command"])
        for other in line.replace("demo/first", "demo/other"), line.replace("--undo demo/first", ""), f"{line} --take-over":
            self.assertIn("another restore is under way", ops.refused(other))
        self.assertIn("going on with the restore", ops.refused(f"{shown['command']} --wait 1s"))
        self.assertIn("still run: kms2", ops.refused("conclave backup restore --give-up"))
        world.nodes[0].kill()
        old.restart()
        self.assertIn("old nodes run again: kms1", ops.refused(line))
        self.assertEqual(ops("backup restore --give-up")["revoked"], ["kms2"])
        self.assertIsNone(ops("backup restore --show")["restore"])
        self.assertIn("no restore is under way", ops.refused("conclave backup restore --give-up"))
        world.nodes = [old]
        world.unseal()
        ops("authority renew")
        self.assertEqual(ops("key get demo/first")["state"], "DEACTIVATED")

    @slow
    def test_a_stored_restore_does_not_go_on_when_the_old_cluster_has_taken_another_backup(self):
        world = self.begin(1)
        alice, (old,) = world.alice, world.nodes
        self.back_up(world)
        old.kill()
        line = f"conclave backup restore --from {self.place} --take-over --node {Node(world, 'kms2').place} --yes"
        hers = shutil.copytree(alice.profile, alice.home / "copy")
        alice.spawn(line).says("waiting for").kill()
        old.restart()
        alice(f"custody unseal --endpoint {old.api} --ca {hers}/ca.pem --cert {hers}/cert.pem --cert-key {hers}/key.pem")
        world.bob("custody unseal")
        self.back_up(world)
        old.kill()
        self.assertIn("the repository has newer records", alice.refused(line))

    @slow
    def test_the_planner_gets_her_profile_back_from_a_new_authority(self):
        world = self.begin(1)
        alice, (old,), new = world.alice, world.nodes, Node(world, "kms2")
        self.back_up(world)
        old.kill()
        line = f"conclave backup restore --from {self.place} --take-over --node {new.place} --yes"
        alice.spawn(line).says("waiting for").kill()
        alice.spawn(f"{line} --again").says("waiting for").kill()
        self.assertTrue(alice("backup restore --give-up")["set_aside"])
        self.assertFalse(alice.authority.exists())
        old.restart()
        world.unseal()
        self.assertEqual(world.ops.data("conclave decrypt", self.ciphertext), b"hello")


class Practice(Disaster):
    def test_a_practice_changes_nothing_of_production_and_says_what_would_be_lost(self):
        world = self.begin(1)
        ops, alice, bob, spare = world.ops, world.alice, world.bob, Node(world, "spare")
        self.back_up(world)
        ops("key create demo/later")
        production = [self.place, *(who.home / ".config" for who in (ops, alice, bob))]
        before, folder = files(*production), alice.home / "invitations/practice"
        practising = alice.spawn(f"conclave backup restore --from {self.place} --practice --node {spare.place} --yes")
        practising.says("Hand each invitation")
        self.assertEqual([path.name for path in folder.glob("*.invitation")], ["spare.invitation"])
        enrolment = spare.enrolment(folder / "spare.invitation")
        self.assertEqual(spare.run(f"{enrolment} --print backup-place").strip(), "")
        spare.run(enrolment)
        spare.start()
        practising.says("custodians to unseal")
        his = {"CONCLAVE_CONFIG": str(shutil.copytree(folder / "people/bob", bob.home / "bob") / "config.toml")}
        share = f"--share {bob.profile}/share.age --identity {bob.profile}/identity.txt"
        self.assertIn("for a practice", bob.refused(f"conclave custody attend {share}", **his))
        self.assertIn("fingerprint", bob.refused(f"conclave custody unseal {share}", **his))
        bob.run(f"conclave custody unseal {share} --trust-node {spare.fingerprint}", **his)
        self.assertRegex(practising.ends(), "The practice has worked.*key versions without any backup: 1,")
        self.assertEqual(ops.data("conclave decrypt", self.ciphertext, CONCLAVE_CONFIG=str(folder / "people/ops/config.toml")), b"hello")
        self.assertEqual(files(*production), before)
        ops.round_trip()
