"""A pair of release 0.3.0 is upgraded in the middle of a takeover, and its sites then merge.

`make mixed-regions` builds this release, and names its programs in OLD_PROGRAMS. Without them, this version stands in for it, at level 4.
"""

import os
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path

from harness import PROGRAMS, dev_cluster, share, slow, until
from paired import KEYS, MESSAGE
from programs import HERE
from stored import Stored

OLD = Path(os.environ.get("OLD_PROGRAMS", PROGRAMS)).resolve()


class Site:
    def __init__(self, folder, behind_s):
        self.folder, self.behind_s, self.running = folder, behind_s, ExitStack()

    def start(self, programs):
        self.stop()
        self.cli = self.running.enter_context(dev_cluster(self.folder, behind_s=self.behind_s, programs=programs))

    def stop(self):
        self.running.close()

    def vote(self, line):
        for who in "alice", "bob":
            self.cli(f"{line} {share(who)}")

    def status(self, part):
        return self.cli("region status").get(part) or {}

    def await_proposal(self):
        until(lambda: self.status("pair").get("decision"), lambda: f"a proposal: {self.status('pair')}")
        return self.status("pair")


@slow
class Takeover(unittest.TestCase):
    def setUp(self):
        """The old home makes changes that the standby never gets, and then the standby takes over."""
        stored = Stored(HERE / "0.3.0/stored.tar.xz", Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.sites = self.old, self.new = [Site(stored.folder / name, stored.behind_s) for name in ("second", "paired")]
        self.old.folder.mkdir()
        (self.new.folder / "cluster/region1").rename(self.old.folder / "cluster")
        (self.old.folder / "cluster/env").touch()
        for site in self.sites:
            self.addCleanup(site.stop)
        self.ciphertexts = [file.read_bytes() for file in self.new.folder.glob("demo_*")]
        self.old.start(OLD)
        # These wait for the standby in vain.
        for line in *(f"key rotate {key}" for key in KEYS), "access add 'deny app encrypt on demo'":
            self.old.cli.attempt(f"{line} --timeout 1s")
        self.old.stop()
        self.new.start(OLD)
        self.new.vote("region take-over")
        for key in KEYS:
            self.new.cli(f"key rotate {key}")
            self.ciphertexts.append(self.new.cli.data(f"encrypt {key}", MESSAGE))

    def fence(self):
        self.old.start(OLD)
        until(lambda: self.old.status("home").get("has_fenced"), "the old home is fenced")

    def propose(self):
        self.new.cli(f"region pair --web {self.new.cli.address('WEB')}")
        return [site.await_proposal()["fingerprint"] for site in self.sites]

    def upgrade_and_merge(self):
        for site in self.new, self.old:
            site.start(PROGRAMS)
            # An old home refuses this until it has heard of the takeover.
            until(lambda cli=site.cli: cli.attempt("cluster level --raise").returncode == 0, "the level rises")
        for site in self.sites:
            until(lambda site=site: site.await_proposal()["is_merge"], "the proposal is one of a merge")
        for site in self.sites:
            site.vote("region merge")
        until(lambda: self.new.status("pair")["state"] == "paired" and not self.new.status("split"), "the split has ended")
        until(lambda: self.new.cli.attempt("region switch-over region1").returncode == 0, "the switchover back")
        for site in self.sites:
            for ciphertext in self.ciphertexts:
                until(lambda cli=site.cli, data=ciphertext: cli.attempt("decrypt", data).stdout == MESSAGE, "each ciphertext opens")
            for key in KEYS:
                states = [(version["number"], version["state"]) for version in site.cli(f"key get {key}")["versions"]]
                self.assertIn((3, "SUSPENDED"), states)
            self.assertIn(b"deny app encrypt on demo", site.cli.data("access list"))

    def test_before_the_old_home_has_heard_of_it(self):
        self.upgrade_and_merge()

    def test_while_the_old_home_is_fenced(self):
        self.fence()
        self.upgrade_and_merge()

    def test_while_the_sites_are_pairing_again(self):
        self.fence()
        self.old.vote(f"region approve-pair {self.propose()[1]}")
        self.upgrade_and_merge()
