"""The plan protects the cluster, and the custodians bring back what its administrator has ended (docs/operate/protection.md)."""

import base64
import json
import os

from world import Case


class Recover(Case):
    def test_the_custodians_undo_what_the_administrator_has_done(self):
        world = self.world(1).plan("--hsm software --protection-period 7d").start().hold_ceremony()
        ops, alice, bob = world.ops, world.alice, world.bob
        ops("key create demo/second")
        ciphertexts = [ops.data(f"conclave encrypt demo/{name}", b"hello") for name in ("first", "second")]
        data_key = ops("datakey generate demo/first --register")

        (ops.home / "known").write_bytes(os.urandom(32))
        refusal = ops.refused("conclave key import demo/first --as-version --material known --timeout 60s")
        self.assertIn("its custodians must allow", refusal)
        ops("key rotate demo/second")
        ops(f"datakey delete {data_key['data_key_id']}")
        ops("key destroy demo/first --after 1d --force")
        ops("key release-name demo/first")
        ops("key deactivate demo/second --version 1 --yes")
        ops("audit forget 1")
        self.assertFalse(ops("custody protect --period 0")["decided"])
        for name in "alice", "bob":
            ops(f"access add 'deny {name} all on *'")

        told = "\n".join(alice.findings())
        for what in "destruction of key demo/first", "deactivation of version 1 of key demo/second", "deletion of data key", "forgetting":
            self.assertIn(f"ops has asked for the {what}", told)
        for ciphertext in ciphertexts:
            self.assertNotEqual(ops.attempt("conclave decrypt", ciphertext).returncode, 0)

        request = alice("key recover --by ops --since 1d --yes")
        self.assertEqual((request["approvals_missing"], request["ending_count"]), (1, 4))
        bob(f"custody attend --approve {request['fingerprint']}")

        self.assertEqual([ops.data("conclave decrypt", ciphertext) for ciphertext in ciphertexts], [b"hello"] * 2)
        self.assertEqual(ops.data(f"conclave datakey decrypt {data_key['data_key_id']}"), base64.b64decode(data_key["plaintext"]))
        status = bob("custody protect")
        self.assertEqual((status["period_ms"], status["ending_count"]), (7 * 86_400_000, 0))

    def test_custodians_and_auditors_are_not_misled_by_what_is_not_final(self):
        world = self.world(1).plan("--hsm software --protection-period 7d").start().hold_ceremony()
        ops, alice = world.ops, world.alice
        for name in [f"demo/k{number}" for number in range(25)] + [f"people/{'f' * 32}"]:
            ops(f"key create {name}")
            ops(f"key destroy {name} --force")
        self.assertIn("15 further ending(s) have no line here", "\n".join(alice.findings()))
        self.assertEqual(ops("key recover --since 1d")["ending_count"], 25)
        self.assertIn(b"It undoes the erasure of people", ops.attempt("conclave key recover --by ops").stderr)

        ops.data("conclave encrypt demo/first --context customer=17", b"hello")
        used = ops("audit root")["size"] - 1
        ops(f"audit forget {used}")
        lines = [json.loads(line) for line in ops.data("conclave audit export").splitlines()]
        scheduling = next(line["sequence"] for line in lines if line["record"]["operation"] == "ScheduleForgetting")
        lines[used]["personal"] = ""
        lines[used]["record"].update(context=None, source_address=None, destination_context=None, forgotten_by=scheduling)
        (ops.home / "export").write_text("".join(json.dumps(line) + "\n" for line in lines))
        ops("audit archive --to archive")
        key = ops("audit root")["verifier_key"]
        self.assertIn("has not forgotten", ops.refused(f"conclave audit verify export --archive archive --verifier-key {key}"))
