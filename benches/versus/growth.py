"""What many audit records and many keys cost."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from statistics import median

from load import Shape
from machine import rss_mib
from systems import Bench, tell

# With more callers, an entry of the log holds more, and the cluster grows sooner.
MANY_USES, MANY_KEYS = Shape(callers=512), Shape(operation="create-key", callers=256)
CHUNK_SECONDS = 30


def _bytes_below(folder: Path) -> int:
    """Counts a file with several names once, because a snapshot consists of hard links."""
    sizes = {}
    for file in folder.rglob("*"):
        # The node removes files meanwhile.
        with suppress(FileNotFoundError):
            found = file.stat()
            sizes[found.st_ino] = found.st_size
    return sum(sizes.values())


def _restart_seconds(bench: Bench) -> float:
    follower = bench.conclave.nodes()[-1].id
    bench.conclave.command(f"term {follower}")
    begun = time.monotonic()
    bench.conclave.command(f"start {follower}")
    seconds = time.monotonic() - begun
    bench.conclave.command(f"unseal {follower}")
    return seconds


def growth(bench: Bench, records: int, keys: int) -> None:
    """Measures one cluster when it is new, with the records, and with the keys too."""
    conclave = bench.conclave

    def grow(shape: Shape, count: int) -> None:
        while count > 0:
            count -= conclave.answer(shape, count, CHUNK_SECONDS).checked("Conclave").requests
            tell(f"{max(count, 0):,} left")

    def row(what: str) -> None:
        disk = max(_bytes_below(it / "data" / "state") for it in conclave.node_dirs())
        memory = max(map(rss_mib, conclave.pids()))
        rate = median(conclave.put_load(Shape(), bench.seconds, 1).items_per_second for _ in range(bench.rounds))
        start = _restart_seconds(bench)
        print(f"| {what} | {rate:,.0f} | {disk / 1e6:,.0f} MB | {memory:,.0f} MiB | {start:.1f} s |", flush=True)

    print("| cluster | encryptions a second | a node's state on disk | its memory | a follower's start |")
    print("|---|---|---|---|---|")
    row("new")
    grow(MANY_USES, records)
    row(f"with {records:,} more audit records")
    grow(MANY_KEYS, keys)
    row(f"and with {keys:,} keys")
