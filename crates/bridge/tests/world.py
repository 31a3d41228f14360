"""A cluster of three nodes, the clouds, and a bridge between them. Each test has its own keyring, and its own places."""

import itertools
import json
import os
import subprocess
import sys
import unittest
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

import grpc
from cryptography.hazmat.primitives import hashes

from fakes import Clouds
from fakes.wire import TOKEN, pem, rsa_key, unwrap
from places import PLACES

sys.path.append(str(Path(__file__).parents[2] / "doors/tests"))
from cluster import PATIENCE_S, PROGRAMS, conclave, run, variables  # noqa: E402

BRIDGE = PROGRAMS / "conclave-bridge"
# The principal `app` of `conclaved dev` plays the bridge.
PRINCIPAL = "app"
FAST = ["--quota-percent", "1000000"]
_numbers = itertools.count()
clouds = cache(Clouds)


def identity(principal: str) -> dict[str, str]:
    own = {name: variables()[name] for name in ("CONCLAVE_ENDPOINTS", "CONCLAVE_CA")}
    return own | {name: str(Path(variables()[name]).with_stem(principal)) for name in ("CONCLAVE_CERT", "CONCLAVE_CERT_KEY")}


def attempt(*arguments: str | Path, environment: dict | None = None) -> subprocess.CompletedProcess:
    return subprocess.run([PROGRAMS / "conclave", *arguments], env=environment or variables(), capture_output=True, text=True, timeout=PATIENCE_S)


def varint(it: int) -> bytes:
    return bytes([it]) if it < 128 else bytes([it % 128 + 128]) + varint(it // 128)


def protobuf(message: dict) -> bytes:
    def field(number: int, value) -> bytes:
        if isinstance(value, int):
            return varint(number * 8) + varint(value)
        data = protobuf(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
        return varint(number * 8 + 2) + varint(len(data)) + data

    return b"".join(field(*it) for it in message.items())


@cache
def channel(principal: str) -> grpc.Channel:
    files = (Path(identity(principal)[f"CONCLAVE_{it}"]).read_bytes() for it in ("CA", "CERT_KEY", "CERT"))
    return grpc.secure_channel(variables()["CONCLAVE_ENDPOINTS"].split(",")[0], grpc.ssl_channel_credentials(*files), [("grpc.enable_http_proxy", 0)])


def call(principal: str, name: str, request: dict) -> bytes:
    """Makes a call that no program of ours would make. The request has its fields by their numbers."""
    return channel(principal).unary_unary(f"/conclave.v1.{name}")(protobuf(request), timeout=PATIENCE_S)


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.addCleanup(setattr, clouds(), "hook", clouds().hook)
        self.directory = Path(directory.name)
        self.keyring = f"clouds{next(_numbers)}"
        conclave("access", "add", f"allow {PRINCIPAL} bridge on {self.keyring}")

    def target(self, kind, *options: str):
        place = kind(clouds(), self.keyring, self.directory)
        place.target = f"{self.keyring}/{place.cloud}"
        conclave("cloud", "target", "add", place.target, *place.options, "--without-approvals", *options)
        return place

    def create(self, name: str, algorithm: str = "aes-256-gcm") -> str:
        conclave("key", "create", f"{self.keyring}/{name}", "--exportable", "--algorithm", algorithm)
        return f"{self.keyring}/{name}"

    def push(self, place, *names: str) -> list[str]:
        keys = [self.create(it) for it in names]
        conclave("cloud", "push", *keys, "--to", place.target)
        return keys

    def start(self, *options: str) -> subprocess.Popen:
        return subprocess.Popen([BRIDGE, "--keyring", self.keyring, *options], env=identity(PRINCIPAL) | clouds().variables(), stderr=subprocess.PIPE, text=True)

    def round(self, *options: str, fails: bool = False) -> str:
        """Returns the log of the bridge."""
        bridge = self.start("--once", *FAST, *options)
        log = bridge.communicate(timeout=PATIENCE_S)[1]
        self.assertEqual(bridge.returncode, int(fails), log)
        self.assertNotIn(TOKEN, log)
        return log

    def listed(self, place) -> dict[str, dict]:
        keys = json.loads(conclave("cloud", "list", "--target", place.target, "--output", "json"))["keys"]
        return {it["name"].removeprefix("conclave-"): it for it in keys}

    def revision(self, place) -> int:
        return next(it["revision"] for it in json.loads(conclave("cloud", "target", "list", "--output", "json"))["targets"] if it["name"] == place.target)

    def differences(self, place) -> dict[str, list[str]]:
        done = attempt("cloud", "diff", "--target", place.target, "--only-copies", "--output", "json")
        found = {it["name"].removeprefix("conclave-"): [it["kind"] for it in it["differences"]] for it in json.loads(done.stdout)["keys"]}
        self.assertEqual(done.returncode, int(bool(found)), done.stderr)
        return found

    def original(self, key: str, version: int) -> bytes:
        public, out = self.directory / "mine.pem", self.directory / f"wrapped{next(_numbers)}"
        public.write_text(pem(rsa_key("mine").public_key()))
        conclave("key", "export", key, "--version", str(version), "--to-public-key", public, "--sha1", "--out", out)
        return unwrap(rsa_key("mine"), hashes.SHA1(), out.read_bytes())

    def records(self, *operations: str) -> list[dict]:
        lines = conclave("audit", "list", "--keyring", self.keyring, "--limit", "100000", "--output", "json").splitlines()
        return [it for it in (json.loads(line)["record"] for line in lines) if it["operation"] in operations]


def in_each_cloud(test):
    """Runs a test once for each cloud, each time with a new keyring."""

    def run(self: Case) -> None:
        for kind in PLACES:
            with self.subTest(kind.cloud):
                self.doCleanups()
                self.setUp()
                test(self, self.target(kind))

    return run
