"""Gets the index entries for the searches of a statement."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import product
from typing import Any

from sqlalchemy import BinaryExpression, BindParameter, Enum, Text, TypeDecorator, Uuid, cast, func, literal, select
from sqlalchemy.orm import ORMExecuteState
from sqlalchemy.sql import operators

from conclave.sqlalchemy import _binding, _index
from conclave.sqlalchemy._expressions import Found
from conclave.sqlalchemy._field import Cell, ColumnError, Field
from conclave.sqlalchemy._index import Lookup
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Search


def entries(state: ORMExecuteState, source: Source, searches: Sequence[Found]) -> dict[Search, list[bytes]]:
    wanted = []
    for found in searches:
        field = found.search.target
        names = list(dict.fromkeys([*field.tenant, *(field.previous.tenant if field.previous else ())]))
        for *tenant, value in product(*(_tenants(state, source, found, name) for name in names), found.search.values):
            cell = Cell(field, dict(zip(names, tenant, strict=True)), source.schema(field))
            wanted.append((found.search, Lookup.to_search(cell, value)))
        _binding.before_search(state.session, source, field)
    lookups = [lookup for _, lookup in wanted]
    _index.look_up(state.session, lookups)
    _binding.after_look_up(state.session, source, lookups)
    _index.complete(state.session, source, lookups)
    by_search: dict[Search, list[bytes]] = {found.search: [] for found in searches}
    for search, lookup in wanted:
        by_search[search] += lookup.entries()
    return by_search


def _tenants(state: ORMExecuteState, source: Source, found: Found, name: str) -> list[object]:
    """The values to which the statement limits the tenant's attribute `name`."""
    field, index, where = found.search.target, found.index, found.where
    parameters = state.parameters if isinstance(state.parameters, Mapping) else {}
    tenant = getattr(index.entity_namespace, name, None)
    for condition in where:
        if not isinstance(condition, BinaryExpression) or condition.operator not in (operators.eq, operators.in_op):
            continue
        bind = condition.right
        if tenant is None or hash(condition.left) != hash(tenant.expression) or not isinstance(bind, BindParameter):
            continue
        # A named parameter may get another value later, by `params()`.
        if bind.key in parameters or bind.unique:
            value = parameters.get(bind.key, bind.effective_value)
            values = value if bind.expanding else [value]
            if _has_several_spellings(tenant.type):
                return _spellings(state, source, field, name, values)
            return [_as_returned(source, field, tenant, it) for it in values]
    raise ColumnError(
        f"the index of {field} differs for each `{name}`: "
        f"join `{name} == …` or `{name}.in_(…)` to the search by AND, in the same where()"
    )


def _has_several_spellings(kind: Any) -> bool:
    """Whether the database may take different texts as equal, by ignoring case or trailing spaces."""
    while isinstance(kind, TypeDecorator):
        kind = kind.impl_instance
    kinds = [kind, *kind._variant_mapping.values()]
    return any(getattr(it, "collation", None) or it.__visit_name__ in ("CITEXT", "CHAR", "NCHAR") for it in kinds)


def _spellings(state: ORMExecuteState, source: Source, field: Field, name: str, values: Any) -> list[object]:
    """Each spelling has its own entries, and only the rows know which ones there are."""
    if state.execution_options.get("autoflush", True):
        state.session._autoflush()
    tenant = field.mapper.columns[name]
    # DISTINCT alone would ignore the same differences.
    exact = cast(tenant, Text).collate("C") if source.connection.dialect.name == "postgresql" else func.hex(tenant)
    return list(source.execute(select(tenant, exact).where(tenant.in_(values)).distinct()).scalars())


def _as_returned(source: Source, field: Field, tenant: Any, value: object) -> object:
    """The index has a tenant in the form that the database returns. The tenant's type may accept other forms, too."""
    kind = tenant.type
    if isinstance(kind, TypeDecorator | Enum) or (isinstance(kind, Uuid) and not kind.as_uuid):
        return source.execute(select(literal(value, kind))).scalar()
    with suppress(NotImplementedError):
        if not isinstance(value, kind.python_type):
            raise ColumnError(
                f"to search {field}, give `{tenant.key}` as {kind.python_type.__name__}, not as {type(value).__name__}"
            )
    return value
