"""Sends the same requests to a real OpenBao and to the door, and lists what differs in docs/reference/vault-differences.md.

The keys move from OpenBao first, so both sides have the same material, and each opens and verifies what the other has made.
With CONCLAVE_REWRITE_GOLDEN=1, the test writes the page's last section.
"""

import json
import os
import re
from base64 import b64decode
from collections import defaultdict
from pathlib import Path

import requests
from cryptography import x509
from cryptography.hazmat.primitives import hashes, keywrap
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat, load_pem_public_key
from test_vault import MESSAGE, TEXT, VaultCase, b64, payload
from test_vault_openbao import OpenBaoCase

import cluster

PAGE = Path(__file__).resolve().parents[3] / "docs/reference/vault-differences.md"
SECTION = "## Answers that differ\n"
HEAD = """
A test makes this section. It sends the same {count} requests to OpenBao {version} and to Conclave, with the same key material. They cover
each path and parameter of OpenBao's own OpenAPI description. Apart from this page, and from the texts of errors, the answers are equal,
and each side decrypts and verifies what the other has made.

A row shows the first request of its kind.

| request | OpenBao | Conclave |
|---|---|---|
"""
CIPHERS = ["aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305"]
SIGNERS = ["ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "mldsa-44", "mldsa-65", "mldsa-87"]
HASHES = ["sha1", "sha2-224", "sha2-256", "sha2-384", "sha2-512", "sha3-256", "none"]
MOVED = {it: {"type": it} for it in [*CIPHERS, *SIGNERS]} | {"hmac": {"type": "hmac", "key_size": 100}}
MOVED |= {f"{it}-derived": {"type": it, "derived": True} for it in CIPHERS}
MOVED |= {f"{it}-convergent": {"type": it, "derived": True, "convergent_encryption": True} for it in CIPHERS}
# Of the members in a success of OpenBao, only these may differ here. Any other difference would be silent.
DESCRIPTIVE = {"exportable", "allow_plaintext_backup", "imported_key", "imported_key_allow_rotation", "backup_info", "supports_derivation"}
RANDOM = {"ciphertext", "signature", "plaintext", "random_bytes", "public_key", "csr", "hmac", "keys"}


def comparable(value, loose: set[str], name: str = ""):
    """Without times and error texts. Of a member in `loose`, only the version counts."""
    if isinstance(value, dict):
        return {key: comparable(it, loose, key) for key, it in value.items() if it not in ["", None] and (key, it) != ("key_version", 0)}
    if isinstance(value, list):
        return [comparable(it, loose) for it in value]
    if name in {"error", "creation_time", "time"} or (name.isdigit() and isinstance(value, int)):
        return None
    return re.match(r"(vault:v\d+)?", value)[0] if name in loose else value.strip() if isinstance(value, str) else value


def member(name: str, data: dict) -> str:
    return f"`{name}` is " + ("absent" if name not in data else json.dumps(data[name]) if isinstance(data[name], bool) else "there")


@cluster.needs_download
class Differences(OpenBaoCase, VaultCase):
    def send(self, side: int, method: str, path: str, body: dict) -> tuple[int, dict]:
        base, token = [(f"http://{self.address}/v1/transit", "root"), (f"{self.urls[0]}/v1/{self.keyring}", self.token)][side]
        answer = self.session.request(method, f"{base}/{path}", json=body or None, headers={"X-Vault-Token": token}, verify=self.ca)
        return answer.status_code, answer.json() if answer.content else {}

    def both(self, path: str, method: str = "POST", loose: set[str] = frozenset(), each=({}, {}), **body) -> list[dict]:
        """Returns the data of the two answers if both succeed. `each` has the parameters that must differ."""
        (status, theirs), (our_status, ours) = (self.send(side, method, path, body | each[side]) for side in range(2))
        self.sent.append((method, path.split("?")[0], {*body, *each[0]}))
        shown = [f"{name}={value}" if len(str(value)) < 20 and value != TEXT else name for name, value in (body | each[0]).items()]
        request, data = f"`{' '.join([method, path, *shown])}`", [it.get("data") or {} for it in [theirs, ours]]
        if status < 300 and our_status < 300:
            self.assertEqual(set(ours), set(theirs), request)
            left, right = (comparable(it, loose) for it in data)
            names = sorted(name for name in {*left, *right} if left.get(name) != right.get(name))
            self.silent += [(request, it, left.get(it), right.get(it)) for it in names if it not in DESCRIPTIVE and it in left]
            for name in names:
                self.rows[member(name, left), member(name, right)].append(request)
            if status != our_status:
                self.rows[str(status), str(our_status)].append(request)
            for warning in ours.get("warnings") or [] if not theirs.get("warnings") else []:
                self.rows["works", f"works, and warns: {warning}"].append(request)
            return data
        if status != our_status:
            error = re.sub(rf"{self.keyring}/[\w-]+", "KEY", (ours.get("errors") or [""])[0])
            self.rows["works" if status < 300 else str(status), f"{our_status}: {error}" if status < 300 else str(our_status)].append(
                request
            )
        return []

    def crosswise(self, path: str, name: str, answers: list[dict], **body) -> list[dict]:
        """Gives each side what the other has made."""
        return answers and self.both(path, each=[{name: it[name]} for it in reversed(answers)], **body)

    def keys(self) -> None:
        self.both("keys", "LIST")
        self.both("keys/new", "GET")
        for kind in [*CIPHERS, *SIGNERS, "aes512"]:
            self.both(f"keys/new-{kind}", loose=RANDOM, type=kind)
        settings = [
            {"derived": True},
            {"derived": True, "convergent_encryption": True},
            {"convergent_encryption": True},
            {"exportable": True},
        ]
        settings += [{"allow_plaintext_backup": True}, {"auto_rotate_period": "48h"}, {"auto_rotate_period": "1m"}, {"context": TEXT}]
        settings += [{"type": "hmac", "key_size": it} for it in [32, 64, 100]] + [{"type": "ed25519", "derived": True}, {"key_size": 32}]
        for number, it in enumerate([*settings, {"type": "external-key", "external_key_ref": "hsm"}]):
            self.both(f"keys/set{number}", loose=RANDOM, **it)
        self.both("keys/new")
        self.both("keys?list=true&after=new&limit=2", "GET")
        for _ in range(3):
            self.both("keys/new/rotate")
        self.both("keys/new/rotate", external_key_ref="hsm")
        old = self.both("encrypt/new", loose=RANDOM, plaintext=TEXT, key_version=1)
        self.both("keys/new/trim", min_available_version=2)
        for it in [
            {"min_decryption_version": 9},
            {"min_decryption_version": 2},
            {"min_encryption_version": 1},
            {"min_encryption_version": 3},
        ]:
            self.both("keys/new/config", **it)
        self.both("decrypt/new", each=[{"ciphertext": it["ciphertext"]} for it in old])
        self.both("encrypt/new", plaintext=TEXT, key_version=2)
        for number in [3, 2, 1]:
            self.both("keys/new/trim", min_available_version=number)
        self.both("keys/new/config", min_decryption_version=1)
        self.both("keys/new", "DELETE")
        self.both("keys/new/config", deletion_allowed=True, auto_rotate_period="24h")
        self.both("keys/new", "DELETE")
        self.both("keys/new", "GET")
        self.both("keys/new")
        self.both("keys/new/config", exportable=True, allow_plaintext_backup=True)

    def move(self) -> None:
        for name, settings in MOVED.items():
            self.send(0, "POST", f"keys/{name}", settings)
            self.send(0, "POST", f"keys/{name}/rotate", {})
        variables = cluster.variables() | {"VAULT_ADDR": f"http://{self.address}", "VAULT_TOKEN": "root"}
        command = ["key", "import-vault-mount", "transit", "--to", self.keyring, "--allow-backup", "--vault-format"]
        cluster.run(cluster.PROGRAMS / "conclave", *command, **variables)
        for name in MOVED:
            self.both(f"keys/{name}", "GET")

    def encryption(self) -> None:
        for name in MOVED:
            loose = set() if "convergent" in name else RANDOM
            for bound in [{}, {"context": TEXT}, {"context": TEXT, "associated_data": TEXT}]:
                made = self.both(f"encrypt/{name}", loose=loose, plaintext=TEXT, key_version=1, **bound)
                self.assertEqual(self.crosswise(f"decrypt/{name}", "ciphertext", made, **bound), [{"plaintext": TEXT}] * len(made))
                self.crosswise(f"decrypt/{name}", "ciphertext", made, context="AAAA")
                if "associated_data" not in bound:
                    made = self.crosswise(f"rewrap/{name}", "ciphertext", made, loose=loose, **bound)
                    self.assertEqual(self.crosswise(f"decrypt/{name}", "ciphertext", made, **bound), [{"plaintext": TEXT}] * len(made))
                made = self.both(f"datakey/plaintext/{name}", loose=RANDOM, bits=128, **bound)
                opened = [
                    self.send(1 - side, "POST", f"decrypt/{name}", bound | it)[1]["data"]["plaintext"] for side, it in enumerate(made)
                ]
                self.assertEqual(opened, [it["plaintext"] for it in made])
        name, items = "aes256-gcm96", [{"plaintext": TEXT, "reference": "a"}, {"plaintext": "?"}]
        (made, _) = self.both(f"encrypt/{name}", loose=RANDOM, plaintext="")
        for it in [
            {},
            {"plaintext": "?"},
            {"plaintext": TEXT, "key_version": 9},
            {"plaintext": TEXT, "nonce": "A" * 16},
            {"batch_input": []},
        ]:
            self.both(f"encrypt/{name}", loose=RANDOM, **it)
        for size in [200 << 10, (4 << 20) + 1, 5 << 20]:
            self.crosswise(f"decrypt/{name}", "ciphertext", self.both(f"encrypt/{name}", loose=RANDOM, plaintext=b64(bytes(size))))
        self.both(f"encrypt/{name}", loose=RANDOM, plaintext=TEXT, associated_data=b64(bytes(65537)))
        self.both(f"encrypt/{name}", loose=RANDOM, batch_input=[{"plaintext": ""}] * 1025)
        self.both(f"encrypt/{name}", loose=RANDOM, batch_input=items[:1], associated_data=TEXT)
        for code in [{}, {"partial_failure_response_code": 200}]:
            self.both(f"encrypt/{name}", loose=RANDOM, batch_input=items, **code)
            self.both(f"decrypt/{name}", batch_input=[made, {"ciphertext": "vault:v1:AAAA"}], **code)
        self.both(f"rewrap/{name}", loose=RANDOM, batch_input=[{"ciphertext": made["ciphertext"]}])
        for version in [1, 9]:
            rewrapped = self.both(f"rewrap/{name}", loose=RANDOM, ciphertext=made["ciphertext"], key_version=version)
            self.crosswise(f"decrypt/{name}", "ciphertext", rewrapped)
        self.both("decrypt/absent", ciphertext=made["ciphertext"])
        for it in [{}, {"bits": 100}, {"key_version": 1}, {"key_version": 9}]:
            self.both(f"datakey/wrapped/{name}", loose=RANDOM, **it)
        for number, it in enumerate(
            [{}, {"type": "chacha20-poly1305"}, {"context": TEXT}, {"context": TEXT, "convergent_encryption": True}]
        ):
            self.both(f"encrypt/upsert{number}", loose=RANDOM, plaintext=TEXT, **it)
            self.both(f"encrypt/upsert{number}", loose=RANDOM, plaintext=TEXT)

    def signatures(self) -> None:
        choices = [{"hash_algorithm": it} for it in HASHES] + [{"salt_length": it} for it in ["auto", "hash", "20"]]
        choices += [{"signature_algorithm": "pkcs1v15"}, {"marshaling_algorithm": "jws"}, {"algorithm": "sha2-512"}, {"context": TEXT}]
        choices += [{"prehashed": True, "input": b64(bytes(32))}, {"input": None}, {"urlalgorithm": "sha2-384"}]
        for name in [*SIGNERS, "aes256-gcm96"]:
            for choice in choices:
                is_fixed = name == "ed25519" or (name == "rsa-2048" and "signature_algorithm" in choice)
                body = {key: it for key, it in ({"input": TEXT} | choice).items() if it}
                made = self.both(f"sign/{name}", loose=set() if is_fixed else RANDOM, key_version=1, **body)
                self.assertEqual(self.crosswise(f"verify/{name}", "signature", made, **body), [{"valid": True}] * len(made), (name, choice))
                self.crosswise(f"verify/{name}", "signature", made, **body | {"input": b64(b"?" * 32)})
        made = self.both("sign/ecdsa-p256/sha2-384", loose=RANDOM, input=TEXT)
        self.crosswise("verify/ecdsa-p256/sha2-384", "signature", made, input=TEXT)
        self.both("verify/ecdsa-p256", input=TEXT, signature=made[0]["signature"], context=TEXT)
        self.both("verify/ecdsa-p256", input=TEXT, signature="vault:v1:AAAA")
        (made, _) = self.both("sign/ed25519", batch_input=[{"input": TEXT, "reference": "a"}, {"input": "?"}])
        self.both(
            "verify/ed25519", batch_input=[{"input": it, "signature": made["batch_results"][0]["signature"]} for it in [TEXT, "AAAA"]]
        )
        for name in MOVED:
            for it in HASHES if name == "hmac" else ["sha2-256"]:
                made = self.both(f"hmac/{name}/{it}", input=TEXT, key_version=1)
                for given in [TEXT, "AAAA"]:
                    self.crosswise(f"verify/{name}/{it}", "hmac", made, input=given)
        self.both("hmac/hmac", algorithm="sha2-512", batch_input=[{"input": TEXT}, {"input": "?"}])
        self.both("hmac/hmac", urlalgorithm="sha2-512", input=TEXT)
        self.both("hmac/new-ed25519", loose=RANDOM, input=TEXT)

    def requests_for_certificates(self) -> None:
        name = x509.Name.from_rfc4514_string("CN=shop.example.com")
        builder = x509.CertificateSigningRequestBuilder(name).add_extension(x509.SubjectAlternativeName([x509.DNSName("shop")]), False)
        template = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM).decode()
        for key in ["ed25519", "ecdsa-p256", "ecdsa-p521", "rsa-2048", "hmac"]:
            for body in [{}, {"csr": template}, {"version": 1}, {"csr": "?"}]:
                made = [x509.load_pem_x509_csr(it["csr"].encode()) for it in self.both(f"keys/{key}/csr", loose=RANDOM, **body)]
                self.assertTrue(all(it.is_signature_valid for it in made))
                public = [it.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) for it in made]
                self.assertEqual(public[:1], public[1:], (key, body))
                self.assertEqual(*[[(it.subject, list(it.extensions)) for it in side] for side in [made[:1], made[1:]]])
        self.both("keys/ed25519/set-certificate", certificate_chain=template, version=1)

    def imports(self) -> None:
        wrapping = [load_pem_public_key(it["public_key"].encode()) for it in self.both("wrapping_key", "GET", loose=RANDOM)]

        def wrapped(material: bytes, digest: hashes.HashAlgorithm | None = None) -> list[dict]:
            key, oaep = os.urandom(32), padding.OAEP(padding.MGF1(digest or hashes.SHA256()), digest or hashes.SHA256(), None)
            return [{"ciphertext": b64(it.encrypt(key, oaep) + keywrap.aes_key_wrap_with_padding(key, material))} for it in wrapping]

        private = ec.generate_private_key(ec.SECP256R1())
        public = private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        material = private.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
        self.both("keys/own-ec/import", each=wrapped(material), type="ecdsa-p256", allow_rotation=True, auto_rotate_period="48h")
        self.both("keys/own-ec", "GET")
        self.both("keys/own-mac/import", each=wrapped(os.urandom(32)), type="hmac", hash_function="SHA256")
        self.both("keys/own-mac/import_version", each=wrapped(os.urandom(32)), hash_function="SHA256")
        self.both("hmac/own-mac", input=TEXT)
        for name, settings in [("own", {}), ("own-derived", {"derived": True, "context": TEXT})]:
            self.both(f"keys/{name}/import", each=wrapped(os.urandom(32)), **settings)
            (made, _) = self.both(f"encrypt/{name}", loose=RANDOM, plaintext=TEXT, context=TEXT)
            self.both(f"decrypt/{name}", ciphertext=made["ciphertext"], context=TEXT)
        self.both("keys/own/rotate")
        self.both("keys/own/import", each=wrapped(os.urandom(32)))
        self.both("keys/short/import", each=wrapped(os.urandom(16)))
        self.both("keys/sha1/import", each=wrapped(os.urandom(32), hashes.SHA1()), hash_function="SHA1")
        self.both("keys/open/import", each=wrapped(os.urandom(32)), exportable=True, allow_plaintext_backup=True)
        self.both("keys/public/import", type="ecdsa-p256", public_key=public)
        self.both("keys/own-ec/import_version", public_key=public, version=1)

    def the_rest(self) -> None:
        for it in HASHES:
            self.both(f"hash/{it}", input=TEXT)
        self.both("hash", input=TEXT, algorithm="sha2-384", format="base64")
        self.both("hash", input=TEXT, urlalgorithm="sha2-512")
        for path, body in [
            ("", {"bytes": 5, "source": "all"}),
            ("/platform", {"urlbytes": "7"}),
            ("/9", {}),
            ("/all/9", {"format": "base64"}),
        ]:
            lengths = [len(b64decode(it["random_bytes"])) for it in self.both(f"random{path}", loose=RANDOM, **body)]
            self.assertEqual(lengths[:1], lengths[1:])
        self.both("random/20000", loose=RANDOM)
        for path in [
            "export/public-key/ecdsa-p256",
            "export/public-key/ed25519/1",
            "export/public-key/rsa-2048/latest",
            "export/hmac-key/hmac",
        ]:
            self.both(path, "GET")
        for path in ["byok-export/rsa-2048/hmac", "byok-export/rsa-2048/hmac/1", "backup/hmac", "cache-config", "config/keys"]:
            self.both(path, "GET")
        backup = self.send(0, "GET", "backup/hmac", {})[1]["data"]["backup"]
        self.both("restore", backup=backup, name="restored", force=True)
        self.both("restore/restored", backup=backup, force=True)
        peer = self.send(0, "GET", "export/public-key/ecdsa-p256/1", {})[1]["data"]["keys"]["1"]
        how = {"derived_key_type": "aes256-gcm96", "key_derivation_algorithm": "ecdh", "base_key_version": 1}
        self.both("derive-key/agreed", base_key_name="ecdsa-p256", peer_public_key=peer, **how)
        self.both("keys/hmac/soft-delete", "DELETE")
        self.both("keys/hmac/soft-delete-restore")
        self.both("cache-config", size=100)
        self.both("config/keys", disable_upsert=True)

    def minimums(self) -> None:
        for name, paths in [("ed25519", ["sign/%s", "hmac/%s"]), ("aes128-gcm96", ["datakey/wrapped/%s"])]:
            self.both(f"keys/{name}/config", min_encryption_version=2)
            for path in paths:
                self.both(path % name, input=TEXT, key_version=1)
        self.both("keys/ed25519/csr", loose=RANDOM, version=1)

    def without_an_error(self) -> None:
        """Checks the first rows of the page."""
        for size, lengths in [(16, [69, 169]), (81, [157, 253]), (82, [157, 257]), (155, [253, 353]), (156, [257, 353])]:
            made = self.both("encrypt/plain", loose=RANDOM, plaintext=b64(bytes(size)))
            self.assertEqual([len(it["ciphertext"]) for it in made], lengths)
        public = load_pem_public_key(self.transit.read_key("rsa-2048")["keys"]["2"]["public_key"].encode())
        for made, salt_bytes in zip(self.both("sign/rsa-2048", loose=RANDOM, input=TEXT), [222, 32], strict=True):
            public.verify(payload(made["signature"]), MESSAGE, padding.PSS(padding.MGF1(hashes.SHA256()), salt_bytes), hashes.SHA256())
        self.both("encrypt/bound", loose=RANDOM, plaintext=TEXT, context=TEXT)
        self.assertEqual([self.send(side, "GET", "keys/bound", {})[1]["data"]["derived"] for side in range(2)], [True, False])

    def unsent(self, api: dict) -> list[str]:
        """The paths and parameters in OpenBao's description that no request had. A parameter counts for all paths with this name."""
        missing, operations = [], {"get": ["GET", "LIST"], "post": ["POST"], "delete": ["DELETE"]}
        for path, described in api["paths"].items():
            for method in [it for it in operations if it in described and path.startswith("/transit/")]:
                pattern = re.sub(r"{\w+}", "[^/]+", path.removeprefix("/transit/"))
                if not any(verb in operations[method] and re.fullmatch(pattern, sent) for verb, sent, _ in self.sent):
                    missing.append(f"{method} {path}")
                schema = re.search(r"schemas/(\w+)", json.dumps(described[method].get("requestBody")))
                stem = re.sub(r"(/\[\^/\]\+)+$", "", pattern) + "(/.*)?"
                names = {name for _, sent, names in self.sent if re.fullmatch(stem, sent) for name in names}
                missing += [
                    f"{path} {it}" for it in (api["components"]["schemas"][schema[1]]["properties"] if schema else []) if it not in names
                ]
        return missing

    def test_each_difference_is_refused_or_warned_of_and_is_in_the_docs(self) -> None:
        self.serve_for_development()
        self.session, self.sent, self.silent, self.rows = self.enterContext(requests.Session()), [], [], defaultdict(list)
        self.session.trust_env = False
        system, root = f"http://{self.address}/v1/sys", {"X-Vault-Token": "root"}
        self.session.post(f"{system}/mounts/transit", json={"type": "transit"}, headers=root).raise_for_status()
        self.both("keys", "LIST")
        parts = [self.move, self.keys, self.encryption, self.signatures, self.requests_for_certificates, self.imports]
        for part in [*parts, self.without_an_error, self.the_rest, self.minimums]:
            with self.subTest(part.__name__):
                part()
        api = self.session.get(f"{system}/internal/specs/openapi", headers=root).json()
        rows = [f"| {sent[0]} | {theirs} | {ours} |\n" for (theirs, ours), sent in self.rows.items()]
        page = PAGE.read_text().partition(SECTION)[0] + SECTION
        page += HEAD.format(count=len(self.sent), version=api["info"]["version"]) + "".join(rows)
        if os.environ.get("CONCLAVE_REWRITE_GOLDEN"):
            PAGE.write_text(page)
        self.assertEqual((self.silent, self.unsent(api)), ([], []))
        self.assertEqual(PAGE.read_text(), page)
