"""Keeps a blind index unique when only another column of the unique rule changes, such as `deleted` or `shop`.

The database compares entries of one form. So this has work only while a table has entries of several forms.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import Index, Update, select
from sqlalchemy.orm import ORMExecuteState, Session, SessionTransaction

from conclave.errors import KeyDisabled, PermissionDenied
from conclave.sqlalchemy import _cells, _index, _unique
from conclave.sqlalchemy._calls import ok
from conclave.sqlalchemy._field import Cell, Erased, Field
from conclave.sqlalchemy._format import index_version
from conclave.sqlalchemy._model import Identity, Model
from conclave.sqlalchemy._rules import changes_by_itself
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Encrypted

_WORDS = "conclave.words"

_unchecked: WeakKeyDictionary[Session, list[tuple[Source, Field, Sequence[Identity]]]] = WeakKeyDictionary()
"""Rows that needed no check when they changed. Another transaction may add a new form before the commit."""


def columns(field: Field) -> list[Any]:
    """The other columns that decide whether two rows with the same value are duplicates."""
    words = {word for rule in _index.unique_rules(field) for word in _words(rule)}
    others = words - {str(field.index).lower()}
    return [column for column in field.sql_column.table.columns if column.name.lower() in others] if others else []


def affected(table_columns: Iterable[Any], written: Collection[str]) -> list[Field]:
    """The fields whose unique rules an UPDATE of these columns or attributes may break."""
    fields = [column.type.field for column in table_columns if isinstance(column.type, Encrypted)]
    return [field for field in fields if any(_is_written(field, column, written) for column in columns(field))]


def check(session: Session, source: Source, field: Field, identities: Sequence[Identity]) -> None:
    """Runs after these rows have changed. After an error, the caller must roll back."""
    if not _has_several_forms(source, field):
        _unchecked.setdefault(session, []).append((source, field, identities))
        return
    cells = [Cell(field, row, source.schema(field)) for row in Model.of(field).read(source, identities).values()]
    opened = zip(cells, _cells.try_to_decrypt(session, cells).values, strict=True)
    # A program may change a row that it cannot read. The database's own check is then the only one.
    lookups = [
        _index.Lookup.to_search(cell, ok(cell, value))
        for cell, value in opened
        if value is not None and not isinstance(value, Erased | PermissionDenied | KeyDisabled)
    ]
    _index.look_up(session, lookups)
    _unique.after_write(session, source, lookups)


@contextmanager
def checking(state: ORMExecuteState, statement: Any, source: Source, fields: Iterable[Field]) -> Iterator[None]:
    """Surrounds a bulk statement that affects these fields."""
    session = state.session
    doubtful = [field for field in dict.fromkeys(fields) if _has_several_forms(source, field)]
    if not doubtful:
        yield
        return
    source.require_transaction()
    if state.execution_options.get("autoflush", True):
        session._autoflush()
    changed = {field: _watch(state, statement, source, field) for field in doubtful}
    # As in a flush: after an error, the session can only roll back.
    with session._autobegin_t()._begin():
        source.begin()
        yield
        for field, identities in changed.items():
            check(session, source, field, identities())
        source.commit()


def before_commit(session: Session) -> None:
    if not session.in_nested_transaction():
        # The rows stay noted, because the program may repeat a commit that has failed. `check` adds to the list.
        for source, field, identities in list(_unchecked.get(session, ())):
            check(session, source, field, identities)


def after_transaction_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _unchecked.pop(session, None)


def _watch(state: ORMExecuteState, statement: Any, source: Source, field: Field) -> Callable[[], list[Identity]]:
    """Runs before the statement. Afterwards, the result names the rows that it may have changed."""
    model, rows = Model.of(field), state.parameters
    keys = model.select().with_only_columns(*model.mapper.primary_key)
    if not isinstance(statement, Update) or statement.table != field.sql_column.table:
        # An upsert, an alias or a CTE. Only the whole table shows which rows it changes.
        query = keys.add_columns(*columns(field))

        def scopes() -> dict[Identity, object]:
            return {tuple(row[: len(model.key)]): row for row in source.execute(query)}

        before = scopes()
        return lambda: [identity for identity, row in scopes().items() if before.get(identity, row) != row]
    if state.is_orm_statement and rows and not isinstance(rows, Mapping):
        return lambda: [model.identity(row) for row in rows]
    sets = [rows] if isinstance(rows, Mapping) else rows or [{}]
    found = [tuple(row) for it in sets for row in source.execute(keys.where(*statement._where_criteria), it)]
    return lambda: found


def _is_written(field: Field, column: Any, written: Collection[str]) -> bool:
    names = [name for name, mapped in field.mapper.columns.items() if mapped is column]
    return changes_by_itself(column) or any(name in written for name in (column.key, *names))


def _words(rule: Any) -> set[str]:
    """A rule may be text, so its columns are found by their names."""
    if _WORDS not in rule.info:
        conditions = [value for option, value in rule.dialect_kwargs.items() if option.endswith("_where")]
        parts = [*(rule.expressions if isinstance(rule, Index) else rule.columns), *conditions]
        text = " ".join(str(getattr(part, "expression", part)) for part in parts if part is not None)
        rule.info[_WORDS] = set(re.findall(r"\b\w+\b(?!\.)", text.lower()))
    words: set[str] = rule.info[_WORDS]
    return words


def _has_several_forms(source: Source, field: Field) -> bool:
    """Only its version shows in an entry. In a schema, entries of 0.3.0 may be among the bound ones."""
    if field.previous or field.plain or field.schema(source.schema(field)):
        return True
    index = Model.of(field).column(field.index or "")
    entries = select(index).where(index.is_not(None)).limit(1)
    ends = [source.execute(entries.order_by(order)).scalar() for order in (index, index.desc())]
    return len({index_version(entry) for entry in ends if entry}) > 1
