"""Programs in the background, and waiting for them."""

import atexit
import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Self, TypeVar

from .programs import PATIENCE_S, Command, Failed, Variables, environment, words

T = TypeVar("T")


class Process:
    """Runs in the folder of `log`, and appends both outputs to it. `with` stops it, and adds the end of the log to an exception."""

    def __init__(self, command: Command, log: Path, variables: Variables = None) -> None:
        arguments, env = words(command), environment(variables)
        self.line, self.log = shlex.join(arguments), log
        with log.open("ab") as output:
            self.offset = output.tell()
            self.child = subprocess.Popen(arguments, cwd=log.parent, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.stop()
        if error:
            error.add_note(f"--- {self.line}\n{self.said[-4000:]}")

    @property
    def said(self) -> str:
        return self.log.read_bytes()[self.offset :].decode(errors="replace")

    def until(self, condition: Callable[[], object], what: str) -> Self:
        """Waits for the condition. Fails at once if the program ends first."""

        def is_met() -> bool:
            has_ended = self.child.poll() is not None
            if condition():
                return True
            if has_ended:
                raise Failed(f"`{self.line}` has ended with {self.child.returncode} before {what}: {self.said}")
            return False

        until(is_met, lambda: f"{what}, from `{self.line}`: {self.said}")
        return self

    def says(self, pattern: str) -> Self:
        return self.until(lambda: re.search(pattern, self.said), f"'{pattern}'")

    def ends(self, well: bool = True) -> str:
        """Waits for the program to succeed, or to fail, and returns its output."""
        until(lambda: self.child.poll() is not None, lambda: f"the end of `{self.line}`: {self.said}")
        if (self.child.returncode == 0) != well:
            raise Failed(f"`{self.line}` has ended with {self.child.returncode}: {self.said}")
        return self.said

    def pause(self) -> None:
        """Returns when all threads have stopped. On a busy machine, they run on after the signal was sent."""
        self.child.send_signal(signal.SIGSTOP)
        if self.child.returncode is None:
            os.waitid(os.P_PID, self.child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        self.child.send_signal(signal.SIGCONT)

    def stop(self) -> None:
        """Sends SIGTERM, and fails if the program does not end."""
        self.child.terminate()
        self.resume()
        try:
            self.child.wait(PATIENCE_S)
        finally:
            self.kill()

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


def until(condition: Callable[[], T], what: Callable[[], str] | str = "the condition", pause_s: float = 0.05) -> T:
    """Returns the first true result of the condition. Fails after PATIENCE_S."""
    deadline = time.monotonic() + PATIENCE_S
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise Failed(f"waited in vain: {what if isinstance(what, str) else what()}")
        time.sleep(pause_s)
    return found


def until_exit(context: AbstractContextManager[T]) -> T:
    """Enters a context for all tests of this process."""
    entered = context.__enter__()
    atexit.register(context.__exit__, None, None, None)
    return entered
