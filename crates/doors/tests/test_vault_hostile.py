"""Attacks on the door for Vault, and races between uses and the changes that stop them."""

import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from hvac.exceptions import Forbidden, InvalidPath, InvalidRequest

from cluster import PATIENCE_S, conclave, needs_download
from test_vault import MESSAGE, TEXT, Transit, VaultCase, b64, payload

MIB = 1 << 20


class RawCase(VaultCase):
    def connection(self, node: int = 0) -> http.client.HTTPSConnection:
        context = ssl.create_default_context(cafile=self.ca)
        connection = http.client.HTTPSConnection(self.urls[node].removeprefix("https://"), context=context, timeout=PATIENCE_S)
        self.addCleanup(connection.close)
        return connection

    def post(self, path: str, body: dict | bytes, token: str = "", over: http.client.HTTPSConnection | None = None) -> tuple[int, str]:
        """Sends the path and the body as they are."""
        connection = over or self.connection()
        content = json.dumps(body).encode() if isinstance(body, dict) else body
        connection.request("POST", f"/v1/{path}", content, {"X-Vault-Token": token or self.token})
        answer = connection.getresponse()
        text = answer.read().decode()
        return answer.status, text


class Hostile(RawCase):
    def test_many_bodies_just_below_the_long_ones_wait_and_are_not_refused(self) -> None:
        self.transit.create_key("k")
        body = json.dumps({"input": "A" * 250_000}).encode()
        connections = [self.connection() for _ in range(64)]
        for connection in connections:
            headers = {"X-Vault-Token": self.token, "Content-Length": str(len(body))}
            connection.request("POST", f"/v1/{self.keyring}/hmac/k", body[:-1], headers)
        for connection in connections:
            connection.send(body[-1:])
        self.assertEqual([it.getresponse().status for it in connections], [200] * len(connections))

    def refused(self, status: int, path: str, body: dict | bytes, token: str = "", hides: str = TEXT) -> str:
        seen, text = self.post(path, body, token)
        self.assertEqual(seen, status, f"{path}: {text}")
        for secret in [TEXT, MESSAGE.decode(), self.token, hides]:
            self.assertNotIn(secret, text)
        return text

    def allowed(self, acts: str) -> Transit:
        name = f"{self.principal}-{acts.replace(',', '-')}"
        conclave("access", "add", f"allow {name} {acts} on {self.keyring}")
        return Transit(self.connect(self.credential(name, self.keyring).read_text()), self.keyring)

    def test_forged_tokens(self) -> None:
        body, token = {"ciphertext": self.encrypt()}, self.token
        other = self.tenant()
        conclave("access", "add", f"allow {other} user on {self.keyring}")
        self.credential(other, self.keyring)
        forged = [token[:at] + "01"[token[at] == "0"] + token[at + 1 :] for at in range(len(token))]
        forged += [token.removesuffix(self.principal) + it for it in [other, "admin", "", "*"]] + [token[:40], token + "." + other, "root"]
        connection = self.connection()
        for it in forged:
            self.assertEqual(self.post(f"{self.keyring}/decrypt/k", body, it, connection), (403, '{"errors":["permission denied"]}'), it)

    def test_a_token_stays_in_its_keyring(self) -> None:
        other = self.tenant()
        conclave("access", "add", f"allow {self.principal} admin,user on {other}")
        token = self.credential(self.principal, other).read_text()
        Transit(self.connect(token), other).create_key("own")
        body = {"ciphertext": self.encrypt("treasure"), "plaintext": TEXT, "input": TEXT}
        for path in ["encrypt/%s", "decrypt/%s", "rewrap/%s", "datakey/plaintext/%s", "sign/%s", "hmac/%s", "verify/%s", "keys/%s",
                     "keys/%s/rotate", "keys/%s/config"]:  # fmt: skip
            with self.subTest(path):
                self.refused(403, f"{self.keyring}/{path % 'absent'}", body, token)
                self.refused(403, f"{self.keyring}/{path % 'treasure'}", body, token, hides="treasure")
        for path in ["random", "hash"]:
            self.refused(403, f"{self.keyring}/{path}", body, token)
        outsider = Transit(self.connect(token), self.keyring)
        self.assertRaises(InvalidPath, outsider.list_keys)
        self.assertRaises(Forbidden, outsider.read_key, "treasure")
        self.assertRaises(Forbidden, outsider.delete_key, "treasure")
        for status, path in [(403, "decrypt/own"), (400, "rewrap/own")]:
            text = self.refused(status, f"{other}/{path}", body, token, hides="treasure")
            self.assertNotRegex(text, rf"\b{self.keyring}\b")

    def test_a_ciphertext_needs_its_key_and_its_version(self) -> None:
        old, new = self.versions(2)
        self.transit.update_key_configuration("k", min_decryption_version=2)
        message = payload(old)
        relabelled = "vault:v2:" + b64(message[:21] + b"\2" + message[22:])
        prefixes = [new.replace(":v2:", f":v{it}:") for it in ["0", "1", "02", "+2", "-2", "", 2**32 + 2]]
        foreign = [self.encrypt("treasure"), self.encrypt("treasure2")]
        conclave("key", "disable", f"{self.keyring}/treasure2")
        for ciphertext in [*foreign, old.replace(":v1:", ":v2:"), relabelled, new[:-8], new[:41], *prefixes]:
            for path in ["decrypt", "rewrap"]:
                self.refused(400, f"{self.keyring}/{path}/k", {"ciphertext": ciphertext}, hides="treasure")

    def test_path_tricks(self) -> None:
        body, mount = {"ciphertext": self.encrypt()}, self.keyring
        tricks = [f"{mount}/decrypt/{it}" for it in ["k/", "%6b", "..%2fk", "k%00", "k;x", "k" * 600]]
        for path in [f"x/../{mount}/decrypt/k", f"/{mount}/decrypt/k", f"{mount}/./decrypt/k", *tricks]:
            self.refused(400, path, body)
        for path in [f"{mount}/decrypt/k/k", f"{mount}/DECRYPT/k", "sys/decrypt/k", mount]:
            self.refused(404, path, body)

    def test_malformed_bodies(self) -> None:
        self.encrypt()
        start = f'{{"plaintext":"{TEXT}"'.encode()
        bodies = [start, start + b",}", start + b"}{}", start + b',"\xff":1}', b"[" + start + b"}]", f'"{TEXT}"'.encode(), b"[" * 200_000]
        numbers = [b"-1", b"1.5", b"1e999", b"4294967297", b"NaN", b"[1]", b"true", b"9" * 999]
        bodies += [start + b',"key_version":%s}' % it for it in numbers]
        bodies += [{"plaintext": it} for it in [MESSAGE.decode(), [TEXT], b64(bytes(4 * MIB + 1))]]
        bodies += [{"plaintext": TEXT, it: b64(bytes(65537))} for it in ["context", "associated_data"]]
        bodies += [{"batch_input": it} for it in [TEXT, [], [TEXT], [{"plaintext": TEXT}] * 1025]]
        bodies += [{"batch_input": [{"plaintext": TEXT, "context": b64(b"%d" % it)} for it in range(1025)]}]
        for body in bodies:
            self.refused(400, f"{self.keyring}/encrypt/k", body)
        self.refused(400, f"{self.keyring}/random/16385", {})

    def test_100_mib_are_refused_before_they_have_arrived(self) -> None:
        chunk = b"%x\r\n%s\r\n" % (MIB, b" " * MIB)
        for header, piece in [(("Content-Length", 100 * MIB), b" " * MIB), (("Transfer-Encoding", "chunked"), chunk)]:
            for token, status in [(self.token, 413), ("root", 403)]:
                connection = self.connection()
                connection.putrequest("POST", f"/v1/{self.keyring}/encrypt/k")
                connection.putheader("X-Vault-Token", token)
                connection.putheader(*header)
                connection.endheaders()
                with self.assertRaises(OSError):
                    for _ in range(100):
                        connection.sock.sendall(piece)
                # The reset of the connection can destroy the answer.
                with contextlib.suppress(OSError):
                    self.assertEqual(connection.getresponse().status, status)
        connection = self.connection()
        connection.request("POST", f"/v1/{self.keyring}/encrypt/k", None, {"X-Vault-Token": self.token, "Content-Length": 100 * MIB})
        self.assertEqual(connection.getresponse().status, 413)
        self.assertEqual(self.decrypt(self.encrypt()), MESSAGE)

    def test_a_caller_gets_only_the_acts_of_the_rules(self) -> None:
        old, new = self.versions(2)
        self.transit.update_key_configuration("k", min_decryption_version=2, deletion_allowed=True)
        before = self.transit.read_key("k")
        user, labeller = self.allowed("user"), self.allowed("read,label")
        self.assertRaises(Forbidden, user.encrypt_data, "new", TEXT)
        self.assertRaises(Forbidden, self.allowed("create").encrypt_data, "new", TEXT)
        self.assertRaises(Forbidden, user.update_key_configuration, "k", deletion_allowed=False)
        for caller in [user, labeller]:
            self.assertRaises(Forbidden, caller.rotate_key, "k")
            self.assertRaises(Forbidden, caller.update_key_configuration, "k", min_decryption_version=1)
            self.assertRaises(Forbidden, caller.update_key_configuration, "k", auto_rotate_period="1h")
            self.assertRaises(Forbidden, caller.delete_key, "k")
        self.assertRaises(Forbidden, self.allowed("read,destroy").delete_key, "k")
        self.assertRaises(Forbidden, labeller.generate_random_bytes)
        for acts in ["read,encrypt", "read,decrypt"]:
            self.assertRaises(Forbidden, self.allowed(acts).rewrap_data, "k", new)
        self.assertEqual((self.transit.read_key("k"), self.transit.list_keys()["keys"]), (before, ["k"]))
        self.assertRaises(InvalidRequest, self.decrypt, old)

    def test_a_write_that_was_made_is_not_reported_as_refused(self) -> None:
        blind = self.allowed("create,rotate")
        self.assertEqual(blind.create_key("k", key_type="ed25519")["keys"], {})
        self.assertEqual(blind.rotate_key("k")["latest_version"], 2)

    def test_config_does_not_undo_what_an_operator_has_stopped(self) -> None:
        first, second, _ = self.versions(3)
        conclave("key", "disable", f"{self.keyring}/k", "--version", "2")
        for minimum in [2, 2, 1]:
            self.transit.update_key_configuration("k", min_decryption_version=minimum)
            self.assertRaises(InvalidRequest, self.decrypt, second)
        conclave("key", "suspend", f"{self.keyring}/k", "--version", "1")
        self.transit.update_key_configuration("k", min_encryption_version=0)
        self.assertRaises(InvalidRequest, self.encrypt, key_version=1)
        self.assertEqual(self.decrypt(first), MESSAGE)

    def test_stopped_public_keys_are_not_shown(self) -> None:
        self.transit.create_key("k", key_type="ed25519")
        for _ in range(2):
            self.transit.rotate_key("k")
        conclave("key", "disable", f"{self.keyring}/k", "--version", "2")
        self.assertEqual(list(self.transit.read_key("k")["keys"]), ["1", "3"])
        conclave("key", "disable", f"{self.keyring}/k")
        self.assertEqual(self.transit.read_key("k")["keys"], {})


class Races(RawCase):
    """P1: no use that begins after the acknowledgement of a change succeeds, on any node."""

    def test_30_races(self) -> None:
        self.races(minimums=20, disablings=5, revocations=5)

    @needs_download
    def test_1000_races(self) -> None:
        self.races(minimums=800, disablings=100, revocations=100)

    def races(self, minimums: int, disablings: int, revocations: int) -> None:
        self.ciphertext, _ = self.versions(2)
        self.connections = [self.connection(node) for node in range(3)]
        operators = [Transit(self.connect(self.token, node), self.keyring) for node in range(3)]
        for number in range(minimums):
            configure = operators[number % 3].update_key_configuration
            self.race(lambda: configure("k", min_decryption_version=2), self.token, 400)
            configure("k", min_decryption_version=1)
        for _ in range(disablings):
            self.race(lambda: conclave("key", "disable", f"{self.keyring}/k"), self.token, 400)
            conclave("key", "enable", f"{self.keyring}/k")
        for _ in range(revocations):
            file = self.credential(self.principal, self.keyring)
            self.race(lambda: conclave("access", "credential", "revoke", file), file.read_text(), 403)
            # A node soon closes each connection that has shown a revoked credential.
            for connection in self.connections:
                connection.close()

    def race(self, stop: Callable[[], object], token: str, refusal: int) -> None:
        all_have_decrypted, acknowledged = threading.Barrier(4, timeout=PATIENCE_S), threading.Event()

        def use(connection: http.client.HTTPSConnection) -> None:
            def decrypt() -> int:
                return self.post(f"{self.keyring}/decrypt/k", {"ciphertext": self.ciphertext}, token, connection)[0]

            try:
                self.assertEqual(decrypt(), 200, "no use succeeded before the change")
            finally:
                all_have_decrypted.wait()
            while not acknowledged.is_set():
                self.assertIn(decrypt(), [200, refusal])
            self.assertEqual(decrypt(), refusal)

        with ThreadPoolExecutor(3) as pool:
            uses = [pool.submit(use, it) for it in self.connections]
            try:
                all_have_decrypted.wait()
                stop()
            finally:
                acknowledged.set()
        for it in uses:
            it.result()
