"""Sends each use of a key to the nearest cluster, and to another if that one cannot serve it."""

import threading
from collections.abc import Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass, replace
from math import inf
from time import monotonic

from google.protobuf.message import Message

from conclave import v1
from conclave._caller import Answer, Caller, with_request_id
from conclave._limits import NEAREST_KNOWN_FOR_S
from conclave._services import AccessService
from conclave.errors import CallError, ConclaveError, LoginError, Unavailable

HOME = 0
USES = "/conclave.v1.CryptoService/"
# A region lacks keys that are not shared, and for a moment those that are new.
ONLY_AT_HOME = {"ASK_HOME", "DATA_KEY_NOT_FOUND", "KEY_NOT_FOUND", "VERSION_NOT_FOUND"}


class Clusters:
    """A home and its regions, in this order. Knows which of them answers first."""

    def __init__(self, callers: Sequence[Caller]) -> None:
        self.callers = tuple(Caller(it.pool, it.identity, it.deadline_s) for it in callers)
        self.nearest = HOME
        self._lock = threading.Lock()
        self._first_race: Future[None] | None = None
        self._race_at = -inf

    def order(self, race_s: float) -> list[int]:
        """The nearest cluster, then home, then the rest. Only a call starts a race, so an idle client sends nothing."""
        with self._lock:
            if self._first_race is None:
                self._first_race = self._start_race(race_s)
            elif monotonic() >= self._race_at:
                self._start_race(race_s)
        wait([self._first_race], race_s)
        nearest = self.nearest
        return sorted(range(len(self.callers)), key=lambda place: place != nearest)

    def _start_race(self, race_s: float) -> Future[None]:
        """The race is over at the first answer, or when all clusters have failed."""
        self._race_at = monotonic() + NEAREST_KNOWN_FOR_S
        race: Future[None] = Future()
        running = set(range(len(self.callers)))

        def run(place: int) -> None:
            answer = None
            with suppress(ConclaveError):
                # A region without a lease refuses this call.
                answer = AccessService(replace(self.callers[place], deadline_s=race_s)).who_am_i(v1.WhoAmIRequest())
            with self._lock:
                running.remove(place)
                if race.done():
                    return
                if answer is not None:
                    self.nearest = place
                if answer is not None or not running:
                    race.set_result(None)

        for place in range(len(self.callers)):
            threading.Thread(target=run, args=[place], name="conclave-race", daemon=True).start()
        return race


@dataclass(frozen=True)
class RegionalCaller(Caller):
    """Calls home, except for uses."""

    clusters: Clusters

    def call(self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]) -> Answer:
        if not path.startswith(USES):
            return super().call(path, request, request_type, answer_type)
        end = monotonic() + self.deadline_s
        request = with_request_id(request, request_type)
        order = self.clusters.order(self.deadline_s / 4)
        failures: dict[int, ConclaveError] = {}
        for place in order:
            # Each cluster but the last gets half of the time that is left.
            time_s = (end - monotonic()) / (1 if place == order[-1] else 2)
            caller = replace(self.clusters.callers[place], deadline_s=time_s)
            try:
                answer = caller.call(path, request, request_type, answer_type)
            except (Unavailable, LoginError) as error:
                failures[place] = error
                continue
            except CallError as error:
                if place != HOME and error.reason in ONLY_AT_HOME:
                    continue
                self._move(order[0] in failures, place)
                raise
            if place == HOME or not _lacks_item(answer):
                self._move(order[0] in failures, place)
                return answer
        # Only home can say that a key does not exist, or that a write may have taken effect.
        raise failures[HOME]

    def close(self) -> None:
        for caller in self.clusters.callers:
            caller.close()

    def _move(self, nearest_has_failed: bool, place: int) -> None:
        if nearest_has_failed:
            self.clusters.nearest = place


def _lacks_item(answer: Message) -> bool:
    """A batch succeeds as a call, even if the region could serve none of its items."""
    reasons = {it.error.reason for it in getattr(answer, "results", ())}
    return "LEASE_ENDED" in reasons or not reasons.isdisjoint(ONLY_AT_HOME)
