"""Finds values of a plain column that its SQL type shows or compares otherwise than an encrypted column would."""

import json
import re
from collections.abc import Mapping
from decimal import Decimal

from sqlalchemy import JSON, Text, cast, func, text

from conclave.sqlalchemy._field import Cell, ColumnError, Field, Row
from conclave.sqlalchemy._model import Identity, Model, among, parts
from conclave.sqlalchemy._source import Source

DECLARED_TYPE = text(
    "SELECT type FROM pragma_table_info(:table, coalesce(:schema, 'main')) WHERE name = :name COLLATE NOCASE"
)
SCALE = re.compile(r"(?:NUMERIC|DECIMAL)\s*\(\s*\d+\s*,\s*(\d+)\s*\)", re.IGNORECASE)


def check(source: Source, field: Field, rows: Mapping[Identity, Row]) -> None:
    """Fails if `encrypt_column` would change what one of these rows reads as, or which searches find it."""
    if field.plain and field.index and field.declared.kind is str:
        _check_padding(source, field, field.plain, rows)
    if field.plain and field.declared.kind is Decimal and source.connection.dialect.name == "sqlite":
        _check_scale(source, field, field.plain, rows)
    check_json(source, field, rows)


def check_json(source: Source, field: Field, rows: Mapping[Identity, Row]) -> None:
    """Drivers read JSON's numbers as floats, which may have fewer digits than the database."""
    if not field.plain or field.declared.kind not in (dict, list):
        return
    if not isinstance(field.declared.replaced_type, JSON | None):
        return
    model = Model.of(field)
    query = model.select().with_only_columns(*model.mapper.primary_key, cast(model.column(field.plain), Text))
    for part in parts([key for key, row in rows.items() if field.codec.accepts(row[field.plain])]):
        for found in source.execute(query.where(among(model.mapper.primary_key, part))):
            row, stored = rows[tuple(found[:-1])], found[-1]
            if stored and _exact(stored) != _exact(field.encode(row[field.plain])):
                raise ColumnError(
                    f"{Cell(field, row, '')} has a number with more digits than a float holds, so it stays in the "
                    "plain column: make this number a string, or round it"
                )


def _exact(document: str | bytes) -> object:
    return json.loads(document, parse_float=Decimal)


def _check_padding(source: Source, field: Field, plain: str, rows: Mapping[Identity, Row]) -> None:
    """CHAR(n) returns its padding, but ignores it in comparisons."""
    model = Model.of(field)
    value = cast(model.column(plain), Text)
    spaced = [key for key, row in rows.items() if isinstance(row[plain], str) and row[plain].endswith(" ")]
    for part in parts(spaced):
        padded = model.select().where(among(model.mapper.primary_key, part), value == func.rtrim(value))
        for row in model.rows(source, padded.limit(1)).values():
            raise ColumnError(
                f"{Cell(field, row, '')} ends in spaces, which its plain column ignores and a blind index would not: "
                f"change the type of `{field.declared.replaces}` to TEXT without them, and run encrypt_column again"
            )


def _check_scale(source: Source, field: Field, plain: str, rows: Mapping[Identity, Row]) -> None:
    """SQLite keeps a float with all its digits. SQLAlchemy has rounded it to the scale at each read."""
    table, name = field.sql_column.table, field.declared.replaces
    names = {"table": table.name, "schema": source.schema_of(table), "name": name}
    if declared := SCALE.match(source.execute(DECLARED_TYPE, names).scalar() or ""):
        scale = int(declared[1])
        for row in rows.values():
            if isinstance(value := row[plain], Decimal) and Decimal(f"{value:.{scale}f}") != value:
                raise ColumnError(
                    f"{Cell(field, row, '')} has more digits than its plain column declares: set `{name}` to "
                    f"`round({name}, {scale})` in all rows, and run encrypt_column again"
                )
