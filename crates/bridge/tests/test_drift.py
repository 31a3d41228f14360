"""Others change copies in the clouds. One round reports all of it, and undoes nothing until somebody says `apply`."""

import re

from fakes.wire import Refused
from places import AtAws, AtAzure, AtGoogle
from world import Case, attempt, clouds, conclave, in_each_cloud


class Drift(Case):
    def check(self, place, drifts: dict, retired: dict[str, list[str]]) -> None:
        """Each drift has what somebody does, the differences after it, and those that are left after `apply`."""
        keys = self.push(place, *drifts, "untouched")
        self.round()
        for key in keys:
            conclave("key", "rotate", key)
        self.round()
        for name, options in retired.items():
            conclave("cloud", "retire", f"{self.keyring}/{name}", "--from", place.target, *options)
        self.round()
        self.assertEqual(self.differences(place), {})
        for name, (change, *_) in drifts.items():
            change(name)

        before = len(clouds().calls)
        self.round()
        self.assertEqual(self.differences(place), {name: it[1] for name, it in drifts.items()})
        self.round()
        self.assertEqual({name for *_, name in clouds().calls[before:] if not re.match("List|Get|Describe", name)}, set())
        self.assertEqual(sorted(it["key"].split("/")[1] for it in self.records("CloudDrift")), sorted(drifts))

        conclave("cloud", "apply", "--all", "--send-again", "--target", place.target)
        self.round()
        self.assertEqual(self.differences(place), {name: it[2] for name, it in drifts.items() if it[2]})
        for name in (name for name, it in drifts.items() if not it[2] and name not in retired):
            self.assertEqual(place.current(name), self.original(f"{self.keyring}/{name}", 2), name)

    def test_drift_at_aws(self):
        it = self.target(AtAws)
        it.add_other("other")
        other = it.aws.record(it.region, "alias/other")["KeyId"]

        def rotate(name: str) -> None:
            it.add_version(name)
            it.call("RotateKeyOnDemand", name)

        self.check(it, {
            "disabled": (it.disable, ["STATE"], []),
            "enabled": (lambda n: it.call("EnableKey", n), ["STATE"], []),
            "deleting": (lambda n: it.call("ScheduleKeyDeletion", n), ["STATE"], []),
            "kept": (lambda n: it.call("CancelKeyDeletion", n), ["STATE"], []),
            "gone": (lambda n: it.aws.end_waiting_period(it.region, it.key(n)["Arn"]), ["STATE"], []),
            "emptied": (lambda n: it.call("DeleteImportedKeyMaterial", n, KeyMaterialId=next(iter(it.key(n)["materials"]))), ["STATE", "VERSION_STATE"], []),
            "nameless": (lambda n: it.call("DeleteAlias", AliasName=f"alias/conclave-{n}"), ["NAME_LOST"], []),
            "moved": (lambda n: it.call("UpdateAlias", AliasName=f"alias/conclave-{n}", TargetKeyId=other), ["NAME_LOST"], []),
            "untagged": (lambda n: it.call("UntagResource", n, TagKeys=["conclave-copy"]), ["TAG_LOST"], ["TAG_LOST"]),
            "rotated": (rotate, ["FOREIGN_VERSION"], ["FOREIGN_VERSION"]),
            "expiring": (lambda n: it.bring(n, it.current(n), ValidTo=4_000_000_000), ["EXPIRES"], ["EXPIRES"]),
        }, {"enabled": [], "kept": ["--delete"]})
        twin = it.call("CreateKey", Origin="EXTERNAL", Tags=it.key("untouched")["Tags"])["KeyMetadata"]["Arn"]
        self.round()
        self.assertEqual(self.differences(it)[twin], ["UNWANTED"])

    def test_drift_at_azure(self):
        it = self.target(AtAzure)
        self.check(it, {
            "disabled": (it.disable, ["STATE"], []),
            "old-disabled": (lambda n: it.versions(n)[0]["attributes"].update(enabled=False), ["VERSION_STATE"], []),
            "old-enabled": (lambda n: it.versions(n)[0]["attributes"].update(enabled=True), ["VERSION_STATE"], []),
            "deleting": (lambda n: it.vault.Delete(None, f"conclave-{n}"), ["STATE"], []),
            "kept": (lambda n: it.vault.Recover(None, f"conclave-{n}"), ["STATE"], []),
            "purged": (lambda n: it.vault.keys.pop(f"conclave-{n}"), ["STATE"], []),
            "rotated": (lambda n: it.vault.add(f"conclave-{n}", bytes(32), tags=it.versions(n)[-1]["tags"]), ["FOREIGN_VERSION"], ["FOREIGN_VERSION"]),
            "imported": (lambda n: it.add_other(f"conclave-{n}"), ["FOREIGN_VERSION", "TAG_LOST"], ["FOREIGN_VERSION", "TAG_LOST"]),
            "expiring": (lambda n: it.versions(n)[-1]["attributes"].update(exp=4_000_000_000), ["EXPIRES"], ["EXPIRES"]),
        }, {"old-enabled": [], "kept": ["--delete"]})

    def test_drift_at_google(self):
        it = self.target(AtGoogle)

        def first(state: str):
            return lambda n: it.key(n)["versions"][0].update(state=state)

        self.check(it, {
            "disabled": (it.disable, ["STATE"], []),
            "old-disabled": (first("DISABLED"), ["VERSION_STATE"], []),
            "old-enabled": (first("ENABLED"), ["VERSION_STATE"], []),
            "old-deleting": (first("DESTROY_SCHEDULED"), ["VERSION_STATE"], []),
            "old-destroyed": (first("DESTROYED"), ["VERSION_STATE"], []),
            "old-kept": (first("DISABLED"), ["VERSION_STATE"], []),
            "set-back": (lambda n: it.key(n).update(primary=it.key(n)["versions"][0]), ["OTHER_CURRENT"], []),
            "rotated": (lambda n: it.key(n).update(primary=it.ring.add_version(f"conclave-{n}", bytes(32))), ["FOREIGN_VERSION", "OTHER_CURRENT"], ["FOREIGN_VERSION"]),
            "rotating": (lambda n: it.key(n).update(nextRotationTime="2100-01-01T00:00:00Z"), ["ROTATES"], ["ROTATES"]),
            "untagged": (lambda n: it.key(n).update(labels={}), ["TAG_LOST"], ["TAG_LOST"]),
        }, {"old-enabled": [], "old-kept": ["--delete"]})

    @in_each_cloud
    def test_a_rotation_does_not_enable_what_somebody_has_disabled(self, place):
        [key] = self.push(place, "k")
        self.round()
        place.disable("k")
        conclave("key", "rotate", key)
        self.assertIn("the copy is not enabled, so it gets no new version", self.round(fails=True))
        self.assertEqual((len(place.materials("k")), self.differences(place)), (1, {"k": ["FAILED", "STATE"]}))
        conclave("cloud", "apply", key)
        self.round()
        self.assertEqual((place.current("k"), self.differences(place)), (self.original(key, 2), {}))
        self.assertIn("nothing was done", attempt("cloud", "apply", key).stderr)

    def test_the_state_of_the_original_changes_no_copy(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        self.round()
        conclave("key", "disable", key)
        self.round()
        self.assertEqual((place.key("k")["KeyState"], self.differences(place)), ("Enabled", {"k": ["ORIGINAL_STATE"]}))

    def test_an_order_ends_although_an_import_fails(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        self.round()

        def hook(request, is_done: bool) -> bool:
            if not is_done and request.name == "ImportKeyMaterial":
                raise Refused(400, "AccessDeniedException", "no")
            return False

        clouds().hook = hook
        conclave("key", "rotate", key)
        conclave("cloud", "push", key, "--to", place.target)
        self.round(fails=True)
        place.disable("k")
        self.round(fails=True)
        self.assertEqual((place.key("k")["KeyState"], self.differences(place)), ("Disabled", {"k": ["FAILED", "STATE"]}))

    def test_dead_keys_do_not_use_up_the_inspections(self):
        place = self.target(AtGoogle)
        for number in range(70):
            place.add_other(f"conclave-dead-{number}")
            place.key(f"dead-{number}")["primary"]["state"] = "DESTROYED"
        [key] = self.push(place, "k")
        conclave("key", "rotate", key)
        self.round()
        place.key("k")["versions"][0]["state"] = "DESTROY_SCHEDULED"
        self.round()
        self.assertEqual(self.differences(place), {"k": ["VERSION_STATE"]})

    def test_no_order_brings_a_compromised_version_back(self):
        place = self.target(AtGoogle)
        [key] = self.push(place, "k")
        conclave("key", "rotate", key)
        self.round()
        conclave("key", "compromise", key, "--version", "1")
        self.assertEqual(self.differences(place), {"k": ["ORIGINAL_STATE"]})
        for command in (["retire", key, "--from"], ["push", key, "--to"]):
            conclave("cloud", *command, place.target)
            self.round()
        self.assertEqual(([it["state"] for it in place.key("k")["versions"]], self.differences(place)), (["DISABLED", "ENABLED"], {}))

    def orders(self, place, key: str, *commands: str) -> None:
        for command, *options in map(str.split, commands):
            conclave("cloud", command, key, "--to" if command == "push" else "--from", place.target, *options)
            self.round()

    def test_a_recovery_leaves_a_compromised_version_disabled(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        conclave("key", "rotate", key)
        self.round()
        conclave("key", "compromise", key, "--version", "1")
        self.orders(place, key, "retire --delete", "push")
        self.assertEqual(([it["attributes"]["enabled"] for it in place.versions("k")], self.differences(place)), ([False, True], {}))

    @in_each_cloud
    def test_a_copy_goes_on_after_its_newest_version_is_compromised(self, place):
        for name, retirement in [("disabled", "retire"), ("purged", "retire --delete")]:
            [key] = self.push(place, name)
            self.round()
            sealed = place.encrypt(name, b"old")
            self.orders(place, key, retirement)
            if name == "purged":
                place.end_waiting_period(name)
                self.round()
            conclave("key", "rotate", key)
            conclave("key", "compromise", key, "--version", "1")
            self.orders(place, key, "push")
            self.assertEqual(place.current(name), self.original(key, 2))
            # AWS has one state for all versions.
            if (place.cloud, name) == ("aws", "disabled"):
                continue
            self.assertNotIn(name, self.differences(place))
            self.assertRaises((Refused, StopIteration), place.decrypt, name, sealed)

    def test_an_order_ends_although_the_alias_fails(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        self.round()
        record = place.key("k")
        place.call("DeleteAlias", AliasName="alias/conclave-k")

        def hook(request, is_done: bool) -> bool:
            if not is_done and request.name == "CreateAlias":
                raise Refused(400, "AccessDeniedException", "no")
            return False

        clouds().hook = hook
        conclave("cloud", "push", key, "--to", place.target)
        self.round(fails=True)
        place.call("DisableKey", KeyId=record["Arn"])
        self.round()
        self.assertEqual((record["KeyState"], self.differences(place)), ("Disabled", {"k": ["STATE", "NAME_LOST"]}))

    def test_azure_misses_no_version_that_it_never_got(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        self.round()
        for command in ("rotate", "rotate", "disable --version 2"):
            conclave("key", *command.split(), key)
        self.round()
        for command in ("enable --version 2", "rotate"):
            conclave("key", *command.split(), key)
        self.orders(place, key, "push --send-again")
        self.assertEqual((place.materials("k"), self.differences(place)), ([self.original(key, it) for it in (1, 3, 4)], {}))

    def test_a_push_recovers_no_key_that_only_has_the_name_of_a_copy(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        self.round()
        place.vault.keys.pop("conclave-k")
        self.round()
        place.add_other("conclave-k")
        place.vault.Delete(None, "conclave-k")
        conclave("cloud", "push", key, "--to", place.target, "--send-again")
        self.round(fails=True)
        self.assertIn("conclave-k", place.vault.deleted)

    def test_an_order_for_one_version_recovers_no_deleted_key(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        conclave("key", "rotate", key)
        self.round()
        conclave("cloud", "retire", key, "--from", place.target, "--version", "1")
        place.vault.Delete(None, "conclave-k")
        self.round(fails=True)
        self.assertIn("conclave-k", place.vault.deleted)

    def test_a_copy_with_a_foreign_version_can_be_deleted(self):
        place = self.target(AtAzure)
        [key] = self.push(place, "k")
        self.round()
        place.add_other("conclave-k")
        conclave("cloud", "retire", key, "--from", place.target, "--delete")
        self.round()
        self.assertEqual((list(place.vault.deleted), self.differences(place)), (["conclave-k"], {}))
