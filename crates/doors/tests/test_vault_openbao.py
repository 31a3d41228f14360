"""The real OpenBao: as a client of the door, as a server that the door unseals, and as the model for the door's answers."""

import json
import socket
import subprocess
import sys
import time
from pathlib import Path

import hvac
import requests

import cluster
from test_vault import TEXT, VaultCase

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches" / "versus"))
from binaries import bao_binary
from processes import Children

POLL_S = 0.05
# The last three differ on purpose: there are no derived keys, and an RSA key only signs.
NOT_COMPARED = ["warnings", "errors", "supports_derivation", "supports_encryption", "supports_decryption"]


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


def shape(value):
    """The members of an answer, and the types of their values."""
    if isinstance(value, dict):
        return {name: shape(it) for name, it in value.items() if name not in NOT_COMPARED}
    if isinstance(value, list):
        return [shape(it) for it in value]
    return value if isinstance(value, bool) else type(value).__name__


def script(client: hvac.Client, mount: str) -> list[tuple]:
    """Returns the name of each call, with the status and the shape of its answer."""
    seen = []

    def call(name: str, *arguments, **options) -> dict:
        answer = getattr(client.secrets.transit, name)(*arguments, mount_point=mount, **options)
        body = answer.json() if answer.content else {}
        seen.append((name, answer.status_code, shape(body)))
        return body.get("data")

    call("list_keys")
    call("read_key", "k")
    call("create_key", "k")
    old = call("encrypt_data", "k", TEXT)["ciphertext"]
    call("decrypt_data", "k", old)
    call("decrypt_data", "absent", old)
    call("decrypt_data", "k", old, associated_data=TEXT)
    call("encrypt_data", "k", "not base64")
    call("encrypt_data", "upserted", TEXT)
    call("rotate_key", "k")
    new = call("rewrap_data", "k", old)["ciphertext"]
    call("encrypt_data", "k", batch_input=[{"plaintext": TEXT, "reference": "a"}, {"plaintext": "?"}])
    call("update_key_configuration", "k", min_decryption_version=2)
    call("update_key_configuration", "k", min_decryption_version=3)
    call("decrypt_data", "k", old)
    call("decrypt_data", "k", batch_input=[{"ciphertext": old}, {"ciphertext": new}])
    call("rewrap_data", "k", None, batch_input=[{"ciphertext": old}, {"ciphertext": new}])
    call("generate_data_key", "k", "plaintext")
    call("generate_data_key", "k", "wrapped")
    call("generate_random_bytes", 16)
    call("hash_data", TEXT)
    call("sign_data", "k", TEXT)
    for kind in ["ed25519", "ecdsa-p256", "rsa-2048"]:
        call("create_key", kind, key_type=kind)
        call("read_key", kind)
        signature = call("sign_data", kind, TEXT)["signature"]
        call("sign_data", kind, batch_input=[{"input": TEXT}])
        call("verify_signed_data", kind, TEXT, signature)
        call("verify_signed_data", kind, "AAAA", signature)
    client.write_data(f"{mount}/keys/mac", data={"type": "hmac", "key_size": 32})
    call("verify_signed_data", "mac", TEXT, hmac=call("generate_hmac", "mac", TEXT)["hmac"])
    call("list_keys")
    call("delete_key", "k")
    call("update_key_configuration", "k", deletion_allowed=True)
    call("delete_key", "k")
    call("read_key", "k")
    return seen


class OpenBaoCase(cluster.Case):
    maxDiff = None

    def setUp(self) -> None:
        super().setUp()
        self.children = Children(self.directory)
        self.addCleanup(self.children.stop)
        self.bao, self.log = bao_binary(None, self.children), self.directory / "log"
        self.address = free_address()

    def serve(self, *arguments: str) -> None:
        self.children.stop()
        with self.log.open("w") as log:
            home = {"HOME": str(self.directory)}
            self.server = self.children.start([self.bao, "server", *arguments], env=home, stdout=log, stderr=subprocess.STDOUT)

    def reaches(self, status: int) -> bool:
        """Waits until OpenBao's health has this status. False if OpenBao ends first."""
        deadline = time.monotonic() + cluster.PATIENCE_S
        while self.server.poll() is None:
            self.assertLess(time.monotonic(), deadline, self.log.read_text())
            try:
                if requests.get(f"http://{self.address}/v1/sys/health", timeout=cluster.PATIENCE_S).status_code == status:
                    return True
            except requests.ConnectionError:
                pass
            time.sleep(POLL_S)
        return False

    def serve_for_development(self) -> None:
        self.serve("-dev", "-dev-root-token-id=root", "-dev-no-store-token", f"-dev-listen-address={self.address}")
        self.assertTrue(self.reaches(200), self.log.read_text())
        # The development server is healthy before it has made its root token.
        while "Development mode should NOT" not in self.log.read_text():
            self.assertIsNone(self.server.poll())
            time.sleep(POLL_S)


@cluster.needs_download
class OpenBao(OpenBaoCase, VaultCase):
    def test_the_command_line(self) -> None:
        def bao(*arguments: str) -> str:
            variables = {"BAO_ADDR": self.urls[0], "BAO_CACERT": self.ca, "BAO_TOKEN": self.token, "HOME": str(self.directory)}
            return cluster.run(self.bao, *arguments, **variables).strip()

        mount = self.keyring
        bao("write", "-force", f"{mount}/keys/k")
        ciphertext = bao("write", "-field=ciphertext", f"{mount}/encrypt/k", f"plaintext={TEXT}")
        self.assertEqual(bao("write", "-field=plaintext", f"{mount}/decrypt/k", f"ciphertext={ciphertext}"), TEXT)
        bao("write", "-force", f"{mount}/keys/k/rotate")
        bao("write", f"{mount}/keys/k/config", "min_decryption_version=2", "deletion_allowed=true")
        self.assertEqual(bao("read", "-field=min_decryption_version", f"{mount}/keys/k"), "2")
        self.assertEqual(json.loads(bao("list", "-format=json", f"{mount}/keys")), ["k"])
        bao("delete", f"{mount}/keys/k")
        self.assertIn(self.principal, bao("token", "lookup"))
        self.assertRegex(bao("status"), "Sealed +false")

    def test_conclave_unseals_openbao(self) -> None:
        self.transit.create_key("unseal")
        seal = {"address": self.urls[0], "tls_ca_cert": self.ca, "token": self.token, "mount_path": self.keyring, "key_name": "unseal"}
        (self.directory / "data").mkdir()
        config, peers = self.directory / "bao.json", free_address()
        settings = {
            "storage": {"raft": {"path": str(self.directory / "data"), "performance_multiplier": "1"}},
            "listener": {"tcp": {"address": self.address, "cluster_address": peers, "tls_disable": True}},
            "seal": {"transit": seal},
            "api_addr": f"http://{self.address}",
            "cluster_addr": f"https://{peers}",
        }
        config.write_text(json.dumps(settings))
        self.serve(f"-config={config}")
        self.assertTrue(self.reaches(501), self.log.read_text())
        client = hvac.Client(f"http://{self.address}", timeout=cluster.PATIENCE_S)
        self.addCleanup(client.adapter.close)
        client.token = client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
        self.assertTrue(self.reaches(200), self.log.read_text())
        client.sys.enable_secrets_engine("kv")
        client.write_data("kv/door", data={"password": "swordfish"})

        for _ in range(2):
            self.serve(f"-config={config}")
            self.assertTrue(self.reaches(200), self.log.read_text())
            self.assertEqual(client.read("kv/door")["data"], {"password": "swordfish"})
            self.transit.rotate_key("unseal")

        cluster.conclave("access", "credential", "revoke", self.token_file)
        self.serve(f"-config={config}")
        self.assertFalse(self.reaches(200))
        self.assertIn("permission denied", self.log.read_text())

    def test_the_answers_have_the_statuses_and_members_of_openbao(self) -> None:
        self.serve_for_development()
        raw = {"adapter": hvac.adapters.RawAdapter, "ignore_exceptions": True, "timeout": cluster.PATIENCE_S}
        model, door = hvac.Client(f"http://{self.address}", "root", **raw), hvac.Client(self.urls[0], self.token, verify=self.ca, **raw)
        for client in [model, door]:
            client.session.trust_env = False
            self.addCleanup(client.adapter.close)
        model.sys.enable_secrets_engine("transit")
        for number, (expected, seen) in enumerate(zip(script(model, "transit"), script(door, self.keyring), strict=True)):
            with self.subTest(number=number, call=seen[0]):
                self.assertEqual(seen, expected)
