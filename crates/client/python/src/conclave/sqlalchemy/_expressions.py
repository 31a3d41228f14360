"""Walks through SQL expressions. An encrypted column may stand only in a search, or before IS NULL."""

import re
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from sqlalchemy import (
    BinaryExpression,
    BindParameter,
    BooleanClauseList,
    ColumnClause,
    Delete,
    FromClause,
    Insert,
    Null,
    Select,
    TextClause,
    TextualSelect,
    Update,
)
from sqlalchemy.sql import operators, visitors

from conclave.sqlalchemy._field import Field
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
        self._texts: list[str] = []
        self._tables: set[Any] = set()
        self._visit(root, ())
        if self._texts:
            fields = [it.type.field for table in self._tables for it in table.columns if isinstance(it.type, Encrypted)]
            for text in self._texts:
                check_text(text, fields)

    def _visit(self, element: Any, where: Sequence[Any]) -> None:
        children = element.get_children()
        if isinstance(element, Select | Insert | Update | Delete):
            if element in self._seen:
                return
            self._seen.add(element)
            children = self._of_statement(element, list(children))
            where = conjuncts(getattr(element, "whereclause", None))
        elif isinstance(element, BooleanClauseList):
            where = [*where, *conjuncts(element)]
        elif isinstance(element, BinaryExpression):
            if isinstance(element.left, ColumnClause) and isinstance(element.right, Null):
                return
            if (search := _search_in(element.right)) is not None:
                self.searches.append(Found(search, element.left, where))
        elif isinstance(element, ColumnClause) and isinstance(element.type, Encrypted):
            raise unreadable(element.type.field)
        elif fragment := _fragment(element):
            self._texts.append(fragment)
        elif isinstance(element, TextualSelect):
            # Its columns only name the results of the text.
            return
        elif isinstance(element, FromClause) and element.named_with_column and hasattr(element, "schema"):
            self._tables.add(element)
        for child in children:
            self._visit(child, where)

    def _of_statement(self, statement: Any, children: list[Any]) -> list[Any]:
        if isinstance(statement, Insert | Update):
            self.writes.append(statement)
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


def check_text(text: str, fields: Iterable[Field]) -> None:
    """Finds the name of an encrypted column in a piece of SQL. A whole query in the text has its own names."""
    text = re.sub(r"'[^']*'|\bas\s+\w+", "", text.replace('"', ""), flags=re.IGNORECASE)
    if re.search(r"\bselect\b", text, re.IGNORECASE):
        return
    for field in fields:
        table, column = re.escape(field.sql_column.table.name), re.escape(field.sql_column.name)
        if re.search(rf"(\b{table}\.|(?<![\w.:])){column}\b(?!\s*[.(]|\s+is\s+(not\s+)?null)", text, re.IGNORECASE):
            raise unreadable(field)


def conjuncts(condition: Any) -> list[Any]:
    if isinstance(condition, BooleanClauseList) and condition.operator is operators.and_:
        return [part for clause in condition.clauses for part in conjuncts(clause)]
    return [condition]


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
    """`order_by("email")` and `group_by("email")` name a column or a label by text. So do fragments of SQL."""
    for clause in (*getattr(statement, "_order_by_clauses", ()), *getattr(statement, "_group_by_clauses", ())):
        for part in visitors.iterate(clause):
            for term in _fragment(part).split(","):
                first = term.strip().partition(" ")[0].strip('"')
                selected = enumerate(statement.selected_columns.items(), 1)
                _refuse(column for place, (key, column) in selected if first in (key, str(place)))
            if isinstance(name := getattr(part, "element", None), str):
                _refuse(column for key, column in statement.selected_columns.items() if key == name)
                for column in (it for source in statement.columns_clause_froms for it in source.columns):
                    if isinstance(column.type, Encrypted) and name in (column.key, column.type.field.attribute):
                        raise unreadable(column.type.field)
