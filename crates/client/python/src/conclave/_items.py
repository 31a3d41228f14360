"""The items of batches, and the checks of values that come from an application."""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from typing import Any
from uuid import UUID

Data = bytes | bytearray | memoryview
Pairs = Mapping[str, str] | None

PERSON_DIGITS = 32


@dataclass(frozen=True, init=False)
class Item:
    """One value of a batch, with the arguments that its single call would take."""

    data: Data = field(repr=False)
    """The plaintext, the ciphertext, or the message of a code."""
    key: str = ""
    """To decrypt: the only key to accept, or empty. To re-encrypt: the destination, or empty."""
    context: Pairs = None
    aad: Data = field(default=b"", repr=False)
    version: int = 0
    """To encrypt or to make a code. 0 means the primary version."""
    all_versions: bool = False
    """To make a code: also under the key's other usable versions, in `other_versions`. Needs nodes of 0.4.0."""

    def __init__(
        self,
        data: Data,
        key: str = "",
        context: Pairs = None,
        aad: Data = b"",
        version: int = 0,
        all_versions: bool = False,
    ) -> None:
        # The constructor of a frozen dataclass makes a call for each field, and a page has hundreds of items.
        own = self.__dict__
        own["data"], own["key"], own["context"] = data, key, context
        own["aad"], own["version"], own["all_versions"] = aad, version, all_versions


def collect(items: Iterable[Item]) -> list[Item]:
    """A generator may change its buffer or its context for the next item, so each is copied when it is yielded."""
    return list(items if isinstance(items, list | tuple) else map(_copied, items))


def _copied(item: Item) -> Item:
    if not isinstance(item, Item):
        return item  # The call names the wrong type.
    data, aad = (bytes(it) if isinstance(it, bytearray | memoryview) else it for it in (item.data, item.aad))
    context = dict(item.context) if isinstance(item.context, Mapping) else item.context
    return replace(item, data=data, aad=aad, context=context)


def person_key(prefix: str, id: str | int | UUID | bytes | date) -> str:
    """Returns the name of a person's key: `PREFIX/`, and the first 32 hex digits of the SHA-256 of the id in UTF-8.

    Any text is an id, such as `auth0|123`. Other types count as in an encrypted column: a number as its decimal digits,
    and a UUID as `str(id)`, with hyphens.

    Give each person a random id, such as `uuid4()`, and never change it. The name outlives the key, and whoever can
    guess an id, such as a customer's number or an e-mail address, finds the name and its records in the audit log.
    """
    text = id_text(id)
    if text is None:
        raise TypeError(f"a person's id must be str, int, UUID, bytes or date, not {type(id).__name__}: convert it")
    if not text:
        raise ValueError("a person's id is empty, so all people without an id would share one key")
    return f"{prefix}/{hashlib.sha256(text.encode()).hexdigest()[:PERSON_DIGITS]}"


def id_text(value: object) -> str | None:
    """The text that stands for a person, a tenant or a part of a primary key. `None` if the type has no such text."""
    match value:
        case bool() | datetime():
            return None
        case str():
            # For a member of an enum, `str(value)` would be its name.
            return str.__str__(value)
        case int():
            return str(int(value))
        case UUID() | date():
            return str(value)
        case bytes():
            return value.hex()
    return None


def as_bytes(value: Data, name: str) -> bytes:
    """Protobuf would take `None` as empty bytes, and refuse a `bytearray` or a `memoryview`."""
    if type(value) is bytes:
        return value
    if isinstance(value, Data):
        return bytes(value)
    advice = "keep NULL as NULL, and do not send it" if value is None else "encode it first"
    raise TypeError(f"{name} must be bytes, not {type(value).__name__}: {advice}")


def as_pairs(pairs: Pairs, name: str) -> dict[str, str]:
    """The error shows no value, because a value can be personal data."""
    if pairs is None:
        return {}
    if not isinstance(pairs, Mapping):
        raise TypeError(f"{name} must be a dict of str, not {type(pairs).__name__}")
    for key, value in pairs.items():
        if not isinstance(key, str):
            raise TypeError(f"the names in {name} must be str, not {type(key).__name__}: convert them with str()")
        if not isinstance(value, str):
            raise TypeError(f"{name}[{key!r}] must be str, not {type(value).__name__}: convert it with str()")
    return dict(pairs)


def as_enum(enum: Any, name: str | None) -> str | None:
    """Turns `ecdsa-p256` into `ALGORITHM_ECDSA_P256`."""
    if name is None:
        return None
    unspecified, *values = enum.keys()
    prefix = unspecified.removesuffix("UNSPECIFIED")
    known: dict[str, str] = {it.removeprefix(prefix).lower().replace("_", "-"): it for it in values}
    value = known.get(name.lower().replace("_", "-"))
    if value is None:
        raise ValueError(f"{name!r} is not one of {', '.join(known)}")
    return value
