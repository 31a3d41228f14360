#!/usr/bin/env python3
"""Describes the crates that are linked into a program on this platform. Packages and releases contain the output.

    dependencies.py sbom PROGRAM [VERSION]   a bill of materials (CycloneDX 1.5)
    dependencies.py licenses PROGRAM         the texts of the licences
"""

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = str(ROOT / "cluster/release/programs.sh")
LICENSE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|sh|c|h)$)", re.IGNORECASE)

Crate = tuple[str, str]  # name and version


def run(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def workspaces() -> dict[str, Path]:
    return {row.split()[0]: ROOT / row.split()[3] for row in run(PROGRAMS, "--list").splitlines()}


def linked(program: str) -> dict[Crate, set[Crate]]:
    """Each crate with its direct dependencies, the program's own crate first.

    `cargo metadata` cannot say this, because it merges the features of the whole workspace.
    """
    options = ["--edges", "normal,no-proc-macro", "--prefix", "depth", "--color", "never"]
    graph: dict[Crate, set[Crate]] = {}
    path: list[Crate] = []
    for line in run(PROGRAMS, "--tree", program, "--", *options).splitlines():
        depth, name, version = re.match(r"(\d+)(\S+) v(\S+)", line).groups()
        path[int(depth) :] = [(name, version)]
        graph.setdefault(path[-1], set())
        if len(path) > 1:
            graph[path[-2]].add(path[-1])
    return graph


def manifests(program: str) -> dict[Crate, dict]:
    options = ["--locked", "--format-version", "1", "--filter-platform", run("rustc", "--print", "host-tuple").strip()]
    workspace = workspaces()[program]
    options += ["--manifest-path", str(workspace / "Cargo.toml")]
    if os.environ.get("FIPS") == "yes" and workspace == ROOT:
        options += ["--features", "fips"]
    return {(it["name"], it["version"]): it for it in json.loads(run("cargo", "metadata", *options))["packages"]}


def expression(manifest: dict) -> str:
    if not manifest["license"]:
        sys.exit(f"conclave: the crate {manifest['name']} names no licence")
    # Old crates write MIT/Apache-2.0, which is not SPDX.
    return re.sub(r"\s*/\s*", " OR ", manifest["license"])


def sbom(program: str, version: str | None = None) -> str:
    """Has no time and no serial number, so that one commit always gives the same bytes."""
    graph, known = linked(program), manifests(program)
    locked = tomllib.loads((workspaces()[program] / "Cargo.lock").read_text())["package"]
    checksums = {(it["name"], it["version"]): it.get("checksum") for it in locked}

    def component(crate: Crate) -> dict:
        it = {"type": "library", "bom-ref": "@".join(crate), "name": crate[0], "version": crate[1]}
        it["licenses"] = [{"expression": expression(known[crate])}]
        # Only crates from the registry have a checksum.
        if checksums[crate]:
            it["purl"] = f"pkg:cargo/{crate[0]}@{crate[1].replace('+', '%2B')}"
            it["hashes"] = [{"alg": "SHA-256", "content": checksums[crate]}]
        return it

    own, *others = graph
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": component(own) | {"type": "application", "name": program, "version": version or own[1]},
            "tools": {"components": [{"type": "application", "name": "rustc", "version": run("rustc", "-V").split()[1]}]},
        },
        "components": [component(it) for it in sorted(others)],
        "dependencies": [
            {"ref": "@".join(crate), "dependsOn": sorted(map("@".join, uses))} for crate, uses in sorted(graph.items())
        ],
    }
    return json.dumps(document, indent=2)


def licenses(program: str) -> str:
    """Searches all folders of a crate, because some crates contain C libraries with licences of their own."""
    known = manifests(program)
    lines = [
        f"{program} contains Rust's standard library (MIT OR Apache-2.0) and these crates. All their licence files follow.",
        "Some of these files offer a choice of licences, or cover only tools and tests that the program does not contain.",
        "",
    ]
    texts = {(ROOT / "LICENSE").read_text().strip(): ["Conclave: LICENSE"]}
    for crate in sorted(linked(program)):
        manifest = known[crate]
        if not manifest["source"]:
            continue
        folder = Path(manifest["manifest_path"]).parent
        files = sorted(Path(at, name) for at, _, names in os.walk(folder) for name in names if LICENSE_FILE.match(name))
        files += sorted(it for it in folder.glob("LICENSES/*") if it.is_file() and it not in files)
        note = "" if files else f" (the crate has no licence file: see {manifest['repository']})"
        lines.append(f"{' '.join(crate)}: {expression(manifest)}{note}")
        for file in files:
            text = file.read_text(encoding="utf-8", errors="replace").strip()
            texts.setdefault(text, []).append(f"{' '.join(crate)}: {file.relative_to(folder)}")
    for text, owners in texts.items():
        lines += ["", "=" * 80, *owners, "=" * 80, "", text]
    return "\n".join(lines)


def main() -> None:
    match sys.argv[1:]:
        case ["sbom", program, *version] if program in workspaces() and len(version) <= 1:
            print(sbom(program, *version))
        case ["licenses", program] if program in workspaces():
            print(licenses(program))
        case _:
            sys.exit(__doc__)


main()
