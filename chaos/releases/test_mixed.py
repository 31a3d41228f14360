"""A home and its region, which release 0.2.0 has linked, work together when only one of them is upgraded.

`make mixed-regions` builds this release, and names its programs in OLD_PROGRAMS. Without them, this version stands in for it, at level 3.
"""

import os
import re
import tempfile
import unittest
from pathlib import Path

from harness import PROGRAMS, Cluster, dev_cluster, share, slow, until
from linked import MESSAGE
from programs import HERE
from stored import Stored

OLD = Path(os.environ.get("OLD_PROGRAMS", PROGRAMS)).resolve()


@slow
class Mixed(unittest.TestCase):
    def start(self, home_programs: Path, region_programs: Path) -> None:
        self.assertTrue((OLD / "conclaved").exists(), f"OLD_PROGRAMS: {OLD} has no conclaved")
        stored = Stored(HERE / "0.2.0/stored.tar.xz", Path(self.enterContext(tempfile.TemporaryDirectory())))
        home, region = stored.folder / "linked", stored.folder / "region"
        region.mkdir()
        (home / "cluster/region1").rename(region / "cluster")
        (region / "cluster/env").touch()
        self.home = self.enterContext(dev_cluster(home, behind_s=stored.behind_s, programs=home_programs))
        self.region = self.enterContext(dev_cluster(region, behind_s=stored.behind_s, programs=region_programs))
        self.home_id, region_id = (it("region status")["cluster_id"] for it in (self.home, self.region))
        certificate = {"CONCLAVE_CERT": f"{home}/cluster/app.pem", "CONCLAVE_CERT_KEY": f"{home}/cluster/app.key"}
        self.visitor = Cluster(home, self.region.variables | certificate | {"CONCLAVE_REGION": region_id})

    def serves(self, ciphertext: bytes) -> bool:
        return self.visitor.attempt("decrypt --timeout 5s", ciphertext).stdout == MESSAGE

    def assert_refused(self, cluster: Cluster, line: str, words: str) -> None:
        """With the new command line, which alone has the new commands."""
        variables = {name: it for name, it in cluster.variables.items() if name != "PATH"}
        done = Cluster(cluster.folder, variables).attempt(line)
        self.assertNotEqual(done.returncode, 0, line)
        self.assertRegex((done.stdout + done.stderr).decode(), words, line)

    def use_the_link(self) -> None:
        home, visitor = self.home, self.visitor
        until(lambda: self.serves(home.read("old")), "the region serves")
        home("key rotate demo/first")
        until(lambda: self.serves(home.data("encrypt demo/first", MESSAGE)), "the region has the new version")
        self.assertEqual(home.data("decrypt", visitor.data("encrypt demo/first", MESSAGE)), MESSAGE)
        home("key disable demo/first")
        self.assertIn(b"KEY_STATE", visitor.attempt("decrypt --in old").stderr)
        home("key enable demo/first")
        size = self.region("audit root")["size"]
        home.wait_for("region status", lambda it: it["regions"][0]["audit_records"] >= size)

    def link_again(self) -> None:
        home, region = self.home, self.region
        home("region remove region1")
        home.wait_for("region status", lambda it: not it["regions"])
        region(f"region leave {self.home_id}")
        followed = region(f"region follow {self.home_id} --web {home.address('WEB')} --home-ca {home.folder}/cluster/ca.pem")
        home(f"region add eu {home.write('offer', followed['offer'])}")
        for who in "alice", "bob":
            home(f"region approve eu {followed['fingerprint']} {share(who)}")
        until(lambda: home.attempt("region share plain eu").returncode == 0, "home hears the region")
        ciphertext = home.data("encrypt plain/key", MESSAGE)
        until(lambda: self.serves(ciphertext), "the region serves")

    def refuse_what_is_new(self) -> None:
        too_old = "level 4|upgrade it|compare the versions"
        self.assert_refused(self.home, "region switch-over region1", too_old)
        self.assert_refused(self.home, f"region approve-pair {'0' * 32} {share('alice')}", "no proposal")
        propose = f"region pair --web {self.region.address('WEB')}"
        if self.region("cluster level")["level"] < 4:
            self.assert_refused(self.region, propose, too_old)
        else:
            # The proposal waits for a day, in which home may be upgraded.
            self.region(propose)
            self.region.wait_for("region status", lambda it: re.search(too_old, it["pair"]["problem"]))
        self.assert_refused(self.visitor, "key create demo/through-the-region", "ASK_HOME")

    def carry_on(self) -> None:
        for rule in "app admin on demo", "app user on plain", "admin user on plain":
            self.home(f"access add 'allow {rule}'")
        self.home("key create plain/key")
        self.use_the_link()
        self.refuse_what_is_new()
        self.link_again()

    def test_an_old_region_with_a_new_home(self):
        self.start(home_programs=PROGRAMS, region_programs=OLD)
        self.carry_on()

    def test_a_new_region_with_an_old_home(self):
        self.start(home_programs=OLD, region_programs=PROGRAMS)
        self.carry_on()

    def test_a_region_of_level_4_with_an_old_home(self):
        self.start(home_programs=OLD, region_programs=PROGRAMS)
        self.region("cluster level --raise")
        self.carry_on()
