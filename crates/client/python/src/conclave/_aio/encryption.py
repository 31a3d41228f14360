"""The client's methods for messages, batches, streams and data keys."""

from collections.abc import Iterable

from grpc import StatusCode

from conclave import _uses, v1
from conclave._items import Data, Item, Pairs, as_bytes, as_pairs, collect
from conclave._retry import Failure
from conclave._stream import Reader, StreamSummary, Writer
from conclave.errors import CallError

from . import envelope
from .base import _Base


class _Encryption(_Base):
    async def encrypt(
        self,
        key: str,
        plaintext: Data,
        *,
        context: Pairs = None,
        aad: Data | None = b"",
        version: int = 0,
        create_key: bool = False,
    ) -> bytes:
        """Encrypts up to 64 KiB. To decrypt, give the same context and AAD. The audit log shows the context.

        With `create_key`, a missing key is first created with the defaults. That needs the permission `create`.
        """
        operation = _uses.CREATE_AND_ENCRYPT if create_key else _uses.ENCRYPT
        use = operation.use(Item(plaintext, key, context, aad or b"", version))
        return (await self._caller.use(use)).ciphertext

    async def decrypt(self, ciphertext: Data, *, key: str = "", context: Pairs = None, aad: Data | None = b"") -> bytes:
        """Decrypts a message or a data key. The ciphertext names its key. Give `key` to accept only this key."""
        if _uses.is_stream(ciphertext):
            raise ValueError(_uses.STREAM)
        return (await self._caller.use(_uses.DECRYPT.use(Item(ciphertext, key, context, aad or b"")))).plaintext

    async def reencrypt(
        self, ciphertext: Data, *, to: str = "", context: Pairs = None, aad: Data | None = b""
    ) -> bytes:
        """Moves a ciphertext to the primary version of its key, or of the key `to`, inside the cluster."""
        if _uses.is_stream(ciphertext):
            raise _stream_error()
        return (await self._caller.use(_uses.RE_ENCRYPT.use(Item(ciphertext, to, context, aad or b"")))).ciphertext

    # Batches

    async def encrypt_many(self, items: Iterable[Item], *, create_keys: bool = False) -> list[bytes | CallError]:
        """Encrypts any number of items, with one call for each 1,024. An item that fails has its error in its place.

        With `create_keys`, missing keys are first created with the defaults. That needs the permission `create`.
        """
        results = await self._many(_uses.CREATE_AND_ENCRYPT if create_keys else _uses.ENCRYPT, collect(items))
        return [it if isinstance(it, CallError) else it.ciphertext for it in results]

    async def decrypt_many(self, items: Iterable[Item]) -> list[bytes | CallError]:
        """Decrypts any number of items, with one call for each 1,024. An item that fails has its error in its place."""
        items = collect(items)
        pairs = zip(items, await self._many(_uses.DECRYPT, items), strict=True)
        return [_explained(it, item.data) if isinstance(it, CallError) else it.plaintext for item, it in pairs]

    async def reencrypt_many(self, items: Iterable[Item]) -> list[bytes | CallError]:
        """Like `reencrypt`, with one call for each 1,024 items. An item's `key` is its destination, or empty."""
        items = collect(items)
        pairs = zip(items, await self._many(_uses.RE_ENCRYPT, items), strict=True)
        return [_explained(it, item.data) if isinstance(it, CallError) else it.ciphertext for item, it in pairs]

    async def encrypt_batch(
        self, key: str, plaintexts: Iterable[Data], *, context: Pairs = None
    ) -> list[bytes | CallError]:
        """Encrypts up to 1,024 items with one key and context, in one call. `encrypt_many` has no such limits."""
        items = [v1.BatchEncryptRequest.Item(plaintext=as_bytes(it, "plaintext")) for it in plaintexts]
        request = v1.BatchEncryptRequest(key=key, context=as_pairs(context, "context"), items=items)
        results = (await self.crypto_service.batch_encrypt(request)).results if items else ()
        return [it.ok.ciphertext if it.HasField("ok") else Failure.of_item(it.error).error() for it in results]

    async def decrypt_batch(
        self, ciphertexts: Iterable[Data], *, key: str = "", context: Pairs = None
    ) -> list[bytes | CallError]:
        """Decrypts up to 1,024 items with one context, in one call. `decrypt_many` has no such limits."""
        items = [v1.BatchDecryptRequest.Item(ciphertext=as_bytes(it, "ciphertext")) for it in ciphertexts]
        request = v1.BatchDecryptRequest(key=key, context=as_pairs(context, "context"), items=items)
        results = (await self.crypto_service.batch_decrypt(request)).results if items else ()
        return [it.ok.plaintext if it.HasField("ok") else Failure.of_item(it.error).error() for it in results]

    # Streams

    async def encrypt_stream(self, key: str, source: Reader, target: Writer, *, context: Pairs = None) -> StreamSummary:
        """Encrypts an ordinary binary file of any size in constant memory, as `conclave encrypt` does.

        After an exception, throw away the bytes in `target`.
        """
        return await envelope.encrypt(self.crypto_service, key, as_pairs(context, "context"), source, target)

    async def decrypt_stream(
        self, source: Reader, target: Writer, *, key: str = "", context: Pairs = None
    ) -> StreamSummary:
        """Decrypts the output of `encrypt_stream`, `encrypt` or `conclave encrypt`.

        Each byte that `target` gets is authentic and in its place. But only the end shows whether the input was cut
        short. So do not use the bytes before this method has returned.
        """
        return await envelope.decrypt(self.crypto_service, key, as_pairs(context, "context"), source, target)

    # Data keys and random bytes

    async def generate_data_key(
        self, key: str, *, length: int = 32, context: Pairs = None, register: bool = False, labels: Pairs = None
    ) -> v1.GenerateDataKeyResponse:
        """Returns a new data key as `plaintext`, and wrapped as `ciphertext`, which `decrypt` opens.

        With `register`, the cluster keeps the data key and its labels. Then keep `data_key_id` for `decrypt_data_key`.
        """
        context, labels = as_pairs(context, "context"), as_pairs(labels, "labels")
        request = v1.GenerateDataKeyRequest(key=key, length=length, context=context, register=register, labels=labels)
        return await self.crypto_service.generate_data_key(request)

    async def decrypt_data_key(self, data_key_id: Data, *, context: Pairs = None) -> bytes:
        """Returns a registered data key. If you give a context, it must be the context of the data key."""
        data_key_id, context = as_bytes(data_key_id, "data_key_id"), as_pairs(context, "context")
        request = v1.DecryptDataKeyRequest(data_key_id=data_key_id, context=context)
        return (await self.crypto_service.decrypt_data_key(request)).plaintext

    async def random(self, length: int) -> bytes:
        """Returns 1 to 1,024 random bytes from a node's HSM."""
        return (await self.crypto_service.generate_random(v1.GenerateRandomRequest(length=length))).random


def _explained(error: CallError, ciphertext: Data) -> CallError:
    """A node does not know streams, and says that Conclave has not made this ciphertext."""
    return _stream_error() if _uses.is_stream(ciphertext) else error


def _stream_error() -> CallError:
    text = f"{_uses.STREAM}. To re-encrypt it, give the plaintext to encrypt_stream"
    return Failure(StatusCode.INVALID_ARGUMENT, "CIPHERTEXT_INVALID", text).error()
