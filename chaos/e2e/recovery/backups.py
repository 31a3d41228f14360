"""Reads and writes backups as docs/internals/format/backup.md describes them, without any code of Conclave."""

import struct
from collections.abc import Iterator
from pathlib import Path

from harness import prerequisite, run

MAGIC = b"conclave backup 1\n"
AGE = b"age-encryption.org/v1\n"


def varint(data: bytes, at: int) -> tuple[int, int]:
    """Returns the number, and where it ends."""
    end = next(index for index in range(at, len(data)) if data[index] < 0x80) + 1
    return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(data[at:end])), end


def fields(message: bytes) -> Iterator[tuple[int, bytes]]:
    """Those of a protobuf message that have a length."""
    at = 0
    while at < len(message):
        tag, at = varint(message, at)
        length, at = varint(message, at)
        if tag & 7 == 2:
            yield tag >> 3, message[at : at + length]
            at += length


def lz4(block: bytes) -> bytes:
    out, at = bytearray(), 0

    def length(nibble: int) -> int:
        nonlocal at
        more = nibble == 15
        while more:
            nibble, more, at = nibble + block[at], block[at] == 255, at + 1
        return nibble

    while at < len(block):
        token, at = block[at], at + 1
        literals = length(token >> 4)
        out += block[at : at + literals]
        at += literals
        if at < len(block):
            offset, at = int.from_bytes(block[at : at + 2], "little"), at + 2
            for _ in range(length(token & 15) + 4):
                out.append(out[-offset])
    return bytes(out)


def pieces(file: bytes, identity: Path) -> list[bytes]:
    """Empty for a file that has none, such as a marker."""
    if file.startswith(AGE):
        file = run([prerequisite("tool", "age"), "--decrypt", "--identity", identity], stdin=file).stdout
    found, at = [], len(MAGIC)
    while file.startswith(MAGIC) and at < len(file):
        packed, length = struct.unpack_from(">II", file, at)
        found.append(lz4(file[at + 8 : at + 8 + packed]))
        assert len(found[-1]) == length
        at += 8 + packed
    return found


def join(all_pieces: list[bytes]) -> bytes:
    """A file in clear, whose blocks have only literals."""
    blocks = [bytes([min(len(it), 15) << 4]) + more_length(len(it) - 15) + it for it in all_pieces]
    return MAGIC + b"".join(struct.pack(">II", len(block), len(it)) + block for block, it in zip(blocks, all_pieces, strict=True))


def more_length(rest: int) -> bytes:
    return b"" if rest < 0 else b"\xff" * (rest // 255) + bytes([rest % 255])


def is_of(table: str, piece: bytes) -> bool:
    return dict(fields(piece)).get(1) == table.encode()


def wrapped(all_pieces: list[bytes], key_id: str) -> list[bytes]:
    """The wrapped material of each version of a key."""
    rows = (dict(fields(row)) for piece in all_pieces if is_of("versions", piece) for number, row in fields(piece) if number == 2)
    found = []
    for row in (it[2] for it in rows if it[1].startswith(bytes.fromhex(key_id))):
        at = 0
        # The format, the state, the time, "there is material", the number of the KEK, and the length.
        for _ in range(6):
            length, at = varint(row, at)
        found.append(row[at : at + length])
    return found
