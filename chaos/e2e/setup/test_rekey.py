"""Custodians with enrolled profiles follow docs/operate/rekey-by-hand.md, and an operator learns which shares a backup needs."""

import json
from concurrent.futures import ThreadPoolExecutor

from test_day_two import Terminal, guide
from world import Case

NEW = "--share new-share.age --identity new-identity.txt"


def reshare(world, custodians):
    """Returns what each custodian was told with their new share."""
    world.ops("custody reshare --custodian " + ",".join(it.name for it in custodians))
    for who in custodians:
        who("custody keygen --out new-identity.txt")
        who("custody join --identity new-identity.txt")
    digest = world.ops("custody status")["nodes"][0]["handover"]["digest"]
    for who in world.custodians:
        who(f"custody approve {digest}")
    return [who.spawn("conclave custody accept --identity new-identity.txt --out new-share.age").ends() for who in custodians]


def drill(ops, options):
    key = ops("audit root")["verifier_key"]
    text = ops.run(f"conclaved drill {options} --verifier-key {key} --report-json report.json")
    return text, json.loads((ops.home / "report.json").read_text())


class Rekey(Case):
    def test_a_custodian_who_has_lost_her_files_gets_a_new_share(self):
        world = self.world(1)
        world.custodians = [*world.custodians, carol := world.person("carol")]
        world.plan("--hsm software --threshold 2").start().hold_ceremony()
        for name in "share.age", "identity.txt":
            (carol.profile / name).unlink()
        people = {it.name: it for it in (world.ops, *world.custodians)}
        with ThreadPoolExecutor(len(people)) as pool:
            terminals = []
            for name, line in guide("rekey.md", "A share is lost"):
                terminals.append(Terminal(pool, people[name], line))
                terminals[-1].waits_or_ends()
            for terminal in terminals:
                terminal.ends()
        carol("custody rehearse")
        self.assertEqual([it["lost"] for it in world.ops("custody status")["nodes"][0]["custodians"]], [False] * 3)

    def test_no_profile_keeps_a_discarded_share_and_a_drill_names_the_set_that_it_needs(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, alice, bob, dave = world.ops, world.alice, world.bob, world.person("dave")
        old = ops("custody status")["nodes"][0]["set_id"]
        ops("backup take --out before")
        enrolling = world.ask(dave, world.invite("dave", "--custodian"))
        ops("authority admit")
        enrolling.ends()

        for who, told in zip((alice, dave), reshare(world, (alice, dave)), strict=True):
            self.assertIn(str(who.profile / "share.age"), told)
        self.assertEqual([*alice.home.glob("known-nodes-*"), *dave.home.rglob("known-nodes-*")], [])
        self.assertIn("pinned no nodes", dave.attempt(f"conclave custody unseal {NEW}").stderr.decode())
        self.assertEqual(alice.attempt(f"conclave custody unseal {NEW}").stderr, b"")
        self.assertIn("--share and --identity", alice.refused("conclave custody rehearse"))
        alice(f"custody rehearse {NEW}")
        ops("backup take --out after")
        for who in (alice, bob):
            self.assertIn(str(who.profile / "share.age"), who.refused(f"conclave custody discard {old}"))
        for who in (alice, dave):
            (who.home / "new-share.age").replace(who.profile / "share.age")
            (who.home / "new-identity.txt").replace(who.profile / "identity.txt")
            who("custody rehearse")
        (bob.profile / "share.age").unlink()
        for who in (alice, bob):
            who(f"custody discard {old}")

        self.assertIn("custodians have discarded them", ops.refused("conclave backup drill before"))
        ops("backup take --out last")
        text, report = drill(ops, "--file before --records last")
        self.assertEqual(report["shares"], {"set_id": old, "threshold": 2, "custodians": ["alice", "bob"]})
        self.assertIn(f"2 shares of the set {old}, from alice, bob", text)
        self.assertIn("WARNING: custodians have destroyed shares", text)
        text, report = drill(ops, "--file after --records last")
        self.assertEqual(report["shares"]["custodians"], ["alice", "dave"])
        self.assertNotIn("destroyed shares", text)
