"""Walks through SQL expressions. An encrypted column may stand only in a search, or before IS NULL."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from sqlalchemy import (
    BinaryExpression,
    BindParameter,
    BooleanClauseList,
    ClauseElement,
    ColumnClause,
    CompoundSelect,
    Delete,
    FromClause,
    Insert,
    Null,
    Select,
    TextClause,
    TextualSelect,
    Update,
)
from sqlalchemy.orm import RelationshipProperty
from sqlalchemy.sql import operators, visitors

from conclave.sqlalchemy import _text
from conclave.sqlalchemy._types import Encrypted, Search, unreadable


class Found(NamedTuple):
    search: Search
    index: Any
    """The column that is searched."""
    where: Sequence[Any]
    """The conditions that are joined to the search by AND."""


class Walk:
    """Collects what a statement has, and raises `ColumnError` at a column that the database would have to read."""

    def __init__(self, root: Any, selected: Sequence[Any] = ()) -> None:
        """`selected` are entries of the root's SELECT list that the caller decrypts."""
        self.searches: list[Found] = []
        self.writes: list[Any] = []
        self._root, self._selected = root, selected
        self._seen: set[Any] = set()
        self._texts: list[tuple[str, list[set[Any]]]] = []
        self._names: list[tuple[str, Any, set[Any]]] = []
        self._statement: Any = None
        self._froms: list[set[Any]] = [set()]
        """Of the statement that is being visited, and then of those around it."""
        self._visit(root, ())
        for text, froms in self._texts:
            _text.check_fragment(text, froms)
        for name, statement, sources in self._names:
            _check_name(name, statement, sources)

    def _visit(self, element: Any, where: Sequence[Any]) -> None:
        children = element.get_children()
        if isinstance(element, Select | CompoundSelect | Insert | Update | Delete):
            if element not in self._seen:
                self._seen.add(element)
                self._visit_statement(element, list(children))
            return
        if isinstance(element, BooleanClauseList):
            where = [*where, *conjuncts(element)]
        elif isinstance(element, BinaryExpression):
            if isinstance(element.left, ColumnClause) and isinstance(element.right, Null):
                return
            if (search := _search_in(element.right)) is not None:
                self.searches.append(Found(search, element.left, where))
        elif isinstance(element, ColumnClause) and isinstance(element.type, Encrypted):
            raise unreadable(element.type.field)
        elif fragment := _fragment(element):
            # The text of `from_statement` is a whole statement.
            if re.search(r"[^\W\d]", fragment) and element is not getattr(self._root, "element", None):
                self._texts.append((fragment, self._froms))
        elif element.__visit_name__ == "textual_label_reference":
            self._names.append((element.element, self._statement, self._froms[0]))
        elif isinstance(element, TextualSelect):
            # Its columns only name the results of the text.
            return
        elif isinstance(element, FromClause) and element.named_with_column and hasattr(element, "schema"):
            self._froms[0].add(element)
        for child in children:
            self._visit(child, where)

    def _visit_statement(self, statement: Any, children: list[Any]) -> None:
        around = self._statement, self._froms
        self._statement, self._froms = statement, [_joined(statement), *self._froms]
        where = conjuncts(getattr(statement, "whereclause", None))
        for child in self._of_statement(statement, children):
            self._visit(child, where)
        self._statement, self._froms = around

    def _of_statement(self, statement: Any, children: list[Any]) -> list[Any]:
        if isinstance(statement, Insert | Update):
            self.writes.append(statement)
            children += _expressions_in_rows(statement)
        if isinstance(statement, Insert) and statement.select is not None:
            _refuse(statement.select.selected_columns)
        _check_order(statement)
        if statement is self._root:
            for entry in self._selected:
                # The same column may also stand in ORDER BY, so only one of its places is taken out.
                del children[next(at for at, child in enumerate(children) if child is entry)]
        for option in statement._with_options:
            for criterion in _criteria(option):
                check(criterion)
        return children


def check(expression: Any) -> None:
    """For an expression that SQLAlchemy adds while it compiles a statement. A search there fails later."""
    if hasattr(expression, "get_children"):
        Walk(expression)


def conjuncts(condition: Any) -> list[Any]:
    if isinstance(condition, BooleanClauseList) and condition.operator is operators.and_:
        return [part for clause in condition.clauses for part in conjuncts(clause)]
    return [condition]


def _expressions_in_rows(statement: Any) -> list[Any]:
    """SQLAlchemy does not count those of `values([…])` among the children of a statement."""
    rows = (row.values() if isinstance(row, Mapping) else row for rows in statement._multi_values for row in rows)
    values = (it.__clause_element__() if hasattr(it, "__clause_element__") else it for row in rows for it in row)
    return [value for value in values if isinstance(value, ClauseElement)]


def _search_in(operand: Any) -> Search | None:
    return operand.value if isinstance(operand, BindParameter) and isinstance(operand.value, Search) else None


def _fragment(element: Any) -> str:
    """The SQL of `text`, `column` or `literal_column`. Empty for anything else."""
    if isinstance(element, ColumnClause) and (element.is_literal or element.table is None):
        return element.name
    return element.text if isinstance(element, TextClause) else ""


def _criteria(option: Any) -> list[Any]:
    """Of `with_loader_criteria`, `with_expression` and `relationship.and_`."""
    loads = [criterion for load in getattr(option, "context", ()) for criterion in load._extra_criteria]
    if not hasattr(option, "where_criteria"):
        return loads
    if not option.deferred_where_criteria:
        return [option.where_criteria]
    mappers = [it for it in option._all_mappers() if any(isinstance(column.type, Encrypted) for column in it.columns)]
    return [option._resolve_where_criteria(mapper) for mapper in mappers]


def _refuse(columns: Iterable[Any]) -> None:
    for column in columns:
        if isinstance(column.type, Encrypted):
            raise unreadable(column.type.field)


def _check_order(statement: Any) -> None:
    """A fragment of SQL in ORDER BY or GROUP BY can name an entry of the SELECT list, also by its place."""
    for clause in (*getattr(statement, "_order_by_clauses", ()), *getattr(statement, "_group_by_clauses", ())):
        for part in visitors.iterate(clause):
            for term in _fragment(part).split(","):
                first = term.strip().partition(" ")[0].strip('"')
                selected = enumerate(statement.selected_columns.items(), 1)
                _refuse(column for place, (key, column) in selected if first in (key, str(place)))


def _check_name(name: str, statement: Any, froms: Iterable[Any]) -> None:
    """For a string in place of a column, as in `order_by("email")`, `over(order_by="email")` or `distinct("email")`."""
    selected = getattr(statement, "selected_columns", {})
    if name in selected:
        _refuse([selected[name]])
        return
    for column in (it for source in froms for it in source.columns if isinstance(it.type, Encrypted)):
        if name in (column.key, column.type.field.attribute):
            raise unreadable(column.type.field)


def _joined(statement: Any) -> set[Any]:
    """The tables that relationships bring into a statement."""
    earlier = getattr(statement, "_memoized_select_entities", ())
    joins = [join for part in (statement, *earlier) for join in getattr(part, "_setup_joins", ())]
    return {
        table
        for target, *_ in joins
        if isinstance(getattr(target, "property", None), RelationshipProperty)
        for table in (target.comparator.entity.selectable, *target.property.mapper.tables)
    }
