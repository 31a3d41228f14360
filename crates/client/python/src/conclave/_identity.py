"""The certificate that a client shows, and certificates that come from files."""

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from time import monotonic
from typing import Protocol

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from conclave._limits import FILES_INTERVAL_S
from conclave.errors import ConfigError


@dataclass(frozen=True)
class Tls:
    """PEM texts. A stranger has no certificate."""

    ca: bytes
    cert: bytes | None = None
    key: bytes | None = field(default=None, repr=False)


class Identity(Protocol):
    def current(self, wait_s: float) -> Tls:
        """The certificate for the next attempt."""

    def replace(self, refused: Tls, has_ended: bool, wait_s: float) -> bool:
        """Looks for another certificate, and says whether there is one now."""


class Files:
    """Reads the files again from time to time, so that their owner can renew them."""

    def __init__(self, ca: Path, pair: tuple[Path, Path] | None) -> None:
        self._paths = ca, pair
        self._tls = read_tls(ca, pair)
        self._read_at = monotonic()

    def current(self, wait_s: float) -> Tls:
        if monotonic() - self._read_at >= FILES_INTERVAL_S:
            self._read()
        return self._tls

    def replace(self, refused: Tls, has_ended: bool, wait_s: float) -> bool:
        self._read()
        return self._tls != refused

    def _read(self) -> None:
        self._read_at = monotonic()
        # Perhaps only one of the files is replaced so far. Then the old certificate stays in use.
        with suppress(ConfigError):
            self._tls = read_tls(*self._paths)


def read_tls(ca: Path, pair: tuple[Path, Path] | None) -> Tls:
    """Checks the files, because gRPC would only say that it cannot connect."""
    authorities, _ = _read_certificates(ca)
    if pair is None:
        return Tls(authorities)
    (chain, cert), key = _read_certificates(pair[0]), _read(pair[1])
    try:
        # Only the public half is compared, and the check of an RSA key takes long.
        private = load_pem_private_key(key, None, unsafe_skip_rsa_key_validation=True)
        matches = private.public_key() == cert.public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm):
        matches = False
    if not matches:
        raise ConfigError(
            f"{pair[1]} is not the private key of {pair[0]}, in PEM without a password", "BAD_CREDENTIALS"
        )
    return Tls(authorities, chain, key)


def _read_certificates(path: Path) -> tuple[bytes, x509.Certificate]:
    text = _read(path)
    try:
        return text, x509.load_pem_x509_certificates(text)[0]
    except ValueError:
        raise ConfigError(f"{path} has no certificate in PEM", "BAD_CREDENTIALS") from None


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}", "BAD_CREDENTIALS") from None
