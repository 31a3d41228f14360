"""`conclaved dev`, and the command line for it."""

import json
import re
import shlex
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .ports import free_port
from .process import Process
from .programs import PATIENCE_S, PROGRAMS, Command, Done, Failed, clock, run, search_path


@dataclass
class Cluster:
    """The command line for a running cluster. Commands run in `folder`."""

    folder: Path
    variables: dict[str, str]
    # How far the clock of all programs is behind the real one.
    behind_s: int = 0
    # Each call of `conclave`.
    calls: list[Done] = field(default_factory=list)
    # Only `dev_cluster` sets it.
    process: Process = field(init=False, repr=False)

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

    def run(self, command: Command, stdin: bytes = b"") -> bytes:
        """Runs any program with the cluster's variables, and returns its output."""
        return run(command, folder=self.folder, variables=self.variables, stdin=stdin).stdout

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

    def wait_for(self, line: str, condition: Callable[[Any], object]) -> Any:
        """Repeats a command that only reads until its answer meets the condition. Only the last call counts."""
        deadline = time.monotonic() + PATIENCE_S
        while not any(map(condition, found := documents(self.attempt(line).stdout))):
            last = self.calls.pop()
            if time.monotonic() > deadline:
                raise Failed(f"`conclave {line}` still says {last.stdout + last.stderr!r}")
            time.sleep(0.1)
        return found[-1]


@contextmanager
def dev_cluster(
    folder: Path | None = None,
    *,
    nodes: int = 1,
    regions: int = 0,
    pair: bool = False,
    port: int | None = None,
    log: str = "error",
    behind_s: int = 0,
    destruction_wait_s: int | None = None,
    programs: Path = PROGRAMS,
) -> Iterator[Cluster]:
    """Runs an unsealed cluster with its files in `folder/cluster`. The default is a temporary folder.

    A cluster that exists there starts again, with its own nodes and ports. Fails with the log if the cluster does not start.
    """
    with ExitStack() as stack:
        folder = folder or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="conclave-", ignore_cleanup_errors=True)))
        line = f"conclaved dev --data cluster --regions {regions} --log {log}" + " --pair" * pair
        if not (folder / "cluster").exists():
            # With `--port 0`, another test could take a port between two starts. `conclaved dev --help` has the offsets.
            offsets = (100 * kind + 10 * region + node for kind in range(6) for region in range(regions + 1) for node in range(nodes))
            line += f" --nodes {nodes} --port {port or free_port(*offsets)}"
            line += f" --destruction-wait {destruction_wait_s}s" if destruction_wait_s else ""
        variables = clock(behind_s) | ({} if programs == PROGRAMS else search_path(programs))
        process = stack.enter_context(Process(line, folder / "conclaved.log", variables))
        greeting = process.says(r"(?m)^# Ready.*\n").said
        exports = {name: shlex.split(value)[0] for name, value in re.findall(r"(?m)^export (CONCLAVE_\w+)=(.*)", greeting)}
        cluster = Cluster(folder, variables | exports, behind_s)
        cluster.process = process
        yield cluster
        # A cluster that tests share never sees their exceptions, so it always shows its errors.
        if log == "error":
            sys.stderr.write(process.said.removeprefix(greeting))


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
    return [document for document in found if isinstance(document, dict)]
