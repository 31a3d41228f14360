"""Finds each `encrypted` in a class. SQLAlchemy and SQLModel ignore some, and would store the value in clear."""

import re
import sys
from collections.abc import Iterator, Mapping
from typing import Any, ForwardRef, get_args

from sqlalchemy import Column
from sqlalchemy.orm import MappedColumn, Mapper
from sqlalchemy.util import get_annotations

from conclave.sqlalchemy._field import ColumnError
from conclave.sqlalchemy._types import Encrypted

# An alias of a type can name itself.
DEPTH_MAX = 8


def in_values(mapped: type) -> Iterator[str]:
    """The attributes whose value is `encrypted`, also inside a field of Pydantic or of a dataclass."""
    attributes = {name: value for base in reversed(mapped.__mro__) for name, value in vars(base).items()}
    yield from (name for name, value in attributes.items() if _is_encrypted(value))
    for kind in ("__pydantic_fields__", "__dataclass_fields__"):
        yield from (name for name, field in attributes.get(kind, {}).items() if _field_has_it(field))


def in_fields_of_bases(mapped: type) -> Iterator[str]:
    """In Pydantic, an earlier base or a repeated annotation replaces such a field."""
    for base in mapped.__mro__[1:]:
        yield from (name for name, field in vars(base).get("__pydantic_fields__", {}).items() if _field_has_it(field))


def in_annotations(mapped: type) -> Iterator[str]:
    """The attributes whose type has `encrypted` somewhere, as in `Annotated[str, encrypted(…)] | None`."""
    annotations = {
        name: (annotation, getattr(sys.modules.get(base.__module__), "__dict__", {}))
        for base in reversed(mapped.__mro__)
        for name, annotation in get_annotations(base).items()
    }
    return (name for name, (annotation, names) in annotations.items() if _type_has_it(annotation, names, DEPTH_MAX))


def check_is_taken(mapper: Mapper[Any], name: str) -> None:
    if name not in mapper.columns or not isinstance(mapper.columns[name].type, Encrypted):
        raise ColumnError(
            f"{mapper.class_.__name__}.{name} is declared with encrypted(), but its mapper has not taken that, and "
            f"would store it in clear. Write `{name}: Mapped[…] = encrypted(…)`. In SQLModel and in a Table, give "
            "`encrypted(…).column` as the column, as in `Field(sa_column=encrypted(…).column)`"
        )


def _is_encrypted(value: object) -> bool:
    column = value.column if type(value) is MappedColumn else value
    return type(column) is Column and isinstance(column.type, Encrypted)


def _field_has_it(field: object) -> bool:
    metadata = getattr(field, "metadata", None)
    more = metadata.values() if isinstance(metadata, Mapping) else metadata if isinstance(metadata, list) else ()
    holders = [field, *more]
    held = (getattr(holder, name, None) for holder in holders for name in ("default", "sa_column", "sa_type"))
    return any(map(_is_encrypted, [*holders, *held]))


def _type_has_it(annotation: object, names: Mapping[str, object], depth: int) -> bool:
    if isinstance(annotation, ForwardRef):
        annotation = annotation.__forward_arg__
    if isinstance(annotation, str):
        # The text may name classes that do not exist yet, so it cannot be evaluated.
        if re.search(r"\bencrypted\(", annotation):
            return True
        parts = [_look_up(path, names) for path in re.findall(r"\w+(?:\.\w+)*", annotation)]
    elif _field_has_it(annotation):
        return True
    else:
        parts = [*get_args(annotation), *(_attribute(annotation, name) for name in ("__value__", "__supertype__"))]
    return depth > 0 and any(_type_has_it(part, names, depth - 1) for part in parts if part is not None)


def _look_up(path: str, names: Mapping[str, object]) -> object:
    first, *rest = path.split(".")
    found = names.get(first)
    for name in rest:
        found = _attribute(found, name)
    return found


def _attribute(owner: object, name: str) -> object:
    """The value of a `type` statement is computed at its first use, and may name a class that does not exist yet."""
    try:
        return getattr(owner, name, None)
    except NameError:
        return None
