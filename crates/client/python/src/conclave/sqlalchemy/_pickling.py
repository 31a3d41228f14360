"""Keeps plaintext out of pickles and copies. In a cache, it would outlive an erasure."""

from collections.abc import Callable
from typing import Any

from sqlalchemy import inspect
from sqlalchemy.orm import InstanceState

from conclave.sqlalchemy._field import ColumnError
from conclave.sqlalchemy._model import Model

LEFT_OUT = "conclave.left_out"
"""In the `info` of a copy's state: the attributes that it has lost."""


def without_plaintext(model: Model, getstate: Callable[[Any], Any]) -> Callable[[Any], Any]:
    secret = {name for field in model.fields for name in (field.attribute, field.plain) if name}

    def public(values: dict[str, Any]) -> dict[str, Any]:
        # Pydantic puts the attributes one level deeper.
        return {name: public(it) if name == "__dict__" else it for name, it in values.items() if name not in secret}

    def __getstate__(instance: object) -> dict[str, Any]:
        state: InstanceState[Any] = inspect(instance, raiseerr=True)
        for field in model.fields:
            history = state.attrs[field.attribute].history
            if history.has_changes() or (history.unchanged and not state.has_identity):
                raise ColumnError(f"a pickle or copy leaves out {field}, and would lose its new value: flush first")
        return public(getstate(instance))

    return __getstate__


def expire(model: Model, state: InstanceState[Any], pickled: dict[str, Any]) -> None:
    """Listens to `pickle`. The copy loads the values again in its next session."""
    secret = {field.attribute for field in model.fields}
    pickled["committed_state"] = {name: it for name, it in pickled["committed_state"].items() if name not in secret}
    if state.has_identity:
        pickled["expired_attributes"] = pickled["expired_attributes"] | (secret & state.dict.keys())
        lost = {name for name in secret if state.dict.get(name) is not None}
        pickled["info"] = {**state.info, LEFT_OUT: lost | state.info.get(LEFT_OUT, set())}


def check_is_whole(model: Model, state: InstanceState[Any]) -> None:
    """After `make_transient`, a copy cannot load its values any more."""
    for field in model.fields:
        if field.attribute in state.info.get(LEFT_OUT, ()) and field.attribute not in state.dict:
            raise ColumnError(f"this copy has left out {field}: set the attribute before you store it as a new row")
