"""The real OpenBao: as a client of the door, and as a server that the door unseals."""

import json
import subprocess
import sys
import time
from pathlib import Path

import hvac
import requests

import cluster
from harness import free_address
from test_vault import TEXT, VaultCase

sys.path.append(str(Path(__file__).resolve().parents[3] / "benches" / "versus"))
from binaries import bao_binary
from processes import Children

POLL_S = 0.05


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
