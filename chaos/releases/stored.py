"""What a release has stored: a data directory and a backup with one of everything, and the answers that they must give."""

import json
import tarfile
import time
from contextlib import AbstractContextManager
from pathlib import Path

import aged
import linked
import paired
from harness import Cluster, dev_cluster, run
from planned import Planned
from populate import Population
from probes import PROBES, difference, steady
from programs import restore

# A node's address is part of its data. This port and the five that follow from it are below those that the system gives away.
PORT = 7651


def make(folder: Path, archive: Path) -> None:
    with dev_cluster(folder, port=PORT) as cluster:
        population = Population(cluster)
        population.make()
        cluster("cluster backup --to repository")
        cluster.write("checkpoint", cluster.run("conclave audit root"))
        cluster.write("records.json", cluster.data("audit list --start 0 --limit 4000000000"))
    Planned(folder / "planned").make()
    linked.make(folder / "linked", PORT + 20)
    paired.make(folder / "paired", PORT + 40)
    aged.make(folder / "aged", PORT + 60)
    checks = ",\n".join(map(json.dumps, population.checks))
    cluster.write("checks.json", f'{{"time": {cluster.now()}, "checks": [\n{checks}\n]}}\n')
    # These files and the logs have paths of this machine. Only whether these exist counts.
    for file in folder.glob("**/cluster/**/env"):
        file.write_text("")
    logs = "--exclude conclaved.log --exclude LOG --exclude 'LOG.old.*'"
    run(f"tar --create --xz --file '{archive}' --owner 0 --group 0 --exclude .cache {logs} .", folder=folder)


class Stored:
    """An unpacked archive. The programs run at the time when it was made, so that nothing in it has expired."""

    def __init__(self, archive: Path, folder: Path) -> None:
        with tarfile.open(archive) as tar:
            tar.extractall(folder, filter="tar")
        saved = json.loads((folder / "checks.json").read_text())
        self.folder, self.checks = folder, saved["checks"]
        self.behind_s = int(time.time()) - saved["time"] - 1

    def start(self) -> AbstractContextManager[Cluster]:
        return dev_cluster(self.folder, behind_s=self.behind_s)

    def problems(self, cluster: Cluster, *, is_restored: bool = False) -> list[str]:
        found = []
        for it in self.checks:
            if is_restored and not it["survives_restore"]:
                continue
            try:
                problem = difference(PROBES[it["probe"]](cluster, *it["arguments"]), steady(it["answer"]))
            # An answer in another form is a problem, too.
            except Exception as error:
                problem = repr(error)
            if problem:
                found.append(f"{it['probe']} {str(it['arguments'])[:200]}: {problem}")
        return found

    def restore(self) -> None:
        key = next(it["answer"] for it in self.checks if it["arguments"] == ["audit root", "verifier_key"])
        restore(self.folder, f"--file repository --verifier-key {key} --checkpoint checkpoint --records records.json", self.behind_s)
