"""Encodes the lines of kmip.txt as requests in TTLV."""

import re
import struct
from collections.abc import Iterator
from pathlib import Path
from string import Template

SPEC = (Path(__file__).parents[4] / "crates/doors/kmip/src/spec.rs").read_text()
KINDS = ["Structure", "Integer", "LongInteger", "BigInteger", "Enumeration", "Boolean", "TextString", "ByteString", "DateTime", "Interval"]


def numbers(table: str) -> dict[str, int]:
    return {name: int(number, 16) for name, number in re.findall(r"(\w+) = (0x\w+),", table)}


OPERATIONS = numbers(SPEC.split("Operation: OperationNotSupported {")[1].split("}")[0])
TAGS = {
    name: (0x420000 + number, kind or ("ByteString" if name.startswith("Key") else "TextString"))
    for kind, table in re.findall(r"(?:Some\(Kind::(\w+)\)|None) => \{(.*?)\}", SPEC, re.DOTALL)
    for name, number in numbers(table).items()
}

# A tag's name, a type and a value.
Item = tuple[str, str, bytes]


def encode(*items: Item) -> bytes:
    return b"".join(
        struct.pack(">II", TAGS[name][0] << 8 | KINDS.index(kind) + 1, len(value)) + value + bytes(-len(value) % 8)
        for name, kind, value in items
    )


def structure(name: str, *children: Item) -> Item:
    return name, "Structure", encode(*children)


def field(name: str, value: str | int) -> Item:
    kind = TAGS[name][1]
    width = 4 if kind in ("Integer", "Enumeration", "Interval") else 8
    return name, kind, str(value).encode() if kind.endswith("String") else int(value).to_bytes(width)


def old_attribute(item: Item) -> Item:
    name, kind, value = item
    spelled = field("AttributeName", re.sub(r"\B([A-Z])", r" \1", name))
    return item if name == "Attribute" else structure("Attribute", spelled, ("AttributeValue", kind, value))


def parse(words: Iterator[str], major: int, files: dict[str, bytes]) -> Iterator[Item]:
    """Up to the next closing bracket."""
    while (word := next(words, ")")) != ")":
        name, _, value = word.removesuffix("(").partition("=")
        children = [] if value else list(parse(words, major, files))
        if value:
            yield (name, "ByteString", files[value[1:]]) if value.startswith("@") else field(name, value)
        elif name in OPERATIONS:
            yield structure("BatchItem", field("Operation", OPERATIONS[name]), structure("RequestPayload", *children))
        elif name.endswith("Attributes") and major == 1:
            yield structure(name.replace("Attributes", "TemplateAttribute"), *map(old_attribute, children))
        else:
            yield structure(name, *children)


def requests(lines: list[str], files: dict[str, bytes]) -> Iterator[bytes]:
    abbreviations: dict[str, str] = {}
    for line in lines:
        name, _, text = line.rpartition(": ")
        text = Template(text).substitute(abbreviations)
        if name:
            abbreviations[name[1:]] = text
            continue
        for major, minor in (1, 4), (2, 1):
            batch = list(parse(iter(text.split()), major, files))
            version = structure("ProtocolVersion", field("ProtocolVersionMajor", major), field("ProtocolVersionMinor", minor))
            options = [field("BatchErrorContinuationOption", 1), field("MaximumResponseSize", 65536)] if major == 1 else []
            yield encode(
                structure("RequestMessage", structure("RequestHeader", version, *options, field("BatchCount", len(batch))), *batch)
            )
