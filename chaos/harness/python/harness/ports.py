"""Ports that no other test can take, not even while their server is stopped."""

import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from .programs import Failed

# Below the ports of the Rust tests, and below those that Linux chooses by itself.
PORTS = range(10_000, 16_400)
RESERVED: list[ExitStack] = []


def free_port(*offsets: int) -> int:
    """Reserves a port, and the ports at these offsets from it, until this process ends.

    A socket that does not listen holds each port. It binds without SO_REUSEADDR, so a second reservation fails. It then sets the option,
    so a server that also sets it, as nearly all do, can listen there.
    """
    for port in random.SystemRandom().sample(PORTS, 1_000):
        with suppress(OSError), ExitStack() as holders:
            for offset in {0, *offsets}:
                holder = holders.enter_context(socket.socket())
                holder.bind(("127.0.0.1", port + offset))
                holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            RESERVED.append(holders.pop_all())
            return port
    raise Failed(f"cannot reserve a port in {PORTS}")


@contextmanager
def temporary_ports() -> Iterator[None]:
    """Frees the ports that are reserved inside. Each takes a descriptor, which a test with a hundred clusters runs out of."""
    earlier = len(RESERVED)
    try:
        yield
    finally:
        while len(RESERVED) > earlier:
            RESERVED.pop().close()


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)


def listens(address: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(split(address)) == 0
