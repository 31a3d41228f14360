"""Attacks on the door for AWS KMS: forged requests, malformed requests, and the keys of other keyrings."""

import hashlib
import hmac
import json
import ssl
import uuid
from base64 import b64encode
from datetime import datetime, timedelta, timezone
from http.client import HTTPSConnection

from cluster import PATIENCE_S, conclave
from test_aws import REGION, SECRET, AwsCase, keys_in

SECRET_BASE64 = b64encode(SECRET).decode()
BODY_BYTES_MAX = 64 << 10
HUGE_BYTES = 100 << 20


class Requests(AwsCase):
    def setUp(self) -> None:
        super().setUp()
        self.host = self.urls[0].removeprefix("https://")
        self.access_key, self.secret_key = keys_in(self.file).values()
        self.body = json.dumps({"KeyId": self.key, "Plaintext": SECRET_BASE64}).encode()

    def sign(self, body: bytes, operation="Encrypt", minutes=0, unsigned="", body_hash="", service="kms") -> dict[str, str]:
        """Signature Version 4, with the mistakes that no SDK makes."""
        time = f"{datetime.now(timezone.utc) + timedelta(minutes=minutes):%Y%m%dT%H%M%SZ}"
        headers = {"host": self.host, "x-amz-date": time, "x-amz-target": f"TrentService.{operation}"}
        names = [it for it in headers if it != unsigned]
        lines = [f"{it}:{headers[it]}" for it in names]
        request = "\n".join(["POST", "/", "", *lines, "", ";".join(names), body_hash or hashlib.sha256(body).hexdigest()])
        scope = f"{time[:8]}/{REGION}/{service}/aws4_request"
        code = f"AWS4{self.secret_key}".encode()
        for message in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{time}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
            code = hmac.digest(code, message.encode(), "sha256")
        fields = f"Credential={self.access_key}/{scope}, SignedHeaders={';'.join(names)}, Signature={code.hex()}"
        return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}

    def post(self, headers: dict[str, str], body) -> str:
        """Returns the name of the exception, or `ok`."""
        connection = HTTPSConnection(self.host, context=ssl.create_default_context(cafile=self.ca), timeout=PATIENCE_S)
        self.addCleanup(connection.close)
        connection.request("POST", "/", body, headers)
        answer = connection.getresponse()
        text = answer.read().decode()
        if answer.status == 200:
            return "ok"
        self.assertEqual(answer.status, 400, text)
        for secret in [SECRET.decode(), SECRET_BASE64[:-4], self.secret_key]:
            self.assertNotIn(secret, text)
        return json.loads(text)["__type"].removesuffix("Exception")

    def test_forged_signatures(self):
        body, good = self.body, self.sign(self.body)
        proof, other = good["authorization"], self.tenant()
        conclave("access", "add", f"allow {other} user on {self.keyring}")
        self.credential(other, self.keyring, "--aws")
        as_other = proof.replace(f".{self.principal}/", f".{other}/")
        self.assertNotEqual(as_other, proof)
        cases = [
            ("ok", good),
            ("ok", self.sign(body, minutes=2)),
            ("InvalidSignature", good | {"authorization": proof[:-1] + "01"[proof[-1] == "0"]}),
            ("InvalidSignature", good | {"authorization": as_other}),
            ("InvalidSignature", good | {"authorization": proof.replace(REGION, "eu-west-2")}),
            ("InvalidSignature", good | {"x-amz-target": "TrentService.GenerateDataKey"}),
            ("InvalidSignature", good | {"host": "other"}),
            ("InvalidSignature", self.sign(body, minutes=-6)),
            ("InvalidSignature", self.sign(body, minutes=10)),
            ("InvalidSignature", self.sign(body, service="s3")),
            ("InvalidSignature", self.sign(b"{}")),
            ("InvalidSignature", self.sign(b"{}") | {"x-amz-content-sha256": hashlib.sha256(b"{}").hexdigest()}),
            ("InvalidSignature", self.sign(body, body_hash="UNSIGNED-PAYLOAD") | {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}),
            *[("IncompleteSignature", self.sign(body, unsigned=it)) for it in ["host", "x-amz-date", "x-amz-target"]],
            ("IncompleteSignature", good | {"X-Amz-Target": "TrentService.GenerateDataKey"}),
            ("IncompleteSignature", good | {"authorization": proof[:-2]}),
            ("IncompleteSignature", good | {"authorization": f"Bearer {self.secret_key}"}),
            ("UnrecognizedClient", good | {"authorization": proof.replace(self.access_key, "AKIAIOSFODNN7EXAMPLE")}),
            ("MissingAuthenticationToken", {"x-amz-target": good["x-amz-target"]}),
        ]
        self.assertEqual([self.post(headers, body) for _, headers in cases], [expected for expected, _ in cases])

    def test_an_old_invocation_id_hides_nothing_and_allows_nothing(self):
        def post(operation, body):
            return self.post(self.sign(body, operation) | {"amz-sdk-invocation-id": str(uuid.UUID(int=1))}, body)

        self.assertEqual([post("Encrypt", self.body), post("Encrypt", self.body)], ["ok", "ok"])
        self.assertEqual(sum(it["count"] for it in self.records("Encrypt")), 2)
        this, other = (json.dumps({"KeyId": it}).encode() for it in [self.key, self.create()])
        self.assertEqual([post("DisableKey", this), post("Encrypt", self.body)], ["ok", "Disabled"])
        self.assertEqual(post("DisableKey", other), "Validation")

    def test_malformed_bodies(self):
        secret = SECRET.decode()
        cases = [
            *[("Serialization", "Encrypt", it) for it in [self.body[:-1], self.body + b"{}", SECRET, b"\xff", b"[]", b"[" * 60_000]],
            ("Serialization", "Encrypt", self.body[:-1] + b',"KeyId":"alias/a"}'),
            ("Serialization", "Encrypt", self.body.replace(SECRET_BASE64.encode(), SECRET)),
            ("Serialization", "Encrypt", self.body[:-1] + b',"EncryptionContext":{"a":"\\ud800"}}'),
            ("Validation", "Encrypt", self.body[:-1] + b',"Aad":"%s"}' % SECRET),
            ("Validation", "Encrypt", json.dumps({"KeyId": self.key, "Plaintext": b64encode(bytes(4097)).decode()}).encode()),
            ("Validation", "Encrypt", b""),
            ("UnknownOperation", "encrypt", self.body),
        ]
        numbers = {
            "ok": ["1"],
            "Validation": ["0", "-1", "1025", str(2**32 + 1), "null"],
            "Serialization": ["1.5", "1e999", "NaN", "01", str(2**64 + 1), "true", f'"{secret}"'],
        }
        cases += [(expected, "GenerateRandom", f'{{"NumberOfBytes":{it}}}'.encode()) for expected in numbers for it in numbers[expected]]
        for expected, operation, body in cases:
            with self.subTest(body[-60:]):
                self.assertEqual(self.post(self.sign(body, operation), body), expected)

    def test_huge_bodies(self):
        longest = self.body.ljust(BODY_BYTES_MAX)
        headers = self.sign(longest)
        self.assertEqual([self.post(headers, longest), self.post(headers, iter([longest]))], ["ok", "ok"])
        # The node answers without waiting for the rest.
        with_length = headers | {"content-length": str(HUGE_BYTES)}
        self.assertEqual(self.post(with_length, b""), "Validation")
        self.assertEqual(self.post(headers | {"transfer-encoding": "chunked"}, b"%x\r\n%s " % (HUGE_BYTES, longest)), "Validation")
        # And it does not read the rest.
        for it in [with_length, headers]:
            with self.assertRaises((ConnectionError, ssl.SSLEOFError)):
                self.post(it, [longest] * (HUGE_BYTES // BODY_BYTES_MAX))
        self.assertEqual(self.post(headers, longest), "ok")


class Keyrings(AwsCase):
    def test_a_credential_reaches_no_other_keyring(self):
        # The principal may do everything in both keyrings. Only the credential's scope protects the key.
        keyring, name = f"hidden{self.keyring}", "crown-jewels"
        for role in ["admin", "user"]:
            conclave("access", "add", f"allow {self.principal} {role} on {keyring}")
        conclave("key", "create", f"{keyring}/{name}")
        owner = self.client(self.credential(self.principal, keyring, "--aws"))
        made = owner.encrypt(KeyId=f"alias/{name}", Plaintext=SECRET)
        arn, theirs, ours = made["KeyId"], made["CiphertextBlob"], self.encrypt(self.key)
        owner.create_alias(AliasName="alias/a", TargetKeyId=arn)
        self.kms.create_alias(AliasName="alias/ours", TargetKeyId=self.key)
        key_id, kms = arn.partition("/")[2], self.kms

        def calls(key: str):
            yield kms.encrypt, {"KeyId": key, "Plaintext": SECRET}
            yield kms.generate_data_key, {"KeyId": key, "KeySpec": "AES_256"}
            yield kms.re_encrypt, {"CiphertextBlob": ours, "DestinationKeyId": key}
            yield kms.describe_key, {"KeyId": key}
            yield kms.sign, {"KeyId": key, "Message": SECRET, "SigningAlgorithm": "ECDSA_SHA_256"}
            yield kms.generate_mac, {"KeyId": key, "Message": SECRET, "MacAlgorithm": "HMAC_SHA_256"}
            yield kms.decrypt, {"KeyId": key, "CiphertextBlob": theirs}
            yield kms.re_encrypt, {"CiphertextBlob": theirs, "SourceKeyId": key, "DestinationKeyId": self.key}
            if "alias/" not in key:
                for call in [kms.disable_key, kms.enable_key, kms.schedule_key_deletion, kms.cancel_key_deletion, kms.list_aliases]:
                    yield call, {"KeyId": key}
                yield kms.rotate_key_on_demand, {"KeyId": key}
                yield kms.update_key_description, {"KeyId": key, "Description": "ours"}
                yield kms.create_alias, {"AliasName": "alias/b", "TargetKeyId": key}
                yield kms.update_alias, {"AliasName": "alias/ours", "TargetKeyId": key}

        in_our_account = f"{self.key.partition('/')[0]}/{key_id}"
        their_alias = arn.replace(f"key/{key_id}", "alias/a")
        attempts = [it for key in [key_id, in_our_account, arn, their_alias, "alias/a"] for it in calls(key)] + [
            (kms.decrypt, {"CiphertextBlob": theirs}),
            (kms.decrypt, {"CiphertextBlob": theirs, "KeyId": self.key}),
            (kms.re_encrypt, {"CiphertextBlob": theirs, "DestinationKeyId": self.key}),
        ]
        for call, request in attempts:
            with self.subTest(call.__name__, **request):
                with self.assertRaisesRegex(kms.exceptions.ClientError, r"\((AccessDenied|NotFound)Exception\)") as caught:
                    call(**request)
                self.assertNotRegex(str(caught.exception), f"{keyring}/|{name}|{SECRET.decode()}")
        with self.refused("IncorrectKeyException", keyring, name):
            kms.decrypt(CiphertextBlob=ours, KeyId=key_id)
        for key in [f"{keyring}/{name}", f"alias/{keyring}/{name}", f"alias/../{keyring}/{name}"]:
            with self.refused("NotFoundException"):
                self.encrypt(key)
        self.assertEqual([it["KeyArn"] for it in kms.list_keys()["Keys"]], [self.key])
        self.assertEqual([it["AliasName"] for it in kms.list_aliases()["Aliases"]], ["alias/ours"])
        self.assertEqual(owner.decrypt(CiphertextBlob=theirs)["Plaintext"], SECRET)

    def test_other_scopes(self):
        conclave("key", "create", f"{self.keyring}/one")
        kms = self.client(self.credential(self.principal, f"{self.keyring}/one", "--aws"))
        kms.encrypt(KeyId="alias/one", Plaintext=SECRET)
        self.assertEqual(len(kms.list_keys()["Keys"]), 1)
        with self.assertRaisesRegex(AssertionError, "cannot be for all keyrings"):
            self.credential(self.principal, "*", "--aws")
        # The command line refuses to write this file, but anybody can make it from the token.
        file = self.credential(self.principal, "*")
        prefix, name, secret, principal = file.read_text().strip().split(".")
        file.write_text(f"[default]\naws_access_key_id = {prefix}.{name}.{principal}\naws_secret_access_key = {secret}\n")
        for kms in [kms, self.client(file)]:
            with self.refused("AccessDeniedException"):
                kms.encrypt(KeyId=self.key, Plaintext=SECRET)
