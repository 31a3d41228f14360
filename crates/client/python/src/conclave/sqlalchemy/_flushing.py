"""Listens to a flush, and keeps the plaintexts of its objects away from the ORM's statements."""

from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Connection
from sqlalchemy.orm import InstanceState, Mapper, Session

from conclave.sqlalchemy import _pickling, _rules, _writes
from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._writes import Placeholder, Write

State = InstanceState[Any]

_flushes: WeakKeyDictionary[Session, dict[State, Write]] = WeakKeyDictionary()


def before_insert(model: Model, _: Mapper[Any], connection: Connection, state: State) -> None:
    assert state.session
    _pickling.check_is_whole(model, state)
    # If the flush deletes a row with the same primary key, the ORM makes an UPDATE, which must clear the old values.
    values = {field: state.dict.get(field.attribute) for field in model.fields}
    foreseen = _writes.foresee(model, state.dict)
    _hold(state, Write(state.session, model, Source.of(connection), values, foreseen=foreseen))


def before_update(model: Model, _: Mapper[Any], connection: Connection, state: State) -> None:
    def changed(name: str) -> bool:
        return state.attrs[name].history.has_changes()

    assert state.session and state.identity
    source, before = Source.of(connection), None
    values = {field: state.dict.get(field.attribute) for field in model.fields if changed(field.attribute)}
    if any(changed(name) or _rules.changes_by_itself(model.column(name)) for name in model.bound):
        # The object's own values may be missing or out of date.
        before = model.read(source, [state.identity], lock=True).get(state.identity)
    if values or before:
        _hold(state, Write(state.session, model, source, values, before))


def after_write(_mapper: Mapper[Any], _connection: Connection, state: State) -> None:
    assert state.session
    if write := _flushes.get(state.session, {}).get(state):
        _restore(state, write)


def after_rollback(session: Session, _: object) -> None:
    for state, write in _flushes.pop(session, {}).items():
        _restore(state, write)


def after_flush(session: Session, _: object) -> None:
    writes = _flushes.pop(session, {})
    for state, write in writes.items():
        write.identity = tuple(write.model.mapper.primary_key_from_instance(state.obj()))
    _writes.finish(session, list(writes.values()))


def _hold(state: State, write: Write) -> None:
    placeholders = write.prepare(state.identity)
    _flushes.setdefault(write.session, {})[state] = write
    # After `del`, an attribute is missing, and the ORM's UPDATE needs it.
    state.dict.update(placeholders)


def _restore(state: State, write: Write) -> None:
    for field, value in write.values.items():
        now = state.dict.get(field.attribute)
        if type(now) is Placeholder:
            state.dict[field.attribute] = value
