"""Keys with the origin EXTERNAL, through boto3."""

import hmac
import os
from datetime import datetime, timezone

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.keywrap import aes_key_wrap_with_padding
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_der_public_key
from test_aws import SECRET, AwsCase, der, flipped

FOR_EVER = {"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE"}


class Imports(AwsCase):
    def external(self, spec: str = "SYMMETRIC_DEFAULT", usage: str = "ENCRYPT_DECRYPT") -> str:
        return self.kms.create_key(Origin="EXTERNAL", KeySpec=spec, KeyUsage=usage)["KeyMetadata"]["Arn"]

    def wrap(self, key: str, material: bytes, algorithm: str = "RSAES_OAEP_SHA_256", size: str = "RSA_2048") -> dict:
        given = self.kms.get_parameters_for_import(KeyId=key, WrappingAlgorithm=algorithm, WrappingKeySpec=size)
        public, digest = load_der_public_key(given["PublicKey"]), hashes.SHA1() if algorithm.endswith("_1") else hashes.SHA256()
        self.assertEqual(f"RSA_{public.key_size}", size)
        oaep, once = padding.OAEP(padding.MGF1(digest), digest, None), os.urandom(32)
        if algorithm.startswith("RSAES"):
            wrapped = public.encrypt(material, oaep)
        else:
            wrapped = public.encrypt(once, oaep) + aes_key_wrap_with_padding(once, material)
        return {"KeyId": key, "ImportToken": given["ImportToken"], "EncryptedKeyMaterial": wrapped}

    def state(self, key: str) -> tuple:
        return tuple(self.describe(key).get(it) for it in ["KeyState", "Enabled", "Origin", "ValidTo"])

    def test_the_material_comes_and_goes(self):
        key, material, end = self.external(), os.urandom(32), datetime(2100, 1, 1, tzinfo=timezone.utc)
        self.assertEqual(self.state(key), ("PendingImport", False, "EXTERNAL", None))
        with self.refused("KMSInvalidStateException"):
            self.encrypt(key)
        self.kms.import_key_material(**self.wrap(key, material), ValidTo=end)
        self.assertEqual(self.state(key), ("Enabled", True, "EXTERNAL", end))
        blob, others = self.encrypt(key), [self.client(self.file, node) for node in range(len(self.urls))]
        for kms in others:
            kms.decrypt(CiphertextBlob=blob)

        self.kms.delete_imported_key_material(KeyId=key)
        self.assertEqual(self.state(key), ("PendingImport", False, "EXTERNAL", None))
        for kms in others:
            with self.refused("KMSInvalidStateException"):
                kms.decrypt(CiphertextBlob=blob)
        with self.refused("IncorrectKeyMaterialException"):
            self.kms.import_key_material(**self.wrap(key, flipped(material)), **FOR_EVER)
        self.kms.import_key_material(**self.wrap(key, material, "RSA_AES_KEY_WRAP_SHA_1", "RSA_3072"), **FOR_EVER)
        self.assertEqual(self.kms.decrypt(CiphertextBlob=blob)["Plaintext"], SECRET)

    def test_the_key_has_exactly_the_material(self):
        key, material = self.external("HMAC_256", "GENERATE_VERIFY_MAC"), os.urandom(32)
        self.kms.import_key_material(**self.wrap(key, material, "RSAES_OAEP_SHA_1"), **FOR_EVER)
        code = self.kms.generate_mac(KeyId=key, Message=SECRET, MacAlgorithm="HMAC_SHA_256")["Mac"]
        self.assertEqual(code, hmac.digest(material, SECRET, "sha256"))

        key, private = self.external("ECC_NIST_P256", "SIGN_VERIFY"), ec.generate_private_key(ec.SECP256R1())
        with self.refused("KMSInvalidStateException"):
            self.kms.get_public_key(KeyId=key)
        pkcs8 = private.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
        self.kms.import_key_material(**self.wrap(key, pkcs8, "RSA_AES_KEY_WRAP_SHA_256"), **FOR_EVER)
        self.assertEqual(self.kms.get_public_key(KeyId=key)["PublicKey"], der(private.public_key()))

    def test_refusals(self):
        key, other = self.external(), self.external()
        good = self.wrap(key, os.urandom(32)) | FOR_EVER
        for exception, changed in [
            ("InvalidImportTokenException", {"KeyId": other}),
            ("InvalidImportTokenException", {"ImportToken": b"short"}),
            ("InvalidCiphertextException", {"EncryptedKeyMaterial": flipped(good["EncryptedKeyMaterial"])}),
            ("ValidationException", {"ExpirationModel": "KEY_MATERIAL_EXPIRES"}),
            ("ValidationException", {"ExpirationModel": "KEY_MATERIAL_EXPIRES", "ValidTo": 1}),
            ("UnsupportedOperationException", {"KeyId": self.key}),
        ]:
            with self.subTest(changed), self.refused(exception):
                self.kms.import_key_material(**good | changed)
        self.kms.import_key_material(**good)
        with self.refused("InvalidImportTokenException"):
            self.kms.import_key_material(**good)
        with self.refused("UnsupportedOperationException"):
            self.kms.delete_imported_key_material(KeyId=self.key)
        with self.refused("KMSInvalidStateException"):
            self.kms.rotate_key_on_demand(KeyId=key)
