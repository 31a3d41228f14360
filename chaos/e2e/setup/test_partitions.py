"""Cuts each partition of the manual's table between real nodes. Each node calls each other one through a relay, so this needs no root.

This prints the times. The tests of `conclave-raft` judge them, on a paused clock.
"""

import itertools
import re
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import suppress

from harness import ROOT, slow, split, until
from world import Case, Node, World

TABLE = ROOT / "docs/operate/partitions.md"


class Relay:
    """Passes connections on to a node's peer port. While it is cut, it holds all bytes back, as if the packets were lost."""

    def __init__(self, world: World, target: Node) -> None:
        self.address, self.target, self.is_open = target.new_address(), split(target.peer), threading.Event()
        self.listener = world.stack.enter_context(socket.create_server(split(self.address)))
        world.stack.callback(self.listener.shutdown, socket.SHUT_RDWR)
        world.stack.callback(self.is_open.set)
        self.is_open.set()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.connect, args=[self.listener.accept()[0]], daemon=True).start()

    def connect(self, caller: socket.socket) -> None:
        self.is_open.wait()
        with caller, suppress(OSError), socket.create_connection(self.target) as called:
            answers = threading.Thread(target=self.copy, args=[called, caller], daemon=True)
            answers.start()
            self.copy(caller, called)
            answers.join()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            while data := source.recv(1 << 16):
                self.is_open.wait()
                sink.sendall(data)
        self.is_open.wait()
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def numbers(text: str) -> list[int]:
    return [int(number) for number in text.split(",")]


def calls(cut: str) -> Iterator[tuple[int, int]]:
    """Who cannot call whom, from a cell such as `1 ↔ 2, 3; 4 → 5`."""
    for part in cut.split(";"):
        left, arrow, right = re.split("([↔→])", part)
        for caller, called in itertools.product(numbers(left), numbers(right)):
            yield caller, called
            if arrow == "↔":
                yield called, caller


@slow
class Partitions(Case):
    def test_three_voters(self) -> None:
        self.check_rows(3)

    def test_five_voters(self) -> None:
        self.check_rows(5)

    def check_rows(self, voters: int) -> None:
        rows = re.findall(rf"(?m)^\| {voters} \| (.*) \| (.*) \| (.*) \|$", TABLE.read_text())
        self.assertTrue(rows)
        world, relays = self.world(voters).plan(), {}
        for caller, node in enumerate(world.nodes, 1):
            node.run(node.enrolment())
            for called, target in enumerate(world.nodes, 1):
                if called != caller:
                    relays[caller, called] = relay = Relay(world, target)
                    node.config.write_text(node.config.read_text().replace(f'"{target.peer}"', f'"{relay.address}"'))
        world.admit_nodes()
        rules = itertools.count()

        def commits(number: int) -> None:
            line = f"conclave --endpoint {world.nodes[number - 1].api} --timeout 1s access add"
            until(lambda: world.ops.attempt(f"{line} 'allow ops user on ring{next(rules)}'").returncode == 0, f"a commit at node {number}")

        for what, cut, serving in rows:
            with self.subTest(what):
                for relay in relays.values():
                    relay.is_open.set()
                for number in range(1, voters + 1):
                    commits(number)
                until(lambda: world.ops.attempt("conclave cluster transfer-leader kms1").returncode == 0, "kms1 to lead")
                for call in calls(cut):
                    relays[call].is_open.clear()
                begun = time.monotonic()
                for number in numbers(serving):
                    commits(number)
                print(f"\n{time.monotonic() - begun:4.1f} s: {what}", end=" ", file=sys.stderr)
