"""Cuts three nodes under load off from their HSMs, and measures how soon they serve when the HSMs are back. Nobody unseals."""

import argparse
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from harness import PROGRAMS, Failed, until

from chaos.e2e.hsm.cluster import Cluster, Node
from chaos.e2e.hsm.tokens import Remote, SoftHsm

KEY = "bench/load"


def serves(node: Node, ciphertext: bytes) -> bool:
    """A cached SOFTWARE key needs no HSM, but random bytes do."""
    return node.attempt("random 16", timeout="1s").returncode == 0 and node.opens(ciphertext, timeout="1s")


def outage(cluster: Cluster, tokens: Sequence[SoftHsm], ciphertext: bytes, seconds: float) -> tuple[float, float]:
    """The seconds from the return of the HSMs until one node serves, and until all nodes do."""
    for token in tokens:
        token.cut()
    time.sleep(seconds)
    if any(serves(node, ciphertext) for node in cluster.nodes):
        raise Failed("a node serves without its HSM, so this measures nothing")
    began = time.monotonic()
    for token in tokens:
        token.restore()
    back: dict[str, float] = {}

    def all_are_back() -> bool:
        for node in cluster.nodes:
            if node.name not in back and serves(node, ciphertext):
                back[node.name] = time.monotonic() - began
        return len(back) == len(cluster.nodes)

    until(all_are_back, "all nodes serve")
    return min(back.values()), max(back.values())


def measure(folder: Path, stack: ExitStack, options: argparse.Namespace) -> None:
    kind, protection = (SoftHsm, "hsm") if options.hsm_keys else (Remote, "software")
    tokens = [stack.enter_context(kind(folder / f"token{number}")) for number in range(3)]
    cluster = stack.enter_context(Cluster(folder / "cluster", tokens, has_tls_keys_in_hsm=options.tls_key))
    cluster.start()
    cluster.hold_ceremony()
    cluster(f"key create {KEY} --protection {protection}")
    ciphertext = cluster.nodes[0].encrypt(KEY)
    command = (
        f"load --key {KEY} --protection {protection} --rate {options.rate} --seconds {options.times * (options.seconds + 150)}".split()
    )
    load = stack.enter_context(subprocess.Popen(command, executable=PROGRAMS / "load", cwd=cluster.folder, env=cluster.variables()))
    stack.callback(load.kill)

    print("outage   one node serves   all nodes serve   all unsealed")
    slowest = 0.0
    for number in range(1, options.times + 1):
        time.sleep(options.pause)
        first, last = outage(cluster, tokens, ciphertext, options.seconds)
        if load.poll() is not None:
            raise Failed("the load has ended")
        unsealed = all(node.state() == "unsealed" for node in cluster.nodes)
        print(f"{number:6}   {first:13.2f} s   {last:13.2f} s   {'yes' if unsealed else 'NO':>12}", flush=True)
        slowest = max(slowest, last)
    print(f"after each of {options.times} outages of {options.seconds:g} s, all nodes served within {slowest:.2f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--seconds", type=float, default=30, help="of each outage")
    parser.add_argument("--times", type=int, default=20, help="how many outages")
    parser.add_argument("--pause", type=float, default=3, help="seconds of load before each outage")
    parser.add_argument("--rate", type=int, default=200, help="encryptions a second")
    parser.add_argument("--tls-key", action="store_true", help="keep the nodes' TLS keys in the HSMs")
    parser.add_argument("--hsm-keys", action="store_true", help="p11-kit allows no HSM keys: move SoftHSM's folder away instead")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        measure(Path(folder), stack, options)


if __name__ == "__main__":
    main()
