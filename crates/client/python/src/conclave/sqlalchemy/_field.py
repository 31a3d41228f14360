"""`Field`: one encrypted attribute of a model. It knows the key, the AAD and the index message of each row."""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from string import Formatter
from typing import Any, Final, NamedTuple, final

from sqlalchemy import Column
from sqlalchemy.exc import DontWrapMixin
from sqlalchemy.orm import Mapper
from sqlalchemy.types import TypeEngine

from conclave._items import PERSON_DIGITS, Item, id_text, person_key
from conclave.errors import ConclaveError
from conclave.sqlalchemy import _codecs, _format

Row = Mapping[str, Any]
"""What the database has in a row, by the names of the attributes."""


class ColumnError(ConclaveError, DontWrapMixin):
    """A model or a statement uses an encrypted column in a way that cannot work."""

    # Without DontWrapMixin, SQLAlchemy would add the statement's parameters, and so the plaintext, to the message.


@final
class Erased:
    """The type of `ERASED`."""

    def __repr__(self) -> str:
        return "ERASED"

    def __reduce__(self) -> str:
        return "ERASED"


ERASED: Final = Erased()
"""The value of an attribute whose key is erased. It is not `None`, and it cannot be stored."""


@dataclass(frozen=True, kw_only=True)
class Binding:
    """What the values of a column were bound to before its model changed. Give only what has changed."""

    schema: str | None = None
    table: str | None = None
    column: str | None = None
    row_id: str | Sequence[str] | None = None
    """The attributes that have the earlier primary key, in its order."""
    key: str | None = None
    person: str | None = None
    """Empty if the values had no key for each person."""
    search: str | None = None


@dataclass(frozen=True)
class Declaration:
    """The arguments of `encrypted`."""

    key: str
    person: str | None
    search: str | None
    unique: bool
    kind: type
    replaces: str | None
    replaced_type: TypeEngine[Any] | None
    bound_to: tuple[str | None, ...] | None
    previous: Binding | None
    movable: bool


def in_braces(*templates: str | None) -> tuple[str, ...]:
    parts = [part for template in templates for part in Formatter().parse(template or "")]
    return tuple(dict.fromkeys(name for _, name, _, _ in parts if name is not None))


class Field:
    def __init__(
        self, declared: Declaration, mapper: Mapper[Any], attribute: str, column: Column[Any], row_id: Sequence[str]
    ) -> None:
        self.declared, self.mapper, self.sql_column = declared, mapper, column
        *schema, table, name = declared.bound_to or (column.table.name, column.name)
        self.table, self.column = str(table), str(name)
        self._schema = (schema[0] or "") if schema else None
        codec = _codecs.codec_of(declared.kind)
        assert codec
        self.codec = codec
        # These are names of attributes. `index` and `plain` are those of the columns that `encrypted` adds.
        self.attribute = attribute
        self.index = f"{column.name}_index" if declared.search else None
        self.plain = f"{attribute}_plain" if declared.replaces else None
        self.row_id = tuple(row_id)
        self.tenant = in_braces(declared.key, declared.search)
        self.previous = self._earlier(declared.previous) if declared.previous else None
        self.own_bound = (*self.row_id, *self.tenant, *([declared.person] if declared.person else []))
        self.bound: tuple[str, ...] = (*self.own_bound, *(self.previous.bound if self.previous else ()))
        """If one of these attributes changes, the value must be encrypted again."""
        self.context, self.aad_head = _format.context(self.table), _format.aad_head("", self.table, self.column)
        self.naming = (declared.key, declared.person, self.row_id)
        """Fields that agree in this have the same key and the same id in each row."""

    def __str__(self) -> str:
        return f"{self.sql_column.table.name}.{self.sql_column.name}"

    def check(self, value: object) -> None:
        kind = self.declared.kind.__name__
        if not self.codec.accepts(value):
            raise ColumnError(
                f"{self} holds {kind}, not {type(value).__name__}: "
                "convert the value, or give encrypted() another `type`"
            )
        self.encode(value)

    def encode(self, value: object) -> bytes:
        with suppress(*_codecs.FAILURES):
            return self.codec.encode(value)
        raise ColumnError(
            f"{self} cannot hold this {self.declared.kind.__name__}, which would not read back the same: "
            "use finite numbers, valid Unicode, single members of an enum, and only JSON's types in a dict or list"
        )

    def schema(self, actual: str) -> str:
        """The schema that values are bound to, if the table is in `actual`."""
        return actual if self._schema is None else self._schema

    def index_items(self, schema: str, row: Row, value: object, *, all_versions: bool) -> list[Item]:
        """The items whose codes may stand for `value`. A writer takes the first. Of `row`, only the tenant counts."""
        assert self.declared.search and self.codec.canonical
        key, tenant = self._name(self.declared.search, row), self.texts(row, self.tenant)
        # Before 0.4.0, no entry was bound to its schema.
        items = [
            Item(
                _format.index_message(bound, self.table, self.column, tenant, self.codec.canonical(value)),
                key,
                all_versions=all_versions,
            )
            for bound in dict.fromkeys([self.schema(schema), ""])
        ]
        if self.previous and all(row[name] is not None for name in self.previous.tenant):
            earlier = self.previous.index_items(schema, row, value, all_versions=all_versions)
            items += [item for item in earlier if item not in items]
        return items

    def texts(self, row: Row, attributes: Iterable[str]) -> list[str]:
        texts = []
        for attribute in attributes:
            text = id_text(row[attribute])
            if text is None:
                raise ColumnError(
                    f"{self} is bound to `{attribute}`, which must be str, int, UUID, bytes or date, "
                    f"but is {type(row[attribute]).__name__}"
                )
            texts.append(text)
        return texts

    def key(self, row: Row) -> str:
        name, person = self._name(self.declared.key, row), self.declared.person
        return person_key(name, *self.texts(row, [person])) if person else name

    def key_pattern(self) -> re.Pattern[str]:
        """Matches the keys of all people."""
        parts = Formatter().parse(self.declared.key)
        prefix = "".join(re.escape(text) + ("" if name is None else "[^/]+") for text, name, _, _ in parts)
        return re.compile(f"{prefix}/[0-9a-f]{{{PERSON_DIGITS}}}")

    def _name(self, template: str, row: Row) -> str:
        if not self.tenant:
            return template
        tenant = dict(zip(self.tenant, self.texts(row, self.tenant), strict=True))
        for attribute, text in tenant.items():
            # With a slash, a tenant could name a key of another tenant.
            if not text or "/" in text:
                raise ColumnError(
                    f"`{attribute}` is part of the key's name for {self}: it must not be empty, or have /"
                )
        return template.format_map(tenant)

    def _earlier(self, binding: Binding) -> "Field":
        now, schema = self.declared, self._schema if binding.schema is None else binding.schema
        declared = replace(
            now,
            key=binding.key or now.key,
            person=now.person if binding.person is None else binding.person,
            search=now.search and (binding.search or now.search),
            bound_to=(
                *([] if schema is None else [schema]),
                binding.table or self.table,
                binding.column or self.column,
            ),
            previous=None,
        )
        row_id = [binding.row_id] if isinstance(binding.row_id, str) else binding.row_id or self.row_id
        return Field(declared, self.mapper, self.attribute, self.sql_column, row_id)


class Cell(NamedTuple):
    field: Field
    row: Row
    schema: str
    """In which the row is. Empty for the database's default schema."""

    def __str__(self) -> str:
        return f"{self.field} of row {', '.join(self.field.texts(self.row, self.field.row_id))}"


def items(cells: Iterable[tuple[Field, Row, str, bytes]], *, any_key: bool = False) -> list[Item]:
    """The items that encrypt or decrypt these data. The cells of a row mostly follow each other, and share work."""
    found, last_row, last_naming = [], None, None
    for field, row, schema, data in cells:
        if row is not last_row or field.naming != last_naming:
            last_row, last_naming = row, field.naming
            aad_tail = _format.aad_tail(field.texts(row, field.row_id))
            key = "" if any_key else field.key(row)
        head = _format.aad_head(schema, field.table, field.column) if schema else field.aad_head
        found.append(Item(data, key, field.context, head + aad_tail))
    return found
