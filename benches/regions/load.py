"""Programs that use and change keys in the background, repeat what has failed, and count what they meet."""

import re
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle
from typing import Self, TypeVar

from harness import Failed, until
from programs import DEADLINE_S, MESSAGE, Ciphertext, Failure, Program

T = TypeVar("T")
# Between two attempts, and between two rounds of a program.
PAUSE_S = 0.1


class Lost(Exception):
    """No retry has covered a failure."""


@dataclass
class Tally:
    """Of uses, or of changes. A call is `lost` if its failure is not transient, or lasts for `DEADLINE_S`."""

    calls: int = 0
    repeated: int = 0
    lost: int = 0
    longest_s: float = 0
    failures: Counter[str] = field(default_factory=Counter)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def __str__(self) -> str:
        counts = f"{self.calls}, of which {self.repeated + self.lost} failed at first and {self.lost} for good"
        return "\n".join([f"{counts}; the longest took {self.longest_s:.2f} s", *(f"      {n} of {it}" for it, n in self.failures.items())])

    def call(self, program: Program, attempt: Callable[[], T]) -> T:
        """Raises `Lost`."""
        began, failure = time.monotonic(), None
        while failure is None or (failure.is_transient and time.monotonic() < began + DEADLINE_S):
            time.sleep(PAUSE_S if failure else 0)
            try:
                answer = attempt()
            except Failure as error:
                failure = error
            else:
                self._count(program, began, failure, is_lost=False)
                return answer
        self._count(program, began, failure, is_lost=True)
        raise Lost

    def _count(self, program: Program, began: float, failure: Failure | None, *, is_lost: bool) -> None:
        with self._lock:
            self.calls += 1
            self.longest_s = max(self.longest_s, time.monotonic() - began)
            if failure:
                self.lost += is_lost
                self.repeated += not is_lost
                without_ids = re.sub(r"[0-9a-f-]{16,}|\d+ m?s\b", "…", str(failure))
                self.failures[f"{'LOST ' * is_lost}{program}: {without_ids}"] += 1


class Load:
    """`with` runs each program in a thread. It adds all that they encrypt to `ciphertexts`."""

    def __init__(self, ciphertexts: list[Ciphertext]) -> None:
        self.uses, self.changes, self._ciphertexts = Tally(), Tally(), ciphertexts
        self._rounds: list[Callable[[], None]] = []
        self._done: Counter[int] = Counter()
        self._threads: list[Future[None]] = []
        self._ends = threading.Event()

    def add_user(self, program: Program, keys: list[str]) -> None:
        turns = cycle(keys)
        self._rounds.append(lambda: self._use(program, next(turns)))

    def add_changer(self, program: Program) -> None:
        self._rounds.append(partial(self._change, program))

    def __enter__(self) -> Self:
        self._pool = ThreadPoolExecutor(len(self._rounds) or 1)
        self._threads = [self._pool.submit(self._repeat, it) for it in range(len(self._rounds))]
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._pool.shutdown()
        for it in self._threads:
            it.result()

    def go_on(self) -> None:
        """Waits until each program has begun and ended a round."""
        goals = [self._done[it] + 2 for it in range(len(self._rounds))]
        until(lambda: any(it.done() for it in self._threads) or all(self._done[it] >= goal for it, goal in enumerate(goals)))

    def _repeat(self, number: int) -> None:
        while not self._ends.wait(PAUSE_S):
            with suppress(Lost):
                self._rounds[number]()
            self._done[number] += 1

    def _use(self, program: Program, key: str) -> None:
        ciphertext = self.uses.call(program, partial(program.encrypt, key))
        self._ciphertexts.append(ciphertext)
        if self.uses.call(program, partial(program.decrypt, ciphertext)) != MESSAGE:
            raise Failed(f"{program} has got a wrong plaintext")

    def _change(self, program: Program) -> None:
        """A program expects its new key at its one address at once."""
        key = self.changes.call(program, partial(program.create, secrets.token_hex(16)))
        self._use(program, key)
        self.changes.call(program, partial(program.retire, key))
