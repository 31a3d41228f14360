"""The kinds of files, each with its limit and with all forms that docs/reference/inputs.md promises for it."""

# The environment of the linters lacks `cryptography`.
# mypy: disable-error-code="import-not-found"

import base64
import json
import re
import textwrap
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, PublicFormat, load_pem_public_key
from producers import PASSPHRASE, armor, b64url, blocks, der, ec_key, for_pss, jwk, load, openssl, private, stranger, streamed

KIB, MIB = 1 << 10, 1 << 20
BOM = b"\xef\xbb\xbf"
# A form with this in its name is read with CONCLAVE_PASSPHRASE_FILE.
LOCKED = "with a passphrase"

Forms = dict[str, bytes]


def powershell(clean: bytes) -> bytes:
    return ("\ufeff" + clean.decode().replace("\n", "\r\n")).encode("utf-16-le")


def text(clean: bytes) -> Forms:
    return {
        "byte order mark": BOM + clean,
        "UTF-16LE with a mark and CRLF": powershell(clean),
        "UTF-16BE with a mark": (BOM + clean).decode().encode("utf-16-be"),
        "UTF-16LE": clean.decode().encode("utf-16-le"),
        "UTF-16BE": clean.decode().encode("utf-16-be"),
        "CRLF": clean.replace(b"\n", b"\r\n"),
        "CR": clean.replace(b"\n", b"\r"),
        "empty lines around": b"\n\n" + clean + b"\n\n",
        "empty lines between": clean.replace(b"\n", b"\n\n"),
        "spaces at the ends of lines": clean.replace(b"\n", b"  \n"),
        "no last line feed": clean.rstrip(b"\n"),
    }


def prefixed(prefix: str, clean: bytes) -> bytes:
    return textwrap.indent(clean.decode(), prefix).encode()


def rewrapped(clean: bytes, width: int) -> bytes:
    def wrap(body: re.Match[bytes]) -> bytes:
        joined = body[0].replace(b"\n", b"")
        return b"".join(joined[start : start + width] + b"\n" for start in range(0, len(joined), width))

    return re.sub(rb"(?m)(?:^[\w+/=]+\n)+", wrap, clean)


def pem(clean: bytes) -> Forms:
    return text(clean) | {
        "text around": "Dear Zoë,\n\nhere it is:\n".encode() + clean + b"\n-- \nRegards\n",
        "indented": prefixed("    ", clean),
        "quoted": prefixed("> ", clean),
        "wrapped at 75": rewrapped(clean, 75),
        "not wrapped": rewrapped(clean, MIB),
        "on one line": clean.replace(b"\n", b" "),
        "escaped line ends": clean.replace(b"\n", b"\\n"),
        "all in base64": base64.encodebytes(clean),
        "after a block that is turned off": prefixed("# ", private(ec_key()) + stranger().pem) + clean,
    }


def certificates(clean: bytes) -> Forms:
    pkcs7 = openssl("crl2pkcs7 -nocrl -certfile in", clean)
    return pem(clean) | {
        "PKCS#7": pkcs7,
        "PKCS#7 in DER": der(pkcs7),
        "PKCS#7 in BER": streamed(der(pkcs7), 4),
        "PKCS#12": openssl("pkcs12 -export -nokeys -in in -passout pass:", clean),
        f"PKCS#12 {LOCKED}": openssl(f"pkcs12 -export -nokeys -in in -passout 'pass:{PASSPHRASE}'", clean),
        "TRUSTED CERTIFICATE": b"".join(openssl("x509 -in in -trustout -addtrust clientAuth", block) for block in blocks(clean)),
    }


def with_an_authority(clean: bytes) -> Forms:
    """For one certificate, in a place where a further authority changes nothing."""
    other = stranger().pem
    return {
        "DER": der(clean),
        "first in a bundle with a mark": BOM + clean + other,
        "last in a bundle": other + clean,
        "joined without a line feed": other.rstrip() + clean,
    }


def joined(clean: bytes) -> Forms:
    return {"joined without a line feed": b"".join(block.rstrip() for block in blocks(clean))}


def revocation_list(clean: bytes) -> Forms:
    pkcs7 = openssl("crl2pkcs7 -in in", clean)
    return pem(clean) | {"DER": der(clean), "PKCS#7": pkcs7, "PKCS#7 in DER": der(pkcs7)}


def certificate_request(clean: bytes) -> Forms:
    return pem(clean) | {"DER": der(clean), "NEW CERTIFICATE REQUEST": openssl("req -in in -newhdr", clean)}


def private_key(clean: bytes) -> Forms:
    key = load(clean)
    encrypted = openssl(f"pkcs8 -topk8 -in in -passout 'pass:{PASSPHRASE}'", clean)
    found = pem(clean) | {
        "PKCS#8 in DER": der(clean),
        f"PKCS#8 {LOCKED}": encrypted,
        f"PKCS#8 in DER {LOCKED}": der(encrypted),
        "PKCS#12": openssl("pkcs12 -export -nocerts -inkey in -passout pass:", clean),
        f"PKCS#12 {LOCKED}": openssl(f"pkcs12 -export -nocerts -inkey in -passout 'pass:{PASSPHRASE}'", clean),
        "PKCS#12 in BER": streamed(openssl("pkcs12 -export -nocerts -inkey in -passout pass:", clean), 4),
        "JWK": json.dumps(jwk(key), indent=2).encode(),
        "JWK with null members": json.dumps(dict.fromkeys(("crv", "k", "n", "y")) | jwk(key)).encode(),
        "OpenSSH": private(key, PrivateFormat.OpenSSH),
    }
    if isinstance(key, rsa.RSAPrivateKey):
        pkcs1 = private(key, PrivateFormat.TraditionalOpenSSL)
        found |= {"PKCS#1": pkcs1, "PKCS#1 in DER": der(pkcs1), "PKCS#8 for RSA-PSS": for_pss(key)}
    if isinstance(key, ec.EllipticCurvePrivateKey):
        sec1, curve = private(key, PrivateFormat.TraditionalOpenSSL), armor("EC PARAMETERS", bytes.fromhex("06082a8648ce3d030107"))
        found |= {"SEC1": sec1, "SEC1 in DER": der(sec1), "SEC1 joined to its parameters": curve.rstrip() + sec1}
    return found


def public_key(clean: bytes) -> Forms:
    key = load_pem_public_key(clean)
    found = pem(clean) | {
        "DER": der(clean),
        "JWK": json.dumps(jwk(key)).encode(),
        "OpenSSH": key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH) + b" ann@example.org\n",
        "certificate": stranger().sign("partner", key, []),
    }
    if isinstance(key, rsa.RSAPublicKey):
        pkcs1 = key.public_bytes(Encoding.PEM, PublicFormat.PKCS1)
        found |= {"PKCS#1": pkcs1, "PKCS#1 in DER": der(pkcs1)}
    return found


def encoded(clean: bytes) -> Forms:
    return {
        "hex": clean.hex().encode() + b"\n",
        "hex in capitals, wrapped": clean.hex("\n", -30).upper().encode(),
        "base64": base64.b64encode(clean),
        "base64, wrapped": base64.encodebytes(clean),
        "base64 without padding": base64.b64encode(clean).rstrip(b"="),
        "URL-safe base64": base64.urlsafe_b64encode(clean) + b"\n",
        "URL-safe base64 without padding": b64url(clean).encode(),
        "base64 with a mark": BOM + base64.encodebytes(clean),
        "base64 in UTF-16": powershell(base64.encodebytes(clean)),
    }


def from_paper(clean: bytes) -> Forms:
    return {"small letters": clean.lower()}


def quoted(clean: bytes) -> Forms:
    return {"quoted": prefixed("> ", clean)}


def indented(clean: bytes) -> Forms:
    return {"indented": prefixed("    ", clean)}


@dataclass(frozen=True)
class Kind:
    # In bytes. A stream has none.
    limit: int | None
    families: tuple[Callable[[bytes], Forms], ...] = ()


KINDS = {
    "authorities": Kind(4 * MIB, (certificates, with_an_authority)),
    "certificate": Kind(4 * MIB, (certificates, with_an_authority)),
    "several roots": Kind(4 * MIB, (certificates, joined)),
    "revocation list": Kind(64 * MIB, (revocation_list,)),
    "certificate request": Kind(4 * MIB, (certificate_request,)),
    "private key": Kind(4 * MIB, (private_key,)),
    # ssh-keygen reads it.
    "SSH key": Kind(4 * MIB),
    "public key": Kind(4 * MIB, (public_key,)),
    "share": Kind(256 * KIB, (pem,)),
    "invitation": Kind(256 * KIB, (pem,)),
    "age identity": Kind(MIB, (text, indented, from_paper)),
    "PIN or passphrase": Kind(64 * KIB, (text,)),
    "token": Kind(64 * KIB, (text,)),
    "settings": Kind(MIB, (text,)),
    "join file": Kind(MIB, (text, quoted)),
    "issuer keys": Kind(256 * KIB, (text,)),
    "framework": Kind(256 * KIB, (text,)),
    "proof": Kind(8 * MIB, (text,)),
    "rules": Kind(16 * MIB, (text,)),
    "Vault key": Kind(16 * MIB, (text,)),
    "list": Kind(64 * KIB, (text,)),
    "records": Kind(None, (text,)),
    "short binary": Kind(64 * KIB, (encoded,)),
    "ciphertext": Kind(None, (encoded,)),
    "data key in hex": Kind(64 * KIB, (text,)),
    # These have only the form in which Conclave wrote them.
    "backup or pack": Kind(None),
}


@cache
def forms(kind: str, clean: bytes) -> Forms:
    return {name: data for family in KINDS[kind].families for name, data in family(clean).items()}
