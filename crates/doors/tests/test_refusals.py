"""Each refused use has exactly one audit record, with its caller and its context: a table of APIs, their uses, and causes."""

import hashlib
import json
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from botocore.exceptions import ClientError
from hvac.exceptions import VaultError
from kmip.core.enums import BlockCipherMode, CryptographicAlgorithm, UsageLimitsUnit
from test_aws import CONTEXT, AwsCase
from test_azure import AzureCase
from test_json import JsonCase
from test_vault import TEXT, VaultCase, b64
from test_xks import XksCase
from ttlv import ACTIVE, LONG, KmipCase, Refused, T, mask, name, parameters

from cluster import Case, conclave


class Use(NamedTuple):
    operation: str
    call: Callable[[], Any]
    # `None`: the door chooses it.
    context: dict[str, str] | None = {}  # noqa: RUF012 - a default of a tuple, which nobody changes


class Table:
    """Each API gives its uses. The first one must succeed."""

    case: Case
    caller: str

    def uses(self) -> list[Use]:
        raise NotImplementedError

    def log(self) -> list[dict[str, Any]]:
        lines = conclave("audit", "list", "--keyring", self.case.keyring, "--limit", "1000", "--output", "json").splitlines()
        return [record for record in (json.loads(line)["record"] for line in lines) if record["principal"] == self.caller]

    def check(self, cause: str, uses: list[Use], reason: str, has_contexts: bool = True) -> None:
        before = len(self.log())
        for use in uses:
            # The command line and JSON fail with an AssertionError.
            with suppress(AssertionError, ClientError, Refused, VaultError):
                use.call()
        records = self.log()[before:]
        with self.case.subTest(cause):
            self.case.assertEqual(
                [(record["operation"], record["reason"]) for record in records], [(use.operation, reason) for use in uses]
            )
            for use, record in zip(uses, records, strict=True):
                if use.context is not None:
                    self.case.assertEqual(record.get("context") or {}, use.context if has_contexts else {}, use.operation)

    def test_each_use_and_each_cause(self) -> None:
        assert isinstance(self, Case)
        self.case, self.caller = self, getattr(self, "caller", self.principal)
        uses, on = self.uses(), f"on {self.keyring}"
        denial, limit = f"deny {self.caller} all {on}", f"limit {self.caller} user 1/day {on}"
        conclave("access", "add", denial)
        self.check("a denial", uses, "PERMISSION_DENIED")
        conclave("access", "remove", denial)

        roles = [
            line
            for line in conclave("access", "list", self.keyring).splitlines()
            if line.startswith(f"allow {self.caller} ") and line.endswith(on)
        ]
        for role in roles:
            conclave("access", "remove", role)
        self.check("no role", uses, "PERMISSION_DENIED", has_contexts=False)
        for rule in [*roles, limit]:
            conclave("access", "add", rule)
        uses[0].call()
        self.check("a spent quota", uses, "QUOTA_EXCEEDED")
        conclave("access", "remove", limit)

        keys = [line.split()[0] for line in conclave("key", "list", f"{self.keyring}/").splitlines() if line.startswith(f"{self.keyring}/")]
        for cause, *command in [("a disabled key", "disable"), ("a scheduled destruction", "destroy", "--force")]:
            for key in keys:
                conclave("key", *command, key)
            self.check(cause, uses, "KEY_STATE")


class CommandLine(Table, Case):
    caller = "app"

    def uses(self) -> list[Use]:
        conclave("access", "add", f"allow app user on {self.keyring}")
        cipher, signer, mac = (f"{self.keyring}/{key}" for key in ("k", "ec", "mac"))
        for key, algorithm in [(cipher, "aes-256-gcm"), (signer, "ecdsa-p256"), (mac, "hmac-sha-256")]:
            conclave("key", "create", key, "--algorithm", algorithm)
        claims, sealed = self.directory / "claims", self.directory / "sealed"
        claims.write_text('{"sub": "ann", "exp": 4102444800}')
        row, context, run = {"row": "7"}, ("--context", "row=7"), partial(partial, conclave, "--profile", "app")
        conclave("encrypt", cipher, "--in", claims, "--out", sealed, *context)
        data_key = conclave("datakey", "generate", cipher, "--register", *context).strip()
        return [
            Use("Sign", run("sign", signer, "--jwt", "--in", claims)),
            Use("Sign", run("sign", signer, "--in", claims, "--out", self.directory / "signature")),
            Use("Sign", run("key", "csr", signer, "--subject", "CN=ann")),
            Use("Encrypt", run("encrypt", cipher, "--in", claims, "--out", self.directory / "out", *context), row),
            Use("Decrypt", run("decrypt", "--in", sealed, *context), row),
            Use("GenerateDataKey", run("datakey", "generate", cipher, "--register", *context), row),
            Use("DecryptDataKey", run("datakey", "decrypt", data_key, "--out", self.directory / "data-key"), row),
        ]


class Vault(Table, VaultCase):
    def uses(self) -> list[Use]:
        self.transit.create_key("ec", key_type="ecdsa-p256")
        bound, context = {"context": b64(b"row7")}, {"vault.context-sha256": hashlib.sha256(b"row7").hexdigest()}
        ciphertext, use = self.encrypt(**bound), partial(partial, self.write)
        signature, code = self.write("sign/ec", input=TEXT)["signature"], self.write("hmac/k", input=TEXT)["hmac"]
        secret = f"{self.keyring}/secret"
        conclave("key", "create", secret)
        conclave("key", "label", secret, "vault.kv-version.1=" + conclave("datakey", "generate", secret, "--register").strip())
        return [
            Use("Encrypt", use("encrypt/k", plaintext=TEXT, **bound), context),
            Use("Decrypt", use("decrypt/k", ciphertext=ciphertext, **bound), context),
            Use("ReEncrypt", use("rewrap/k", ciphertext=ciphertext, **bound), context),
            Use("ReEncrypt", use("rewrap/k", batch_input=[{"ciphertext": ciphertext, **bound}] * 2), context),
            Use("GenerateDataKey", use("datakey/plaintext/k", **bound), context),
            Use("GenerateDataKey", use("datakey/plaintext/k", key_version=1, **bound), context),
            Use("GenerateMac", use("hmac/k", input=TEXT)),
            Use("VerifyMac", use("verify/k", input=TEXT, hmac=code)),
            Use("Sign", use("sign/ec", input=TEXT)),
            Use("Sign", use("keys/ec/csr")),
            Use("Verify", use("verify/ec", input=TEXT, signature=signature)),
            Use("DecryptDataKey", partial(self.client.adapter.get, f"/v1/{self.keyring}/data/secret")),
        ]


class Json(Table, JsonCase):
    def uses(self) -> list[Use]:
        signer, mac, use = f"{self.keyring}/ec", f"{self.keyring}/mac", partial(partial, self.call)
        self.call("KeyService/CreateKey", name=signer, algorithm="ALGORITHM_ECDSA_P256")
        self.call("KeyService/CreateKey", name=mac, algorithm="ALGORITHM_HMAC_SHA_256")
        own = {"key": self.key, "context": CONTEXT}
        ciphertext, data_key = self.call("Encrypt", **own)["ciphertext"], self.call("GenerateDataKey", register=True, **own)["dataKeyId"]
        return [
            Use("Encrypt", use("Encrypt", plaintext=TEXT, **own), CONTEXT),
            Use("Encrypt", use("BatchEncrypt", items=[{"plaintext": TEXT}] * 2, **own), CONTEXT),
            Use("Decrypt", use("Decrypt", ciphertext=ciphertext, **own), CONTEXT),
            Use("GenerateDataKey", use("GenerateDataKey", **own), CONTEXT),
            Use("DecryptDataKey", use("DecryptDataKey", dataKeyId=data_key, context=CONTEXT), CONTEXT),
            Use("GenerateMac", use("GenerateMac", key=mac, message=TEXT)),
            Use("Sign", use("Sign", key=signer, message=TEXT)),
        ]


class Aws(Table, AwsCase):
    def uses(self) -> list[Use]:
        kms, own, alias = self.client(self.file, attempts=1), {"KeyId": self.key, "EncryptionContext": CONTEXT}, "alias/source"
        kms.create_alias(AliasName=alias, TargetKeyId=self.key)
        blob = self.encrypt(self.key, EncryptionContext=CONTEXT)
        moved = {"CiphertextBlob": blob, "SourceEncryptionContext": CONTEXT, "DestinationKeyId": self.key}
        mac = {"KeyId": self.create("HMAC_256", "GENERATE_VERIFY_MAC"), "Message": b"x", "MacAlgorithm": "HMAC_SHA_256"}
        rsa = {"KeyId": self.create("RSA_2048"), "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"}
        signed = {"KeyId": self.create("ECC_NIST_P256", "SIGN_VERIFY"), "Message": b"x", "SigningAlgorithm": "ECDSA_SHA_256"}
        agreed = {"KeyId": self.create("ECC_NIST_P256", "KEY_AGREEMENT")}
        agreed |= {"PublicKey": kms.get_public_key(**agreed)["PublicKey"], "KeyAgreementAlgorithm": "ECDH"}
        return [
            Use("Encrypt", partial(kms.encrypt, Plaintext=b"x", **own), CONTEXT),
            Use("Decrypt", partial(kms.decrypt, CiphertextBlob=blob, **own), CONTEXT),
            Use("ReEncrypt", partial(kms.re_encrypt, **moved), CONTEXT),
            Use("ReEncrypt", partial(kms.re_encrypt, SourceKeyId=alias, **moved), CONTEXT),
            Use("GenerateDataKey", partial(kms.generate_data_key, NumberOfBytes=32, **own), CONTEXT),
            Use("GenerateDataKeyPair", partial(kms.generate_data_key_pair, KeyPairSpec="ECC_NIST_P256", **own), CONTEXT),
            Use("GenerateMac", partial(kms.generate_mac, **mac)),
            Use("VerifyMac", partial(kms.verify_mac, Mac=bytes(32), **mac)),
            Use("AsymmetricEncrypt", partial(kms.encrypt, Plaintext=b"x", **rsa)),
            Use("AsymmetricDecrypt", partial(kms.decrypt, CiphertextBlob=bytes(256), **rsa)),
            Use("Sign", partial(kms.sign, **signed)),
            Use("Verify", partial(kms.verify, Signature=kms.sign(**signed)["Signature"], **signed)),
            Use("DeriveSharedSecret", partial(kms.derive_shared_secret, **agreed)),
        ]


class Xks(Table, XksCase):
    def uses(self) -> list[Use]:
        return [Use("Encrypt", self.encrypt), Use("DecryptForeign", partial(self.decrypt, self.encrypt()))]


class Azure(Table, AzureCase):
    caller = "app"

    def uses(self) -> list[Use]:
        return [
            Use("AsymmetricEncrypt", partial(self.wrap, bytes(32))),
            Use("AsymmetricDecrypt", partial(self.unwrap, self.wrap(bytes(32)))),
        ]


class Kmip(Table, KmipCase):
    def uses(self) -> list[Use]:
        self.allow("admin")
        kept, inside = self.kmip.register(bytes(32), ACTIVE), self.kmip.create(ACTIVE, name("inside"), T.EXTRACTABLE(False))
        gcm, hmac = (
            parameters(block_cipher_mode=BlockCipherMode.GCM),
            parameters(cryptographic_algorithm=CryptographicAlgorithm.HMAC_SHA256),
        )
        use = partial(partial, self.kmip)
        return [
            Use("DecryptDataKey", partial(self.kmip.material, kept), None),
            Use("DecryptDataKey", use("ENCRYPT", kept, gcm, T.DATA(b"x")), None),
            Use("DecryptDataKey", use("MAC", kept, hmac, T.DATA(b"x")), None),
            Use("Encrypt", use("ENCRYPT", inside, T.DATA(b"x"))),
            Use("Decrypt", use("DECRYPT", *self.kmip("ENCRYPT", inside, T.DATA(b"x")).value)),
            Use("GenerateDataKey", self.kmip.create, None),
            Use("RegisterDataKey", partial(self.kmip.register, bytes(32)), None),
        ]

    def test_what_only_the_door_refuses(self) -> None:
        self.case, self.caller = self, self.principal
        gcm = parameters(block_cipher_mode=BlockCipherMode.GCM)
        no_bytes = T.USAGE_LIMITS(T.USAGE_LIMITS_TOTAL(0, kind=LONG), T.USAGE_LIMITS_UNIT(UsageLimitsUnit.BYTE))
        for cause, object_id, reason in [
            ("the usage mask", self.kmip.create(ACTIVE, mask("DECRYPT")), "KEY_PURPOSE"),
            ("a date", self.kmip.create(ACTIVE, T.PROTECT_STOP_DATE(1_000)), "KEY_STATE"),
            ("the usage limits", self.kmip.create(ACTIVE, no_bytes), "KEY_STATE"),
            ("no such object", "00000000-0000-4000-8000-000000000001", "KEY_NOT_FOUND"),
        ]:
            self.check(cause, [Use("DecryptDataKey", partial(self.kmip, "ENCRYPT", object_id, gcm, T.DATA(b"x")), None)], reason)
