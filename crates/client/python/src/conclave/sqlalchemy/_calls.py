"""Makes batch calls with the client of a session, and names the place of an item that fails."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Sequence
from copy import copy
from typing import Any, TypeVar

from sqlalchemy.orm import Session
from sqlalchemy.util.concurrency import await_only, in_greenlet

from conclave._items import Item
from conclave.errors import CallError, ConfigError

Result = TypeVar("Result")


def call(session: Session, name: str, items: Sequence[Item], **options: bool) -> list[Any]:
    if not items:
        return []
    if "conclave" not in session.info:
        raise ConfigError('encrypted columns need a client: make the session with info={"conclave": Client()}')
    method: Callable[..., Any] = getattr(session.info["conclave"], name)
    is_async = inspect.iscoroutinefunction(method)
    # An AsyncSession runs this code in a greenlet, from which it can wait without blocking the event loop.
    if "greenlet" in sys.modules and in_greenlet():
        return list(await_only(method(items, **options) if is_async else asyncio.to_thread(method, items, **options)))
    if is_async:
        raise ConfigError("a synchronous Session cannot wait for an AsyncClient: give it a Client")
    return list(method(items, **options))


def ok(place: object, result: Result | CallError) -> Result:
    if not isinstance(result, CallError):
        return result
    error = copy(result)
    error.message = f"{place}: {result.message}"
    raise error
