"""A distance between the nodes, without root or netem: relays delay all their bytes.

    distance.py PORT

It prints a port that leads to this port of 127.0.0.1. Each line of its input sets the round trip, in milliseconds.
"""

from __future__ import annotations

import contextlib
import re
import select
import socket
import subprocess
import sys
import time
from collections import deque
from pathlib import Path

from conclave import Conclave
from processes import Children, Unmeasured, read_line

HOST = "127.0.0.1"
START_SECONDS_MAX = 30


class Distance:
    """One relay for each node. At first they delay nothing."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._relays: list[subprocess.Popen[bytes]] = []

    def port_for(self, port: int) -> int:
        """The port at which the relay leads to this one."""
        relay = self._children.start(
            [sys.executable, __file__, str(port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self._relays.append(relay)
        line = read_line(relay, bytearray(), START_SECONDS_MAX)
        if line is None:
            raise Unmeasured("the relay did not start")
        return int(line)

    def separate(self, cluster: Conclave) -> None:
        """Starts the nodes again, and each reaches the others through the relay."""
        nodes = cluster.nodes()
        files: dict[int, Path] = {node.id: cluster.config_file(node) for node in nodes}
        ports = [int(it) for it in re.findall(r'(?m)^peer = ".*:(\d+)"', files[1].read_text())]
        relayed = [self.port_for(it) for it in ports]
        cluster.command("term all")
        for node, file in files.items():
            text = file.read_text()
            for other, (port, far) in enumerate(zip(ports, relayed, strict=True), 1):
                if other != node:
                    text = text.replace(f':{port}"', f':{far}"')
            file.write_text(text)
        cluster.command("start all")
        cluster.command("unseal all")

    def set(self, round_trip_ms: float) -> None:
        """For all bytes from now on."""
        for relay in self._relays:
            assert relay.stdin is not None
            relay.stdin.write(f"{round_trip_ms}\n".encode())
            relay.stdin.flush()


def relay(port: int) -> None:
    """Uses `select`, because `epoll` rounds its timeout up to milliseconds."""
    listener = socket.create_server((HOST, 0))
    print(listener.getsockname()[1], flush=True)
    others: dict[socket.socket, socket.socket] = {}
    due: deque[tuple[float, socket.socket, bytes]] = deque()
    delay = 0.0
    while True:
        wait = max(due[0][0] - time.monotonic(), 0) if due else None
        for ready in select.select([sys.stdin.fileno(), listener, *others], [], [], wait)[0]:
            if ready is listener:
                others |= _connect(listener, port)
            elif isinstance(ready, socket.socket):
                data = _receive(ready)
                due.append((time.monotonic() + delay, others[ready] if data else others.pop(ready), data))
            elif line := sys.stdin.readline():
                delay = float(line) / 2_000
            else:
                return
        while due and due[0][0] <= time.monotonic():
            _send(*due.popleft()[1:])


def _connect(listener: socket.socket, port: int) -> dict[socket.socket, socket.socket]:
    near = listener.accept()[0]
    try:
        far = socket.create_connection((HOST, port))
    except OSError:
        near.close()
        return {}
    for it in (near, far):
        it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return {near: far, far: near}


def _receive(source: socket.socket) -> bytes:
    try:
        return source.recv(1 << 16)
    except OSError:
        return b""


def _send(to: socket.socket, data: bytes) -> None:
    with contextlib.suppress(OSError):
        if data:
            to.sendall(data)
        else:
            to.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    relay(int(sys.argv[1]))
