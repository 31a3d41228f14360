"""Finds out which functions each test reaches, and runs only those tests against a mutant."""

import math
import os
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import Executor
from dataclasses import dataclass
from pathlib import Path

from schemata import Mutant
from tree import COPY, OTHER_TESTS, output, prerequisite

# A mutant that never ends, or takes all memory, counts as killed.
SLOWDOWN_MAX = 10
MEMORY_BYTES_MAX = 4 << 30
# By exit code. Any other end of a test says nothing about its mutant.
FAILURES = {101: "", -signal.SIGXCPU: " (does not end)", -signal.SIGABRT: " (out of memory or stack)"}


@dataclass(frozen=True)
class Test:
    program: Path
    name: str
    cpu_seconds: float
    reached: frozenset[str]


class Suite:
    def __init__(self, programs: dict[Path, Path], pattern: str, test_seconds_max: int, pool: Executor) -> None:
        self.folders = programs
        self.environment = {
            "PROPTEST_CASES": "32",
            "PROPTEST_RNG_SEED": "20260101",
            **os.environ,
            "PROPTEST_MAX_SHRINK_ITERS": "0",
            "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
            "CONCLAVE_PYTHON": prerequisite("python"),
            "RUST_BACKTRACE": "0",
            # A function's frame has the variables of all its mutants.
            "RUST_MIN_STACK": str(64 << 20),
        }
        measured = [
            pool.submit(self.measure, program, line.removesuffix(": test"), test_seconds_max)
            for program, folder in programs.items()
            for line in output(program, "--list", "--format=terse", pattern).splitlines()
            if OTHER_TESTS.get(str(folder.relative_to(COPY)), "") in line
        ]
        self.tests = sorted(filter(None, (test.result() for test in measured)), key=lambda test: test.cpu_seconds)
        # Each file with the names of the tests that have killed one of its mutants.
        self.killers: set[tuple[str, str]] = set()

    def killer(self, mutant: Mutant) -> str | None:
        """A test that fails with this mutant."""
        for test in sorted(self.tests, key=lambda test: (mutant.file, test.name) not in self.killers):
            if mutant.function and mutant.function.name in test.reached:
                code, _, _ = self.run(test.program, test.name, math.ceil(test.cpu_seconds * SLOWDOWN_MAX) + 2, MUTANT=str(mutant.number))
                if code in FAILURES:
                    self.killers.add((mutant.file, test.name))
                    return test.name + FAILURES[code]
                if code != 0:
                    sys.exit(f"something has stopped {test.name}, with code {code}: go on with --iterate")
        return None

    def measure(self, program: Path, name: str, cpu_seconds_max: int) -> Test | None:
        """None if the test is too slow."""
        with tempfile.NamedTemporaryFile("r") as reached:
            code, cpu_seconds, printed = self.run(program, name, cpu_seconds_max, REACHED=reached.name)
            # The limit may have stopped a child process.
            if code == -signal.SIGXCPU or (code != 0 and round(cpu_seconds) >= cpu_seconds_max):
                print(f"too slow: {name}", file=sys.stderr)
                return None
            if code != 0:
                sys.exit(f"{printed}\n{name} fails without a mutant: mend it first")
            return Test(program, name, cpu_seconds, frozenset(reached.read().splitlines()))

    def run(self, program: Path, name: str, cpu_seconds_max: int, **variables: str) -> tuple[int, float, str]:
        """Returns the exit code, the CPU seconds and the output."""
        command = ["prlimit", "--core=0", f"--cpu={cpu_seconds_max}:", f"--as={MEMORY_BYTES_MAX}", str(program)]
        command += ["--include-ignored", "--exact", name]
        with subprocess.Popen(
            command, cwd=self.folders[program], env=self.environment | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        ) as process:
            assert process.stdout
            printed = process.stdout.read().decode(errors="replace")
            _, status, usage = os.wait4(process.pid, 0)
            return os.waitstatus_to_exitcode(status), usage.ru_utime + usage.ru_stime, printed
