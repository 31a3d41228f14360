"""Keeps secrets out of `repr` and `str` of messages.

The .proto files mark secrets with `debug_redact`, but protobuf for Python ignores this option.
"""

from typing import Any

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.text_format import MessageToString

from conclave import v1


def redact_messages() -> None:
    types: list[Any] = [it.DESCRIPTOR for it in vars(v1).values() if isinstance(it, type) and issubclass(it, Message)]
    while types:
        described = types.pop()
        types.extend(described.nested_types)
        for name in ("__repr__", "__str__"):
            setattr(GetMessageClass(described), name, _redacted)


def _redacted(message: Message) -> str:
    copy = type(message)()
    copy.CopyFrom(message)
    _hide(copy)
    return MessageToString(copy)


def _hide(message: Message) -> None:
    for field, value in message.ListFields():
        if field.GetOptions().debug_redact:
            setattr(message, field.name, b"[redacted]")
        elif field.message_type and not field.message_type.GetOptions().map_entry:
            for inner in [value] if isinstance(value, Message) else value:
                _hide(inner)
