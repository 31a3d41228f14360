"""Builds the tests in a copy of the checkout that has all mutants."""

import collections
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from schemata import SWITCH, Mutant, embed, read_mutants

CHECKOUT = Path(__file__).resolve().parents[3]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", CHECKOUT / "target")).resolve()
WORK = TARGET / "mutants"
COPY = WORK / "source"
PACKAGES = ["crates/core", "crates/crypto", "crates/backup"]
# Packages without mutants, and a text in the names of their tests that count. Only nodes play a whole merge.
OTHER_TESTS = {"crates/server": "regions::"}


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=CHECKOUT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def prerequisite(*what: str) -> str:
    return output("cluster/dev/prerequisites.sh", *what)


class Tree:
    def __init__(self) -> None:
        names = output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
        self.files = {name: (CHECKOUT / name).read_bytes() for name in names if (CHECKOUT / name).is_file()}
        listed = list_mutants(self.files)
        self.mutants = [mutant for file, items in listed.items() for mutant in read_mutants(self.files[file].decode(), items)]
        for package in PACKAGES:
            self.files[f"{package}/src/lib.rs"] += SWITCH.encode()
        for package in [*PACKAGES, *OTHER_TESTS]:
            self.files[f"{package}/Cargo.toml"] += test_targets(package).encode()

    def fingerprint(self, mutant: Mutant) -> str:
        """Changes with the code of the mutant's function."""
        span = mutant.function.body if mutant.function else mutant.span
        return hashlib.sha256((mutant.name + self.files[mutant.file].decode()[span.start : span.stop]).encode()).hexdigest()

    def build(self, unviable: set[Mutant]) -> dict[Path, Path]:
        """Returns each test program with its package's folder. Adds the mutants that do not compile to `unviable`."""
        print("building the tests", file=sys.stderr)
        while True:
            owners = self.write([mutant for mutant in self.mutants if mutant not in unviable])
            ended = compile_tests()
            events = [json.loads(line) for line in ended.stdout.splitlines()]
            if ended.returncode == 0:
                tests = [event for event in events if event.get("executable") and event["profile"]["test"]]
                return {Path(test["executable"]): Path(test["manifest_path"]).parent for test in tests}
            errors = [event["message"] for event in events if event.get("message", {}).get("level") == "error"]
            places = [call_site(span) for error in errors for span in error["spans"] if span["is_primary"]]
            refused = {owners[place] for place in places if place in owners}
            if not refused:
                sys.exit("".join(error["rendered"] for error in errors) + ended.stderr)
            print(f"{len(refused)} mutants do not compile: building without them", file=sys.stderr)
            unviable |= refused

    def write(self, mutants: list[Mutant]) -> dict[tuple[str, int], Mutant]:
        """Writes the copy. Returns the mutant of each file and line."""
        files, owners = dict(self.files), {}
        for name in {mutant.file for mutant in mutants}:
            text, lines = embed(files[name].decode(), (mutant for mutant in mutants if mutant.file == name))
            files[name] = text.encode()
            owners.update({(name, line): mutant for line, mutant in lines.items()})
        mirror(files, COPY)
        return owners


def list_mutants(files: dict[str, bytes]) -> dict[str, list[dict[str, Any]]]:
    """By file. cargo-mutants skips each function with the name `new`, but ours check their arguments. So it gets to see another name."""
    folder = WORK / "listed"
    mirror({name: re.sub(rb"\bfn new\b", b"fn NEW", content) for name, content in files.items()}, folder)
    packages = [f"--package=conclave-{Path(package).name}" for package in PACKAGES]
    printed = output(prerequisite("tool", "cargo-mutants"), "mutants", "--list", "--json", "--dir", folder, *packages)
    listed = collections.defaultdict(list)
    for item in json.loads(re.sub(r"::NEW\b", "::new", printed)):
        listed[item["file"]].append(item)
    return listed


def mirror(files: dict[str, bytes], folder: Path) -> None:
    """Writes only the files that differ, because cargo goes by their times."""
    for path in folder.rglob("*"):
        if path.is_file() and str(path.relative_to(folder)) not in files:
            path.unlink()
    for name, content in files.items():
        path = folder / name
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        shutil.copymode(CHECKOUT / name, path)


def test_targets(package: str) -> str:
    """Names a package's tests, so that a build can select them without `--package`, which changes the dependencies' features."""
    folder = CHECKOUT / package
    named = {root.parent.name: root.relative_to(folder) for root in folder.glob("tests/**/main.rs")}
    if package in PACKAGES:
        named["lib"] = Path("src/lib.rs")
    return "".join(f'\n[[test]]\nname = "mutated_{folder.name}_{name}"\npath = "{path}"\n' for name, path in named.items())


def compile_tests() -> subprocess.CompletedProcess[str]:
    """Shares the checkout's dependencies. Cargo keeps the output of each wrapper apart, so no mutant gets into another build."""
    environment = {
        **os.environ,
        "CARGO_BUILD_BUILD_DIR": str(TARGET),
        "CARGO_TARGET_DIR": str(WORK),
        "RUSTC_WORKSPACE_WRAPPER": str(Path(__file__).resolve().with_name("rustc")),
    }
    command = ["cargo", "build", "--locked", "--workspace", "--test=mutated_*", "--message-format=json"]
    return subprocess.run(
        [*command, f"--manifest-path={COPY}/Cargo.toml"], cwd=CHECKOUT, env=environment, check=False, capture_output=True, text=True
    )


def call_site(span: dict[str, Any]) -> tuple[str, int]:
    """An error inside a macro counts for the line that calls the macro."""
    while span["expansion"]:
        span = span["expansion"]["span"]
    return span["file_name"], span["line_start"]
