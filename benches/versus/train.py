#!/usr/bin/env python3
"""Puts three nodes to work, so that an instrumented `conclaved` records where it spends its time.

The optimiser makes code small that never ran here. So the work has more than the benchmark's loads.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from binaries import PROGRAMS, conclave_binaries
from conclave import Conclave
from interrupts import raise_on_signals
from load import Shape
from processes import Children, Unmeasured
from shapes import Server

SECONDS = 2
MIXED = Shape(operation="mixed", connections=16)
SHAPES = (
    MIXED,
    replace(MIXED, door="vault"),
    replace(MIXED, unary=True),
    replace(MIXED, callers=1),
    replace(MIXED, through="follower"),
    Shape(door="aws"),
    Shape(batch=100, callers=16),
    Shape(operation="decrypt", batch=100, callers=16),
    Shape(payload_bytes=4096),
    Shape(protection="hsm"),
    Shape(operation="create-key"),
)


def train(node: Path, tools: Path, children: Children) -> None:
    """`tools` has the other programs. A node writes its counts only if it ends by itself, so none is killed."""
    binaries = children.scratch / "programs"
    binaries.mkdir()
    for name in PROGRAMS:
        (binaries / name).symlink_to(node if name == "conclaved" else tools / name)
    cluster = Conclave(binaries, children)
    for shape in SHAPES:
        cluster.put_load(shape, SECONDS, warmup_seconds=0)
    server = Server.of(cluster, children)
    for work in server.work.values():
        server.load(work, 1)
    cluster.command("handover")
    cluster.command("term all")


def main() -> None:
    """Ends with a message if the work fails."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("node", type=Path, help="the instrumented conclaved")
    parser.add_argument("tools", type=Path, help="the directory with the programs of `make programs`")
    given = parser.parse_args()
    raise_on_signals()
    children = Children(Path(tempfile.mkdtemp(prefix="conclave-train-")))
    try:
        train(given.node.resolve(), conclave_binaries(given.tools), children)
    except Unmeasured as why:
        sys.exit(f"train: {why}")
    finally:
        children.clean_up()


if __name__ == "__main__":
    main()
