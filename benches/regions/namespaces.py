"""Network namespaces, which a run makes and removes. Their devices and addresses exist nowhere else."""

import ctypes
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import BinaryIO

CLONE_NEWNET = 0x40000000


class Namespace:
    """Has only its loopback, until `join` adds a veth pair."""

    def __init__(self, stack: ExitStack, name: str) -> None:
        # chaos/campaigns/faults uses the same form, and removes such namespaces if their process was killed.
        self._name = f"conclave-{os.getpid()}-{name}"
        self._path = Path("/run/netns", self._name)
        stack.callback(self._remove)
        _ip(f"netns add {self._name}")
        _ip(f"-n {self._name} link set lo up")

    def join(self, other: "Namespace", number: int) -> str:
        """Connects the two namespaces, and returns the address of this end."""
        _ip(f"-n {self._name} link add link{number} type veth peer name link{number} netns {other._name}")
        for end, name in enumerate((self._name, other._name), 1):
            _ip(f"-n {name} addr add 10.232.{number}.{end}/30 dev link{number}")
            _ip(f"-n {name} link set link{number} up")
        return f"10.232.{number}.1"

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Moves the calling thread. The sockets, threads and processes that it makes meanwhile stay in the namespace."""
        with Path("/proc/thread-self/ns/net").open("rb") as outside, self._path.open("rb") as inside:
            try:
                _setns(inside)
                yield
            finally:
                _setns(outside)

    def _remove(self) -> None:
        if self._path.exists():
            _ip(f"netns del {self._name}")


def _setns(namespace: BinaryIO) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


def _ip(words: str) -> None:
    if subprocess.call(["ip", *words.split()]):
        sys.exit(f"`ip {words}` has failed: the benchmark needs a machine where root may make network namespaces and veth pairs")
