"""Finds out which cluster is nearest, for `RegionalCaller`."""

import threading
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from math import inf
from time import monotonic

from conclave import v1
from conclave._blocking.caller import Caller
from conclave._blocking.services import AccessService
from conclave._identity import Identity
from conclave._limits import NEAREST_KNOWN_FOR_S
from conclave._pool import Pool
from conclave.errors import ConclaveError

# Home, until a switchover or a takeover. Its keyrings that are not shared never move.
FIRST = 0


class Clusters:
    """A home and its regions, in this order. Knows which of them answers first."""

    def __init__(self, clusters: Sequence[tuple[Pool, Identity]]) -> None:
        self._clusters = clusters
        self.nearest = FIRST
        # The cluster that has answered the last read or change in place of the first, and since when.
        self._stand_in = FIRST, -inf
        self._lock = threading.Lock()
        self._first_race: Future[None] | None = None
        self._race_at = -inf

    def first_race(self, race_s: float) -> Future[None]:
        """Starts a race if one is due. Only a call does this, so an idle client sends nothing."""
        with self._lock:
            if self._first_race is None:
                self._first_race = self._start_race(race_s)
            elif monotonic() >= self._race_at:
                self._start_race(race_s)
            return self._first_race

    def order(self) -> list[int]:
        return self.order_from(self.nearest)

    def order_from(self, start: int) -> list[int]:
        """All places: `start`, and then the others in their order."""
        return sorted(range(len(self._clusters)), key=lambda place: place != start)

    def stand_in(self) -> int | None:
        """Reads begin there. So they see this client's changes, and do not wait for a first cluster that is down."""
        place, since = self._stand_in
        return place if place != FIRST and monotonic() - since < NEAREST_KNOWN_FOR_S else None

    def note_answer(self, place: int, start: int | None) -> None:
        """A call that began at the stand-in does not renew it, so the first cluster gets another chance."""
        if place != start:
            self._stand_in = place, monotonic()

    def _start_race(self, race_s: float) -> Future[None]:
        """The race is over at the first answer, or when all clusters have failed."""
        self._race_at = monotonic() + NEAREST_KNOWN_FOR_S
        race: Future[None] = Future()
        running = set(range(len(self._clusters)))

        def run(place: int) -> None:
            answer = None
            with suppress(ConclaveError):
                # A region without a lease refuses this call.
                answer = AccessService(Caller(*self._clusters[place], race_s)).who_am_i(v1.WhoAmIRequest())
            with self._lock:
                running.remove(place)
                if race.done():
                    return
                if answer is not None:
                    self.nearest = place
                if answer is not None or not running:
                    race.set_result(None)

        for place in range(len(self._clusters)):
            threading.Thread(target=run, args=[place], name="conclave-race", daemon=True).start()
        return race
