"""Home's evidence covers a region whose custodians have replaced its audit key."""

import test_lost_home
from harness import until
from sites import Site

PACK = "evidence --framework soc2 --from 2020-01-01 --to 2099-12-31"


def replace_secrets(site: Site) -> None:
    site("custody rotate-root --replace-secrets --custodian alice,bob")
    for who in "alice", "bob":
        site(f"custody keygen --out {who}.new-identity", who)
        site(f"custody join --identity {who}.new-identity", who)
    site.vote(f"custody approve {site('custody status')['nodes'][0]['handover']['digest']}")
    for who in "alice", "bob":
        site(f"custody accept --identity {who}.new-identity --out {who}.new-share", who)
        for kind in "share", "identity":
            (site.folder / f"{who}.new-{kind}").replace(site.folder / f"{who}.{kind}")
    site.vote("custody unseal")


class NewAuditKey(test_lost_home.Case):
    def test_the_pack_of_a_region_agrees_with_homes_roots_under_both_keys(self):
        home = self.start_home()
        (home.folder / "home.succession").write_text(home("audit succession")["succession"])
        region = self.region_of(home, "eu", "5s")
        ciphertext = self.encrypt(region, home)
        until(lambda: home("region status")["regions"][0]["audit_records"])

        replace_secrets(region)
        until(lambda: home.attempt("region remove eu --force").returncode == 0)
        home.link("eu", region)
        home.share("pay", "eu", "5s")
        until(lambda: self.opens(ciphertext, region, home))
        size = region("audit root")["size"]
        until(lambda: home("region status")["regions"][0]["audit_records"] >= size)

        home(f"{PACK} --out home.tar")
        region(f"{PACK} --out eu.tar")
        verified = home(f"evidence verify home.tar --verifier-key home.succession --region {region.folder}/eu.tar")
        self.assertEqual([(it["name"], it["verified"]) for it in verified["regions"]], [("eu", True)])
        self.assertGreaterEqual(verified["regions"][0]["verified_records"], size)
