"""Of the deletions and recoveries of a data key, the last one counts, whichever site has missed it."""

import itertools
import os

from estates import Estate
from harness import slow, until
from test_lost_home import hand_back
from test_merge import Pair


class RecoveredDataKeys(Pair):
    """Each data key takes up to three steps in each of two phases. A step deletes it, or recovers it."""

    def setUp(self):
        self.estate = self.enterContext(Estate())
        self.estate.open(nodes=1)
        self.home = self.estate.home
        self.home.vote("custody protect --period 7d --yes")
        self.material = os.urandom(32)

    def register(self):
        (self.home.folder / "material").write_bytes(self.material)
        plans = itertools.product(range(4), repeat=2)
        self.plans = {self.home("datakey register pay/first --in material")["data_key_id"]: plan for plan in plans}
        self.deleted = set()

    def take_steps(self, phase):
        for step in range(3):
            due = {id_ for id_, plan in self.plans.items() if plan[phase] > step}
            for id_ in due - self.deleted:
                self.home(f"datakey delete {id_} --yes")
            if due & self.deleted:
                self.home.vote("key recover --yes " + " ".join(f"--data-key {id_}" for id_ in due & self.deleted))
            self.deleted ^= due

    def pair(self):
        self.twin = self.estate["twin"]
        self.twin.vote("custody protect --period 7d --yes")
        self.estate.add_region(lease="2s", name="twin")
        self.twin.pair_with(self.home, home=self.home)

    def assert_last_steps_count(self, *sites):
        for site, (id_, plan) in itertools.product(sites, self.plans.items()):
            with self.subTest(site=site.folder.parent.name, plan=plan):
                if id_ in self.deleted:
                    self.assertIn("DATA_KEY_NOT_FOUND", site.refusal(f"datakey get {id_}"))
                else:
                    (site.folder / "opened").unlink(missing_ok=True)
                    site(f"datakey decrypt {id_} --out opened")
                    self.assertEqual((site.folder / "opened").read_bytes(), self.material)

    @slow
    def test_the_standby_has_missed_the_last_steps(self):
        self.register()
        self.take_steps(0)
        self.pair()
        self.estate.stop("twin")
        self.take_steps(1)
        self.estate.stop("home")
        self.estate.start("twin").vote("region take-over")
        self.estate.start("home")
        self.merge(self.twin, self.home)
        self.assert_last_steps_count(self.home, self.twin)

    @slow
    def test_a_restore_has_lost_them_and_the_standby_has_heard_them_all_at_once(self):
        self.register()
        self.take_steps(0)
        self.pair()
        self.estate.back_up("home")
        self.estate.stop("twin")
        self.take_steps(1)
        self.estate.start("twin")
        until(lambda: self.estate.opens("twin"), "the standby has caught up")
        self.estate.restore("home")
        self.merge(self.home, self.twin, with_fingerprints=True)
        self.assert_last_steps_count(self.home, self.twin)

    @slow
    def test_the_old_home_returns_from_a_backup(self):
        self.register()
        self.take_steps(0)
        self.pair()
        self.estate.back_up("home")
        self.take_steps(1)
        self.home("region wait")
        self.estate.stop("home")
        until(lambda: not self.twin.leased(), "the lease ends")
        self.twin.vote("region take-over")
        self.estate.start("home")
        self.estate.restore("home")
        until(lambda: (own := self.home.pair_fingerprint()) and own in self.twin.pair().get("decision", ""), "both show the new merge")
        self.merge(self.twin, self.home, with_fingerprints=True)
        self.assert_last_steps_count(self.home, self.twin)

    def return_the_region(self):
        region = self.estate["eu"]
        self.home("region wait")
        if "eu" in [it["name"] for it in self.home("region status")["regions"]]:
            self.home("region remove eu --force")
        until(lambda: not region.leased(), "the old lease ends")
        self.home.link("eu", region)
        until(lambda: "region hand-back" in (region.status()["problem"] or ""), "the region has something that home lacks")
        hand_back(region, self.home)
        self.home.share("pay", "eu", "2s")
        self.assert_last_steps_count(self.home)

    @slow
    def test_a_region_has_got_its_first_copy_after_them(self):
        self.register()
        self.take_steps(0)
        self.estate.back_up("home")
        self.take_steps(1)
        self.estate.add_region(lease="2s")
        self.estate.restore("home")
        self.return_the_region()

    @slow
    def test_only_the_records_and_a_lagging_region_know_the_data_keys(self):
        self.estate.back_up("home")
        self.register()
        self.take_steps(0)
        self.estate.add_region(lease="2s")
        self.estate.stop("eu")
        lacking = set(self.deleted)
        self.take_steps(1)
        self.deleted |= lacking
        self.estate.restore("home", with_records=True)
        self.estate.start("eu")
        self.return_the_region()

    @slow
    def test_a_region_that_lags_returns_after_the_standby(self):
        self.pair()
        self.estate.add_region(lease="2s")
        self.estate.back_up("home")
        self.register()
        self.take_steps(0)
        self.home("region wait")
        self.estate.stop("eu")
        self.take_steps(1)
        self.home("region wait")
        self.estate.restore("home")
        self.merge(self.home, self.twin, with_fingerprints=True, awaits_others=True)
        self.estate.start("eu")
        self.link_region(self.home)
        self.assert_last_steps_count(self.home)
