"""Every operation of the door for AWS KMS, through boto3. The other tests of this door build on `AwsCase`."""

import hashlib
import json
import uuid
from configparser import ConfigParser
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from cluster import PATIENCE_S, Case, conclave
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_der_private_key, load_der_public_key

REGION = "eu-west-1"
SECRET = b"4111-1111-1111-1111"
CONTEXT = {"order": "17", "town": "Zürich"}
HASHES = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}


def keys_in(file: Path) -> dict[str, str]:
    parser = ConfigParser()
    parser.read(file)
    return dict(parser["default"])


def flipped(data: bytes) -> bytes:
    return data[:-1] + bytes([data[-1] ^ 1])


def der(public_key) -> bytes:
    return public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


class AwsCase(Case):
    """`kms` is a client of the principal, and `key` is the ARN of a symmetric key."""

    def setUp(self) -> None:
        super().setUp()
        self.file = self.credential(self.principal, self.keyring, "--aws")
        self.kms = self.client(self.file)
        self.key = self.create()

    def client(self, file: Path, node: int = 0, attempts: int = 5):
        config = Config(retries={"mode": "standard", "total_max_attempts": attempts}, read_timeout=PATIENCE_S, proxies={})
        client = boto3.client("kms", REGION, endpoint_url=self.urls[node], verify=self.ca, config=config, **keys_in(file))
        self.addCleanup(client.close)
        return client

    def create(self, spec: str = "SYMMETRIC_DEFAULT", usage: str = "ENCRYPT_DECRYPT") -> str:
        return self.kms.create_key(KeySpec=spec, KeyUsage=usage)["KeyMetadata"]["Arn"]

    def describe(self, key: str) -> dict:
        return self.kms.describe_key(KeyId=key)["KeyMetadata"]

    def encrypt(self, key: str, **more) -> bytes:
        return self.kms.encrypt(KeyId=key, Plaintext=SECRET, **more)["CiphertextBlob"]

    @contextmanager
    def refused(self, exception: str, *hidden: str):
        with self.assertRaises(ClientError) as caught:
            yield
        self.assertEqual(caught.exception.response["Error"]["Code"], exception, caught.exception)
        for text in (SECRET.decode(), *hidden):
            self.assertNotIn(text, str(caught.exception))


class Keys(AwsCase):
    def pages(self, operation: str, member: str, **request) -> list[dict]:
        pages = list(self.kms.get_paginator(operation).paginate(**request, PaginationConfig={"PageSize": 2}))
        self.assertGreater(len(pages), 1)
        return [item for page in pages for item in page[member]]

    def test_a_key_is_described_and_listed(self):
        made = self.kms.create_key(Description="100%\nours", Tags=[{"TagKey": "a", "TagValue": ""}])["KeyMetadata"]
        number = int.from_bytes(hashlib.sha256(self.keyring.encode()).digest()[:8], "big") % 10**12
        self.assertEqual(made["Arn"], f"arn:aws:kms:{REGION}:{number:012}:key/{made['KeyId']}")
        self.assertEqual((made["Description"], made["KeyState"], made["KeySpec"]), ("100%\nours", "Enabled", "SYMMETRIC_DEFAULT"))
        self.assertEqual(self.describe(made["KeyId"]), made)
        for description in ["new", ""]:
            self.kms.update_key_description(KeyId=made["Arn"], Description=description)
            self.assertEqual(self.describe(made["Arn"])["Description"], description)
        keys = [self.key, made["Arn"], self.create()]
        self.assertCountEqual([it["KeyArn"] for it in self.pages("list_keys", "Keys")], keys)
        self.assertEqual(self.kms.get_key_last_usage(KeyId=made["Arn"])["KeyCreationDate"], made["CreationDate"])
        with self.refused("InvalidMarkerException"):
            self.kms.list_keys(Marker="other")

    def test_a_key_is_disabled_and_deleted(self):
        blob = self.encrypt(self.key)
        for _ in range(2):
            self.kms.disable_key(KeyId=self.key)
        with self.refused("DisabledException"):
            self.kms.decrypt(CiphertextBlob=blob)
        for _ in range(2):
            self.kms.enable_key(KeyId=self.key)
        self.assertEqual(self.kms.decrypt(CiphertextBlob=blob)["Plaintext"], SECRET)

        date = self.kms.schedule_key_deletion(KeyId=self.key, PendingWindowInDays=7)["DeletionDate"]
        key = self.describe(self.key)
        self.assertEqual((key["KeyState"], key["DeletionDate"]), ("PendingDeletion", date))
        self.assertEqual(round((date - key["CreationDate"]) / timedelta(days=1)), 7)
        for call in [self.kms.enable_key, self.kms.disable_key, self.kms.schedule_key_deletion, self.kms.rotate_key_on_demand]:
            with self.subTest(call.__name__), self.refused("KMSInvalidStateException"):
                call(KeyId=self.key)
        with self.refused("KMSInvalidStateException"):
            self.kms.decrypt(CiphertextBlob=blob)
        self.assertEqual(self.kms.cancel_key_deletion(KeyId=self.key)["KeyId"], self.key)
        self.assertEqual(self.describe(self.key)["KeyState"], "Disabled")
        self.kms.enable_key(KeyId=self.key)
        self.assertEqual(self.kms.decrypt(CiphertextBlob=blob)["Plaintext"], SECRET)

    def test_a_key_has_the_default_policy_and_no_grants(self):
        root = f"arn:aws:iam::{self.describe(self.key)['AWSAccountId']}:root"
        (statement,) = json.loads(self.kms.get_key_policy(KeyId=self.key)["Policy"])["Statement"]
        self.assertEqual([statement[it] for it in ("Effect", "Principal", "Action")], ["Allow", {"AWS": root}, "kms:*"])
        self.assertEqual(self.kms.list_key_policies(KeyId=self.key)["PolicyNames"], ["default"])
        self.assertEqual(self.kms.list_grants(KeyId=self.key)["Grants"], [])
        with self.refused("NotFoundException"):
            self.kms.get_key_policy(KeyId=self.key, PolicyName="other")
        for call in (self.kms.get_key_policy, self.kms.list_key_policies, self.kms.list_grants):
            with self.refused("NotFoundException"):
                call(KeyId=str(uuid.uuid4()))

    def test_ids_are_uuids_of_version_4(self):
        made = [self.kms.create_key(Origin=origin)["KeyMetadata"]["KeyId"] for origin in ("AWS_KMS", "EXTERNAL") * 3]
        self.assertEqual({uuid.UUID(it).version for it in made}, {4})

    def test_aliases(self):
        names, other = ["alias/My_App", "alias/a/b", "alias/c"], self.create()
        for name in names:
            self.kms.create_alias(AliasName=name, TargetKeyId=self.key)
        aliases = self.pages("list_aliases", "Aliases")
        self.assertCountEqual([it["AliasName"] for it in aliases], names)
        self.assertEqual(self.describe(aliases[0]["AliasArn"])["Arn"], self.key)
        self.kms.update_alias(AliasName="alias/c", TargetKeyId=other)
        self.assertEqual(self.kms.encrypt(KeyId="alias/c", Plaintext=SECRET)["KeyId"], other)
        self.assertEqual([it["AliasName"] for it in self.kms.list_aliases(KeyId=other)["Aliases"]], ["alias/c"])
        with self.refused("AlreadyExistsException"):
            self.kms.create_alias(AliasName="alias/c", TargetKeyId=self.key)
        with self.refused("ValidationException"):
            self.kms.update_alias(AliasName="alias/c", TargetKeyId=self.create("HMAC_256", "GENERATE_VERIFY_MAC"))
        with self.refused("InvalidArnException"):
            self.kms.disable_key(KeyId="alias/c")
        self.kms.schedule_key_deletion(KeyId=other)
        self.kms.delete_alias(AliasName="alias/c")
        with self.refused("NotFoundException"):
            self.encrypt("alias/c")

    def test_tags(self):
        tags = [{"TagKey": f"Cost Centre:{it}", "TagValue": "é +=/@"} for it in "abc"]
        self.kms.update_key_description(KeyId=self.key, Description="not a tag")
        self.kms.tag_resource(KeyId=self.key, Tags=tags)
        self.assertEqual(self.pages("list_resource_tags", "Tags", KeyId=self.key), tags)
        self.kms.untag_resource(KeyId=self.key, TagKeys=["Cost Centre:a", "absent"])
        self.assertEqual(self.kms.list_resource_tags(KeyId=self.key)["Tags"], tags[1:])
        with self.refused("TagException"):
            self.kms.untag_resource(KeyId=self.key, TagKeys=["aws:description"])
        self.kms.tag_resource(KeyId=self.key, Tags=[{"TagKey": f"{it:0128}", "TagValue": "v" * 256} for it in range(48)])
        with self.refused("TagException"):
            self.kms.tag_resource(KeyId=self.key, Tags=tags[:1])

    def test_rotation(self):
        blob = self.encrypt(self.key)
        self.kms.enable_key_rotation(KeyId=self.key, RotationPeriodInDays=90)
        status = self.kms.get_key_rotation_status(KeyId=self.key)
        self.assertEqual((status["KeyRotationEnabled"], status["RotationPeriodInDays"]), (True, 90))
        self.assertEqual(round((status["NextRotationDate"] - self.describe(self.key)["CreationDate"]) / timedelta(days=1)), 90)
        for _ in range(2):
            self.kms.disable_key_rotation(KeyId=self.key)
            self.kms.rotate_key_on_demand(KeyId=self.key)
        self.assertFalse(self.kms.get_key_rotation_status(KeyId=self.key)["KeyRotationEnabled"])
        versions = self.pages("list_key_rotations", "Rotations", KeyId=self.key, IncludeKeyMaterial="ALL_KEY_MATERIAL")
        self.assertEqual([it.get("RotationType") for it in versions], [None, "ON_DEMAND", "ON_DEMAND"])
        self.assertEqual(self.kms.decrypt(CiphertextBlob=blob)["KeyMaterialId"], versions[0]["KeyMaterialId"])
        self.assertEqual(self.describe(self.key)["CurrentKeyMaterialId"], versions[2]["KeyMaterialId"])

    def test_a_retry_does_nothing_twice(self):
        kms, ids = self.client(self.file), []

        def lose_the_first_answer(attempts, response, **_):
            ids.append(response[1]["ResponseMetadata"]["RequestId"])
            return 0 if attempts == 1 else None

        kms.meta.events.register("needs-retry.kms", lose_the_first_answer)
        key = kms.create_key()["KeyMetadata"]["Arn"]
        kms.rotate_key_on_demand(KeyId=key)
        kms.create_alias(AliasName="alias/once", TargetKeyId=key)
        kms.delete_alias(AliasName="alias/once")
        kms.schedule_key_deletion(KeyId=key)
        kms.cancel_key_deletion(KeyId=key)
        self.assertEqual((len(ids), len(set(ids))), (12, 6))
        self.assertEqual(len(self.kms.list_keys()["Keys"]), 2)
        self.assertEqual(len(self.kms.list_key_rotations(KeyId=key)["Rotations"]), 1)

    def test_what_conclave_lacks_is_refused(self):
        for call, request in [
            (self.kms.create_key, {"KeySpec": "SM2", "KeyUsage": "SIGN_VERIFY"}),
            (self.kms.get_public_key, {"KeyId": self.key}),
        ]:
            with self.subTest(request), self.refused("UnsupportedOperationException"):
                call(**request)


class Uses(AwsCase):
    def public_key(self, key: str):
        return load_der_public_key(self.kms.get_public_key(KeyId=key)["PublicKey"])

    def test_encryption(self):
        other, longest = self.create(), bytes(4096)
        blob = self.kms.encrypt(KeyId=self.key, Plaintext=longest, EncryptionContext=CONTEXT)["CiphertextBlob"]
        opened = self.client(self.file, node=1).decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT)
        self.assertEqual((opened["Plaintext"], opened["KeyId"]), (longest, self.key))
        moved = self.kms.re_encrypt(CiphertextBlob=blob, SourceKeyId=self.key, SourceEncryptionContext=CONTEXT, DestinationKeyId=other)
        self.assertEqual((moved["SourceKeyId"], moved["KeyId"]), (self.key, other))
        self.assertEqual(self.kms.decrypt(CiphertextBlob=moved["CiphertextBlob"], KeyId=other)["Plaintext"], longest)

        for wrong, context in [(blob, {}), (flipped(blob), CONTEXT), (blob[:30], CONTEXT), (SECRET, {})]:
            with self.refused("InvalidCiphertextException"):
                self.kms.decrypt(CiphertextBlob=wrong, EncryptionContext=context)
        with self.refused("IncorrectKeyException"):
            self.kms.decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT, KeyId=other)
        with self.refused("IncorrectKeyException"):
            self.kms.re_encrypt(CiphertextBlob=blob, SourceKeyId=other, SourceEncryptionContext=CONTEXT, DestinationKeyId=other)
        with self.refused("NotFoundException"):
            self.encrypt(str(uuid.uuid4()))
        with self.refused("InvalidKeyUsageException"):
            self.encrypt(self.create("HMAC_256", "GENERATE_VERIFY_MAC"))

    def test_the_audit_log_names_the_principal(self):
        answer = self.kms.encrypt(KeyId=self.key, Plaintext=SECRET, EncryptionContext=CONTEXT)
        record = self.records("Encrypt")[-1]
        self.assertEqual((record["principal"], record["authentication"], record["context"]), (self.principal, "credential", CONTEXT))
        self.assertEqual(record["request_id"], uuid.UUID(answer["ResponseMetadata"]["RequestId"]).hex)

    def test_data_keys_and_random_bytes(self):
        def opened(blob):
            return self.kms.decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT)["Plaintext"]

        request = {"KeyId": self.key, "EncryptionContext": CONTEXT}
        for size, length in [({"KeySpec": "AES_128"}, 16), ({"NumberOfBytes": 1}, 1), ({"NumberOfBytes": 1024}, 1024)]:
            made = self.kms.generate_data_key(**request, **size)
            self.assertEqual((opened(made["CiphertextBlob"]), len(made["Plaintext"])), (made["Plaintext"], length))
            self.assertEqual(len(self.kms.generate_random(NumberOfBytes=length)["Plaintext"]), length)
        made = self.kms.generate_data_key_without_plaintext(**request, KeySpec="AES_256")
        self.assertEqual(len(opened(made["CiphertextBlob"])), 32)
        for spec in ["RSA_2048", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_EDWARDS25519"]:
            pair = self.kms.generate_data_key_pair(**request, KeyPairSpec=spec)
            self.assertEqual(opened(pair["PrivateKeyCiphertextBlob"]), pair["PrivateKeyPlaintext"])
            self.assertEqual(der(load_der_private_key(pair["PrivateKeyPlaintext"], None).public_key()), pair["PublicKey"])
        pair = self.kms.generate_data_key_pair_without_plaintext(**request, KeyPairSpec="ECC_NIST_P256")
        self.assertEqual(der(load_der_private_key(opened(pair["PrivateKeyCiphertextBlob"]), None).public_key()), pair["PublicKey"])

    def test_signatures(self):
        for spec in ["RSA_2048", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_EDWARDS25519", "ML_DSA_65"]:
            key = self.create(spec, "SIGN_VERIFY")
            public_key = self.public_key(key)
            for algorithm in self.describe(key)["SigningAlgorithms"]:
                with self.subTest(algorithm):
                    self.sign_and_verify(key, public_key, algorithm)
            with self.subTest(spec), self.refused("InvalidKeyUsageException"):
                wrong = "ECDSA_SHA_384" if spec == "ECC_NIST_P256" else "ECDSA_SHA_256"
                self.kms.sign(KeyId=key, Message=SECRET, SigningAlgorithm=wrong)

    def sign_and_verify(self, key: str, public_key, algorithm: str):
        sha = HASHES[algorithm[-3:]]
        scheme = {
            "RSASSA_PSS": [padding.PSS(padding.MGF1(sha), sha.digest_size), sha],
            "RSASSA_PKCS1_V1_5": [padding.PKCS1v15(), sha],
            "ECDSA": [ec.ECDSA(sha)],
        }.get(algorithm.partition("_SHA")[0], [])
        forms = [("RAW", SECRET)] + [("DIGEST", hashlib.new(sha.name, SECRET).digest())] * bool(scheme)
        for kind, message in forms:
            request = {"KeyId": key, "Message": message, "MessageType": kind, "SigningAlgorithm": algorithm}
            signature = self.kms.sign(**request)["Signature"]
            public_key.verify(signature, SECRET, *scheme)
            self.assertTrue(self.kms.verify(**request, Signature=signature)["SignatureValid"])
        for wrong in [flipped(signature), signature[:-1]]:
            with self.refused("KMSInvalidSignatureException"):
                self.kms.verify(**request, Signature=wrong)

    def test_codes(self):
        for bits in HASHES:
            request = {"KeyId": self.create(f"HMAC_{bits}", "GENERATE_VERIFY_MAC"), "Message": SECRET, "MacAlgorithm": f"HMAC_SHA_{bits}"}
            mac = self.kms.generate_mac(**request)["Mac"]
            self.assertEqual(len(mac) * 8, int(bits))
            self.assertTrue(self.kms.verify_mac(**request, Mac=mac)["MacValid"])
        for wrong in [flipped(mac), mac[:32]]:
            with self.refused("KMSInvalidMacException"):
                self.kms.verify_mac(**request, Mac=wrong)
        request["MacAlgorithm"] = "HMAC_SHA_256"
        with self.refused("InvalidKeyUsageException"):
            self.kms.verify_mac(**request, Mac=mac[:32])
        with self.refused("InvalidKeyUsageException"):
            self.kms.generate_mac(**request)

    def test_secrets_that_others_make_with_a_public_key(self):
        key = self.create("RSA_2048", "ENCRYPT_DECRYPT")
        blob = self.public_key(key).encrypt(SECRET, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
        self.assertEqual(self.kms.decrypt(KeyId=key, CiphertextBlob=blob, EncryptionAlgorithm="RSAES_OAEP_SHA_256")["Plaintext"], SECRET)
        made = self.encrypt(key, EncryptionAlgorithm="RSAES_OAEP_SHA_256")
        self.assertEqual(self.kms.decrypt(KeyId=key, CiphertextBlob=made, EncryptionAlgorithm="RSAES_OAEP_SHA_256")["Plaintext"], SECRET)
        with self.refused("ValidationException"):
            self.kms.encrypt(KeyId=key, Plaintext=SECRET * 11, EncryptionAlgorithm="RSAES_OAEP_SHA_256")
        for wrong in [flipped(blob), blob[:-1]]:
            with self.refused("InvalidCiphertextException"):
                self.kms.decrypt(KeyId=key, CiphertextBlob=wrong, EncryptionAlgorithm="RSAES_OAEP_SHA_256")
        with self.refused("InvalidKeyUsageException"):
            self.kms.decrypt(KeyId=key, CiphertextBlob=blob)

        key, peer = self.create("ECC_NIST_P256", "KEY_AGREEMENT"), ec.generate_private_key(ec.SECP256R1())
        agreed = self.kms.derive_shared_secret(KeyId=key, KeyAgreementAlgorithm="ECDH", PublicKey=der(peer.public_key()))
        self.assertEqual(agreed["SharedSecret"], peer.exchange(ec.ECDH(), self.public_key(key)))
        with self.refused("ValidationException"):
            self.kms.derive_shared_secret(KeyId=key, KeyAgreementAlgorithm="ECDH", PublicKey=flipped(der(peer.public_key())))

        key = self.create("ML_KEM_768", "ENCAPSULATE_DECAPSULATE")
        secret, blob = self.public_key(key).encapsulate()
        opened = self.kms.decapsulate(KeyId=key, SharedSecretCiphertextBlob=blob, EncapsulationAlgorithm="ML_KEM")
        self.assertEqual(opened["SharedSecret"], secret)

    def test_encrypt_and_decrypt_need_no_other_act(self):
        app = f"{self.principal}-app"
        conclave("access", "add", f"allow {app} encrypt,decrypt on {self.keyring}")
        self.kms.create_alias(AliasName="alias/a", TargetKeyId=self.key)
        kms = self.client(self.credential(app, self.keyring, "--aws"))
        for key in [self.key, "alias/a"]:
            made = kms.generate_data_key(KeyId=key, KeySpec="AES_256")
            blob = kms.re_encrypt(CiphertextBlob=made["CiphertextBlob"], SourceKeyId=self.key, DestinationKeyId=key)["CiphertextBlob"]
            self.assertEqual(kms.decrypt(KeyId=key, CiphertextBlob=blob)["Plaintext"], made["Plaintext"])
        self.assertEqual((kms.list_keys()["Keys"], kms.list_aliases()["Aliases"]), ([], []))
        for call in [kms.describe_key, kms.enable_key, kms.disable_key, kms.schedule_key_deletion, kms.rotate_key_on_demand]:
            with self.subTest(call.__name__), self.refused("AccessDeniedException"):
                call(KeyId=self.key)
