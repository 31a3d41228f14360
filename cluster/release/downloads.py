#!/usr/bin/env python3
"""Makes the files of a release beside its Debian packages, from programs that are built already (docs/operate/install.md).

These are an archive of the programs, a wheel with `conclaved` and `conclave`, and the Python client's wheel and source archive.
With SOURCE_DATE_EPOCH, they are reproducible.
"""

import argparse
import base64
import hashlib
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
import zipfile
from pathlib import Path

import manual

ROOT = manual.ROOT
CLIENT = "crates/client/python"
IN_WHEEL = ("conclaved", "conclave")
EPOCH = int(os.environ.get("SOURCE_DATE_EPOCH") or time.time())


def run(*command: str | Path) -> str:
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}conclave: {Path(command[0]).name} has failed")
    return done.stdout.strip()


def python_version(version: str) -> str:
    """pip, like dpkg, must sort a preview such as 0.4.0~202701020305.9f284ad7 before its version."""
    return re.sub(r"~(\d+)\.", r".dev\1+g", version)


def gather(programs: Path, names: list[str], folder: Path) -> None:
    """Writes the contents of the archive. The symbols stay, so that backtraces name functions."""
    for part in "bin", "licenses":
        (folder / part).mkdir(parents=True)
    for name, file, *_ in map(str.split, run("cluster/release/programs.sh", "--list", *names).splitlines()):
        target = folder / ("lib" if file.endswith(".so") else "bin") / file
        target.parent.mkdir(exist_ok=True)
        run("strip", "--strip-debug", "-o", target, programs / file)
        (folder / f"licenses/{name}.txt").write_text(run("cluster/release/dependencies.py", "licenses", name) + "\n", encoding="utf-8")
    shutil.copyfile(ROOT / "LICENSE", folder / "LICENSE")
    manual.copy_manual(folder / "manual")


def make_archive(folder: Path, out: Path, level: int) -> None:
    alike = ["--sort=name", f"--mtime=@{EPOCH}", "--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX"]
    file = out / f"{folder.name}-linux-{platform.machine()}.tar.gz"
    run("tar", "--create", *alike, f"--use-compress-program=gzip --no-name -{level}", "--file", file, "-C", folder.parent, folder.name)


def write_wheel(folder: Path, out: Path, version: str, system: str, level: int) -> Path:
    """pip puts the files of `.data/scripts` beside its Python."""
    name, tag = f"conclave_programs-{version}", f"py3-none-{system}"
    licenses = {"LICENSE": folder / "LICENSE"} | {f"{program}.txt": folder / f"licenses/{program}.txt" for program in IN_WHEEL}
    metadata = ["Metadata-Version: 2.4", "Name: conclave-programs", f"Version: {version}"]
    metadata += ["Summary: The node and the command line of Conclave, a key-management service"]
    metadata += [f"License-File: {file}" for file in licenses]
    files = {f"{name}.data/scripts/{program}": (folder / "bin" / program).read_bytes() for program in IN_WHEEL}
    files |= {f"{name}.dist-info/licenses/{file}": path.read_bytes() for file, path in licenses.items()}
    files[f"{name}.dist-info/METADATA"] = "".join(f"{line}\n" for line in metadata).encode()
    files[f"{name}.dist-info/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: conclave\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    digests = {path: base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=") for path, data in files.items()}
    record = "".join(f"{path},sha256={digests[path]},{len(data)}\n" for path, data in files.items())
    files[f"{name}.dist-info/RECORD"] = f"{record}{name}.dist-info/RECORD,,\n".encode()
    wheel = out / f"{name}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path, time.gmtime(EPOCH)[:6])
            entry.external_attr = (0o100755 if "/scripts/" in path else 0o100644) << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED, level)
    return wheel


def make_programs_wheel(python: str, folder: Path, out: Path, version: str, level: int) -> None:
    """auditwheel finds the oldest systems that have all the symbols which the programs need."""
    draft = write_wheel(folder, folder.parent, version, f"linux_{platform.machine()}", 0)
    report = run(python, "-m", "auditwheel", "show", draft)
    system = re.search(r'following platform tag: "(manylinux\w+)"', " ".join(report.split()))
    if not system:
        sys.exit(f"{report}\nconclave: the programs need a library that not every Linux has, so they fit into no wheel")
    write_wheel(folder, out, version, system[1], level)


def make_client(python: str, work: Path, out: Path, version: str) -> None:
    """Works on a copy, to set the version. `build` makes the wheel from the source archive."""
    for part in CLIENT, "proto":
        shutil.copytree(ROOT / part, work / part, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copyfile(ROOT / "LICENSE", work / CLIENT / "LICENSE")
    # The README becomes the description, where a relative link leads nowhere.
    (work / CLIENT / "README.md").write_text(manual.relink(ROOT / CLIENT / "README.md", set()), encoding="utf-8")
    project = work / CLIENT / "pyproject.toml"
    project.write_text(re.sub(r"(?m)^version = .*", f'version = "{version}"', project.read_text(encoding="utf-8")), encoding="utf-8")
    run(python, "-m", "build", "--quiet", "--no-isolation", "--outdir", out, work / CLIENT)


def main() -> None:
    own_version = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]["version"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of the programs")
    parser.add_argument("out", type=Path, help="the folder for the new files")
    parser.add_argument("names", nargs="*", help="only these programs of programs.sh. Their wheel needs conclaved and conclave")
    parser.add_argument("--version", default=own_version, help="as version.sh prints it")
    parser.add_argument("--level", type=int, choices=range(1, 10), default=9, help="of the compression")
    given = parser.parse_args()
    out, python = given.out.resolve(), run("cluster/dev/prerequisites.sh", "packagers")
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as work:
        folder = Path(work, f"conclave-{given.version}")
        gather(given.programs.resolve(), given.names, folder)
        make_archive(folder, out, given.level)
        if all((folder / "bin" / program).exists() for program in IN_WHEEL):
            make_programs_wheel(python, folder, out, python_version(given.version), given.level)
        make_client(python, Path(work), out, python_version(given.version))
    print(f"conclave: the archive and the wheels are in {out}")


if __name__ == "__main__":
    main()
