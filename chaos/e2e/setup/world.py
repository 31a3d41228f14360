"""Machines and people on the loopback interface, for the tests of this folder. Each person and each node has a home of their own."""

import base64
import itertools
import json
import os
import pty
import random
import re
import select
import socket
import ssl
import subprocess
import tempfile
import unittest
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import harness
from harness import PATIENCE_S, Done, Failed, Process, documents, free_port, run, split, until
from harness.programs import environment, words

DAY_S = 86_400
PASSPHRASE = "correct horse battery"
SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"
METRICS_ABOVE_API = 300
# These clusters are small and have no backups outside this machine, whose disk may really be nearly full.
EXPECTED_FINDINGS = (
    "the disk of ",
    "the cluster has no backup",
    "all backups are on the machines of the nodes",
    "the cluster has only one voter",
    "only 2 custodians are left",
)


def pem(label: str, data: bytes) -> str:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(data).decode()}-----END {label}-----\n"


def blocks(text: str, label: str) -> list[bytes]:
    return [base64.b64decode(it) for it in re.findall(f"-----BEGIN {label}-----(.*?)-----END", text, re.DOTALL)]


def opened(invitation: Path) -> Any:
    """The content of an invitation (docs/internals/format/invitation.md)."""
    return json.loads(blocks(invitation.read_text(), "CONCLAVE INVITATION")[0])


class Machine:
    def __init__(self, world: "World", name: str) -> None:
        self.world, self.name, self.home = world, name, world.folder / name
        self.home.mkdir()
        self.variables: dict[str, str] = {"HOME": str(self.home), "CONCLAVE_PASSPHRASE_FILE": str(world.folder / "passphrase")}

    def attempt(self, line: str, stdin: bytes = b"", **variables: str) -> Done:
        return run(line, folder=self.home, variables=self.variables | variables, stdin=stdin, check=False)

    def data(self, line: str, stdin: bytes = b"", **variables: str) -> bytes:
        return run(line, folder=self.home, variables=self.variables | variables, stdin=stdin).stdout

    def run(self, line: str, **variables: str) -> str:
        return self.data(line, b"", **variables).decode()

    def refused(self, line: str, **variables: str) -> str:
        """Returns all that a command says as it fails."""
        done = self.attempt(line, b"", **variables)
        said = (done.stdout + done.stderr).decode(errors="replace")
        if done.returncode == 0:
            raise Failed(f"{self.name}: `{line}` was not refused: {said}")
        return said

    def spawn(self, line: str, **variables: str) -> Process:
        process = Process(line, self.home / f"{next(self.world.numbers)}.log", self.variables | variables)
        self.world.stack.callback(process.kill)
        return process

    def types(self, line: str, *answers: tuple[str, str | Callable[[], str]]) -> tuple[int, str]:
        """Runs a command at a terminal, and answers each question. Returns the exit code and the screen."""
        left, screen, start = list(answers), "", 0

        def answer(more: str) -> str | None:
            nonlocal screen, start
            screen += more
            if not left or left[0][0] not in screen[start:]:
                return None
            start, given = len(screen), left.pop(0)[1]
            return given() if callable(given) else given

        code = self.talks(line, answer)
        if left:
            raise Failed(f"{self.name}: `{line}` did not ask '{left[0][0]}': {screen}")
        return code, screen

    def talks(self, line: str, answer: Callable[[str], str | None]) -> int:
        """Runs a command at a terminal. `answer` gets each new part of the screen, and may return a line to type."""
        ours, theirs = pty.openpty()
        variables = {name: it for name, it in environment(self.variables).items() if name != "CONCLAVE_PASSPHRASE_FILE"}
        command, screen = ["setsid", "--ctty", "--wait", *words(line)], ""
        child = subprocess.Popen(command, cwd=self.home, env=variables, stdin=theirs, stdout=theirs, stderr=theirs)
        self.world.stack.callback(child.kill)
        os.close(theirs)
        # Reading fails when the command has closed the terminal.
        with child, os.fdopen(ours, "r+b", buffering=0) as terminal, suppress(OSError):
            while True:
                if not select.select([terminal], [], [], PATIENCE_S)[0]:
                    raise Failed(f"{self.name}: `{line}` waits after: {screen}")
                screen += (more := terminal.read(4096).decode(errors="replace"))
                if (given := answer(more)) is not None:
                    terminal.write(f"{given}\n".encode())
        return child.returncode

    def make_token(self, label: str) -> None:
        """The PIN is the passphrase, and is also in the file `pin`."""
        (self.home / "tokens").mkdir()
        (self.home / "softhsm2.conf").write_text(f"directories.tokendir = {self.home}/tokens\n")
        (self.home / "pin").touch(0o600)
        (self.home / "pin").write_text(PASSPHRASE)
        self.variables["SOFTHSM2_CONF"] = str(self.home / "softhsm2.conf")
        self.run(f"softhsm2-util --init-token --free --label {label} --pin '{PASSPHRASE}' --so-pin 12345678")

    def openssl_key(self, name: str, algorithm: str = "EC -pkeyopt ec_paramgen_curve:P-256") -> Path:
        self.run(f"openssl genpkey -quiet -algorithm {algorithm} -out {name}")
        return self.home / name


class Person(Machine):
    def __call__(self, line: str) -> Any:
        """Runs `conclave LINE`, and returns the last JSON object of its output, if it has one."""
        return next(reversed(documents(self.data(f"conclave {line} --output json"))), None)

    @property
    def authority(self) -> Path:
        return self.home / ".config/conclave/authority"

    @property
    def profile(self) -> Path:
        return next((self.home / ".config/conclave/profiles").glob("[!.]*"))

    def known_nodes(self, folder: Path | None = None) -> list[str]:
        (file,) = (folder or self.profile).glob("known-nodes-*")
        return [it.split()[2] for it in file.read_text().splitlines() if not it.startswith("#")]

    def status(self) -> str:
        done = self.attempt("conclave status")
        return (done.stdout + done.stderr).decode()

    def status_says(self, pattern: str) -> None:
        until(lambda: re.search(pattern, self.status()), lambda: f"'{pattern}' in: {self.status()}")

    def findings(self) -> list[str]:
        found = documents(self.attempt("conclave status --output json").stdout)
        return [it for it in found[-1]["findings"] if not it.startswith(EXPECTED_FINDINGS)] if found else ["there is no status"]

    def all_gets_right(self) -> None:
        until(lambda: not self.findings(), lambda: f"the end of {self.findings()}")

    def is_locked_out(self, node: "Node") -> bool:
        """Whether the node ends the TLS handshake because it has this person's certificate on a revocation list."""
        cert, key = self.variables["CONCLAVE_CERT"], self.variables["CONCLAVE_CERT_KEY"]
        context = ssl.create_default_context(cafile=self.variables["CONCLAVE_CA"])
        context.load_cert_chain(cert, key)
        context.set_alpn_protocols(["h2"])
        with context.wrap_socket(socket.create_connection(split(node.api), PATIENCE_S), server_hostname=split(node.api)[0]) as connection:
            try:
                assert connection.recv(1), "the node has closed the connection without a reason"
            except ssl.SSLError as error:
                if "CERTIFICATE_REVOKED" not in error.reason:
                    raise
                return True
        return False

    def round_trip(self, options: str = "") -> None:
        ciphertext = self.data(f"conclave encrypt demo/first {options}", b"hello")
        assert self.data(f"conclave decrypt {options}", ciphertext) == b"hello"


class Node(Machine, harness.Node):
    def __init__(self, world: "World", name: str) -> None:
        Machine.__init__(self, world, name)
        self.host, self.tls = world.host(), self.home / "data/tls"
        harness.Node.__init__(self, name, self.home / "node.toml", self.variables)
        world.stack.callback(self.kill)

    def new_address(self) -> str:
        return self.world.address(self.host)

    def enrolment(self, invitation: Path | None = None) -> str:
        return f"conclaved enrol --config node.toml --data-dir data {invitation or self.world.invitation(self.name)}"

    def restart(self) -> None:
        self.kill()
        self.start().says("the node runs")

    @property
    def fingerprint(self) -> str:
        """That of its key, as its operator reads it in the log."""
        return str(re.findall(r"fingerprint\W+([0-9a-f-]{29})", self.process.says("the node runs").said)[-1])

    def shown(self, address: str | None = None) -> bytes:
        """The certificate at one of the node's ports."""
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(split(address or self.api), timeout=PATIENCE_S))


class World:
    """One cluster, in a network of its own within 127.0.0.0/8. `ops` holds the authority, and is the first administrator."""

    def __init__(self, size: int = 3) -> None:
        self.stack, self.numbers, self.hosts = ExitStack(), itertools.count(), itertools.count(1)
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.network = f"127.{random.randrange(16, 255)}.{random.randrange(256)}"
        (self.folder / "passphrase").write_text(PASSPHRASE)
        self.ops, self.alice, self.bob = (Person(self, name) for name in ("ops", "alice", "bob"))
        self.custodians = [self.alice, self.bob]
        self.nodes = [Node(self, f"kms{number}") for number in range(1, size + 1)]

    def __enter__(self) -> "World":
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def host(self) -> str:
        return f"{self.network}.{next(self.hosts)}"

    def address(self, host: str) -> str:
        return f"{host}:{free_port(METRICS_ABOVE_API)}"

    def person(self, name: str) -> Person:
        return Person(self, name if not (self.folder / name).exists() else f"{name}-{next(self.numbers)}")

    def invitation(self, name: str) -> Path:
        return self.ops.home / f"invitations/{name}.invitation"

    def plan(self, options: str = "--hsm software") -> "World":
        nodes, custodians = ",".join(it.place for it in self.nodes), ",".join(it.name for it in self.custodians)
        backups = "" if "--backup-to" in options else "--backup-to none"
        self.ops(f"cluster plan --node {nodes} --admin ops --custodian {custodians} {backups} {options}")
        return self

    def start(self) -> "World":
        for node in self.nodes:
            node.run(node.enrolment())
        return self.admit_nodes()

    def admit_nodes(self) -> "World":
        """Ends with nodes that have their certificates, and an administrator."""
        for node in self.nodes:
            node.start()
        self.ops(f"enrol {self.invitation('ops')}")
        self.ops("authority admit")
        for node in self.nodes:
            node.process.says("the node runs")
        return self

    def hold_ceremony(self) -> "World":
        """Ends with unsealed nodes, and the key demo/first."""
        ceremony = self.ops.spawn("conclave custody ceremony --yes")
        for it in [who.spawn(f"conclave enrol {self.invitation(who.name)}") for who in self.custodians]:
            it.ends()
        for it in [*(who.spawn("conclave custody attend --yes") for who in self.custodians), ceremony]:
            it.ends()
        self.first_key()
        return self

    def first_key(self) -> None:
        self.ops("access add 'allow ops user on demo'")
        self.ops("key create demo/first")

    def unseal(self, options: str = "") -> None:
        for who in self.custodians:
            who(f"custody unseal {options}")
        self.ops.all_gets_right()

    def add_learner(self, node: Node) -> None:
        """Ends when all nodes know the learner, which is sealed."""
        self.ops(f"cluster add --learner --name {node.name} --api {node.api} --peer {node.peer} --out {node.name}.join")
        self.ops(f"authority invite --join-file {node.name}.join")
        node.run(node.enrolment())
        node.start()
        self.ops("authority admit")
        self.ops.status_says(rf"(?m)^{node.name} +\d+ +learner +sealed")

    def tell_endpoints(self, who: Person, nodes: list[Node]) -> None:
        who(f"renew {' '.join(f'--endpoint {it.api}' for it in nodes)}")

    def invite(self, name: str, options: str = "") -> Path:
        self.ops(f"authority invite {name} {options}")
        return self.invitation(name)

    def ask(self, who: Person, invitation: Path) -> Process:
        """Returns when the nodes have the request."""
        return who.spawn(f"conclave enrol {invitation}").says("waiting for the holder of the authority")

    def enrolled(self, *names: str) -> list[Person]:
        people = [self.person(name) for name in names]
        asking = [self.ask(who, self.invite(name)) for who, name in zip(people, names, strict=True)]
        self.ops("authority admit")
        for it in asking:
            it.ends()
        return people

    def issued(self, name: str) -> Person:
        """A principal without a profile, which is faster than an invitation."""
        who = self.person(name)
        self.ops(f"authority issue --principal {name} --key-out {who.home}/key.pem --out {who.home}/cert.pem")
        who.variables |= self.settings(self.ops.authority / "ca.pem", who.home / "cert.pem", who.home / "key.pem")
        return who

    def settings(self, ca: Path, cert: Path, key: Path) -> dict[str, str]:
        endpoints = ",".join(it.api for it in self.nodes)
        return {"CONCLAVE_ENDPOINTS": endpoints, "CONCLAVE_CA": str(ca), "CONCLAVE_CERT": str(cert), "CONCLAVE_CERT_KEY": str(key)}


class Case(unittest.TestCase):
    def world(self, size: int = 3) -> World:
        return self.enterContext(World(size))
