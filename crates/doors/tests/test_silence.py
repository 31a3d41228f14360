"""While a region is silent and lacks a revocation, unmodified clients use and create keys at home."""

import os
import unittest
from base64 import b64encode
from contextlib import closing
from unittest import mock

import boto3
import hvac
from botocore.config import Config
from harness import dev_cluster, slow, until
from hvac.exceptions import InvalidRequest
from kmip.core import enums
from kmip.core.factories.attributes import AttributeFactory
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure
from test_aws import REGION, SECRET, keys_in
from test_regions import Site

import cluster

# A KMIP client's keyring has the name of its principal. Only `admin` needs a second site.
RING, GUARDED = "app", "admin"
INPUT = b64encode(SECRET).decode()
AES = enums.CryptographicAlgorithm.AES


@slow
class Silence(unittest.TestCase):
    home: Site

    @classmethod
    def setUpClass(cls) -> None:
        cls.enterClassContext(mock.patch.dict(os.environ, AWS_EC2_METADATA_DISABLED="true"))
        cli = cls.enterClassContext(dev_cluster(regions=1))
        home = cls.home = Site(cli.folder / "cluster")
        region = Site(home.folder / "region1")
        home.run("access", "add", f"allow app admin,user on {RING}")
        for name in f"{RING}/kmip", f"{GUARDED}/kmip":
            home.run("key", "create", name)
        for name, algorithm in ("signer", "ed25519"), ("rsa", "rsa-oaep-2048"):
            home.run("key", "create", f"{RING}/{name}", "--algorithm", algorithm)
            home.run("key", "rotate", f"{RING}/{name}")
        create = "access", "credential", "create", RING, "--for", RING, "--until", "2100-01-01T00:00:00Z", "--out"
        home.run(*create, home.folder / "token")
        home.run(*create, home.folder / "aws", "--aws")
        home.run("region", "share", RING, "region1", "--lease", "1h")
        home.run("region", "share", GUARDED, "region1", "--lease", "1h", "--second-site", "on")
        # A wrong port of home cuts the region off.
        region.run("region", "follow", home.id, "--web", home.metrics, "--home-ca", home.ca)
        until(lambda: region.status()["problem"])

        def is_pending(name: str) -> bool:
            return b"REGIONS_PENDING" in cli.attempt(f"key suspend {RING}/{name} --version 1 --timeout 2s").stderr

        until(lambda: is_pending("signer"))
        until(lambda: is_pending("rsa"))

    def kmip(self, principal: str) -> ProxyKmipClient:
        host, port = self.home.kmip.split(":")
        cert, key = (str(self.home.folder / f"{principal}.{it}") for it in ("pem", "key"))
        return self.enterContext(ProxyKmipClient(host, int(port), cert=cert, key=key, ca=self.home.ca, config_file=os.devnull))

    def test_vault(self) -> None:
        client = hvac.Client(f"https://{self.home.web}", (self.home.folder / "token").read_text(), verify=self.home.ca)
        client.session.trust_env = False
        transit = client.secrets.transit
        self.enterContext(closing(client.adapter))
        signature = transit.sign_data("signer", INPUT, mount_point=RING)["data"]["signature"]
        self.assertTrue(transit.verify_signed_data("signer", INPUT, signature=signature, mount_point=RING)["data"]["valid"])
        with self.assertRaises(InvalidRequest):
            transit.sign_data("absent", INPUT, mount_point=RING)
        transit.encrypt_data("made-by-a-use", INPUT, mount_point=RING)
        transit.create_key("new", mount_point=RING)
        self.assertEqual(set(transit.rotate_key("new", mount_point=RING)["data"]["keys"]), {"1", "2"})

    def test_aws(self) -> None:
        config = Config(retries={"total_max_attempts": 1}, read_timeout=cluster.PATIENCE_S, proxies={})
        keys = keys_in(self.home.folder / "aws")
        kms = boto3.client("kms", REGION, endpoint_url=f"https://{self.home.web}", verify=self.home.ca, config=config, **keys)
        self.addCleanup(kms.close)
        kms.get_public_key(KeyId="alias/rsa")
        rsa = {"KeyId": "alias/rsa", "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
        sealed = kms.encrypt(Plaintext=SECRET, **rsa)["CiphertextBlob"]
        self.assertEqual(kms.decrypt(CiphertextBlob=sealed, **rsa)["Plaintext"], SECRET)
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        kms.create_alias(AliasName="alias/of-aws", TargetKeyId=key)
        kms.enable_key_rotation(KeyId=key)
        kms.rotate_key_on_demand(KeyId=key)
        kms.encrypt(KeyId="alias/of-aws", Plaintext=SECRET)

    def test_kmip(self) -> None:
        client = self.kmip(RING)
        key = client.create(AES, 256, name="disk")
        renamed = AttributeFactory().create_attribute(enums.AttributeType.NAME, "volume", index=0)
        client.modify_attribute(key, attribute=renamed)
        client.activate(key)
        self.assertEqual(client.locate(attributes=[AttributeFactory().create_attribute(enums.AttributeType.NAME, "volume")]), [key])
        self.assertEqual(len(client.get(key).value), 32)
        client.get_attributes(key)
        client.create_key_pair(enums.CryptographicAlgorithm.RSA, 2048)

    def test_kmip_makes_no_object_without_its_second_site(self) -> None:
        client = self.kmip(GUARDED)
        with self.assertRaisesRegex(KmipOperationFailure, "second site"):
            client.create(AES, 256)
        for key in client.locate():
            with self.assertRaisesRegex(KmipOperationFailure, "second site"):
                client.get(key)
