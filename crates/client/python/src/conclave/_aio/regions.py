"""Sends each use of a key to the nearest cluster, and reads and changes to the first. Both go on to the others."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from enum import IntEnum
from time import monotonic

from google.protobuf.message import Message

from conclave import v1
from conclave._batches import Use
from conclave._clusters import FIRST, Clusters
from conclave._limits import ATTEMPTS_MAX
from conclave._retry import ClusterTurn, pause_s
from conclave._routes import Kind, Route, route_of
from conclave.errors import CallError, ConclaveError, LoginError, NotFound, Unavailable

from . import driver, services
from .caller import USES, Answer, with_request_id
from .sharing import SharingCaller


class Lack(IntEnum):
    """Why another cluster may serve a use."""

    NOTHING = 0
    RULE = 1  # The other site of a pair has no rules for a keyring that is not shared.
    KEY = 2  # A region lacks keys that are not shared, and for a moment those that are new.
    SERVICE = 3  # The cluster is down, has no lease, or is not home.


LACKS = {
    "PERMISSION_DENIED": Lack.RULE,
    "DATA_KEY_NOT_FOUND": Lack.KEY,
    "KEY_NOT_FOUND": Lack.KEY,
    "VERSION_NOT_FOUND": Lack.KEY,
    "ASK_HOME": Lack.SERVICE,
    "LEASE_ENDED": Lack.SERVICE,
}


@dataclass(frozen=True)
class RegionalCaller(SharingCaller):
    callers: tuple[SharingCaller, ...]
    clusters: Clusters

    @classmethod
    def of(cls, home: SharingCaller, *regions: SharingCaller) -> "RegionalCaller":
        callers = tuple(SharingCaller(it.pool, it.identity, it.deadline_s) for it in (home, *regions))
        clusters = Clusters([(it.pool, it.identity) for it in callers])
        return cls(home.pool, home.identity, home.deadline_s, callers, clusters)

    async def call(self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]) -> Answer:
        request = with_request_id(request, request_type)
        if route := route_of(path, request):
            return await self._follow(route, lambda caller: caller.call(path, request, request_type, answer_type))
        if path.startswith(USES):
            return await self._try_clusters(lambda caller: caller.call(path, request, request_type, answer_type))
        return await super().call(path, request, request_type, answer_type)

    async def use(self, use: Use[Answer]) -> Answer:
        """Each cluster has its own batches, so a use that needs home takes no other use there."""
        return await self._try_clusters(lambda caller: caller.use(use))

    def without_regions(self) -> SharingCaller:
        return replace(self.callers[FIRST], deadline_s=self.deadline_s)

    def close(self) -> None:
        for caller in self.callers:
            caller.close()

    async def _try_clusters(self, ask: Callable[[SharingCaller], Awaitable[Answer]]) -> Answer:
        end, race_s = monotonic() + self.deadline_s, self.deadline_s / 4
        await driver.wait(self.clusters.first_race(race_s), race_s)
        order, has_moved = self.clusters.order(), False
        refusals: dict[int, Answer | ConclaveError] = {}
        for place in order:
            # Each cluster but the last gets half of the time that is left.
            time_s = (end - monotonic()) / (1 if place == order[-1] else 2)
            outcome: Answer | ConclaveError
            try:
                outcome = await ask(replace(self.callers[place], deadline_s=time_s))
            except (CallError, LoginError) as error:
                outcome = error
            lack = _lack_of(outcome)
            # After a switchover, the first cluster may lack a key that this client has just made.
            if not lack or (place == FIRST and lack != Lack.SERVICE and self.clusters.stand_in() is None):
                if has_moved:
                    self.clusters.nearest = place
                return _result(outcome)
            has_moved |= place == order[0] and isinstance(outcome, (Unavailable, LoginError))
            refusals.setdefault(_weight(place, lack), outcome)
        return _result(refusals[max(refusals)])

    async def _follow(self, route: Route, ask: Callable[[SharingCaller], Awaitable[Answer]]) -> Answer:
        """Goes round the clusters until one answers, because a switchover has a moment without a home."""
        end, is_read = monotonic() + self.deadline_s, route.kind == Kind.READ
        stand_in = self.clusters.stand_in() if is_read or route.is_by_id else None
        failures: list[ConclaveError] = []
        for rounds in range(ATTEMPTS_MAX):
            for place in self.clusters.order_from(stand_in or FIRST):
                caller, turn = self.callers[place], ClusterTurn(rounds)
                is_unproved = place != FIRST and all(it.reason != "ASK_HOME" for it in failures)
                probe = replace(caller, deadline_s=(end - monotonic()) / 2, turn=ClusterTurn(rounds))
                if is_unproved and not await _may_stand_in(probe, route):
                    continue
                time_s = (end - monotonic()) / (2 if is_read else 1)
                outcome: Answer | ConclaveError
                try:
                    outcome = await ask(replace(caller, deadline_s=time_s, turn=turn))
                except (CallError, LoginError) as error:
                    if turn.is_open and not is_read:
                        raise
                    if _is_for_another(error) or (is_unproved and route.is_by_id and isinstance(error, NotFound)):
                        failures += [error] if place == FIRST else []
                        continue
                    outcome = error
                self.clusters.note_answer(place, stand_in)
                return _result(outcome)
            time_s = pause_s(rounds + 1)
            if monotonic() + time_s >= end:
                break
            await driver.sleep(time_s)
        raise failures[0]


async def _may_stand_in(caller: SharingCaller, route: Route) -> bool:
    """A cluster that lacks the keyring would list nothing, or create a second keyring of this name."""
    if route.keyring is None:
        return route.is_by_id
    request = v1.ListKeysRequest(prefix=f"{route.keyring}/", page_size=1, without_versions=True)
    try:
        return bool((await services.KeyService(caller).list_keys(request)).keys)
    except ConclaveError:
        return False


def _is_for_another(error: ConclaveError) -> bool:
    """A read that waits for a region asks for an acknowledgement, and only home can give that."""
    return error.reason != "REGIONS_PENDING" and (_lack_of(error) == Lack.SERVICE or error.reason == "OVERLOADED")


def _lack_of(outcome: Message | ConclaveError) -> Lack:
    if isinstance(outcome, (Unavailable, LoginError)):
        return Lack.SERVICE
    if isinstance(outcome, ConclaveError):
        return LACKS.get(outcome.reason, Lack.NOTHING)
    # A batch succeeds as a call, even if the cluster could serve none of its items.
    items = getattr(outcome, "results", ())
    return max((LACKS.get(it.error.reason, Lack.NOTHING) for it in items), default=Lack.NOTHING)


def _weight(place: int, lack: Lack) -> int:
    """If no cluster serves a use, the heaviest refusal counts. Only the first can say that a key does not exist."""
    if place == FIRST:
        return 1 if lack == Lack.SERVICE else 3
    return 2 if lack == Lack.RULE else 0


def _result(outcome: Answer | ConclaveError) -> Answer:
    if isinstance(outcome, ConclaveError):
        raise outcome
    return outcome
