"""Checks that a model still matches its table, before it first searches or writes there.

The stored values are the record of their binding: they open under no other. So this opens a few of them, and
looks for rows that the blind index lacks.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from itertools import islice
from time import monotonic
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import LargeBinary, Pool, func, tuple_, type_coerce
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from conclave.errors import CallError, FailedPrecondition, PermissionDenied
from conclave.sqlalchemy import _cells, _index, _rules
from conclave.sqlalchemy._calls import call
from conclave.sqlalchemy._field import ERASED, Cell, ColumnError, Field, in_braces
from conclave.sqlalchemy._format import ERASED_MARK, index_entry, index_version, key_version
from conclave.sqlalchemy._model import Identity, Model
from conclave.sqlalchemy._source import Source

SAMPLE_ROWS = 3
"""From each end of the table. So one damaged row stops nothing, but a run of `encrypt_column` that has stopped does."""

PAGE_ROWS_MAX = 1_000

ENTRIES_TRUSTED_S = 60
"""The look for rows without an entry reads all rows that have NULL in the index. That is too slow for each search."""

INSUFFICIENT_PRIVILEGE = "42501"

Value = tuple[Cell, object]


@dataclass
class _Finding:
    can_read: bool
    key_ids: dict[str, object]
    """The key to which each name of an index key has led."""
    erased: frozenset[Identity] = frozenset()
    """The rows that rightly have no entry."""
    complete_until: float = 0


_findings: WeakKeyDictionary[Pool, dict[tuple[Field, str], _Finding]] = WeakKeyDictionary()


def before_search(session: Session, source: Source, field: Field) -> None:
    _check(session, source, field, None, needs_entries=True)


def before_write(session: Session, source: Source, fields: Iterable[Field], replaced: Identity | None = None) -> None:
    """`replaced` is a row whose values the write replaces, so they may be damaged."""
    for field in fields:
        _check(session, source, field, replaced, needs_entries=bool(_index.unique_rules(field)))


def before_migration(session: Session, source: Source, field: Field) -> None:
    _check(session, source, field, None, needs_entries=False)


def after_look_up(session: Session, source: Source, lookups: Iterable[_index.Lookup]) -> None:
    """Checks a tenant's rows again if the name of its index key now leads to another key, as an alias may."""
    for lookup in lookups:
        field, row, _ = lookup.cell
        finding = _finding(source, field)
        if not finding or not finding.can_read:
            continue
        if any(finding.key_ids.get(name, key_id) != key_id for name, key_id in lookup.key_ids.items()):
            tenant = [Model.of(field).column(name) == row[name] for name in in_braces(field.declared.search)]
            _check_ends(session, source, field, None, *tenant)
        finding.key_ids |= lookup.key_ids


def forget_entries(source: Source, field: Field) -> None:
    if finding := _finding(source, field):
        finding.erased, finding.complete_until = frozenset(), 0


def can_read(source: Source, field: Field) -> bool:
    """False if the application's role may only insert."""
    finding = _finding(source, field)
    return not finding or finding.can_read


def _finding(source: Source, field: Field) -> _Finding | None:
    return _findings.get(source.connection.engine.pool, {}).get((field, source.schema(field)))


def _check(session: Session, source: Source, field: Field, replaced: Identity | None, needs_entries: bool) -> None:
    finding = _finding(source, field)
    if not finding:
        _rules.check_table(field)
        finding = _Finding(_may_select(source, field), {})
        if not finding.can_read or _check_ends(session, source, field, replaced):
            _findings.setdefault(source.connection.engine.pool, {})[field, source.schema(field)] = finding
    if needs_entries and finding.can_read and monotonic() >= finding.complete_until:
        _check_complete(session, source, field, replaced, finding)


def _may_select(source: Source, field: Field) -> bool:
    # In PostgreSQL, a statement that fails ends its transaction.
    guarded = source.connection.dialect.name == "postgresql" and not source.is_autocommit()
    try:
        with source.connection.begin_nested() if guarded else nullcontext():
            source.execute(Model.of(field).select().limit(0)).all()
    except DBAPIError as error:
        if INSUFFICIENT_PRIVILEGE in (getattr(error.orig, "sqlstate", ""), getattr(error.orig, "pgcode", "")):
            return False
        raise
    return True


def _check_ends(session: Session, source: Source, field: Field, replaced: Identity | None, *where: Any) -> bool:
    """Goes past keys that are out of service, which say nothing. False if the replaced row was in the sample."""
    model, is_whole = Model.of(field), True
    opener = _Opener(session, model)
    for descending in (False, True):
        values = (it for page in _pages(source, field, where, descending) for it in opener.open(page))
        sample = list(islice((it for it in values if not _is_out_of_service(it[1])), SAMPLE_ROWS))
        kept = [(cell, value) for cell, value in sample if model.identity(cell.row) != replaced]
        is_whole &= len(kept) == len(sample)
        failed = [(cell, value) for cell, value in kept if isinstance(value, _cells.MISMATCHES)]
        if failed and not any(_is_value(value) for _, value in kept):
            raise _mismatch(f"{failed[0][0]} does not open ({failed[0][1].reason})")
    if index := field.index:
        readable = [it for identity, it in opener.opened.items() if identity != replaced and _is_value(it[1])]
        _check_entries(session, index, [it for it in readable if it[0].row[index] is not None])
    return is_whole


def _check_complete(
    session: Session, source: Source, field: Field, replaced: Identity | None, finding: _Finding
) -> None:
    """Only an erased value may lack its entry."""
    model, erased, is_whole = Model.of(field), set(), True
    opener = _Opener(session, model)
    for page in _pages(source, field, [model.column(field.index or "").is_(None)], descending=True):
        identities = {model.identity(cell.row): cell for cell in page}
        is_whole &= replaced not in identities
        erased |= identities.keys() & finding.erased
        values = opener.open([it for key, it in identities.items() if key != replaced and key not in erased])
        if any(_is_value(value) for _, value in values):
            raise ColumnError(
                f"rows of {field} have no entry in its blind index, and would be missed: run encrypt_column"
            )
        if values and all(isinstance(value, PermissionDenied) for _, value in values):
            break
        erased |= {model.identity(cell.row) for cell, value in values if value is ERASED}
    finding.erased = frozenset(erased)
    if is_whole:
        finding.complete_until = monotonic() + ENTRIES_TRUSTED_S


def _pages(source: Source, field: Field, where: Sequence[Any], descending: bool) -> Iterator[list[Cell]]:
    """The rows that have a ciphertext, from one end of the table. The first page is small, and mostly enough."""
    model = Model.of(field)
    key, data = model.mapper.primary_key, type_coerce(model.column(field.attribute), LargeBinary)
    # Neither NULL, nor a placeholder, nor the mark.
    present = model.select().where(func.length(data) > len(ERASED_MARK), *where)
    if field.plain:
        present = present.where(model.column(field.plain).is_(None))
    rest = present = present.order_by(*(column.desc() if descending else column for column in key))
    size = SAMPLE_ROWS
    while rows := model.rows(source, rest.limit(size)):
        yield [Cell(field, row, source.schema(field)) for row in rows.values()]
        if len(rows) < size:
            return
        last, size = next(reversed(rows)), min(4 * size, PAGE_ROWS_MAX)
        rest = present.where(tuple_(*key) < last if descending else tuple_(*key) > last)


class _Opener:
    """Asks once for each row, and once for all pages of rows under a version of a key that is out of service."""

    def __init__(self, session: Session, model: Model) -> None:
        self._session, self._model = session, model
        self.opened: dict[Identity, Value] = {}
        self._stopped: dict[object, object] = {}

    def open(self, cells: Sequence[Cell]) -> list[Value]:
        identity = self._model.identity
        new = [cell for cell in cells if identity(cell.row) not in self.opened and _version(cell) not in self._stopped]
        for cell, value in zip(new, _cells.try_to_decrypt(self._session, new).values, strict=True):
            if _is_out_of_service(value):
                self._stopped[_version(cell)] = value
            else:
                self.opened[identity(cell.row)] = cell, value
        return [self.opened.get(identity(cell.row)) or (cell, self._stopped[_version(cell)]) for cell in cells]


def _version(cell: Cell) -> object:
    return key_version(cell.row[cell.field.attribute].data)


def _is_out_of_service(result: object) -> bool:
    return result is ERASED or isinstance(result, FailedPrecondition)


def _is_value(result: object) -> bool:
    return result is not ERASED and not isinstance(result, CallError)


def _check_entries(session: Session, index: str, values: Sequence[Value]) -> None:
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
