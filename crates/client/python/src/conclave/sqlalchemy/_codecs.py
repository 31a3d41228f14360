"""The types that an encrypted column can hold, and their bytes (docs/internals/format/column.md)."""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from sqlalchemy import types

NAMES = "str, bytes, int, float, bool, Decimal, date, datetime, UUID, an Enum, dict or list"
FAILURES = (ValueError, TypeError, LookupError, ArithmeticError)
"""What a codec raises. These errors can show the value, so they must not reach the application."""


@dataclass(frozen=True)
class Codec:
    accepts: Callable[[object], bool]
    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]
    canonical: Callable[[Any], bytes] | None
    """For the blind index: equal values give equal bytes. `None` if the type cannot be searched."""
    plain_type: Callable[[], types.TypeEngine[Any]]
    """Of the column that `replaces` names."""
    from_plain: Callable[[Any], Any] = lambda raw: raw
    """Converts what the driver reads from that column. If something would be lost, it fails or converts nothing."""
    plain_spellings: Mapping[str, object] | None = field(default=None, compare=False)
    """Of an enum: the member for each text that the column may have."""


def codec_of(kind: type) -> Codec | None:
    return _enum(kind) if isinstance(kind, type) and issubclass(kind, Enum) else _CODECS.get(kind)


def _of(*kinds: type, but: type | tuple[type, ...] = ()) -> Callable[[object], bool]:
    return lambda value: isinstance(value, kinds) and not isinstance(value, but)


def _parsed(parse: Callable[[str], Any]) -> Callable[[Any], Any]:
    return lambda raw: parse(raw) if isinstance(raw, str) else raw


def _if_equal(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda raw: converted if (converted := convert(raw)) == raw else raw


def _text(value: object) -> bytes:
    return str(value).encode()


def _int(number: int) -> bytes:
    return b"%d" % number


def _float(number: float) -> bytes:
    if float(number) != number:
        raise ValueError
    return _text(float(number))


def _decimal(number: Decimal | int) -> bytes:
    if not Decimal(number).is_finite():
        raise ValueError
    return _text(Decimal(number))


def _canonical_decimal(number: Decimal | int) -> bytes:
    """`normalize` would round to the precision of the thread's context."""
    sign, digits, exponent = Decimal(number).as_tuple()
    kept = "".join(map(str, digits)).rstrip("0")
    return _text(f"{'-' * sign}{kept}E{int(exponent) + len(digits) - len(kept)}" if kept else 0)


def _iso(value: date) -> bytes:
    return value.isoformat().encode()


def _time(text: str) -> datetime:
    """`fromisoformat` cuts what is finer than microseconds."""
    if re.search(r"[.,]\d{6}0*[1-9]", text):
        raise ValueError
    return datetime.fromisoformat(text)


def _json(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def _json_of(kind: type) -> Codec:
    def decode(text: bytes) -> object:
        if not isinstance(value := json.loads(text), kind):
            raise ValueError
        return value

    return Codec(_of(kind), _json, decode, None, lambda: types.JSON(none_as_null=True), _parsed(json.loads))


def _enum(kind: type[Enum]) -> Codec:
    def encode(member: Enum) -> bytes:
        # A combination of flags is no member.
        return kind[member.name].name.encode()

    def decode(name: bytes) -> Enum:
        return kind[name.decode()]

    # SQLAlchemy stores names, or with `values_callable` values. A text that can mean two members means none.
    by_name, by_value = dict(kind.__members__), {str(member.value): member for member in kind}
    members = {text: member for text, member in (by_value | by_name).items() if by_value.get(text, member) is member}
    return Codec(_of(kind), encode, decode, encode, lambda: types.Enum(kind), lambda raw: members[str(raw)], members)


_CODECS: dict[type, Codec] = {
    str: Codec(_of(str), str.encode, bytes.decode, str.encode, types.Text),
    bytes: Codec(
        _of(bytes), bytes, bytes, bytes, types.LargeBinary, lambda raw: bytes(raw) if type(raw) is memoryview else raw
    ),
    int: Codec(_of(int, but=bool), _int, int, _int, types.BigInteger, _if_equal(int)),
    # Adding 0.0 turns -0.0 into 0.0.
    float: Codec(_of(float, int, but=bool), _float, float, lambda number: _float(number + 0.0), types.Double),
    bool: Codec(_of(bool), _int, {b"0": False, b"1": True}.__getitem__, _int, types.Boolean, _if_equal(bool)),
    Decimal: Codec(
        _of(Decimal, int, but=bool),
        _decimal,
        lambda text: Decimal(text.decode()),
        _canonical_decimal,
        types.Numeric,
        # SQLite has only floats. Their shortest digits are those that were stored.
        lambda raw: Decimal(str(raw)) if type(raw) in (float, int) else raw,
    ),
    date: Codec(
        _of(date, but=datetime),
        _iso,
        lambda text: date.fromisoformat(text.decode()),
        _iso,
        types.Date,
        _parsed(date.fromisoformat),
    ),
    datetime: Codec(
        _of(datetime),
        _iso,
        lambda text: datetime.fromisoformat(text.decode()),
        lambda time: _iso(time if time.utcoffset() is None else time.astimezone(timezone.utc)),
        types.DateTime,
        _parsed(_time),
    ),
    UUID: Codec(_of(UUID), _text, lambda text: UUID(text.decode()), _text, types.Uuid, _parsed(UUID)),
    dict: _json_of(dict),
    list: _json_of(list),
}
