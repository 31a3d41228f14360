"""Makes a call, no matter which node answers. The generated services send all their calls through `Caller`."""

import os
from collections.abc import Callable, Generator
from dataclasses import dataclass
from time import monotonic, sleep
from typing import Any, TypeVar, cast

import grpc
from google.protobuf.message import Message

from conclave._identity import Identity, Tls
from conclave._limits import ATTEMPT_MAX_S, ATTEMPTS_MAX, BALANCER_CONNECTIONS_MAX
from conclave._pool import Connection, Pool
from conclave._retry import NEEDS_OTHER_NODE, OUT_OF_SERVICE, Failure, Verdict, pause_s
from conclave.errors import CallError, LoginError

Answer = TypeVar("Answer", bound=Message)
Result = TypeVar("Result")
Headers = tuple[tuple[str, str], ...]

# Counts the attempts at one request, from 0.
ATTEMPT_HEADER = "conclave-attempt"
GENERATING_CALLS = frozenset({"CreateKey", "RotateKey", "CreateImportJob"})
REQUEST_ID_BYTES = 16


@dataclass(frozen=True)
class Caller:
    pool: Pool
    identity: Identity
    deadline_s: float

    def call(self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]) -> Answer:
        encoded = _encode(request, request_type)

        def ask(connection: Connection, headers: Headers, time_s: float) -> bytes:
            method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = connection.channel.unary_unary(path)
            return method(encoded, timeout=time_s, metadata=headers)

        # An HSM can need many seconds for an RSA key, and an attempt at another node would begin anew.
        generates_key = path.rsplit("/", 1)[-1] in GENERATING_CALLS
        attempt_s = max(ATTEMPT_MAX_S, self.deadline_s / 2) if generates_key else ATTEMPT_MAX_S
        return answer_type.FromString(self._try_nodes(ask, attempt_s))

    def stream(
        self, path: str, request: Message, request_type: type[Message], answer_type: type[Answer]
    ) -> Generator[Answer, None, None]:
        """Has no deadline. Tries other nodes only until the first message has come."""
        encoded = _encode(request, request_type)

        def ask(connection: Connection, headers: Headers, _: float) -> tuple[Connection, Any, bytes | None]:
            method: grpc.UnaryStreamMultiCallable[bytes, bytes] = connection.channel.unary_stream(path)
            call = method(encoded, metadata=headers)
            return connection, call, next(call, None)

        connection, call, message = self._try_nodes(ask)
        try:
            while message is not None:
                yield answer_type.FromString(message)
                message = next(call, None)
        except grpc.RpcError as error:
            raise Failure.of(error, connection.endpoint).error() from None
        finally:
            call.cancel()

    def close(self) -> None:
        self.pool.close()

    def _try_nodes(self, ask: Callable[[Connection, Headers, float], Result], attempt_s: float = ATTEMPT_MAX_S) -> Result:
        """Tries until an attempt succeeds, the cluster finally refuses, or the time is up."""
        end = monotonic() + self.deadline_s
        tls = self.identity.current(self.deadline_s)
        place, nodes = self.pool.current, len(self.pool.endpoints)
        failures: list[Failure] = []
        hopeless, is_refused, may_replace = 0, False, True
        while True:
            rest_s = end - monotonic()
            time_s = rest_s if nodes == 1 else min(rest_s, attempt_s)
            connection = self.pool.connection(place, tls)
            try:
                return ask(connection, ((ATTEMPT_HEADER, str(len(failures))),), time_s)
            except grpc.RpcError as error:
                failure = Failure.of(error, self.pool.endpoints[place])
            failures.append(failure)
            is_final = failure.verdict == Verdict.FINAL
            # A single endpoint may be a load balancer, which chooses a node for each new connection.
            rebalance = nodes == 1 and failure.reason in NEEDS_OTHER_NODE
            if not is_final:
                # A channel that could not connect would refuse all calls for a while.
                place = self.pool.leave(place, connection if failure.is_not_connected or rebalance else None)
            # An exception keeps this frame alive, and must not keep the connection open.
            del connection
            hopeless = hopeless + 1 if failure.verdict == Verdict.ONLY_ELSEWHERE else 0
            if rebalance and failure.reason in OUT_OF_SERVICE:
                give_up = hopeless >= BALANCER_CONNECTIONS_MAX or len(failures) >= ATTEMPTS_MAX or monotonic() >= end
            else:
                give_up = is_final or hopeless >= nodes or not _pause(len(failures), nodes, end)
            # A node that is down must not hide that the others refuse the certificate.
            is_refused = failure.is_about_certificate or (is_refused and not is_final)
            if is_refused and may_replace and (give_up or len(failures) >= nodes):
                may_replace = False
                if self._replace(tls, failures, end):
                    tls, hopeless = self.identity.current(end - monotonic()), 0
                    continue
            if give_up:
                raise _most_telling(failures)

    def _replace(self, refused: Tls, failures: list[Failure], end: float) -> bool:
        has_ended = failures[-1].code == grpc.StatusCode.UNAUTHENTICATED
        try:
            return self.identity.replace(refused, has_ended, end - monotonic()) and monotonic() < end
        except LoginError:
            # A `LoginError` would hide that the call may have taken effect.
            if any(it.leaves_open for it in failures):
                return False
            raise


def with_request_id(request: Message, request_type: type[Message]) -> Message:
    """The id goes into a copy, so that the caller can use the request again."""
    copy = request_type()
    copy.CopyFrom(request)
    if getattr(copy, "request_id", None) == b"":
        cast(Any, copy).request_id = os.urandom(REQUEST_ID_BYTES)
    return copy


def _encode(request: Message, request_type: type[Message]) -> bytes:
    """All attempts send these bytes."""
    return with_request_id(request, request_type).SerializeToString()


def _pause(attempts: int, nodes: int, end: float) -> bool:
    """Pauses when every node has been tried. Says whether another attempt can be made."""
    if attempts >= ATTEMPTS_MAX:
        return False
    if attempts % nodes == 0:
        time_s = pause_s(attempts // nodes)
        if monotonic() + time_s >= end:
            return False
        sleep(time_s)
    return monotonic() < end


def _most_telling(failures: list[Failure]) -> CallError:
    """The last attempt may say "nothing was done", but an earlier attempt may have done something.

    And the answer of a node tells more than a node that cannot be reached. The last attempt is short, so its silence
    tells less than which region a change waits for.
    """
    last = failures[-1]
    left_open = [it for it in failures if it.leaves_open]
    if last.code == grpc.StatusCode.UNAUTHENTICATED:
        chosen = left_open or failures
    elif last.verdict == Verdict.FINAL:
        chosen = failures
    else:
        pending = [it for it in failures if it.reason == "REGIONS_PENDING"]
        chosen = pending or left_open or [it for it in failures if it.reason] or failures
    return chosen[-1].error(len(failures))
