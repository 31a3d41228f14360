"""Makes keys, certificates and their encodings with other people's code: OpenSSL and `cryptography`."""

# The environment of the linters lacks `cryptography`.
# mypy: disable-error-code="import-not-found"

import base64
import json
import re
import tempfile
from datetime import UTC, datetime, timedelta
from functools import cache
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from harness import run

PASSPHRASE = "quince marmalade"
SERVER, CLIENT = x509.ExtendedKeyUsageOID.SERVER_AUTH, x509.ExtendedKeyUsageOID.CLIENT_AUTH
OAEP = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
DAY = timedelta(days=1)


def b64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(line: str, data: bytes) -> bytes:
    """The line finds the data in the file `in`."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "in").write_bytes(data)
        return run(f"openssl {line}", folder=Path(folder)).stdout


def blocks(pem: bytes) -> list[bytes]:
    return re.findall(rb"-----BEGIN .*?-----END [^\n]*\n", pem, re.DOTALL)


def nss(pkcs12: bytes, passphrase: str) -> bytes:
    """The same key and certificates, as the library of Firefox exports them. The key has the name `own`."""
    with tempfile.TemporaryDirectory() as name:
        (folder := Path(name)).joinpath("in").write_bytes(pkcs12)
        run("certutil -N -d . --empty-password", folder=folder)
        run("pk12util -i in -d . -W ''", folder=folder)
        run(f"pk12util -o out -n own -d . -W '{passphrase}'", folder=folder)
        return (folder / "out").read_bytes()


def streamed(data: bytes, levels: int) -> bytes:
    """BER: the outer levels of this DER have indefinite lengths, and their octet strings come in pieces."""
    result = b""
    while data:
        start = 2 + max(data[1] - 0x80, 0)
        end = start + (int.from_bytes(data[2:start]) if start > 2 else data[1])
        tag, content = data[0], data[start:end]
        if levels and tag == 0x04:
            pieces = (content[at : at + 100] for at in range(0, len(content), 100))
            result += b"\x24\x80" + b"".join(bytes([0x04, len(piece)]) + piece for piece in pieces) + b"\0\0"
        elif levels and tag & 0x20:
            result += bytes([tag, 0x80]) + streamed(content, levels - 1) + b"\0\0"
        else:
            result += data[:end]
        data = data[end:]
    return result


def der(pem: bytes) -> bytes:
    return base64.b64decode(b"".join(pem.splitlines()[1:-1]))


def armor(label: str, data: bytes) -> bytes:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(data).decode()}-----END {label}-----\n".encode()


@cache
def rsa_key() -> Any:
    return rsa.generate_private_key(65537, 2048)


def ec_key() -> Any:
    return ec.generate_private_key(ec.SECP256R1())


def private(key: Any, form: Any = PrivateFormat.PKCS8) -> bytes:
    return bytes(key.private_bytes(Encoding.PEM, form, NoEncryption()))


def public(key: Any) -> bytes:
    return bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))


def load(pem: bytes) -> Any:
    return serialization.load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=True)


def jwk(key: Any) -> dict[str, str]:
    """The key may be private or public."""

    def number(value: int, length: int = 0) -> str:
        return b64url(value.to_bytes(length or (value.bit_length() + 7) // 8))

    if hasattr(key, "public_key"):
        if isinstance(key, ed25519.Ed25519PrivateKey):
            return jwk(key.public_key()) | {"d": b64url(key.private_bytes_raw())}
        secret = key.private_numbers()
        if hasattr(key, "curve"):
            return jwk(key.public_key()) | {"d": number(secret.private_value, 32)}
        parts = {"d": secret.d, "p": secret.p, "q": secret.q, "dp": secret.dmp1, "dq": secret.dmq1, "qi": secret.iqmp}
        return jwk(key.public_key()) | {name: number(value) for name, value in parts.items()}
    if isinstance(key, ed25519.Ed25519PublicKey):
        return {"kty": "OKP", "crv": "Ed25519", "x": b64url(key.public_bytes_raw())}
    numbers = key.public_numbers()
    if hasattr(key, "curve"):
        return {"kty": "EC", "crv": "P-256", "x": number(numbers.x, 32), "y": number(numbers.y, 32)}
    return {"kty": "RSA", "n": number(numbers.n), "e": number(numbers.e)}


def jwt(key: Any, claims: dict[str, Any]) -> bytes:
    body = ".".join(b64url(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": "1"}, claims))
    return f"{body}.{b64url(key.sign(body.encode()))}\n".encode()


def for_pss(key: Any) -> bytes:
    """PKCS#8 with the algorithm id-RSASSA-PSS (RFC 4055), as `openssl genpkey -algorithm RSA-PSS` writes it."""
    pkcs1 = der(private(key, PrivateFormat.TraditionalOpenSSL))
    body = bytes.fromhex("020100 300b 0609 2a864886f70d01010a 0482") + len(pkcs1).to_bytes(2) + pkcs1
    return armor("PRIVATE KEY", b"\x30\x82" + len(body).to_bytes(2) + body)


def unwrap(wrapped: bytes) -> bytes:
    """Opens what was wrapped for `rsa_key` with CKM_RSA_AES_KEY_WRAP."""
    return bytes(keywrap.aes_key_unwrap_with_padding(rsa_key().decrypt(wrapped[:256], OAEP), wrapped[256:]))


class Authority:
    def __init__(self, pem: bytes, key: Any) -> None:
        self.pem, self.key = pem, key
        self.digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()

    @classmethod
    def new(cls, name: str, parent: "Authority | None" = None) -> "Authority":
        key = ec_key()
        signs = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
        return cls((parent or cls(b"", key)).sign(name, key.public_key(), [x509.BasicConstraints(True, None), signs]), key)

    def sign(self, name: str, public_key: Any, extensions: list[Any]) -> bytes:
        subject, now = x509.Name.from_rfc4514_string(f"CN={name}"), datetime.now(UTC)
        issuer = x509.load_pem_x509_certificate(self.pem).subject if self.pem else subject
        builder = x509.CertificateBuilder(issuer, subject, public_key, x509.random_serial_number(), now - DAY, now + 300 * DAY)
        for extension in extensions:
            builder = builder.add_extension(extension, isinstance(extension, x509.BasicConstraints | x509.KeyUsage))
        return bytes(builder.sign(self.key, self.digest).public_bytes(Encoding.PEM))

    def issue(self, key: Any, uri: str, *hosts: str, usages: tuple[Any, ...] = (SERVER, CLIENT)) -> bytes:
        names = [x509.IPAddress(ip_address(host)) if host[0].isdigit() else x509.DNSName(host) for host in hosts]
        extensions = [
            x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri), *names]),
            x509.ExtendedKeyUsage(usages),
            x509.KeyUsage(True, False, False, False, False, False, False, False, False),
        ]
        return self.sign(uri.rpartition("/")[2], key.public_key(), extensions)

    def revocation_list(self, *revoked: bytes) -> bytes:
        now = datetime.now(UTC)
        builder = x509.CertificateRevocationListBuilder(x509.load_pem_x509_certificate(self.pem).subject, now - DAY, now + 300 * DAY)
        for pem in revoked:
            entry = x509.RevokedCertificateBuilder(x509.load_pem_x509_certificate(pem).serial_number, now - DAY)
            builder = builder.add_revoked_certificate(entry.build())
        return bytes(builder.add_extension(x509.CRLNumber(1), False).sign(self.key, self.digest).public_bytes(Encoding.PEM))


@cache
def stranger() -> Authority:
    """An authority that has issued nothing in use."""
    return Authority.new("stranger")
