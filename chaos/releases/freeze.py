"""Records the promises of this version in a new folder. `make freeze` runs it."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import interface
import stored
from harness import ROOT, prerequisite, run
from programs import HERE

# Only lines that each of these tours shows are promises. So no line depends on luck.
TOURS = 3


def logs(folder: Path) -> list[str]:
    """Joins the logs in this folder. Each line has its place in its log, and a common beginning stands once."""
    lines: list[str] = []
    last: list[str] = []
    for log in sorted(it.read_text().splitlines() for it in folder.glob("*.log")):
        shared = next((at for at, pair in enumerate(zip(log, last, strict=False)) if pair[0] != pair[1]), min(len(log), len(last)))
        lines += (f"{place} {it}" for place, it in enumerate(log) if place >= shared)
        last = log
    return lines


def write(file: Path, lines: list[str]) -> None:
    head = "# Recorded at a release, and frozen. Do not edit it to make a test pass: see docs/start/compatibility.md."
    file.write_text("\n".join([head, *lines, ""]))


def record(into: Path, work: Path) -> None:
    tests = "package(conclave-core) and test(/^(incidents|golden)::|released_levels_keep_their_types/)"
    make = ["make", "quick-tests", f"FILTER={tests}"]
    subprocess.run(make, cwd=ROOT, env=os.environ | {"CONCLAVE_FREEZE_INTO": str(work)}, check=True)
    write(into / "types.txt", (work / "types.txt").read_text().splitlines())
    write(into / "logs.txt", logs(work))
    buf = [prerequisite("modules") + "/.bin/buf", "build", "proto", "--exclude-source-info", "--output", str(into / "proto.binpb")]
    subprocess.run(buf, cwd=ROOT, check=True)
    write(into / "interface.txt", sorted(set.intersection(*(interface.listing() for _ in range(TOURS)))))
    (work / "stored").mkdir()
    stored.make(work / "stored", into / "stored.tar.xz")


def main() -> None:
    version = run("conclaved --version").stdout.decode().split()[1]
    if (HERE / version).exists():
        sys.exit(f"conclave: {version} is frozen already. Raise the version in Cargo.toml for the next release")
    if subprocess.check_output(["git", "status", "--porcelain"], cwd=ROOT):
        sys.exit("conclave: a release is a commit. Commit or stash your changes, and try again")
    with tempfile.TemporaryDirectory() as folder:
        (into := Path(folder, version)).mkdir()
        record(into, Path(folder))
        (into / "commit").write_bytes(subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT))
        shutil.move(into, HERE)
    # This fails if the logs lack a kind of change.
    subprocess.run(["make", "quick-tests", "FILTER=package(conclave-core) and test(released_levels)"], cwd=ROOT, check=True)
    print(f"conclave: commit chaos/releases/{version}, and take the next steps in docs/start/compatibility.md")


if __name__ == "__main__":
    main()
