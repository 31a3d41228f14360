"""Runs test cases of OASIS, in their XML form, against the door for KMIP. They are not in this repository.

    python oasis.py FILE…

Give the files in their order: a case can need the objects of the one before.
"""

import datetime
import re
import sys
import time
from xml.etree import ElementTree

import ttlv
from kmip.core import enums
from ttlv import Item, KmipCase

KINDS = dict(zip("Structure Integer LongInteger BigInteger Enumeration Boolean TextString ByteString DateTime Interval".split(), range(1, 11)))
# The profiles allow these to differ.
FREE = {enums.Tags[it].value for it in "TIME_STAMP RESULT_MESSAGE SERVER_CORRELATION_VALUE CLIENT_CORRELATION_VALUE".split()}
RANDOM = {enums.Tags[it].value for it in "KEY_MATERIAL DIGEST_VALUE DATA IV_COUNTER_NONCE".split()}
# Attributes that an answer has beyond those of the case. They fail no case, but the result names them.
EXTRA = "extra"
ALIASES = {"maskgeneratorhashingalgorithm": "hashingalgorithm", "opaqueobject": "opaquedata", "3des": "tripledes", "des3": "tripledes"}


def plain(text: str) -> str:
    return re.sub("[^a-z0-9]", "", text.lower())


def member(enum, text: str) -> int:
    names = {plain(name): it.value for name, it in enum.__members__.items()}
    return int(text, 16) if text.startswith("0x") else names[plain(text) if plain(text) in names else ALIASES[plain(text)]]


def read(element, known: dict, name: str = "") -> Item:
    """A value that is not known yet stays a variable."""
    kind, text = KINDS[element.get("type", "Structure")], element.get("value")
    name = plain(name if element.tag == "AttributeValue" else element.tag)
    if kind == ttlv.STRUCTURE:
        names = [it.get("value") for it in element.findall("AttributeName")]
        value = [read(it, known, "".join(names[:1])) for it in element]
    elif text.startswith("$NOW"):
        value = int(time.time()) + int(text[4:] or 0)
    elif text.startswith("$"):
        value = known.get(text, Variable(text))
    elif kind == ttlv.ENUMERATION or (kind == ttlv.INTEGER and text[0].isalpha()):
        enum = next(getattr(enums, it) for it in dir(enums) if plain(it) == ALIASES.get(name, name))
        value = sum(member(enum, it) for it in text.split())
    elif kind == ttlv.DATE:
        value = int(datetime.datetime.fromisoformat(text).timestamp())
    else:
        readers = {ttlv.BOOLEAN: "true".__eq__, ttlv.TEXT: str, ttlv.BYTES: bytes.fromhex, ttlv.BIG: lambda it: int(it, 16)}
        value = readers.get(kind, lambda it: int(it, 0))(text)
    if element.tag == "AttributeName":
        # Some copies have line breaks in these names.
        value = " ".join(value.split())
    return Item(member(enums.Tags, element.tag), kind, value)


class Variable(str):
    pass


def order(it: Item) -> str:
    """Attributes can come in any order."""
    return it.ATTRIBUTE_NAME if it.tag == enums.Tags.ATTRIBUTE.value else ""


def label(it: Item):
    return it.value if it.tag == enums.Tags.ATTRIBUTE_NAME.value else order(it) or it.tag


def compare(expected: Item, seen: Item, known: dict, free: set) -> None:
    assert (expected.tag, expected.kind) == (seen.tag, seen.kind), f"expected {enums.Tags(expected.tag).name}, seen {enums.Tags(seen.tag).name}"
    if isinstance(expected.value, Variable):
        known[expected.value] = seen.value
    elif expected.kind == ttlv.STRUCTURE:
        if expected.RESULT_STATUS is not None:
            assert expected.RESULT_REASON == seen.RESULT_REASON, f"expected reason {expected.RESULT_REASON}, seen {seen.RESULT_REASON}: {seen.RESULT_MESSAGE}"
        # Each server has its own generator.
        if expected.OPERATION == enums.Operation.QUERY.value or (free and order(expected) == "Random Number Generator"):
            return
        children = [sorted((child for child in it.value if child.tag not in FREE), key=lambda it: label(it) if isinstance(label(it), str) else "") for it in (expected, seen)]
        names = [list(map(label, each)) for each in children]
        if expected.tag == enums.Tags.RESPONSE_PAYLOAD.value:
            extra = {it for it in names[1] if isinstance(it, str) and it not in names[0]}
            known.setdefault(EXTRA, set()).update(extra)
            children[1] = [it for it in children[1] if label(it) not in extra]
            names[1] = list(map(label, children[1]))
        assert names[0] == names[1], f"missing {[it for it in names[0] if it not in names[1]]}, extra {[it for it in names[1] if it not in names[0]]}"
        for pair in zip(*children):
            compare(*pair, known, free)
    elif expected.tag not in free and expected.kind != ttlv.DATE:
        assert expected.value == seen.value, f"expected {expected}, seen {seen}"


def run(case: KmipCase, file: str) -> set:
    text, known = open(file).read(), {}
    free = RANDOM if re.search('"Create|"RNGRetrieve"|RandomIV|"OAEP"|"LIBRARY-LTO"', text) else set()
    steps = list(ElementTree.fromstring(text))
    for request, response in zip(steps[::2], steps[1::2]):
        seen = case.kmip.exchange(bytes(read(request, known)))
        compare(read(response, known), seen, known, free)
        for it in seen.walk():
            known.setdefault(f"${enums.Tags(it.tag).name}".replace("$DATA", "$DATA_0"), it.value)
    return known.get(EXTRA, set())


if __name__ == "__main__":
    case = KmipCase()
    case.setUp()
    case.allow("use-compromised")
    for file in sys.argv[1:]:
        try:
            extra = run(case, file)
            print(file, f"passes, with more attributes: {sorted(extra)}" if extra else "passes")
        except (AssertionError, KeyError, StopIteration, TypeError) as error:
            print(file, "FAILS:", repr(error))
    case.doCleanups()
