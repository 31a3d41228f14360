"""A hostile bridge hands in its own wrapping key. Here the clouds lie, and the bridge passes their words on."""

import base64
import gzip

from fakes.google import attestation
from fakes.wire import b64, der, pem, rsa_key
from places import AtAws, AtAzure, AtGoogle
from world import PRINCIPAL, Case, attempt, call, conclave, identity, in_each_cloud
from harness import slow


def changed(it: dict, change) -> dict:
    return {**it, "content": b64(gzip.compress(change(gzip.decompress(base64.b64decode(it["content"])))))}


class Hostile(Case):
    def exports(self) -> set[str]:
        return {it["reason"] or "" for it in self.records("ExportKey")}

    def test_google_gets_material_only_for_an_attested_job_of_the_key_ring(self):
        place = self.target(AtGoogle)
        self.push(place, "k")
        for lie, why in [
            (lambda job, key: None, "missing"),
            (lambda job, key: attestation(job, rsa_key("aws", 4096)), "about another key"),
            (lambda job, key: attestation(job, key, {0: b"\2"}), "about another key"),
            (lambda job, key: attestation(job, key, {0x162: b"\1"}), "can exist outside the HSM"),
            (lambda job, key: attestation(job, key, {0x163: b"\0"}), "can exist outside the HSM"),
            (lambda job, key: attestation(job.replace("acme", "thief"), key), "not about an import job of this key ring"),
            (lambda job, key: attestation(job, key, signer="thief"), "do not vouch"),
            (lambda job, key: attestation(job, key, owner="thief"), "do not vouch"),
            (lambda job, key: changed(attestation(job, key), lambda it: it[:20] + b"\1" + it[21:]), "do not vouch"),
            (lambda job, key: changed(attestation(job, key), lambda it: it + bytes(10**8)), "do not vouch"),
        ]:
            place.ring.attest, place.ring.jobs = lie, {}
            self.assertIn(why, self.round(fails=True))
        self.assertEqual((place.materials("k"), self.exports()), ([], {"DELIVERY_REFUSED"}))
        place.ring.attest, place.ring.jobs = attestation, {}
        self.round()
        self.assertEqual(len(place.materials("k")), 1)

    def test_azure_gets_material_only_for_the_approved_wrapping_key(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        place.vault.kek = rsa_key("thief")
        self.assertIn("the target names another key", self.round(fails=True))
        (self.directory / "kek.pem").write_text(pem(place.vault.kek.public_key()))
        conclave("cloud", "target", "add", place.target, *place.options, "--without-approvals", "--replace")
        self.round()
        self.assertEqual((place.count(), self.exports(), self.differences(place)), (0, {"DELIVERY_REFUSED"}, {"k": ["NOT_APPROVED"]}))
        conclave("cloud", "apply", key)
        self.round()
        self.assertEqual(place.materials("k"), [self.original(key, 1)])

    def test_the_right_of_the_bridge_allows_nothing_else(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        for command in [
            ["key", "export", key, "--to-public-key", self.directory / "kek.pem", "--out", self.directory / "out"],
            ["key", "rotate", key], ["key", "get", key],
            ["cloud", "push", key, "--to", place.target], ["cloud", "retire", key, "--from", place.target],
            ["cloud", "target", "add", place.target, *place.options[:2], "--trust-bridge", "app", "--replace"], ["cloud", "target", "remove", place.target, "--force"],
            ["cloud", "list", "--target", "elsewhere/aws"],
        ]:
            self.assertIn("PERMISSION_DENIED", attempt(*command, "--output", "json", environment=identity(PRINCIPAL)).stderr, command)

    @slow
    def test_a_tag_cannot_stop_the_reports(self):
        place = self.target(AtAzure)
        place.vault.add("evil", bytes(32), tags={"conclave-copy": "\x1b[2J\u202e" * 60})
        for number in range(59 * 200):
            place.add_other(f"evil-{number % 59}")
        self.round()
        self.assertEqual(len(self.listed(place)["evil-0"]["versions"]), 128)

    @in_each_cloud
    def test_material_of_others_does_not_become_ours_by_a_label(self, place):
        [key] = self.push(place, "k")
        self.round()
        place.add_version("k", claims=2)
        conclave("key", "rotate", key)
        # At AWS, the foreign material waits for its rotation, and blocks ours.
        self.round(fails=place.cloud == "aws")
        self.assertIn("FOREIGN_VERSION", self.differences(place)["k"])
        self.assertEqual(place.current("k"), self.original(key, 1 if place.cloud == "aws" else 2))

    def test_only_the_trusted_bridge_gets_material(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        conclave("access", "add", f"allow admin all on {self.keyring}")
        request = {2: key, 3: 1, 4: der(rsa_key("thief")), 8: place.target, 10: self.revision(place)}
        with self.assertRaisesRegex(Exception, "the target trusts another bridge"):
            call("admin", "CryptoService/ExportKey", request)
        call(PRINCIPAL, "CryptoService/ExportKey", request)

    def test_a_forged_report_turns_the_bridge_against_no_other_key(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        self.round()
        place.add_other("conclave-payroll")
        seen = {1: place.key("payroll")["Arn"], 3: 1, 5: self.listed(place)["k"]["tag"]}
        call(PRINCIPAL, "CloudService/ReportCloud", {2: place.target, 3: {1: key, 2: seen}, 7: self.revision(place)})
        conclave("cloud", "retire", key, "--from", place.target, "--delete")
        self.assertIn("lacks the tag", self.round(fails=True))
        self.assertEqual(place.key("payroll")["KeyState"], "Enabled")

    @slow
    def test_a_flood_of_versions_hides_none_of_ours(self):
        place = self.target(AtGoogle)
        [key] = self.push(place, "k")
        self.round()
        for _ in range(130):
            place.ring.add_version("conclave-k", bytes(32), importJob="conclave-version-9-evil", state="DESTROYED")
        conclave("cloud", "retire", key, "--from", place.target, "--delete")
        self.round()
        self.assertEqual((place.key("k")["versions"][0]["state"], self.differences(place)), ("DESTROY_SCHEDULED", {}))

    def test_a_version_that_is_sent_again_must_leave_again(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        self.round()
        tags = place.vault.keys.pop("conclave-k")[0]["tags"]
        self.round()
        conclave("cloud", "push", key, "--to", place.target, "--send-again")
        place.vault.add("conclave-k", bytes(32), tags=tags)
        self.round()
        self.assertEqual((place.current("k"), self.differences(place)), (self.original(key, 1), {"k": ["FOREIGN_VERSION"]}))
