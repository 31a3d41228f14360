"""Decrypts the bare attributes of a query such as `select(Customer.id, Customer.email)`, in one call."""

from typing import Any

from sqlalchemy import ColumnClause, Label, Select
from sqlalchemy.engine import FrozenResult, Result
from sqlalchemy.orm import ORMExecuteState, undefer

from conclave.sqlalchemy import _cells
from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Encrypted, beside


def bare_columns(statement: Any) -> list[Any]:
    """The entries of the SELECT list that can be decrypted. DISTINCT and GROUP BY would compare their ciphertexts."""
    if not isinstance(statement, Select) or statement._distinct or statement._group_by_clauses:
        return []
    return [entry for entry in statement._raw_columns if _encrypted(entry) is not None]


def returned_columns(statement: Any) -> list[Any]:
    return [entry for entry in statement._returning if _encrypted(entry) is not None]


def execute(state: ORMExecuteState, statement: Any, source: Source) -> Result[Any]:
    """Adds what the values are bound to, and takes it out of the result again."""
    width = len(statement.column_descriptions)
    added: list[Any] = []
    columns = []
    for at, described in enumerate(statement.column_descriptions):
        if (column := _encrypted(described["expr"])) is not None:
            field = column.type.field
            names = list(dict.fromkeys(filter(None, (*field.bound, field.plain))))
            places = {field.attribute: at} | {name: width + len(added) + n for n, name in enumerate(names)}
            added += [beside(column, name).label(None) for name in names]
            columns.append((at, field, places, source.schema(field)))
    frozen, demands_unique = freeze(state.invoke_statement(statement.add_columns(*added)))
    rows = [list(row) for row in frozen()]
    cells = [
        (field, {name: row[place] for name, place in places.items()}, schema)
        for row in rows
        for _, field, places, schema in columns
    ]
    values = iter(_cells.decrypt(state.session, cells))
    for row in rows:
        for at, *_ in columns:
            row[at] = next(values)
    decrypted: list[Any] = [tuple(row) for row in rows]
    result = frozen.with_new_rows(decrypted)().columns(*range(width))
    result._unique_filter_state = demands_unique
    batch_rows = state.execution_options.get("yield_per")
    return result.yield_per(batch_rows) if batch_rows else result


def freeze(result: Result[Any]) -> tuple[FrozenResult[Any], Any]:
    """Also returns the filter by which a result with joined collections raises, until `unique()` is called."""
    demands_unique, result._unique_filter_state = result._unique_filter_state, None
    return result.freeze(), demands_unique


def with_plain_columns(statement: Any) -> Any:
    """The rows of DELETE … RETURNING cannot be read again, so it must also return the columns that are replaced."""
    entities = [entry._annotations.get("parententity") for entry in statement._returning if entry.is_selectable]
    plain = [
        getattr(it.entity, field.plain) for it in entities if it for field in Model(it.mapper).fields if field.plain
    ]
    return statement.options(*map(undefer, plain))


def _encrypted(entry: Any) -> Any:
    """The column, if this is a model's encrypted attribute, with or without a label."""
    entry = getattr(entry, "expression", entry) if hasattr(entry, "property") else entry
    column = entry.element if isinstance(entry, Label) else entry
    is_attribute = isinstance(column, ColumnClause) and "parententity" in column._annotations
    return column if is_attribute and isinstance(column.type, Encrypted) else None
