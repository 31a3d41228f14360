"""Calls the PKCS#11 module through its C interface, with any pointers that a test likes."""

import ctypes as c
import os
import shutil
import struct
from pathlib import Path
from unittest import mock

from cluster import PROGRAMS, Case, conclave, variables

MODULE = PROGRAMS / "libconclave_pkcs11.so"
# In the order of CK_FUNCTION_LIST.
FUNCTIONS = """
    Initialize Finalize GetInfo GetFunctionList GetSlotList GetSlotInfo GetTokenInfo GetMechanismList GetMechanismInfo InitToken InitPIN SetPIN
    OpenSession CloseSession CloseAllSessions GetSessionInfo GetOperationState SetOperationState Login Logout CreateObject CopyObject
    DestroyObject GetObjectSize GetAttributeValue SetAttributeValue FindObjectsInit FindObjects FindObjectsFinal EncryptInit Encrypt
    EncryptUpdate EncryptFinal DecryptInit Decrypt DecryptUpdate DecryptFinal DigestInit Digest DigestUpdate DigestKey DigestFinal SignInit
    Sign SignUpdate SignFinal SignRecoverInit SignRecover VerifyInit Verify VerifyUpdate VerifyFinal VerifyRecoverInit VerifyRecover
    DigestEncryptUpdate DecryptDigestUpdate SignEncryptUpdate DecryptVerifyUpdate GenerateKey GenerateKeyPair WrapKey UnwrapKey DeriveKey
    SeedRandom GenerateRandom GetFunctionStatus CancelFunction WaitForSlotEvent""".split()
CODES = {
    0x03: "SLOT_ID_INVALID", 0x06: "FUNCTION_FAILED", 0x07: "ARGUMENTS_BAD", 0x09: "NEED_TO_CREATE_THREADS", 0x0A: "CANT_LOCK",
    0x10: "ATTRIBUTE_READ_ONLY",
    0x11: "ATTRIBUTE_SENSITIVE", 0x12: "ATTRIBUTE_TYPE_INVALID", 0x13: "ATTRIBUTE_VALUE_INVALID", 0x1B: "ACTION_PROHIBITED",
    0x20: "DATA_INVALID", 0x21: "DATA_LEN_RANGE", 0x30: "DEVICE_ERROR", 0x40: "ENCRYPTED_DATA_INVALID", 0x41: "ENCRYPTED_DATA_LEN_RANGE",
    0x51: "FUNCTION_NOT_PARALLEL", 0x54: "FUNCTION_NOT_SUPPORTED", 0x60: "KEY_HANDLE_INVALID", 0x63: "KEY_TYPE_INCONSISTENT",
    0x68: "KEY_FUNCTION_NOT_PERMITTED", 0x70: "MECHANISM_INVALID", 0x71: "MECHANISM_PARAM_INVALID", 0x82: "OBJECT_HANDLE_INVALID",
    0x90: "OPERATION_ACTIVE", 0x91: "OPERATION_NOT_INITIALIZED", 0xB3: "SESSION_HANDLE_INVALID", 0xB5: "SESSION_READ_ONLY",
    0xC0: "SIGNATURE_INVALID", 0xC1: "SIGNATURE_LEN_RANGE", 0xD1: "TEMPLATE_INCONSISTENT", 0x150: "BUFFER_TOO_SMALL",
    0x190: "CRYPTOKI_NOT_INITIALIZED", 0x191: "CRYPTOKI_ALREADY_INITIALIZED", 0x200: "FUNCTION_REJECTED",
}  # fmt: skip
CLASS, TOKEN, LABEL, VALUE, ID, MODULUS, PUBLIC_KEY_INFO = 0, 1, 3, 0x11, 0x102, 0x120, 0x129
CERTIFICATE, PUBLIC, PRIVATE, SECRET = 1, 2, 3, 4
RSA_PKCS, OAEP, RSA_PSS, ECDSA, ECDSA_SHA256, EDDSA, MESSAGE = 1, 9, 0xD, 0x1041, 0x1044, 0x1057, 0x80435601
SERIAL, READ_WRITE = 4, 6


class Refused(Exception):
    """Its text is the name of the code."""


def numbers(*values) -> bytes:
    """A structure of numbers and pointers. The caller keeps the buffers alive."""
    return struct.pack(f"{len(values)}L", *(it if isinstance(it, int) else c.addressof(it) for it in values))


def buffer(data: bytes | int):
    return (c.c_char * data)() if isinstance(data, int) else (c.c_char * len(data)).from_buffer_copy(data)


class Module:
    """`module.Sign(…)` calls `C_Sign`. Each copy of the file has its own state."""

    def __init__(self, file: Path = MODULE):
        table = c.POINTER(c.c_void_p)()
        assert c.CDLL(str(file)).C_GetFunctionList(c.byref(table)) == 0
        self.functions = {name: c.CFUNCTYPE(c.c_ulong)(table[place]) for place, name in enumerate(FUNCTIONS, 1)}

    def __getattr__(self, name: str):
        def call(*arguments) -> None:
            if code := self.functions[name](*(c.c_ulong(it) if isinstance(it, int) else it for it in arguments)):
                raise Refused(CODES.get(code, hex(code)))

        return call

    def number(self, name: str, *arguments) -> int:
        getattr(self, name)(*arguments, c.byref(result := c.c_ulong()))
        return result.value

    def slots(self) -> dict[str, int]:
        slots = (c.c_ulong * self.number("GetSlotList", 1, None))()
        self.GetSlotList(1, slots, c.byref(c.c_ulong(len(slots))))
        labels = [(self.GetTokenInfo(slot, info := buffer(256)), info.raw[:32].decode().strip())[1] for slot in slots]
        return dict(zip(labels, slots))


class Session:
    def __init__(self, module: Module, slot: int, flags: int = READ_WRITE):
        self.module, self.slot, self.handle = module, slot, module.number("OpenSession", slot, flags, None, None)

    def __getattr__(self, name: str):
        return lambda *arguments: getattr(self.module, name)(self.handle, *arguments)

    def with_template(self, name: str, template: dict, *more) -> None:
        values = {it: buffer(numbers(value) if isinstance(value, int) else value) for it, value in template.items()}
        getattr(self, name)(b"".join(numbers(it, value, len(value)) for it, value in values.items()), len(values), *more)

    def find(self, template: dict) -> list[int]:
        self.with_template("FindObjectsInit", template)
        found, two = [], (c.c_ulong * 2)()
        while count := self.module.number("FindObjects", self.handle, two, 2):
            found += two[:count]
        self.FindObjectsFinal()
        return found

    def key(self, kind: int, label: str) -> int:
        [found] = self.find({CLASS: kind, LABEL: label.encode()})
        return found

    def attribute(self, handle: int, name: int) -> bytes:
        self.GetAttributeValue(handle, wanted := (c.c_ulong * 3)(name), 1)
        wanted[1] = c.addressof(value := buffer(wanted[2]))
        self.GetAttributeValue(handle, wanted, 1)
        return value.raw

    def begin(self, function: str, key: int, mechanism: int, parameter: bytes = b"") -> None:
        getattr(self, f"{function}Init")(numbers(mechanism, kept := buffer(parameter), len(kept)), key)

    def output(self, name: str, *inputs) -> bytes:
        """Asks for the length first, as most programs do."""
        length = c.c_ulong(self.module.number(name, self.handle, *inputs, None))
        getattr(self, name)(*inputs, output := buffer(length.value), c.byref(length))
        return output.raw[: length.value]

    def run(self, function: str, key: int, mechanism: int, data: bytes, parameter: bytes = b"") -> bytes:
        self.begin(function, key, mechanism, parameter)
        return self.output(function, data, len(data))

    def verify(self, key: int, mechanism: int, data: bytes, signature: bytes, parameter: bytes = b"") -> None:
        self.begin("Verify", key, mechanism, parameter)
        self.Verify(data, len(data), signature, len(signature))


class ModuleCase(Case):
    """The module calls the cluster as `app`, who may use the keys of the keyring, and set their labels."""

    def setUp(self) -> None:
        super().setUp()
        self.rule, app = f"allow app user on {self.keyring}", Path(self.ca).with_name("app")
        for rule in [self.rule, f"allow app label on {self.keyring}"]:
            conclave("access", "add", rule)
        own = {"CONCLAVE_CERT": f"{app}.pem", "CONCLAVE_CERT_KEY": f"{app}.key", "CONCLAVE_KEYRINGS": self.keyring}
        self.variables = variables() | own

    def create(self, label: str, algorithm: str) -> str:
        conclave("key", "create", name := f"{self.keyring}/{label}", "--algorithm", algorithm)
        return name

    def initialize(self, module: Module, **variables: str) -> None:
        with mock.patch.dict(os.environ, self.variables | variables, clear=True):
            module.Initialize(None)

    def open(self, file: Path = MODULE, **variables: str) -> Session:
        self.initialize(module := Module(file), **variables)
        self.addCleanup(module.Finalize, None)
        return Session(module, module.slots()[self.keyring])

    def open_each_node(self) -> list[Session]:
        endpoints = enumerate(self.variables["CONCLAVE_ENDPOINTS"].split(","))
        return [self.open(shutil.copy(MODULE, self.directory / f"{place}.so"), CONCLAVE_ENDPOINTS=it) for place, it in endpoints]

    def refuses(self, code: str):
        return self.assertRaisesRegex(Refused, f"^{code}$")
