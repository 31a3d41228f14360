"""Keeps a blind index unique where the database cannot: between versions of its key, bindings, and plain rows."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import ColumnElement, Index, Select, UniqueConstraint, func, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import Session, SessionTransaction

from conclave.sqlalchemy import _binding, _index
from conclave.sqlalchemy._field import ColumnError, Field
from conclave.sqlalchemy._index import Lookup
from conclave.sqlalchemy._model import Identity, Model, parts
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import plain_among


class Duplicate(IntegrityError, ColumnError):
    """Applications catch it as they catch the database's own refusal."""

    def __init__(self, message: str) -> None:
        super().__init__(None, None, ColumnError(message))


_written: WeakKeyDictionary[Session, dict[Source, list[Lookup]]] = WeakKeyDictionary()
"""The unique values of each open transaction."""


def check(session: Session, source: Source, lookups: Iterable[Lookup], *, with_plain: bool) -> list[Lookup]:
    """Takes values that were just written. Returns those of unique columns."""
    unique = [lookup for lookup in lookups if _index.unique_rules(lookup.cell.field)]
    _index.complete(session, source, unique)
    _check(source, unique, with_plain)
    return unique


def after_write(session: Session, source: Source, lookups: Sequence[Lookup]) -> None:
    _binding.after_look_up(session, source, lookups)
    unique = check(session, source, lookups, with_plain=True)
    if readable := [lookup for lookup in unique if _binding.can_read(source, lookup.cell.field)]:
        _written.setdefault(session, {}).setdefault(source, []).extend(readable)


def before_commit(session: Session) -> None:
    """Since the write, another transaction may have committed the same value under another version."""
    if not session.in_nested_transaction():
        for source, lookups in _written.get(session, {}).items():
            _index.complete(session, source, lookups, newer=True)
            _check(source, lookups, with_plain=False)


def after_transaction_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None:
        _written.pop(session, None)


def _check(source: Source, lookups: Sequence[Lookup], with_plain: bool) -> None:
    groups: dict[Field, list[Lookup]] = defaultdict(list)
    for lookup in lookups:
        groups[lookup.cell.field].append(lookup)
    for field, group in groups.items():
        compare_plain = with_plain and _has_plain_rows(source, field)
        doubtful = [lookup for lookup in group if compare_plain or len(lookup.entries()) > 1]
        for rule in _index.unique_rules(field):
            _check_rule(source, field, rule, doubtful, compare_plain)


def _has_plain_rows(source: Source, field: Field) -> bool:
    if not field.plain:
        return False
    model = Model.of(field)
    statement = model.select().with_only_columns(*model.mapper.primary_key)
    return source.execute(statement.where(model.column(field.plain).is_not(None)).limit(1)).first() is not None


def _check_rule(
    source: Source, field: Field, rule: Index | UniqueConstraint, lookups: Sequence[Lookup], compare_plain: bool
) -> None:
    """Fails if two rows have one of these values, and agree in the rule's other columns."""
    model = Model.of(field)
    index = model.column(field.index or "")
    expressions: Iterable[Any] = rule.expressions if isinstance(rule, Index) else rule.columns
    others = [part for part in expressions if not (hasattr(part, "shares_lineage") and part.shares_lineage(index))]
    scope = [*map(model.column, field.tenant), *others]
    keys = model.select().with_only_columns(*model.mapper.primary_key)
    dialect = source.connection.dialect.name
    if (partial := rule.dialect_kwargs.get(f"{dialect}_where")) is not None:
        keys = keys.where(text(f"({partial})") if isinstance(partial, str) else partial)
    nulls_collide = rule.dialect_kwargs.get(f"{dialect}_nulls_not_distinct")

    for same in _repeated(source, field, keys, lookups, compare_plain):
        has_it: ColumnElement[bool] = index.in_({entry for lookup in same for entry in lookup.entries()})
        if compare_plain:
            has_it |= plain_among(field, model.column(field.plain or ""), [same[0].value])
        # Equal ranks are what the database takes for equal, by its types and collations.
        ranked = keys.add_columns(func.dense_rank().over(order_by=scope), *scope).where(has_it)
        holders: dict[int, Identity] = {}
        for row in source.execute(ranked.order_by(*model.mapper.primary_key)):
            identity, (rank, *within) = tuple(row[: len(model.key)]), row[len(model.key) :]
            if (nulls_collide or None not in within) and (holder := holders.setdefault(rank, identity)) != identity:
                rows_named = " and ".join(", ".join(map(str, it)) for it in (holder, identity))
                raise Duplicate(f"{field} is unique, but the rows {rows_named} have the same value")


def _repeated(
    source: Source, field: Field, keys: Select[Any], lookups: Sequence[Lookup], compare_plain: bool
) -> list[list[Lookup]]:
    """The lookups of each value that several of the rows of `keys` have."""
    model, canonical = Model.of(field), field.codec.canonical
    assert canonical
    index = model.column(field.index or "")
    value_of: dict[bytes, bytes] = {}
    groups: dict[bytes, list[Lookup]] = defaultdict(list)
    for lookup in lookups:
        groups[value := canonical(lookup.value)].append(lookup)
        value_of |= dict.fromkeys(lookup.entries(), value)
    holders: dict[bytes, set[Identity]] = defaultdict(set)
    for part in parts(list(value_of)):
        for row in source.execute(keys.add_columns(index).where(index.in_(part))):
            holders[value_of[row[-1]]].add(tuple(row[:-1]))
    for values in parts([lookup.value for lookup in lookups] if compare_plain else []):
        plain = model.column(field.plain or "")
        for row in source.execute(keys.add_columns(plain).where(plain_among(field, plain, values))):
            if field.codec.accepts(row[-1]):
                holders[canonical(row[-1])].add(tuple(row[:-1]))
    return [same for value, same in groups.items() if len(holders[value]) > 1]
