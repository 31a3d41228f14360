"""Load over HTTP, in the same way for each server: `wrk` in a closed loop, and `replay` in an open one."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

import wrk
from load import Outcome
from machine import Meter
from processes import Children, Unmeasured, read_line

START_SECONDS_MAX = 30
SPARE_SECONDS = 60


def closed_loop(
    children: Children,
    address: str,
    pids: Sequence[int],
    request: Callable[[], wrk.Request],
    callers: int,
    seconds: tuple[int, int],
    items: int = 1,
) -> Outcome:
    """`seconds` are those of the warm-up, and those that count. Each request has `items` items."""
    warmup, counted = seconds
    if warmup:
        wrk.run(children, f"https://{address}", request(), callers, warmup)
    asked, meter = request(), Meter(pids)
    seen = wrk.run(children, f"https://{address}", asked, callers, counted)
    usage = meter.end()
    return Outcome(
        items_per_second=(seen.requests - seen.failed) * items / seen.seconds,
        p50_ms=seen.p50_ms,
        p99_ms=seen.p99_ms,
        server_cpu_us=1e6 * usage.servers_seconds / max(seen.requests, 1),
        others_percent=usage.others_percent,
        requests=seen.requests,
        failed=seen.failed,
    )


def open_loop(
    children: Children, binaries: Path, server: tuple[str, Path], requests: Path, rate: float, seconds: int
) -> float:
    """The p99 in milliseconds. `server` is an address, and the authority of its certificate."""
    address, ca = server
    command: list[str | Path] = [binaries / "replay", address, requests, "--ca", ca]
    command += ["--rate", str(round(rate)), "--seconds", str(seconds)]
    return float(json.loads(children.run(command, timeout_seconds=seconds + SPARE_SECONDS))["p99"])


def bare(children: Children, binaries: Path, requests: Path, callers: int, seconds: int) -> Outcome:
    """The limit: a server that does nothing but HTTP and TLS."""
    server = children.start([binaries / "bare"], stdout=subprocess.PIPE)
    try:
        address = read_line(server, bytearray(), START_SECONDS_MAX)
        if address is None:
            raise Unmeasured("`bare` did not start")
        request = wrk.Request("/", "", {}, replay=requests)
        return closed_loop(children, address.strip(), [server.pid], lambda: request, callers, (1, seconds))
    finally:
        children.stop([server])
