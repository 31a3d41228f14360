"""The success path and the main errors of each path of the door for Vault, with hvac and sops."""

import hashlib
import json
import os
from base64 import b64decode, b64encode, urlsafe_b64decode
from contextlib import suppress
from pathlib import Path

import hvac
from cryptography.hazmat.primitives import hashes, keywrap
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, padding, utils
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from hvac.exceptions import Forbidden, InvalidPath, InvalidRequest, VaultDown

import cluster
from cluster import conclave
from harness import until

HASHES = {"sha2-224": hashes.SHA224(), "sha2-256": hashes.SHA256(), "sha2-384": hashes.SHA384(), "sha2-512": hashes.SHA512()}
MESSAGE = b"attack at dawn"


def b64(data: bytes) -> str:
    return b64encode(data).decode()


TEXT = b64(MESSAGE)


def payload(versioned: str) -> bytes:
    return b64decode(versioned.split(":")[2])


class Transit:
    """The transit calls of hvac on one mount. A call returns the `data` of its answer."""

    def __init__(self, client: hvac.Client, mount: str) -> None:
        self.calls, self.mount = client.secrets.transit, mount

    def __getattr__(self, name: str):
        def call(*arguments, **options):
            answer = getattr(self.calls, name)(*arguments, mount_point=self.mount, **options)
            return answer["data"] if isinstance(answer, dict) else answer

        return call


class VaultCase(cluster.Case):
    def setUp(self) -> None:
        super().setUp()
        self.token_file = self.credential(self.principal, self.keyring)
        self.token = self.token_file.read_text()
        self.client = self.connect(self.token)
        self.transit = Transit(self.client, self.keyring)

    def connect(self, token: str, node: int = 0) -> hvac.Client:
        client = hvac.Client(self.urls[node], token, verify=self.ca, timeout=cluster.PATIENCE_S)
        client.session.trust_env = False
        self.addCleanup(client.adapter.close)
        return client

    def encrypt(self, key: str = "k", **options) -> str:
        return self.transit.encrypt_data(key, TEXT, **options)["ciphertext"]

    def decrypt(self, ciphertext: str, key: str = "k", **options) -> bytes:
        return b64decode(self.transit.decrypt_data(key, ciphertext, **options)["plaintext"])

    def write(self, path: str, **body) -> dict:
        """For parameters that the transit calls of hvac lack."""
        return self.client.write_data(f"{self.keyring}/{path}", data=body)["data"]

    def versions(self, count: int) -> list[str]:
        """Makes the key `k`, and returns a ciphertext of each version."""
        ciphertexts = [self.encrypt()]
        for _ in range(count - 1):
            self.transit.rotate_key("k")
            ciphertexts.append(self.encrypt())
        return ciphertexts


class Keys(VaultCase):
    def test_the_life_of_a_key(self) -> None:
        self.assertRaises(InvalidPath, self.transit.list_keys)
        self.assertRaises(InvalidPath, self.transit.read_key, "k")
        for name in ["k", "k", "other"]:
            self.transit.create_key(name, auto_rotate_period="24h")
        self.transit.rotate_key("k")
        key = self.transit.read_key("k")
        self.assertEqual((key["type"], list(key["keys"]), key["auto_rotate_period"]), ("aes256-gcm96", ["1", "2"], 86400))
        self.assertEqual(self.transit.update_key_configuration("k", auto_rotate_period="0")["auto_rotate_period"], 0)
        self.assertEqual(self.transit.list_keys()["keys"], ["k", "other"])

        ciphertext = self.encrypt()
        self.assertRaisesRegex(InvalidRequest, "deletion is not allowed", self.transit.delete_key, "k")
        self.transit.update_key_configuration("k", deletion_allowed=True)
        self.assertEqual(self.transit.delete_key("k").status_code, 204)
        self.assertIn("DESTROY_SCHEDULED", conclave("key", "get", f"{self.keyring}/k"))
        self.assertEqual(self.transit.list_keys()["keys"], ["other"])
        self.assertRaises(InvalidPath, self.transit.read_key, "k")
        self.assertRaisesRegex(InvalidRequest, "key not found", self.decrypt, ciphertext)
        self.assertRaisesRegex(InvalidRequest, "key not found", self.encrypt)
        self.transit.create_key("k")
        self.assertEqual(self.decrypt(self.encrypt()), MESSAGE)
        self.assertRaises(InvalidRequest, self.decrypt, ciphertext)
        (old,) = [it for it in conclave("key", "list", self.keyring).split() if "/released/" in it]
        conclave("key", "cancel-destroy", old)
        conclave("key", "enable", old)
        (self.directory / "message").write_bytes(payload(ciphertext))
        self.assertEqual(conclave("decrypt", "--in", self.directory / "message"), MESSAGE.decode())

    def test_a_wrapped_key_goes_to_one_key(self) -> None:
        def wrapping_key():
            """The first call makes an RSA key, which can outlast it on a busy machine."""
            with suppress(VaultDown):
                return self.client.read(f"{self.keyring}/wrapping_key")

        public = load_pem_public_key(until(wrapping_key)["data"]["public_key"].encode())
        material, oaep = os.urandom(32), padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
        first, second = [
            b64(public.encrypt(it, oaep) + keywrap.aes_key_wrap_with_padding(it, material)) for it in map(os.urandom, [32, 32])
        ]

        def bring(path: str, ciphertext: str) -> None:
            self.client.write_data(f"{self.keyring}/keys/{path}", data={"ciphertext": ciphertext})

        bring("k/import", first)
        bring("k/import_version", first)
        self.assertRaisesRegex(InvalidRequest, "has taken this wrapped key", bring, "copy/import", first)
        self.transit.update_key_configuration("k", deletion_allowed=True)
        self.transit.delete_key("k")
        self.assertRaisesRegex(InvalidRequest, "has taken this wrapped key", bring, "k/import", first)
        bring("k/import", second)

    def test_a_name_that_a_rule_guards_is_not_released(self) -> None:
        self.transit.create_key("k")
        conclave("access", "add", f"deny stranger decrypt on {self.keyring}/k")
        self.transit.update_key_configuration("k", deletion_allowed=True)
        self.transit.delete_key("k")
        self.assertRaisesRegex(InvalidRequest, "deny stranger", self.transit.create_key, "k")

    def test_long_names_and_mounts_with_slashes(self) -> None:
        transit, names = Transit(self.client, f"{self.keyring}/team/transit"), sorted(["_a", "k", "x" * 254 + "a", "x" * 254 + "b"])
        for name in names:
            transit.create_key(name)
            self.assertEqual(transit.decrypt_data(name, transit.encrypt_data(name, TEXT)["ciphertext"])["plaintext"], TEXT)
        self.assertEqual(transit.list_keys()["keys"], names)
        self.assertIn(f"{self.keyring}/team/transit/", self.client.sys.list_mounted_secrets_engines()["data"])
        self.assertRaisesRegex(InvalidRequest, "has keys", self.client.sys.disable_secrets_engine, f"{self.keyring}/team/transit")

    def test_derived_and_convergent_keys(self) -> None:
        for name, is_convergent in [("derived", False), ("convergent", True)]:
            self.transit.create_key(name, derived=True, convergent_encryption=is_convergent)
            first, again, other = [self.encrypt(name, context=it) for it in [TEXT, TEXT, "AAAA"]]
            self.assertEqual((first == again, first == other, self.decrypt(first, name, context=TEXT)), (is_convergent, False, MESSAGE))
            self.assertRaisesRegex(InvalidRequest, "context", self.encrypt, name)
            self.assertRaises(InvalidRequest, self.decrypt, first, name, context="AAAA")

    def test_minimum_versions(self) -> None:
        first, second, _ = self.versions(3)
        key = self.transit.update_key_configuration("k", min_decryption_version=2, min_encryption_version=3)
        self.assertEqual((key["min_decryption_version"], key["min_encryption_version"], list(key["keys"])), (2, 3, ["2", "3"]))
        self.assertRaisesRegex(InvalidRequest, "too old", self.decrypt, first)
        self.assertRaisesRegex(InvalidRequest, "too old", self.transit.rewrap_data, "k", first)
        self.assertRaisesRegex(InvalidRequest, "minimum encryption", self.encrypt, key_version=2)
        self.assertEqual(self.decrypt(second), MESSAGE)
        self.assertRaises(InvalidRequest, self.transit.update_key_configuration, "k", min_decryption_version=4)
        self.transit.update_key_configuration("k", min_decryption_version=1, min_encryption_version=0)
        self.assertEqual(self.decrypt(first), MESSAGE)
        self.assertRegex(self.encrypt(key_version=1), "^vault:v1:")

    def test_no_key_leaves(self) -> None:
        self.assertRaises(InvalidRequest, self.transit.create_key, "k", exportable=True)
        self.transit.create_key("k")
        self.assertRaises(InvalidRequest, self.transit.update_key_configuration, "k", exportable=True)
        self.assertRaises(InvalidRequest, self.transit.export_key, "k", "encryption-key")
        self.assertRaises(InvalidRequest, self.transit.backup_key, "k")


class Encryption(VaultCase):
    def test_a_ciphertext_is_bound_and_any_node_decrypts_it(self) -> None:
        binding = {"context": b64(b"acme"), "associated_data": b64(b"row 7")}
        for kind in ["aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305"]:
            ciphertext = self.encrypt(kind, type=kind, **binding)
            self.assertEqual(self.transit.read_key(kind)["type"], kind)
            self.assertEqual(len(payload(ciphertext)), len(MESSAGE) + 102)
            for node in range(3):
                transit = Transit(self.connect(self.token, node), self.keyring)
                self.assertEqual(transit.decrypt_data(kind, ciphertext, **binding)["plaintext"], TEXT)
            for name in binding:
                self.assertRaisesRegex(InvalidRequest, "authentication failed", self.decrypt, ciphertext, kind, **binding | {name: None})

    def test_the_command_line_decrypts_and_the_audit_log_names_the_principal(self) -> None:
        self.transit.create_key("k")
        answer = self.client.secrets.transit.encrypt_data("k", TEXT, mount_point=self.keyring)
        file = self.directory / "message"
        file.write_bytes(payload(answer["data"]["ciphertext"]))
        self.assertEqual(conclave("decrypt", "--in", file), MESSAGE.decode())
        lines = conclave("audit", "list", "--keyring", self.keyring, "--output", "json").splitlines()
        records = {it["request_id"]: it for it in (json.loads(line)["record"] for line in lines)}
        record = records[answer["request_id"].replace("-", "")]
        self.assertEqual((record["principal"], record["operation"], record["key"]), (self.principal, "Encrypt", f"{self.keyring}/k"))
        self.assertEqual(record["credential_id"], self.client.auth.token.lookup_self()["data"]["accessor"])

    def test_rewrap_keeps_the_binding(self) -> None:
        binding = {"context": b64(b"acme"), "associated_data": b64(b"row 7")}
        old = self.encrypt(**binding)
        self.transit.rotate_key("k")
        new = self.write("rewrap/k", ciphertext=old, **binding)["ciphertext"]
        self.assertRegex(new, "^vault:v2:")
        self.assertEqual(self.decrypt(new, **binding), MESSAGE)
        for name in binding:
            self.assertRaises(InvalidRequest, self.decrypt, new, **binding | {name: None})

    def test_rewrap_and_datakey_take_a_key_version(self) -> None:
        binding = {"context": b64(b"acme"), "associated_data": b64(b"row 7")}
        old = self.encrypt(**binding)
        for _ in range(2):
            self.transit.rotate_key("k")
        self.transit.update_key_configuration("k", min_encryption_version=2)
        items = [{"ciphertext": old, **binding, **it} for it in [{"key_version": 3}, {}, {"key_version": 1}, {"key_version": 4}]]
        made = self.write("rewrap/k", batch_input=items, key_version=2)["batch_results"]
        self.assertEqual([it.get("ciphertext", "")[:8] for it in made], ["vault:v3", "vault:v2", "", ""])
        self.assertEqual(self.decrypt(made[1]["ciphertext"], **binding), MESSAGE)
        for name in binding:
            self.assertRaises(InvalidRequest, self.decrypt, made[1]["ciphertext"], **binding | {name: None})

        made = self.write("datakey/plaintext/k", key_version=2, **binding)
        self.assertEqual((made["key_version"], b64(self.decrypt(made["ciphertext"], **binding))), (2, made["plaintext"]))
        wrapped = self.write("datakey/wrapped/k", key_version=2)
        self.assertEqual(("plaintext" in wrapped, len(self.decrypt(wrapped["ciphertext"]))), (False, 32))
        for path in ["rewrap/k", "datakey/wrapped/k"]:
            for version, text in [(1, "minimum encryption"), (4, "invalid key version")]:
                self.assertRaisesRegex(InvalidRequest, text, self.write, path, ciphertext=old, key_version=version, **binding)

    def test_batches_keep_their_order(self) -> None:
        items = [{"plaintext": b64(bytes(it)), "context": b64(bytes([it % 3])), "reference": str(it)} for it in range(9)]
        made = self.transit.encrypt_data("k", batch_input=items)["batch_results"]
        self.transit.rotate_key("k")

        def bound(results: list[dict]) -> list[dict]:
            return [{"ciphertext": it["ciphertext"], "context": item["context"]} for it, item in zip(results, items, strict=True)]

        self.assertEqual([it["reference"] for it in made], [it["reference"] for it in items])
        rewrapped = self.transit.rewrap_data("k", None, batch_input=bound(made))["batch_results"]
        self.assertEqual({it["key_version"] for it in rewrapped}, {2})
        opened = self.transit.decrypt_data("k", batch_input=bound(made) + bound(rewrapped))["batch_results"]
        self.assertEqual([it["plaintext"] for it in opened], [it["plaintext"] for it in items] * 2)

    def test_an_item_fails_alone(self) -> None:
        old, new = self.versions(2)
        self.transit.update_key_configuration("k", min_decryption_version=2)
        too_long = "vault:v2:" + b64(payload(new) + bytes(200_000))
        items = [{"ciphertext": it} for it in [old, "nonsense", too_long, new]]
        self.assertRaises(InvalidRequest, self.transit.decrypt_data, "k", batch_input=items)
        results = self.write("decrypt/k", batch_input=items, partial_failure_response_code=200)["batch_results"]
        self.assertEqual([(it["plaintext"], "error" in it) for it in results], [("", True)] * 3 + [(TEXT, False)])

    def test_the_largest_batches(self) -> None:
        for count, size in [(1024, 1), (22, 65536)]:
            made = self.transit.encrypt_data("k", batch_input=[{"plaintext": b64(bytes(size))}] * count)["batch_results"]
            opened = self.transit.decrypt_data("k", batch_input=made)["batch_results"]
            self.assertEqual([b64decode(it["plaintext"]) for it in opened], [bytes(size)] * count)

    def test_data_keys(self) -> None:
        self.transit.create_key("k")
        for bits in [128, 256, 512]:
            made = self.transit.generate_data_key("k", "plaintext", context=TEXT, bits=bits)
            self.assertEqual(len(b64decode(made["plaintext"])), bits // 8)
            self.assertEqual(b64(self.decrypt(made["ciphertext"], context=TEXT)), made["plaintext"])
        wrapped = self.transit.generate_data_key("k", "wrapped")
        self.assertNotIn("plaintext", wrapped)
        self.assertEqual(len(self.decrypt(wrapped["ciphertext"])), 32)

    def test_sops(self) -> None:
        self.transit.create_key("k")
        clear, sealed = self.directory / "clear.yaml", self.directory / "sealed.yaml"
        clear.write_text("password: swordfish\n")

        def sops(*arguments: str | Path) -> str:
            return cluster.run("sops", *arguments, VAULT_TOKEN=self.token, VAULT_CACERT=self.ca, HOME=str(self.directory))

        sealed.write_text(sops("encrypt", "--hc-vault-transit", f"{self.urls[0]}/v1/{self.keyring}/keys/k", clear))
        self.assertNotIn("swordfish", sealed.read_text())
        self.transit.rotate_key("k")
        self.assertEqual(sops("decrypt", sealed), clear.read_text())
        self.transit.update_key_configuration("k", min_decryption_version=2)
        self.assertRaisesRegex(AssertionError, "sops failed", sops, "decrypt", sealed)


class Signatures(VaultCase):
    def public_key(self, kind: str) -> str:
        self.write(f"keys/{kind}", type=kind)
        return self.transit.read_key(kind)["keys"]["1"]["public_key"]

    def sign(self, key: str, data: bytes = MESSAGE, **options) -> str:
        """Also checks that the door accepts the signature for this input, and for no other."""
        signature = self.transit.sign_data(key, b64(data), **options)["signature"]
        for given, is_valid in [(data, True), (b"?" + data[1:], False)]:
            self.assertIs(self.transit.verify_signed_data(key, b64(given), signature, **options)["valid"], is_valid)
        return signature

    def test_ed25519_and_ml_dsa(self) -> None:
        for kind, public in [("ed25519", ed25519.Ed25519PublicKey), ("mldsa-65", mldsa.MLDSA65PublicKey)]:
            public.from_public_bytes(b64decode(self.public_key(kind))).verify(payload(self.sign(kind)), MESSAGE)

    def test_ecdsa(self) -> None:
        for kind in ["ecdsa-p256", "ecdsa-p384", "ecdsa-p521"]:
            public = load_pem_public_key(self.public_key(kind).encode())
            for name, algorithm in HASHES.items():
                public.verify(payload(self.sign(kind, hash_algorithm=name)), MESSAGE, ec.ECDSA(algorithm))
            prehashed = self.sign(kind, hashlib.sha256(MESSAGE).digest(), prehashed=True)
            raw = urlsafe_b64decode(self.sign(kind, marshaling_algorithm="jws").split(":")[2] + "==")
            halves = [int.from_bytes(it, "big") for it in [raw[: len(raw) // 2], raw[len(raw) // 2 :]]]
            for signature in [payload(prehashed), utils.encode_dss_signature(*halves)]:
                public.verify(signature, MESSAGE, ec.ECDSA(hashes.SHA256()))

    def test_rsa(self) -> None:
        for bits in [2048, 3072, 4096]:
            kind = f"rsa-{bits}"
            public = load_pem_public_key(self.public_key(kind).encode())
            self.assertEqual(public.key_size, bits)
            for name, algorithm in list(HASHES.items())[1:]:
                pss = padding.PSS(padding.MGF1(algorithm), padding.PSS.DIGEST_LENGTH)
                for scheme, padded in [("pss", pss), ("pkcs1v15", padding.PKCS1v15())]:
                    public.verify(payload(self.sign(kind, hash_algorithm=name, signature_algorithm=scheme)), MESSAGE, padded, algorithm)

    def test_batches_of_signatures_and_hmacs(self) -> None:
        for kind, path, proof in [("ed25519", "sign", "signature"), ("hmac", "hmac", "hmac")]:
            self.write(f"keys/{kind}", type=kind)
            self.transit.rotate_key(kind)
            made = self.write(f"{path}/{kind}", batch_input=[{"input": TEXT, "key_version": it} for it in [2, 1, 3]])["batch_results"]
            self.assertEqual([it.get(proof, "")[:8] for it in made], ["vault:v2", "vault:v1", ""])
            new, old = made[0][proof], made[1][proof]
            items = [{"input": TEXT, proof: it} for it in [new, old, old.replace(":v1:", ":v2:")]]
            for minimum, expected in [(1, [True, True, False]), (2, [True, False, False])]:
                self.transit.update_key_configuration(kind, min_decryption_version=minimum)
                self.assertEqual([it["valid"] for it in self.write(f"verify/{kind}", batch_input=items)["batch_results"]], expected)

    def test_hmac(self) -> None:
        self.write("keys/k", type="hmac")
        code = self.transit.generate_hmac("k", TEXT, algorithm="sha2-256")["hmac"]
        self.assertEqual(len(payload(code)), 32)
        self.assertTrue(self.transit.verify_signed_data("k", TEXT, hmac=code)["valid"])
        self.assertFalse(self.transit.verify_signed_data("k", b64(b"other"), hmac=code)["valid"])
        self.assertEqual(len(payload(self.transit.generate_hmac("k", TEXT, algorithm="sha2-512")["hmac"])), 64)
        self.assertRaises(InvalidRequest, self.transit.sign_data, "k", TEXT)


class WithoutKeys(VaultCase):
    def test_random_and_hash(self) -> None:
        drawn = b64decode(self.transit.generate_random_bytes(2048)["random_bytes"])
        self.assertEqual(len(drawn), 2048)
        self.assertNotEqual(drawn[:1024], drawn[1024:])
        self.assertRegex(self.write("random/platform/5", format="hex")["random_bytes"], "^[0-9a-f]{10}$")
        for name, algorithm in HASHES.items():
            self.assertEqual(self.transit.hash_data(TEXT, name)["sum"], hashlib.new(algorithm.name, MESSAGE).hexdigest())

    def test_the_token_and_the_node(self) -> None:
        self.assertEqual(self.client.auth.token.lookup_self()["data"]["display_name"], self.principal)
        self.assertRaisesRegex(InvalidRequest, "not renewable", self.client.auth.token.renew_self)
        stranger = self.connect("")
        self.assertTrue(stranger.sys.is_initialized())
        self.assertFalse(stranger.sys.is_sealed())
        self.assertFalse(stranger.sys.read_leader_status()["ha_enabled"])
        self.assertEqual(stranger.sys.read_health_status().status_code, 200)
        self.assertFalse(stranger.sys.read_health_status(method="GET")["sealed"])
        self.assertRaises(Forbidden, Transit(stranger, self.keyring).list_keys)
