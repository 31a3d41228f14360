"""One request needs one round of the quorum through each door: one log entry, and no read index."""

import os
import re
import time
from base64 import b64encode

import requests
from kmip.core.enums import BlockCipherMode, CryptographicAlgorithm
from test_aws import AwsCase
from test_azure import AzureCase
from test_json import JsonCase
from test_vault import TEXT, VaultCase
from test_xks import XksCase
from ttlv import ACTIVE, KmipCase, T, name, parameters

import cluster

ATTEMPTS = 5
# A node answers scrapes with the same text for this long.
SCRAPE_PAUSE_S = 0.05


def rounds():
    """Of the first node, which all these tests call."""
    address = cluster.variables()["CONCLAVE_METRICS"].split(",")[0]
    time.sleep(SCRAPE_PAUSE_S)
    with requests.Session() as session:
        session.trust_env = False
        text = session.get(f"http://{address}/metrics", timeout=cluster.PATIENCE_S).text
    return [int(re.search(rf"(?m)^conclave_{it}_total\S* (\d+)", text)[1]) for it in ("commit_batches", "read_indexes")]


class Counting:
    def once(self, call, *arguments, **options):
        """The node's own jobs also ask for read indexes, and it may lag behind the set-up. So one of a few attempts must succeed."""
        for _ in range(ATTEMPTS):
            before, answer = rounds(), call(*arguments, **options)
            needed = [after - it for it, after in zip(before, rounds(), strict=True)]
            if needed == [1, 0]:
                return answer
        raise AssertionError(f"{arguments[:1] or call} took {needed[0]} log entries and {needed[1]} read indexes")


class Json(Counting, JsonCase):
    def test_single_uses_and_a_full_batch(self):
        sealed = self.once(self.call, "Encrypt", key=self.key, plaintext=TEXT)
        self.once(self.call, "Decrypt", ciphertext=sealed["ciphertext"])
        self.once(self.call, "BatchEncrypt", key=self.key, items=[{"plaintext": TEXT}] * 1024)


class Vault(Counting, VaultCase):
    def test_single_uses(self):
        self.transit.create_key("ec", key_type="ecdsa-p256")
        ciphertext = self.versions(2)[0]
        self.once(self.write, "encrypt/k", plaintext=TEXT)
        self.once(self.write, "decrypt/k", ciphertext=ciphertext)
        self.once(self.write, "rewrap/k", ciphertext=ciphertext)
        self.once(self.write, "datakey/plaintext/k", key_version=2)
        self.once(self.write, "verify/k", input=TEXT, hmac=self.once(self.write, "hmac/k", input=TEXT)["hmac"])
        self.once(self.write, "verify/ec", input=TEXT, signature=self.once(self.write, "sign/ec", input=TEXT)["signature"])

    def test_a_full_batch_with_a_context_for_each_item(self):
        self.versions(3)
        rows = [{"context": b64encode(os.urandom(8)).decode(), "plaintext": b64encode(b"%d" % it).decode()} for it in range(1024)]
        versions = [it | {"key_version": 1 + place % 3} for place, it in enumerate(rows)]
        made = self.once(self.write, "encrypt/k", batch_input=versions)["batch_results"]
        self.assertEqual([it["key_version"] for it in made], [it["key_version"] for it in versions])

        def sealed(results):
            return [{"context": row["context"], "ciphertext": it["ciphertext"]} for row, it in zip(rows, results, strict=True)]

        moved = self.write("rewrap/k", batch_input=sealed(made))["batch_results"]
        self.once(self.write, "rewrap/k", batch_input=sealed(made)[:500])
        opened = self.once(self.write, "decrypt/k", batch_input=sealed(moved))["batch_results"]
        self.assertEqual([it["plaintext"] for it in opened], [it["plaintext"] for it in rows])

    def test_codes_and_signatures_of_several_versions(self):
        self.transit.create_key("ec", key_type="ecdsa-p256")
        self.transit.rotate_key("ec")
        for path, field in [("hmac", "hmac"), ("sign", "signature")]:
            made = self.once(self.write, f"{path}/ec", batch_input=[{"input": TEXT, "key_version": it} for it in (2, 1, 2)])
            self.assertEqual([it[field][:9] for it in made["batch_results"]], ["vault:v2:", "vault:v1:", "vault:v2:"])
            checked = self.once(self.write, "verify/ec", batch_input=[{"input": TEXT, field: it[field]} for it in made["batch_results"]])
            self.assertEqual([it["valid"] for it in checked["batch_results"]], [True] * 3)


class Aws(Counting, AwsCase):
    def test_symmetric_keys(self):
        kms, mac = self.kms, {"KeyId": self.create("HMAC_256", "GENERATE_VERIFY_MAC"), "Message": b"x", "MacAlgorithm": "HMAC_SHA_256"}
        blob = self.once(self.encrypt, self.key)
        self.once(kms.decrypt, CiphertextBlob=blob, KeyId=self.key)
        self.once(kms.re_encrypt, CiphertextBlob=blob, SourceKeyId=self.key, DestinationKeyId=self.key)
        self.once(kms.generate_data_key, KeyId=self.key, NumberOfBytes=32)
        self.once(kms.generate_data_key_pair, KeyId=self.key, KeyPairSpec="ECC_NIST_P256")
        self.once(kms.generate_random, NumberOfBytes=1)
        self.once(kms.verify_mac, Mac=self.once(kms.generate_mac, **mac)["Mac"], **mac)

    def test_key_pairs(self):
        kms, rsa = self.kms, {"KeyId": self.create("RSA_2048"), "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
        self.once(kms.decrypt, CiphertextBlob=self.once(kms.encrypt, Plaintext=b"x", **rsa)["CiphertextBlob"], **rsa)
        signed = {"KeyId": self.create("ECC_NIST_P256", "SIGN_VERIFY"), "Message": b"x", "SigningAlgorithm": "ECDSA_SHA_256"}
        self.once(kms.verify, Signature=self.once(kms.sign, **signed)["Signature"], **signed)
        key = self.create("ECC_NIST_P256", "KEY_AGREEMENT")
        self.once(kms.derive_shared_secret, KeyId=key, KeyAgreementAlgorithm="ECDH", PublicKey=kms.get_public_key(KeyId=key)["PublicKey"])


class Xks(Counting, XksCase):
    def test_encryption(self):
        self.assertIn("plaintext", self.once(self.decrypt, self.once(self.encrypt)))


class Azure(Counting, AzureCase):
    def test_wrapping(self):
        self.assertIn("value", self.once(self.unwrap, self.once(self.wrap, bytes(32))))


class Kmip(Counting, KmipCase):
    def test_an_extractable_key(self):
        id, how = self.kmip.register(bytes(32), ACTIVE), parameters(cryptographic_algorithm=CryptographicAlgorithm.HMAC_SHA256)
        self.once(self.kmip.material, id)
        sealed = self.once(self.kmip, "ENCRYPT", id, parameters(block_cipher_mode=BlockCipherMode.GCM), T.DATA(b"x"))
        self.once(self.kmip, "DECRYPT", *sealed.value, parameters(block_cipher_mode=BlockCipherMode.GCM))
        self.once(self.kmip, "MAC", id, how, T.DATA(b"x"))

    def test_the_items_of_a_batch_share_entries(self):
        self.allow("admin")
        objects = [self.kmip.create(ACTIVE), self.kmip.create(ACTIVE), self.kmip.create(ACTIVE, name("in"), T.EXTRACTABLE(False))]
        how, before = parameters(block_cipher_mode=BlockCipherMode.GCM), rounds()[0]
        sealed = self.kmip.batch([("ENCRYPT", T.UNIQUE_IDENTIFIER(objects[it % 3]), how, T.DATA(b"%d" % it)) for it in range(100)])
        opened = self.kmip.batch([("DECRYPT", *it.value, how) for it in sealed])
        self.assertLess(rounds()[0] - before, 50)
        self.assertEqual([it.DATA for it in opened], [b"%d" % it for it in range(100)])

    def test_get_attributes_share_entries_and_see_what_an_earlier_item_changes(self):
        one = T.UNIQUE_IDENTIFIER(self.kmip.create(ACTIVE))
        before, reads = rounds(), [("GET_ATTRIBUTES", one)] * 50
        answers = self.kmip.batch([*reads, ("GET", one), *reads])
        entries, read_indexes = (after - it for it, after in zip(before, rounds(), strict=True))
        self.assertLess(entries, 60)
        self.assertLess(read_indexes, 60)
        first, last = bytes(answers[0]), bytes(self.kmip("GET_ATTRIBUTES", one))
        self.assertNotEqual(first, last, "Get ends Fresh")
        self.assertEqual([bytes(it) for it in answers[:50] + answers[51:]], [first] * 50 + [last] * 50)

    def test_a_key_that_stays_inside(self):
        self.allow("admin")
        id = self.kmip.create(ACTIVE, name("inside"), T.EXTRACTABLE(False))
        self.once(self.kmip, "DECRYPT", *self.once(self.kmip, "ENCRYPT", id, T.DATA(b"x")).value)
