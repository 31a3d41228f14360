"""A real cluster for the tests of an application (docs/integrations/pytest.md). The fixture `conclave` uses it."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryFile

from conclave import AsyncClient, Client
from conclave.errors import ConfigError

__all__ = ["DevCluster", "dev_cluster"]

START_MAX_S = 120
STOP_MAX_S = 15
EXPORT = re.compile(r"export (?!PATH=)(\w+)=(.*)")


@dataclass(frozen=True)
class DevCluster:
    """A running `conclaved dev`."""

    variables: dict[str, str] = field(repr=False)
    """All variables that it has printed. With `--vault` or `--aws`, also those for these clients."""

    def client(self, principal: str = "admin") -> Client:
        """Returns a new client of `admin`, or of `app`, who may only do what rules allow."""
        ca, cert, key = self._files(principal)
        return Client(self.variables["CONCLAVE_ENDPOINTS"], ca=ca, cert=cert, cert_key=key)

    def async_client(self, principal: str = "admin") -> AsyncClient:
        """The same, for asyncio."""
        ca, cert, key = self._files(principal)
        return AsyncClient(self.variables["CONCLAVE_ENDPOINTS"], ca=ca, cert=cert, cert_key=key)

    @contextmanager
    def environment(self) -> Iterator[None]:
        """Sets the variables of Conclave, so that `Client()` is the admin. Hides those of any other cluster."""
        before = _take_variables()
        os.environ.update({name: it for name, it in self.variables.items() if name.startswith("CONCLAVE_")})
        try:
            yield
        finally:
            _take_variables()
            os.environ.update(before)

    def _files(self, principal: str) -> tuple[Path, Path, Path]:
        ca = Path(self.variables["CONCLAVE_CA"])
        return ca, ca.with_name(f"{principal}.pem"), ca.with_name(f"{principal}.key")


@contextmanager
def dev_cluster(
    *,
    apply: str | os.PathLike[str] | None = None,
    destruction_wait: str | None = "2s",
    nodes: int = 1,
    regions: int = 0,
    options: Sequence[str] = (),
) -> Iterator[DevCluster]:
    """Runs `conclaved dev` on free ports, and deletes its keys at the end. Raises `ConfigError` if it does not start.

    Args:
        apply: A file with keys and rules, as for `conclave apply`.
        destruction_wait: How long each destruction waits. With `None`, as long as the request says: at least a day.
        nodes: 1, 3 or 5.
        regions: 0 to 3.
        options: More options of `conclaved dev`, such as `--vault`.
    """
    command = [_program(), "dev", "--port=0", f"--nodes={nodes}", f"--regions={regions}", *options]
    command += [f"--apply={os.fspath(apply)}"] if apply else []
    command += [f"--destruction-wait={destruction_wait}"] if destruction_wait else []
    with TemporaryFile("w+", errors="replace") as log:
        with _running(command, log.fileno()) as process:
            variables = _greeting(process)
            if variables is not None:
                yield DevCluster(variables)
        log.seek(0)
        if variables is None:
            why = log.read().strip() or f"it has ended silently, or was not ready after {START_MAX_S} seconds"
            raise ConfigError(f"`{shlex.join(command)}` did not start: {why}", "BAD_ENVIRONMENT")
        sys.stderr.write(log.read())


def _program() -> str:
    directory = os.environ.get("CONCLAVE_BIN_DIR") or None
    # The wheel puts the program among the scripts, which are on the PATH only if their environment is activated.
    scripts_first = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
    program = shutil.which("conclaved", path=directory or scripts_first)
    if program is None:
        place = f"in CONCLAVE_BIN_DIR ({directory})" if directory else "on the PATH"
        advice = "install Conclave or its wheel conclave-programs, or set CONCLAVE_BIN_DIR to its programs' directory"
        raise ConfigError(f"the tests need the program conclaved, which is not {place}: {advice}", "BAD_ENVIRONMENT")
    return program


@contextmanager
def _running(command: list[str], log: int) -> Iterator["subprocess.Popen[str]"]:
    others = {name: it for name, it in os.environ.items() if not _is_of_cluster(name)}
    # In its own session, so that Ctrl-C in a debugger does not stop it.
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=log,
        env=others,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            with _ended_with_us(process.pid):
                yield process
        finally:
            process.terminate()
            try:
                process.wait(STOP_MAX_S)
            except subprocess.TimeoutExpired:
                process.kill()


@contextmanager
def _ended_with_us(pid: int) -> Iterator[None]:
    """If this process is killed, it cannot clean up. But a pipe closes, and a shell that reads it ends `pid`."""
    command = ["/bin/sh", "-c", f"read _; kill {pid}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as shell:
        try:
            yield
        finally:
            shell.kill()


def _greeting(process: "subprocess.Popen[str]") -> dict[str, str] | None:
    """Returns the variables, or `None` if the cluster does not get ready."""
    timer = threading.Timer(START_MAX_S, process.kill)
    timer.start()
    try:
        variables: dict[str, str] = {}
        for line in process.stdout or ():
            if line.startswith("# Ready"):
                return variables
            if export := EXPORT.match(line):
                variables[export[1]] = shlex.split(export[2])[0]
        return None
    finally:
        timer.cancel()


def _take_variables() -> dict[str, str]:
    return {name: os.environ.pop(name) for name in list(os.environ) if _is_of_cluster(name)}


def _is_of_cluster(variable: str) -> bool:
    return variable.startswith("CONCLAVE_") and variable != "CONCLAVE_BIN_DIR"
