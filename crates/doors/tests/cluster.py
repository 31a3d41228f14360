"""One `conclaved dev` with three nodes for all tests, and its administrator."""

import itertools
import json
import unittest
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import harness
from harness import PROGRAMS, dev_cluster, slow, until_exit

# Only a test that fails waits for so long.
PATIENCE_S = 120

needs_download = slow
_numbers = itertools.count()


@cache
def variables() -> dict[str, str]:
    """Starts the cluster, which runs until the tests end."""
    return until_exit(dev_cluster(nodes=3)).variables


def run(*command: str | Path, **variables: str) -> str:
    """Runs a program with these variables, and without the user's own settings. Returns what it prints."""
    done = harness.run(command, folder=Path.cwd(), variables=variables, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{Path(command[0]).name} failed: {done.stderr.decode()}")
    return done.stdout.decode().replace("\r\n", "\n")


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
