"""Decrypts all objects that a query has loaded in one call, before the application sees them."""

from collections import defaultdict
from collections.abc import Collection
from functools import cache
from typing import Any

from sqlalchemy.orm import InstanceState, QueryContext

from conclave.sqlalchemy import _cells
from conclave.sqlalchemy._field import Field, Row
from conclave.sqlalchemy._model import Model
from conclave.sqlalchemy._source import Source
from conclave.sqlalchemy._types import Ciphertext

State = InstanceState[Any]
Waiting = dict[State, tuple[Model, list[Field], QueryContext]]


def loaded(model: Model, state: State, context: QueryContext | None, names: Collection[str] | None = None) -> None:
    """Listens to `load` and `refresh`. A merge and a bulk update have no context, and load no ciphertext.

    `names` are the loaded attributes, if the object keeps others from an earlier query.
    """
    if isinstance(context, QueryContext):
        attributes = (context.top_level_context or context).attributes
        page = attributes.get(Page) or attributes.setdefault(Page, Page())
        page.add(model, state, context, names)


class Page:
    """The objects of a query and of its eager loaders. With `yield_per`, those of one batch of rows.

    No event says that a query is complete. But SQLAlchemy runs "post loads", such as `selectinload`, in rounds until
    none is left, and only then returns the rows. A page is a post load that waits for the last round.
    """

    def __init__(self) -> None:
        self._states: dict[State, tuple[Model, QueryContext, object]] = {}
        self._stale: set[State] = set()
        """The objects whose tenant or person is from an earlier query. Their row may have moved since."""

    def add(self, model: Model, state: State, context: QueryContext, names: Collection[str] | None) -> None:
        if names is not None and state not in self._states and model.bound_names.difference(names, model.key):
            self._stale.add(state)
        # The session holds objects weakly.
        self._states[state] = model, context, state.obj()
        self._go_last(context)

    def invoke(self, context: QueryContext, _path: object) -> None:
        post_loads: dict[Any, Any] = context.post_load_paths
        post_loads.pop(Page, None)
        if post_loads:
            self._go_last(context)
            return
        states, self._states = self._states, {}
        stale, self._stale = self._stale, set()
        schemas = cache(lambda query, model: _schemas(_source(query), model))
        waiting = {
            state: (model, fields, query)
            for state, (model, query, _) in states.items()
            if (fields := _sealed(model, state))
        }
        try:
            rows = _find_rows(waiting, stale)
            cells = [
                (field, row, schema_of[field])
                for state, row in rows.items()
                for model, fields, query in [waiting[state]]
                for schema_of in [schemas(query, model)]
                for field in fields
            ]
            values = iter(_cells.decrypt(context.session, cells))
            for state in rows:
                attributes = state.dict
                for field in waiting.pop(state)[1]:
                    attributes[field.attribute] = next(values)
        finally:
            # After an error, or if the row is gone, the next access tries again.
            for state, (_, fields, _) in waiting.items():
                if state.persistent:
                    context.session.expire(state.obj(), [field.attribute for field in fields])

    def _go_last(self, context: QueryContext) -> None:
        post_loads: dict[Any, Any] = context.post_load_paths
        post_loads.pop(Page, None)
        post_loads[Page] = self


def _source(query: QueryContext) -> Source:
    return Source.of_statement(query.session, query.query, query.bind_arguments, query.execution_options)


def _schemas(source: Source, model: Model) -> dict[Field, str]:
    return {field: source.schema(field) for field in model.fields}


def _sealed(model: Model, state: State) -> list[Field]:
    """The attributes that still have their stored form. While a plain column is replaced, NULL may hide a value."""
    values, changed = state.dict, _changed(model, state)
    return [
        field
        for field in model.fields
        if field.attribute in values and field.attribute not in changed
        if type(values[field.attribute]) is Ciphertext or (field.plain and values[field.attribute] is None)
    ]


def _find_rows(waiting: Waiting, stale: Collection[State]) -> dict[State, Row]:
    """Asks the database about objects that lack something, for example after `load_only`."""
    found: dict[State, Row] = {}
    lacking: dict[tuple[Model, QueryContext], list[State]] = defaultdict(list)
    for state, (model, _, query) in waiting.items():
        values = state.dict
        known = values.keys() - _changed(model, state) if state.modified else values.keys()
        if known >= model.bound_names and not model.has_plain and state not in stale:
            found[state] = values
        else:
            lacking[model, query].append(state)
    for (model, query), states in lacking.items():
        rows = model.read(_source(query), [state.identity or () for state in states])
        needed = {*model.bound, *(field.plain for field in model.fields if field.plain)}
        for state in states:
            if row := rows.get(state.identity or ()):
                # The query's own ciphertext opens only if this is the same row.
                queried = {it.attribute: state.dict[it.attribute] for it in waiting[state][1] if not it.plain}
                found[state] = {**row, **queried}
            elif not _changed(model, state) and state.dict.keys() >= needed:
                # DELETE … RETURNING
                found[state] = state.dict
    return found


def _changed(model: Model, state: State) -> Collection[str]:
    if not state.modified:
        return ()
    names = {name for field in model.fields for name in (field.attribute, *field.bound)}
    return [name for name in names if state.attrs[name].history.has_changes()]
