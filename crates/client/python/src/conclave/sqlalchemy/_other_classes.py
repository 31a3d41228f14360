"""Keeps a class that lacks an encrypted attribute from changing a column to which that attribute is bound.

Such a class is a base class, a second model of the table, or one that automap has made. Its table may be another
`Table` object, so tables and columns are compared by their names.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from sqlalchemy import Column, Connection, LargeBinary, Table, literal, select, type_coerce
from sqlalchemy.orm import InstanceState, Mapper

from conclave.sqlalchemy._field import ColumnError, Field
from conclave.sqlalchemy._model import Identity
from conclave.sqlalchemy._rules import changes_by_itself
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Encrypted

State = InstanceState[Any]


class Link(NamedTuple):
    """An attribute of another class, to whose column a field is bound."""

    attribute: str
    column: Column[Any]
    field: Field
    table: Table
    """The column's table, as the field's model describes it."""


_bound: dict[str, WeakKeyDictionary[Field, set[tuple[str | None, str]]]] = {}
"""By the name of a table: the schemas and names of its columns to which each field is bound."""
_before: WeakKeyDictionary[State, dict[Link, object]] = WeakKeyDictionary()
"""What the database had before an object's UPDATE."""


def register(field: Field) -> None:
    mapper = field.mapper
    for name in field.bound:
        # With joined inheritance, an attribute can have a column in each table.
        for column in mapper.get_property_by_column(mapper.columns[name]).columns if name in mapper.columns else ():
            if isinstance(column, Column) and isinstance(table := column.table, Table):
                fields = _bound.setdefault(table.name, WeakKeyDictionary())
                fields.setdefault(field, set()).add((table.schema, column.name))


def links(mapper: Mapper[Any]) -> list[Link]:
    """Only the database knows whether these tables are the same: see `applies`."""
    tables = [table for table in mapper.tables if isinstance(table, Table) and table.name in _bound]
    own = {(it.table.name, it.name) for it in mapper.columns if _is_encrypted(it)} if tables else set()
    return [
        Link(attribute.key, column, field, theirs)
        for table in tables
        for field, bound in list(_bound[table.name].items())
        if (field.sql_column.table.name, field.sql_column.name) not in own
        for theirs in field.mapper.tables
        if isinstance(theirs, Table) and theirs.name == table.name
        for attribute in mapper.column_attrs
        for column in attribute.columns
        if isinstance(column, Column) and column.table is table and (theirs.schema, column.name) in bound
    ]


def applies(source: Source, link: Link) -> bool:
    """Another schema or database may have a table of this name, too."""
    column = link.field.sql_column
    is_same = source.named_schema(link.table) == source.named_schema(link.column.table)
    return is_same and source.has_binary_column(column.table, column.name)


def written(mapper: Mapper[Any], keys: Collection[str]) -> list[Link]:
    """The links among these names of attributes or columns."""
    return [link for link in links(mapper) if link.attribute in keys or link.column.key in keys]


def before_update(mapper: Mapper[Any], connection: Connection, state: State) -> None:
    """The object's own old values may be missing or out of date, so this reads them."""
    _before.pop(state, None)
    found = links(mapper)
    if not any(_has_changed(state, link) or changes_by_itself(link.column) for link in found):
        return
    source, identity = Source.of(connection), state.identity or ()
    found = [link for link in found if applies(source, link)]
    # Without a transaction, a refusal after the UPDATE would come too late.
    for link in found if source.is_autocommit() or source.lacks_begin() else ():
        if (_has_changed(state, link) or changes_by_itself(link.column)) and _has_value(source, mapper, identity, link):
            raise refusal(mapper, link)
    _before[state] = _read(source, mapper, identity, found)


def after_update(mapper: Mapper[Any], connection: Connection, state: State) -> None:
    """Also sees the changes of listeners that have run after `before_update`."""
    before = _before.pop(state, None)
    changed = [link for link in links(mapper) if _has_changed(state, link)] if before is None else []
    if not before and not changed:
        return
    source, identity = Source.of(connection), tuple(mapper.primary_key_from_instance(state.obj()))
    if before:
        # No value is bound to NULL, so a new column may be filled in for a later move.
        after = _read(source, mapper, identity, list(before))
        changed = [link for link, now in after.items() if before[link] not in (None, now)]
    for link in changed:
        if applies(source, link) and _has_value(source, mapper, identity, link):
            raise refusal(mapper, link)


def refusal(mapper: Mapper[Any], link: Link) -> ColumnError:
    return ColumnError(
        f"{mapper.class_.__name__} cannot change `{link.attribute}`, because {link.field} is bound to it: "
        f"load the row as {link.field.mapper.class_.__name__}, and set the attribute of that object"
    )


def _is_encrypted(column: object) -> bool:
    return isinstance(column, Column) and isinstance(column.type, Encrypted)


def _has_changed(state: State, link: Link) -> bool:
    return link.attribute in state.committed_state and state.attrs[link.attribute].history.has_changes()


def _read(source: Source, mapper: Mapper[Any], identity: Identity, found: Sequence[Link]) -> dict[Link, object]:
    if not found:
        return {}
    # With a model for each tenant, a column has more links than a SELECT has room for.
    columns = {link.column: link.column.label(None) for link in found}
    statement = select(*columns.values()).select_from(mapper.persist_selectable)
    same = (column == value for column, value in zip(mapper.primary_key, identity, strict=True))
    row: Iterable[object] = source.execute(statement.where(*same).with_for_update()).first() or ()
    values = dict(zip(columns, row, strict=False))
    return {link: values[link.column] for link in found if link.column in values}


def _has_value(source: Source, mapper: Mapper[Any], identity: Identity, link: Link) -> bool:
    """Whether the row has a ciphertext. The two classes may give the primary key different types."""
    theirs = {column.name: column for column in link.table.columns}
    same = [
        type_coerce(theirs[column.name], column.type) == value
        for key, value in zip(mapper.primary_key, identity, strict=True)
        for column in mapper.get_property_by_column(key).columns
        if column.table is link.column.table and column.name in theirs
    ]
    statement = select(literal(1)).select_from(link.field.mapper.persist_selectable)
    ciphertext = type_coerce(link.field.sql_column, LargeBinary)
    return source.execute(statement.where(ciphertext.is_not(None), *same).limit(1)).first() is not None
