"""What the three nodes together spend on a commit, a use and a row. Noise moves the times, but hardly the counts."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from statistics import median

from machine import Usage
from processes import Unmeasured, need, tail
from shapes import Server
from systems import Bench
from transit import TENANTS, Work


def _spent(bench: Bench, server: Server, work: Work) -> tuple[float, float, float]:
    """For each request: the CPU time and the wake-ups of all nodes, and the bytes that a follower writes."""
    pids, rounds = bench.conclave.pids(), []
    for _ in range(bench.rounds):
        before = [Usage.of(pid) for pid in pids]
        requests = server.load(work, bench.seconds).requests
        used = [Usage.of(pid) - earlier for pid, earlier in zip(pids, before, strict=True)]
        sums = sum(it.cpu_us for it in used), sum(it.wake_ups for it in used), used[-1].bytes_written
        rounds.append([it / requests for it in sums])
    cpu_us, wake_ups, written = map(median, zip(*rounds, strict=True))
    return cpu_us, wake_ups, written


def _system_calls(bench: Bench, server: Server, work: Work) -> float:
    """Has a load of its own, because counting slows the nodes. The idle second at its end adds few calls."""
    counts, pids = bench.children.scratch / "system-calls", ",".join(map(str, bench.conclave.pids()))
    command = [need("perf", "linux-perf"), "stat", "-x,", f"-o{counts}", "-e", "raw_syscalls:sys_enter", "-p", pids]
    with ThreadPoolExecutor() as pool:
        counting = pool.submit(bench.children.run, [*command, "sleep", str(bench.seconds + 1)], bench.seconds + 60)
        requests = server.load(work, bench.seconds).requests
        counting.result()
    found = re.search(r"^(\d+),", counts.read_text(), re.MULTILINE)
    if not found:
        raise Unmeasured(f"perf has counted no system calls, so run this as root: {tail(counts.read_text())}")
    return int(found.group(1)) / requests


def costs(bench: Bench) -> None:
    """Prints a table."""
    server = Server.of(bench.conclave, bench.children)
    lone, many, rows = (server.work[it] for it in ("1-caller", "64-callers", "contexts-encrypt"))
    path, body = rows.requests[0]
    assert body is not None
    one_row = replace(rows, requests=[(path, {"batch_input": body["batch_input"][:1]})])
    # The long loads come last, because they leave work for the background.
    system_calls = _system_calls(bench, server, lone)
    commit_us, wake_ups, _ = _spent(bench, server, lone)
    use_us, *_ = _spent(bench, server, many)
    (long_us, _, written), (short_us, *_) = (_spent(bench, server, it) for it in (rows, one_row))
    print("| what | cost |\n|---|---|")
    print(f"| a commit of a single caller | {commit_us:,.0f} µs of CPU |")
    print(f"| one use among those of {many.callers} callers | {use_us:.0f} µs |")
    print(f"| one more row with its own context | {(long_us - short_us) / (TENANTS - 1):.1f} µs |")
    print(f"| bytes that a node writes for such a row | {written / TENANTS:.0f} |")
    print(f"| wake-ups for a single caller's commit | {wake_ups:.1f} |")
    print(f"| system calls for it | {system_calls:.1f} |")
