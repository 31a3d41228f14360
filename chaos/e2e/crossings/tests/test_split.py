"""What operators and custodians read in a split, until the merge or until they give the old home up."""

from harness import run, slow, until
from sites import Site
from test_lost_home import KEY, Case, take_authority


def as_custodian(line: str, who: str) -> tuple[str, str]:
    return f"{line} --share {who}.share --identity {who}.identity", who


class Split(Case):
    def split(self) -> Site:
        """Home disables a key that the standby does not hear of, and stops. Returns the standby, which has taken over."""
        home = self.start_home()
        twin = self.region_of(home, "twin", "2s")
        twin.pair_with(home, home)
        twin.cut_off(home)
        home(f"key disable {KEY}")
        self.running["home"].close()
        twin.follow(home)
        twin.vote("region take-over")
        return twin

    @slow
    def test_the_authority_of_a_fenced_home_reports_no_revocation(self):
        self.split()
        home = self.start("home")
        until(home.is_fenced)
        take_authority(home)
        self.assertIn("home may still accept them", home.refusal("authority revoke app --timeout 5s"))

    @slow
    def test_each_step_to_the_merge_says_what_waits(self):
        twin = self.split()
        until(lambda: "has not confirmed the takeover" in twin.findings())
        self.assertIn("no proposal for a merge", twin.refusal(*as_custodian("region merge --timeout 2s", "alice")))
        self.assertIn("region merge", twin.refusal("region switch-over main"))

        home = self.start("home")
        until(home.is_fenced)
        for site in home, twin:
            line = "conclave {} --profile {}".format(*as_custodian("region merge", "alice"))
            said = run(line, folder=site.folder, variables=site.variables).stderr.decode()
            self.assertIn(KEY, said)
            self.assertIn("the merge with site", site.findings())
            site(*as_custodian("region merge", "bob"))
        self.assertTrue(twin.is_home_of(home))
        self.assertIsNone(twin("region status")["split"])
        self.assertEqual(twin(f"key get {KEY}")["state"], "DISABLED")
        # A repetition is harmless.
        home.vote("region merge")

    @slow
    def test_custodians_give_up_a_home_that_does_not_return(self):
        twin = self.split()
        split = twin("region status")["split"]
        self.assertEqual((split["awaited_sites"], split["keyrings"], split["is_confirmed"]), (["main"], ["pay"], False))
        self.assertIn("may have it", twin.refusal("key destroy pay/ann"))
        self.assertIn("did not agree", twin.refusal(*as_custodian("region give-up", "alice")))
        self.assertEqual(twin(*as_custodian("region give-up --yes", "alice"))["approvals_missing"], 1)
        self.assertTrue(twin(*as_custodian("region give-up --yes", "bob"))["done"])
        self.assertNotIn("a split is open", twin.findings())
        self.assertNotIn("may have it", twin.refusal("key get pay/ann"))
        self.assertIn("nothing to give up", twin.refusal(*as_custodian("region give-up --yes", "bob")))
