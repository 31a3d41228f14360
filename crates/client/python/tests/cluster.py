"""One `conclaved dev` for all tests, and an issuer of tokens that it trusts."""

import atexit
import base64
import json
import os
import shlex
import subprocess
import threading
import time
import unittest
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TypeVar
from unittest import mock

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from conclave import Client, ConclaveError, v1

ROOT = Path(__file__).resolve().parents[4]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
PROGRAMS = Path(os.environ.get("CONCLAVE_BIN_DIR") or TARGET / "release")
ISSUER = "https://login.example.com"
# Only a test that fails waits for so long.
PATIENCE_S = 60

Error = TypeVar("Error", bound=ConclaveError)


class Case(unittest.TestCase):
    """Has a directory of its own, and checks reasons."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    @contextmanager
    def refused(self, kind: type[Error], reason: str) -> Iterator["unittest.case._AssertRaisesContext[Error]"]:
        with self.assertRaises(kind) as caught:
            yield caught
        self.assertEqual(caught.exception.reason, reason, caught.exception)


class ClusterCase(Case):
    """Runs with the variables of the cluster, so `Client()` is the admin."""

    def setUp(self) -> None:
        super().setUp()
        others = {name: value for name, value in os.environ.items() if not name.startswith("CONCLAVE_")}
        environment = mock.patch.dict(os.environ, others | self.cluster(), clear=True)
        environment.start()
        self.addCleanup(environment.stop)
        self.admin = Client()
        self.endpoints = os.environ["CONCLAVE_ENDPOINTS"].split(",")
        self.pki = Path(os.environ["CONCLAVE_CA"]).parent

    def cluster(self) -> dict[str, str]:
        return variables()


@cache
def variables() -> dict[str, str]:
    """Starts the shared cluster, which runs until the tests end."""
    return start_cluster(atexit.register)


def start_cluster(
    add_cleanup: Callable[[Callable[[], object]], object], options: Sequence[str] = ("--nodes", "3")
) -> dict[str, str]:
    command = [str(PROGRAMS / "conclaved"), "dev", "--port", "0", *options]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    add_cleanup(process.communicate)
    add_cleanup(process.terminate)
    watchdog = threading.Timer(PATIENCE_S, process.kill)
    watchdog.start()
    found: dict[str, str] = {}
    try:
        for line in process.stdout or ():
            if line.startswith("# Ready"):
                return found
            if line.startswith("export CONCLAVE_"):
                name, _, value = shlex.split(line)[1].partition("=")
                found[name] = value
    finally:
        watchdog.cancel()
    raise RuntimeError("conclaved dev has ended before it was ready")


def binding(name: str) -> str:
    return f"bind {name} to {ISSUER} when sub = {name}"


def token(subject: str) -> str:
    key, audience = _issuer()
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": audience, "sub": subject, "iat": now, "exp": now + 300}
    body = ".".join(_base64(json.dumps(it).encode()) for it in ({"alg": "EdDSA", "kid": "1"}, claims))
    return f"{body}.{_base64(key.sign(body.encode()))}"


def bound_token(name: str) -> str:
    """A token of a principal who may use the keyring `demo`."""
    made = token(name)
    with Client() as admin:
        admin.add_rules(binding(name))
        admin.add_rules(f"allow {name} user on demo")
    return made


@cache
def _issuer() -> tuple[Ed25519PrivateKey, str]:
    key = Ed25519PrivateKey.generate()
    public = {"kid": "1", "kty": "OKP", "crv": "Ed25519", "x": _base64(key.public_key().public_bytes_raw())}
    with Client() as admin:
        admin.add_rules(f"issuer {ISSUER}", "allow admin refresh on *")
        request = v1.RefreshIssuerRequest(issuer=ISSUER, key_set=json.dumps({"keys": [public]}))
        return key, admin.access_service.refresh_issuer(request).audiences[0]


def _base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
