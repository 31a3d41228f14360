"""Compares the rate of encryptions with an HSM key with the rate of bare HMACs, on the same slow token and with as many sessions."""

import argparse
import ctypes
import json
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Failed, run

from chaos.e2e.hsm.cluster import Cluster
from chaos.e2e.hsm.pkcs11 import Module, mechanism
from chaos.e2e.hsm.tokens import Imitation

GENERIC_SECRET_KEY_GEN, SHA256_HMAC, SIGN, VALUE_LEN = 0x350, 0x251, 0x108, 0x161


def bare_rate(token: Imitation, sessions: int, seconds: float, asks_length: bool) -> float:
    """One thread for each session. Python does not hold its lock during a call."""
    with Module(token) as module:
        key = module.generate(GENERIC_SECRET_KEY_GEN, {VALUE_LEN: 32, SIGN: True})

        def work(session: int) -> float:
            hmac, message, tag, length = mechanism(SHA256_HMAC), bytes(32), ctypes.create_string_buffer(32), ctypes.c_ulong(32)
            began, done = time.monotonic(), 0
            while (took := time.monotonic() - began) < seconds:
                module.call("SignInit", session, hmac, key)
                for buffer in (None, tag) if asks_length else (tag,):
                    module.call("Sign", session, message, len(message), buffer, ctypes.byref(length))
                done += 1
            return done / took

        with ThreadPoolExecutor(sessions) as pool:
            return sum(pool.map(work, [module.open_session() for _ in range(sessions)]))


def node_rate(folder: Path, token: Imitation, options: argparse.Namespace) -> float:
    with Cluster(folder, [token], f"sessions = {options.sessions}") as cluster:
        cluster.start()
        cluster.hold_ceremony()
        line = f"load --protection hsm --callers {options.callers} --seconds {options.seconds} --json"
        report = json.loads(run(line, folder=folder, variables=cluster.variables()).stdout)
        if report["failed"]:
            raise Failed(f"requests have failed: {report['errors']}")
        print(f"the machine was {report['machine_busy_percent']:.0f} % busy during the node's run")
        return float(report["requests_per_second"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--sessions", type=int, default=4, help="hsm.sessions, and the threads of the bare runs")
    parser.add_argument("--latency-us", type=int, default=2000, help="of each call of the module")
    parser.add_argument("--callers", type=int, default=64, help="requests under way at once")
    parser.add_argument("--seconds", type=float, default=10, help="of each of the three runs")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, Imitation(Path(folder, "token"), None, f"latency-us {options.latency_us}") as token:
        node = node_rate(Path(folder, "cluster"), token, options)
        print(f"{options.sessions} sessions, {options.latency_us} µs for each call, {options.callers} callers")
        print(f"{'node, encrypt with an HSM key':44}{node:6.0f}/s")
        for name, asks_length in [("bare HMAC, asks for the length (3 calls)", True), ("bare HMAC, knows the length (2 calls)", False)]:
            bare = bare_rate(token, options.sessions, options.seconds, asks_length)
            print(f"{name:44}{bare:6.0f}/s   node / bare = {node / bare:.2f}")


if __name__ == "__main__":
    main()
