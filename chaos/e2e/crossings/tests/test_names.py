"""No command takes a name or a number from a key that is still needed, or reports a write that it has not made."""

import hmac
import json
import os
import unittest
from base64 import b64decode, b64encode

from harness import dev_cluster, slow, until
from sites import Site


def export(site: Site, kind: str, versions: dict[int, bytes]) -> str:
    keys = {number: b64encode(it).decode() for number, it in versions.items()}
    (site.folder / "export.json").write_text(json.dumps({"data": {"type": kind, "keys": keys}}))
    return "export.json"


class Names(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.home = Site.of(cls.enterClassContext(dev_cluster()))
        cls.token = cls.home.token("admin")

    def test_the_key_of_kmip_keeps_its_name_while_it_wraps_objects(self):
        self.home("key create app/kmip")
        self.home("datakey generate app/kmip --register")
        self.home("key destroy app/kmip --force")
        self.assertIn("DATA_KEYS_LEFT", self.home.refusal("key release-name app/kmip"))

    def test_an_import_spares_a_key_pair_that_has_not_signed_yet(self):
        self.home("key create pki/standby --algorithm ecdsa-p256")
        self.home.refusal(f"key import-vault pki/standby {export(self.home, 'aes256-gcm96', {1: os.urandom(32)})}")
        self.assertEqual([(it["name"], it["state"]) for it in self.home("key list pki/")["keys"]], [("pki/standby", "ACTIVE")])

    def test_an_import_spares_an_unused_key_that_has_labels_or_is_in_the_hsm(self):
        for name, options in ("labelled", "--label class=pci"), ("hsm", "--protection hsm"):
            self.home(f"key create unused/{name} {options}")
            line = f"key import-vault unused/{name} {export(self.home, 'aes256-gcm96', {1: os.urandom(32)})}"
            self.assertIn("was not imported", self.home.refusal(line))

    def test_an_import_finds_a_version_with_other_material(self):
        versions = {it: os.urandom(32) for it in (1, 2, 3)}
        self.home(f"key import-vault transit/k {export(self.home, 'aes256-gcm96', versions)}")
        line = f"key import-vault transit/k {export(self.home, 'aes256-gcm96', versions | {2: os.urandom(32)})}"
        self.assertIn("version 2 of key transit/k has other material", self.home.refusal(line))

    def test_the_write_of_a_secret_gets_a_status_that_castellan_takes_for_an_error(self):
        self.assertEqual(self.home.vault(self.token, "shop/data/secret", data={"value": "00"}).status_code, 403)

    def test_trim_spares_a_version_that_wraps_registered_data_keys(self):
        def post(path: str, **body):
            return self.home.vault(self.token, f"shop/keys/wraps/{path}", **body)

        self.home("key create shop/wraps --rewrap-by-hand")
        self.home("datakey generate shop/wraps --register")
        self.home("key rotate shop/wraps")
        self.assertTrue(post("config", min_decryption_version=2, min_encryption_version=2).ok)
        self.assertIn("still wrap registered data keys", post("trim", min_available_version=2).text)
        # As the refusal advises.
        self.assertTrue(post("config", min_decryption_version=1).ok)
        self.home("key rewrap shop/wraps --wait")
        self.assertTrue(post("config", min_decryption_version=2).ok)
        self.assertTrue(post("trim", min_available_version=2).ok)

    def test_vault_replaces_no_deleted_key_that_has_labels_or_is_in_the_hsm(self):
        for name, options in ("labelled", "--label class=pci"), ("hsm", "--protection hsm"):
            self.home(f"key create shop/{name} {options}")
            self.home(f"key destroy shop/{name} --force")
            self.assertIn("that a new key would lack", self.home.vault(self.token, f"shop/keys/{name}").text)
            self.assertFalse(self.home.vault(self.token, f"shop/encrypt/{name}", plaintext="eA==").ok)
            self.assertEqual(self.home(f"key get shop/{name}")["state"], "DESTROY_SCHEDULED")

    @slow
    def test_versions_keep_their_numbers_however_often_an_import_fails(self):
        cli = self.enterContext(dev_cluster(regions=1))
        home, region, versions = Site.of(cli), Site.of(cli, "region1"), {it: os.urandom(32) for it in (1, 2, 3)}
        token, line = home.token("admin"), f"key import-vault demo/codes {export(home, 'hmac', versions)}"
        home.share("demo", "region1", "1h")
        home("key create demo/unused")
        self.assertIn("was not imported", home.refusal(line.replace("demo/codes", "demo/unused")))
        until(lambda: all(it["lease_left_ms"] > 60_000 for it in region.status()["keyrings"]))
        region.cut_off(home)
        # An import ends with an update of its key, and this waits for an earlier revocation.
        until(lambda: "REGIONS_PENDING" in home.refusal("key suspend demo/unused --timeout 2s"))
        for _ in range(2):
            home.refusal(f"{line} --timeout 5s")
        region.follow(home)
        home(line)
        for number, material in versions.items():
            code = home.vault(token, "demo/hmac/codes", input="eA==", key_version=number).json()["data"]["hmac"]
            self.assertEqual(b64decode(code.split(":")[2]), hmac.digest(material, b"x", "sha256"))
