"""Runs the programs under test, as a user does. Nothing in this folder knows their insides."""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
PROGRAMS = Path(os.environ.get("CONCLAVE_BIN_DIR") or TARGET / "release")
# Only ends what hangs. On a busy machine, `conclaved check` can take minutes for its RSA keys.
PATIENCE_S = 400

Done = subprocess.CompletedProcess[bytes]


class Failed(AssertionError):
    pass


def run(line: str, *, folder: Path = ROOT, variables: Mapping[str, str] | None = None, stdin: bytes = b"", check: bool = True) -> Done:
    """Splits the line as a shell would. The program gets none of the user's own settings."""
    environment = {"PATH": f"{PROGRAMS}:{os.environ['PATH']}", **(variables or {})}
    done = subprocess.run(shlex.split(line), cwd=folder, env=environment, input=stdin, capture_output=True, timeout=PATIENCE_S, check=False)
    if check and done.returncode != 0:
        raise Failed(f"`{line}` has failed: {(done.stderr or done.stdout).decode(errors='replace')}")
    return done


@cache
def prerequisite(name: str) -> Path:
    return Path(subprocess.check_output([ROOT / "cluster/dev/prerequisites.sh", name], text=True).strip())


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def share(who: str) -> str:
    """The options for a custodian of `conclaved dev`."""
    return f"--profile {who} --share cluster/{who}.share --identity cluster/{who}.identity"


def documents(output: bytes) -> list[Any]:
    """The JSON objects in the output of a command, one in each line. Data and text give none."""
    found = []
    for line in output.splitlines():
        try:
            found.append(json.loads(line))
        except ValueError:
            continue
    return [it for it in found if isinstance(it, dict)]


def is_all_right(status: Any) -> bool:
    """The disk of this machine may really be nearly full."""
    return all(it.startswith("the disk of ") for it in status["findings"])


@dataclass
class Cluster:
    """A running `conclaved dev`. Commands run in `folder`, and the cluster's own files are in `folder/cluster`."""

    folder: Path
    variables: dict[str, str]
    # How far the clock of all programs is behind the real one.
    behind_s: int
    # Each call of `conclave`.
    calls: list[Done] = field(default_factory=list)

    def now(self) -> int:
        return int(time.time()) - self.behind_s

    def address(self, kind: str) -> str:
        return self.variables[f"CONCLAVE_{kind}"].split(",")[0]

    def write(self, name: str, data: bytes | str) -> str:
        name = name.replace("/", "_")
        (self.folder / name).write_bytes(data.encode() if isinstance(data, str) else data)
        return name

    def read(self, name: str) -> bytes:
        return (self.folder / name).read_bytes()

    def run(self, line: str, stdin: bytes = b"") -> bytes:
        return run(line, folder=self.folder, variables=self.variables, stdin=stdin).stdout

    def attempt(self, line: str, stdin: bytes = b"", check: bool = False, **variables: str) -> Done:
        """Runs `conclave LINE`, which may fail."""
        line = f"conclave {line} --output json" + ("" if "--timeout" in line else " --timeout 60s")
        self.calls.append(run(line, folder=self.folder, variables=self.variables | variables, stdin=stdin, check=check))
        return self.calls[-1]

    def data(self, line: str, stdin: bytes = b"") -> bytes:
        """Runs `conclave LINE`, and returns its output."""
        return self.attempt(line, stdin, check=True).stdout

    def __call__(self, line: str, stdin: bytes = b"") -> Any:
        """Runs `conclave LINE`, and returns the last JSON object of its output, if it has one."""
        return next(reversed(documents(self.data(line, stdin))), None)

    def wait_for(self, line: str, condition: Any) -> Any:
        """Repeats a command that only reads until its answer meets the condition. Only the last call counts."""
        deadline = time.monotonic() + PATIENCE_S
        while not any(map(condition, found := documents(self.attempt(line).stdout))):
            last = self.calls.pop()
            if time.monotonic() > deadline:
                raise Failed(f"`conclave {line}` still says {last.stdout + last.stderr!r}")
            time.sleep(0.1)
        return found[-1]


def clock(behind_s: int) -> dict[str, str]:
    """Variables that set the clock of a program back."""
    if behind_s == 0:
        return {}
    libraries = [*Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), *Path("/usr").glob("lib*/faketime/libfaketimeMT.so.1")]
    if not libraries:
        raise Failed("libfaketime is missing: run `make prerequisites`")
    return {"LD_PRELOAD": str(libraries[0]), "FAKETIME": f"{-behind_s:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


@contextmanager
def started(folder: Path, options: str = "", behind_s: int = 0) -> Iterator[Cluster]:
    variables = clock(behind_s)
    command = [str(PROGRAMS / "conclaved"), "dev", "--data", "cluster", *options.split()]
    log = folder / "conclaved.log"
    with (
        log.open("w") as errors,
        subprocess.Popen(command, cwd=folder, env=variables, stdout=subprocess.PIPE, stderr=errors, text=True) as node,
    ):
        watchdog = threading.Timer(PATIENCE_S, node.kill)
        watchdog.start()
        try:
            for line in node.stdout or []:
                if line.startswith("# Ready"):
                    break
                if line.startswith("export CONCLAVE_"):
                    name, _, value = shlex.split(line)[1].partition("=")
                    variables[name] = value
            else:
                raise Failed(f"`conclaved dev` does not start: {log.read_text()}")
            watchdog.cancel()
            yield Cluster(folder, variables, behind_s)
        finally:
            watchdog.cancel()
            node.terminate()


def restore(folder: Path, options: str, behind_s: int = 0) -> None:
    """Deletes the stopped node of `conclaved dev`, and makes a new one from a backup, as docs/operate/disaster-recovery.md says."""
    pki, variables = folder / "cluster", clock(behind_s)
    old = (pki / "node1.toml").read_text()
    api, peer = re.findall(r"^(?:api|peer) = '(.*)'", old, re.MULTILINE)
    (pki / "node1.toml").write_text(re.sub(r"\[\[cluster\.members\]\][^\[]*", "may_be_alone = true\n\n", old).replace("id = 1\n", ""))
    shutil.rmtree(pki / "node1")
    node = f"--config cluster/node1.toml --name node1 --api {api} --peer {peer}"
    done = run(f"conclaved restore {node} {options}", folder=folder, variables=variables)
    certify(pki, "node1", re.findall(r"conclave://\w+/node/\d+", (done.stdout + done.stderr).decode())[0], behind_s)


def certify(pki: Path, name: str, uri: str, behind_s: int = 0) -> None:
    """Replaces the certificate for the key `name` by one that lasts 30 days."""
    extensions = f"-addext subjectAltName=URI:{uri},IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE"
    request = f"openssl req -x509 -days 30 -CA ca.pem -CAkey ca.key -key {name}.key -subj /CN={name} -out {name}.pem {extensions}"
    run(request, folder=pki, variables=clock(behind_s))
