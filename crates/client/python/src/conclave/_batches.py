"""Uses of keys, and how they go into the request of a batch and come out of its answer. This module makes no calls."""

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Generic, TypeVar

from google.protobuf.message import Message

from conclave import v1
from conclave._limits import (
    BATCH_BYTES_MAX,
    BATCH_FIELDS_MAX,
    BATCH_ITEMS_MAX,
    REQUEST_ID_BYTES,
    SHARED_ITEMS_MAX,
    SHARED_SIGNATURES_MAX,
)
from conclave._retry import Failure
from conclave.errors import ConclaveError

Answer = TypeVar("Answer", bound=Message)

# Tags and lengths around an item and its group.
FRAME_BYTES = 16


@dataclass(frozen=True)
class Call:
    """A call of `CryptoService`."""

    name: str

    @property
    def path(self) -> str:
        return f"/conclave.v1.CryptoService/{self.name}"

    @property
    def request_type(self) -> Any:
        return getattr(v1, f"{self.name}Request")

    @property
    def answer_type(self) -> Any:
        return getattr(v1, f"{self.name}Response")


class Kind(Generic[Answer]):
    """An operation that has a call for one item, and a call for a batch."""

    def __init__(self, name: str, answer_type: type[Answer], shared_max: int) -> None:
        self.single, self.batch = Call(name), Call(f"Batch{name}")
        self.answer_type, self.shared_max = answer_type, shared_max


ENCRYPT = Kind("Encrypt", v1.EncryptResponse, SHARED_ITEMS_MAX)
DECRYPT = Kind("Decrypt", v1.DecryptResponse, SHARED_ITEMS_MAX)
RE_ENCRYPT = Kind("ReEncrypt", v1.ReEncryptResponse, SHARED_ITEMS_MAX)
MAC = Kind("GenerateMac", v1.GenerateMacResponse, SHARED_ITEMS_MAX)
VERIFY_MAC = Kind("VerifyMac", v1.VerifyMacResponse, SHARED_ITEMS_MAX)
SIGN = Kind("Sign", v1.SignResponse, SHARED_SIGNATURES_MAX)
VERIFY = Kind("Verify", v1.VerifyResponse, SHARED_SIGNATURES_MAX)


class Terms(Generic[Answer]):
    """The fields that a whole group of items has in common, such as the key and the context."""

    def __init__(self, kind: Kind[Answer], **fields: Any) -> None:
        self.kind, self.fields = kind, fields
        # Protobuf checks the values here, and not in a batch that others share.
        self.encoded: bytes = kind.batch.request_type(**fields).SerializeToString(deterministic=True)
        self.size_bytes = len(self.encoded) + FRAME_BYTES
        self.field_count = len(fields) + len(fields.get("context", ())) + 1


class Use(Generic[Answer]):
    """One item, with its terms."""

    def __init__(self, terms: Terms[Answer], item: dict[str, bytes]) -> None:
        self.kind, self.terms, self.item = terms.kind, terms, item
        self.size_bytes = sum(map(len, item.values()), terms.size_bytes)

    @cached_property
    def single_request(self) -> Message | None:
        """Has the same id for all clusters. `None` if only a batch can express this use."""
        if "create_key" in self.terms.fields or "all_versions" in self.terms.fields:
            return None
        request_id = os.urandom(REQUEST_ID_BYTES)
        request: Message = self.kind.single.request_type(request_id=request_id, **self.terms.fields, **self.item)
        return request


class Batch(Generic[Answer]):
    """Uses of one kind, as many as one call can take."""

    def __init__(self, first: Use[Answer], items_max: int = BATCH_ITEMS_MAX, bytes_max: int = BATCH_BYTES_MAX) -> None:
        self.kind, self.uses = first.kind, [first]
        self._items_max = items_max
        self._bytes_left = bytes_max - first.size_bytes
        self._fields_left = BATCH_FIELDS_MAX - first.terms.field_count
        # The places of the uses in `uses`, by their terms.
        self.groups = {first.terms.encoded: [0]}

    def add(self, use: Use[Answer]) -> bool:
        """Says whether there was room."""
        place, terms = len(self.uses), use.terms.encoded
        field_count = 1 if terms in self.groups else use.terms.field_count
        if place >= self._items_max or use.size_bytes > self._bytes_left or field_count > self._fields_left:
            return False
        self.groups.setdefault(terms, []).append(place)
        self.uses.append(use)
        self._bytes_left -= use.size_bytes
        self._fields_left -= field_count
        return True

    def request(self) -> Any:
        """One group needs no `groups`, so nodes of 0.2.0 take it too."""
        request = self.kind.batch.request_type()
        for terms, places in self.groups.items():
            group = request.groups.add() if len(self.groups) > 1 else request
            group.MergeFromString(terms)
            add_item = group.items.add
            for place in places:
                add_item(**self.uses[place].item)
        return request

    def results(self, answer: Any) -> list[Answer | Failure]:
        """In the order of `uses`."""
        places = [place for group in self.groups.values() for place in group]
        if len(answer.results) != len(places):
            raise ConclaveError(f"the node gave {len(answer.results)} results for {len(places)} items", "BAD_ANSWER")
        results = [it.ok if it.HasField("ok") else Failure.of_item(it.error) for it in answer.results]
        return [results[it] for it in sorted(range(len(places)), key=places.__getitem__)]


def pack(uses: Iterable[Use[Answer]]) -> Iterator[Batch[Answer]]:
    """Fills one batch after another, and keeps the order."""
    batch = None
    for use in uses:
        if batch is None:
            batch = Batch(use)
        elif not batch.add(use):
            yield batch
            batch = Batch(use)
    if batch is not None:
        yield batch
