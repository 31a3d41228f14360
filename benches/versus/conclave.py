"""Conclave: three nodes by its `cluster` program, and load by `load`."""

from __future__ import annotations

import json
import subprocess
import tempfile
import tomllib
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aws
import mixed
import wrk
from load import Outcome, Shape
from processes import Children, Unmeasured, read_line, tail

START_SECONDS_MAX = 120
COMMAND_SECONDS_MAX = 240
# Beyond what a run is to take: preparing it, and the last answers.
SPARE_SECONDS = 60
# A run by number of requests ends when they are answered, and this bounds it.
FILL_SECONDS_MAX = 600
KEYRING = PRINCIPAL = "bench"
OPERATIONS = {("encrypt", True): "batch-encrypt", ("decrypt", True): "batch-decrypt"}


@dataclass(frozen=True)
class Node:
    """One node as `cluster` tells of it."""

    id: int
    endpoint: str
    pid: int


def _outcome(told: dict) -> Outcome:
    """Of the report of `load`."""
    failures = [f"{error['first']} ({reason})" for reason, error in told["errors"].items()]
    return Outcome(told["items_per_second"], told["requests"], told["failed"], "; ".join(failures))


class Conclave:
    """Three unsealed nodes with the settings they are shipped with, SoftHSM as their HSM."""

    name = "conclave"

    def __init__(self, binaries: Path, children: Children) -> None:
        """Starts them. Each node's audit record of a use is on a quorum's disks before its answer."""
        self._binaries = binaries
        self._children = children
        self._buffer = bytearray()
        self._mixed: Path | None = None
        self._keys = 0
        self._log = children.scratch / "cluster.log"
        with self._log.open("w") as log:
            self._cluster = children.start(
                [binaries / "cluster"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env={"CONCLAVE_BIN_DIR": str(binaries)},
            )
        self._state = self._answer(START_SECONDS_MAX)

    def _answer(self, timeout_seconds: float) -> dict:
        line = read_line(self._cluster, self._buffer, timeout_seconds)
        if line is None:
            raise Unmeasured(f"the cluster of Conclave ended: {tail(self._log.read_text())}")
        answer = json.loads(line)
        if "error" in answer:
            raise Unmeasured(f"the cluster of Conclave: {answer['error']}")
        return answer

    def command(self, line: str) -> dict:
        """Has `cluster` do something, as `failover`; returns what it measured."""
        try:
            self._cluster.stdin.write(line.encode() + b"\n")
            self._cluster.stdin.flush()
        except OSError:
            raise Unmeasured(f"the cluster of Conclave ended: {tail(self._log.read_text())}") from None
        return self._answer(COMMAND_SECONDS_MAX)

    def nodes(self) -> list[Node]:
        """Those that run, the leader first."""
        self._state = self.command("state")
        nodes = [Node(**node) for node in self._state["nodes"] if node["pid"]]
        return sorted(nodes, key=lambda node: (node.id != self._state["leader"], node.id))

    def pids(self) -> list[int]:
        """The servers' processes."""
        return [node.pid for node in self.nodes()]

    def node_dirs(self) -> list[Path]:
        """Where each node has its `config.toml` and its `data`."""
        return [Path(self._state["dir"]) / f"node{node['id']}" for node in self._state["nodes"]]

    def config_file(self, node: Node) -> Path:
        """The node reads this file when it starts."""
        return Path(self._state["dir"]) / f"node{node.id}" / "config.toml"

    def web_address(self, node: Node) -> str:
        """`host:port` of the node's doors."""
        return tomllib.loads(self.config_file(node).read_text())["web"]["listen"]

    def ca_file(self) -> Path:
        """The authority of the nodes' certificates."""
        return Path(self._state["ca"])

    def admin(self, nodes: list[Node], *words: str | Path) -> str:
        """Runs `conclave` as the administrator, on these nodes. Returns what it prints."""
        cert = self.ca_file().with_name("principal-admin.pem")
        command = [self._binaries / "conclave", *words, "--ca", self.ca_file()]
        command += ["--cert", cert, "--cert-key", cert.with_suffix(".key")]
        command += [word for node in nodes for word in ("--endpoint", node.endpoint)]
        return self._children.run(command, timeout_seconds=COMMAND_SECONDS_MAX)

    def new_credential(self, principal: str, keyring: str, *options: str) -> Path:
        """Returns the file with the secret, which is valid for a day."""
        file = Path(tempfile.mkdtemp(dir=self._children.scratch)) / "credential"
        until = f"{datetime.now(UTC) + timedelta(days=1):%Y-%m-%dT%H:%M:%SZ}"
        words = [principal, "--for", keyring, "--until", until, "--out", file, *options]
        self.admin(self.nodes(), "access", "credential", "create", *words)
        return file

    def put_load(self, shape: Shape, seconds: float, warmup_seconds: float) -> Outcome:
        """Measures for so long."""
        if shape.operation == "mixed":
            self._create_mixed_keys(shape.keys)
        if shape.door:
            return self._load_door(shape, int(seconds))
        window = ["--seconds", seconds, "--warmup-seconds", warmup_seconds]
        return self._load(shape, window, seconds + warmup_seconds).checked("Conclave")

    def answer(self, shape: Shape, count: int, seconds_max: int) -> Outcome:
        """Answers so many requests, or as many as there is time for, be it none."""
        return self._load(shape, ["--requests", count, "--seconds", seconds_max], seconds_max)

    def create_keys(self, count: int) -> None:
        """Creates so many keys with new names."""
        made = self.answer(Shape(operation="create-key"), count, FILL_SECONDS_MAX).checked("Conclave").requests
        if made < count:
            raise Unmeasured(f"Conclave created {made} of {count} keys within {FILL_SECONDS_MAX} s")

    def _command(self, shape: Shape, window: list, nodes: list[Node]) -> list:
        operation = OPERATIONS.get((shape.operation, shape.batch > 1), shape.operation)
        command = [self._binaries / "load", "--json", *window]
        command += ["--endpoint", ",".join(node.endpoint for node in nodes)]
        command += ["--ca", self._state["ca"], "--protection", shape.protection, "--keys", shape.keys]
        # Only the principal of the keyring's name creates keys.
        is_mixed = shape.operation == "mixed"
        for principal in self._state["apps"] if is_mixed and "--requests" not in window else [self._state]:
            command += ["--cert", principal["cert"], "--cert-key", principal["cert_key"]]
        command += ["--key", f"{KEYRING}/mixed" if is_mixed else f"{KEYRING}/versus-{shape.protection}"]
        command += ["--operation", operation, "--payload-bytes", shape.payload_bytes]
        command += ["--batch", shape.batch, "--callers", shape.callers]
        command += ["--connections", min(shape.connections, shape.callers)]
        command += ["--unary"] if shape.unary else []
        command += ["--node", nodes[-1].endpoint] if shape.through == "follower" else []
        return command

    def _load(self, shape: Shape, window: list, seconds: float) -> Outcome:
        command = self._command(shape, window, self.nodes())
        return _outcome(json.loads(self._children.run(command, timeout_seconds=seconds + SPARE_SECONDS)))

    def _create_mixed_keys(self, count: int) -> None:
        if count > self._keys:
            self.answer(Shape(operation="mixed", keys=count), 1, FILL_SECONDS_MAX)
            self._keys = count

    def server(self) -> tuple[str, Path]:
        """The leader's web port, and the authority of its certificate."""
        return self.web_address(self.nodes()[0]), self.ca_file()

    def mixed_requests(self) -> Path:
        """The file with the work of real callers, for the door for Vault."""
        if self._mixed is None:
            self._create_mixed_keys(mixed.KEYS)
            tokens = [self.new_credential(app["name"], KEYRING).read_text().strip() for app in self._state["apps"]]
            self._mixed = mixed.write(Path(self._state["dir"]) / "requests", *self.server(), KEYRING, tokens)
        return self._mixed

    def _load_door(self, shape: Shape, seconds: int) -> Outcome:
        """Through the leader. The door for AWS KMS gets the principal and the key of `load`."""
        host, _ = self.server()
        if shape.door == "aws":
            self.answer(Shape(protection=shape.protection), 1, SPARE_SECONDS)  # `load` creates the key
            credentials = self.new_credential(PRINCIPAL, KEYRING, "--aws").read_text()
            key = f"alias/versus-{shape.protection}"
            request = aws.encrypt(host, credentials, key, bytes(shape.payload_bytes), datetime.now(UTC))
        else:
            request = wrk.Request("/", "", {}, replay=self.mixed_requests())
        seen = wrk.run(self._children, f"https://{host}", request, shape.callers, seconds)
        if seen.failed or not seen.requests:
            raise Unmeasured(
                f"the door {shape.door} answered {seen.requests} requests, and {seen.failed} got no status 200: "
                "check `web.doors`, and that a load for AWS ends within the 5 minutes of its signature"
            )
        return Outcome(seen.rate, seen.requests, seen.failed)

    def stop(self) -> None:
        """Ends the nodes; `cluster` deletes their files."""
        self._children.stop([self._cluster])
