"""One `conclaved dev` with three nodes for all tests, and its administrator."""

import atexit
import itertools
import json
import os
import shlex
import subprocess
import threading
import unittest
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

PROGRAMS = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).resolve().parents[3] / "target", "release")
# Only a test that fails waits for so long.
PATIENCE_S = 120

needs_download = unittest.skipUnless(os.environ.get("ALL_CLIENTS") == "yes", "`make test-clients` runs this client")
_numbers = itertools.count()


@cache
def variables() -> dict[str, str]:
    """Starts the cluster, which runs until the tests end."""
    return start("--nodes", "3")[1]


def start(*options: str | Path) -> tuple[subprocess.Popen, dict[str, str]]:
    """Starts a cluster, and returns its process and its variables."""
    command = [PROGRAMS / "conclaved", "dev", "--port", "0", *options]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    atexit.register(process.communicate)
    atexit.register(process.terminate)
    watchdog = threading.Timer(PATIENCE_S, process.kill)
    watchdog.start()
    found = {}
    try:
        for line in process.stdout:
            if line.startswith("# Ready"):
                return process, found
            if line.startswith("export CONCLAVE_"):
                name, _, value = shlex.split(line)[1].partition("=")
                found[name] = value
    finally:
        watchdog.cancel()
    raise RuntimeError("conclaved dev has ended before it was ready")


def run(*command: str | Path, **variables: str) -> str:
    """Runs a program with these variables, and without the user's own settings. Returns what it prints."""
    environment = {"PATH": os.environ["PATH"], **variables}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE_S)
    if done.returncode != 0:
        raise AssertionError(f"{Path(command[0]).name} failed: {done.stderr}")
    return done.stdout


def conclave(*arguments: str | Path) -> str:
    """Runs the command line as the administrator."""
    return run(PROGRAMS / "conclave", *arguments, **variables())


class Case(unittest.TestCase):
    """Has a directory, a keyring, and a principal who may do everything in this keyring."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.ca = variables()["CONCLAVE_CA"]
        self.urls = [f"https://{it}" for it in variables()["CONCLAVE_WEB"].split(",")]
        self.keyring = self.principal = self.tenant()

    def tenant(self) -> str:
        """Returns the name of a new keyring, and of its principal."""
        name = f"tenant{next(_numbers)}"
        for role in ("admin", "user"):
            conclave("access", "add", f"allow {name} {role} on {name}")
        return name

    def credential(self, principal: str, scope: str, *options: str) -> Path:
        file = self.directory / f"credential{next(_numbers)}"
        conclave("access", "credential", "create", principal, "--for", scope, "--until", "2100-01-01T00:00:00Z", "--out", file, *options)
        return file

    def conclave_json(self, *arguments: str) -> dict:
        return json.loads(conclave(*arguments, "--output", "json"))

    def records(self, operation: str) -> list[dict]:
        lines = conclave("audit", "list", "--keyring", self.keyring, "--output", "json").splitlines()
        return [it for it in (json.loads(line)["record"] for line in lines) if it["operation"] == operation]
