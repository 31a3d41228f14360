"""`pkcs11_program.py KEYRING CALL` makes one change through the PKCS#11 module. It is a process, so that a relay can kill it."""

import ctypes as c
import sys
from pathlib import Path

from cryptoki import CERTIFICATE, CLASS, ID, LABEL, PRIVATE, TOKEN, VALUE, Module, Session, buffer, numbers

P256, EC_PARAMS, EC_KEY_PAIR_GEN = bytes.fromhex("06082a8648ce3d030107"), 0x180, 0x1040
UNNAMED = "pkcs11-0123456789abcdef"
# Templates point into these.
_buffers = []


def template(attributes: dict) -> tuple[bytes, int]:
    values = {name: buffer(it) for name, it in attributes.items()}
    _buffers.append(values)
    return b"".join(numbers(name, it, len(it)) for name, it in values.items()), len(values)


def generate(session: Session, private: dict) -> int:
    how = numbers(EC_KEY_PAIR_GEN, 0, 0), *template({EC_PARAMS: P256}), *template(private)
    return session.module.number("GenerateKeyPair", session.handle, *how, c.byref(c.c_ulong()))


def main(keyring: str, call: str) -> None:
    (module := Module()).Initialize(None)
    session, made = Session(module, module.slots()[keyring]), c.byref(c.c_ulong())
    match call:
        case "C_GenerateKeyPair":
            generate(session, {TOKEN: b"\1", LABEL: b"new", ID: b"own"})
        case "C_CreateObject":
            session.CreateObject(*template({CLASS: numbers(CERTIFICATE), TOKEN: b"\1", VALUE: Path(f"{keyring}.der").read_bytes()}), made)
        case "C_SetAttributeValue":
            [key] = session.find({CLASS: PRIVATE})
            session.SetAttributeValue(key, *template({LABEL: b"www", ID: b"own"}))
        case "C_CopyObject":
            session.CopyObject(generate(session, {}), *template({TOKEN: b"\1", LABEL: b"www"}), made)
            session.CloseSession()
        case "C_DestroyObject of a certificate":
            session.DestroyObject(session.key(CERTIFICATE, "new"))
        case "C_DestroyObject of a key":
            session.DestroyObject(generate(session, {}))
        case _:
            generate(session, {})
            argument = {"C_CloseSession": session.handle, "C_CloseAllSessions": session.slot, "C_Finalize": None}[call]
            getattr(module, call.removeprefix("C_"))(argument)


if __name__ == "__main__":
    main(*sys.argv[1:])
