"""Finds the names of encrypted columns in fragments of SQL text."""

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from conclave.sqlalchemy._field import Field
from conclave.sqlalchemy._types import Encrypted, unreadable

Scope = dict[str, dict[str, Field | None]]
"""The tables and aliases of one query, with their columns. A plain column has no field."""

UNKNOWN = ""
"""Stands in a scope for tables that no model describes. They may have any column."""

_NAMES = r"\(\s*[\w.]+(\s*,\s*[\w.]+)*\s*\)"
_NULL_TEST = r"\s+(is\s*null|(is\s+)?not\s*null)\b"
_ONLY_NULL = re.compile(rf"(\bcoalesce\s*{_NAMES}|[\w.]+){_NULL_TEST}|\b(num_nonnulls|num_nulls|count)\s*{_NAMES}")
_SIZE_LIMIT = re.compile(r"(?<!not )\b(octet_)?length\s*\(\s*[\w.]+\s*\)\s*<=?\s*[:\d]")
_SOURCE = re.compile(r"(\bfrom\b|\bjoin\b|,)\s*(?:\w+\.)?(\w*)(?=(?:\s+(?:as\s+)?(\w+))?)")


def check_fragment(text: str, froms: Sequence[Iterable[Any]]) -> None:
    """`froms` has the FROM list of the fragment's own statement, and then those of the statements around it."""
    columns = [[column for source in sources for column in source.columns] for sources in froms]
    models = {source.metadata for sources in froms for source in sources if hasattr(source, "metadata")}
    _check(_normal(text), [_scope(it) for it in columns], models)


def check_rule(text: str, field: Field) -> None:
    """For a constraint. A ciphertext is longer than its value, so a limit on its size lets no wrong value in."""
    column = field.sql_column
    _check(_SIZE_LIMIT.sub("", _normal(text)), [{column.table.name.lower(): {column.name.lower(): field}}], ())


def _normal(text: str) -> str:
    return re.sub(r"'[^']*'", "''", text).replace('"', "").lower()


def _scope(columns: Iterable[Any]) -> Scope:
    scope: Scope = {}
    for column in columns:
        names = scope.setdefault(str(getattr(getattr(column, "table", None), "name", "?")).lower(), {})
        field = column.type.field if isinstance(column.type, Encrypted) else None
        names.setdefault(str(column.name).lower(), field)
        if field and field.declared.replaces:
            # The plain column lacks the rows that are encrypted already.
            names[field.declared.replaces.lower()] = field
    return scope


def _check(text: str, scopes: list[Scope], models: Iterable[Any]) -> None:
    text, subqueries = _split(text)
    if re.search(r"\bselect\b", text):
        scopes = [_own_scope(text, models), *scopes]
    for subquery in subqueries:
        _check(subquery, scopes, models)
    text = re.sub(r"\bas\s+\w+", "", _ONLY_NULL.sub("", text))
    for name in {name for scope in scopes for columns in scope.values() for name, field in columns.items() if field}:
        for table in re.findall(rf"(?:\b(\w+)\.|(?<![\w.:])){re.escape(name)}\b(?!\s*[.(])", text):
            for field in _resolve(table, name, scopes):
                if field:
                    raise unreadable(field)


def _resolve(table: str, name: str, scopes: list[Scope]) -> list[Field | None]:
    """As in SQL, the innermost query that has the name counts."""
    for scope in scopes:
        if table and table in scope:
            return [scope[table].get(name)]
        found = [columns[name] for columns in scope.values() if name in columns]
        if not table and (found or UNKNOWN in scope):
            return found
    return []


def _own_scope(query: str, models: Iterable[Any]) -> Scope:
    tables = {table.name.lower(): table for metadata in models for table in metadata.tables.values()}
    scope: Scope = {}
    for clause in re.findall(r"\bfrom\b.*?(?=\b(?:where|group|order|select)\b|$)", query, re.DOTALL):
        for _, name, alias in _SOURCE.findall(clause):
            columns = _scope(tables[name].columns)[name] if name in tables else scope.setdefault(UNKNOWN, {})
            scope |= dict.fromkeys(filter(None, (name, alias)), columns)
    return scope


def _split(text: str) -> tuple[str, list[str]]:
    """The text without its subqueries, and these."""
    subqueries = []
    while start := re.search(r"\(\s*(select|with)\b", text):
        end = next(_closing(text, start.start()), len(text))
        subqueries.append(text[start.start() + 1 : end])
        text = f"{text[: start.start()]}(){text[end + 1 :]}"
    return text, subqueries


def _closing(text: str, start: int) -> Iterator[int]:
    depth = 0
    for at in range(start, len(text)):
        depth += (text[at] == "(") - (text[at] == ")")
        if depth == 0:
            yield at
