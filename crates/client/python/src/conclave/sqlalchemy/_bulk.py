"""Refuses writes that go around a flush, if they touch an encrypted column or a column that it is bound to."""

from collections.abc import Iterable, Mapping
from functools import wraps
from typing import Any

from sqlalchemy import Update, insert, inspect
from sqlalchemy.orm import InstanceState, Mapper, ORMExecuteState, Session
from sqlalchemy.sql import visitors

from conclave.sqlalchemy import _inserts
from conclave.sqlalchemy._field import ColumnError
from conclave.sqlalchemy._rules import BINDS, changes_by_itself
from conclave.sqlalchemy._types import Encrypted, bypassed


def check_parameters(state: ORMExecuteState, statement: Any) -> None:
    """Checks the columns that the parameters of an INSERT or UPDATE set."""
    given = state.parameters or ()
    keys = given if isinstance(given, Mapping) else _set_by(state.bind_mapper, given)
    columns = state.bind_mapper.columns if state.bind_mapper else statement.table.columns
    _check(columns, keys, updates=isinstance(statement, Update))


def check_statement(statement: Any) -> None:
    """Checks an INSERT or UPDATE. SQLAlchemy has no public way to ask which columns it sets."""
    keys = [*(statement._values or ()), *(statement._select_names or ())]
    keys += [key for key, _ in getattr(statement, "_ordered_values", None) or ()]
    for row in (row for rows in statement._multi_values for row in rows):
        keys += row if isinstance(row, Mapping) else list(statement.table.columns)[: len(row)]
    mapper = statement.table._annotations.get("parentmapper")
    columns = mapper.columns if mapper else statement.table.columns
    by_themselves = [column for column in statement.table.columns if changes_by_itself(column)]
    if isinstance(statement, Update):
        _check(columns, [*keys, *by_themselves], updates=True)
    else:
        _check(columns, keys, updates=False)
    for clause in visitors.iterate(getattr(statement, "_post_values_clause", None)):
        # ON CONFLICT DO UPDATE
        _check(columns, dict(getattr(clause, "update_values_to_set", ())), updates=True)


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
            insert_mappings(self, mapper, mappings, return_defaults, render_nulls)
        else:
            self.execute(insert(mapper), mappings, execution_options={"render_nulls": render_nulls, "autoflush": False})

    @wraps(update_mappings)
    def bulk_update_mappings(self: Session, mapper: Any, mappings: Iterable[dict[str, Any]]) -> None:
        mappings = list(mappings)
        _check_rows(inspect(mapper).mapper, mappings)
        update_mappings(self, mapper, mappings)

    @wraps(save_objects)
    def bulk_save_objects(
        self: Session,
        objects: Iterable[object],
        return_defaults: bool = False,
        update_changed_only: bool = True,
        preserve_order: bool = True,
    ) -> None:
        objects = list(objects)
        for instance in objects:
            state: InstanceState[Any] = inspect(instance, raiseerr=True)
            if state.has_identity:
                _check_rows(state.mapper, [state.dict.keys() - (state.unmodified if update_changed_only else ())])
        save_objects(self, objects, return_defaults, update_changed_only, preserve_order)

    Session.bulk_insert_mappings = bulk_insert_mappings  # type: ignore[method-assign]
    Session.bulk_update_mappings = bulk_update_mappings  # type: ignore[method-assign]
    Session.bulk_save_objects = bulk_save_objects  # type: ignore[method-assign]


def _check_rows(mapper: Mapper[Any], rows: Iterable[Iterable[str]]) -> None:
    _check(mapper.columns, _set_by(mapper, rows), updates=True)


def _set_by(mapper: Mapper[Any] | None, rows: Iterable[Iterable[str]]) -> set[str]:
    """The attributes that these rows set. In a bulk UPDATE of the ORM, the primary key only finds the row."""
    names = {name for row in rows for name in row}
    if not mapper:
        return names
    names |= {part.key for it in mapper.composites if it.key in names for part in it.props}
    return names - {mapper.get_property_by_column(it).key for it in mapper.primary_key}


def _check(columns: Iterable[Any], keys: Iterable[Any], *, updates: bool) -> None:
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
