"""Checks that a model still matches its table, before it searches or writes there.

This compares the model with the record of its binding. It also opens a few values, because a table may have no
record, and a key's name may lead to another key. And it looks for rows that the blind index lacks.

The record also says in which binding to write: a model keeps to its `previous` until `encrypt_column` begins the move.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from sqlalchemy import LargeBinary, Pool, Select, Transaction, func, tuple_, type_coerce
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from conclave.errors import CallError, FailedPrecondition, KeyDisabled, PermissionDenied
from conclave.sqlalchemy import _cells, _index, _record, _rules
from conclave.sqlalchemy._calls import call, ok
from conclave.sqlalchemy._field import ERASED, Cell, ColumnError, Field, Row, in_braces
from conclave.sqlalchemy._format import ERASED_MARK, HEADER_BYTES, index_entry, index_version, key_version
from conclave.sqlalchemy._model import Identity, Model, among, parts
from conclave.sqlalchemy._source import Source, is_denied

SAMPLE_ROWS = 3
"""From each end of the table. So one damaged row stops nothing, but a run of `encrypt_column` that has stopped does."""

PAGE_ROWS_MAX = 1_000

Value = tuple[Cell, object]


@dataclass
class _Finding:
    records: list[_record.Record]
    can_read: bool
    key_ids: dict[str, object]
    """The key to which each name of an index key has led."""
    destroyed: set[object]
    """The versions of keys whose values rightly have no entry, for ever."""
    erased_rows: int = 0
    """How many rows lacked their entry at the last look."""
    sampled: Field | None = None
    """The binding that the values have shown, if the record does not tell."""


class Form(NamedTuple):
    """The binding in which a field is written, and the records at the time of that choice."""

    field: Field
    records: list[_record.Record]


_findings: WeakKeyDictionary[Pool, dict[tuple[Field, str], _Finding]] = WeakKeyDictionary()
_checked: WeakKeyDictionary[Transaction, dict[tuple[Field, str], Form]] = WeakKeyDictionary()
"""What each transaction may write without another check."""
_confirmed: WeakKeyDictionary[Transaction, set[tuple[Field, str]]] = WeakKeyDictionary()
"""No move can begin before these transactions or savepoints end."""


def before_search(session: Session, source: Source, field: Field) -> None:
    _check(session, source, field, _record.read(source, field), None, needs_entries=True)


def before_write(
    session: Session, source: Source, fields: Iterable[Field], replaced: Identity | None = None
) -> dict[Field, Form]:
    """`replaced` is a row whose values the write replaces, so they may be damaged."""
    transaction = source.connection.get_transaction()
    checked = _checked.setdefault(transaction, {}) if transaction else {}
    forms = {}
    for field in fields:
        place = field, source.schema(field)
        if place in checked:
            forms[field] = checked[place]
            continue
        records = _record.read(source, field)
        is_whole = _check(session, source, field, records, replaced, bool(_index.unique_rules(field)))
        forms[field] = form(session, source, field, records, replaced)
        if is_whole:
            checked[place] = forms[field]
    return forms


def form(
    session: Session, source: Source, field: Field, records: list[_record.Record], replaced: Identity | None
) -> Form:
    """Programs of the old model may run until the move begins, and must find all rows."""
    schema = source.schema(field)
    old = _record.earlier(field, schema)
    if not old or _record.names(records, field, schema):
        return Form(field, records)
    if any(not _record.differences(record, old, schema) for record in records):
        return Form(old, records)
    finding = _finding(source, field) or _Finding(records, _may_select(source, field), {}, set())
    if not finding.sampled:
        # The table may have lost its record after the move.
        try:
            if finding.can_read:
                _check_ends(session, source, old, replaced)
            finding.sampled = old
        except ColumnError:
            finding.sampled = field
    return Form(finding.sampled, records)


def after_write(source: Source, written: Form) -> None:
    """A move may have begun between the check and the write. From the write on, it waits for the transaction."""
    transaction = source.connection.get_nested_transaction() or source.connection.get_transaction()
    confirmed = _confirmed.setdefault(transaction, set()) if transaction else set()
    if (place := (written.field, source.schema(written.field))) not in confirmed:
        check_still_holds(source, written)
        confirmed.add(place)


def check_still_holds(source: Source, chosen: Form) -> None:
    field, now = chosen.field, _record.read(source, chosen.field)
    if now != chosen.records and any(_record.differences(it, field, source.schema(field)) for it in now):
        raise ColumnError(
            f"the binding of {field} has changed meanwhile, so this transaction is rolled back: try again"
        )


def begin_move(session: Session, source: Source, field: Field, rehearse: Callable[[list[Row]], object]) -> Form:
    """Records the model's binding before any row gets it. A running program of the old model would miss that row.

    `rehearse` gets some rows first. So a model that cannot move them fails while the old one still works.
    """
    records, schema = _record.read(source, field), source.schema(field)
    old = _record.earlier(field, schema)
    if _record.names(records, field, schema) or not (records or old):
        return Form(field, records)
    previous = _record.of(old, schema) if old else records[0]
    for record in records:
        previous = {**previous, "type": record.get("type")}
        if "previous" in record:
            # A move may only turn back.
            if different := _record.differences(record["previous"], field, schema):
                raise _unfinished(field, record, different)
            previous = record
    # A value that does not fit a new type can be anywhere.
    has_new_type = "type" in _record.differences(previous, field, schema)
    for descending in (False,) if has_new_type else (False, True):
        for page in islice(_pages(source, field, (), descending), None if has_new_type else 1):
            rehearse([cell.row for cell in page])
    if not _record.write(source, field, previous) and (old or not _has_all_values(session, source, field)):
        raise ColumnError(
            f"encrypt_column cannot record the new binding of {field}, so it moves no row: run it as the table's "
            "owner, who must also own the record and have CREATE on the schema. It takes a table, not a view, in "
            "SQLite or in PostgreSQL 14 or later"
        )
    return Form(field, _record.read(source, field))


def before_migration(session: Session, source: Source, field: Field) -> None:
    """Leaves out the record, which the migration replaces."""
    if not _finding(source, field):
        _rules.check_table(field)
        _check_ends(session, source, field, None)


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


def can_read(source: Source, field: Field) -> bool:
    """False if the application's role may only insert."""
    finding = _finding(source, field)
    return not finding or finding.can_read


def _finding(source: Source, field: Field) -> _Finding | None:
    return _findings.get(source.connection.engine.pool, {}).get((field, source.schema(field)))


def _check(
    session: Session,
    source: Source,
    field: Field,
    records: list[_record.Record],
    replaced: Identity | None,
    needs_entries: bool,
) -> bool:
    """False if this has left out the replaced row."""
    finding, is_whole = _finding(source, field), True
    if not finding or finding.records != records:
        _rules.check_table(field)
        finding = _Finding(records, _may_select(source, field), {}, set())
        for record in records:
            _check_record(session, source, field, record, finding.can_read)
        if is_whole := not finding.can_read or _check_ends(session, source, field, replaced):
            _findings.setdefault(source.connection.engine.pool, {})[field, source.schema(field)] = finding
    if needs_entries and finding.can_read:
        is_whole &= _check_complete(session, source, field, replaced, finding)
    return is_whole


def _may_select(source: Source, field: Field) -> bool:
    try:
        with source.attempt():
            source.execute(Model.of(field).select().limit(0)).all()
    except DBAPIError as error:
        if is_denied(error):
            return False
        raise
    return True


def _check_record(session: Session, source: Source, field: Field, record: _record.Record, can_read: bool) -> None:
    """All rows together count more than the record, which misses a renamed key column, or the end of a move."""
    schema, previous = source.schema(field), record.get("previous")
    different = _record.unknown(record, field, schema) or _record.unknown(previous or {}, field, schema)
    if not different:
        return
    finding = f"{field} is recorded with {_parts(different)}"
    if previous:
        if _record.differences(record, field, schema) or not can_read or not _has_all_values(session, source, field):
            raise _unfinished(field, record, different)
    elif "type" in different and field.index:
        # Even if all entries fit now, a program with the recorded type may write one that does not.
        raise ColumnError(f"{finding}: declare that `type`, or run encrypt_column as the table's owner to change it")
    elif not can_read or not _all_match(session, source, field):
        raise _mismatch(finding, " as the table's owner")
    logging.getLogger("conclave").warning(
        "%s, so each engine must first read all its values: run encrypt_column as the table's owner", finding
    )


def _has_all_values(session: Session, source: Source, field: Field) -> bool:
    try:
        return _all_match(session, source, field)
    except ColumnError:
        return False


def _all_match(session: Session, source: Source, field: Field) -> bool:
    """False also if no value opens."""
    opener, has_values = _Opener(session, Model.of(field)), False
    for page in _pages(source, field, (), descending=False):
        values = [it for it in opener.open(page) if not _is_out_of_service(it[1])]
        if any(isinstance(value, (*_cells.MISMATCHES, PermissionDenied)) for _, value in values):
            return False
        _cells.checked([cell for cell, _ in values], [value for _, value in values])
        if index := field.index:
            _check_entries(session, index, [it for it in values if it[0].row[index] is not None])
        has_values |= bool(values)
        opener.opened.clear()
    return has_values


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
) -> bool:
    """Only an erased value may lack its entry. An erasure can be cancelled, so only a destruction is remembered."""
    model, index = Model.of(field), field.index or ""
    lacking = _with_ciphertext(field).where(model.column(index).is_(None))
    header = func.substr(_data(field), 1, HEADER_BYTES, type_=LargeBinary)
    headers = lacking.with_only_columns(*model.mapper.primary_key, header)
    size, asked = finding.erased_rows + SAMPLE_ROWS, {replaced}
    while True:
        rows = source.execute(headers.limit(size))
        versions: dict[Identity, object] = {tuple(row[:-1]): key_version(row[-1]) for row in rows}
        wanted = [key for key, version in versions.items() if key not in asked and version not in finding.destroyed]
        asked.update(wanted)
        cells = [
            Cell(field, row, source.schema(field))
            for part in parts(wanted)
            for row in model.rows(source, lacking.where(among(model.mapper.primary_key, part))).values()
        ]
        opened = _cells.try_to_decrypt(session, cells)
        for cell, value in zip(cells, opened.values, strict=True):
            _check_needs_no_entry(cell, value)
        if any(isinstance(value, _cells.MISMATCHES) for value in opened.values):
            # The row may not be damaged, but restored after a move has left it out.
            for record in (it for it in finding.records if "previous" in it):
                _check_record(session, source, field, record, can_read=True)
        finding.destroyed.update(_version(cells[at]) for at in opened.destroyed)
        if len(versions) < size:
            finding.erased_rows = len(versions)
            return replaced not in versions
        if cells and all(isinstance(value, PermissionDenied) for value in opened.values):
            return True
        size *= 4


def _check_needs_no_entry(cell: Cell, value: object) -> None:
    if _is_value(value) or isinstance(value, KeyDisabled):
        first = "" if _is_value(value) else f"enable or erase the key of {cell}, and "
        raise ColumnError(
            f"rows of {cell.field} have no entry in its blind index, and would be missed: {first}run encrypt_column"
        )
    if not isinstance(value, (*_cells.MISMATCHES, PermissionDenied, FailedPrecondition)):
        ok(cell, value)


def _data(field: Field) -> Any:
    return type_coerce(field.mapper.columns[field.attribute], LargeBinary)


def _with_ciphertext(field: Field) -> Select[Any]:
    """The rows with neither NULL, nor a placeholder, nor the mark. The test for NULL lets a partial index serve."""
    model = Model.of(field)
    present = model.select().where(_data(field).is_not(None), func.length(_data(field)) > len(ERASED_MARK))
    return present.where(model.column(field.plain).is_(None)) if field.plain else present


def _pages(source: Source, field: Field, where: Sequence[Any], descending: bool) -> Iterator[list[Cell]]:
    """The rows that have a ciphertext, from one end of the table. The first page is small, and mostly enough."""
    model = Model.of(field)
    key, present = model.mapper.primary_key, _with_ciphertext(field).where(*where)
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


def _mismatch(finding: str, role: str = "") -> ColumnError:
    return ColumnError(
        f"the model does not match its table: {finding}. If the schema, table, column, primary key, person or a key "
        "has changed, give encrypted() the earlier one, as in `previous=Binding(table=…)`, and run encrypt_column"
        + role
    )


def _unfinished(field: Field, record: _record.Record, different: _record.Record) -> ColumnError:
    changed = [name for name, part in record["previous"].items() if part != record.get(name)]
    old, new = (_parts({name: it.get(name) for name in changed}) for it in (record["previous"], record))
    return ColumnError(
        f"the model does not match its table: {field} is recorded with {_parts(different)}, and its move from {old} to "
        f"{new} has not ended. Run encrypt_column as the table's owner, with the model of that move. If a name has "
        "changed again, give that model `bound_to`"
    )


def _parts(record: _record.Record) -> str:
    return ", ".join(f"{name}={part!r}" for name, part in record.items())
