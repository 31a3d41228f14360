"""Makes a call, no matter which node answers. The generated services send all their calls through `Caller`."""

import os
from collections.abc import AsyncGenerator, Awaitable, Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, TypeVar, cast

import grpc
from google.protobuf.message import Message

from conclave._identity import Identity, Tls
from conclave._limits import (
    ATTEMPT_MAX_S,
    ATTEMPTS_MAX,
    BALANCER_CONNECTIONS_MAX,
    CONNECT_LATE_S,
    LOGINS_APART_S,
    REQUEST_ID_BYTES,
)
from conclave._pool import Connection, Headers, Pool, resolve
from conclave._retry import NEEDS_OTHER_NODE, OUT_OF_SERVICE, ClusterTurn, Failure, Verdict, most_telling, pause_s
from conclave._routes import declared_route
from conclave._threads import start
from conclave.errors import ConclaveError, ConfigError, LoginError

from . import driver

Answer = TypeVar("Answer", bound=Message)
Result = TypeVar("Result")

USES = "/conclave.v1.CryptoService/"
# Counts the attempts at one request, from 0.
ATTEMPT_HEADER = "conclave-attempt"


@dataclass(frozen=True)
class Caller:
    pool: Pool
    identity: Identity
    deadline_s: float
    # Only for a single call, which other clusters may answer too.
    turn: ClusterTurn | None = field(default=None, kw_only=True)

    async def call(self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]) -> Answer:
        failures = self.turn.failures if self.turn else []
        return answer_type.FromString(await self.send(path, with_request_id(request, request_type), failures))

    async def send(self, path: str, request: Message, failures: list[Failure]) -> bytes:
        """All attempts send the same bytes. Adds each failed attempt to `failures`."""
        encoded = request.SerializeToString()

        async def ask(connection: Connection, headers: Headers, time_s: float) -> bytes:
            return await driver.call(connection, path, encoded, headers, time_s)

        # An HSM can need many seconds for an RSA key, and an attempt at another node would begin anew.
        generates_key = declared_route(path).generates_key
        attempt_s = max(ATTEMPT_MAX_S, self.deadline_s / 2) if generates_key else ATTEMPT_MAX_S
        return await self._try_nodes(path, ask, failures, attempt_s)

    async def stream(
        self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]
    ) -> AsyncGenerator[Answer, None]:
        """Has no deadline. Tries other nodes only until the first message has come."""
        encoded = with_request_id(request, request_type).SerializeToString()

        async def ask(connection: Connection, headers: Headers, _: float) -> tuple[Connection, Any, bytes | None]:
            method: grpc.UnaryStreamMultiCallable[bytes, bytes] = connection.channel.unary_stream(path)
            call = method(encoded, metadata=headers)
            return connection, call, await _next_message(call)

        connection, call, message = await self._try_nodes(path, ask, [], ATTEMPT_MAX_S)
        try:
            while message is not None:
                yield answer_type.FromString(message)
                message = await _next_message(call)
        except grpc.RpcError as error:
            raise Failure.of(error, connection.endpoint).error() from None
        finally:
            call.cancel()

    async def certificate(self, wait_s: float) -> Tls:
        """The certificate for the next attempt. May wait for a login."""
        return await _outcome(self.identity.current(), wait_s)

    def without_regions(self) -> "Caller":
        return self

    def close(self) -> None:
        self.pool.close()

    async def _try_nodes(
        self,
        path: str,
        ask: Callable[[Connection, Headers, float], Awaitable[Result]],
        failures: list[Failure],
        attempt_s: float,
    ) -> Result:
        """Tries until an attempt succeeds, the cluster finally refuses, or the time is up."""
        end = monotonic() + self.deadline_s
        # A login at a cluster that is down must not take the time of the others. It goes on meanwhile.
        tls = await self.certificate(min(self.deadline_s, attempt_s) if self.turn else self.deadline_s)
        place, nodes = self.pool.current, len(self.pool.endpoints)
        hopeless, is_refused, may_replace = 0, False, True
        late = self.turn.earlier_rounds * nodes if self.turn else 0
        while True:
            began = monotonic()
            time_s = end - began if nodes == 1 else min(end - began, attempt_s)
            connection = self.pool.connection(place, tls, late // nodes)
            try:
                return await ask(connection, _headers(path, tls, len(failures)), time_s)
            except grpc.RpcError as error:
                # The traceback is part of a cycle, which would keep the connection open.
                failure = Failure.of(error.with_traceback(None), self.pool.endpoints[place])
            failures.append(failure)
            # A refused connection is no reason to wait longer for the next one.
            late += failure.is_not_connected and monotonic() - began >= CONNECT_LATE_S
            is_final = failure.verdict == Verdict.FINAL
            # A single endpoint may be a load balancer or a name with several addresses. Then a new connection helps.
            rebalance = nodes == 1 and failure.reason in NEEDS_OTHER_NODE
            if not is_final:
                addresses = await _addresses(failure.endpoint, end) if rebalance else []
                # A channel that could not connect would refuse all calls for a while.
                place = self.pool.leave(place, connection if failure.is_not_connected or rebalance else None, addresses)
            # An exception keeps this frame alive, and must not keep the connection open.
            del connection
            hopeless = hopeless + 1 if failure.verdict == Verdict.ONLY_ELSEWHERE else 0
            if self.turn and self.turn.is_over(nodes):
                give_up = True
            elif rebalance and failure.reason in OUT_OF_SERVICE:
                give_up = hopeless >= BALANCER_CONNECTIONS_MAX or len(failures) >= ATTEMPTS_MAX or monotonic() >= end
            else:
                give_up = is_final or hopeless >= nodes or not await _pause(len(failures), nodes, end)
            # A node that is down must not hide that the others refuse the certificate.
            is_refused = failure.is_about_certificate or (is_refused and not is_final)
            if is_refused and may_replace and (give_up or len(failures) >= nodes):
                may_replace = False
                if other := await self._replace(tls, failures, end):
                    tls, hopeless = other, 0
                    continue
            if give_up:
                raise most_telling(failures)

    async def _replace(self, refused: Tls, failures: list[Failure], end: float) -> Tls | None:
        """Returns another certificate, if there is one in time."""
        has_ended = failures[-1].code == grpc.StatusCode.UNAUTHENTICATED
        try:
            tls = await _outcome(self.identity.replace(refused, has_ended), end - monotonic())
        except LoginError:
            # A `LoginError` would hide that the call may have taken effect.
            if any(it.leaves_open for it in failures):
                return None
            raise
        return tls if tls != refused and monotonic() < end else None


def with_request_id(request: Message, request_type: type[Message]) -> Message:
    """The id goes into a copy, so that the caller can use the request again."""
    copy = request_type()
    copy.CopyFrom(request)
    if getattr(copy, "request_id", None) == b"":
        cast(Any, copy).request_id = os.urandom(REQUEST_ID_BYTES)
    return copy


def _headers(path: str, tls: Tls, attempt: int) -> Headers:
    headers = ((ATTEMPT_HEADER, str(attempt)),)
    if tls.api_key is None:
        return headers
    if not path.startswith(USES):
        call = path.rpartition("/")[2]
        raise ConfigError(f"an API key only uses keys: {call} needs a certificate or a login", "BAD_CREDENTIALS")
    return (*headers, ("authorization", f"Bearer {tls.api_key}"))


async def _addresses(endpoint: str, end: float) -> list[str]:
    """Empty if the resolver does not answer in time."""
    found = start("conclave-dns", lambda: resolve(endpoint))
    return found.result() if await driver.wait(found, min(end - monotonic(), ATTEMPT_MAX_S)) else []


async def _next_message(call: Any) -> bytes | None:
    try:
        return await driver.run_blocking(lambda: next(call, None))
    except BaseException:
        call.cancel()
        raise


async def _outcome(login: Future[Tls], wait_s: float) -> Tls:
    # A login that fails at its own deadline says more than a timeout.
    if not await driver.wait(login, wait_s + LOGINS_APART_S):
        raise LoginError("cannot log in: the login did not finish within the deadline", "NO_PROOF")
    error = login.exception()
    if isinstance(error, ConclaveError):
        raise LoginError(f"cannot log in: {error.message}", error.reason) from error
    if error is not None:
        raise LoginError(f"cannot log in: getting the token raised {type(error).__name__}", "NO_PROOF") from error
    return login.result()


async def _pause(attempts: int, nodes: int, end: float) -> bool:
    """Pauses when every node has been tried. Says whether another attempt can be made."""
    if attempts >= ATTEMPTS_MAX:
        return False
    if attempts % nodes == 0:
        time_s = pause_s(attempts // nodes)
        if monotonic() + time_s >= end:
            return False
        await driver.sleep(time_s)
    return monotonic() < end
