"""A site whose copy has what a restore has lost brings its revocations back, whichever site was home meanwhile."""

from harness import slow, until
from test_merge import Pair

SECOND = "pay/second"
RULE = "allow temp decrypt on pay"


class MergeAfterRestore(Pair):
    def setUp(self):
        super().setUp()
        self.home(f"key create {SECOND}")
        self.home(f"access add '{RULE}'")
        self.home("region wait")

    def revoke(self, site):
        site(f"key disable {SECOND}")
        site(f"access remove '{RULE}'")

    def rights(self, site):
        return site(f"key get {SECOND}")["state"] == "ACTIVE", RULE in str(site("access list"))

    def switch_over(self):
        self.home("region switch-over twin")
        until(lambda: self.twin.is_home_of(self.home))

    def make_home_the_busier_site(self):
        """Its revisions are then the higher ones."""
        for number in range(40):
            self.home(f"key create own/key-{number}")
        self.home(f"key label {SECOND} a=b")

    @slow
    def test_a_standby_that_is_restored_to_before_a_switchover_and_takes_over(self):
        self.estate.back_up("twin")
        self.switch_over()
        self.revoke(self.twin)
        self.estate.restore("twin")
        self.twin.vote("region take-over")
        self.merge(self.twin, self.home, with_fingerprints=True)
        self.assertEqual(self.rights(self.twin), (False, False))

    @slow
    def test_custodians_never_see_the_difference_of_a_site_that_has_been_restored_since(self):
        self.estate.back_up("home")
        self.estate.stop("twin")
        until(lambda: self.home.attempt(f"key disable {SECOND}").returncode == 0, "the standby's lease ends")
        self.estate.stop("home")
        self.estate.start("twin").vote("region take-over")
        self.estate.start("home")
        earlier = until(self.home.pair_fingerprint)
        until(lambda: earlier in self.twin.pair().get("decision", ""))
        self.assertIn(SECOND, str(self.twin.pair()["differences"]))
        self.estate.restore("home")
        shown = until(lambda: (pair := self.twin.pair()).get("decision") and earlier not in pair["decision"] and pair)
        self.assertEqual(shown["differences"], [])

    def restore_the_standby_into_a_split_that_has_ended(self, with_records):
        self.home(f"key destroy {SECOND} --force")
        self.home("region wait")
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.twin(f"key cancel-destroy {SECOND}")
        self.twin(f"access remove '{RULE}'")
        self.estate.start("home")
        until(self.home.is_fenced, "home hears of the takeover")
        self.estate.back_up("twin")
        self.merge(self.twin, self.home)
        self.twin("region switch-over main")
        until(lambda: self.home.is_home_of(self.twin))
        self.home(f"key destroy {SECOND} --force")
        self.home(f"access add '{RULE}'")
        self.estate.restore("twin", with_records)
        self.merge(self.home, self.twin, with_fingerprints=True)
        self.assertEqual((self.home(f"key get {SECOND}")["state"], self.rights(self.home)[1]), ("DESTROY_SCHEDULED", True))

    @slow
    def test_a_standby_from_a_split_that_has_ended_repeats_no_change(self):
        self.restore_the_standby_into_a_split_that_has_ended(with_records=False)

    @slow
    def test_nor_does_it_with_its_later_records(self):
        self.restore_the_standby_into_a_split_that_has_ended(with_records=True)

    @slow
    def test_a_region_that_has_followed_the_other_site(self):
        self.estate.add_region(lease="2s")
        self.make_home_the_busier_site()
        self.estate.back_up("home")
        self.switch_over()
        self.revoke(self.twin)
        self.estate.stop("twin")
        self.estate.restore("home")
        self.link_region(self.home)
        self.assertEqual(self.rights(self.home), (False, False))

    @slow
    def test_a_region_that_has_missed_a_switchover_takes_no_right_away(self):
        self.estate.add_region(lease="2s")
        self.make_home_the_busier_site()
        self.revoke(self.home)
        self.estate.stop("eu")
        until(lambda: self.home.attempt("region switch-over twin").returncode == 0, "the region's lease ends")
        self.twin(f"key enable {SECOND}")
        self.twin(f"access add '{RULE}'")
        self.twin("region wait")
        self.estate.stop("twin")
        self.home.vote("region take-over")
        self.estate.start("eu")
        self.link_region(self.home)
        self.assertEqual(self.rights(self.home), (True, True))

    @slow
    def test_a_region_that_returns_to_the_heir_of_the_restored_home(self):
        self.estate.add_region(lease="2s")
        self.estate.back_up("home")
        self.estate.stop("twin")
        self.revoke(self.home)
        self.estate.restore("home")
        self.merge(self.home, self.estate.start("twin"), with_fingerprints=True, awaits_others=True)
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.link_region(self.twin)
        self.assertEqual(self.rights(self.twin), (False, False))

    @slow
    def test_a_standby_that_the_restored_home_has_given_up(self):
        self.estate.back_up("home")
        self.revoke(self.home)
        self.estate.stop("twin")
        self.estate.restore("home")
        self.home.vote("region give-up --yes")
        self.merge(self.home, self.estate.start("twin"), with_fingerprints=True)
        self.assertEqual(self.rights(self.home), (False, False))

    @slow
    def test_a_second_restore_keeps_a_data_key_deleted(self):
        self.estate.back_up("home")
        self.estate.restore("home")
        self.home("region wait")
        data_key = self.home(f"datakey generate {SECOND} --register")["data_key_id"]
        self.estate.back_up("home")
        self.merge(self.home, self.twin, with_fingerprints=True)
        self.home(f"datakey delete {data_key} --yes")
        self.estate.restore("home")
        self.merge(self.home, self.twin, with_fingerprints=True)
        self.assertIn("DATA_KEY_NOT_FOUND", self.home.refusal(f"datakey get {data_key}"))

    @slow
    def test_a_keyring_that_was_shared_after_the_backup(self):
        self.home("key create late/first")
        self.home("access add 'allow temp decrypt on late'")
        self.estate.back_up("home")
        self.home.share("late", "twin", "2s")
        until(lambda: "late" in self.twin.leased())
        self.home("key disable late/first")
        self.home("access remove 'allow temp decrypt on late'")
        self.estate.restore("home")
        self.assertIn("Share it again", self.merge(self.home, self.twin, with_fingerprints=True))
        self.assertEqual(self.home("key get late/first")["state"], "DISABLED")
        self.assertNotIn("on late", str(self.home("access list")))

    @slow
    def test_an_undo_lists_the_later_changes_and_makes_none(self):
        self.estate.back_up("home")
        self.home(f"key deactivate {SECOND} --yes")
        self.home(f"access remove '{RULE}'")
        self.estate.restore("home", with_records=True, options=f"--undo {SECOND}")
        lines = self.merge(self.home, self.twin, with_fingerprints=True).splitlines()
        self.assertEqual([("home cannot" in it, RULE in it) for it in lines], [(True, False), (True, True)])
        self.assertEqual(self.rights(self.home), (True, True))

    def test_lost_keys_come_back_as_the_records_have_left_them(self):
        self.estate.back_up("home")
        states = {"disable": "DISABLED", "compromise": "COMPROMISED", "deactivate": "DISABLED", "destroy": "DESTROY_SCHEDULED"}
        for step in states:
            self.home(f"key create pay/{step}")
        self.home("region wait")
        self.estate.stop("twin")
        for step in states:
            self.home(f"key {step} pay/{step}")
        self.estate.restore("home", with_records=True)
        shown = self.merge(self.home, self.estate.start("twin"), with_fingerprints=True)
        for step, state in states.items():
            self.assertIn(f"pay/{step}: only the returning site has it. It comes back {state}", shown)
            self.assertEqual(self.home(f"key get pay/{step}")["state"], state)
