"""Each stored procedure is given up at each of its steps, and then another one is run (docs/operate/giving-up.md).

A procedure yields after each step, with its commands interrupted. So a procedure that runs to its end is also resumed at each step.
"""

import json
import re
import shutil
from collections.abc import Callable, Iterator
from itertools import cycle
from typing import Any, ClassVar

from harness import documents, slow, until
from world import Case, Node, Person, World


class Procedure:
    COMMAND: ClassVar[str]
    # Each step, and whether giving up undoes it. None: that depends on who is faster.
    STEPS: ClassVar[dict[str, bool | None]]
    NODES_MIN: ClassVar[int] = 1

    def __init__(self, world: World, app: Person) -> None:
        self.world, self.ops, self.app = world, world.ops, app
        self.people = [world.ops, app, *world.custodians]

    def steps(self) -> Iterator[str]:
        raise NotImplementedError

    def give_up(self) -> bool:
        """Returns whether the procedure was undone."""
        return bool(self.ops(f"{self.COMMAND} --give-up")["undone"])

    def shown(self) -> Any:
        return self.ops(f"{self.COMMAND} --show")["under_way"]

    def trusted(self) -> str:
        return " ".join(f"--trust-node {node.fingerprint}" for node in self.world.nodes)

    def attend(self, options: str = "") -> None:
        for attending in [who.spawn(f"conclave custody attend {options}") for who in self.world.custodians]:
            attending.ends()

    def follow_nodes(self, people: list[Person]) -> None:
        for who in people:
            line = f"conclave renew --endpoint {','.join(node.api for node in self.world.nodes)}"
            until(lambda who=who, line=line: who.attempt(line).returncode == 0)  # type: ignore[misc]


class Rekey(Procedure):
    COMMAND = "custody rotate-root"
    STEPS: ClassVar = {"proposed": True, "joined": True, "approved by one": True, "dealt": True, "in effect": False, "re-wrapped": False}

    def steps(self) -> Iterator[str]:
        alice, bob, line = self.world.alice, self.world.bob, f"conclave {self.COMMAND} --wait"
        self.ops("backup take --to rekeyed")
        self.ops.spawn(line).says("waiting for").kill()
        yield "proposed"
        alice.spawn("conclave custody attend").says("waiting for bob to join").kill()
        said = bob.refused("conclave custody attend")
        found = re.findall(r"the rekey with the fingerprint (\S+)", said)
        assert found, said
        attend = f"conclave custody attend --approve {found[0]}"
        yield "joined"
        alice.spawn(attend).says("you have approved").kill()
        yield "approved by one"
        bob.spawn(attend).says("you have accepted").kill()
        yield "dealt"
        alice.spawn(attend).says("other custodians to unseal").kill()
        yield "in effect"
        self.attend()
        self.ops.spawn(line).says("a backup that the new shares open").kill()
        yield "re-wrapped"
        leading = self.ops.spawn(line).says("going on")
        self.ops("backup take --to rekeyed")
        leading.ends()

    def give_up(self) -> bool:
        if self.shown()[0]["can_undo"]:
            return super().give_up()
        finishing = self.ops.spawn(f"conclave {self.COMMAND} --give-up")
        self.attend()
        assert "could not be undone" in finishing.ends()
        self.ops("backup take --to rekeyed")
        return False


class NewNode(Procedure):
    COMMAND = "cluster replace"
    STEPS: ClassVar = {"invited": True, "enrolled": True, "admitted": None, "voting": False, "unsealed": False}
    NODES_MIN = 3

    def steps(self) -> Iterator[str]:
        world, self.old = self.world, self.world.nodes[-1]
        self.new = Node(world, f"kms{next(world.numbers) + 10}")
        line = f"conclave {self.COMMAND} {self.old.name} --with {self.new.place}"
        self.ops.spawn(line).says("waiting for").kill()
        yield "invited"
        self.new.run(self.new.enrolment())
        self.new.start()
        until(lambda: self.ops.attempt(f"openssl s_client -connect {self.new.api}").stdout.count(b"CONNECTED"))
        yield "enrolled"
        self.ops("authority admit")
        yield "admitted"
        until(lambda: self.old.name not in [member["name"] for member in self.ops("cluster members")["members"]])
        yield "voting"
        self.unseal_new()
        yield "unsealed"
        self.ops.run(line)

    def unseal_new(self) -> None:
        self.world.nodes[-1] = self.new
        self.follow_nodes(self.people)
        self.attend(self.trusted())

    def give_up(self) -> bool:
        giving_up = self.ops.spawn(f"conclave {self.COMMAND} --give-up --output json").says('to stop|"undone"')
        if f"{self.new.name} at {self.new.api} to stop" in giving_up.said:
            self.new.kill()
        undone = '"undone": true' in giving_up.ends() or '"undone":true' in giving_up.said
        if not undone:
            self.unseal_new()
        certified = {row["name"] for row in self.ops("authority list")["certificates"] if row["state"] != "revoked"}
        assert {name for name in certified if name.startswith(("kms", "node"))} == {node.name for node in self.world.nodes}, certified
        return undone


class NewAuthority(Procedure):
    COMMAND = "authority replace"
    STEPS: ClassVar = {"introduced": True, "one has renewed": True, "all have renewed": True, "switching": False}

    def steps(self) -> Iterator[str]:
        self.before = (self.ops.authority / "ca.pem").read_text()
        self.ops(f"{self.COMMAND} --yes")
        self.renewed: list[Person] = []
        yield "introduced"
        self.renew([self.app])
        yield "one has renewed"
        self.renew(self.people)
        yield "all have renewed"
        # As after a crash just before the nodes get their certificates. No command can be stopped there on purpose.
        ledger = self.ops.authority / "ledger.json"
        ledger.write_text(json.dumps(json.loads(ledger.read_text()) | {"stage": "switching"}))
        yield "switching"
        self.ops(f"{self.COMMAND} --finish")

    def renew(self, people: list[Person]) -> None:
        self.renewed = people
        for who in people:
            who("renew")

    def give_up(self) -> bool:
        if self.renewed and self.shown()[0]["can_undo"]:
            said = self.ops.refused(f"conclave {self.COMMAND} --give-up")
            names = re.findall(r"may use it: (.*)", said)[0].split(", ")
            assert names == sorted(who.name for who in self.renewed if who is not self.ops), said
            assert "being given up" in self.ops.refused(f"conclave {self.COMMAND} --finish")
            self.app.round_trip()
            self.renew(self.renewed)
        undone = super().give_up()
        for who in self.people:
            who("renew")
        for file in *(node.tls / "ca.pem" for node in self.world.nodes), *(who.profile / "ca.pem" for who in self.people):
            assert (file.read_text() == self.before) == undone, file
        return undone


class Recovery(Procedure):
    COMMAND = "authority recover"
    STEPS: ClassVar = {"proposed": True, "approved by one": True, "installed": False, "renewed": False}
    NODES_MIN = 3

    def steps(self) -> Iterator[str]:
        line = f"conclave {self.COMMAND} --yes"
        self.mislaid = shutil.move(self.ops.authority, self.world.folder / f"mislaid-{next(self.world.numbers)}")
        (first := self.ops.spawn(line).says("waiting for")).kill()
        self.approval = f"--approve {re.findall(r'new authority is ([0-9a-f-]+):', first.said)[0]}"
        yield "proposed"
        self.world.alice.spawn(f"conclave custody attend {self.approval}").says("waiting for").kill()
        yield "approved by one"
        self.world.bob(f"custody attend {self.approval}")
        assert "recovery of a lost authority" in self.ops.refused("conclave authority replace --finish --force")
        yield "installed"
        self.ops.spawn(line).says("app must").kill()
        yield "renewed"
        self.finish(line)

    def finish(self, line: str) -> str:
        finishing = self.ops.spawn(line).says("app must")
        for who in self.people:
            who("renew")
        return finishing.ends()

    def give_up(self) -> bool:
        if not self.shown()[0]["can_undo"]:
            assert "cannot be undone" in self.finish(f"conclave {self.COMMAND} --give-up --yes")
            return False
        undone = super().give_up()
        # These approvals come too late, and must not lock the old authority out.
        self.attend(self.approval)
        shutil.move(self.mislaid, self.ops.authority)
        return undone


class Restore(Procedure):
    COMMAND = "backup restore"
    STEPS: ClassVar = {"planned": True, "admitted": True, "one share given": True, "unsealed": True}

    def steps(self) -> Iterator[str]:
        world, self.old = self.world, self.world.nodes
        place = world.folder / f"repository-{next(world.numbers)}"
        self.ops(f"backup take --to {place} --encrypt")
        world.alice(f"backup identity {place} --out {place}.identity")
        for node in self.old:
            node.kill()
        world.nodes = [Node(world, f"kms{next(world.numbers) + 10}") for _ in self.old]
        line = f"conclave {self.COMMAND} --from {place} --backup-to none --yes --node {','.join(node.place for node in world.nodes)}"
        line += f" --identity {place}.identity --verifier-key {next(world.alice.home.rglob('verifier-key-*.txt'))}"
        self.ops.spawn(line).says("waiting for nodes").kill()
        yield "planned"
        for node in world.nodes:
            node.run(node.enrolment())
            node.start()
        self.ops.spawn(line).says("custodians to unseal").kill()
        yield "admitted"
        self.follow_nodes(self.people)
        world.alice(f"custody unseal {self.trusted()}")
        yield "one share given"
        world.bob(f"custody unseal {self.trusted()}")
        yield "unsealed"
        self.ops.run(line)

    def shown(self) -> Any:
        return self.ops(f"{self.COMMAND} --show")["restore"]

    def give_up(self) -> bool:
        for node in self.world.nodes:
            node.kill()
        self.ops(f"{self.COMMAND} --give-up")
        self.world.nodes = self.old
        for node in self.old:
            node.restart()
        self.follow_nodes(self.people)
        self.world.unseal(self.trusted())
        return True


PROCEDURES = (Rekey, NewNode, NewAuthority, Recovery, Restore)
QUICK = (NewAuthority, "one has renewed")


class EachStep(Case):
    def check(self, first: type[Procedure], step: str, second: type[Procedure]) -> None:
        world = self.world(max(first.NODES_MIN, second.NODES_MIN)).plan().start().hold_ceremony()
        (app,), ops = world.enrolled("app"), world.ops
        ops("access add 'allow app user on demo'")
        ciphertext = app.data("conclave encrypt demo/first", b"hello")

        def serves_and_renews() -> None:
            before = [node.shown() for node in world.nodes]
            ops("authority renew --all")
            for who in app, *world.custodians:
                self.assertTrue(who("renew")["renewed"], who.name)
            for node, old in zip(world.nodes, before, strict=True):
                self.assertNotEqual(node.shown(), old)
                self.assertEqual(app.data(f"conclave decrypt --endpoint {node.api}", ciphertext), b"hello")

        procedure = first(world, app)
        self.assertIn(step, procedure.steps())
        self.assertTrue(procedure.shown())
        undone = procedure.give_up()
        self.assertIn(first.STEPS[step], (undone, None))
        self.assertFalse(procedure.shown())
        self.assertIn("is under way", ops.refused(f"conclave {first.COMMAND} --give-up"))
        serves_and_renews()
        procedure = second(world, app)
        self.assertEqual(list(procedure.steps()), list(second.STEPS))
        self.assertFalse(procedure.shown())
        serves_and_renews()


def row(first: type[Procedure], step: str, second: type[Procedure]) -> Callable[[EachStep], None]:
    def test(self: EachStep) -> None:
        self.check(first, step, second)

    return test if (first, step) == QUICK else slow(test)


def add_rows() -> None:
    """A procedure is followed by each of the others, and then by itself."""
    for at, first in enumerate(PROCEDURES):
        others = cycle((*reversed(PROCEDURES[:at]), *reversed(PROCEDURES[at:])))
        for step, second in zip(first.STEPS, others, strict=False):
            name = re.sub(r"\W", "_", f"test {first.__name__} {step} then {second.__name__}")
            setattr(EachStep, name, row(first, step, second))


add_rows()


@slow
class Requests(Case):
    def test_a_rekey_that_is_given_up_ends_its_command_and_withdraws_its_invitation(self) -> None:
        world = self.world(1).plan().start().hold_ceremony()
        ops, line = world.ops, "conclave custody reshare --custodian alice,bob,dave --wait"
        folder = shutil.move(ops.home / "invitations", ops.home / "earlier")
        (ops.home / "invitations").touch()
        ops.refused(line)
        self.assertEqual(ops("custody reshare --show")["under_way"], [], "nothing is proposed if no invitation can be written")
        (ops.home / "invitations").unlink()
        shutil.move(folder, ops.home / "invitations")
        leading = ops.spawn(line).says("waiting for")
        (shown,) = ops("custody reshare --show")["under_way"]
        self.assertIn("going on", ops.refused(f"{shown['command']} 1s"))
        self.assertIn("invitation of dave is withdrawn", ops.run("conclave custody reshare --give-up"))
        self.assertIn("abandoned", leading.ends(well=False))
        self.assertIn("withdrawn", world.person("dave").refused(f"conclave enrol {world.invitation('dave')}"))

    def test_a_join_that_was_meant_for_a_rekey_that_is_given_up_counts_for_the_next(self) -> None:
        world = self.world(1).plan().start().hold_ceremony()
        ops, alice, bob = world.ops, world.alice, world.bob
        ops("custody reshare")
        alice.spawn("conclave custody attend").says("waiting for bob to join").kill()
        (identity,) = alice.profile.glob("identity.txt.*")
        ops.run("conclave custody reshare --give-up")
        ops("custody reshare")
        # As if her first request had come only now.
        alice(f"custody join --identity {identity}")
        (found,) = set(re.findall(r"the rekey with the fingerprint (\S+)", bob.refused("conclave custody attend")))
        for attending in [who.spawn(f"conclave custody attend --approve {found}") for who in (alice, bob)]:
            attending.says("your share is a new one")
        self.assertEqual((alice.profile / "identity.txt").read_bytes(), identity.read_bytes())

    def test_a_replacement_goes_on_only_with_its_nodes_and_gives_a_learner_back(self) -> None:
        world = self.world().plan().start().hold_ceremony()
        ops, new = world.ops, Node(world, "kms4")
        self.assertIn("votes already", ops.refused(f"conclave cluster replace kms1 --with kms2={world.nodes[1].place.split('=')[-1]}"))
        world.add_learner(new)
        new.process.pause()
        ops.status_says(r"(?m)^kms4 .*unreachable")
        leading = ops.spawn(f"conclave cluster replace kms3 --with {new.place}").says("waiting for")
        for other in "kms2", "kms33":
            self.assertIn(f"replaces node 3, and not {other}", ops.refused(f"conclave cluster replace {other} --with {new.place}"))
        self.assertIn("no replacement of kms2", ops.refused("conclave cluster replace kms2 --give-up"))
        self.assertIn("kms4 stays a member", ops.run("conclave cluster replace kms3 --give-up"))
        self.assertIn("given this replacement up", leading.ends(well=False))
        new.process.resume()
        ops.status_says(r"(?m)^kms4 +\d+ +learner +sealed")

    def test_a_recovery_remembers_the_lost_keys_and_does_not_go_on_after_another_authority(self) -> None:
        world = self.world().plan().start().hold_ceremony()
        ops, line = world.ops, "conclave authority recover --yes --authority second"
        ops("custody seal --node 2 --reason test")
        self.assertIn("kms2 answers", ops.refused(f"{line} --without kms2"))
        self.assertFalse((ops.home / "second").exists())
        ops.spawn(f"{line} --lost bob").says("waiting for").kill()
        ops.spawn(line).says("waiting for").kill()
        self.assertIn("--lost bob", documents(ops.data(f"{line} --show --output json"))[-1]["under_way"][0]["command"])
        ops("authority replace --yes")
        self.assertIn("another authority", ops.refused(line))
        self.assertIn("is given up", ops.run(f"{line} --give-up"))
        self.assertTrue(ops("authority replace --give-up")["undone"])


@slow
class AfterRestore(Case):
    def test_a_custodian_who_comes_late_forgets_the_old_nodes(self) -> None:
        world = self.world(1)
        world.custodians.append(carol := world.person("carol"))
        world.plan().start().hold_ceremony()
        carol(f"custody unseal --trust-node {world.nodes[0].fingerprint}")
        list(Restore(world, world.ops).steps())
        self.assertIn("none of the nodes that you know", carol.attempt("conclave custody attend").stderr.decode())
        self.assertEqual(carol.known_nodes(), ["kms1"])
        self.assertEqual(carol.types("conclave custody attend", ("Do you know this node", "y"))[0], 0)
        self.assertEqual(carol.known_nodes(), [world.nodes[0].name])
