"""An operator who follows docs/operate/a-lost-home.md loses no key, and home's ways to stop a caller reach its regions."""

import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path

from estates import Estate
from harness import dev_cluster, run, slow, until
from programs import restore
from sites import Site

KEY = "pay/first"


def hand_back(region: Site, home: Site) -> None:
    region.vote(f"region hand-back {home('region status')['regions'][0]['hand_back_fingerprint']}")


def take_authority(home: Site) -> None:
    (home.folder / "passphrase").write_text("correct horse battery")
    (home.folder / "passphrase").chmod(0o600)
    home.variables |= {"HOME": str(home.folder), "CONCLAVE_PASSPHRASE_FILE": "passphrase"}
    home("authority import --key ca.key --certificate app.pem --certificate admin.pem")
    config = home.folder / "node1.toml"
    config.write_text(config.read_text().replace("[tls]", "[tls]\nmanaged = true"))
    home("cluster reload")
    home("authority admit")


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.running = {}

    def start(self, name: str) -> Site:
        (self.folder / name).mkdir(exist_ok=True)
        self.running[name] = self.enterContext(ExitStack())
        return Site.of(self.running[name].enter_context(dev_cluster(self.folder / name)))

    def start_home(self) -> Site:
        home = self.start("home")
        home(f"key create {KEY}")
        home("access add 'allow app user on pay'")
        return home

    def region_of(self, home: Site, name: str, lease: str) -> Site:
        region = self.start(name)
        home.link(name, region)
        home.share("pay", name, lease)
        until(lambda: region.leased() == {"pay"})
        return region

    def use(self, line: str, site: Site, home: Site, stdin: bytes):
        """With the certificate that `app` has from home."""
        caller = f"--endpoint {site.addresses['api']} --ca {site.ca} --cert app.pem --cert-key app.key --timeout 5s"
        return run(f"conclave {line} {caller}", folder=home.folder, variables={"CONCLAVE_REGION": site.id}, stdin=stdin, check=False)

    def encrypt(self, site: Site, home: Site) -> bytes:
        return until(lambda: self.use(f"encrypt {KEY}", site, home, b"canary").stdout)

    def opens(self, ciphertext: bytes, site: Site, home: Site) -> bool:
        return self.use("decrypt", site, home, ciphertext).stdout == b"canary"


class LostHome(Case):
    def test_the_heir_gets_a_version_that_only_the_other_region_has(self):
        home = self.start_home()
        heir, other = (self.region_of(home, it, "2s") for it in ("heir", "other"))
        heir.cut_off(home)
        home(f"key rotate {KEY}")
        until(lambda: home(f"key get {KEY}")["primary_version"] == 2)
        home("region wait")
        ciphertext = self.encrypt(other, home)
        self.running["home"].close()
        until(lambda: not heir.leased() and not other.leased())
        self.assertEqual([it.status()["keyrings"][0]["key_versions"] for it in (heir, other)], [1, 2])
        heir.vote("region take-over")
        self.assertIn("last copy", other.refusal(f"region leave {home.id}"))

        heir(f"region leave {home.id}")
        heir.link("other", other)
        until(lambda: "region hand-back" in (other.status()["problem"] or ""))
        self.assertIn("keeps keys", other.findings())
        hand_back(other, heir)
        self.assertEqual(heir.attempt("decrypt", stdin=ciphertext).stdout, b"canary")
        heir.share("pay", "other", "1m")
        until(lambda: self.opens(ciphertext, other, heir))

    def test_a_restored_home_gets_a_version_that_its_backup_lacks(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "15s")
        home("backup take --out ../backup")
        key = home("audit root")["verifier_key"]
        home(f"key rotate {KEY}")
        ciphertext = self.encrypt(region, home)
        self.running["home"].close()
        restore(self.folder / "home", f"--file backup --verifier-key {key} --accept-loss")
        self.enterContext(dev_cluster(self.folder / "home"))
        until(lambda: home.attempt("region remove eu --force").returncode == 0)
        home.link("eu", region)
        until(lambda: "region hand-back" in (region.status()["problem"] or ""))
        self.assertIn("may lack", home.findings())
        hand_back(region, home)
        self.assertEqual(home.attempt("decrypt", stdin=ciphertext).stdout, b"canary")
        home.share("pay", "eu", "1m")
        until(lambda: self.opens(ciphertext, region, home))

    def test_a_restored_home_repeats_no_number_that_its_region_has(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "5s")
        home("backup take --out ../backup")
        key = home("audit root")["verifier_key"]
        home(f"key rotate {KEY}")
        lost = self.encrypt(region, home)
        self.running["home"].close()
        restore(self.folder / "home", f"--file backup --verifier-key {key} --accept-loss")
        self.enterContext(dev_cluster(self.folder / "home"))
        until(lambda: home.attempt("region remove eu --force").returncode == 0)
        number = home(f"key rotate {KEY}")["primary_version"]
        self.assertTrue(number > 160_000 and number % 80_000 == 1, number)
        newer = self.encrypt(home, home)
        home.link("eu", region)
        until(lambda: "region hand-back" in (region.status()["problem"] or ""))
        hand_back(region, home)
        self.assertEqual([it["number"] for it in home(f"key get {KEY}")["versions"]], [1, 2, number])
        home.share("pay", "eu", "1m")
        until(lambda: self.opens(lost, region, home) and self.opens(newer, region, home))

    def test_the_compromise_of_a_lost_version_spares_other_material_with_its_number(self):
        """Only a backup from before the keyring was shared makes a restored home repeat a number."""
        home = self.start_home()
        home("backup take --out ../backup")
        region = self.region_of(home, "eu", "5s")
        key = home("audit root")["verifier_key"]
        for line in f"rotate {KEY}", f"rotate {KEY}", f"compromise {KEY} --version 2", f"disable {KEY} --version 1":
            home(f"key {line}")
        self.running["home"].close()
        restore(self.folder / "home", f"--file backup --verifier-key {key} --accept-loss")
        self.enterContext(dev_cluster(self.folder / "home"))
        until(lambda: home.attempt(f"key rotate {KEY}").returncode == 0)
        home.link("eu", region)
        until(lambda: "other material" in (region.status()["problem"] or ""))
        self.assertEqual([it["state"] for it in home(f"key get {KEY}")["versions"]], ["DISABLED", "ACTIVE"])

    def test_custodians_see_what_they_erase(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "1s")
        self.running["home"].close()
        line = f"region leave {home.id} --erase --share alice.share --identity alice.identity"
        unasked = region.refusal(line, "alice")
        self.assertTrue("pay" in unasked and "--yes" in unasked, unasked)
        region.vote(f"region leave {home.id} --erase --yes")
        self.assertIsNone(region.status())


class LostRevocations(unittest.TestCase):
    """Only the region has home's last revocations. The first backup does not know the region."""

    RULE = "allow temp decrypt on pay"

    def setUp(self):
        self.estate = self.enterContext(Estate())
        self.estate.open(nodes=1)
        self.home = self.estate.home
        self.home("key create pay/second")
        self.home(f"access add '{self.RULE}'")
        self.estate.back_up("home")

    def rules(self) -> set[str]:
        return {rule["text"] for rule in self.home("access list")["rules"]}

    def revoke(self) -> None:
        self.estate.add_region(lease="2s")
        self.home("key disable pay/second")
        self.home(f"access remove '{self.RULE}'")
        self.estate.restore("home")

    def assert_is_disabled_again(self) -> None:
        self.estate.add_region(lease="2s")
        self.assertEqual(self.home("key get pay/second")["state"], "DISABLED")

    def assert_revocations_come_back(self) -> None:
        later = ["allow later audit on *", "allow later decrypt on pay"]
        for rule in later:
            self.home(f"access add '{rule}'")
        self.assert_is_disabled_again()
        self.assertNotIn(self.RULE, str(self.home("access list")))
        for rule in later:
            self.assertIn(rule, str(self.home("access list")))
        self.assertFalse(self.home("region status").get("split"))

    @slow
    def test_one_restore(self):
        self.revoke()
        self.assert_revocations_come_back()

    def test_a_second_restore_from_a_backup_of_the_first(self):
        self.revoke()
        self.estate.back_up("home")
        self.estate.restore("home")
        self.assert_revocations_come_back()

    @slow
    def test_a_second_restore_from_the_records_of_the_first(self):
        self.revoke()
        self.home("key disable pay/first")
        self.home("key enable pay/first")
        self.estate.restore("home", with_records=True)
        self.assert_revocations_come_back()

    @slow
    def test_a_second_restore_from_the_same_backup(self):
        self.estate.restore("home")
        self.revoke()
        self.assert_revocations_come_back()

    @slow
    def test_a_second_restore_that_knows_another_region(self):
        self.revoke()
        self.estate.add_region(lease="2s", name="us")
        self.estate.back_up("home")
        self.estate.restore("home")
        until(lambda: self.home.attempt("region remove us --force").returncode == 0)
        self.estate.add_region(lease="2s", name="us")
        self.assert_is_disabled_again()
        self.assertNotIn(self.RULE, str(self.home("access list")))

    @slow
    def test_a_right_that_the_restored_home_has_given_back_stays(self):
        denial = "deny temp decrypt on pay"
        self.home("key disable pay/second")
        self.home(f"access add '{denial}'")
        self.estate.back_up("home")
        self.estate.add_region(lease="2s")
        self.estate.restore("home")
        self.home("key enable pay/second")
        self.home(f"access remove '{denial}'")
        self.estate.add_region(lease="2s")
        self.assertEqual(self.home("key get pay/second")["state"], "ACTIVE")
        self.assertNotIn(denial, str(self.home("access list")))

    @slow
    def test_a_rule_from_between_two_restores_stays_although_home_waits_for_the_region(self):
        rule = "allow between decrypt on pay"
        self.estate.add_region(lease="2s")
        self.estate.back_up("home")
        self.home("key disable pay/second")
        self.estate.restore("home")
        self.home("region wait")
        self.home(f"access add '{rule}'")
        self.estate.back_up("home")
        self.estate.restore("home")
        until(lambda: self.home.attempt("region remove eu --force").returncode == 0)
        self.assert_is_disabled_again()
        self.assertIn(rule, str(self.home("access list")))

    def take_over(self) -> Site:
        self.estate.add_region(lease="2s", name="heir")
        self.estate.stop("home")
        heir = self.estate["heir"]
        until(lambda: not heir.leased())
        heir.vote("region take-over")
        return heir

    def leave_copy(self, name: str, *keyrings: str) -> None:
        """This site gives the region a copy, and is lost."""
        site, region = self.estate[name], self.estate["eu"]
        site.link("eu", region)
        for keyring in keyrings:
            site.share(keyring, "eu", "2s")
        until(lambda: region.leased() == set(keyrings))
        self.estate.stop(name)
        until(lambda: not region.leased())

    def restore(self) -> None:
        self.estate.start("home")
        self.estate.restore("home")

    @slow
    def test_a_copy_from_a_region_that_has_taken_over_since(self):
        self.estate.add_region(lease="2s")
        heir, region = self.take_over(), self.estate["eu"]
        heir("key disable pay/second")
        heir(f"access remove '{self.RULE}'")
        until(lambda: not region.leased())
        heir.link("eu", region)
        heir.share("pay", "eu", "2s")
        until(lambda: self.estate.opens("eu"))
        self.estate.stop("heir")
        until(lambda: not region.leased())
        self.restore()
        self.assert_revocations_come_back()

    @slow
    def test_an_heirs_copy_undoes_nothing_from_between_two_restores(self):
        heir = self.take_over()
        heir("key disable pay/second")
        heir(f"access remove '{self.RULE}'")
        self.leave_copy("heir", "pay")
        self.restore()
        self.home("key destroy pay/first --force")
        self.home("access add 'allow between decrypt on pay'")
        self.estate.back_up("home")
        self.estate.restore("home")
        before = self.rules()
        self.home.link("eu", self.estate["eu"])
        until(lambda: self.home("key get pay/second")["state"] == "DISABLED")
        self.assertEqual(self.rules(), before - {self.RULE})
        self.assertEqual(self.home("key get pay/first")["state"], "DESTROY_SCHEDULED")

    @slow
    def test_a_keyring_that_was_never_shared_brings_only_its_own_denials(self):
        self.home("access add 'allow clerk user on hr'")
        self.estate.back_up("home")
        heir = self.take_over()
        heir("key create hr/first")
        for denial in "deny temp decrypt on hr", "deny * encrypt on *":
            heir(f"access add '{denial}'")
        self.leave_copy("heir", "hr")
        self.restore()
        before, region = self.rules(), self.estate["eu"]
        self.home.link("eu", region)
        until(lambda: "hand-back" in region.status()["problem"])
        hand_back(region, self.home)
        self.assertEqual(self.rules(), before | {"deny temp decrypt on hr"})

    @slow
    def test_an_heir_that_is_restored_into_its_takeover_loses_the_rights_that_a_later_home_has_taken_away(self):
        self.estate.add_standby()
        twin, rule = self.estate["twin"], "allow late decrypt on pay"
        self.estate.stop("home")
        twin.vote("region take-over")
        twin(f"access add '{rule}'")
        self.estate.back_up("twin")
        self.estate.start("home")
        until(lambda: twin.pair_fingerprint() and self.home.pair_fingerprint())
        for site in self.home, twin:
            site.vote("region merge")
        until(lambda: twin.attempt("region switch-over main").returncode == 0)
        until(lambda: self.home.is_home_of(twin))
        self.home(f"access remove '{rule}'")
        self.home("key disable pay/second")
        self.leave_copy("home", "pay")
        self.estate.restore("twin")
        self.assertIn(rule, str(twin("access list")))
        twin.link("eu", self.estate["eu"])
        until(lambda: twin("key get pay/second")["state"] == "DISABLED")
        self.assertNotIn(rule, str(twin("access list")))

    @slow
    def test_a_label_that_the_restored_home_has_changed_stays(self):
        self.revoke()
        self.home("key label pay/second owner=new")
        self.assert_is_disabled_again()
        self.assertEqual(self.home("key get pay/second")["labels"], {"owner": "new"})

    @slow
    def test_an_outdated_copy_from_after_the_restore_takes_no_right_away(self):
        self.estate.restore("home")
        self.estate.add_region(lease="2s")
        self.home("key disable pay/second")
        self.estate["eu"].cut_off(self.home)
        self.home("region remove eu")
        until(lambda: self.home.attempt("region remove eu --force").returncode == 0)
        self.home("key enable pay/second")
        self.estate.add_region(lease="2s")
        self.assertEqual(self.home("key get pay/second")["state"], "ACTIVE")

    @slow
    def test_custodians_see_which_state_a_conflict_keeps_from_home_and_their_takeover_fences_it(self):
        self.estate.add_region(lease="2s")
        for line in "rotate pay/first", "rotate pay/second", "rotate pay/second", "disable pay/second --version 2":
            self.home(f"key {line}")
        self.estate.encrypt("home")
        until(lambda: self.estate.opens("eu"))
        self.estate.restore("home")
        until(lambda: self.home.attempt("key rotate pay/second").returncode == 0)
        region = self.estate["eu"]
        self.home.link("eu", region)
        until(lambda: "pay/second version 2: home has other material" in str(region.status()))
        region.vote("region take-over")
        until(self.home.is_fenced)
        self.assertEqual(self.estate.opened("home"), set())
        self.assertTrue(self.estate.opens("eu"))


class Stopping(Case):
    def test_a_sealed_home_stops_its_region(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "1h")
        ciphertext = self.encrypt(region, home)
        self.assertIn(b"region eu stops", home.attempt("custody seal --all --reason incident", check=True).stderr)
        until(lambda: not self.opens(ciphertext, region, home))

    def test_a_region_publishes_the_keys_that_home_publishes(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "1h")
        for name in "tokens", "internal":
            home(f"key create pay/{name} --algorithm ecdsa-p256")
        home("access add 'allow jwks read on pay/tokens'")
        region.attempt("access add 'allow jwks read on pay'")
        published = home.get("jwks/pay").json()
        self.assertEqual((len(published["keys"]), region.get("jwks/pay").json()), (1, published))

    @slow
    def test_the_authority_reports_no_revocation_that_a_region_may_lack(self):
        home = self.start_home()
        region = self.region_of(home, "eu", "1h")
        take_authority(home)
        ciphertext = self.encrypt(region, home)
        region.cut_off(home)
        for _ in range(2):
            self.assertIn("REGIONS_PENDING", home.refusal("authority revoke app --timeout 5s"))
        region.follow(home)
        home("authority revoke app")
        self.assertFalse(self.opens(ciphertext, region, home))
        region.cut_off(home)
        self.assertIn("may still trust", home.refusal("authority revoke --node 1 --timeout 5s"))
