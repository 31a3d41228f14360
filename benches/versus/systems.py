"""What each scenario is given."""

from __future__ import annotations

import sys
import time
from dataclasses import dataclass
from pathlib import Path

from conclave import Conclave
from processes import Children

BEGUN = time.monotonic()


def tell(text: str) -> None:
    """A line of progress."""
    print(f"[{time.monotonic() - BEGUN:4.0f} s] {text}", file=sys.stderr, flush=True)


@dataclass(frozen=True)
class Bench:
    """A new cluster of Conclave, and how long to measure."""

    conclave: Conclave
    children: Children
    rounds: int
    seconds: int
    bao: Path | None
