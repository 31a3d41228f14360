"""Encryption of input of any size, in constant memory.

The cluster encrypts small input as one message. For large input, the cluster makes and wraps a data key, and the
client encrypts the chunks itself.
"""

import io
import os
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from conclave import _stream as stream
from conclave import v1
from conclave._limits import SINGLE_CIPHERTEXT_BYTES_MAX, SINGLE_PLAINTEXT_BYTES_MAX
from conclave._services import CryptoService
from conclave.errors import ConclaveError

Pairs = Mapping[str, str] | None


class Writer(Protocol):
    def write(self, data: bytes, /) -> int | None: ...


@dataclass(frozen=True)
class StreamSummary:
    """Says which key and version protect a stream, and how long its plaintext is."""

    key: str
    version: int
    plaintext_bytes: int


def encrypt(crypto: CryptoService, key: str, context: Pairs, source: stream.Reader, target: Writer) -> StreamSummary:
    first = stream.fill(source, SINGLE_PLAINTEXT_BYTES_MAX + 1)
    if len(first) <= SINGLE_PLAINTEXT_BYTES_MAX:
        answer = crypto.encrypt(v1.EncryptRequest(key=key, plaintext=first, context=context))
        _write(target, answer.ciphertext)
        return StreamSummary(answer.key, answer.version, len(first))
    drawn = crypto.generate_data_key(v1.GenerateDataKeyRequest(key=key, length=stream.DATA_KEY_BYTES, context=context))
    if len(drawn.plaintext) != stream.DATA_KEY_BYTES:
        raise ConclaveError("the node's data key has the wrong length", "BAD_ANSWER")
    header = stream.Header(drawn.ciphertext, os.urandom(stream.SALT_BYTES))
    _write(target, header.encode())
    chunks = stream.encrypt_chunks(drawn.plaintext, header, source, first)
    return StreamSummary(drawn.key, drawn.version, sum(_write(target, it) - stream.TAG_BYTES for it in chunks))


def decrypt(crypto: CryptoService, key: str, context: Pairs, source: stream.Reader, target: Writer) -> StreamSummary:
    first = stream.fill(source, len(stream.MAGIC))
    if first != stream.MAGIC:
        opened = crypto.decrypt(v1.DecryptRequest(key=key, ciphertext=_message(first, source), context=context))
        return StreamSummary(opened.key, opened.version, _write(target, opened.plaintext))
    header = stream.Header.read(source)
    opened = crypto.decrypt(v1.DecryptRequest(key=key, ciphertext=header.wrapped_data_key, context=context))
    if len(opened.plaintext) != stream.DATA_KEY_BYTES:
        raise stream.not_a_ciphertext("its header does not contain a data key")
    chunks = stream.open_chunks(opened.plaintext, header, source)
    return StreamSummary(opened.key, opened.version, sum(_write(target, it) for it in chunks))


def _message(first: bytes, source: stream.Reader) -> bytes:
    message = first + stream.fill(source, SINGLE_CIPHERTEXT_BYTES_MAX)
    if not message:
        raise stream.not_a_ciphertext("it is empty")
    # The first byte of a message is its format, a small number.
    if message[0] > ord(" ") and message[:16].isascii():
        raise stream.not_a_ciphertext("it is text")
    if len(message) > SINGLE_CIPHERTEXT_BYTES_MAX:
        raise stream.not_a_ciphertext("it is larger than one message, and does not begin like a stream")
    return message


def _write(target: Writer, data: bytes) -> int:
    """A file without a buffer may take only a part. A writer that returns no count has taken all."""
    rest = data
    while rest:
        count = target.write(rest)
        if count is None and isinstance(target, io.RawIOBase):
            raise BlockingIOError("the target takes no bytes just now: give a file that blocks")
        if count == 0:
            raise OSError("the target takes no more bytes")
        rest = b"" if count is None else rest[count:]
    return len(data)
