"""A site of a pair returns after a takeover or a restore, with one command for each custodian."""

import unittest

from estates import Estate
from harness import slow, until
from procedures import fence_home, is_whole_again, rotate

FIRST = "pay/first"
PASSING_RULE = "allow temp decrypt on pay"


class Pair(unittest.TestCase):
    def setUp(self):
        self.estate = self.enterContext(Estate())
        self.estate.open(nodes=1)
        # A site with new keys returns only when the leases of its old ones have ended.
        self.estate.add_region(lease="8s", name="twin")
        self.estate["twin"].pair_with(self.estate.home, home=self.estate.home)
        self.home, self.twin = self.estate.home, self.estate["twin"]

    def merge(self, home, returning, with_fingerprints=False, awaits_others=False):
        """Returns the difference."""
        until(lambda: home.pair_fingerprint() and returning.pair_fingerprint(), lambda: f"{home.pair()}, {returning.pair()}")
        shown = home.pair()["differences"]
        prints = [it.pair_fingerprint() if with_fingerprints else "" for it in (home, returning)]
        for site, fingerprint in zip((returning, home), prints, strict=True):
            site.vote(f"region merge {fingerprint}")
        until(lambda: home.is_home_of(returning) and self.estate.opens("home") and self.estate.opens("twin"), "both sites open everything")
        self.assertEqual(bool(home("region status").get("split")), awaits_others)
        return "\n".join(shown)

    def link_region(self, home):
        if "eu" in [it["name"] for it in home("region status")["regions"]]:
            home("region wait")
            home("region remove eu --force")
        until(lambda: not self.estate["eu"].leased(), "the old lease ends")
        home.link("eu", self.estate["eu"])
        home.share("pay", "eu", "2s")
        until(lambda: self.estate.opens("eu"), "the region serves")


class Merge(Pair):
    def test_the_return_takes_one_command_for_each_custodian_and_a_switchover(self):
        fence_home(self.estate)
        self.assertIn(f"{FIRST} version 2: only the returning site has it", self.merge(self.twin, self.home))
        self.assertTrue(is_whole_again(self.estate))
        self.twin("region switch-over main")
        rotate("home")(self.estate)

    @slow
    def test_a_standby_that_is_restored_and_takes_over_fences_home(self):
        self.estate.back_up("twin")
        self.estate.stop("home")
        self.estate.restore("twin")
        self.twin.vote("region take-over")
        self.twin(f"key rotate {FIRST}")
        self.estate.encrypt("twin")
        self.estate.start("home")
        until(self.home.is_fenced, "home hears of the takeover")
        until(self.home.pair_fingerprint)
        self.assertIn("fingerprint", self.home.refusal("region merge --share alice.share --identity alice.identity", "alice"))
        self.merge(self.twin, self.home, with_fingerprints=True)

    @slow
    def test_a_restored_home_gets_what_its_standby_has(self):
        self.home("key create pay/second")
        self.estate.back_up("home")
        self.home(f"key rotate {FIRST}")
        self.home("key disable pay/second")
        self.estate.encrypt("twin")
        self.estate.restore("home")
        self.assertIn("pay/second: ACTIVE at home, DISABLED", self.merge(self.home, self.twin, with_fingerprints=True))
        self.assertEqual(self.home("key get pay/second")["state"], "DISABLED")

    @slow
    def test_a_restored_standby_takes_no_right_away_that_home_has_given_since(self):
        self.home("key create pay/second")
        self.home("key disable pay/second")
        self.estate.back_up("twin")
        self.home("key enable pay/second")
        self.estate.restore("twin")
        self.assertEqual(self.merge(self.home, self.twin, with_fingerprints=True), "")
        self.assertEqual(self.twin("key get pay/second")["state"], "ACTIVE")

    def restore_a_backup_from_before_the_merge(self, with_records):
        self.home("key create pay/second")
        self.home("region wait")
        self.estate.stop("twin")
        self.home("key disable pay/second")
        self.estate.stop("home")
        self.estate.start("twin")
        self.twin.vote("region take-over")
        self.estate.back_up("twin")
        self.estate.start("home")
        self.merge(self.twin, self.home)
        self.estate.restore("twin", with_records=with_records)
        self.merge(self.twin, self.home, with_fingerprints=True)
        self.assertEqual([site("key get pay/second")["state"] for site in (self.home, self.twin)], ["DISABLED"] * 2)

    @slow
    def test_a_new_home_that_has_lost_a_merge_gets_its_revocations_again(self):
        self.restore_a_backup_from_before_the_merge(with_records=False)

    @slow
    def test_a_new_home_that_has_replayed_a_merge_can_merge_again(self):
        self.restore_a_backup_from_before_the_merge(with_records=True)

    def lose_the_end_of_a_right_that_was_given_in_the_split(self, let_return):
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.twin(f"access add '{PASSING_RULE}'")
        self.estate.back_up("twin")
        let_return()
        self.twin(f"access remove '{PASSING_RULE}'")
        self.estate.restore("twin")
        self.assertIn(PASSING_RULE, str(self.twin("access list")))

    @slow
    def test_a_restored_new_home_learns_from_its_standby_that_it_had_taken_a_right_away(self):
        self.lose_the_end_of_a_right_that_was_given_in_the_split(lambda: self.merge(self.twin, self.estate.start("home")))
        self.assertIn(PASSING_RULE, self.merge(self.twin, self.home, with_fingerprints=True))
        self.assertNotIn(PASSING_RULE, str(self.twin("access list")))

    @slow
    def test_a_restored_new_home_learns_from_a_region_that_it_had_taken_a_right_away(self):
        self.estate.add_region(lease="2s")
        self.lose_the_end_of_a_right_that_was_given_in_the_split(lambda: self.link_region(self.twin))
        self.link_region(self.twin)
        self.assertNotIn(PASSING_RULE, str(self.twin("access list")))

    @slow
    def test_a_deactivation_in_a_split_warns_of_the_other_sites_data_keys(self):
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.assertIn(b"During a split", self.twin.attempt(f"key deactivate {FIRST}", check=True).stderr)

    @slow
    def test_a_right_on_a_key_from_the_split_is_no_edit_of_a_removed_rule(self):
        self.home(f"access add '{PASSING_RULE}'")
        self.home("region wait")
        self.estate.stop("twin")
        self.home(f"access remove '{PASSING_RULE}'")
        self.estate.stop("home")
        self.estate.start("twin")
        self.twin.vote("region take-over")
        self.twin(f"access remove '{PASSING_RULE}'")
        self.twin("key create pay/new")
        self.twin(f"access add '{PASSING_RULE}/new'")
        self.merge(self.twin, self.estate.start("home"))
        self.assertIn(f"{PASSING_RULE}/new", str(self.twin("access list")))

    def test_an_old_home_that_is_restored_brings_nothing_outdated_back(self):
        self.home("key create pay/second")
        self.home("key destroy pay/second")
        self.estate.back_up("home")
        self.home("key cancel-destroy pay/second")
        self.home("key enable pay/second")
        self.home("access add 'allow ann user on pay'")
        self.home("region wait")
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.estate.start("home")
        self.estate.restore("home")
        self.assertEqual(self.merge(self.twin, self.home, with_fingerprints=True), "")
        self.assertEqual(self.home("key get pay/second")["state"], "ACTIVE")
