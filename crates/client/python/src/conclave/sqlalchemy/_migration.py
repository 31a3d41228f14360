"""`encrypt_column`: encrypts or re-encrypts all rows of a table, while the application runs."""

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from dataclasses import field as dataclass_field
from datetime import datetime
from typing import Any

from sqlalchemy import ColumnElement, func, true, tuple_
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import QueryableAttribute, Session

from conclave.sqlalchemy import _binding, _cells, _format, _open_writes, _plain, _record, _unique
from conclave.sqlalchemy._field import ERASED, Cell, ColumnError, Row
from conclave.sqlalchemy._index import Lookup
from conclave.sqlalchemy._model import Changes, Identity, Model, has
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Ciphertext, Encrypted, stored

PAGE_ROWS = 1_000


@dataclass(frozen=True)
class Progress:
    """How far `encrypt_column` has come. All of it is committed."""

    total: int
    """The rows to visit, counted at the start."""
    visited: int = 0
    written: int = 0
    """The other visited rows needed no change."""
    last: Identity | None = None
    """The primary key of the last visited row. Give it as `after` to go on from there."""
    cleared: int = 0
    """The written rows whose value was removed, because their person is erased and it was not under their key."""
    recorded: bool = dataclass_field(default=False, compare=False)
    """At the end: whether the table records the model's binding. That takes a run over all rows, by its owner."""
    waiting: int = 0
    """The erased rows that may still need `previous`, because their erasure can be cancelled. The move stays open."""
    open_writes: int = 0
    """The transactions that wrote to the table before the run, and did not end in time. Their rows may be left out."""


def encrypt_column(
    session: Session,
    attribute: QueryableAttribute[Any],
    *,
    progress: Callable[[Progress], object] | None = None,
    after: Identity | None = None,
    any_key: bool = False,
    page_rows: int = PAGE_ROWS,
) -> Progress:
    """Brings all rows of an encrypted attribute up to date, and commits after each page. You can stop and repeat it.

    This re-encrypts and re-indexes the values with today's binding and the primary versions of their keys, and clears
    the index entries of erased values. If the attribute `replaces` a plain column, it moves the values out of that
    column. It removes the values of erased people that are still plain, or under an earlier key. At the end, it
    records the binding, if the session's role owns the table, and no row can be hidden from it.
    If the binding changes, it records that first, and moves nothing if the role may not do so. It cannot move an
    erased value, so that move does not end while the erasure can be cancelled.
    It first waits for open writes to the table: up to 10 seconds in PostgreSQL, and the driver's `timeout` in SQLite.
    With an `AsyncSession`, call `await session.run_sync(encrypt_column, attribute)`.

    Args:
        session: A session without an open transaction.
        attribute: Such as `Customer.email`.
        progress: Is called after each page.
        after: Visits only rows with a greater primary key.
        any_key: Also accepts values under another key than the model names, for example after you changed the model.
        page_rows: The rows of one transaction.
    """
    column_type = getattr(attribute, "type", None)
    if not isinstance(column_type, Encrypted):
        raise ColumnError(f"{attribute} is not declared with encrypted()")
    if page_rows < 1:
        raise ValueError("page_rows must be 1 or more")
    if session.in_transaction():
        raise ColumnError("encrypt_column commits after each page: first commit or roll back the session")
    if session.connection_callable:
        raise ColumnError("encrypt_column works on one database: call it with a plain Session for each shard")
    field = column_type.field
    table = _Table(session, Model(attribute.parent.mapper, [field]), any_key)
    table.begin()
    open_writes = table.wait_for_writes()
    done = Progress(table.count(after), last=after, open_writes=open_writes)
    while page := table.page(done.last, page_rows):
        written = table.rewrite(done.last, page)
        done = replace(
            done,
            visited=done.visited + len(page),
            written=done.written + len(written),
            last=next(reversed(page)),
            cleared=done.cleared + sum(_is_removed(new.get(field.attribute, True)) for _, new in written),
            waiting=done.waiting + table.waiting(),
        )
        if progress:
            progress(done)
    return replace(done, recorded=after is None and table.record(done))


class _Table:
    def __init__(self, session: Session, model: Model, any_key: bool) -> None:
        self._session, self._model, self._any_key = session, model, any_key
        self._key = model.mapper.primary_key
        (self._field,) = model.fields
        self._schema = ""
        self._lookups: dict[Identity, Lookup] = {}
        """Of the page's new values."""
        self._restorable: set[Identity] = set()
        """The page's erased rows whose erasure can be cancelled."""
        self._form = _binding.Form(self._field, [])

    def begin(self) -> None:
        with self._session.begin():
            source = self._source()
            source.require_transaction()
            self._schema = source.schema(self._field)
            if self._field.plain and not self._any_key:
                _binding.before_migration(self._session, source, self._field)
            self._form = _binding.begin_move(self._session, source, self._field, self._changes)

    def wait_for_writes(self) -> int:
        with self._session.begin():
            return _open_writes.wait(self._source(), self._model)

    def count(self, after: Identity | None) -> int:
        with self._session.begin():
            statement = self._model.select().with_only_columns(func.count()).where(self._after(after))
            return int(self._source().execute(statement).scalar_one())

    def page(self, after: Identity | None, rows: int) -> dict[Identity, Row]:
        with self._session.begin():
            statement = self._model.select().where(self._after(after)).order_by(*self._key).limit(rows)
            return self._model.rows(self._source(), statement)

    def rewrite(self, after: Identity | None, page: dict[Identity, Row]) -> Changes:
        """Calls the cluster without locks. Only rows that somebody has changed meanwhile are done again under locks."""
        self._lookups, self._restorable = {}, set()
        changes = self._changes(page.values())
        if not changes:
            return []
        same_range = self._model.select().where(self._after(after), tuple_(*self._key) <= next(reversed(page)))
        try:
            with self._session.begin():
                source, identity = self._source(), self._model.identity
                source.begin()
                now = self._model.rows(source, same_range.order_by(*self._key), lock=True)
                _plain.check(source, self._field, now)
                same = {key for key, row in now.items() if key in page and has(row, page[key])}
                changes = [(row, new) for row, new in changes if identity(row) in same]
                changes += self._changes(row for key, row in now.items() if key not in same)
                self._model.write(source, changes)
                _binding.check_still_holds(source, self._form)
                if self._field.plain:
                    # A row that is encrypted already may have the same value under another version.
                    lookups = [self._lookups[identity(row)] for row, _ in changes if identity(row) in self._lookups]
                    _unique.check(self._session, source, lookups, with_plain=False)
                return changes
        except _unique.Duplicate as duplicate:
            raise ColumnError(f"{duplicate.orig}: change or delete one, and run encrypt_column again") from None
        except IntegrityError:
            pass  # The database's error can show a row's plaintext, so it must not become the context of the next one.
        raise ColumnError(
            self._duplicate(changes)
            or f"a constraint of the table refuses the new form of {self._field}: "
            "check that its columns allow NULL, also the plain one, and that no two rows in a unique index have the "
            "same value. Then run encrypt_column again"
        )

    def waiting(self) -> int:
        """Of the last page. An erased key does not tell which binding a value has, so each such value counts."""
        moves = (_record.differences(it.get("previous", {}), self._field, self._schema) for it in self._form.records)
        return len(self._restorable) if any(changed.keys() - {"search", "type"} for changed in moves) else 0

    def record(self, done: Progress) -> bool:
        with self._session.begin():
            source = self._source()
            if reason := self._why_partial(source, done):
                logging.getLogger("conclave").warning(
                    "encrypt_column may have left out rows of %s, so keep their keys and plain column: %s",
                    self._field,
                    reason,
                )
                return False
            _binding.check_still_holds(source, self._form)
            return _record.write(source, self._field)

    def _why_partial(self, source: Source, done: Progress) -> str | None:
        owner = self._field.mapper
        if self._model.mapper.persist_selectable is not owner.persist_selectable:
            return f"it has visited a subclass. Give it the attribute of {owner.class_.__name__}"
        if source.may_hide_rows(self._field.sql_column.table):
            return "row-level security applies. Run it as a role that sees all rows"
        if done.open_writes:
            return "an earlier write to the table may still be open. Run it again when that transaction has ended"
        if done.waiting:
            return (
                f"the erasure of {done.waiting} rows can still be cancelled, so keep `previous` and the columns that "
                "it names. Run it again when their keys are destroyed, or first set these values to None"
            )
        return None

    def _duplicate(self, changes: Changes) -> str | None:
        """Names two rows that would get the same entry in a unique index."""
        field, index = self._field, self._field.index
        if not index or not field.declared.unique:
            return None
        wanted = [(row, new[index]) for row, new in changes if new[index]]
        taken = self._model.select().where(self._model.mapper.columns[index].in_([entry for _, entry in wanted]))
        with self._session.begin():
            holders = {row[index]: row for row in self._model.rows(self._source(), taken).values()}
        for row, entry in wanted:
            holder = holders.setdefault(entry, row)
            if self._model.identity(holder) != self._model.identity(row):
                return (
                    f"{self._cell(row)} equals {self._cell(holder)}, but the column is unique: "
                    "change or delete one of the two, and run encrypt_column again"
                )
        return None

    def _changes(self, rows: Iterable[Row]) -> Changes:
        field = self._field
        cells = [self._cell(row) for row in rows]
        opened = _cells.try_to_decrypt(self._session, cells, any_key=self._any_key)
        values = list(zip(cells, _cells.checked(cells, opened.values), strict=True))
        readable = {at: (cell, value) for at, (cell, value) in enumerate(values) if value is not ERASED}
        self._restorable.update(
            self._model.identity(cell.row)
            for at, cell in enumerate(cells)
            if at not in readable and at not in opened.destroyed and not _is_removed(cell.row[field.attribute])
        )
        for cell, value in readable.values():
            self._check_is_kept(cell, value)
        writes = [(cell, value, field) for cell, value in readable.values()]
        sealed = _cells.encrypt(self._session, writes, clear_erased=True)
        changes: Changes = []
        for (at, (cell, value)), (new, lookup) in zip(readable.items(), sealed, strict=True):
            is_plain = field.plain and cell.row[field.plain] is not None
            if value is not None and new[field.attribute] is None and not is_plain:
                if not (self._any_key or (at in opened.earlier and _cells.leaves_key(cell))):
                    self._restorable.add(self._model.identity(cell.row))
                    continue  # The value's own key was erased a moment ago.
                new[field.attribute] = Ciphertext(_format.ERASED_MARK)
            if at in opened.earlier or any(_differs(cell.row[name], new[name]) for name in new):
                changes.append((cell.row, new))
            if lookup:
                self._lookups[self._model.identity(cell.row)] = lookup
        if index := field.index:
            changes += [(cell.row, {index: None}) for cell, value in values if value is ERASED and cell.row[index]]
        return changes

    def _check_is_kept(self, cell: Cell, value: object) -> None:
        field = cell.field
        if value is None:
            return
        if not (field.codec.accepts(value) and _is_same(field.codec.decode(field.encode(value)), value)):
            raise ColumnError(
                f"{cell} is a {type(value).__name__} that would change as {field.declared.kind.__name__}, so it stays "
                "in the plain column: give encrypted() a `type` that holds it, give `replaces` the old type, "
                "or correct the row"
            )

    def _cell(self, row: Row) -> Cell:
        return Cell(self._field, row, self._schema)

    def _after(self, last: Identity | None) -> ColumnElement[bool]:
        return true() if last is None else tuple_(*self._key) > last

    def _source(self) -> Source:
        return Source.of(self._session.connection(bind_arguments={"mapper": self._model.mapper}))


def _is_same(one: object, other: object) -> bool:
    if isinstance(one, datetime) and isinstance(other, datetime):
        # In the hour that the end of summer time repeats, `==` is false between time zones (PEP 495).
        return one.isoformat() == other.isoformat()
    return one == other


def _is_removed(new: object) -> bool:
    return stored(new) in (None, _format.ERASED_MARK)


def _differs(old: object, new: object) -> bool:
    """A new ciphertext under the same version of the same key is not worth a write."""
    if isinstance(old, Ciphertext) and isinstance(new, Ciphertext):
        return _format.key_version(old.data) != _format.key_version(new.data)
    return isinstance(old, Ciphertext) or isinstance(new, Ciphertext) or old != new
