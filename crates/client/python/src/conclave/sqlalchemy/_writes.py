"""Stores the values of a flush or a bulk insert, and checks the outcome.

A value is bound to its primary key. If that is known, the INSERT gets the ciphertext. Otherwise, and in an UPDATE, the
ORM writes an empty placeholder, and the ciphertext follows in the same transaction.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from sqlalchemy import (
    CHAR,
    NCHAR,
    Column,
    Enum,
    Insert,
    LargeBinary,
    MetaData,
    String,
    Table,
    TypeDecorator,
    Uuid,
    event,
    func,
    update,
)
from sqlalchemy.orm import Session

from conclave._items import id_text
from conclave.errors import KeyErased, NotFound
from conclave.sqlalchemy import _binding, _cells, _plain, _record, _unique
from conclave.sqlalchemy._field import ERASED, Cell, ColumnError, Field, Row
from conclave.sqlalchemy._format import ENTRY_BYTES, index_entry
from conclave.sqlalchemy._index import Lookup
from conclave.sqlalchemy._model import Changes, Identity, Model, among, has, parts
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Ciphertext

CONVERSIONS = ("process_bind_param", "process_result_value", "bind_processor", "result_processor", "bind_expression")


@dataclass(eq=False, repr=False)
class Write:
    """What must be stored in one row."""

    session: Session
    model: Model
    source: Source
    values: dict[Field, object]
    before: Row | None = None
    """The old row, if something that values are bound to may change."""
    foreseen: Row | None = None
    """What the values of a new row are bound to, if that is known before the INSERT."""
    defaulted: Sequence[str] = ()
    """The attributes whose defaults `foresee` has filled in."""
    is_update: bool = False
    is_late: bool = False
    """Whether the values were stored after the ORM's statement."""
    identity: Identity = ()
    """Set after the ORM's statement."""
    stored: dict[str, object] = field(default_factory=dict)
    lookups: list[Lookup] = field(default_factory=list)
    forms: dict[Field, _binding.Form] = field(default_factory=dict)
    """Of the values that are not `None`."""

    def form(self, target: Field) -> Field:
        return self.forms[target].field if target in self.forms else target

    def cell(self, target: Field, row: Row) -> Cell:
        return Cell(target, row, self.source.schema(target))

    def prepare(self, replaced: Identity | None = None) -> dict[str, Ciphertext | None]:
        """Checks the write. Returns what the ORM's statement gets in place of the values."""
        self.source.require_transaction()
        present = {target: value for target, value in self.values.items() if value is not None}
        for target, value in present.items():
            if value is ERASED:
                raise ColumnError(f"ERASED cannot be stored in {target}: set the attribute to a value, or to None")
            target.check(value)
        kept = [it for it in self.model.fields if self.before and self.before[it.attribute] is not None]
        fields = [*present, *(it for it in kept if it not in self.values)]
        self.forms = _binding.before_write(self.session, self.source, fields, replaced if self.values else None)
        earlier = [name for it in present if self.form(it) is not it for name in self.form(it).own_bound]
        if self.foreseen and not all(_is_kept(self.model.column(name), self.foreseen[name]) for name in earlier):
            self.foreseen = None
        if self.foreseen and not event.contains(self.source.connection, "before_execute", _fill_insert):
            event.listen(self.source.connection, "before_execute", _fill_insert, retval=True)
        return {it.attribute: Placeholder(self, it) if it in present else None for it in self.values}

    def revise(self, values: Mapping[Field, object], replaced: Identity | None) -> None:
        """Takes other values after the ORM's statement. `finish` stores them."""
        self.values.update(values)
        self.stored, self.lookups = {}, []
        if any(value is not None for value in values.values()):
            self.prepare(replaced)


class Placeholder(Ciphertext):
    __slots__ = ("target", "write")

    def __init__(self, write: Write, target: Field) -> None:
        super().__init__(b"")
        self.write, self.target = write, target


def foresee(model: Model, values: dict[str, Any]) -> Row | None:
    """What a query will return for the bound attributes of a new row, if that is certain. Fills in their defaults."""
    needed = {*model.key, *(name for target in model.fields for name in target.own_bound)}
    row = {}
    for name in model.bound:
        column = model.column(name)
        if name in needed and values.get(name) is None and (default := _default(model, name)) is not None:
            values[name] = default
        row[name] = values.get(name)
        if name in needed and not _is_kept(column, row[name]):
            return None
    return row


def finish(session: Session, writes: Sequence[Write]) -> None:
    """Runs after the ORM's statements. After an error, the caller must roll back."""
    rows = _read(writes)
    _move(session, rows)
    for (source, _), form in {(it.source, form.field): form for it in writes for form in it.forms.values()}.items():
        _binding.after_write(source, form)
    late = []
    for write, row in rows.items():
        bound = {name for target in write.values for name in (*target.own_bound, *write.form(target).own_bound)}
        # A bulk insert leaves NULL out, and a plain column then gets its DEFAULT.
        is_clear = all(row[target.plain] is None for target in write.values if target.plain)
        if write.stored and write.foreseen and is_clear and has(row, {name: write.foreseen[name] for name in bound}):
            write.model.check_stored(row, write.stored)
        else:
            write.is_late = True
            late.append((write, row))
    _encrypt(late)
    changes: dict[tuple[Model, Source], Changes] = defaultdict(list)
    for write, row in late:
        if not has(row, write.stored):
            changes[write.model, write.source].append((row, write.stored))
    for (model, source), group in changes.items():
        model.write(source, group)
    _clear_unknown_entries([(write, row) for write, row in late if write.is_update or write.foreseen])
    for source in dict.fromkeys(write.source for write in writes):
        _unique.after_write(session, source, [it for write in writes if write.source == source for it in write.lookups])


def _clear_unknown_entries(writes: Sequence[tuple[Write, Row]]) -> None:
    """The table may have a blind index that this model lacks. Searches notice a missing entry, but no stale one."""
    groups: dict[tuple[Field, Source], list[Row]] = defaultdict(list)
    for write, row in writes:
        for target in write.values:
            if not target.index:
                groups[target, write.source].append(row)
    for (target, source), rows in groups.items():
        own, name = target.sql_column.table, f"{target.sql_column.name}_index"
        if all(it.name != name for it in own.columns) and source.has_binary_column(own, name):
            key = [Column(it.name, it.type) for it in own.primary_key]
            table = Table(own.name, MetaData(), *key, Column(name, LargeBinary), schema=own.schema)
            for part in parts([tuple(row[it] for it in target.row_id) for row in rows]):
                # A column that only happens to have this name keeps its values.
                stale = (
                    among(key, part),
                    func.length(table.c[name]).in_(ENTRY_BYTES),
                    table.c[name] < index_entry(2**16),
                )
                source.execute(update(table).where(*stale).values({name: None}))


def _fill_insert(_connection: object, statement: object, many: Any, one: Any, _options: object) -> tuple[Any, ...]:
    """Listens to `before_execute`. No event of the ORM has all rows of an INSERT, which one call is to encrypt."""
    if not isinstance(statement, Insert):
        return statement, many, one
    rows = many or [one]
    writes = dict.fromkeys(value.write for row in rows for value in row.values() if type(value) is Placeholder)
    if not writes:
        return statement, many, one
    _encrypt([(write, write.foreseen) for write in writes if write.foreseen and not write.stored])
    filled = [_filled(row) for row in rows]
    # All rows need the same keys. In the table of a subclass, the ORM does not name the blind index.
    blank = dict.fromkeys(key for row in filled for key in row)
    return statement, [blank | row for row in filled], {}


def _filled(parameters: Mapping[str, Any]) -> dict[str, Any]:
    filled = dict(parameters)
    for key, value in parameters.items():
        if type(value) is Placeholder:
            filled[key] = value.write.stored.get(value.target.attribute, value)
            if index := value.target.index:
                filled[index] = value.write.stored.get(index)
    return filled


def _encrypt(writes: Sequence[tuple[Write, Row]]) -> None:
    if not writes:
        return
    cells = [
        (write.cell(target, row), value, write.form(target))
        for write, row in writes
        for target, value in write.values.items()
    ]
    results = iter(_cells.encrypt(writes[0][0].session, cells))
    for write, _ in writes:
        sealed = [next(results) for _ in write.values]
        write.stored = {name: value for it in sealed for name, value in it.stored.items()}
        write.lookups = [it.lookup for it in sealed if it.lookup]


def _read(writes: Sequence[Write]) -> dict[Write, Row]:
    """Reads the written rows. A value must be bound to what a later query will see, whatever the object says."""
    groups: dict[tuple[Model, Source], list[Write]] = defaultdict(list)
    for write in writes:
        groups[write.model, write.source].append(write)
    rows: dict[Write, Row] = {}
    for (model, source), group in groups.items():
        can_read = all(_binding.can_read(source, target) for target in model.fields)
        found = model.read(source, [write.identity for write in group]) if can_read else {}
        rows |= {write: found[write.identity] for write in group if write.identity in found}
        missing = [write for write in group if write.identity not in found]
        # An application may insert rows that it cannot read. If it can, the database has changed their primary keys.
        if missing and (not can_read or any(map(source.may_hide_rows, _tables(model)))):
            missing = [write for write in missing if not write.stored]
        for write in missing:
            raise ColumnError(
                f"the written row of {model.fields[0].table} cannot be read by the primary key {write.identity!r}: "
                "give the key in the form in which the database returns it, or let the application read the row"
            )
    return rows


def _tables(model: Model) -> list[Table]:
    return [table for table in model.mapper.tables if isinstance(table, Table)]


def _move(session: Session, rows: Mapping[Write, Row]) -> None:
    """Adds the values that stay the same, but get another primary key, tenant or person."""
    moves = [
        (write, write.cell(target, write.before), row)
        for write, row in rows.items()
        if write.before
        for target in write.model.fields
        if not has(row, {name: write.before[name] for name in target.bound})
    ]
    _keep_people(session, [(write.source, cell, row) for write, cell, row in moves])
    moved = [(write, cell) for write, cell, _ in moves if cell.field not in write.values]
    for (write, cell), value in zip(moved, _cells.decrypt(session, [cell for _, cell in moved]), strict=True):
        if value is ERASED:
            raise KeyErased(f"{cell} is erased, so it cannot move with its row: give it a new value", "KEY_STATE")
        _plain.check_json(write.source, cell.field, {write.identity: cell.row})
        write.values[cell.field] = value
        if value is not None and cell.field not in write.forms:
            records = _record.read(write.source, cell.field)
            write.forms[cell.field] = _binding.form(session, write.source, cell.field, records, write.identity)


def _keep_people(session: Session, moves: Sequence[tuple[Source, Cell, Row]]) -> None:
    """Refuses to give a person a new id. Erasing its key would leave their values in backups readable."""
    doubtful = [(cell, cell._replace(row=new)) for source, cell, new in moves if _may_rename(source, cell, new)]
    states = iter(_cells.key_states(session, [cell for pair in doubtful for cell in pair]))
    for cell, _ in doubtful:
        old, new = next(states), next(states)
        if isinstance(new, NotFound) and not isinstance(old, KeyErased | NotFound):
            raise ColumnError(
                f"{cell} would get a new key for the same person, and erasing them would then miss the old one. Keep "
                f"`{cell.field.declared.person}` as it is: name people by a random id that never changes. If the row "
                "does go to another person, give encrypted() `movable=True`"
            )


def _may_rename(source: Source, cell: Cell, new: Row) -> bool:
    """Whether only the person's id has changed, and no row has the old one. Otherwise the row has moved."""
    target, old, person = cell.field, cell.row, cell.field.declared.person
    if not person or target.declared.movable or _is_reference(target, person):
        return False
    if any(row[name] is None for row in (old, new) for name in target.own_bound):
        return False
    if {name for name in target.own_bound if old[name] != new[name]} != {person}:
        return False
    model = Model.of(target)
    same_person = (model.column(name) == old[name] for name in (*target.tenant, person))
    return source.execute(model.select().where(*same_person).limit(1)).first() is None


def _is_reference(target: Field, name: str) -> bool:
    return any(key.column.table not in target.mapper.tables for key in target.mapper.columns[name].foreign_keys)


def _default(model: Model, name: str) -> object:
    """The attribute's default, if Python computes it without a look at the statement."""
    # With joined inheritance, the parent's column is the last.
    default: Any = model.mapper.column_attrs[name].columns[-1].default
    if default is not None and default.is_scalar:
        return default.arg
    # SQLAlchemy wraps a function that takes no context.
    return (
        default.arg(None)
        if default is not None and default.is_callable and hasattr(default.arg, "__wrapped__")
        else None
    )


def _is_kept(column: Column[Any], value: object) -> bool:
    """Whether the database returns this id as it is given."""
    kind: Any = column.type
    while isinstance(kind, TypeDecorator):
        if any(getattr(type(kind), name) is not getattr(TypeDecorator, name) for name in CONVERSIONS):
            return False
        kind = kind.impl_instance
    if isinstance(kind, CHAR | NCHAR | Enum) or (isinstance(kind, Uuid) and not kind.as_uuid) or not id_text(value):
        return False
    if isinstance(kind, String) and isinstance(value, str) and kind.length and len(value) > kind.length:
        return False  # PostgreSQL cuts the spaces at its end.
    try:
        return type(value) is kind.python_type
    except NotImplementedError:
        return False
