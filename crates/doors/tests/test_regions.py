"""Unmodified clients of AWS KMS, Vault and KMIP use the keys of a home in its regions."""

import json
import os
import tomllib
import unittest
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache
from pathlib import Path
from unittest import mock

import boto3
import hvac
from botocore.config import Config
from botocore.exceptions import ClientError
from harness import dev_cluster, until, until_exit
from hvac.exceptions import VaultError
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from test_aws import REGION, SECRET, keys_in

import cluster

# A KMIP client's keyring has the name of its principal, and `conclaved dev` has certificates for these two.
LONG, SHORT = "app", "admin"


class Site:
    """A cluster of `conclaved dev` with one node."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.ca = folder, str(folder / "ca.pem")
        config = tomllib.loads((folder / "node1.toml").read_text())
        self.id, self.api = config["cluster"]["id"], config["cluster"]["members"][0]["api"]
        self.web, self.kmip, self.metrics = (config[it]["listen"] for it in ("web", "kmip", "metrics"))

    def run(self, *words, who="admin"):
        config = str(self.folder / "profiles.toml")
        return json.loads(cluster.run(cluster.PROGRAMS / "conclave", *words, "--profile", who, "--output", "json", CONCLAVE_CONFIG=config))

    def follow(self, web: str) -> dict:
        return self.run("region", "follow", home().id, "--web", web, "--home-ca", home().ca)

    def status(self) -> dict:
        return self.run("region", "status")["home"]

    def has_lease(self, keyring: str) -> bool:
        return any(it["name"] == keyring and it["lease_left_ms"] for it in self.status()["keyrings"])


class Aws:
    def __init__(self, site: Site, keyring: str) -> None:
        config = Config(retries={"total_max_attempts": 1}, read_timeout=cluster.PATIENCE_S, proxies={})
        keys = keys_in(home().folder / f"{keyring}.aws")
        self.kms = boto3.client("kms", REGION, endpoint_url=f"https://{site.web}", verify=site.ca, config=config, **keys)
        self.key, self.close = f"{keyring}/aws", self.kms.close

    def encrypt(self):
        return self.kms.encrypt(KeyId="alias/aws", Plaintext=SECRET)["CiphertextBlob"]

    def decrypt(self, sealed):
        return self.kms.decrypt(CiphertextBlob=sealed)["Plaintext"]

    def change(self):
        self.kms.disable_key(KeyId=self.kms.describe_key(KeyId="alias/aws")["KeyMetadata"]["KeyId"])


class Vault:
    def __init__(self, site: Site, keyring: str) -> None:
        token = (home().folder / f"{keyring}.token").read_text()
        client = hvac.Client(f"https://{site.web}", token, verify=site.ca, timeout=cluster.PATIENCE_S)
        client.session.trust_env = False
        self.transit, self.keyring = client.secrets.transit, keyring
        self.key, self.close = f"{keyring}/vault", client.adapter.close

    def encrypt(self):
        return self.transit.encrypt_data("vault", b64encode(SECRET).decode(), mount_point=self.keyring)["data"]["ciphertext"]

    def decrypt(self, sealed):
        return b64decode(self.transit.decrypt_data("vault", sealed, mount_point=self.keyring)["data"]["plaintext"])

    def change(self):
        versions = self.transit.rotate_key("vault", mount_point=self.keyring)["data"]["keys"]
        self.transit.update_key_configuration("vault", min_encryption_version=max(map(int, versions)), mount_point=self.keyring)


class Kmip:
    def __init__(self, site: Site, keyring: str) -> None:
        host, port = site.kmip.split(":")
        cert, key = (str(home().folder / f"{keyring}.{it}") for it in ("pem", "key"))
        self.client = ProxyKmipClient(host, int(port), cert=cert, key=key, ca=site.ca, config_file=os.devnull)
        self.client.open()
        self.key, self.close = f"{keyring}/kmip/disk", self.client.close
        self.gcm = {"block_cipher_mode": enums.BlockCipherMode.GCM}

    def encrypt(self):
        return self.client.encrypt(SECRET, self.key, self.gcm)

    def decrypt(self, sealed):
        ciphertext, iv = sealed
        return self.client.decrypt(ciphertext, self.key, self.gcm, iv)

    def change(self):
        self.client.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, self.key)


DOORS = Aws, Vault, Kmip


@cache
def home() -> Site:
    site = Site(until_exit(dev_cluster(regions=1)).folder / "cluster")
    site.run("access", "add", f"allow app admin,user on {LONG}")
    for keyring, lease in (LONG, "1h"), (SHORT, "1s"):
        for name in "aws", "vault", "kmip", "kmip/disk":
            site.run("key", "create", f"{keyring}/{name}")
        create = "access", "credential", "create", keyring, "--for", keyring, "--until", "2100-01-01T00:00:00Z", "--out"
        site.run(*create, site.folder / f"{keyring}.token")
        site.run(*create, site.folder / f"{keyring}.aws", "--aws")
        site.run("region", "share", keyring, "region1", "--lease", lease)
    return site


class Regions(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ, AWS_EC2_METADATA_DISABLED="true"))
        self.region = Site(home().folder / "region1")
        until(lambda: self.region.has_lease(LONG))

    def connect(self, door, site: Site, keyring: str = LONG):
        return self.enterContext(closing(door(site, keyring)))

    def refusal(self, call) -> str:
        """The error that the client makes of the node's answer."""
        with self.assertRaises((ClientError, VaultError, KmipOperationFailure)) as caught:
            call()
        return f"{type(caught.exception).__name__}: {caught.exception}"

    def test_each_side_opens_the_ciphertexts_of_the_other_also_after_a_rotation(self):
        for door in DOORS:
            with self.subTest(door.__name__):
                here, there = self.connect(door, home()), self.connect(door, self.region)
                old = here.encrypt(), there.encrypt()
                home().run("key", "rotate", here.key)
                for of_home, of_region in (here.encrypt(), there.encrypt()), old:
                    self.assertEqual((there.decrypt(of_home), here.decrypt(of_region)), (SECRET, SECRET))

    def test_a_long_ciphertext_of_vaults_api_opens_on_the_other_side(self):
        plaintext = b64encode(os.urandom(300_000)).decode()
        sides = [self.connect(Vault, it) for it in (home(), self.region)]
        for maker, opener in sides, reversed(sides):
            sealed = maker.transit.encrypt_data("vault", plaintext, mount_point=LONG)["data"]["ciphertext"]
            self.assertTrue(opener.decrypt(sealed) == b64decode(plaintext))

    def test_a_change_in_a_region_names_home(self):
        for door in DOORS:
            with self.subTest(door.__name__):
                self.assertIn(f"call home at {home().api}", self.refusal(self.connect(door, self.region).change))

    def test_a_region_that_is_cut_off(self):
        until(lambda: self.region.has_lease(SHORT))
        # A wrong port of home cuts the region off.
        self.region.follow(home().metrics)
        self.addCleanup(self.reconnect)
        until(lambda: self.region.status()["problem"])
        # Each change waits for the ten seconds that a door's call may take, so all wait together.
        with ThreadPoolExecutor() as threads:
            changes = {door: threads.submit(self.connect(door, home()).change) for door in DOORS}
            until(lambda: not self.region.has_lease(SHORT))
            for door in DOORS:
                with self.subTest(door.__name__):
                    self.assertIn("has no lease", self.refusal(self.connect(door, self.region, SHORT).encrypt))
                    self.assertIn("region region1 may use", self.refusal(changes[door].result))
                    # So success would have been a lie.
                    self.connect(door, self.region).encrypt()

    def reconnect(self):
        self.region.follow(home().web)
        home().run("key", "enable", f"{LONG}/aws")
        home().run("key", "resume", f"{LONG}/kmip/disk")

    def test_a_region_without_credentials_serves_only_certificates(self):
        region = Site(until_exit(dev_cluster()).folder / "cluster")
        followed, offer = region.follow(home().web), region.folder / "offer"
        offer.write_text(followed["offer"])
        home().run("region", "add", "wary", offer, "--without-credentials")
        for who in "alice", "bob":
            files = "--share", home().folder / f"{who}.share", "--identity", home().folder / f"{who}.identity"
            home().run("region", "approve", "wary", followed["fingerprint"], *files, who=who)
        until(lambda: all(it["round_trip_ms"] for it in home().run("region", "status")["regions"]))
        home().run("region", "share", LONG, "wary")
        until(lambda: region.has_lease(LONG))
        self.assertEqual(self.connect(Kmip, region).decrypt(self.connect(Kmip, home()).encrypt()), SECRET)
        self.assertIn("InvalidSignatureException", self.refusal(self.connect(Aws, region).encrypt))
        self.assertIn("Forbidden: permission denied", self.refusal(self.connect(Vault, region).encrypt))
