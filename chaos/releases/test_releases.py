"""A program written against a release works with this version, and what a release has stored opens (docs/start/compatibility.md)."""

import json
import re
import subprocess
import tempfile
import unittest
from functools import cache
from pathlib import Path

import aged
import command_line
import interface
import linked
import paired
import populate
from harness import ROOT, prerequisite
from planned import Planned
from programs import HERE
from stored import Stored

RELEASES = sorted(it.parent for it in HERE.glob("*/commit"))
assert RELEASES


def lines(file):
    return {it for it in file.read_text().splitlines() if it and not it.startswith("#")}


# Each line is followed by ` # ` and its reason.
EXCUSED = {it.partition(" # ")[0] for it in lines(HERE / "exceptions.txt") if " # " in it}


@cache
def present():
    return interface.listing()


class Case(unittest.TestCase):
    def assert_none(self, problems, advice):
        if problems:
            self.fail("\n  ".join([advice, *problems]))


class Interface(Case):
    def test_the_proto_files_keep_what_releases_had(self):
        for release in RELEASES:
            # 0.1.0 reserved two fields of the first release, which are back with their old meaning.
            breaking = {"use": ["FILE"], "ignore_only": {"RESERVED_MESSAGE_NO_DELETE": ["conclave/store/v1/audit.proto"]}}
            rules = json.dumps({"version": "v2", "modules": [{"path": "."}], "breaking": breaking})
            command = [prerequisite("modules") + "/.bin/buf", "breaking", "--config", rules, "--against", release / "proto.binpb"]
            done = subprocess.run(command, cwd=ROOT / "proto", capture_output=True, text=True, check=False)
            advice = f"proto/ breaks programs of release {release.name}. Put the old definition back, and add the new one beside it:"
            problems = (done.stdout + done.stderr).splitlines() if done.returncode else []
            self.assert_none([it for it in problems if it.split(":", 3)[-1] not in EXCUSED], advice)

    def test_programs_and_clients_keep_what_releases_had(self):
        for release in RELEASES:
            advice = (
                f"This version breaks programs of release {release.name}. Put these back, or keep the old name as an alias. If the "
                "release was wrong, and no program can depend on the line, add it to chaos/releases/exceptions.txt with the reason:"
            )
            self.assert_none(interface.broken(lines(release / "interface.txt") - EXCUSED, present() - EXCUSED), advice)

    def test_the_tour_runs_every_command(self):
        commands = command_line.names(present())
        groups = {it.rpartition(" ")[0] for it in commands}
        ran = {it.removeprefix("exit ").partition(" ends with ")[0] for it in present()}
        self.assert_none(sorted(commands - groups - ran), "Add these commands to chaos/releases/tour.py:")

    def test_the_samples_have_every_key_of_the_configuration(self):
        table = (ROOT / "docs/operate/configuration.md").read_text().partition("\n\nAll keys of")[0]
        keys = {key for row in re.findall(r"^\| (`.*?`) \|", table, re.MULTILINE) for key in re.findall(r"`(\w+\.\w+)`", row)}
        self.assertGreater(len(keys), 40)
        missing = [key for key in keys if not any(re.match(rf"config \w+: {key}\b", it) for it in present())]
        self.assert_none(missing, "Add these keys to a file in chaos/releases/configs. A new name for an old key needs a new file:")

    def test_the_population_has_every_algorithm(self):
        offered = {it.split()[-1] for it in present() if it.startswith("flag conclave key create --algorithm accepts ")}
        self.assertEqual(offered, set(populate.ALGORITHMS), "chaos/releases/populate.py must make a key of each algorithm")

    def test_additions_pass_and_removals_and_new_demands_do_not(self):
        released = {"command a", "flag a --x", "command a requires flag #1"}
        self.assertEqual(interface.broken(released, {"command a", "flag a --x", "command b", "command b requires flag #1"}), [])
        found = interface.broken(released, {"command a", "command a requires flag #1", "command a requires flag #2"})
        self.assertEqual(found, ["gone: flag a --x", "new:  command a requires flag #2"])


class StoredData(Case):
    def each(self):
        # test_upgrade.py has the data of the first release.
        for release in (it for it in RELEASES if it.name != "170e11d"):
            folder = self.enterContext(tempfile.TemporaryDirectory())
            stored = Stored(release / "stored.tar.xz", Path(folder))
            self.assertGreater(len(stored.checks), 200)
            yield stored, f"What release {release.name} has stored no longer opens whole. Keep reading the old format, or migrate it:"

    def test_the_data_directory_opens_at_its_level_and_at_the_newest(self):
        for stored, advice in self.each():
            with stored.start() as cluster:
                self.assert_none(stored.problems(cluster), advice)
                while (said := cluster("cluster level"))["level"] < said["nodes"][0]["supports"]:
                    cluster("cluster level --raise")
            with stored.start() as cluster:
                self.assert_none(stored.problems(cluster), advice)

    def carry_on(self, name, steps):
        # A release lacks the folders for the features of later ones.
        for stored, advice in self.each():
            if (folder := stored.folder / name).exists():
                with self.subTest(advice):
                    steps(folder, stored.behind_s)

    def test_the_planned_cluster_carries_on(self):
        self.carry_on("planned", lambda folder, behind_s: Planned(folder, behind_s).carry_on())

    def test_a_home_and_its_region_carry_on(self):
        self.carry_on("linked", linked.carry_on)

    def test_a_pair_carries_on(self):
        self.carry_on("paired", paired.carry_on)

    def test_a_cluster_with_a_past_carries_on(self):
        self.carry_on("aged", aged.carry_on)

    def test_the_backup_is_restored(self):
        for stored, advice in self.each():
            stored.restore()
            with stored.start() as cluster:
                self.assert_none(stored.problems(cluster, is_restored=True), advice)
