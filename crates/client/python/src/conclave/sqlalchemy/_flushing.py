"""Listens to a flush, and keeps the plaintexts of its objects away from the ORM's statements."""

from collections import defaultdict
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Connection
from sqlalchemy.orm import NO_VALUE, InstanceState, Mapper, Session

from conclave.sqlalchemy import _added, _index, _pickling, _rules, _scopes, _writes
from conclave.sqlalchemy._field import ColumnError, Field
from conclave.sqlalchemy._model import Identity, Model, among, parts
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._writes import Placeholder, Write

State = InstanceState[Any]

_flushes: WeakKeyDictionary[Session, dict[State, Write]] = WeakKeyDictionary()
_scoped: WeakKeyDictionary[Session, dict[tuple[Source, Field], set[State]]] = WeakKeyDictionary()
"""The rows of a flush that may have become duplicates by another column."""


def before_insert(model: Model, _: Mapper[Any], connection: Connection, state: State) -> None:
    assert state.session
    _pickling.check_is_whole(model.fields, state)
    # If the flush deletes a row with the same primary key, the ORM makes an UPDATE, which must clear the old values.
    values = {field: state.dict.get(field.attribute) for field in model.fields}
    unset = [name for name in model.bound if state.dict.get(name) is None]
    write = Write(state.session, model, Source.of(connection), values, foreseen=_writes.foresee(model, state.dict))
    write.defaulted = [name for name in unset if state.dict.get(name) is not None]
    _hold(state, write)
    _added.clear(model.fields, state.dict)


def before_update(model: Model, _: Mapper[Any], connection: Connection, state: State) -> None:
    def changed(name: str) -> bool:
        return state.attrs[name].history.has_changes()

    assert state.session and state.identity
    source, before = Source.of(connection), None
    _added.discard_changes(model.fields, state)
    values = {field: state.dict.get(field.attribute) for field in model.fields if changed(field.attribute)}
    if any(changed(name) or _rules.changes_by_itself(model.column(name)) for name in model.bound):
        # The object's own values may be missing or out of date.
        before = model.read(source, [state.identity], lock=True).get(state.identity)
    if values or before:
        _hold(state, Write(state.session, model, source, values, before, is_update=True))
    for field in values:
        if field.index and _must_free_entry(state.session, field):
            # The ORM's own UPDATE clears it. An earlier one would let a trigger raise the row's version.
            state.dict[field.index], state.committed_state[field.index] = None, NO_VALUE
    _note_scopes(model, source, state)


def after_update(model: Model, mapper: Mapper[Any], connection: Connection, state: State) -> None:
    """Also sees the changes of listeners that have run after `before_update`."""
    assert state.session
    after_write(mapper, connection, state)
    source, write = Source.of(connection), _flushes.get(state.session, {}).get(state)
    _note_scopes(model, source, state)
    unseen = [it for it in model.fields if it.attribute in state.committed_state and not (write and it in write.values)]
    if values := {it: state.dict.get(it.attribute) for it in unseen if state.attrs[it.attribute].history.has_changes()}:
        write = write or Write(state.session, model, source, {}, is_update=True)
        write.revise(values, state.identity)
        _flushes.setdefault(state.session, {})[state] = write
    late = {name: state.attrs[name].history for name in model.bound if name in state.committed_state}
    late = {name: history for name, history in late.items() if history.has_changes()}
    # A new object has no identity, also if it takes the place of a deleted row.
    if not late or not state.has_identity or (write and write.before):
        return
    if unknown := [name for name, history in late.items() if not history.deleted]:
        raise ColumnError(
            f"a listener has changed `{unknown[0]}`, to which {model.fields[0]} is bound, and its old value is not "
            "loaded: add the listener before the model is first used"
        )
    write = write or Write(state.session, model, source, {}, is_update=True)
    for row in model.read(source, [_identity(state)]).values():
        write.before = {**row, **{name: next(iter(history.deleted)) for name, history in late.items()}}
        _flushes.setdefault(state.session, {})[state] = write


def after_write(_mapper: Mapper[Any], _connection: Connection, state: State) -> None:
    assert state.session
    if write := _flushes.get(state.session, {}).get(state):
        _restore(state, write)
        # A listener that has run after ours may have replaced a placeholder.
        now = {field: state.dict.get(field.attribute, value) for field, value in write.values.items()}
        if replaced := {field: value for field, value in now.items() if value is not write.values[field]}:
            write.revise(replaced, state.identity)


def after_rollback(session: Session, _: object) -> None:
    _scoped.pop(session, None)
    for state, write in _flushes.pop(session, {}).items():
        _restore(state, write)
        # A default may have collided, so the next flush computes it again.
        for name in write.defaulted:
            state.dict.pop(name, None)


def after_flush(session: Session, context: object) -> None:
    writes = _flushes.pop(session, {})
    for state, write in writes.items():
        write.identity = _identity(state)
    _writes.finish(session, list(writes.values()))
    for state, write in writes.items():
        _added.refresh(write.values, state, write.stored)
    _refresh_generated({state: write for state, write in writes.items() if write.is_late}, context)
    for (source, field), states in _scoped.pop(session, {}).items():
        _scopes.check(session, source, field, [_identity(state) for state in states])
    for source in {write.source for write in writes.values()}:
        source.commit()


def _identity(state: State) -> Identity:
    return tuple(state.mapper.primary_key_from_instance(state.obj()))


def _refresh_generated(writes: dict[State, Write], context: object) -> None:
    """Our UPDATE has fired the table's triggers again. An expired version counter would miss another's write."""
    groups: dict[tuple[Model, Source], dict[Identity, State]] = defaultdict(dict)
    for state, write in writes.items():
        groups[write.model, write.source][write.identity] = state
    for (model, source), states in groups.items():
        loaded = [name for name in model.generated() if any(name in state.dict for state in states.values())]
        query, size = model.select().with_only_columns(*map(model.column, [*model.key, *loaded])), len(model.key)
        for part in parts(list(states)) if loaded else ():
            for row in source.execute(query.where(among(model.mapper.primary_key, part))):
                state = states[tuple(row[:size])]
                state.dict.update(zip(loaded, row[size:], strict=True))
                # `sqlalchemy.ext.mutable` wraps the new values at this event.
                state.manager.dispatch.refresh_flush(state, context, loaded)


def _must_free_entry(session: Session, field: Field) -> bool:
    """The new entry comes last. Until then, an INSERT or a change of the rule's other columns may meet the old one."""
    rules = _index.unique_rules(field)
    if session._new:
        return bool(rules)
    nulls_collide = any(rule.dialect_kwargs.get("postgresql_nulls_not_distinct") for rule in rules)
    return bool(_scopes.columns(field)) and not nulls_collide


def _note_scopes(model: Model, source: Source, state: State) -> None:
    assert state.session
    for field in _scopes.affected([field.sql_column for field in model.fields], state.committed_state):
        _scoped.setdefault(state.session, {}).setdefault((source, field), set()).add(state)


def _hold(state: State, write: Write) -> None:
    placeholders = write.prepare(state.identity)
    write.source.begin()
    _flushes.setdefault(write.session, {})[state] = write
    # After `del`, an attribute is missing, and the ORM's UPDATE needs it.
    state.dict.update(placeholders)


def _restore(state: State, write: Write) -> None:
    for field, value in write.values.items():
        now = state.dict.get(field.attribute)
        if type(now) is Placeholder:
            state.dict[field.attribute] = value
