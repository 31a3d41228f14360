"""Calls a PKCS#11 module directly: for the shim's own tests, and to measure the module without a node."""

import ctypes
import os
from collections.abc import Mapping
from ctypes import byref, c_ulong, c_void_p
from typing import Any, Self

from .tokens import Token

# The functions of a CK_FUNCTION_LIST that we call, by their place in it.
PLACES = {"Initialize": 0, "Finalize": 1, "GetSlotList": 4, "OpenSession": 12, "CloseSession": 13, "Login": 18, "CreateObject": 20}
PLACES |= {"DestroyObject": 22, "GetAttributeValue": 24, "EncryptInit": 29, "SignInit": 42, "Sign": 43, "GenerateKey": 58}
PLACES |= {"GenerateKeyPair": 59, "WrapKey": 60, "UnwrapKey": 61, "GenerateRandom": 64}
FUNCTION = ctypes.CFUNCTYPE(c_ulong)
OS_LOCKING, SERIAL, READ_WRITE, USER = 2, 4, 2, 1

Template = Mapping[int, bool | int | bytes]


class Refused(Exception):
    def __init__(self, function: str, code: int) -> None:
        super().__init__(f"C_{function} answers {code:#x}")
        self.code = code


class Triples:
    """An array of CK_ATTRIBUTE, or one CK_MECHANISM, which looks the same. It owns its values."""

    def __init__(self, template: Template) -> None:
        raw = [it if isinstance(it, bytes) else bytes([it]) if isinstance(it, bool) else bytes(c_ulong(it)) for it in template.values()]
        self.values = [ctypes.create_string_buffer(it, len(it)) for it in raw]
        triples = [(kind, ctypes.addressof(it) if len(it) else 0, len(it)) for kind, it in zip(template, self.values, strict=True)]
        self._as_parameter_ = (c_ulong * (3 * len(triples)))(*(word for triple in triples for word in triple))


def mechanism(number: int, parameter: bytes = b"") -> Triples:
    return Triples({number: parameter})


class Module:
    """The module of a token, with one session that is logged in. It sets the token's variables in this process."""

    def __init__(self, token: Token) -> None:
        os.environ.update(token.variables)
        functions = ctypes.POINTER(c_void_p)()
        ctypes.CDLL(str(token.module)).C_GetFunctionList(byref(functions))
        self.functions: dict[str, Any] = {name: FUNCTION(functions[1 + place]) for name, place in PLACES.items()}
        self.call("Initialize", (c_ulong * 6)(0, 0, 0, 0, OS_LOCKING, 0))
        slots = (c_ulong * 8)()
        self.call("GetSlotList", 1, slots, byref(c_ulong(len(slots))))
        self.slot: int = slots[0]
        self.session = self.open_session()
        self.call("Login", self.session, USER, token.pin.encode(), len(token.pin))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.call("Finalize", None)

    def call(self, function: str, *arguments: object) -> None:
        if code := self.functions[function](*(c_ulong(it) if isinstance(it, int) else it for it in arguments)):
            raise Refused(function, code)

    def handle(self, function: str, *arguments: object) -> int:
        """Calls a function whose last argument is a new handle."""
        found = c_ulong()
        self.call(function, *arguments, byref(found))
        return found.value

    def output(self, function: str, *arguments: object) -> bytes:
        """Calls a function whose last arguments are a buffer and its length."""
        buffer, length = ctypes.create_string_buffer(4096), c_ulong(4096)
        self.call(function, *arguments, buffer, byref(length))
        return buffer.raw[: length.value]

    def open_session(self, flags: int = SERIAL | READ_WRITE) -> int:
        return self.handle("OpenSession", self.slot, flags, None, None)

    def generate(self, number: int, template: Template) -> int:
        return self.handle("GenerateKey", self.session, mechanism(number), Triples(template), len(template))
