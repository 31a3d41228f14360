"""Lists everything that a program can depend on, one promise in each line. A later version must have all lines of a release."""

import re
import shutil
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import command_line
import libraries
import probes
import tour
from harness import ROOT, Cluster, dev_cluster, documents, run
from populate import Population
from programs import HERE


def settings(value: Any, path: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for name, it in value.items():
            yield from settings(it, f"{path}.{name}".lstrip("."))
    elif isinstance(value, list):
        for it in value:
            yield from settings(it, path)
    else:
        yield f"{path} = {value!r}"


def configuration(pki: Path) -> Iterator[str]:
    """The settings of those files in configs/ that a node accepts. `conclaved format` reads its file, and needs no HSM."""
    for file in sorted((HERE / "configs").glob("*.toml")):
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(file, folder)
            shutil.copy(pki / "ca.pem", folder)
            done = run(f"conclaved format --config {file.name}", folder=Path(folder), check=False)
        if done.returncode != 0:
            print(f"conclaved refuses configs/{file.name}: {done.stderr.decode()}")
            continue
        yield from (f"config {file.stem}: {it}" for it in settings(tomllib.loads(file.read_text())))
        yield from (line for it in documents(done.stderr) for line in command_line.shape(it, "json conclaved log: $"))
    for line in ("", "--config missing.toml", "format --config node1.toml", "check --config node1.toml", "dev --nodes 2"):
        yield f"exit conclaved {line or 'alone'} ends with {run(f'conclaved {line}', folder=pki, check=False).returncode}"


def metrics(cluster: Cluster) -> Iterator[str]:
    for address in cluster.variables["CONCLAVE_METRICS"].split(","):
        text = probes.curl(cluster, f"http://{address}/metrics")[1].decode()
        yield from (f"metric {name} is a {kind}" for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE))
        for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.MULTILINE):
            yield from (f"metric {name} has the label {it}" for it in re.findall(r'(\w+)="', labels))
            yield from (f"metric {name} has {it}" for it in re.findall(r'\b(?:kind|state|stage|limit)="\w+"', labels))


def declared_members(text: str) -> Iterator[str]:
    """The names in `json_of! { MESSAGE as NAME { member, member: value } }`."""
    for rows in re.findall(r"(?ms)^json_of! \{( [^\n]*|.*?^)\}$", text):
        # Values have commas only inside parentheses.
        plain, removed = rows, 1
        while removed:
            plain, removed = re.subn(r"\([^()]*\)", "", plain)
        yield from re.findall(r"[{,]\s*(\w+)(?=\s*[,:}])", plain)


def sources(released: set[str]) -> Iterator[str]:
    """Names that a tour cannot show, because they appear only when something rare happens."""
    # A test keeps this page the same as the code.
    page = (ROOT / "docs/reference/reasons.md").read_text()
    yield from (f"reason {name} has the code {code}" for name, code in re.findall(r"</a>`(\w+)` \| (\w+) \|", page))
    yield from (f"reason {it}" for it in re.findall(r'"([A-Z_]+)"', (ROOT / "crates/record/src/reason.rs").read_text()))
    member, words = "json some command has the member ", set()
    for file in (ROOT / "crates").glob("**/src/**/*.rs"):
        parts = set(file.relative_to(ROOT).parts)
        if file.stem.endswith("tests") or parts & {"tests", "bridge", "doors"}:
            continue
        text = file.read_text().partition("#[cfg(test)]\nmod tests {")[0]
        for _, body in re.findall(r"^( *)pub.* fn reason\(.*\n((?:\1 .*\n|\n)*)", text, re.MULTILINE):
            yield from (f"reason {it}" for it in re.findall(r'"([A-Z_]+)"', body))
        if "server" not in parts and "json!" in text:
            yield from (member + (a or b) for a, b in re.findall(r'"(\w+)": |\["(\w+)"\] =', text))
        yield from (member + name for name in declared_members(text))
        # The command line prints the outcomes of procedures.
        if ("serde_json" in text or "admin" in parts) and "Serialize" in text:
            words.update(re.findall(r"(\w+): ", text))
    # A member may have become the field of a struct.
    yield from released & {member + it for it in words}


def of_cluster(folder: Path, commands: set[str]) -> Iterator[str]:
    with dev_cluster(folder, nodes=3):
        pass
    # Some metrics exist only with these sections. Nothing is traced, so nothing is sent.
    for file in folder.glob("cluster/node?.toml"):
        more = "[traces]\nendpoint = 'http://127.0.0.1:7655'\n[archive]\nplace = '../archive'\nkeep_personal_data_days = 30\n"
        file.write_text(file.read_text() + more)
    with dev_cluster(folder) as cluster:
        Population(cluster).make()
        yield from metrics(cluster)
        tour.make(cluster)
        yield from metrics(cluster)
    yield from command_line.results(cluster.calls, commands)
    yield from configuration(folder / "cluster")


def listing() -> set[str]:
    # Only the records know the old names that the help no longer shows.
    released = {line for it in HERE.glob("*/interface.txt") for line in it.read_text().splitlines()}
    commands = command_line.commands(released)
    with tempfile.TemporaryDirectory() as folder:
        return {*commands, *of_cluster(Path(folder), commands), *sources(released), *libraries.rust(), *libraries.python()}


def broken(released: set[str], present: set[str]) -> list[str]:
    """What is gone, and what an old command or function newly requires."""
    demands = (it for it in present - released if " requires " in it and it.partition(" requires ")[0] in released)
    gone = (it for it in released - present if " requires " not in it)
    return sorted(f"gone: {it}" for it in gone) + sorted(f"new:  {it}" for it in demands)
