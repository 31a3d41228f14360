"""Custodians replace the audit key as docs/operate/rekey.md says. Verifiers follow, and old proofs stay valid."""

import json
import re
import sys
from base64 import b64decode
from pathlib import Path

from harness import until
from world import Case

NEW = "--share new-share.age --identity new-identity.txt"
PERIOD = "--framework soc2 --from 2020-01-01 --to 2099-12-31"
CEREMONY, SUCCESSION = "--verifier-key ceremony.txt", "--verifier-key succession.txt"
VERIFY_PY = Path(__file__).parents[3] / "crates/evidence/verify.py"


def replace_secrets(world):
    """Ends when the handover has taken effect, and the nodes still have the old key."""
    world.ops("custody rotate-root --replace-secrets")
    for who in world.custodians:
        who("custody keygen --out new-identity.txt")
        who("custody join --identity new-identity.txt")
    handover = world.ops("custody status")["nodes"][0]["handover"]
    assert handover["replace_secrets"]
    for who in world.custodians:
        who(f"custody approve {handover['digest']}")
    for who in world.custodians:
        who("custody accept --identity new-identity.txt --out new-share.age")


class Succession(Case):
    def test_verifiers_follow_from_the_first_audit_key_to_the_newest(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, address = world.ops, world.address(world.host())
        first = ops("audit root")["verifier_key"]
        witness = ops.spawn(f"conclave audit witness --name w --dir witness --listen {address} --log ceremony.txt").says("key: ")
        witness_key = re.search(r"key: +(\S+)", witness.said)[1]
        archive = f"audit archive --to archive --witness {witness_key}@http://{address}"
        ops(f"{archive} {CEREMONY}")
        ops("audit prove 3 --out old.proof")
        ops(f"evidence {PERIOD} --out old.tar")
        ops("backup take --out old.backup")
        schedule = ops.spawn("conclave backup take --to repository --every 1h --records-every 1s --checkpoint-out checkpoint")
        schedule.says("verified")

        replace_secrets(world)
        self.assertEqual(ops("audit root")["checkpoint"], "")
        # The last attempt of a call may be too short for an answer.
        until(lambda: "replaced the audit signing key" in ops.refused("conclave audit prove 3 --timeout 2s"))
        for who in world.custodians:
            who(f"custody unseal {NEW}")
        (ops.home / "succession.txt").write_text(ops.run(f"conclave audit succession {CEREMONY}"))
        newest = ops(f"audit succession {CEREMONY} --check succession.txt")["verifier_key"]
        self.assertEqual(newest, ops("audit root")["verifier_key"])
        self.assertNotEqual(newest, first)

        with self.subTest("archive and witness"):
            self.assertIn("has replaced this audit key", ops.refused(f"conclave {archive} --verifier-key {first}"))
            self.assertEqual(ops(f"{archive} {CEREMONY}")["witnesses"], 1)
            for trusted in (CEREMONY, SUCCESSION, f"--verifier-key {newest}"):
                self.assertFalse(ops(f"audit verify archive {trusted} --witness-key {witness_key}")["rests_on_retired_key"])

        with self.subTest("proofs and packs"):
            ops("audit prove 3 --out new.proof")
            ops(f"evidence {PERIOD} --out new.tar")
            for old, new in (("audit verify old.proof", "audit verify new.proof"), ("evidence verify old.tar", "evidence verify new.tar")):
                self.assertTrue(ops(f"{old} {SUCCESSION}")["rests_on_retired_key"])
                self.assertFalse(ops(f"{new} {SUCCESSION}")["rests_on_retired_key"])
                ops(f"{old} --verifier-key {first}")
                self.assertIn("succession", ops.refused(f"conclave {new} --verifier-key {first}"))
            self.assertFalse(ops(f"audit verify old.proof {CEREMONY} --archive archive")["rests_on_retired_key"])
            for pack in ("old.tar", "new.tar"):
                ops.run(f"{sys.executable} {VERIFY_PY} {pack} '{(ops.home / 'succession.txt').read_text()}'")

        with self.subTest("backups"):
            until(
                lambda: list(ops.home.glob("repository/*.key")) and len(list(ops.home.glob("repository/*.backup"))) > 1,
                lambda: schedule.said,
            )
            until(lambda: newest.split("+")[1] in signers(ops.home / "checkpoint"), lambda: schedule.said)
            schedule.stop()
            for trusted in (CEREMONY, SUCCESSION, f"--verifier-key {newest}"):
                self.assertFalse(ops(f"backup verify repository {trusted}")["has_retired_key"])
            self.assertIn("has replaced this audit key", ops.refused(f"conclave backup verify repository --verifier-key {first}"))
            self.assertTrue(ops(f"backup verify old.backup {SUCCESSION}")["has_retired_key"])
            ops(f"backup take --to repository --verifier-key {newest}")
            self.assertEqual(len({it.name[:12] for it in ops.home.glob("repository/*.backup")}), 1)
            ops("backup drill repository")
            self.assertNotIn("replaced later", ops.run(f"conclaved drill --file repository {CEREMONY} --checkpoint checkpoint"))
            oldest = min(ops.home.glob("repository/*.backup"))
            ops.run(f"conclaved drill --file {oldest} {CEREMONY} --checkpoint checkpoint --report-json report.json")
            report = json.loads((ops.home / "report.json").read_text())
            self.assertIn("replaced later", str(report["warnings"]))
            self.assertGreaterEqual(report["end"]["records"], int((ops.home / "checkpoint").read_text().split("\n")[1]))


def signers(checkpoint):
    """The ids of the keys that have signed."""
    return [b64decode(it.split()[2])[:4].hex() for it in checkpoint.read_text().split("\n\n")[1].splitlines()]
