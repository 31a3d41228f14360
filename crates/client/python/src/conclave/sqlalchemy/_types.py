"""The SQL type of an encrypted column. It lets only ciphertext into the database, and turns `==` into a search."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, NoReturn
from uuid import uuid4

from sqlalchemy import (
    ColumnClause,
    ColumnElement,
    Dialect,
    LargeBinary,
    TypeDecorator,
    and_,
    bindparam,
    cast,
    null,
    or_,
)
from sqlalchemy.sql import operators
from sqlalchemy.sql.expression import BinaryExpression
from sqlalchemy.sql.lambdas import PyWrapper
from sqlalchemy.types import Boolean, NullType, Text, TypeEngine

from conclave.sqlalchemy import _codecs
from conclave.sqlalchemy._field import ColumnError, Declaration, Field


class Ciphertext:
    """A stored value, where its plaintext will be. Code that takes it for the plaintext gets an error."""

    __slots__ = ("data",)

    def __init__(self, data: bytes) -> None:
        self.data = data

    def __repr__(self) -> str:
        return "Ciphertext()"

    def _refuse(self, *_: object) -> NoReturn:
        raise ColumnError(
            "this encrypted value is not decrypted. A Session decrypts the attributes of objects after their query: "
            "do not use them in a reconstructor, a `load` listener or the key of an eagerly loaded collection"
        )

    __hash__ = __eq__ = __ne__ = __lt__ = __le__ = __gt__ = __ge__ = _refuse
    __str__ = __format__ = __bytes__ = __bool__ = __len__ = __add__ = __radd__ = _refuse


def stored(value: object) -> object:
    """A value of a row, in a form that can be compared."""
    return value.data if isinstance(value, Ciphertext) else value


class Search(Sequence[bytes]):
    """The parameter of a comparison. While a session executes the statement, it is the list of the index entries.

    It is a value and not a callable, because the cache of lambda statements passes on only values.
    """

    def __init__(self, target: Field, values: tuple[object, ...]) -> None:
        self.target, self.values, self._name = target, values, uuid4().hex

    def __repr__(self) -> str:
        """Caches of results make their keys of this text. It must differ between searches, and show no value."""
        return f"Search({self._name})"

    def __len__(self) -> int:
        return len(self._entries())

    def __getitem__(self, at: Any) -> Any:
        return self._entries()[at]

    def _entries(self) -> list[bytes]:
        entries = ENTRIES.get({}).get(self)
        if entries is None:
            raise ColumnError(f"search {self.target} in the where() of a statement that a Session executes")
        return entries


ENTRIES: ContextVar[Mapping[Search, list[bytes]]] = ContextVar("conclave.sqlalchemy.entries")
"""For the statement that is being executed. Threads can share a statement, so the statement cannot hold them."""


class Plain(TypeDecorator[Any]):
    """The type of a column that is being replaced. Without `old`, it reads what the driver returns.

    A type that is guessed from the codec would round or cut what does not fit.
    """

    # See `Encrypted`.
    __module__ = "sqlalchemy.types"
    impl = NullType
    cache_ok = True

    def __init__(self, codec: _codecs.Codec, old: TypeEngine[Any] | None) -> None:
        self.codec, self.old, self.impl = codec, old, old or codec.plain_type()  # type: ignore[assignment]

    def __repr__(self) -> str:
        return repr(self.impl)

    @property
    def _type_affinity(self) -> Any:
        """Tells Alembic that the type is unknown. It would otherwise convert the column, and so change its values."""
        return NullType

    def bind_processor(self, dialect: Dialect) -> Any:
        """`None` must clear the column, whatever the old type makes of it."""
        process = super().bind_processor(dialect)
        return process and (lambda value: None if value is None else process(value))

    def result_processor(self, dialect: Dialect, coltype: Any) -> Any:
        if self.old:
            process = super().result_processor(dialect, coltype)
            return process and (lambda raw: None if raw is None else process(raw))

        def convert(raw: object) -> object:
            with suppress(*_codecs.FAILURES):
                return None if raw is None else self.codec.from_plain(raw)
            return raw

        return convert


class Encrypted(TypeDecorator[Any]):
    # Alembic writes a type's module and `repr` into a migration. So it writes `sa.LargeBinary()`, and needs no import.
    __module__ = "sqlalchemy.types"
    impl = LargeBinary
    cache_ok = True

    declared: Declaration
    mapped: Field | None = None

    def __repr__(self) -> str:
        return "LargeBinary()"

    @property
    def field(self) -> Field:
        if self.mapped is None:
            raise ColumnError(
                f"no model has taken encrypted({self.declared.key!r}): declare it in the body of a mapped class"
            )
        return self.mapped

    def process_bind_param(self, value: object, dialect: Dialect) -> bytes | None:
        if value is None:
            return None
        if not isinstance(value, Ciphertext):
            raise bypassed(self.field)
        return value.data

    def process_result_value(self, value: bytes | None, dialect: Dialect) -> Ciphertext | None:
        return None if value is None else Ciphertext(value)

    def result_processor(self, dialect: Dialect, coltype: Any) -> Any:
        """Saves a call for each value, if the driver returns bytes."""
        if self.impl_instance.result_processor(dialect, coltype):
            return super().result_processor(dialect, coltype)
        return lambda value: None if value is None else Ciphertext(value)

    def compare_values(self, x: Any, y: Any) -> bool:
        return x is y if isinstance(x, Ciphertext) or isinstance(y, Ciphertext) else bool(x == y)

    class Comparator(TypeDecorator.Comparator[Any]):
        type: "Encrypted"

        def operate(self, op: Any, *other: Any, **_: Any) -> ColumnElement[Any]:
            if op in _NEGATIONS:
                return ~self.operate(_NEGATIONS[op], *other)
            if other and isinstance(other[0], PyWrapper):
                raise ColumnError(f"a lambda hides its variables from {self.type.field}: make the condition outside it")
            if op in (operators.eq, operators.is_) and (other[0] is None or other[0] is null()):
                return self._is_null()
            if op is operators.eq and isinstance(other[0], ColumnClause):
                # SQLAlchemy compares columns to find them in its dicts. A session refuses this in a statement.
                return BinaryExpression(self.expr, other[0], op, Boolean(), negate=operators.ne)
            if op is operators.eq:
                return self._search(other)
            if op is operators.in_op and isinstance(other[0], Iterable) and not isinstance(other[0], str | bytes):
                return self._search(other[0])
            raise unreadable(self.type.field)

        def reverse_operate(self, op: Any, other: Any, **_: Any) -> ColumnElement[Any]:
            raise unreadable(self.type.field)

        def _is_null(self) -> ColumnElement[bool]:
            is_null = BinaryExpression(self.expr, null(), operators.is_, Boolean(), negate=operators.is_not)
            plain = self.type.field.plain
            return and_(is_null, beside(self.expr, plain).is_(None)) if plain else is_null

        def _search(self, values: Iterable[object]) -> ColumnElement[bool]:
            target, values = self.type.field, tuple(values)
            if not target.index:
                raise ColumnError(f"{target} has no blind index: give encrypted() a key in `search`")
            for value in values:
                target.check(value)
            entries = bindparam(None, Search(target, values), type_=LargeBinary(), expanding=True)
            found = beside(self.expr, target.index).in_(entries)
            if not target.plain:
                return found
            plain = beside(self.expr, target.plain)
            return or_(and_(plain.is_(None), found), and_(plain.is_not(None), plain_among(target, plain, values)))

    comparator_factory = Comparator


_NEGATIONS = {operators.ne: operators.eq, operators.not_in_op: operators.in_op, operators.is_not: operators.is_}


def beside(column: Any, name: str) -> ColumnElement[Any]:
    """Another column of the same model or alias as this encrypted one."""
    found: ColumnElement[Any] | None = getattr(getattr(column, "entity_namespace", None), name, None)
    if found is None:
        raise unreadable(column.type.field)
    return found


def plain_among(target: Field, plain: Any, values: Sequence[object]) -> ColumnElement[bool]:
    """Searches the column that is being replaced."""
    if not target.declared.replaced_type and (spellings := target.codec.plain_spellings):
        return cast(plain, Text).in_([text for text, value in spellings.items() if value in values])
    found: ColumnElement[bool] = plain.in_(values)
    return found


def bypassed(target: Field) -> ColumnError:
    return ColumnError(
        f"this bulk statement cannot write {target}, which is encrypted: set the attribute of an object in a Session, "
        "or insert with `session.execute(insert(Model), rows)`"
    )


def unreadable(target: Field) -> ColumnError:
    return ColumnError(
        f"the database cannot read {target}, which is encrypted. Compare it by ==, != or in_() with Python values. "
        "For anything else, select the objects or the bare attribute, and work with the values in Python"
    )
