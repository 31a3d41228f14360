"""A guard holds where the manual says so, and a command warns where its result only looks complete."""

import os
import tempfile
import unittest
from contextlib import closing
from http.client import HTTPSConnection
from pathlib import Path

from harness import PATIENCE_S, dev_cluster, slow
from programs import restore
from sites import Site, tls


class Guards(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.home = Site.of(cls.enterClassContext(dev_cluster()))

    def test_a_reload_ends_the_logins_of_a_certificate_on_its_open_connection(self):
        context, config = tls(self.home, self.home.folder / "app.pem"), self.home.folder / "node1.toml"
        connection = self.enterContext(closing(HTTPSConnection(self.home.addresses["web"], context=context, timeout=PATIENCE_S)))

        def log_in() -> bytes:
            connection.request("POST", "/v1/auth/cert/login", "{}")
            return connection.getresponse().read()

        self.assertIn(b"client_token", log_in())
        connection.auto_open = False
        config.write_text(config.read_text().replace("common_name = 'app'", "common_name = 'another'"))
        self.home("cluster reload")
        self.assertIn(b'"errors"', log_in())

    def test_a_rule_on_the_prefix_of_a_key_gives_a_warning(self):
        self.home("key create saas/acme/u1")
        for scope, warns in ("saas/acme", True), ("saas/acme/u1", False), ("saas/later", False):
            errors = self.home.attempt(f"access add 'deny app all on {scope}'", check=True).stderr
            self.assertEqual(b"does not cover" in errors, warns, scope)

    def test_the_permission_to_deactivate_is_enough_for_the_policy_that_does_so(self):
        line = "key set-rewrap policy/k --deactivate-old-versions"
        self.home("key create policy/k")
        self.assertIn("PERMISSION_DENIED", self.home.refusal(line, "app"))
        self.home("access add 'allow app deactivate on policy'")
        self.home(line, "app")


class OtherClusters(unittest.TestCase):
    @slow
    def test_home_names_a_region_that_its_inventory_and_its_seal_may_miss(self):
        home = Site.of(self.enterContext(dev_cluster(regions=1)))
        self.assertIn(b"in region region1 are not shown", home.attempt("inventory", check=True).stderr)
        self.assertIn(b"region region1 stops", home.attempt("custody seal --all --reason incident", check=True).stderr)

    @slow
    def test_a_restore_to_an_earlier_record_removes_lent_material_again(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with dev_cluster(folder) as cli:
            cli(f"key import demo/lent --lent --material {cli.write('material', os.urandom(32))} --format raw")
            lent, own = (cli.data(f"encrypt demo/{it}", b"canary") for it in ("lent", "first"))
            cli("backup take --out backup")
            root = cli("audit root")
            cli("key deactivate demo/first")
            cli("key remove-material demo/lent")
            cli.write("records", cli.data("audit list --start 0 --limit 1000"))
            cli.write("checkpoint", cli.run("conclave audit root"))
        papers = f"--verifier-key {root['verifier_key']} --checkpoint checkpoint"
        restore(folder, f"--file backup --records records {papers} --until {root['size']}")
        with dev_cluster(folder) as cli:
            self.assertEqual(cli.data("decrypt", own), b"canary")
            self.assertIn(b"KEY_STATE", cli.attempt("decrypt", lent).stderr)
