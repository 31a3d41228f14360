"""A pair of sites meets other regions, restores, and a site that is down. The tables of rows and procedures have the other crossings."""

import unittest

from estates import Estate
from harness import slow, until
from procedures import fence_home, is_whole_again, rotate


class Pair(unittest.TestCase):
    def setUp(self):
        self.estate = self.enterContext(Estate())
        self.estate.open(nodes=1)
        self.estate.add_standby()
        self.home, self.twin = self.estate.home, self.estate["twin"]

    def go_back(self):
        self.twin.pair_with(self.home, home=self.twin)
        until(lambda: is_whole_again(self.estate), "both sites open everything")
        self.twin("region switch-over main")
        self.assertTrue(self.home.is_home_of(self.twin))
        rotate("home")(self.estate)

    def test_after_a_switchover_the_old_home_can_be_switched_off(self):
        self.estate.add_region()
        self.home("region switch-over twin")
        self.estate.stop("home")
        self.twin("key create pay/second")
        until(lambda: self.estate["eu"].vault(self.estate.token, "pay/encrypt/second", plaintext="eA=="), "the region follows the new home")
        self.assertTrue(self.estate.opens("twin") and self.estate.opens("eu"))

    def test_a_command_at_the_wrong_site_names_the_role_of_this_site(self):
        self.assertIn("this site is the standby", self.twin.refusal("region switch-over twin"))
        self.assertIn("home already", self.home.refusal("region take-over --share alice.share --identity alice.identity", "alice"))
        self.assertTrue(self.home.is_home_of(self.twin))

    @slow
    def test_a_revocation_at_the_new_home_holds_in_the_old_home_and_in_the_other_region(self):
        self.estate.add_region()
        self.home("region switch-over twin")
        self.twin("access remove 'allow app user on pay'")
        self.assertEqual([self.estate.opened(it) for it in ("home", "twin", "eu")], [set()] * 3)

    @slow
    def test_a_switchover_is_refused_while_a_revocation_waits_for_a_silent_region(self):
        self.estate.add_region()
        self.estate["eu"].cut_off(self.home)
        self.home.refusal("key disable pay/first --timeout 1s")
        self.assertRegex(self.home.refusal("region switch-over twin"), r"\beu\b")
        until(lambda: self.home.is_home_of(self.twin), "home stays home")

    @slow
    def test_a_switchover_to_a_standby_that_is_down_changes_nothing(self):
        self.estate.stop("twin")
        self.home.refusal("region switch-over twin")
        self.home("key create pay/second")
        self.estate.start("twin")
        until(lambda: self.estate.opens("twin"), "the standby serves")
        self.assertTrue(self.home.is_home_of(self.twin))

    @slow
    def test_the_fence_outlasts_a_restart_without_the_new_home(self):
        fence_home(self.estate)
        self.estate.stop("twin")
        self.estate.restart()
        self.assertEqual(self.estate.opened("home"), set())
        self.home.refusal("key disable pay/first")

    @slow
    def test_an_old_home_that_is_restored_from_before_the_takeover_is_fenced_too(self):
        self.estate.back_up("home")
        self.estate.stop("home")
        self.twin.vote("region take-over")
        self.twin("key rotate pay/first")
        self.estate.encrypt("twin")
        self.estate.start("home")
        self.estate.restore("home")
        until(self.home.is_fenced, "the restored home hears of the takeover")
        self.assertEqual(self.estate.opened("home"), set())
        self.go_back()

    @slow
    def test_a_home_that_is_restored_from_before_a_switchover_is_no_second_home(self):
        self.estate.back_up("home")
        self.home("region switch-over twin")
        self.estate.restore("home")
        until(lambda: not self.home.pair().get("is_home") or self.home.is_fenced(), "the restored site hears of the new home")
        self.assertTrue(self.estate.opens("twin"))

    @slow
    def test_an_old_home_that_has_moved_is_fenced_at_its_new_address(self):
        self.twin.cut_off(self.home)
        self.twin.vote("region take-over")
        self.twin.follow(self.home)
        until(self.home.is_fenced, "home hears of the takeover")
        self.go_back()
