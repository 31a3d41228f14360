"""Keeps plaintext out of pickles and deep copies. In a cache, it would outlive an erasure."""

from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any

from sqlalchemy import inspect
from sqlalchemy.orm import InstanceState, Session

from conclave.sqlalchemy._field import ColumnError, Field
from conclave.sqlalchemy._model import Model

LEFT_OUT = "conclave.left_out"
"""In the `info` of a copy's state: the attributes that it has lost."""


def guard_class(model: Model, mapped: Any) -> None:
    getstate = getattr(mapped, "__getstate__", vars)
    mapped.__getstate__ = _without_plaintext(model, getstate)

    def __copy__(instance: object) -> object:
        """A shallow copy shares the object's state, so it cannot load a value that it lacks."""
        new = type(instance).__new__(type(instance))
        getattr(new, "__setstate__", vars(new).update)(getstate(instance))
        return new

    if not hasattr(mapped, "__copy__"):
        mapped.__copy__ = __copy__
    for name in ("model_dump", "model_dump_json") if hasattr(mapped, "__pydantic_fields__") else ():
        setattr(mapped, name, _with_values(getattr(mapped, name)))


def guard_merge() -> None:
    """The result of a merge may lack the same values as the copy. No event tells of this."""
    merge = Session._merge

    @wraps(merge)
    def _merge(self: Session, state: InstanceState[Any], *more: Any, **options: Any) -> Any:
        merged = merge(self, state, *more, **options)
        if LEFT_OUT in state.info:
            inspect(merged).info[LEFT_OUT] = state.info[LEFT_OUT]
        return merged

    Session._merge = _merge  # type: ignore[method-assign]


def expire(model: Model, state: InstanceState[Any], pickled: dict[str, Any]) -> None:
    """Listens to `pickle`. The copy loads the values again in its next session."""
    secret = {field.attribute for field in model.fields}
    pickled["committed_state"] = {name: it for name, it in pickled["committed_state"].items() if name not in secret}
    if state.has_identity:
        pickled["expired_attributes"] = pickled["expired_attributes"] | (secret & state.dict.keys())
        lost = {name for name in secret if state.dict.get(name) is not None}
        pickled["info"] = {**state.info, LEFT_OUT: lost | state.info.get(LEFT_OUT, set())}


def check_is_whole(fields: Iterable[Field], state: InstanceState[Any]) -> None:
    """Takes a new row."""
    for field in fields:
        if field.attribute not in state.dict:
            check_has_value(field, state)


def check_has_value(field: Field, state: InstanceState[Any], *_: object) -> None:
    """Listens to `init_scalar`. After `make_transient`, a copy cannot load its value, and would read `None`."""
    if field.attribute in state.info.get(LEFT_OUT, ()):
        raise ColumnError(f"this copy has left out {field}: set the attribute before you read it, or store a new row")


def _with_values(dump: Callable[..., object]) -> Callable[..., object]:
    """Pydantic dumps only loaded attributes. A copy must load the values that it has left out, or fail."""

    @wraps(dump)
    def loading(instance: object, *more: object, **options: object) -> object:
        # `model_construct` makes an object without a state.
        state = vars(instance).get("_sa_instance_state")
        for name in state.info.get(LEFT_OUT, ()) if state else ():
            getattr(instance, name)
        return dump(instance, *more, **options)

    return loading


def _without_plaintext(model: Model, getstate: Callable[[Any], Any]) -> Callable[[Any], Any]:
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
