"""What programs for AWS KMS rely on beyond the main path: policies, dry runs, and AWS's freedom in names and contexts."""

import json

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.serialization import load_der_public_key
from test_aws import SECRET, AwsCase

from cluster import conclave


class Details(AwsCase):
    def test_a_policy_must_mean_what_the_default_means(self):
        policy = json.loads(self.kms.get_key_policy(KeyId=self.key)["Policy"])
        (statement,) = policy["Statement"]
        same = policy | {"Statement": statement | {"Sid": "Ours", "Action": ["kms:*"]}}
        self.kms.put_key_policy(KeyId=self.key, Policy=json.dumps(same))
        role = {"AWS": statement["Principal"]["AWS"].replace("root", "role/shop")}
        for change in [{"Effect": "Deny"}, {"Condition": {}}, {"Principal": "*"}, {"Principal": role, "Action": "kms:Decrypt"}]:
            other = json.dumps(policy | {"Statement": [statement, statement | change]})
            with self.refused("UnsupportedOperationException"):
                self.kms.put_key_policy(KeyId=self.key, Policy=other)
        with self.assertRaisesRegex(Exception, f"allow shop decrypt on {self.keyring}"):
            self.kms.create_key(Policy=other)
        with self.refused("MalformedPolicyDocumentException"):
            self.kms.create_key(Policy="{}")
        self.assertEqual((json.loads(self.kms.get_key_policy(KeyId=self.key)["Policy"]), len(self.kms.list_keys()["Keys"])), (same, 1))

    def test_a_dry_run_is_decided_and_gives_nothing(self):
        blob = self.encrypt(self.key)
        with self.refused("DryRunOperationException"):
            self.kms.decrypt(CiphertextBlob=blob, DryRun=True)
        conclave("access", "add", f"deny {self.principal} decrypt on {self.keyring}")
        with self.refused("AccessDeniedException"):
            self.kms.decrypt(CiphertextBlob=blob, DryRun=True)

    def test_one_rsa_key_has_both_oaep_hashes(self):
        key = self.create("RSA_2048")
        public = load_der_public_key(self.kms.get_public_key(KeyId=key)["PublicKey"])
        for name, digest in [("RSAES_OAEP_SHA_1", hashes.SHA1()), ("RSAES_OAEP_SHA_256", hashes.SHA256())]:
            for blob in [
                public.encrypt(SECRET, padding.OAEP(padding.MGF1(digest), digest, None)),
                self.encrypt(key, EncryptionAlgorithm=name),
            ]:
                self.assertEqual(self.kms.decrypt(KeyId=key, CiphertextBlob=blob, EncryptionAlgorithm=name)["Plaintext"], SECRET)
        with self.refused("InvalidCiphertextException"):
            self.kms.decrypt(KeyId=key, CiphertextBlob=blob, EncryptionAlgorithm="RSAES_OAEP_SHA_1")

    def test_a_context_has_any_characters_and_binds_exactly(self):
        contexts = [{"a": "\n"}, {"a": "%0A"}, {"conclave:percent-encoded:a": "%0A"}, {"": "\0"}, {"a\t": ""}]
        for context in contexts:
            blob = self.encrypt(self.key, EncryptionContext=context)
            self.assertEqual(self.kms.decrypt(CiphertextBlob=blob, EncryptionContext=context)["Plaintext"], SECRET)
            for other in [it for it in contexts if it != context]:
                with self.refused("InvalidCiphertextException"):
                    self.kms.decrypt(CiphertextBlob=blob, EncryptionContext=other)

    def test_aliases_have_the_names_of_aws(self):
        names = {f"alias/{it}" for it in ["_a", "-a", "a:b", "a//b", "a/", "/".join("abcdefghijkl"), "x" * 200]}
        for name in names:
            self.kms.create_alias(AliasName=name, TargetKeyId=self.key)
            self.assertEqual(self.describe(name)["Arn"], self.key)
        self.assertEqual({it["AliasName"] for it in self.kms.list_aliases()["Aliases"]}, names)

    def test_a_rotation_on_demand_leaves_the_schedule_alone(self):
        self.kms.enable_key_rotation(KeyId=self.key)
        before = self.kms.get_key_rotation_status(KeyId=self.key)["NextRotationDate"]
        self.kms.rotate_key_on_demand(KeyId=self.key)
        self.assertEqual(self.kms.get_key_rotation_status(KeyId=self.key)["NextRotationDate"], before)

    def test_a_tag_chooses_the_protection(self):
        def tags(value: str) -> list[dict]:
            return [{"TagKey": "conclave:protection", "TagValue": value}]

        key = self.kms.create_key(Tags=tags("hsm"))["KeyMetadata"]["KeyId"]
        self.assertEqual(self.conclave_json("key", "get", key)["protection"], "HSM")
        for call, request in [
            (self.kms.tag_resource, {"KeyId": self.key, "Tags": tags("hsm")}),
            (self.kms.create_key, {"Tags": tags("?")}),
        ]:
            with self.refused("TagException"):
                call(**request)

    def test_a_ciphertext_of_aws_is_recognised(self):
        with self.assertRaisesRegex(Exception, "InvalidCiphertextException.*from AWS KMS"):
            self.kms.decrypt(CiphertextBlob=bytes.fromhex("0102020078") + bytes(range(170)))
