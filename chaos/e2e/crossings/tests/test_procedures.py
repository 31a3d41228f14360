"""Runs each procedure in each situation, with clusters of its own. The two invariants are those of `test_crossings.py`."""

import itertools
import os
import re
import unittest

from estates import Estate
from harness import Failed, slow, until
from procedures import PAIRS, PROCEDURES, TO_HOME, TO_TWIN, Procedure, Row, rotate

CHOSEN = [it for it in PROCEDURES if any(re.search(os.environ.get("ROWS", ""), row.name) for row in it.rows)]


@slow
class Procedures(unittest.TestCase):
    def each(self, procedures, situation) -> None:
        for procedure in procedures:
            with self.subTest(procedure.name), Estate() as self.estate:
                self.estate.open(procedure.nodes)
                for step in procedure.before:
                    step(self.estate)
                situation(procedure)

    def follow(self, procedure: Procedure, cross) -> None:
        """`cross` runs a row."""
        for step in procedure.steps:
            opened = self.opened()
            if isinstance(step, Row):
                opened = {site: old for site, old in opened.items() if site not in step.ends.split()}
                cross(step)
            else:
                step(self.estate)
            self.check_opens(opened, step)

    def opened(self) -> dict:
        # A restored home ends the leases of its regions.
        return {it: self.estate.opened(it) for it in (["home"] if "home" in self.estate.restored else self.estate.running)}

    def check_opens(self, opened: dict, step) -> None:
        # A cluster may be electing its leader.
        until(lambda: all(old <= self.estate.opened(it) for it, old in opened.items()), f"old data opens after {step}")

    def check_effect(self, row: Row) -> None:
        self.assertTrue(row.holds(self.estate), f"the effect of `{row.name}` is not whole. It said: {self.estate.said}")

    def attempt(self, row: Row, **how) -> bool:
        if is_done := self.estate.act(row, **how):
            self.check_effect(row)
        return is_done

    def succeed(self, row: Row) -> None:
        self.assertTrue(self.attempt(row), self.estate.said)

    def repeat(self, row: Row) -> None:
        """The command may refuse, if an earlier attempt has done the work."""
        self.estate.act(row)
        self.check_effect(row)

    def test_repeated_after_a_lost_answer_and_after_its_name_was_used_again(self):
        def cross(row: Row) -> None:
            self.succeed(row)
            self.repeat(row)

        def situation(procedure: Procedure) -> None:
            self.follow(procedure, cross)
            if procedure.reuse:
                describe = procedure.reuse(self.estate)
                before, opened = describe(), self.opened()
                for row in (it for it in procedure.rows if it.by_id):
                    self.estate.act(row)
                    self.assertEqual(describe(), before, row.name)
                    self.check_opens(opened, row)

        self.each(CHOSEN, situation)

    def test_while_a_region_is_silent(self):
        def cross(row: Row) -> None:
            if not row.waits:
                self.succeed(row)
            elif not any(self.attempt(row, timeout="2s") for _ in range(2)):
                self.estate["eu"].follow(self.estate.home)
                self.estate.home("region wait")
                until(lambda: self.attempt(row) or row.holds(self.estate), lambda: str(self.estate.said))

        def situation(procedure: Procedure) -> None:
            if "eu" not in self.estate.sites:
                self.estate.add_region()
            self.estate["eu"].cut_off(self.estate.home)
            self.follow(procedure, cross)

        self.each((it for it in CHOSEN if it.has_home), situation)

    def test_in_a_pair_which_then_switches_over_and_back(self):
        def switch(row: Row) -> None:
            """Home refuses until a region has reported that it has erased what it has lost."""
            until(lambda: self.estate.act(row) or "has not erased" not in str(self.estate.said), lambda: str(self.estate.said), pause_s=0.5)
            self.assertNotIsInstance(self.estate.said, Failed)
            self.check_effect(row)

        def situation(procedure: Procedure) -> None:
            self.estate.add_standby()
            self.follow(procedure, self.succeed)
            self.follow(Procedure("switch", [TO_TWIN, rotate("twin")]), switch)
            if procedure.name == "leave":
                # Home has not removed this region, and takes it for silent.
                self.assertFalse(self.estate.act(TO_HOME))
                self.assertIn("region eu has not caught up", str(self.estate.said))
            else:
                self.follow(Procedure("switch back", [TO_HOME, rotate("home")]), switch)

        self.each((it for it in CHOSEN if it.has_home and it not in PAIRS), situation)

    def test_interrupted_after_each_piece_that_the_client_sends(self):
        def cross(row: Row) -> None:
            for pieces in itertools.count(2):
                if self.attempt(row, pieces=pieces):
                    return
                if not self.estate.was_cut:
                    self.check_effect(row)
                    return

        self.each(CHOSEN, lambda it: self.follow(it, cross))

    def test_repeated_after_a_restore_that_lost_it(self):
        def situation(procedure: Procedure) -> None:
            opened = {it: old for it, old in self.opened().items() if it == "home"}
            self.estate.back_up(procedure.restores)
            self.follow(procedure, self.succeed)
            self.estate.restore(procedure.restores)
            procedure.recover(self.estate)
            self.check_opens(opened, "the restore")
            self.follow(procedure, lambda row: self.attempt(row, timeout="5s") if row.waits else self.succeed(row))

        self.each((it for it in CHOSEN if it.restores), situation)
