"""Checks the items that an application gives, and makes uses of them."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Generic

from conclave import _batches as kinds
from conclave import v1
from conclave._batches import Answer, Terms, Use
from conclave._items import Data, Item, as_bytes, as_enum, as_pairs
from conclave._stream import MAGIC

STREAM = "this ciphertext is a stream: open it with decrypt_stream"


@dataclass(frozen=True)
class Operation(Generic[Answer]):
    """How an `Item` becomes a use. The terms depend only on its key, its versions and its context."""

    terms: Callable[[Item], Terms[Answer]]
    fields: Callable[[Item], dict[str, bytes]]

    def use(self, item: Item) -> Use[Answer]:
        return Use(self.terms(item), self.fields(item))

    def uses(self, items: Iterable[Item]) -> list[Use[Answer]]:
        """Neighbours mostly have the same terms, and making terms is the larger part of the work."""
        uses, last = [], None
        for item in items:
            if not isinstance(item, Item):
                raise TypeError(f"each item must be a conclave.Item, not {type(item).__name__}")
            if (named := (item.key, item.version, item.context, item.all_versions)) != last:
                last, terms = named, self.terms(item)
            uses.append(Use(terms, self.fields(item)))
        return uses


def _to_encrypt(item: Item, **more: bool) -> Terms[v1.EncryptResponse]:
    return Terms(kinds.ENCRYPT, key=item.key, version=item.version, context=as_pairs(item.context, "context"), **more)


def _to_decrypt(item: Item) -> Terms[v1.DecryptResponse]:
    return Terms(kinds.DECRYPT, key=item.key, context=as_pairs(item.context, "context"))


def _to_reencrypt(item: Item) -> Terms[v1.ReEncryptResponse]:
    return Terms(kinds.RE_ENCRYPT, destination_key=item.key, context=as_pairs(item.context, "context"))


def _to_mac(item: Item) -> Terms[v1.GenerateMacResponse]:
    more = {"all_versions": True} if item.all_versions else {}
    return Terms(kinds.MAC, key=item.key, version=item.version, **more)


def _plaintext(item: Item) -> dict[str, bytes]:
    return {"plaintext": as_bytes(item.data, "plaintext"), "aad": as_bytes(item.aad, "aad")}


def _ciphertext(item: Item) -> dict[str, bytes]:
    if item.version:
        raise ValueError("a ciphertext names its version, so leave the item's version out")
    return {"ciphertext": as_bytes(item.data, "ciphertext"), "aad": as_bytes(item.aad, "aad")}


def _message(item: Item) -> dict[str, bytes]:
    if item.context or item.aad:
        raise ValueError("a code covers only the message: put the context and the AAD into the item's data")
    return {"message": as_bytes(item.data, "message")}


ENCRYPT = Operation(_to_encrypt, _plaintext)
CREATE_AND_ENCRYPT = Operation(partial(_to_encrypt, create_key=True), _plaintext)
DECRYPT = Operation(_to_decrypt, _ciphertext)
RE_ENCRYPT = Operation(_to_reencrypt, _ciphertext)
MAC = Operation(_to_mac, _message)


def verify_mac(key: str, version: int, message: Data, code: Data) -> Use[v1.VerifyMacResponse]:
    item = {"message": as_bytes(message, "message"), "mac": as_bytes(code, "mac")}
    return Use(Terms(kinds.VERIFY_MAC, key=key, version=version), item)


def sign(key: str, version: int, scheme: str | None, signed: dict[str, bytes]) -> Use[v1.SignResponse]:
    return Use(Terms(kinds.SIGN, key=key, version=version, scheme=as_enum(v1.SignatureScheme, scheme)), signed)


def verify(
    key: str, version: int, scheme: str | None, signed: dict[str, bytes], signature: Data
) -> Use[v1.VerifyResponse]:
    terms = Terms(kinds.VERIFY, key=key, version=version, scheme=as_enum(v1.SignatureScheme, scheme))
    return Use(terms, {"signature": as_bytes(signature, "signature"), **signed})


def message_or_digest(message: Data | None, digest: Data | None) -> dict[str, bytes]:
    given = {name: as_bytes(it, name) for name, it in (("message", message), ("digest", digest)) if it is not None}
    if len(given) != 1:
        raise ValueError("give either a message or a digest")
    return given


def is_stream(ciphertext: Data) -> bool:
    return as_bytes(ciphertext, "ciphertext").startswith(MAGIC)
