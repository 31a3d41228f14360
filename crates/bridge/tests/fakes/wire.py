"""What the fakes share: requests, pages, certificates, and the keys of their HSMs."""

import base64
import datetime
import json
import os
from dataclasses import dataclass
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

# Must appear in no log.
TOKEN = "a-secret-token"


@dataclass
class Request:
    method: str
    host: str
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    body: bytes
    name: str = ""

    def json(self) -> dict:
        return json.loads(self.body or "{}")


@dataclass
class Refused(Exception):
    status: int
    code: str
    message: str


def page(items: list, token: str | None, size: int) -> tuple[list, str | None]:
    end = int(token or 0) + size
    return items[end - size:end], str(end) if end < len(items) else None


@cache
def rsa_key(name: str, bits: int = 2048) -> rsa.RSAPrivateKey:
    """One key for each name, because a new key takes up to seconds."""
    return rsa.generate_private_key(65537, bits)


def unwrap(key: rsa.RSAPrivateKey, digest: hashes.HashAlgorithm, wrapped: bytes) -> bytes:
    size = key.key_size // 8
    once = key.decrypt(wrapped[:size], padding.OAEP(padding.MGF1(digest), digest, None))
    return keywrap.aes_key_unwrap_with_padding(once, wrapped[size:])


def seal(version: str, material: bytes, plaintext: bytes) -> tuple[str, bytes]:
    nonce = os.urandom(12)
    return version, nonce + AESGCM(material).encrypt(nonce, plaintext, None)


def unseal(material: bytes, sealed: bytes) -> bytes:
    return AESGCM(material).decrypt(sealed[:12], sealed[12:], None)


def certificate(name: str, key, signer, issuer: str = "", hosts: list[str] = (), is_ca: bool = False) -> x509.Certificate:
    subject, issuer = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, it)]) for it in (name, issuer or name))
    it = x509.CertificateBuilder(issuer, subject, key.public_key(), 1, datetime.datetime(2020, 1, 1), datetime.datetime(2100, 1, 1))
    if is_ca:
        it = it.add_extension(x509.BasicConstraints(True, None), True)
    if hosts:
        it = it.add_extension(x509.SubjectAlternativeName([x509.DNSName(host) for host in hosts]), False)
    return it.sign(signer, hashes.SHA256())


def pem(it) -> str:
    encoding = serialization.Encoding.PEM
    if isinstance(it, rsa.RSAPrivateKey):
        return it.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
    if isinstance(it, x509.Certificate):
        return it.public_bytes(encoding).decode()
    return it.public_bytes(encoding, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def der(key: rsa.RSAPrivateKey) -> bytes:
    return key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
