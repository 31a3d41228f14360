"""Forged input must not slow a caller who may use the key. A refusal that waits shares its record, so these tests count records."""

import json
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from botocore.exceptions import ClientError
from hvac.exceptions import VaultError
from kmip.core.enums import CryptographicAlgorithm
from test_aws import AwsCase
from test_vault import TEXT, VaultCase, b64
from ttlv import ACTIVE, KmipCase, T, name

from cluster import Case, conclave

CALLS = 16


def check(case: Case, forgeries: dict[str, Callable[[], Any]], threads: int = CALLS) -> None:
    def refusals() -> list[int]:
        lines = conclave("audit", "list", "--keyring", case.keyring, "--limit", "1000", "--output", "json").splitlines()
        return [record["count"] for record in (json.loads(line)["record"] for line in lines) if record["reason"]]

    def send(forgery: Callable[[], Any]) -> None:
        with suppress(ClientError, VaultError):
            forgery()

    for what, forgery in forgeries.items():
        before = len(refusals())
        with ThreadPoolExecutor(threads) as callers:
            list(callers.map(send, [forgery] * CALLS))
        with case.subTest(what):
            case.assertEqual(refusals()[before:], [1] * CALLS)


class Vault(VaultCase):
    def test_forged_input(self):
        self.transit.create_key("ec", key_type="ecdsa-p256")
        old, new = self.versions(2)
        self.transit.update_key_configuration("k", min_decryption_version=2)
        noise, signature = b64(os.urandom(32)), self.write("sign/ec", input="")["signature"]
        code = self.write("hmac/k", input=TEXT)["hmac"]
        batch = [{"input": TEXT, "hmac": code}, {"input": noise, "hmac": code}]
        check(
            self,
            {
                "code": lambda: self.write("verify/k", input=noise, hmac=code),
                "code in a batch": lambda: self.write("verify/k", batch_input=batch),
                "version": lambda: self.write("verify/k", input=TEXT, hmac=f"vault:v9:{noise}"),
                "signature": lambda: self.write("verify/ec", input=TEXT, signature=signature),
                "associated data": lambda: self.write("decrypt/k", ciphertext=new, associated_data=noise),
                "noise": lambda: self.write("decrypt/k", ciphertext=f"vault:v2:{noise}"),
                "retired version": lambda: self.write("decrypt/k", ciphertext=old),
            },
        )


class Aws(AwsCase):
    def test_forged_input(self):
        mac = {"KeyId": self.create("HMAC_256", "GENERATE_VERIFY_MAC"), "MacAlgorithm": "HMAC_SHA_256"}
        signed = {"KeyId": self.create("ECC_NIST_P256", "SIGN_VERIFY"), "SigningAlgorithm": "ECDSA_SHA_256"}
        signature, blob = self.kms.sign(Message=b"y", **signed)["Signature"], self.encrypt(self.key)
        check(
            self,
            {
                "code": lambda: self.kms.verify_mac(Message=b"x", Mac=bytes(32), **mac),
                "signature": lambda: self.kms.verify(Message=b"x", Signature=signature, **signed),
                "context": lambda: self.kms.decrypt(CiphertextBlob=blob, EncryptionContext={"other": "x"}),
            },
        )


class Kmip(KmipCase):
    def test_forged_input(self):
        self.allow("admin")
        hmac = T.CRYPTOGRAPHIC_ALGORITHM(CryptographicAlgorithm.HMAC_SHA256), T.CRYPTOGRAPHIC_LENGTH(256)
        id = self.kmip(*self.kmip.creation(*hmac, ACTIVE, name("inside"), T.EXTRACTABLE(False))).UNIQUE_IDENTIFIER
        check(self, {"code": lambda: self.kmip("MAC_VERIFY", id, T.DATA(b"x"), T.MAC_DATA(bytes(32)))}, threads=1)
