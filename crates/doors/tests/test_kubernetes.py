"""Real API servers of Kubernetes, with the KMS plugin and as an issuer of tokens."""

import base64
import json
import secrets
import ssl
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import Process, free_port, prerequisite

from cluster import PATIENCE_S, PROGRAMS, Case, conclave, needs_download, run, variables

NAMESPACE = "/api/v1/namespaces/default"


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@needs_download
class ApiServers(Case):
    def setUp(self) -> None:
        super().setUp()
        etcd, peer, self.port = free_port(), free_port(), free_port()
        self.etcd, self.api, self.token = f"http://127.0.0.1:{etcd}", f"https://127.0.0.1:{self.port}", secrets.token_hex()
        (self.directory / "tokens").write_text(f"{self.token},test,test,system:masters\n")
        self.certificate = self.directory / "api.crt"
        new = "openssl req -x509 -noenc -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=api"
        names = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        run(*new.split(), *names.split(), "-keyout", self.directory / "api.key", "-out", self.certificate)
        options = f"--listen-client-urls {self.etcd} --advertise-client-urls {self.etcd} --listen-peer-urls http://127.0.0.1:{peer}"
        self.start([prerequisite("tool", "etcd"), *options.split(), "--unsafe-no-fsync"], lambda: self.answers(f"{self.etcd}/health"))

    def start(self, command: list[str], is_ready: Callable[[], bool], **more: str) -> Process:
        process = Process(command, self.directory / f"{Path(command[0]).name}.log", more)
        self.addCleanup(process.kill)
        return process.until(is_ready, "it is ready")

    def start_api_server(self, name: str, *more: str) -> Process:
        options = f"""--etcd-servers {self.etcd} --bind-address 127.0.0.1 --secure-port {self.port}
            --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24
            --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC
            --service-account-issuer {self.api} --service-account-key-file api.crt --service-account-signing-key-file api.key"""
        return self.start(
            [prerequisite("tool", name), *options.split(), *more], lambda: self.answers(f"{self.api}/readyz", self.api + NAMESPACE)
        )

    def ask(self, url: str, body: object = None) -> bytes:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {self.token}"} if url.startswith(self.api) else {})
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=PATIENCE_S) as answer:
            return bytes(answer.read())

    def answers(self, *urls: str) -> bool:
        try:
            return all(self.ask(url) for url in urls)
        except OSError:
            return False

    def call(self, path: str, body: object = None) -> Any:
        return json.loads(self.ask(self.api + NAMESPACE + path, body))

    def keep_a_secret(self, name: str) -> None:
        conclave("key", "create", key := f"{self.keyring}/etcd")
        conclave("access", "add", f"allow app user on {self.keyring}")
        app, place = Path(self.ca).with_name("app"), self.directory / "kms.sock"
        own = variables() | {"CONCLAVE_CERT": f"{app}.pem", "CONCLAVE_CERT_KEY": f"{app}.key"}
        self.start([str(PROGRAMS / "conclave-kms-plugin"), "--key", key, "--socket", str(place)], place.exists, **own)
        provider = {"kms": {"apiVersion": "v2", "name": "conclave", "endpoint": f"unix://{place}"}}
        resources = [{"resources": ["secrets"], "providers": [provider, {"identity": {}}]}]
        settings = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
        (self.directory / "encryption.json").write_text(json.dumps(settings))
        server, password = self.start_api_server(name, "--encryption-provider-config=encryption.json"), secrets.token_hex().encode()

        self.call("/secrets", {"metadata": {"name": "database"}, "data": {"password": b64(password)}})
        found = json.loads(self.ask(f"{self.etcd}/v3/kv/range", {"key": b64(b"/registry/secrets/default/database")}))
        stored = base64.b64decode(found["kvs"][0]["value"])
        self.assertTrue(stored.startswith(b"k8s:enc:kms:v2:conclave:"))
        self.assertNotIn(password, stored)

        server.kill()
        conclave("key", "rotate", key)
        self.start_api_server(name, "--encryption-provider-config=encryption.json")
        self.assertEqual(self.call("/secrets/database")["data"], {"password": b64(password)})
        self.assertNotEqual(self.records("Decrypt"), [])

    def test_an_old_server_keeps_a_secret(self) -> None:
        self.keep_a_secret("kube-apiserver-old")

    def test_a_new_server_keeps_a_secret(self) -> None:
        self.keep_a_secret("kube-apiserver")

    def test_a_service_account_logs_in(self) -> None:
        self.start_api_server("kube-apiserver")
        subject = "system:serviceaccount:default:api"
        for rule in [f"issuer {self.api}", f"bind {self.principal} to {self.api} when sub = {subject}", "allow app refresh on *"]:
            conclave("access", "add", rule)
        self.addCleanup(conclave, "access", "remove", "allow app refresh on *")
        self.addCleanup(conclave, "access", "remove", f"issuer {self.api}")
        self.addCleanup(conclave, "access", "remove", f"bind {self.principal} to {self.api} when sub = {subject}")
        self.call("/serviceaccounts", {"metadata": {"name": "api"}})

        def token(*audiences: str) -> Path:
            answer = self.call("/serviceaccounts/api/token", {"spec": {"audiences": audiences}})
            (file := self.directory / "token").write_text(answer["status"]["token"] + "\n")
            return file

        app = Path(self.ca).with_name("app")
        own = variables() | {"CONCLAVE_CERT": f"{app}.pem", "CONCLAVE_CERT_KEY": f"{app}.key", "SSL_CERT_FILE": str(self.certificate)}
        refresh: list[str | Path] = [PROGRAMS / "conclave", "access", "issuer", "refresh", self.api, "--output", "json"]
        with self.assertRaisesRegex(AssertionError, "403.*--token-file"):
            run(*refresh, **own)
        [issuer] = json.loads(run(*refresh, "--token-file", token(), **own))["issuers"]

        login, public = self.directory / "login.pem", {name: variables()[name] for name in ("CONCLAVE_WEB", "CONCLAVE_CA")}
        run(PROGRAMS / "conclave", "login", "--token-file", token(*issuer["audiences"]), "--out", login, **public)
        self.assertIn(self.principal, conclave("--cert", login, "--cert-key", login, "access", "whoami"))
