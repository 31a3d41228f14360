"""Checks that a model still matches its table, before it first searches or writes there.

The stored values are the record of their binding: they open under no other. So this opens a few of them.
"""

from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from weakref import WeakKeyDictionary

from sqlalchemy import LargeBinary, Pool, type_coerce
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from conclave.errors import CallError
from conclave.sqlalchemy import _cells, _index, _rules
from conclave.sqlalchemy._calls import call
from conclave.sqlalchemy._field import ERASED, Cell, ColumnError, Field, Row
from conclave.sqlalchemy._format import index_entry, index_version
from conclave.sqlalchemy._model import Identity, Model
from conclave.sqlalchemy._source import Source

SAMPLE_ROWS = 3
"""From each end of the table. So one damaged row stops nothing, but a run of `encrypt_column` that has stopped does."""

INSUFFICIENT_PRIVILEGE = "42501"


@dataclass(frozen=True)
class _Finding:
    can_read: bool = True
    lacks_entries: bool = False


_matches: WeakKeyDictionary[Pool, dict[tuple[Field, str], _Finding]] = WeakKeyDictionary()


def before_search(session: Session, source: Source, field: Field) -> None:
    _check(session, source, field, None, needs_entries=True)


def before_write(session: Session, source: Source, fields: Iterable[Field], replaced: Identity | None = None) -> None:
    """`replaced` is a row whose values the write replaces, so they may be damaged."""
    for field in fields:
        _check(session, source, field, replaced, needs_entries=False)


def can_read(source: Source, field: Field) -> bool:
    """False if the application's role may only insert."""
    return _matches.get(source.connection.engine.pool, {}).get((field, source.schema(field)), _Finding()).can_read


def _check(session: Session, source: Source, field: Field, replaced: Identity | None, needs_entries: bool) -> None:
    known, place = _matches.setdefault(source.connection.engine.pool, {}), (field, source.schema(field))
    finding = known.get(place)
    if finding and not finding.lacks_entries:
        return
    needs_entries = needs_entries or bool(_index.unique_rules(field))
    if not finding or needs_entries:
        _rules.check_table(field)
        samples = _samples(source, field)
        model = Model.of(field)
        kept = [[row for row in rows if model.identity(row) != replaced] for rows in samples or ()]
        finding = _judge(session, field, place[1], kept) if samples else _Finding(can_read=False)
        if sum(map(len, kept)) == sum(map(len, samples or ())):
            known[place] = finding
    if finding.lacks_entries and needs_entries:
        raise ColumnError(f"rows of {field} have no entry in its blind index, and would be missed: run encrypt_column")


def _samples(source: Source, field: Field) -> list[list[Row]] | None:
    """The first rows, the last rows, and rows without an index entry. `None` if the table cannot be read."""
    model, connection = Model.of(field), source.connection
    key, present = model.mapper.primary_key, model.select().limit(SAMPLE_ROWS)
    # Neither NULL nor a placeholder.
    present = present.where(type_coerce(model.column(field.attribute), LargeBinary) != b"")
    if field.plain:
        present = present.where(model.column(field.plain).is_(None))
    statements = [present.order_by(*key), present.order_by(*(column.desc() for column in key))]
    if field.index:
        statements.append(statements[1].where(model.column(field.index).is_(None)))
    # In PostgreSQL, a statement that fails ends its transaction.
    guarded = connection.dialect.name == "postgresql" and not source.is_autocommit()
    try:
        with connection.begin_nested() if guarded else nullcontext():
            return [list(model.rows(source, statement).values()) for statement in statements]
    except DBAPIError as error:
        if INSUFFICIENT_PRIVILEGE in (getattr(error.orig, "sqlstate", ""), getattr(error.orig, "pgcode", "")):
            return None
        raise


def _judge(session: Session, field: Field, schema: str, samples: Sequence[Sequence[Row]]) -> _Finding:
    """Values that are erased, or that this caller may not read, say nothing about the binding."""
    model = Model.of(field)
    cells = {model.identity(row): Cell(field, row, schema) for rows in samples for row in rows}
    values = dict(zip(cells, _cells.try_to_decrypt(session, list(cells.values())).values, strict=True))
    opened = {key: value for key, value in values.items() if value is not ERASED and not isinstance(value, CallError)}
    for rows in samples[:2]:
        identities = [model.identity(row) for row in rows]
        failed = [key for key in identities if isinstance(values[key], _cells.MISMATCHES)]
        if failed and not opened.keys() & identities:
            raise _mismatch(f"{cells[failed[0]]} does not open ({values[failed[0]].reason})")
    if not field.index:
        return _Finding()
    indexed = [(cells[key], value) for key, value in opened.items() if cells[key].row[field.index] is not None]
    _check_entries(session, field.index, indexed)
    return _Finding(lacks_entries=len(indexed) < len(opened))


def _check_entries(session: Session, index: str, values: Sequence[tuple[Cell, object]]) -> None:
    asked = [
        [
            replace(item, version=index_version(cell.row[index]))
            for item in cell.field.index_items(cell.schema, cell.row, value, all_versions=False)
        ]
        for cell, value in values
    ]
    codes = iter(call(session, "mac_many", [item for items in asked for item in items]))
    for (cell, _), items in zip(values, asked, strict=True):
        answers = [next(codes) for _ in items]
        made = [index_entry(code.version, code.mac) for code in answers if not isinstance(code, CallError)]
        is_unknown = any(isinstance(code, CallError) and code.reason != "VERSION_NOT_FOUND" for code in answers)
        if cell.row[index] not in made and not is_unknown:
            raise _mismatch(f"{cell} has another entry in its blind index")


def _mismatch(finding: str) -> ColumnError:
    return ColumnError(
        f"the model does not match its table: {finding}. If the schema, table, column, primary key, person or a key "
        "has changed, give encrypted() the earlier one, as in `previous=Binding(table=…)`, and run encrypt_column"
    )
