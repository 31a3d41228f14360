"""`conclave.v1` as JSON: who may call, and what a wrong request gets."""

import json
import os
import subprocess
from base64 import b64decode, b64encode
from functools import partial
from pathlib import Path
from typing import Any

import requests
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from harness import ROOT, slow
from test_races import CredentialRaces
from test_vault import TEXT, b64
from test_vault_logins import LoginCase

import cluster
from cluster import PATIENCE_S, conclave

DESCRIPTION = json.loads((ROOT / "docs/reference/openapi.json").read_text())
ENCRYPT, WHO = "CryptoService/Encrypt", "AccessService/WhoAmI"


class JsonRefusal(AssertionError):
    def __init__(self, answer: requests.Response) -> None:
        super().__init__(answer.text)
        self.status, self.headers, self.body = answer.status_code, answer.headers, answer.json()


class JsonCase(LoginCase):
    """Calls with the API key of the keyring's principal. The key `k` exists."""

    def setUp(self) -> None:
        super().setUp()
        self.key, self.bearer = f"{self.keyring}/k", {"Authorization": f"Bearer {self.token.strip()}"}
        self.call("KeyService/CreateKey", name=self.key)

    def post(self, call: str, headers: dict[str, str] | None = None, node: int = 0, method: str = "POST", **options: Any) -> Any:
        headers = {"Content-Type": "application/json"} | (self.bearer if headers is None else headers)
        with requests.Session() as session:
            session.trust_env = False
            url = f"{self.urls[node]}/conclave.v1.{call}"
            answer = session.request(method, url, headers=headers, verify=self.ca, timeout=PATIENCE_S, **options)
        if not answer.ok:
            raise JsonRefusal(answer)
        return answer.json()

    def call(self, call: str, /, **body: Any) -> Any:
        return self.post(call if "/" in call else f"CryptoService/{call}", json=body)

    def refusal(self, call: str, *arguments: Any, **options: Any) -> JsonRefusal:
        with self.assertRaises(JsonRefusal) as caught:
            self.post(call, *arguments, **options)
        refusal = caught.exception
        self.assertEqual(refusal.headers["Conclave-Reason"], refusal.body["reason"])
        self.assertTrue(refusal.body["remedy"] and refusal.body["message"])
        return refusal

    def log_in(self) -> str:
        """Returns a file with the certificate of a login, and its key."""
        self.trust_an_issuer()
        key = ec.generate_private_key(ec.SECP256R1())
        public = key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
        answer = self.post("LoginService/Login", {}, json={"token": self.jwt() + "\n", "publicKey": b64(public)})
        self.assertEqual((answer["principal"], answer["lifetime"]), (self.principal, "3600s"))
        return self.write_identity(x509.load_der_x509_certificate(b64decode(answer["certificate"])), key)

    def write_identity(self, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> str:
        file, pem = self.directory / f"{os.urandom(8).hex()}.pem", serialization.Encoding.PEM
        private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        file.write_bytes(certificate.public_bytes(pem) + private)
        return str(file)


class Calls(JsonCase):
    def test_the_node_serves_the_description_of_the_manual(self) -> None:
        self.assertEqual(requests.get(f"{self.urls[0]}/openapi.json", verify=self.ca, timeout=PATIENCE_S).json(), DESCRIPTION)

    def test_an_answer_to_head_has_no_body_in_http2(self) -> None:
        command = ["curl", "--silent", "--head", "--http2", "--noproxy", "*", "--cacert", self.ca, f"{self.urls[0]}/"]
        self.assertIn(b"HTTP/2 404", subprocess.check_output(command, timeout=PATIENCE_S))

    def test_a_use_has_its_record_with_request_id_attempt_and_context(self) -> None:
        request_id, context = os.urandom(16), {"row": "é7"}
        body = {"requestId": b64(request_id), "key": self.key, "plaintext": TEXT, "context": context}
        sealed = self.post(ENCRYPT, self.bearer | {"Conclave-Attempt": "2", "Connect-Timeout-Ms": "9999999999"}, json=body)
        self.assertEqual(self.call("Decrypt", ciphertext=sealed["ciphertext"], context=context)["plaintext"], TEXT)
        (record,) = self.records("Encrypt")
        expected = {"principal": self.principal, "request_id": request_id.hex(), "attempt": 2, "context": context}
        self.assertEqual({name: record[name] for name in expected}, expected)

    def test_a_change_under_one_request_id_is_made_once_at_all_nodes(self) -> None:
        body = {"requestId": b64(os.urandom(16)), "name": self.key}
        self.assertEqual([self.post("KeyService/RotateKey", node=node, json=body)["primaryVersion"] for node in range(3)], [2, 2, 2])

    def test_wrong_requests(self) -> None:
        canary, many = b64(b"canary"), {"key": self.key, "items": [{}] * 3000}
        no_version = {"name": self.key, "states": [{"state": "KEY_STATE_DISABLED"}]}
        for call, options, status, reason, words in [
            (ENCRYPT, {"json": {"plain": canary}}, 400, "INVALID_REQUEST", 'unknown field "plain"'),
            (ENCRYPT, {"json": {"plaintext": canary + "!"}}, 400, "INVALID_REQUEST", "plaintext: must be a string in base64"),
            (ENCRYPT, {"json": {"key": self.key, "plaintext": b64(bytes(65537))}}, 400, "INVALID_REQUEST", "65536"),
            (ENCRYPT, {"json": {"plaintext": b64(bytes(270_000))}}, 400, "INVALID_REQUEST", "accepts at most 262144 bytes"),
            (ENCRYPT, {"data": bytes(2_000_000)}, 400, "BODY_TOO_LONG", "at most 415064 bytes"),
            (ENCRYPT, {"data": "[" * 100_000}, 400, "INVALID_REQUEST", "not valid JSON"),
            ("CryptoService/BatchEncrypt", {"data": '{"groups":[' * 9999 + "]}" * 9999}, 400, "INVALID_REQUEST", "nests more than 8"),
            ("CryptoService/BatchEncrypt", {"json": many}, 400, "INVALID_REQUEST", "at most 2048 fields"),
            (ENCRYPT, {"json": {"key": f"{self.keyring}/none"}}, 404, "KEY_NOT_FOUND", "there is no key"),
            ("KeyService/UpdateKey", {"json": no_version}, 400, "INVALID_REQUEST", "write [0] for the key as a whole"),
            ("CryptoService/Session", {}, 404, "INVALID_REQUEST", "streams need gRPC"),
            (ENCRYPT, {"method": "OPTIONS"}, 405, "INVALID_REQUEST", "POST"),
            (ENCRYPT, {"headers": self.bearer | {"Content-Type": "text/plain"}}, 415, "INVALID_REQUEST", "application/json"),
            (ENCRYPT, {"headers": self.bearer | {"Content-Encoding": "gzip"}}, 501, "INVALID_REQUEST", "identity"),
            (ENCRYPT, {"headers": self.bearer | {"Content-Type": "application/proto"}, "data": "\n"}, 400, "INVALID_REQUEST", "decode"),
        ]:
            with self.subTest(words):
                refusal = self.refusal(call, **options)
                self.assertEqual((refusal.status, refusal.body["reason"]), (status, reason), refusal)
                self.assertIn(words, refusal.body["message"])
                self.assertNotIn(canary, str(refusal))
                self.assertNotIn("Access-Control-Allow-Origin", refusal.headers)

    @slow
    def test_the_largest_batch_of_grpc_fits(self) -> None:
        items = [{"plaintext": b64encode(os.urandom(20_000)).decode()} for _ in range(1024)]
        sealed = [{"ciphertext": it["ok"]["ciphertext"]} for it in self.call("BatchEncrypt", key=self.key, items=items)["results"]]
        self.assertTrue([{"plaintext": it["ok"]["plaintext"]} for it in self.call("BatchDecrypt", items=sealed)["results"]] == items)


class Access(JsonCase):
    def test_an_api_key_reaches_nothing_outside_its_scope(self) -> None:
        """Its principal may do everything in the first keyring. The API key is for another one."""
        values = {"name": self.key, "key": self.key, "alias": f"{self.keyring}/alias", "keyring": self.keyring}
        self.call("KeyService/CreateAlias", alias=values["alias"], key=self.key)
        values["dataKeyId"] = self.call("GenerateDataKey", key=self.key, register=True)["dataKeyId"]
        job = {"keyring": self.keyring, "method": "IMPORT_METHOD_RSA_OAEP_2048_SHA256_AES_256"}
        values["importJobId"] = self.call("KeyService/CreateImportJob", **job)["importJobId"]
        values |= {"method": job["method"], "set": {"a": "b"}, "setLabels": {"a": "b"}, "policy": {}}
        elsewhere = {"Authorization": f"Bearer {self.credential(self.principal, self.tenant()).read_text().strip()}"}
        outcomes = {}
        for path, item in DESCRIPTION["paths"].items():
            request = item["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
            fields = DESCRIPTION["components"]["schemas"][request]["properties"]
            if "KeyService" in path:
                body = {name: value for name, value in values.items() if name in fields}
                if request == "ImportKeyRequest":
                    body |= {"key": {"name": f"{self.keyring}/new"}, "wrappedKey": b64(bytes(296))}
                try:
                    outcomes[path] = self.post(path.removeprefix("/conclave.v1."), elsewhere, json=body)
                except JsonRefusal as refusal:
                    outcomes[path] = refusal.body["reason"]
        self.assertEqual({path: outcome for path, outcome in outcomes.items() if outcome not in ("PERMISSION_DENIED", {})}, {})
        self.assertEqual({path.rpartition("/")[2] for path, outcome in outcomes.items() if outcome == {}}, {"ListKeys", "ListImportJobs"})

    def test_a_token_of_vaults_api_works_like_an_api_key(self) -> None:
        bearer = {"Authorization": f"Bearer {self.by_approle().token}"}
        self.assertEqual(self.post(WHO, bearer)["principal"], self.principal)
        self.assertEqual(self.refusal("AccessService/ListRules", bearer).status, 401)

    def test_each_call_takes_the_proofs_that_the_description_names(self) -> None:
        with requests.Session() as stranger, requests.Session() as holder, requests.Session() as login:
            holder.headers.update(self.bearer)
            login.cert = self.log_in()
            for path, item in DESCRIPTION["paths"].items():
                named = {name for way in item["post"]["security"] for name in way}
                for name, session in [("nothing", stranger), ("apiKey", holder), ("login", login)] if named else []:
                    answer = session.post(self.urls[0] + path, json={}, verify=self.ca, timeout=PATIENCE_S)
                    self.assertEqual(answer.status_code != 401, name in named, f"{path} with {name}: {answer.text}")
                    self.assertLess(answer.status_code, 500, f"{path} with {name}: {answer.text}")

    def test_a_login_changes_rules_until_its_binding_is_removed(self) -> None:
        login, rule = self.log_in(), f"allow guest user on {self.keyring}"
        self.post("AccessService/ChangeRules", {}, node=1, cert=login, json={"add": [rule]})
        self.assertIn(rule, conclave("access", "list", self.keyring))
        conclave("access", "remove", self.binding)
        self.assertEqual(self.refusal(ENCRYPT, {}, cert=login, json={"key": self.key}).body["reason"], "AUTHENTICATION_ENDED")

    def test_a_certificate_counts_only_with_the_name_and_the_key_of_a_login(self) -> None:
        pem = Path(self.log_in()).read_bytes()
        real, key = x509.load_pem_x509_certificate(pem), serialization.load_pem_private_key(pem, None)
        (uri,) = real.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(
            x509.UniformResourceIdentifier
        )
        for name, own_key in [("admin", key), (self.principal, ec.generate_private_key(ec.SECP256R1()))]:
            names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri.replace(self.principal, name))])
            forged = x509.CertificateBuilder(
                real.issuer,
                real.subject,
                own_key.public_key(),
                1,
                real.not_valid_before_utc.replace(tzinfo=None),
                real.not_valid_after_utc.replace(tzinfo=None),
            )
            file = self.write_identity(forged.add_extension(names, critical=False).sign(own_key, hashes.SHA256()), own_key)
            self.assertEqual(self.refusal(WHO, {}, cert=file).body["reason"], "AUTHENTICATION_ENDED")
        of_authority = cluster.variables()["CONCLAVE_CERT"], cluster.variables()["CONCLAVE_CERT_KEY"]
        self.assertIn("use gRPC at the API port", self.refusal(WHO, {}, cert=of_authority).body["message"])
        self.assertEqual(self.refusal(WHO, {"Authorization": f"Bearer {self.token.strip()}x"}).body["reason"], "CREDENTIAL_INVALID")


class Races(CredentialRaces, JsonCase):
    form, refusals = (), ("KEY_STATE", "PERMISSION_DENIED", "AUTHENTICATION_ENDED")

    def setUp(self) -> None:
        super().setUp()
        self.name, self.file, self.sealed = self.key, self.token_file, self.call("Encrypt", key=self.key)["ciphertext"]

    def open(self, token: str, node: int) -> Any:
        try:
            return self.post("CryptoService/Decrypt", {"Authorization": f"Bearer {token}"}, node, json={"ciphertext": self.sealed})
        except JsonRefusal as refusal:
            return refusal.status, refusal.body["reason"]

    def users(self) -> list:
        return [partial(self.open, self.file.read_text().strip(), node) for node in range(len(self.urls))]
