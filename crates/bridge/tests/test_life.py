"""The inventory, and the whole life of a key in each cloud."""

import hashlib
import os
import re
import threading

from cryptography.hazmat.primitives import serialization

from fakes import aws
from fakes.wire import Refused, der, rsa_key
from places import PLACES, AtAws, AtAzure, AtGoogle
from world import FAST, PATIENCE_S, Case, attempt, clouds, conclave, identity, in_each_cloud, run
from harness import slow


class Life(Case):
    @slow
    def test_the_inventory_only_reads(self):
        places = [kind(clouds(), self.keyring, self.directory) for kind in PLACES]
        for it in places:
            it.target = f"{self.keyring}/{it.cloud}"
            conclave("cloud", "target", "add", it.target, *it.options[:2])
            for number in range(1_030):
                it.add_other(f"old-{number}")
        self.assertIn("no bridge has listed", attempt("cloud", "diff", "--target", places[0].target).stderr)
        self.assertEqual(attempt("cloud", "diff", "--target", places[0].target).returncode, 1)
        before = len(clouds().calls)
        self.round()
        self.assertEqual({name for *_, name in clouds().calls[before:] if not re.match("List|Get|Describe", name)}, set())
        for it in places:
            keys = self.listed(it)
            self.assertEqual({(keys[f"old-{n}"]["state"], keys[f"old-{n}"]["key"]) for n in range(1_030)}, {("enabled", None)})
            self.assertIn(f"? old-7 at {it.target}: has no original here, and is enabled", conclave("cloud", "diff", "--target", it.target))
            self.assertIn("only for the inventory", attempt("cloud", "push", self.create(it.cloud + "-key"), "--to", it.target).stderr)
        del places[2].ring.keys["old-7"]
        self.round()
        self.assertEqual(len(self.listed(places[2])), 1_029)
        self.assertEqual(sum(bool(it["inspected_at"]) for it in self.listed(places[2]).values()), 120, "each round inspects other keys")

    @in_each_cloud
    def test_the_whole_life(self, place):
        [key], sealed = self.push(place, "orders"), []
        for version in range(1, 5):
            if version > 1:
                conclave("key", "rotate", key)
            self.assertEqual(self.differences(place), {"orders": ["WAITING"]})
            self.round()
            self.assertEqual(place.current("orders"), self.original(key, version))
            sealed.append(place.encrypt("orders", b"order %d" % version))
        self.round()
        self.assertEqual((place.count(), self.differences(place)), (1, {}))
        self.assertEqual([place.decrypt("orders", it) for it in sealed], [b"order %d" % it for it in range(1, 5)])
        seen = self.listed(place)["orders"]
        self.assertEqual([(it["version"], it["wanted"], it["state"]) for it in seen["versions"]], [(it, "enabled", "enabled") for it in range(1, 5)])
        self.assertEqual(seen["used_at"] is not None, place.cloud == "aws")
        self.check_the_log(place, seen)

        for options, state in [([], "disabled"), (["--delete"], "deleting")]:
            conclave("cloud", "retire", key, "--from", place.target, *options)
            self.round()
            self.assertEqual((self.listed(place)["orders"]["state"], self.differences(place)), (state, {}))
            for it in sealed:
                self.assertRaises(Refused, place.decrypt, "orders", it)
            conclave("cloud", "push", key, "--to", place.target)
            self.round()
            self.assertEqual(place.decrypt("orders", sealed[0]), b"order 1")
        self.assertIn("still has a copy", attempt("cloud", "target", "remove", place.target).stderr)
        conclave("cloud", "retire", key, "--from", place.target, "--delete")
        self.round()
        place.end_waiting_period("orders")
        self.round()
        self.assertEqual((self.listed(place)["orders"]["state"], self.differences(place)), ("gone", {}))

        self.assertIn("has lost versions 1,2,3,4", attempt("cloud", "push", key, "--to", place.target).stderr)
        conclave("cloud", "push", key, "--to", place.target, "--send-again")
        self.round()
        self.assertIn("gets versions 1,2,3,4 again", self.records("PushKey")[-1]["detail"])
        self.assertEqual(place.materials("orders"), [self.original(key, it) for it in range(1, 5)], "the original has stayed at home")
        self.assertEqual((place.current("orders"), self.differences(place)), (self.original(key, 4), {}))

    def check_the_log(self, place, seen: dict) -> None:
        digest = hashlib.sha256(der(rsa_key(place.cloud, 3072 if place.cloud == "azure" else 4096))).hexdigest()
        exports = [(it["version"], it["exported_to"], it["detail"]) for it in self.records("ExportKey") if it["principal"] == "app"]
        self.assertEqual(exports, [(it, digest, f"for target {place.target}") for it in range(1, 5)])
        arrivals = [("app", f"{place.target} has it as version {it['id']} of {seen['id']}") for it in seen["versions"]]
        self.assertEqual([(it["principal"], it["detail"]) for it in self.records("DeliverKey")], arrivals)
        self.assertEqual(self.records("CloudDrift"), [])

    @slow
    @in_each_cloud
    def test_other_algorithms(self, place):
        names = ["ecdsa-p256", "ecdsa-p384", "rsa-2048", "rsa-oaep-2048", "rsa-oaep-2048-sha-1"] + ["hmac-sha-256"] * (place.cloud != "azure")
        keys = [self.create(it, it) for it in names]
        conclave("cloud", "push", *keys, "--to", place.target)
        self.round()
        conclave("key", "rotate", keys[0])
        self.round()
        private = lambda name, it: it if name.startswith("hmac") else serialization.load_der_private_key(it, None).private_numbers()  # noqa: E731
        for name, key in zip(names, keys):
            self.assertEqual(private(name, place.materials(name)[0]), private(name, self.original(key, 1)))
        self.assertEqual(self.differences(place), {"ecdsa-p256": ["BEHIND"]} if place.cloud == "aws" else {})
        self.assertIn("takes no key of the algorithm ed25519", attempt("cloud", "push", self.create("ed", "ed25519"), "--to", place.target).stderr)
        conclave("cloud", "retire", *keys, "--from", place.target, "--delete")
        self.round()
        self.assertEqual(self.differences(place), {})

    def test_one_old_version_is_retired(self):
        for place in map(self.target, [AtAzure, AtGoogle]):
            [key] = self.push(place, place.cloud + "-key")
            name = key.split("/")[1]
            self.round()
            old = place.encrypt(name, b"old")
            self.assertIn("rotate the key first", attempt("cloud", "retire", key, "--from", place.target, "--version", "1").stderr)
            conclave("key", "rotate", key)
            self.round()
            conclave("cloud", "retire", key, "--from", place.target, "--version", "1")
            self.round()
            conclave("cloud", "push", key, "--to", place.target)
            self.round()
            self.assertRaises(Refused, place.decrypt, name, old)
            self.assertEqual((place.decrypt(name, place.encrypt(name, b"new")), self.differences(place)), (b"new", {}))
            conclave("cloud", "push", key, "--to", place.target, "--version", "1")
            self.round()
            self.assertEqual(place.decrypt(name, old), b"old")

    def test_aws_gets_a_secret_key_by_oaep_at_once(self):
        place = self.target(AtAws)
        [key], before = self.push(place, "orders"), len(clouds().calls)
        self.round()
        self.assertEqual(place.materials("orders"), [self.original(key, 1)])
        self.assertEqual([it[2] for it in clouds().calls[before:]].count("GetParametersForImport"), 1)

    def test_the_bridge_must_be_in_the_account_of_the_target(self):
        target = f"{self.keyring}/aws"
        conclave("cloud", "target", "add", target, "--aws", "999999999999/eu-central-1")
        self.round(fails=True)
        self.assertIn(f"the bridge is in account {aws.ACCOUNT}, and not in 999999999999", attempt("cloud", "diff", "--target", target).stderr)
        self.round("--aws-role", "bridge")
        conclave("cloud", "diff", "--target", target)

    def test_a_change_begins_a_round(self):
        place, rotated = self.target(AtAws), threading.Event()
        clouds().hook = lambda request, is_done: bool(is_done and request.name == "RotateKeyOnDemand" and rotated.set())
        bridge = self.start(*FAST)
        try:
            next(it for it in bridge.stderr if "the round has" in it)
            [key] = self.push(place, "orders")
            conclave("key", "rotate", key)
            self.assertTrue(rotated.wait(PATIENCE_S), "the next round by the clock is later")
        finally:
            bridge.terminate()
            bridge.communicate()
        self.assertEqual((bridge.returncode, place.current("orders")), (0, self.original(key, 2)))

    def test_orders_wait_for_approvals(self):
        place = AtAws(clouds(), self.keyring, self.directory)
        place.target, key = f"{self.keyring}/aws", self.create("orders")
        conclave("cloud", "target", "add", place.target, *place.options)
        self.assertIn("no `require` rule covers `export`", attempt("cloud", "push", key, "--to", place.target).stderr)
        for name in ("alice", "bob", "carol"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / name)
            conclave("access", "add", f"enrol {name} {run('ssh-keygen', '-lf', self.directory / name).split()[1]} on {self.keyring}")
        conclave("access", "add", f"allow admin admin on {self.keyring}")
        conclave("access", "close", self.keyring)

        def approved(*command: str) -> str:
            before, refusal = place.count() and place.key("orders")["KeyState"], attempt(*command).stderr
            self.assertIn("waits as proposal", refusal)
            proposal = re.search(r"proposal (\d+)", refusal)[1]
            for name in ("alice", "bob"):
                self.round()
                self.assertEqual(place.count() and place.key("orders")["KeyState"], before)
                done = attempt("approve", proposal, "--ssh-key", self.directory / name, "--yes", environment=identity(name) | {"PATH": os.environ["PATH"]})
            self.assertIn("approved, and done", done.stdout, done.stderr)
            self.round()
            return done.stdout + done.stderr

        approved("access", "add", f"require 2 of alice,bob,carol for export,state,destroy,access on {self.keyring}")
        self.assertIn(f"AWS account {aws.ACCOUNT} in {self.keyring}", approved("cloud", "push", key, "--to", place.target))
        conclave("key", "rotate", key)
        self.round()
        self.assertEqual(len(place.materials("orders")), 2, "a rotation needs no approval")
        for options, state in [([], "Disabled"), (["--delete"], "PendingDeletion")]:
            approved("cloud", "retire", key, "--from", place.target, *options)
            self.assertEqual(place.key("orders")["KeyState"], state)
