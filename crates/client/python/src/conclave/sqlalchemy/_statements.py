"""Looks at each statement of a session: refuses what cannot work on ciphertext, and passes the rest on."""

from typing import Any

from sqlalchemy import Delete
from sqlalchemy.engine import Result
from sqlalchemy.orm import ORMExecuteState
from sqlalchemy.sql import ClauseElement
from sqlalchemy.sql.lambdas import StatementLambdaElement

from conclave.sqlalchemy import _bulk, _inserts, _scopes, _searches, _selects
from conclave.sqlalchemy._expressions import Walk
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import ENTRIES


def execute(state: ORMExecuteState) -> Result[Any] | None:
    """Listens to `do_orm_execute`."""
    if state.is_column_load or not isinstance(state.statement, ClauseElement):
        return None
    statement: Any = state.statement
    if isinstance(statement, StatementLambdaElement):
        statement = statement._resolved
    selected, is_bulk_insert = _selects.bare_columns(statement), _inserts.applies(state)
    walk = Walk(statement, [*selected, *(_selects.returned_columns(statement) if is_bulk_insert else ())])
    scoped = [field for write in walk.writes for field in _bulk.check_statement(state, write)]
    if (state.is_insert or state.is_update) and not is_bulk_insert:
        # select().from_statement(update(…))
        scoped += _bulk.check_parameters(state, getattr(statement, "element", statement))
    if isinstance(state.statement, Delete) and statement._returning:
        state.statement = _selects.with_plain_columns(statement)
    if not (walk.searches or selected or is_bulk_insert or scoped):
        return None
    if state._remaining_events():
        # Other listeners may choose a shard or a schema, or add the tenant. So look again after them.
        state._events_todo.append(execute)
        return state.invoke_statement()

    source = Source.of_statement(state.session, statement, state.bind_arguments, state.local_execution_options)
    is_bulk_write = state.is_update or state.is_delete
    if walk.searches and is_bulk_write and state.execution_options.get("synchronize_session", "auto"):
        # Objects do not load their index entries, so only the database knows which of them match.
        state.update_execution_options(synchronize_session="fetch")
    token = ENTRIES.set(_searches.entries(state, source, walk.searches))
    try:
        if is_bulk_insert:
            return _inserts.execute(state)
        with _scopes.checking(state, statement, source, scoped):
            return _selects.execute(state, statement, source) if selected else state.invoke_statement()
    finally:
        ENTRIES.reset(token)
