"""Nothing stops in silence as it grows (docs/operate/growth.md)."""

import re
import unittest

from harness import ROOT, dev_cluster, documents, slow
from sites import Site


class Growth(unittest.TestCase):
    def start(self, **options):
        self.home = Site.of(self.enterContext(dev_cluster(**options)))
        self.token = self.home.token("admin")

    def rotate(self, name: str, times: int) -> int:
        """Returns how many rotations succeed."""
        return next((it for it in range(times) if not self.home.vault(self.token, f"demo/keys/{name}/rotate").ok), times)

    def test_the_jwks_keeps_the_version_that_signs(self):
        self.start()
        self.home("access add 'allow jwks read on demo'")
        self.home("key create demo/tokens --algorithm ecdsa-p256")
        self.assertNotIn("JWKS", self.home.findings())
        self.assertEqual(self.rotate("tokens", 210), 210)
        self.assertIn("the JWKS of demo", self.home.findings())
        self.assertEqual(self.rotate("tokens", 50), 50)
        (signed,) = documents(self.home.attempt("sign demo/tokens --jwt", stdin=b"{}", check=True).stdout)
        self.assertIn(signed["kid"], [it["kid"] for it in self.home.get("jwks/demo").json()["keys"]])

    def test_the_minimum_version_rises_by_hundreds_at_once(self):
        self.start()
        self.rotate("first", 200)
        self.assertTrue(self.home.vault(self.token, "demo/keys/first/config", min_decryption_version=201).ok)
        self.assertEqual([it["state"] for it in self.home("key get demo/first")["versions"]], ["DISABLED"] * 200 + ["ACTIVE"])

    def test_the_manuals_commands_move_programs_to_a_new_key(self):
        cli = self.enterContext(dev_cluster())
        cli("key create payments/card-pan --rotate-every 1d")
        cli("alias set payments/current payments/card-pan")
        old = cli.data("encrypt payments/current", b"old")
        for line in re.findall(r"(?m)^    (conclave .*)", (ROOT / "docs/operate/growth.md").read_text()):
            cli.run(line)
        new = cli.data("encrypt payments/current", b"new")
        self.assertEqual([cli.data("decrypt", old), cli.data("decrypt --key payments/card-pan-2", new)], [b"old", b"new"])
        self.assertEqual([b"every 1d" in cli.run(f"conclave key get payments/{it}") for it in ("card-pan", "current")], [False, True])

    @slow
    def test_keys_that_are_out_of_service_take_no_room_in_the_jwks(self):
        self.start()
        self.home("access add 'allow jwks read on demo'")
        for day in range(260):
            self.assertTrue(self.home.vault(self.token, f"demo/keys/day{day}", type="ed25519").ok)
            self.home(f"key disable demo/day{day}")
        self.home("key create demo/today --algorithm ed25519")
        answer = self.home.get("jwks/demo")
        self.assertEqual(len(answer.json().get("keys", [])), 1, answer.text)

    @slow
    def test_status_warns_long_before_a_shared_key_stops_rotating(self):
        self.start(regions=1)
        self.home("key create demo/daily --algorithm ml-dsa-87 --rotate-every 1d")
        self.assertNotIn("daily", self.home.findings())
        while (left := self.home("key get demo/daily")["versions_left"]) is None:
            self.assertEqual(self.rotate("daily", 10), 10)
        self.assertGreater(left, 50)
        self.assertIn(f"demo/daily ({left} left)", self.home.findings())
        self.assertEqual(self.rotate("daily", left + 1), left)
        self.assertIn("demo/daily (0 left)", self.home.findings())

    def test_status_warns_before_ended_credentials_fill_the_rules(self):
        self.start()
        rules = [f"credential job {it:032x} for demo until 2020-01-01T00:00:00Z" for it in range(60)]
        for rule in rules[1:]:
            self.home(f"access add '{rule}'")
        self.assertNotIn("rules of job", self.home.findings())
        self.home(f"access add '{rules[0]}'")
        self.assertIn("rules of job", self.home.findings())
