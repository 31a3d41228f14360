"""The two clusters of the demonstration, behind relays, with the same methods."""

from __future__ import annotations

import itertools
import re
from dataclasses import dataclass
from pathlib import Path

from conclave import Conclave
from openbao import KEY, OpenBao
from processes import Children
from relay import HOST, Relays

MOUNT, PRINCIPAL = "transit", "thief"
POLICY = "".join(f'path "{MOUNT}/{use}/{KEY}" {{ capabilities = ["update"] }}\n' for use in ("encrypt", "decrypt"))


@dataclass(frozen=True)
class Victim:
    """The node that is cut off, and a new token to use there."""

    address: str
    peer_port: int
    pid: int
    token: str
    majority: list


class OpenBaoSide:
    """OpenBao with its default settings."""

    name = "OpenBao"

    def __init__(self, bao: Path, children: Children) -> None:
        self.relays = Relays(children)
        self.cluster = OpenBao(bao, children, children.scratch / "openbao", self.relays.listen)
        self.cluster.admin(self.cluster.nodes(), f"sys/policies/acl/{PRINCIPAL}", {"policy": POLICY})

    def choose(self, is_leader: bool) -> Victim:
        """The leader, or a standby."""
        nodes = self.cluster.nodes()
        token = self.cluster.admin(nodes, "auth/token/create", {"policies": [PRINCIPAL]})["auth"]["client_token"]
        node = nodes.pop(0 if is_leader else -1)
        return Victim(f"{HOST}:{node.api}", node.peer, node.process.pid, token, nodes)

    def revoke(self, victim: Victim) -> None:
        """Returns when the majority has confirmed."""
        self.cluster.admin(victim.majority, "auth/token/revoke", {"token": victim.token})


class ConclaveSide:
    """Conclave with its default settings."""

    name = "Conclave"

    def __init__(self, binaries: Path, children: Children) -> None:
        self.relays = Relays(children)
        self.cluster = Conclave(binaries, children)
        self._secret: Path | None = None
        nodes = self.cluster.nodes()
        self.cluster.admin(nodes, "access", "add", f"allow {PRINCIPAL} user on {MOUNT}")
        self.cluster.admin(nodes, "key", "create", f"{MOUNT}/{KEY}")
        root = self.cluster.admin(nodes, "audit", "root")
        self.verifier_key = root.split("key:")[1].split()[0]
        ports = re.findall(r'peer = ".*:(\d+)"', self.cluster.config_file(nodes[0]).read_text())
        self._peer_ports = dict(enumerate(map(int, ports), start=1))
        self._restart_behind_relays(nodes)

    def _restart_behind_relays(self, nodes: list) -> None:
        """A node calls the other nodes at the addresses in its own configuration."""
        for caller, called in itertools.permutations(nodes, 2):
            port, file = self._peer_ports[called.id], self.cluster.config_file(caller)
            relay = self.relays.listen(port, self._peer_ports[caller.id])
            file.write_text(file.read_text().replace(f'"{HOST}:{port}"', f'"{HOST}:{relay}"'))
        for command in ("kill all", "start all", "unseal all"):
            self.cluster.command(command)

    def choose(self, is_leader: bool) -> Victim:
        """The leader, or a follower."""
        self._secret = self.cluster.new_credential(PRINCIPAL, MOUNT)
        nodes = self.cluster.nodes()
        node = nodes.pop(0 if is_leader else -1)
        token = self._secret.read_text().strip()
        return Victim(self.cluster.web_address(node), self._peer_ports[node.id], node.pid, token, nodes)

    def revoke(self, victim: Victim) -> None:
        """Returns when the majority has confirmed."""
        self.cluster.admin(victim.majority, "access", "credential", "revoke", self._secret)
