"""Unmodified clients of KMIP, Vault and AWS KMS know one address, and change keys there although it is not home's."""

import json
import os
import time
import unittest
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event
from unittest import mock

import boto3
import hvac
from botocore.config import Config
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from harness import dev_cluster, slow, until
from hvac.exceptions import Forbidden
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from kmip.pie.objects import SecretData
from test_aws import REGION, SECRET, keys_in
from test_regions import Site
from test_vault_logins import base64url

import cluster

# The principal, and its keyring.
APP = "app"
AES = enums.CryptographicAlgorithm.AES
TEXT = b64encode(SECRET).decode()
CREDENTIAL = "access", "credential", "create", APP, "--for", APP, "--until", "2100-01-01T00:00:00Z", "--out"


class TwoSites(unittest.TestCase):
    """Home shares the keyring `app` with `region1`."""

    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(mock.patch.dict(os.environ, AWS_EC2_METADATA_DISABLED="true"))
        cls.folder = cls.enterClassContext(dev_cluster(regions=1)).folder / "cluster"
        cls.home, cls.region = Site(cls.folder), Site(cls.folder / "region1")
        cls.home.run("access", "add", f"allow {APP} admin,user on {APP}")
        cls.home.run("key", "create", f"{APP}/kmip")
        cls.home.run(*CREDENTIAL, cls.folder / "app.token")
        cls.home.run(*CREDENTIAL, cls.folder / "app.aws", "--aws")
        cls.home.run("region", "share", APP, "region1", "--lease", "1h")
        until(lambda: cls.region.has_lease(APP))

    def kmip(self, site: Site) -> ProxyKmipClient:
        host, port = site.kmip.split(":")
        cert, key = (str(self.folder / f"{APP}.{it}") for it in ("pem", "key"))
        return self.enterContext(ProxyKmipClient(host, int(port), cert=cert, key=key, ca=site.ca, config_file=os.devnull))

    def vault(self, site: Site, token: str = "app.token", **options) -> hvac.Client:
        secret = token and (self.folder / token).read_text()
        client = hvac.Client(f"https://{site.web}", secret, verify=site.ca, timeout=cluster.PATIENCE_S, **options)
        client.session.trust_env = False
        self.addCleanup(client.adapter.close)
        return client

    def aws(self, site: Site):
        config = Config(retries={"total_max_attempts": 1}, read_timeout=cluster.PATIENCE_S, proxies={})
        keys = keys_in(self.folder / "app.aws")
        client = boto3.client("kms", REGION, endpoint_url=f"https://{site.web}", verify=site.ca, config=config, **keys)
        return self.enterContext(closing(client))

    def live_an_objects_life(self, kmip: ProxyKmipClient) -> None:
        uid = kmip.create(AES, 256)
        kmip.activate(uid)
        self.assertEqual(len(kmip.get(uid).value), 32)
        kmip.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, uid)
        kmip.destroy(uid)
        self.assertRaisesRegex(KmipOperationFailure, "ITEM_NOT_FOUND", kmip.get, uid)


class RegionWithTheRule(TwoSites):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.home.run("access", "add", f"allow region1 forward on {APP}")
        cls.wait_for_the_region()

    @classmethod
    def wait_for_the_region(cls):
        """Sharing returns when the region has all earlier changes."""
        cls.home.run("region", "share", APP, "region1")

    def test_kmip(self):
        here, at_home = self.kmip(self.region), self.kmip(self.home)
        self.live_an_objects_life(here)
        uid = here.register(SecretData(SECRET, enums.SecretDataType.PASSWORD, name="disk-7"))
        self.assertEqual([it.get(uid).value for it in (here, at_home)], [SECRET] * 2)
        with self.assertRaisesRegex(KmipOperationFailure, "another object has"):
            here.register(SecretData(SECRET, enums.SecretDataType.PASSWORD, name="disk-7"))

    def test_vault(self):
        transit = self.vault(self.region).secrets.transit
        first = transit.encrypt_data("orders", TEXT, mount_point=APP)["data"]["ciphertext"]
        transit.rotate_key("orders", mount_point=APP)
        transit.update_key_configuration("orders", min_decryption_version=2, deletion_allowed=True, mount_point=APP)
        self.assertRaisesRegex(hvac.exceptions.InvalidRequest, "version", transit.decrypt_data, "orders", first, mount_point=APP)
        transit.create_key("receipts", key_type="ed25519", mount_point=APP)
        transit.sign_data("receipts", TEXT, mount_point=APP)

    def test_aws(self):
        kms = self.aws(self.region)
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        kms.create_alias(AliasName="alias/ledger", TargetKeyId=key)
        sealed = kms.encrypt(KeyId="alias/ledger", Plaintext=SECRET)["CiphertextBlob"]
        self.assertEqual(self.aws(self.home).decrypt(CiphertextBlob=sealed)["Plaintext"], SECRET)
        kms.disable_key(KeyId=key)
        self.assertRaises(kms.exceptions.DisabledException, kms.decrypt, CiphertextBlob=sealed)
        self.assertRaises(kms.exceptions.AlreadyExistsException, kms.create_alias, AliasName="alias/ledger", TargetKeyId=key)

    def test_a_login_in_the_region_counts_at_home_as_long_as_its_binding(self):
        issuer, signer, now = "https://ci.example.com", Ed25519PrivateKey.generate(), int(time.time())
        key = {"kid": "1", "kty": "OKP", "crv": "Ed25519", "x": base64url(signer.public_key().public_bytes_raw())}
        (self.folder / "keys.json").write_text(json.dumps({"keys": [key]}))
        binding = f"bind {APP} to {issuer} when sub = job"
        for rule in f"issuer {issuer} for shop", binding, "allow admin refresh on *":
            self.home.run("access", "add", rule)
        self.home.run("access", "issuer", "refresh", issuer, "--from", self.folder / "keys.json")
        self.wait_for_the_region()
        claims = {"iss": issuer, "aud": ["shop"], "sub": "job", "iat": now, "exp": now + 600}
        signed = ".".join(base64url(json.dumps(it).encode()) for it in [{"alg": "EdDSA", "kid": "1"}, claims])
        client = self.vault(self.region, "")
        client.auth.jwt.jwt_login(APP, f"{signed}.{base64url(signer.sign(signed.encode()))}")
        client.secrets.transit.create_key("by-login", mount_point=APP)
        self.home.run("access", "remove", binding)
        self.assertRaises(Forbidden, client.secrets.transit.rotate_key, "by-login", mount_point=APP)

    def test_a_web_certificate_names_a_caller_of_home_if_the_configuration_says_so(self):
        config = self.region.folder / "node1.toml"
        entry = f"certificates = [{{ principal = '{APP}', common_name = '{APP}', ca = '{self.home.ca}', of_home = true }}]"
        lines = [entry if it.startswith("certificates =") else it for it in config.read_text().splitlines()]
        config.write_text("\n".join(lines))
        self.region.run("cluster", "reload")
        client = self.vault(self.region, "", cert=(str(self.folder / "app.pem"), str(self.folder / "app.key")))
        client.login("/v1/auth/cert/login")
        client.secrets.transit.encrypt_data("by-certificate", TEXT, mount_point=APP)


@slow
class Standby(TwoSites):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.region.run("region", "pair", "--web", cls.region.web, "--other-name", "main")
        sites = cls.home, cls.region
        until(lambda: all((it.run("region", "status")["pair"] or {}).get("decision") for it in sites))
        fingerprints = [it.run("region", "status")["pair"]["fingerprint"] for it in reversed(sites)]
        for site, fingerprint in zip(sites, fingerprints, strict=True):
            for who in "alice", "bob":
                files = "--share", site.folder / f"{who}.share", "--identity", site.folder / f"{who}.identity"
                site.run("region", "approve-pair", fingerprint, *files, who=who)
        until(lambda: all(it.run("region", "status")["pair"]["state"] == "paired" for it in sites))

    def test_rules_and_credentials_change_through_the_standby(self):
        self.region.run(*CREDENTIAL, self.folder / "second.token")
        clients = [self.vault(it, "second.token") for it in (self.region, self.home)]
        for client in clients:
            client.secrets.transit.encrypt_data("through", TEXT, mount_point=APP)
        self.region.run("access", "add", f"deny {APP} encrypt on {APP}/through")
        for client in clients:
            self.assertRaises(Forbidden, client.secrets.transit.encrypt_data, "through", TEXT, mount_point=APP)

    def test_callers_in_both_sites_see_only_a_pause_when_the_sites_switch_over(self):
        stop, lives = Event(), [0, 0]

        def work(place: int, kmip: ProxyKmipClient) -> None:
            while not stop.is_set():
                self.live_an_objects_life(kmip)
                lives[place] += 1

        def go_on() -> None:
            before = lives.copy()
            until(lambda: any(it.done() for it in workers) or all(new > old for new, old in zip(lives, before, strict=True)))

        with ThreadPoolExecutor() as threads:
            workers = [threads.submit(work, place, self.kmip(it)) for place, it in enumerate((self.home, self.region))]
            try:
                for site, name in (self.home, "region1"), (self.region, "main"):
                    go_on()
                    site.run("region", "switch-over", name)
                go_on()
            finally:
                stop.set()
        for worker in workers:
            worker.result()
