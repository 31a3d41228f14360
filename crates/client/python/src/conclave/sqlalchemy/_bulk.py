"""Refuses writes that go around a flush, if they touch an encrypted column or a column that it is bound to."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from functools import cache, partial, wraps
from typing import Any

from sqlalchemy import Update, insert, inspect
from sqlalchemy.orm import InstanceState, Mapper, ORMExecuteState, Session, bulk_persistence
from sqlalchemy.sql import visitors

from conclave.sqlalchemy import _added, _inserts, _other_classes, _pickling, _scopes
from conclave.sqlalchemy._field import ColumnError, Field, Row
from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._rules import BINDS, FIELDS, changes_by_itself
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Encrypted, bypassed


def check_parameters(state: ORMExecuteState, statement: Any) -> list[Field]:
    """Checks the columns that the parameters of an INSERT or UPDATE set. Returns as `check_statement` does."""
    given = state.parameters or ()
    is_bulk = state.execution_options.get("dml_strategy", "auto") in ("auto", "bulk")
    keys = given if isinstance(given, Mapping) else _set_by(state.bind_mapper if is_bulk else None, given)
    columns = state.bind_mapper.columns if state.bind_mapper else _columns(state, statement, keys)
    if state.bind_mapper and isinstance(statement, Update):
        _check_other_class(partial(_source, state, statement), state.bind_mapper, keys)
    return _check(columns, keys, updates=isinstance(statement, Update))


def check_statement(state: ORMExecuteState, statement: Any) -> list[Field]:
    """Checks an INSERT or UPDATE. Returns the fields whose unique rules it may break."""
    # SQLAlchemy has no public way to ask which columns a statement sets.
    keys = [*(statement._values or ()), *(statement._select_names or ())]
    keys += [key for key, _ in getattr(statement, "_ordered_values", None) or ()]
    for row in (row for rows in statement._multi_values for row in rows):
        keys += row if isinstance(row, Mapping) else list(statement.table.columns)[: len(row)]
    mapper = statement.table._annotations.get("parentmapper")
    columns = mapper.columns if mapper else _columns(state, statement, keys)
    is_update = isinstance(statement, Update)
    by_themselves = [column for column in statement.table.columns if is_update and changes_by_itself(column)]
    scoped = _check(columns, [*keys, *by_themselves], updates=is_update)
    updated = [*keys, *by_themselves] if is_update else []
    for clause in visitors.iterate(getattr(statement, "_post_values_clause", None)):
        # ON CONFLICT DO UPDATE
        if values := dict(getattr(clause, "update_values_to_set", ())):
            # An upsert applies no `onupdate`, but the database still computes its columns.
            computed = [it for it in statement.table.columns if getattr(it, "server_onupdate", None) is not None]
            scoped += _check(columns, [*values, *computed], updates=True)
            updated += [*values, *computed]
    if mapper:
        _check_other_class(partial(_source, state, statement), mapper, updated)
    return scoped


def guard_session_methods() -> None:
    """These methods have no event, so they are wrapped."""
    insert_mappings = Session.bulk_insert_mappings
    update_mappings, save_objects = Session.bulk_update_mappings, Session.bulk_save_objects

    @wraps(insert_mappings)
    def bulk_insert_mappings(
        self: Session,
        mapper: Any,
        mappings: Iterable[dict[str, Any]],
        return_defaults: bool = False,
        render_nulls: bool = False,
    ) -> None:
        mappings = list(mappings)
        if return_defaults or not _inserts.has_values(inspect(mapper).mapper, mappings):
            fields = Model(inspect(mapper).mapper).fields
            for row in mappings:
                _added.refuse(fields, row)
            insert_mappings(self, mapper, mappings, return_defaults, render_nulls)
        else:
            self.execute(insert(mapper), mappings, execution_options={"render_nulls": render_nulls, "autoflush": False})

    @wraps(update_mappings)
    def bulk_update_mappings(self: Session, mapper: Any, mappings: Iterable[dict[str, Any]]) -> None:
        mappings = list(mappings)
        scoped = _check_rows(self, inspect(mapper).mapper, mappings)
        with _checking(self, [(field, row) for field in scoped for row in mappings]):
            update_mappings(self, mapper, mappings)

    @wraps(save_objects)
    def bulk_save_objects(
        self: Session,
        objects: Iterable[object],
        return_defaults: bool = False,
        update_changed_only: bool = True,
        preserve_order: bool = True,
    ) -> None:
        objects, scoped = list(objects), []
        fields_of = cache(lambda mapper: Model(mapper).fields)
        for instance in objects:
            state: InstanceState[Any] = inspect(instance, raiseerr=True)
            if state.has_identity:
                names = state.dict.keys() - (state.unmodified if update_changed_only else ())
                row = {name: state.dict[name] for name in names}
                scoped += [(field, state.dict) for field in _check_rows(self, state.mapper, [row])]
            else:
                _added.refuse(fields_of(state.mapper), state.dict)
                _pickling.check_is_whole(fields_of(state.mapper), state)
        with _checking(self, scoped):
            save_objects(self, objects, return_defaults, update_changed_only, preserve_order)

    Session.bulk_insert_mappings = bulk_insert_mappings  # type: ignore[method-assign]
    Session.bulk_update_mappings = bulk_update_mappings  # type: ignore[method-assign]
    Session.bulk_save_objects = bulk_save_objects  # type: ignore[method-assign]


@contextmanager
def _checking(session: Session, scoped: Sequence[tuple[Field, Row]]) -> Iterator[None]:
    """As in a flush: after an error, the session can only roll back."""
    with session._autobegin_t()._begin() if scoped else nullcontext():
        yield
        for field in dict.fromkeys(field for field, _ in scoped):
            source, model = Source.of(session.connection({"mapper": field.mapper})), Model.of(field)
            _scopes.check(session, source, field, [model.identity(row) for it, row in scoped if it is field])


def _columns(state: ORMExecuteState, statement: Any, keys: Iterable[Any]) -> list[Any]:
    """The model's columns, also for an alias, and for a table that only has the same name, as `table()` makes it."""
    table = getattr(statement.table, "element", statement.table)
    columns = list(table.columns)
    if isinstance(statement, Update) and not any(isinstance(column.type, Encrypted) for column in columns):
        written = {key if isinstance(key, str) else key.key for key in keys}
        for field in list(FIELDS.get(getattr(table, "name", ""), ())):
            own = field.sql_column.table
            bound = [column for column in own.columns if BINDS in column.info and column.key in written]
            if bound and own.schema == table.schema:
                source = _source(state, statement)
                # Another database may have a table of this name, too.
                columns += bound if source.has_binary_column(own, field.sql_column.name) else []
    return columns


def _source(state: ORMExecuteState, statement: Any) -> Source:
    return Source.of_statement(state.session, statement, state.bind_arguments, state.execution_options)


def _check_other_class(source: Callable[[], Source], mapper: Mapper[Any], keys: Iterable[Any]) -> None:
    for link in _other_classes.written(mapper, {key if isinstance(key, str) else key.key for key in keys}):
        if _other_classes.applies(source(), link):
            raise _other_classes.refusal(mapper, link)


def _check_rows(session: Session, mapper: Mapper[Any], rows: Iterable[Row]) -> list[Field]:
    keys: list[Any] = [*_set_by(mapper, rows)]
    keys += filter(changes_by_itself, mapper.columns if keys else ())
    _check_other_class(lambda: Source.of(session.connection({"mapper": mapper})), mapper, keys)
    return _check(mapper.columns, keys, updates=True)


def _set_by(mapper: Mapper[Any] | None, rows: Iterable[Row]) -> set[str]:
    """The attributes that these rows set. In a bulk UPDATE of the ORM, the primary key only finds the row."""
    names = {name for row in rows for name in row}
    expand = getattr(bulk_persistence, "_expand_other_attrs", None)
    if mapper and expand and names - {*mapper.columns.keys()} and _has_bindings(mapper):
        # Since 2.1, a hybrid's `bulk_dml` can set other attributes.
        expanded = [dict(row) for row in rows]
        expand(mapper, expanded)
        names |= {name for row in expanded for name in row}
    if not mapper:
        return names
    names |= {part.key for it in mapper.composites if it.key in names for part in it.props}
    return names - {mapper.get_property_by_column(it).key for it in mapper.primary_key}


def _has_bindings(mapper: Mapper[Any]) -> bool:
    return any(BINDS in getattr(column, "info", ()) for column in mapper.columns)


def _check(columns: Iterable[Any], keys: Iterable[Any], *, updates: bool) -> list[Field]:
    written = {key if isinstance(key, str) else key.key for key in keys}
    # An UPDATE of several tables names the columns of the others.
    for column in [*columns, *(key for key in keys if not isinstance(key, str))]:
        if isinstance(column.type, Encrypted) and written & {column.key, column.type.field.attribute}:
            raise bypassed(column.type.field)
        name, field = getattr(column, "info", {}).get(BINDS, (None, None))
        if field and updates and written & {column.key, name}:
            raise ColumnError(
                f"a bulk statement cannot change `{name}`, because {field} is bound to it: "
                "set the attribute of an object in a Session"
            )
    return _scopes.affected(columns, written) if updates and written else []
