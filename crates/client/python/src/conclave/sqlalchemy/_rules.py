"""Refuses models in which the database or the ORM would work on a ciphertext, or change a binding unseen."""

from contextlib import suppress
from typing import Any
from weakref import WeakSet

from sqlalchemy import CheckConstraint, Column, ForeignKey, Index, Table
from sqlalchemy.exc import NoReferenceError
from sqlalchemy.orm import Mapper

from conclave.sqlalchemy import _expressions, _text
from conclave.sqlalchemy._field import ColumnError, Field

BINDS = "conclave.binds"
"""In the `info` of a column that encrypted values are bound to: its attribute's name, and one of these fields."""

PEOPLE = "conclave.people"
"""In the `info` of a `MetaData`: the columns with the ids of people."""

FIELDS: dict[str, WeakSet[Field]] = {}
"""By the name of their table."""


def check_mapper(mapper: Mapper[Any]) -> None:
    """For each mapper, because one without encrypted attributes can refer to those of another."""
    for relationship in mapper.relationships:
        for expression in (relationship.primaryjoin, relationship.secondaryjoin, *(relationship.order_by or ())):
            _check(relationship, expression)
        # With `post_update`, the ORM sets a foreign key by a statement of its own, which has no event.
        for _, column in relationship.synchronize_pairs if relationship.post_update else ():
            if BINDS in column.info:
                name, field = column.info[BINDS]
                raise ColumnError(
                    f"{field} is bound to `{name}`, which {relationship} would change unseen: "
                    "remove its post_update, or move that to the other relationship of the cycle"
                )
    for attribute in mapper.column_attrs:
        column = attribute.columns[0]
        if not isinstance(column, Column):
            _check(attribute, column)
    for composite in mapper.composites:
        for part in composite.props:
            _check(composite, part.columns[0])
    for special in (mapper.version_id_col, mapper.polymorphic_on, *mapper.primary_key):
        _check(mapper.class_.__name__, special)


def check_field(mapper: Mapper[Any], field: Field) -> None:
    check_table(field)
    for name in field.bound:
        for key in mapper.columns[name].foreign_keys:
            actions = {(key.onupdate or "").upper(), (key.ondelete or "").upper().replace("CASCADE", "")}
            if actions & {"CASCADE", "SET NULL", "SET DEFAULT"} and not _joins_parent(mapper, key):
                raise ColumnError(
                    f"{field} is bound to `{name}`, which the database could change unseen: remove the foreign key's "
                    "ON UPDATE or ON DELETE SET, and let a relationship with passive_updates=False make the change"
                )


def check_table(field: Field) -> None:
    """A plain index of the ciphertext is useless, but does no harm."""
    column, table = field.sql_column, field.sql_column.table
    rules: list[Any] = [*table.constraints, *(rule for it in table.columns for rule in it.constraints)]
    for rule in [*rules, *(index for index in table.indexes if index.unique)]:
        if isinstance(rule, CheckConstraint):
            _check(f"a check constraint of {table.name}", rule.sqltext, field)
        elif rule.columns.contains_column(column):
            raise ColumnError(
                f"{field} is in a {type(rule).__name__}, but equal values have different ciphertexts. "
                "To make it unique, give encrypted() `search` and `unique=True`. Together with other columns, put its "
                f"blind index into an Index after the class: `Index(…, Model.{column.name}_index, unique=True)`"
            )
        elif isinstance(rule, Index):
            for expression in rule.expressions:
                _check(f"the index {rule.name}", expression, field)
    for other in table.columns:
        if other.computed is not None:
            _check(f"the computed column {other.name}", other.computed.sqltext, field)


def changes_by_itself(column: Any) -> bool:
    return getattr(column, "onupdate", None) is not None or getattr(column, "server_onupdate", None) is not None


def keep_ids_apart(table: Table) -> None:
    """Without AUTOINCREMENT, SQLite gives the id of a deleted last row, and so its key, to the next person.

    Runs for each new table, because an earlier one may refer to it.
    """
    for column in table.metadata.info.get(PEOPLE, ()):
        _keep_apart(column)


def _keep_apart(column: Column[Any]) -> None:
    if isinstance(column, Column) and column.table.autoincrement_column is column:
        column.table.dialect_kwargs["sqlite_autoincrement"] = True
    for key in column.foreign_keys:
        with suppress(NoReferenceError):
            if key.column is not column:
                _keep_apart(key.column)


def _joins_parent(mapper: Mapper[Any], key: ForeignKey) -> bool:
    """With joined inheritance, such a key leads to another part of the same row."""
    own, target = key.parent, key.column
    return own.primary_key and target.table is not own.table and target.table in mapper.tables


def _check(user: object, expression: Any, field: Field | None = None) -> None:
    try:
        if field:
            _text.check_rule(str(expression), field)
        else:
            _expressions.check(expression)
    except ColumnError as error:
        raise ColumnError(f"{user} cannot work: {error}") from None
