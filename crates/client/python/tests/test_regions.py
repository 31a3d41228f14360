"""A client with regions: its decisions with scripted clusters, and its calls to a real home and a real region."""

import asyncio
import os
import threading
from itertools import count
from math import inf
from pathlib import Path
from typing import Any, ClassVar
from unittest import mock

from cluster import PATIENCE_S, Case, ClusterCase
from conclave._blocking.caller import Caller
from conclave._blocking.regions import RegionalCaller
from conclave._blocking.services import CryptoService
from conclave._blocking.sharing import SharingCaller
from harness import run, until
from wire import Wire

from conclave import AsyncClient, Client, ConclaveError, errors, v1
from conclave._clusters import Clusters
from conclave._pool import Pool
from conclave.testing import dev_cluster

DOWN = errors.Unavailable("did not answer")
UNKNOWN = errors.Unavailable("unknown", "OUTCOME_UNKNOWN")
NO_KEY = errors.NotFound("no key", "KEY_NOT_FOUND")
DENIED = errors.PermissionDenied("no rule", "PERMISSION_DENIED")
NO_LOGIN = errors.LoginError("no token", "NO_PROOF")


class Decisions(Case):
    """The clusters are home, `eu` and `us`. `us` answers first."""

    def setUp(self) -> None:
        self.now, self.may_answer = 0.0, threading.Event()
        self.addCleanup(self.may_answer.set)
        for module in "_clusters", "_blocking.regions":
            self.enter(mock.patch(f"conclave.{module}.monotonic", lambda: self.now))
        self.enter(mock.patch.object(Caller, "call", lambda *arguments: self.call(*arguments)))
        callers = [SharingCaller(Pool([f"{it}:1"]), mock.Mock(), 80) for it in ("home", "eu", "us")]
        self.service = CryptoService(RegionalCaller.of(*callers))

    def enter(self, patch: Any) -> None:
        patch.start()
        self.addCleanup(patch.stop)

    def call(self, caller: Caller, path: str, request: Any, _: object, answer_type: type) -> object:
        name = caller.pool.endpoints[0].removesuffix(":1")
        if path.endswith("WhoAmI"):
            if name != "us":
                self.may_answer.wait()
            return answer_type()
        self.sent.append((name, caller.deadline_s, request.request_id))
        if self.failures.get(name) is DOWN:
            self.now += caller.deadline_s
        if name in self.failures:
            raise self.failures[name]
        return answer_type()

    def encrypt(self, **failures: ConclaveError) -> list[str]:
        """Returns the clusters that were asked."""
        self.failures = failures
        self.sent: list[tuple[str, float, bytes]] = []
        self.service.encrypt(v1.EncryptRequest())
        return [name for name, _, _ in self.sent]

    def test_all_clusters_share_one_deadline_and_one_request_id(self) -> None:
        self.encrypt(us=DOWN, home=DOWN)
        request_id = self.sent[0][2]
        self.assertEqual(len(request_id), 16)
        self.assertEqual(self.sent, [("us", 40, request_id), ("home", 20, request_id), ("eu", 20, request_id)])

    def test_the_client_leaves_a_cluster_that_fails_until_the_next_race(self) -> None:
        self.assertEqual(self.encrypt(us=NO_KEY), ["us", "home"])
        self.assertEqual(self.encrypt(us=NO_LOGIN), ["us", "home"])
        self.assertEqual(self.encrypt(), ["home"])
        self.now += 30
        until(lambda: self.encrypt() == ["us"])

    def test_a_refusal_is_final(self) -> None:
        with self.refused(errors.FailedPrecondition, "KEY_STATE"):
            self.encrypt(us=errors.KeyDisabled("disabled", "KEY_STATE"))
        with self.refused(errors.PermissionDenied, "PERMISSION_DENIED"):
            self.encrypt(us=DENIED, home=DENIED)
        with self.refused(errors.NotFound, "KEY_NOT_FOUND"):
            self.encrypt(us=NO_KEY, home=NO_KEY)

    def test_home_may_have_a_rule_that_the_other_site_of_a_pair_lacks(self) -> None:
        self.assertEqual(self.encrypt(us=DENIED), ["us", "home"])
        with self.refused(errors.PermissionDenied, "PERMISSION_DENIED"):
            self.encrypt(us=DENIED, home=DOWN, eu=DOWN)

    def test_if_no_cluster_serves_the_error_is_that_of_home(self) -> None:
        with self.refused(errors.Unavailable, "OUTCOME_UNKNOWN"):
            self.encrypt(us=NO_KEY, home=UNKNOWN, eu=NO_KEY)


class Regions(ClusterCase):
    variables: ClassVar[dict[str, str]]
    numbers = count()

    @classmethod
    def setUpClass(cls) -> None:
        cls.variables = cls.enterClassContext(dev_cluster(regions=1, destruction_wait=None)).variables

    def cluster(self) -> dict[str, str]:
        return self.variables

    def setUp(self) -> None:
        super().setUp()
        # The region's own profiles name only the region's nodes.
        files = self.pki / "region1"
        endpoint = (files / "profiles.toml").read_text().partition('endpoints = ["')[2].partition('"')[0]
        self.home = Client(deadline_s=PATIENCE_S)
        self.region = Client(endpoint, ca=files / "ca.pem", deadline_s=PATIENCE_S)
        self.region_admin = Client(
            endpoint, ca=files / "ca.pem", cert=files / "admin.pem", cert_key=files / "admin.key"
        )
        self.key = self.shared_key("1h")
        self.client = self.home.with_regions(self.region)
        # A node that stops waits for its open connections.
        self.addCleanup(self.client.close)
        self.addCleanup(self.region_admin.close)
        self.let_the_region_win_the_race()

    def test_the_region_serves_uses_and_home_makes_changes(self) -> None:
        self.assertEqual(self.client.rotate_key(self.key).primary_version, 2)
        self.assertEqual(self.served(self.key, "RotateKey"), (1, 0))
        sealed = self.client.with_deadline(PATIENCE_S).encrypt(self.key, b"text")
        self.assertEqual(self.served(self.key, "Encrypt"), (0, 1))
        with self.client.node(self.endpoints[0]) as node:
            self.assertEqual(node.decrypt(sealed), b"text")
        self.assertEqual(self.served(self.key, "Decrypt"), (1, 0))
        with self.refused(errors.FailedPrecondition, "ASK_HOME"):
            self.region.rotate_key(self.key)

    def test_home_serves_what_the_region_lacks(self) -> None:
        private = self.client.create_key("private/key").name
        sealed = [self.client.encrypt(it, b"text") for it in (self.key, private)]
        self.assertEqual(self.client.decrypt(sealed[1]), b"text")
        self.assertEqual(self.client.decrypt_batch(sealed), [b"text", b"text"])
        data_key = self.client.generate_data_key(self.key, register=True)
        self.assertEqual(self.client.decrypt_data_key(data_key.data_key_id), data_key.plaintext)
        with self.refused(errors.NotFound, "KEY_NOT_FOUND"):
            self.client.encrypt("demo/nothing", b"text")
        self.client.encrypt(self.key, b"text")
        self.assertEqual(self.served(self.key, "Encrypt"), (0, 2))

    def test_a_concurrent_use_that_needs_home_takes_no_other_use_there(self) -> None:
        private = self.home.create_key("private/concurrent").name
        region = AsyncClient(self.region._caller.pool.endpoints, ca=self.pki / "region1/ca.pem")
        client = AsyncClient(deadline_s=PATIENCE_S).with_regions(region)

        async def encrypt() -> None:
            with mock.patch.object(Clusters, "order", return_value=[1, 0]):
                async with client:
                    await client.random(1)
                    wire = self.enterContext(Wire())
                    await asyncio.gather(*(client.encrypt(it, b"text") for it in (self.key, private, self.key)))
            self.assertEqual(wire.uses, ["BatchEncrypt", "Encrypt"])

        asyncio.run(encrypt())
        self.assertEqual((self.served(self.key, "Encrypt"), self.served(private, "Encrypt")), ((0, 1), (1, 0)))

    def test_a_region_that_is_cut_off(self) -> None:
        short, person = self.shared_key("1s"), self.shared_key("1h")
        self.addCleanup(self.follow, os.environ["CONCLAVE_WEB"])
        self.follow(os.environ["CONCLAVE_METRICS"])
        until(lambda: self.region_status().problem != "")

        disable = v1.TransitionRequest(name=self.key, request_id=os.urandom(16))

        # On a busy machine, the deadline can pass before home has named the reason.
        def is_pending() -> bool:
            with self.assertRaises(errors.Unavailable) as caught:
                self.client.with_deadline(1).key_service.disable_key(disable)
            return caught.exception.reason == "REGIONS_PENDING" and "region1" in caught.exception.message

        until(is_pending)
        # So success would have been a lie.
        self.region.encrypt(self.key, b"text")

        def is_scheduled_at_home() -> bool:
            with self.assertRaises(errors.Unavailable):
                self.client.with_deadline(0.5).erase(person)
            key = self.home.key_service.get_key(v1.GetKeyRequest(name=person, without_waiting=True))
            return key.state == v1.KEY_STATE_DESTROY_SCHEDULED

        until(is_scheduled_at_home)
        self.assertTrue(is_scheduled_at_home(), "a repetition claims no success either")

        until(lambda: self.lease_left_ms(short) == 0)
        with self.refused(errors.Unavailable, "LEASE_ENDED"):
            self.region.encrypt(short, b"text")
        self.assertIsInstance(self.client.encrypt_batch(short, [b"text"])[0], bytes)
        self.assertEqual(self.client.decrypt(self.client.encrypt(short, b"text")), b"text")
        self.assertEqual(self.served(short, "Decrypt"), (1, 0))

        self.follow(os.environ["CONCLAVE_WEB"])
        self.client.key_service.disable_key(disable)
        with self.refused(errors.FailedPrecondition, "KEY_STATE"):
            self.region.encrypt(self.key, b"text")
        self.assertEqual(self.client.erase(person).state, "scheduled")

    def let_the_region_win_the_race(self) -> None:
        """Holds home's calls back until the first use has ended. No second race follows."""
        identity, has_won = self.home._caller.identity, threading.Event()
        tls = identity.current()
        with (
            mock.patch("conclave._clusters.NEAREST_KNOWN_FOR_S", inf),
            mock.patch.object(identity, "current", lambda: has_won.wait(PATIENCE_S) and tls),
        ):
            self.client.random(1)
            has_won.set()

    def shared_key(self, lease: str) -> str:
        keyring = f"shared{next(self.numbers)}"
        key = self.home.create_key(f"{keyring}/key").name
        conclave("region", "share", keyring, "region1", "--lease", lease)
        until(lambda: self.lease_left_ms(key) > 0)
        return key

    def follow(self, web: str) -> None:
        """A wrong port of home cuts the region off."""
        options = "--web", web, "--home-ca", self.pki / "ca.pem"
        conclave("--profile", "region1-admin", "region", "follow", self.region_status().cluster_id.hex(), *options)

    def region_status(self) -> v1.Home:
        return self.region_admin.region_service.get_regions(v1.GetRegionsRequest()).home

    def lease_left_ms(self, key: str) -> int:
        return sum(it.lease_left_ms for it in self.region_status().keyrings if key.startswith(f"{it.name}/"))

    def served(self, key: str, operation: str) -> tuple[int, ...]:
        """How often the audit logs of home and of the region show that the operation succeeded."""
        logs = ([it.record for it in client.list_audit()] for client in (self.home, self.region_admin))
        return tuple(sum((it.key, it.operation, it.reason) == (key, operation, "") for it in log) for log in logs)


def conclave(*arguments: str | Path) -> None:
    run(["conclave", *arguments], variables=Regions.variables)
