"""`Model`: a mapped class with encrypted attributes, and the SQL that reads and writes their stored form."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, TypeVar

from sqlalchemy import Column, ColumnElement, Select, Table, and_, bindparam, false, null, or_, select, update
from sqlalchemy.orm import Mapper

from conclave.sqlalchemy._field import ColumnError, Field, Row
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Encrypted, stored

Identity = tuple[Any, ...]
"""The values of a primary key."""

Changes = list[tuple[Row, Row]]
"""Rows, each with its new values."""

Part = TypeVar("Part")

# SQLite nests an expression at most 1,000 deep.
ROWS_PER_SELECT_MAX = 500


class Model:
    def __init__(self, mapper: Mapper[Any], fields: Sequence[Field] | None = None) -> None:
        self.mapper = mapper
        self.fields = fields or [column.type.field for column in mapper.columns if isinstance(column.type, Encrypted)]
        self.key = [mapper.get_property_by_column(column).key for column in mapper.primary_key]
        """The attributes of the primary key."""
        self.bound = list(dict.fromkeys([*self.key, *(name for field in self.fields for name in field.bound)]))
        self.bound_names = frozenset(self.bound)
        self.has_plain = any(field.plain for field in self.fields)
        names = [name for field in self.fields for name in (field.attribute, field.index, field.plain) if name]
        self._names = list(dict.fromkeys([*self.bound, *names]))

    @staticmethod
    def of(field: Field) -> "Model":
        return Model(field.mapper, [field])

    def identity(self, row: Row) -> Identity:
        return tuple(row[name] for name in self.key)

    def column(self, name: str) -> Column[Any]:
        return self.mapper.columns[name]

    def generated(self) -> list[str]:
        """The attributes that the database sets in each UPDATE."""
        counter = None if self.mapper.version_id_generator else self.mapper.version_id_col
        columns = self.mapper.columns.items()
        return [name for name, it in columns if it is counter or getattr(it, "server_onupdate", None) is not None]

    def select(self) -> Select[Any]:
        """Selects the stored values, and all that they are bound to."""
        return select(*map(self.column, self._names)).select_from(self.mapper.persist_selectable)

    def rows(self, source: Source, statement: Select[Any], *, lock: bool = False) -> dict[Identity, Row]:
        """Executes a statement that comes from `select`. With `lock`, nobody else can change these rows."""
        if lock:
            statement = statement.with_for_update()
            if source.connection.dialect.name == "sqlite":
                # SQLite ignores FOR UPDATE. Any UPDATE locks the whole database.
                column = self.column(self.fields[0].attribute)
                source.execute(update(column.table).values({column: None}).where(false()))
        rows = (dict(zip(self._names, row, strict=True)) for row in source.execute(statement))
        return {self.identity(row): row for row in rows}

    def read(self, source: Source, wanted: Sequence[Identity], *, lock: bool = False) -> dict[Identity, Row]:
        """Returns those of the `wanted` rows that exist."""
        rows: dict[Identity, Row] = {}
        for part in parts(wanted):
            rows |= self.rows(source, self.select().where(among(self.mapper.primary_key, part)), lock=lock)
        return rows

    def write(self, source: Source, changes: Changes) -> None:
        """Stores the new values, and reads them back. After an error, the caller must roll back."""
        groups: dict[tuple[str, ...], list[Row]] = defaultdict(list)
        for row, new in changes:
            groups[tuple(new)].append({f"_{name}": value for name, value in {**row, **new}.items()})
        plain = {field.plain for field in self.fields}
        for names, parameters in groups.items():
            columns = {name: self.column(name) for name in names}
            # With joined inheritance, a row is in several tables.
            for table in dict.fromkeys(column.table for column in columns.values()):
                values: dict[Any, Any] = {
                    column: null() if name in plain else bindparam(f"_{name}")
                    for name, column in columns.items()
                    if column.table is table
                }
                source.execute(self._update(table).values(values), parameters)
        # A count of rows would not show a trigger that keeps the old value.
        found = self.read(source, [self.identity(row) for row, _ in changes])
        for row, new in changes:
            self.check_stored(found.get(self.identity(row)), {**{name: row[name] for name in self.bound}, **new})

    def check_stored(self, row: Row | None, expected: Row) -> None:
        if row is None or not has(row, expected):
            raise ColumnError(
                f"the database has not stored what was written to {self.fields[0].sql_column.table.name}, so all is "
                "rolled back. Look for a policy, rule or trigger that ignores or changes the write. If the table takes "
                "only INSERT, let the application choose the primary key, for example by `default=uuid4`"
            )

    def _update(self, table: Table) -> Any:
        attribute = self.mapper.get_property_by_column
        where = (column == bindparam(f"_{attribute(column).key}") for column in table.primary_key)
        # To the application, the row does not change. So columns such as `updated_at` keep their values.
        return update(table).where(*where).values({it: it for it in table.columns if it.onupdate is not None})


def has(row: Row, values: Row) -> bool:
    return all(stored(row[name]) == stored(value) for name, value in values.items())


def parts(whole: Sequence[Part]) -> Iterator[Sequence[Part]]:
    """As many as one statement can name."""
    return (whole[at : at + ROWS_PER_SELECT_MAX] for at in range(0, len(whole), ROWS_PER_SELECT_MAX))


def among(columns: Sequence[Any], wanted: Sequence[Identity]) -> ColumnElement[bool]:
    if len(columns) == 1:
        condition: ColumnElement[bool] = columns[0].in_([identity[0] for identity in wanted])
        return condition
    # For `(a, b) IN (…)`, SQLite would scan the table.
    return or_(*(and_(*(column == part for column, part in zip(columns, row, strict=True))) for row in wanted))
