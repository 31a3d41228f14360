"""The door for Azure's Managed HSM. In `conclaved dev`, the certificate of `app` takes the place of Azure's certificate."""

import os
import uuid
from base64 import urlsafe_b64decode, urlsafe_b64encode
from pathlib import Path

import requests
from cluster import PATIENCE_S, Case, conclave, run
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa


def b64(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


class AzureCase(Case):
    def setUp(self) -> None:
        super().setUp()
        self.name, self.rule, self.request_id = f"{self.keyring}/k", f"allow app read,encrypt,decrypt on {self.keyring}", uuid.uuid4()
        conclave("key", "create", self.name, "--algorithm", "rsa-oaep-2048")
        conclave("access", "add", self.rule)
        self.sessions = [self.connect(Path(self.ca).with_name("app")) for _ in self.urls]

    def connect(self, certificate: Path | None) -> requests.Session:
        session = requests.Session()
        session.trust_env, session.verify, session.cert = False, self.ca, certificate and (f"{certificate}.pem", f"{certificate}.key")
        self.addCleanup(session.close)
        return session

    def call(self, path: str, node: int = 0, session=None, version: str = "0.1-preview", **members):
        """Returns the answer, or the status and the code of the error."""
        body = {"request_context": {"correlation_id": str(self.request_id), "pool_name": "pool"}} | members
        answer = (session or self.sessions[node]).post(f"{self.urls[node]}/{path}?api-version={version}", json=body, timeout=PATIENCE_S)
        return answer.json() if answer.ok else (answer.status_code, answer.json()["code"])

    def wrap(self, key: bytes) -> dict:
        return self.call(f"{self.name}/wrapkey", alg="RSA-OAEP-256", value=b64(key))

    def unwrap(self, wrapped: dict, node: int = 0):
        return self.call(f"{self.name}/unwrapkey", node, alg="RSA-OAEP-256", **wrapped)


class Azure(AzureCase):
    def test_the_four_calls(self):
        self.assertEqual(self.call(f"{self.keyring}/info")["api_version"], "0.1-preview")
        about, key = self.call(f"{self.name}/metadata"), os.urandom(32)
        self.assertEqual((about["key_type"], about["key_size"], about["key_ops"]), ("RSA", 2048, ["wrapKey", "unwrapKey"]))
        public = rsa.RSAPublicNumbers(*(int.from_bytes(urlsafe_b64decode(about[it] + "=="), "big") for it in "en")).public_key()
        outside = {"value": b64(public.encrypt(key, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)))}
        inside = self.wrap(key)
        conclave("key", "rotate", self.name)
        self.assertEqual([self.unwrap(it, 1) for it in [outside, inside, self.wrap(key)]], [{"value": b64(key)}] * 3)
        self.assertEqual({(it["principal"], it["request_id"]) for it in self.records("AsymmetricEncrypt")}, {("app", self.request_id.hex)})
        conclave("key", "disable", self.name, "--version", "1")
        self.assertEqual(self.unwrap(inside), (400, "BadRequest"))

    def test_a_value_may_have_json_escapes(self):
        key, url = b"\xfb\xff\xbf" + os.urandom(29), f"{self.urls[0]}/{self.name}/wrapkey?api-version=0.1-preview"
        for value in [b64(key) + r"\u003d", "".join(rf"\u{ord(it):04X}" for it in b64(key))]:
            with self.subTest(value):
                body = '{"request_context": {}, "alg": "RSA-OAEP-256", "value": "%s"}' % value
                answer = self.sessions[0].post(url, data=body, timeout=PATIENCE_S)
                self.assertEqual(answer.status_code, 200, answer.text)
                self.assertEqual(self.unwrap(answer.json()), {"value": b64(key)})

    def test_only_the_configured_certificate_counts(self):
        own = self.directory / "own"
        run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=app", "-out", f"{own}.pem", "-keyout", f"{own}.key")
        for certificate in [None, own, Path(self.ca).with_name("admin")]:
            with self.subTest(certificate):
                self.assertEqual(self.call(f"{self.name}/metadata", session=self.connect(certificate)), (401, "Unauthorized"))

    def test_hostile_requests(self):
        other, good = self.tenant(), {"alg": "RSA-OAEP-256", "value": "AAAA"}
        conclave("key", "create", f"{other}/k", "--algorithm", "rsa-oaep-2048")
        conclave("key", "create", f"{self.keyring}/aes")
        for path, change, refusal in [
            (f"{other}/k/wrapkey", {}, (403, "Forbidden")),
            (f"{self.keyring}/absent/wrapkey", {}, (404, "KeyNotFound")),
            (f"{self.keyring}/aes/wrapkey", {"alg": "A256KW"}, (400, "UnsupportedAlgorithm")),
            (f"{self.name}/wrapkey", {"alg": "RSA-OAEP"}, (400, "UnsupportedAlgorithm")),
            (f"{self.name}/export", {}, (404, "NotFound")),
            (f"{self.name}/unwrapkey", {}, (400, "BadRequest")),
            *((f"{self.name}/wrapkey", {"value": it}, (400, "BadRequest")) for it in ["", "+/+/", 7, "A" * 400, "A" * 5000]),
            (f"{self.name}/wrapkey", {"version": "9"}, (400, "BadRequest")),
            (f"{self.name}/wrapkey", {"request_context": None}, (400, "BadRequest")),
        ]:
            with self.subTest(path=path, change=str(change)[:40]):
                self.assertEqual(self.call(path, **good | change), refusal)
