"""Finds the programs under test, and runs commands without the user's own settings."""

import os
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
# `chaos/harness/run` sets both.
TARGET = Path(os.environ["CARGO_TARGET_DIR"])
PROGRAMS = Path(os.environ["CONCLAVE_BIN_DIR"])
# Only ends what hangs. On a busy machine, `conclaved check` can take minutes for its RSA keys.
PATIENCE_S = 400

# A string is split as a shell would split it.
Command = str | Sequence[str | Path]
Variables = Mapping[str, str] | None
Done = subprocess.CompletedProcess[bytes]


class Failed(AssertionError):
    pass


def run(command: Command, *, folder: Path = ROOT, variables: Variables = None, stdin: bytes = b"", check: bool = True) -> Done:
    """Runs a command to its end. With `check`, raises `Failed` with its output if it fails."""
    env = environment(variables)
    done = subprocess.run(words(command), cwd=folder, env=env, input=stdin, capture_output=True, timeout=PATIENCE_S, check=False)
    if check and done.returncode != 0:
        raise Failed(f"`{shlex.join(done.args)}` has failed: {(done.stdout + done.stderr).decode(errors='replace')}")
    return done


@cache
def prerequisite(*arguments: str) -> str:
    """Installs a tool if it is missing, and returns its path. `cluster/dev/prerequisites.sh` lists the arguments."""
    return subprocess.check_output([ROOT / "cluster/dev/prerequisites.sh", *arguments], text=True).strip()


def clock(behind_s: int) -> dict[str, str]:
    """Variables that set the clock of a program back."""
    if behind_s == 0:
        return {}
    libraries = [*Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), *Path("/usr").glob("lib*/faketime/libfaketimeMT.so.1")]
    if not libraries:
        raise Failed("libfaketime is missing: run `make prerequisites`")
    return {"LD_PRELOAD": str(libraries[0]), "FAKETIME": f"{-behind_s:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def words(command: Command) -> list[str]:
    found = shlex.split(command) if isinstance(command, str) else list(map(str, command))
    # Otherwise the PATH could lead to an installed version.
    if found[0].startswith("conclave") and not (PROGRAMS / found[0]).exists():
        raise Failed(f"{PROGRAMS / found[0]} is missing: build it, or set CONCLAVE_BIN_DIR")
    return found


def environment(variables: Variables) -> dict[str, str]:
    return {**search_path(PROGRAMS), **(variables or {})}


def search_path(programs: Path) -> dict[str, str]:
    return {"PATH": f"{programs}:{os.environ['PATH']}:/usr/sbin"}
