"""Encrypts the rows of `session.execute(insert(Model), rows)`."""

from collections.abc import Mapping, Sequence
from typing import Any

from sqlalchemy import Insert, select
from sqlalchemy.engine import Result
from sqlalchemy.engine.result import null_result
from sqlalchemy.orm import Mapper, ORMExecuteState

from conclave.sqlalchemy import _added, _selects, _writes
from conclave.sqlalchemy._field import ColumnError
from conclave.sqlalchemy._model import Identity, Model, among, parts
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._writes import Write


def has_values(mapper: Mapper[Any], rows: Sequence[Mapping[str, Any]]) -> bool:
    """An entry of a blind index counts too, because it must not be stored without its value."""
    fields = Model(mapper).fields
    return any(it.attribute in row or (it.index and row.get(it.index) is not None) for it in fields for row in rows)


def applies(state: ORMExecuteState) -> bool:
    """With an upsert or a prefix such as OR IGNORE, it is unknown which rows are new."""
    statement: Any = state.statement
    if not isinstance(statement, Insert) or not state.is_orm_statement or not state.bind_mapper:
        return False
    if statement._post_values_clause is not None or statement._prefixes or statement._multi_values:
        return False
    is_bulk = state.execution_options.get("dml_strategy", "auto") in ("auto", "bulk")
    return is_bulk and statement.select is None and has_values(state.bind_mapper, _rows(state))


def execute(state: ORMExecuteState) -> Result[Any]:
    assert state.bind_mapper
    session, model, rows = state.session, Model(state.bind_mapper), [dict(row) for row in _rows(state)]
    statement: Any = state.statement
    # The ORM chooses the connection of a bulk insert by the model alone.
    bind = {"mapper": model.mapper.base_mapper}
    source = Source.of_statement(session, statement, bind, state.local_execution_options)
    writes = []
    for row in rows:
        _added.clear(model.fields, row)
        values = {field: row.get(field.attribute) for field in model.fields}
        foreseen = None if statement._values else _writes.foresee(model, row)
        writes.append(Write(session, model, source, values, foreseen=foreseen))
        row.update(writes[-1].prepare())
    if state.execution_options.get("autoflush", True):
        session._autoflush()
    # As in a flush: after an error, the session can only roll back, and so no placeholder is committed.
    with session._autobegin_t()._begin():
        source.begin()
        for write, identity in zip(writes, _insert(state, model, rows, writes), strict=True):
            write.identity = identity
        _writes.finish(session, [write for write in writes if any(it is not None for it in write.values.values())])
        result = _returning(state, model, source, writes) if statement._returning else null_result()
        source.commit()
    return result


def _rows(state: ORMExecuteState) -> Sequence[Mapping[str, Any]]:
    return [state.parameters] if isinstance(state.parameters, Mapping) else state.parameters or []


def _insert(state: ORMExecuteState, model: Model, rows: list[dict[str, Any]], writes: list[Write]) -> list[Identity]:
    statement: Any = state.statement
    statement = statement._generate()
    statement._returning = ()
    parameters = rows if state.is_executemany else rows[0]
    if all(write.foreseen for write in writes):
        state.invoke_statement(statement, parameters)
        return [model.identity(row) for row in rows]
    statement = statement.returning(*_key(model), sort_by_parameter_order=True)
    return [tuple(row) for row in state.invoke_statement(statement, parameters)]


def _returning(state: ORMExecuteState, model: Model, source: Source, writes: list[Write]) -> Result[Any]:
    """RETURNING would have the placeholders, so a query takes its place."""
    statement: Any = state.statement
    key = _key(model)
    query = select(*statement._returning, *(column.label(None) for column in key)).options(*statement._with_options)
    options = {
        "schema_translate_map": dict(source.translation) or None,
        "populate_existing": state.execution_options.get("populate_existing", False),
    }
    found: dict[Identity, Any] = {}
    for part in parts([write.identity for write in writes]):
        frozen, _ = _selects.freeze(state.session.execute(query.where(among(key, part)), execution_options=options))
        found |= {tuple(row[-len(key) :]): row for row in frozen()}
    if any(write.identity not in found for write in writes):
        raise ColumnError(
            f"a query stands in for RETURNING on {model.fields[0].table}, and a filter of the session or a policy "
            "hides a new row from it: insert this row by `Session.add`, or without `returning`"
        )
    result = frozen.with_new_rows([found[write.identity] for write in writes])()
    return result.columns(*range(len(result.keys()) - len(key)))


def _key(model: Model) -> list[Any]:
    return [getattr(model.mapper.class_, name) for name in model.key]
