"""Says which clusters may answer a call of a client with regions. Each call declares this in its option `route`."""

from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from typing import Any

from google.protobuf.message import Message

from conclave.v1 import route_pb2

Declared = route_pb2.Route


class Kind(Enum):
    READ = auto()
    CHANGE = auto()  # It goes on only while it has certainly done nothing.
    AT_HOME = auto()  # Like a change. But its keyring is not known, so it leaves the first cluster only after ASK_HOME.


@dataclass(frozen=True)
class Route:
    kind: Kind
    # None if the call has only an id. An id means the same in all clusters.
    keyring: str | None = None

    @property
    def is_by_id(self) -> bool:
        return self.kind != Kind.AT_HOME and self.keyring is None


@cache
def declared_route(path: str) -> Declared:
    """The option of a call. conclave/v1/route.proto explains it."""
    pool: Any = route_pb2.DESCRIPTOR.pool
    method = pool.FindMethodByName(path.removeprefix("/").replace("/", "."))
    declared: Declared = method.GetOptions().Extensions[route_pb2.route]
    return declared


def route_of(path: str, request: Message) -> Route | None:
    """None for a use that regions serve, and for a call that stays in the first cluster."""
    declared = declared_route(path)
    kind, keyring = declared.kind, _keyring(declared, request)
    is_forwarded = declared.forwarded or (declared.forwarded_if and getattr(request, declared.forwarded_if))
    if kind == Declared.READ or (kind == Declared.LIST and keyring is not None):
        return Route(Kind.READ, keyring)
    if kind == Declared.CHANGE or (kind == Declared.USE and is_forwarded):
        return Route(Kind.CHANGE, keyring)
    return Route(Kind.AT_HOME) if kind == Declared.AT_HOME else None


def _keyring(declared: Declared, request: Message) -> str | None:
    if declared.key:
        name: str = getattr(request, declared.key)
        return name.partition("/")[0] if "/" in name else None
    return getattr(request, declared.keyring) if declared.keyring else None
