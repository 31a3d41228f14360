"""Sets a cluster up on given tokens by `plan`, `enrol` and `admit`, and runs its nodes."""

import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Self

import harness
from harness import Done, Process, admit, documents, plan, run, until

from .tokens import Token

CUSTODIANS = ("alice", "bob")
MESSAGE = b"a secret"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


class Node(harness.Node):
    def __init__(self, cluster: "Cluster", number: int, token: Token) -> None:
        super().__init__(f"node{number}", cluster.folder / f"node{number}.toml", token.variables)
        self.cluster, self.number, self.token = cluster, number, token
        self.pin_file = cluster.folder / f"{self.name}.pin"
        self.pin_file.touch(mode=0o600)
        self.pin_file.write_text(token.pin)
        self.tls = cluster.folder / self.name / "tls"

    @property
    def names(self) -> str:
        return f"URI:conclave://{self.cluster.id}/node/{self.number},IP:127.0.0.1"

    @property
    def token_settings(self) -> dict[str, str]:
        return {"module": str(self.token.module), "token": self.token.label, "pin_file": self.pin_file.name}

    def conclaved(self, line: str, check: bool = False) -> Done:
        return run(f"conclaved {line} --config {self.name}.toml", folder=self.cluster.folder, variables=self.token.variables, check=check)

    def move_tls_key_to_hsm(self) -> bool:
        """For a stopped node that has its certificate. If the HSM makes no such key, the node keeps its file."""
        file = self.tls / "key.pem"
        self.change_settings({"key": f"hsm:{self.name}"})
        request = self.conclaved("certificate-request")
        if request.returncode != 0:
            with self.log.open("ab") as log:
                log.write(request.stderr)
            self.change_settings({"key": str(file)})
            return False
        (self.cluster.folder / f"{self.name}.csr").write_bytes(request.stdout)
        self.cluster.certify(self.name, self.names, f"-in {self.name}.csr")
        (self.cluster.folder / f"{self.name}.pem").replace(self.tls / "cert.pem")
        file.unlink()
        return True

    def start(self) -> Process:
        """Returns when the node answers, or waits for its certificate."""
        process = super().start()
        return process if self.is_waiting() else process.until(self.state, "it answers")

    def is_waiting(self) -> bool:
        return (self.tls / "request.pem").exists() and not (self.tls / "cert.pem").exists()

    def restart(self) -> None:
        self.process.stop()
        self.start()

    def attempt(self, line: str, stdin: bytes = b"", timeout: str = "60s") -> Done:
        """Runs `conclave LINE` against this node alone."""
        return self.cluster.attempt(f"{line} --endpoint {self.api}", stdin, timeout=timeout)

    def encrypt(self, key: str) -> bytes:
        return self.cluster(f"encrypt {key} --endpoint {self.api}", MESSAGE)

    def opens(self, ciphertext: bytes, timeout: str = "60s") -> bool:
        return self.attempt("decrypt", ciphertext, timeout).stdout == MESSAGE

    def state(self, timeout: str = "2s") -> str | None:
        """`uninitialized`, `sealed` or `unsealed`. None if the node does not answer."""
        found = documents(self.attempt("custody status --output json", timeout=timeout).stdout)
        return next((str(node["state"]) for it in found for node in it["nodes"] if node.get("node_id") == self.number), None)

    def stays_sealed(self) -> bool:
        """A node that could unseal itself does so as soon as it has the cluster's state. The change proves that it has."""
        self.cluster(f"access add 'allow admin user on k{secrets.token_hex(4)}' --endpoint {self.api}")
        return all(self.state("60s") == "sealed" for _ in range(20))

    def wait_for_ceremony(self) -> None:
        """A node that lags knows no set of shares yet, and so gets no share."""
        until(lambda: self.state() in ("sealed", "unsealed"), f"{self.name} knows of the ceremony")

    def wait_until_unsealed(self) -> None:
        until(lambda: self.state() == "unsealed", f"{self.name} is unsealed")


class Cluster:
    """One enrolled node for each token. `with` kills the nodes, and adds the ends of their logs to an exception."""

    def __init__(self, folder: Path, tokens: Sequence[Token], settings: str = "", has_tls_keys_in_hsm: bool = False) -> None:
        """`settings` are further lines for `[hsm]`."""
        folder.mkdir(mode=0o700)
        self.folder = folder
        self.nodes = [Node(self, number, token) for number, token in enumerate(tokens, 1)]
        self.id = plan(folder, self.nodes, f"--admin admin --custodian {','.join(CUSTODIANS)} --hsm softhsm --auto-unseal")
        for who in ("admin", *CUSTODIANS):
            self.certify(who, f"URI:conclave://{self.id}/principal/{who}", f"{NEW_KEY} -keyout {who}.key")
        for node in self.nodes:
            options = f"--data-dir {node.name}" + ("" if has_tls_keys_in_hsm else " --tls-key-in-file")
            node.enrol(options, node.token_settings | {"format": "text"}, settings)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        for node in self.nodes:
            node.kill()
            if error and node.log.exists():
                error.add_note("\n".join([f"--- {node.name}", *node.log.read_text(errors="replace").splitlines()[-15:]]))

    def certify(self, name: str, names: str, key: str) -> None:
        extensions = f"-addext subjectAltName={names} -addext extendedKeyUsage=serverAuth,clientAuth -addext basicConstraints=CA:FALSE"
        run(f"openssl req -x509 {key} -days 90 -subj /CN={name} -out {name}.pem -CA ca.pem -CAkey ca.key {extensions}", folder=self.folder)

    def variables(self, who: str = "admin") -> dict[str, str]:
        """For `conclave` and `load`, which run in `folder`."""
        endpoints = ",".join(node.api for node in self.nodes)
        return {"CONCLAVE_ENDPOINTS": endpoints, "CONCLAVE_CA": "ca.pem", "CONCLAVE_CERT": f"{who}.pem", "CONCLAVE_CERT_KEY": f"{who}.key"}

    def attempt(self, line: str, stdin: bytes = b"", who: str = "admin", timeout: str = "60s", check: bool = False) -> Done:
        return run(f"conclave {line} --timeout {timeout}", folder=self.folder, variables=self.variables(who), stdin=stdin, check=check)

    def __call__(self, line: str, stdin: bytes = b"", who: str = "admin") -> bytes:
        """Runs `conclave LINE`, and returns its output."""
        return self.attempt(line, stdin, who, check=True).stdout

    def start(self) -> None:
        """One node after the other, because SoftHSM can lose a token if two processes log in at once."""
        for node in self.nodes:
            node.start()
        if any(node.is_waiting() for node in self.nodes):
            admit(self.folder)
            for node in self.nodes:
                node.process.until(node.state, "it answers")
        self("access list")

    def hold_ceremony(self) -> None:
        for who in CUSTODIANS:
            self(f"custody keygen --out {who}.id")
            self(f"custody join --identity {who}.id", who=who)
        self(f"custody init {' '.join(f'--custodian {who}' for who in CUSTODIANS)} --threshold 2 --out shares")
        for who in CUSTODIANS:
            self(f"custody confirm --share shares/{who}/share.age --identity {who}.id", who=who)
        # The ceremony unseals only the node that holds it.
        if len(self.nodes) > 1:
            for node in self.nodes:
                node.wait_for_ceremony()
            for who in CUSTODIANS:
                self(f"custody unseal --share shares/{who}/share.age --identity {who}.id", who=who)
        self("access add 'allow admin user on *'")
        for node in self.nodes:
            node.wait_until_unsealed()
