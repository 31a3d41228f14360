"""How long clients wait when nodes go and come back. The program `cluster` does each trial."""

from __future__ import annotations

from statistics import median

from processes import Unmeasured
from systems import Bench

KEYS = 15_000


def _row(what: str, waited_ms: list[float]) -> None:
    print(f"| {what} | {median(waited_ms):,.0f} ms | {max(waited_ms):,.0f} ms |", flush=True)


def failures(bench: Bench) -> None:
    """One client uses a key, and one creates keys. The one that waits longer counts."""
    conclave, trials = bench.conclave, range(bench.rounds)

    def longer(command: str, figure: str) -> float:
        trial = conclave.command(command)
        waited = [trial[client][figure] for client in ("use", "write")]
        if None in waited:
            raise Unmeasured(f"after the trial, one client was not served: {trial}")
        return float(max(waited))

    conclave.create_keys(KEYS)
    print("| what | median | worst |\n|---|---|---|")
    _row("the leader is killed: until the first good answer", [longer("failover", "first_answer_ms") for _ in trials])
    _row("the leader is stopped in order: the longest gap", [longer("handover", "longest_gap_ms") for _ in trials])
    starts = [conclave.command("cold-start")["first_write_ms"] for _ in trials]
    _row(f"three nodes with {KEYS:,} keys start and are unsealed: until the first write", starts)
