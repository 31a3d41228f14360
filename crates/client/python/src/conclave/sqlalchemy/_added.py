"""The columns that `encrypted` adds: the blind index, and the plain column that is being replaced.

They follow from the encrypted attribute. A merge or a copy of all attributes must not bring their old values back.
"""

from collections.abc import Iterable
from typing import Any

from sqlalchemy.orm import NO_VALUE, ColumnProperty, InstanceState, Session

from conclave.sqlalchemy._field import ERASED, Field, Row
from conclave.sqlalchemy._types import bypassed

State = InstanceState[Any]

CLEARED = "conclave.cleared"
"""In the `info` of a state, until its flush: the attributes that the application has cleared before a merge."""


class AddedProperty(ColumnProperty[Any]):
    """A merge copies this attribute only if the application has set it."""

    inherit_cache = True

    def merge(
        self, session: Session, source_state: State, source_dict: Any, dest_state: State, *more: Any, **options: Any
    ) -> None:
        given = source_dict if self.key in source_state.committed_state else {}
        if source_state.has_identity and self.key in given and given[self.key] is None:
            dest_state.info.setdefault(CLEARED, set()).add(self.key)
        super().merge(session, source_state, given, dest_state, *more, **options)


def names(field: Field) -> list[str]:
    return [name for name in (field.index, field.plain) if name]


def clear(fields: Iterable[Field], row: dict[str, Any]) -> None:
    """Takes the attributes of a new row."""
    row.update(dict.fromkeys(name for field in fields for name in _copied(field, row)))


def refuse(fields: Iterable[Field], row: Row) -> None:
    """Takes the attributes of a new row that goes around the library."""
    for field in fields:
        if _copied(field, row):
            raise bypassed(field)


def discard_changes(fields: Iterable[Field], state: State) -> None:
    """If the encrypted attribute was set, even to the same value, only that counts.

    An erasure must still clear its entry, although a merge sets all attributes.
    """
    cleared = state.info.pop(CLEARED, ())
    for field in fields:
        is_erasing = field.index in cleared or state.dict.get(field.attribute) is ERASED
        for name in names(field) if field.attribute in state.committed_state else ():
            clears_entry = is_erasing and name == field.index and state.dict.get(name) is None
            if name in state.committed_state and not clears_entry:
                state.dict[name] = state.committed_state.pop(name)
                if state.dict[name] is NO_VALUE:
                    del state.dict[name]


def refresh(fields: Iterable[Field], state: State, stored: Row) -> None:
    """Gives the loaded attributes what a flush has stored. If they expired, a detached object could not read them."""
    state.dict.update({name: stored[name] for field in fields for name in names(field) if name in state.dict})


def _copied(field: Field, row: Row) -> list[str]:
    """Without the encrypted attribute, a plain value is the row's value."""
    given = [name for name in names(field) if row.get(name) is not None]
    return [name for name in given if name == field.index or field.attribute in row]
