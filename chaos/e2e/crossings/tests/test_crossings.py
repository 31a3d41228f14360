"""Runs each row in each situation. Success must mean that the whole effect holds, and all that the row does not end must still open.

The effect of a row is what it changes when nothing disturbs it.
"""

import itertools
import os
import re
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from harness import ALL_TESTS, dev_cluster, slow, until, until_exit
from programs import restore
from rows import ROWS
from scenes import Scene, Stage
from sites import Site
from slow_rows import SLOW_ROWS

CHOSEN = [it for it in ROWS + SLOW_ROWS * ALL_TESTS if re.search(os.environ.get("ROWS", ""), it.name)]
# Each row has a keyring. A region takes 128, and the development cluster shares some of its own.
SHARED_KEYRINGS_MAX = 120
ON_ALL_KEYRINGS = ("access credential create",)
# A login works only in the site that has made it (docs/operate/switchover.md).
LOGINS = ("vault LogIn", "vault Create a token")
# These have a login, a session or a proposal of the old home, and the way back ends them (docs/operate/a-lost-home.md).
LEFT_BEHIND = re.compile(r"approve$|proposal |login$|vault (LogIn|Create a token|Renew)|console |form ")


@dataclass
class Effect:
    added: set[str]
    removed: set[str]
    kept: set[str]

    def missing(self, facts: set[str]) -> set[str]:
        return self.added - facts | {f"not: {it}" for it in self.removed & facts}


@cache
def plain_stage() -> Stage:
    return Stage(Site.of(until_exit(dev_cluster())))


def scenes_on(stage: Stage, rows: list = CHOSEN) -> list[Scene]:
    scenes = [Scene(stage, row) for row in rows]
    # Gives each key its role.
    stage.facts(scenes)
    return scenes


@cache
def undisturbed() -> tuple[list[Scene], dict]:
    """Scenes in which each row has run once, and the effect of each row."""
    stage = plain_stage()
    scenes = [Scene(stage, row) for row in CHOSEN]
    before = stage.facts(scenes)
    for it in scenes:
        assert it.act(), f"{it.row.name}: {it.error}"
    after = stage.facts(scenes)
    return scenes, {it.row: Effect(after[it] - before[it], before[it] - after[it], before[it] & after[it]) for it in scenes}


def go_back(home: Site, twin: Site, keyrings: set[str]) -> None:
    twin.pair_with(home, home=twin)
    until(lambda: home.leased() >= keyrings, "the old home has the keyrings again")
    twin("region switch-over main")


class Crossings(unittest.TestCase):
    def setUp(self):
        self.effects = undisturbed()[1]

    def judge(self, scene: Scene, facts: set[str], is_done: bool, kept: set[str] | None = None):
        effect = self.effects[scene.row]
        with self.subTest(scene.row.name):
            self.assertEqual((effect.kept if kept is None else kept) - facts, set(), "this no longer holds")
            if is_done:
                self.assertEqual(effect.missing(facts), set(), f"the effect is not whole. Last error: {getattr(scene, 'error', None)}")

    def test_each_row_changes_something_and_ends_only_what_it_says(self):
        for row, effect in self.effects.items():
            with self.subTest(row.name):
                self.assertTrue(effect.added or effect.removed)
                self.assertEqual(any("opens" in it for it in effect.removed), row.ends, effect.removed)

    def test_repeated_after_a_lost_answer(self):
        scenes = undisturbed()[0]
        for it in scenes:
            it.act()
        for it, facts in plain_stage().facts(scenes).items():
            self.judge(it, facts, True)

    def test_while_a_region_is_silent(self):
        rows = [it for it in CHOSEN if not it.lends]
        for first in range(0, len(rows), SHARED_KEYRINGS_MAX):
            with dev_cluster(regions=1) as cli:
                self.act_while_silent(Site.of(cli), Site.of(cli, "region1"), rows[first : first + SHARED_KEYRINGS_MAX])

    def act_while_silent(self, home: Site, region: Site, rows: list) -> None:
        stage = Stage(home)
        scenes = scenes_on(stage, rows)
        for it in scenes:
            it.with_approval("region share {ring} region1 --lease 1h")
        until(lambda: region.leased() >= {it.ring for it in scenes})
        home("region wait")
        for it in scenes:
            self.assertIn("app opens other 1", it.uses(region))
            self.assertTrue(all(find(it, region) for find in it.more_uses), it.row.name)
        region.cut_off(home)
        # A call waits for its deadline, so all wait together. The second attempt finds nothing left to do.
        with ThreadPoolExecutor(len(scenes)) as threads:
            is_done = dict(zip(scenes, threads.map(lambda it: it.act(timeout="8s") or it.act(timeout="8s"), scenes), strict=True))
        for it in filter(is_done.get, scenes):
            with self.subTest(it.row.name):
                uses = {fact for fact in it.uses(region) if "opens" in fact or "encrypts" in fact}
                self.assertEqual(uses & self.effects[it.row].removed, set(), "success, and the region still serves")
        # Reads at home wait for the region, too.
        region.follow(home)
        home("region wait")
        for it in scenes:
            is_done[it] or it.act()
        for it, facts in stage.facts(scenes).items():
            self.judge(it, facts, True)

    def scenes_in_a_pair(self, fits=lambda row: not row.name.startswith("cloud ")) -> tuple[Stage, Site, list[Scene]]:
        self.cli = self.enterContext(dev_cluster())
        stage, twin = Stage(Site.of(self.cli)), Site.of(self.enterContext(dev_cluster()))
        stage.home.link("twin", twin)
        twin.pair_with(stage.home, home=stage.home)
        scenes = scenes_on(stage, [it for it in CHOSEN if not it.lends and fits(it)])
        for it in scenes:
            it.with_approval("region share {ring} twin --lease 1h")
        return stage, twin, scenes

    def fence(self, home: Site, twin: Site):
        home("region wait")
        self.cli.process.pause()
        twin.vote("region take-over")
        self.cli.process.resume()
        until(home.is_fenced, "home hears of the takeover")

    def judge_both_sites(self, stage: Stage, twin: Site, scenes: list[Scene]):
        until(lambda: twin.leased() >= {it.ring for it in scenes}, "the standby has all leases")
        stage.home("region wait")
        for it, facts in stage.facts(scenes).items():
            self.judge(it, facts, True)
            with self.subTest(it.row.name):
                only_home = {"admin opens the data key"} | ({"holder opens other 1"} if it.row.name in LOGINS else set())
                self.assertEqual(it.uses(twin), it.uses(stage.home) - only_home, "the sites differ")

    @slow
    def test_before_a_switchover_and_a_takeover(self):
        """The old home erases its copy on the way back. So all facts have then come from the other site."""
        stage, twin, scenes = self.scenes_in_a_pair()
        for it in scenes:
            self.assertTrue(it.act(), f"{it.row.name}: {getattr(it, 'error', None)}")
        stage.home("region switch-over twin")
        twin("region switch-over main")
        self.judge_both_sites(stage, twin, scenes)
        self.fence(stage.home, twin)
        go_back(stage.home, twin, {it.ring for it in scenes})
        self.judge_both_sites(stage, twin, [it for it in scenes if not LEFT_BEHIND.match(it.row.name)])

    @slow
    def test_a_keyring_with_a_cloud_target_stops_a_switchover(self):
        stage, twin, scenes = self.scenes_in_a_pair(lambda row: row.name.startswith("cloud push"))
        for it in scenes:
            self.assertTrue(it.act())
            self.assertIn("cloud target", stage.home.refusal("region switch-over twin"))
        self.judge_both_sites(stage, twin, scenes)

    @slow
    def test_in_a_standby(self):
        """The standby passes a row on to home, or refuses it."""
        # A switchover outdates the proposals that wait.
        stage, twin, scenes = self.scenes_in_a_pair(lambda row: not row.name.startswith("cloud ") and not row.name.endswith("approve"))
        stage.home("region switch-over twin")
        refused = [it for it in scenes if not it.act()]
        twin("region switch-over main")
        for it in refused:
            with self.subTest(it.row.name):
                self.assertIn("home", str(it.error))
            it.act()
        self.judge_both_sites(stage, twin, scenes)

    @slow
    def test_in_a_fenced_home(self):
        """The way back would lose what a fenced home acknowledges. It may change only its rules on `*`, which the manual says to repeat."""
        stage, twin, scenes = self.scenes_in_a_pair(lambda row: not row.name.startswith("cloud ") and not LEFT_BEHIND.match(row.name))
        self.fence(stage.home, twin)
        to_repeat = [it for it in scenes if not it.act(timeout="2s") or it.row.name.startswith(ON_ALL_KEYRINGS)]
        go_back(stage.home, twin, {it.ring for it in scenes})
        for it in to_repeat:
            it.act()
        self.judge_both_sites(stage, twin, scenes)

    @slow
    def test_interrupted_after_each_piece_that_the_client_sends(self):
        stage = plain_stage()
        scenes = scenes_on(stage)
        for pieces in itertools.count(2):
            for it in scenes:
                it.act(pieces)
            for it, facts in stage.facts(scenes).items():
                effect = self.effects[it.row]
                self.judge(it, facts, not it.relay.has_cut)
                if not it.row.steps and 0 < len(effect.missing(facts)) < len(effect.added | effect.removed):
                    # The node may have been at work while the facts were read.
                    self.judge(it, stage.facts([it])[it], True)
            if not (scenes := [it for it in scenes if it.relay.has_cut]):
                return

    @slow
    def test_repeated_after_a_restore_that_lost_it(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with dev_cluster(folder) as cli:
            stage = Stage(Site.of(cli))
            scenes = scenes_on(stage)
            cli("backup take --out backup")
            key = cli("audit root")["verifier_key"]
            for it in scenes:
                self.assertTrue(it.act())
            cli.write("records", cli.data("audit list --start 0 --limit 100000"))
            cli.write("checkpoint", cli.run("conclave audit root"))
        restore(folder, f"--file backup --records records --verifier-key {key} --checkpoint checkpoint --accept-loss")
        with dev_cluster(folder):
            is_done = {it: it.act() for it in scenes}
            for it, facts in stage.facts(scenes).items():
                self.judge(it, facts, is_done[it])

    @slow
    def test_repeated_after_its_name_was_used_again(self):
        stage = plain_stage()
        scenes = scenes_on(stage)
        for it in scenes:
            self.assertTrue(it.act())
            it.reuse_names()
        before = stage.facts(scenes)
        is_done = {it: it.act() for it in scenes}
        for it, facts in stage.facts(scenes).items():
            old = {fact for fact in before[it] if fact.startswith("old ") and " alias " not in fact}
            if it.row.by_id:
                self.judge(it, facts, False, {fact for fact in before[it] if fact.startswith(("k:", "new:", "app ", "KMIP "))})
            else:
                self.judge(it, facts, is_done[it], old | before[it] & self.effects[it.row].kept)
