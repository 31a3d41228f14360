"""The bridge dies, answers get lost, and clouds refuse: nothing is duplicated, and nothing is lost."""

import itertools

from fakes.wire import Refused
from places import AtAws
from world import FAST, PATIENCE_S, Case, clouds, conclave, in_each_cloud
from harness import slow


class Faults(Case):
    def broken_round(self, moment: int, kills: bool) -> bool:
        """Each call has two moments: before the cloud acts, and before it answers. Returns whether this moment came."""
        moments, came = itertools.count(), []

        def hook(*_) -> bool:
            if next(moments) != moment:
                return False
            came.append(True)
            if kills:
                bridge.kill()
                bridge.wait()
            return True

        with clouds().lock:
            clouds().hook, bridge = hook, self.start("--once", *FAST)
        bridge.communicate(timeout=PATIENCE_S)
        clouds().hook = lambda *_: False
        return bool(came)

    def at_every_moment(self, kind, kills: bool, step: int = 1) -> None:
        for moment in itertools.count(step - 1, step):
            self.setUp()
            place = self.target(kind)
            [key] = self.push(place, "k")
            came = self.broken_round(moment, kills)
            self.round()
            conclave("key", "rotate", key)
            came |= self.broken_round(moment, kills)
            self.round()
            originals = [self.original(key, it) for it in (1, 2)]
            self.assertEqual((place.count(), place.materials("k"), place.current("k")), (1, originals, originals[1]), moment)
            self.assertEqual((self.differences(place), [it["version"] for it in self.records("DeliverKey")]), ({}, [1, 2]), moment)
            if not came:
                return self.assertGreater(moment, 10)

    @slow
    @in_each_cloud
    def test_kill_9_at_every_call_of_a_push_and_a_rotation(self, place):
        self.at_every_moment(type(place), kills=True)

    @slow
    @in_each_cloud
    def test_the_answer_to_each_call_gets_lost(self, place):
        self.at_every_moment(type(place), kills=False, step=2)

    @in_each_cloud
    def test_a_throttled_call_is_repeated(self, place):
        refused, code = set(), {"aws": "ThrottlingException", "azure": "Throttled", "google": "RESOURCE_EXHAUSTED"}[place.cloud]

        def hook(request, is_done: bool) -> bool:
            if not is_done and request.name.startswith(("Import", "ListKeys", "Create")) and request.name not in refused:
                refused.add(request.name)
                raise Refused(400 if place.cloud == "aws" else 429, code, "too many requests")
            return False

        clouds().hook = hook
        [key] = self.push(place, "k")
        self.round()
        self.assertEqual((place.count(), place.materials("k")), (1, [self.original(key, 1)]))

    @in_each_cloud
    def test_a_key_of_somebody_else_has_the_name(self, place):
        place.add_other("conclave-taken")
        self.push(place, "taken", "free")
        self.assertIn("another key has the name conclave-taken", self.round(fails=True))
        self.assertEqual((place.count(), self.differences(place)), (2, {"taken": ["FAILED"]}))

    def test_one_key_at_aws_shuts_the_bridge_out(self):
        place = self.target(AtAws)
        place.add_other("conclave-private")
        arn = place.key("private")["Arn"].encode()

        def hook(request, is_done: bool) -> bool:
            if not is_done and arn in request.body:
                raise Refused(400, "AccessDeniedException", "the policy of the key \x1b[2J forbids this")
            return False

        clouds().hook = hook
        self.push(place, "k")
        self.round()
        self.assertEqual({name: it["state"] for name, it in self.listed(place).items()}, {"k": "enabled", "private": "unknown"})

    def test_a_retirement_between_an_import_and_its_report(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        clouds().hook = lambda request, is_done: is_done and request.name == "ImportKeyMaterial"
        self.round(fails=True)
        conclave("cloud", "retire", key, "--from", place.target)
        self.round()
        place.call("EnableKey", "k")
        self.round()
        self.assertEqual((len(self.records("DeliverKey")), self.differences(place)), (1, {"k": ["STATE"]}))

    def test_a_retirement_comes_before_other_work(self):
        place = self.target(AtAws)
        [key] = self.push(place, "z")
        self.round()
        self.push(place, *(f"k{it}" for it in range(20)))
        conclave("cloud", "retire", key, "--from", place.target)
        log = self.round()
        self.assertLess(log.index("disables"), log.index(f"{self.keyring}/k9"))

    def test_a_rotation_that_aws_has_not_finished_is_a_difference(self):
        place = self.target(AtAws)
        [key] = self.push(place, "k")
        self.round()
        conclave("key", "rotate", key)
        clouds().hook = lambda request, is_done: is_done and request.name == "ImportKeyMaterial"
        self.round(fails=True)
        for state in ("DisableKey", "EnableKey"):
            place.call(state, "k")
            self.round()
        self.assertEqual(self.differences(place), {"k": ["OTHER_CURRENT"]})
        conclave("cloud", "apply", key)
        self.round()
        self.assertEqual(place.current("k"), self.original(key, 2))

    def test_an_empty_key_at_aws_comes_back_from_its_deletion(self):
        place, key, hook = self.target(AtAws), self.create("k", "hmac-sha-256"), clouds().hook
        conclave("cloud", "push", key, "--to", place.target)
        clouds().hook = lambda request, is_done: not is_done and request.name == "ImportKeyMaterial"
        self.round(fails=True)
        clouds().hook = hook
        for command in (["retire", key, "--delete", "--from"], ["push", key, "--to"]):
            self.assertEqual(self.records("DeliverKey"), [])
            conclave("cloud", *command, place.target)
            self.round()
        self.assertEqual((place.materials("k"), self.differences(place)), ([self.original(key, 1)], {}))
