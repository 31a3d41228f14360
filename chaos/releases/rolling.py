"""Upgrades a home and its region from 0.2.0, and a pair from 0.3.0, node by node and under load, as docs/operate/upgrade.md says.

`make rolling-upgrade` builds each release, names its programs in OLD_PROGRAMS, and runs its class.
"""

import os
import re
import sys
import tempfile
import threading
import tomllib
import unittest
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PROGRAMS, Cluster, Process, dev_cluster, listens, until
from harness.programs import search_path
from linked import MESSAGE, VISITOR

OLD = Path(os.environ["OLD_PROGRAMS"]).resolve()
NODES = (1, 2, 3)
QUORUM = ("alice", "bob")


class Site:
    """The nodes that `conclaved dev` has set up in `folder`, each in a process of its own. The site's profiles begin with `prefix`."""

    def __init__(self, cli: Cluster, folder: str, prefix: str) -> None:
        self.cli, self.folder, self.prefix = cli, cli.folder / folder, prefix
        self.processes: dict[int, Process] = {}

    def admin(self, line: str) -> str:
        return f"{line} --profile {self.prefix}admin"

    def custodian(self, who: str, line: str, ending: str = "") -> str:
        files = f"--share {self.folder}/{who}.share{ending} --identity {self.folder}/{who}.identity{ending}"
        return f"custody {line} --profile {self.prefix}{who} {files}"

    def start(self, node: int, programs: Path) -> None:
        config = self.folder / f"node{node}.toml"
        api = tomllib.loads(config.read_text())["cluster"]["members"][node - 1]["api"]
        self.processes[node] = Process(f"conclaved --config {config.name}", config.with_suffix(".log"), search_path(programs))
        self.processes[node].until(lambda: listens(api), "it listens")

    def unseal(self, ending: str = "") -> None:
        def is_unsealed() -> bool:
            for who in QUORUM:
                self.cli.attempt(self.custodian(who, "unseal", ending))
            return self.cli.attempt(self.admin("status")).stdout.count(b'"seal":"unsealed"') == len(NODES)

        until(is_unsealed, f"{self.folder} is unsealed", pause_s=0.5)

    def change(self, node: int, programs: Path) -> None:
        self.processes[node].stop()
        self.start(node, programs)
        self.unseal()

    def raise_level(self) -> None:
        """Raises it by one."""
        until(lambda: self.cli.attempt(self.admin("cluster level --raise")).returncode == 0, "the level rises", pause_s=0.5)

    def switch_over(self, to: str) -> None:
        until(lambda: self.cli.attempt(self.admin(f"region switch-over {to}")).returncode == 0, f"{to} is home", pause_s=0.5)

    def require_signatures(self) -> None:
        logs = "".join(it.said for it in self.processes.values())
        pins = "".join(f" --trust-node {it}" for it in re.findall(r"fingerprint\W+([0-9a-f-]{20,})", logs))
        for who in QUORUM:
            self.cli(self.custodian(who, f"require-signatures --yes{pins}"))

    def rotate_root(self) -> None:
        cli, everybody = self.cli, (*QUORUM, "carol")
        cli(self.admin("custody rotate-root"))
        for who in everybody:
            cli(f"custody keygen --out {self.folder}/{who}.identity.new")
            cli(f"custody join --profile {self.prefix}{who} --identity {self.folder}/{who}.identity.new")
        digest = cli(self.admin("custody status"))["nodes"][0]["handover"]["digest"]
        for who in QUORUM:
            cli(self.custodian(who, f"approve {digest}"))
        for who in everybody:
            cli(self.custodian(who, "accept", ".new").replace("--share", "--out"))
        self.unseal(".new")

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()


class Rolling(unittest.TestCase):
    is_pair = False

    def setUp(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with dev_cluster(folder, nodes=len(NODES), regions=1, pair=self.is_pair, programs=OLD) as self.old:
            self.ciphertext = self.old.data("encrypt demo/first", MESSAGE)
        self.new = Cluster(folder, self.old.variables | search_path(PROGRAMS))
        self.home, self.region = Site(self.new, "cluster", ""), Site(self.new, "cluster/region1", "region1-")
        for site in self.home, self.region:
            self.addCleanup(site.stop)
            for node in NODES:
                site.start(node, OLD)
            site.unseal()
        until(lambda: self.old.attempt(f"decrypt {VISITOR}", self.ciphertext).stdout == MESSAGE, "the region serves")
        self.rounds: Counter[str] = Counter()
        self.home_waits_for_the_region = threading.Event()

    def use_at_home(self, _number: int) -> None:
        self.assertEqual(self.old.data("decrypt", self.old.data("encrypt demo/first", MESSAGE)), MESSAGE)

    def use_in_the_region(self, _number: int) -> None:
        self.assertEqual(self.old.data(f"decrypt {VISITOR}", self.ciphertext), MESSAGE)
        self.assertEqual(self.old.data("decrypt", self.old.data(f"encrypt demo/first {VISITOR}", MESSAGE)), MESSAGE)

    def create_and_revoke(self, number: int) -> None:
        waits_for_the_region = self.home_waits_for_the_region.is_set()
        self.old(f"key create demo/new-{number}")
        ciphertext = self.old.data(f"encrypt demo/new-{number}", MESSAGE)
        # A node of 0.2.0 may answer before a region has the new key.
        if not waits_for_the_region:
            until(lambda: b"KEY_NOT_FOUND" not in self.old.attempt(f"decrypt {VISITOR}", ciphertext).stderr, "the region has the key")
        self.assertEqual(self.old.data(f"decrypt {VISITOR}", ciphertext), MESSAGE)
        self.old(f"key disable demo/new-{number}")
        self.assertIn(b"KEY_STATE", self.old.attempt(f"decrypt {VISITOR}", ciphertext).stderr)

    def repeat(self, work: Callable[[int], None], enough: threading.Event) -> None:
        while not enough.is_set():
            work(self.rounds[work.__name__])
            self.rounds[work.__name__] += 1

    def upgrade_nodes(self, site: Site) -> None:
        site.change(1, PROGRAMS)
        site.change(1, OLD)
        for node in NODES:
            site.change(node, PROGRAMS)

    def raise_levels(self) -> None:
        self.assertIn(b"region1", self.new.attempt("cluster level --raise").stderr)
        for site in self.region, self.home:
            site.raise_level()

    def check_no_call_fails(self, upgrade: Callable[[], None]) -> None:
        enough, works = threading.Event(), (self.use_at_home, self.use_in_the_region, self.create_and_revoke)
        with ThreadPoolExecutor() as threads:
            callers = [threads.submit(self.repeat, it, enough) for it in works]
            try:
                upgrade()
            finally:
                enough.set()
        for caller, work in zip(callers, works, strict=True):
            caller.result()
            work(self.rounds[work.__name__])
        self.assertEqual([self.new(it.admin("cluster level"))["level"] for it in (self.home, self.region)], [5, 5])
        print(f"\n{len(self.old.calls)} calls, in these rounds: {dict(self.rounds)}", file=sys.stderr)


class RegionFrom020(Rolling):
    def upgrade(self) -> None:
        self.upgrade_nodes(self.home)
        self.home_waits_for_the_region.set()
        self.upgrade_nodes(self.region)
        self.raise_levels()
        for site in self.home, self.region:
            site.require_signatures()
            site.rotate_root()
        self.raise_levels()

    def test_no_call_of_the_old_command_line_fails(self) -> None:
        self.check_no_call_fails(self.upgrade)


class PairFrom030(Rolling):
    is_pair = True

    def switch_there_and_back(self) -> None:
        self.home.switch_over("region1")
        self.region.switch_over("main")

    def upgrade(self) -> None:
        """The sites also exchange their roles while only one of them is upgraded."""
        self.upgrade_nodes(self.home)
        self.switch_there_and_back()
        self.upgrade_nodes(self.region)
        self.raise_levels()
        self.switch_there_and_back()

    def test_no_call_of_the_old_command_line_fails(self) -> None:
        self.home_waits_for_the_region.set()
        self.check_no_call_fails(self.upgrade)
