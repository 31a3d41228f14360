"""P1 at the doors: after a key, a credential or a rule was taken away, no new use succeeds at any node.

The races of the door for Vault are in test_vault_hostile.py.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from botocore.exceptions import ClientError
from cluster import PATIENCE_S, conclave
from cryptoki import MESSAGE, SECRET, ModuleCase, Refused
from test_aws import AwsCase
from test_azure import AzureCase
from test_kmip import BLOCK, ECB
from test_xks import XksCase
from ttlv import ACTIVE, KmipCase, T
from harness import ALL_TESTS

KEY_RACES, ACCESS_RACES = (940, 30) if ALL_TESTS else (8, 2)
ATTEMPTS_MAX = 100
# A busy machine can cause an election. Such a failure proves nothing.
UNAVAILABLE = 500


class Races:
    """A door's class has `name`, the key; `rule`; `users()`, a function for each node that decrypts; and its three `refusals`."""

    def race(self, users: list, take_away, refusal) -> None:
        """Each user succeeds first, and then goes on without a pause until a use that began after the acknowledgement is refused."""
        acknowledged, all_began = threading.Event(), threading.Barrier(len(users) + 1, timeout=PATIENCE_S)

        def outcome(decrypt):
            for _ in range(ATTEMPTS_MAX):
                answer = decrypt()
                if isinstance(answer, dict):
                    return "success"
                if answer[0] < UNAVAILABLE:
                    break
            return answer[1]

        def use(decrypt) -> tuple:
            try:
                before = outcome(decrypt)
            finally:
                all_began.wait()
            while not acknowledged.is_set():
                outcome(decrypt)
            return before, outcome(decrypt)

        with ThreadPoolExecutor(len(users)) as threads:
            outcomes = threads.map(use, users)
            try:
                all_began.wait()
                take_away()
            finally:
                acknowledged.set()
        self.assertEqual(list(outcomes), [("success", refusal)] * len(users))

    def test_disabling_the_key(self):
        users = self.users()
        for _ in range(KEY_RACES):
            self.race(users, partial(conclave, "key", "disable", self.name), self.refusals[0])
            conclave("key", "enable", self.name)

    def test_removing_the_rule(self):
        users = self.users()
        for _ in range(ACCESS_RACES):
            self.race(users, partial(conclave, "access", "remove", self.rule), self.refusals[1])
            conclave("access", "add", self.rule)


class CredentialRaces(Races):
    @property
    def rule(self) -> str:
        return f"allow {self.principal} user on {self.keyring}"

    def test_revoking_the_credential(self):
        for _ in range(ACCESS_RACES):
            self.race(self.users(), partial(conclave, "access", "credential", "revoke", self.file), self.refusals[2])
            self.file = self.credential(self.principal, self.keyring, *self.form)


class Aws(CredentialRaces, AwsCase):
    form, refusals = ["--aws"], ["DisabledException", "AccessDeniedException", "UnrecognizedClientException"]

    def setUp(self) -> None:
        super().setUp()
        self.name, self.blob = self.key.rpartition("/")[2], self.encrypt(self.key)

    def decrypt(self, kms):
        try:
            return kms.decrypt(CiphertextBlob=self.blob)
        except ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"], error.response["Error"]["Code"]

    def users(self) -> list:
        return [partial(self.decrypt, self.client(self.file, node, attempts=1)) for node in range(len(self.urls))]

    def test_calls_that_a_node_joins_keep_their_own_callers(self):
        stranger = f"{self.principal}-stranger"
        conclave("access", "add", f"allow {stranger} read on {self.keyring}")
        clients = [self.kms, self.client(self.credential(stranger, self.keyring, "--aws"))] * 100
        with ThreadPoolExecutor(10) as threads:
            self.assertEqual([isinstance(it, dict) for it in threads.map(self.decrypt, clients)], [True, False] * 100)


class Xks(CredentialRaces, XksCase):
    form, refusals = ["--xks"], ["InvalidState", "AccessDenied", "AuthenticationFailed"]

    def users(self) -> list:
        return [partial(self.decrypt, self.encrypt(), node=node) for node in range(len(self.urls))]


class Azure(Races, AzureCase):
    refusals = ["KeyDisabled", "Forbidden"]

    def users(self) -> list:
        return [partial(self.unwrap, self.wrap(b"key"), node) for node in range(len(self.urls))]


class Pkcs11(Races, ModuleCase):
    refusals = ["FUNCTION_REJECTED"] * 2

    def decrypt(self, session, key: int, message: bytes):
        try:
            return {"plaintext": session.run("Decrypt", key, MESSAGE, message)}
        except Refused as code:
            return UNAVAILABLE if str(code) == "DEVICE_ERROR" else 0, str(code)

    def users(self) -> list:
        self.name = self.create("k", "aes-256-gcm")
        keys = [(it, it.key(SECRET, "k")) for it in self.open_each_node()]
        return [partial(self.decrypt, session, key, session.run("Encrypt", key, MESSAGE, b"secret")) for session, key in keys]


class Kmip(Races, KmipCase):
    refusals = ["WRONG_KEY_LIFECYCLE_STATE", "PERMISSION_DENIED"]

    def use(self, kmip, operation: str, id: str):
        (answer,) = kmip.batch([(operation, T.UNIQUE_IDENTIFIER(id), ECB, BLOCK)])
        if isinstance(answer, Exception):
            return UNAVAILABLE if answer.reason == "GENERAL_FAILURE" else 0, answer.reason
        return {}

    def setUp(self) -> None:
        super().setUp()
        self.clients = [self.connect((2, 0), node) for node in range(len(self.addresses))]

    def users(self, operation: str = "DECRYPT") -> list:
        self.id = self.kmip.create(ACTIVE)
        return [partial(self.use, it, operation, self.id) for it in self.clients]

    def test_revoking_and_destroying_the_object(self):
        for _ in range(KEY_RACES // 2):
            self.race(self.users("ENCRYPT"), partial(self.kmip.revoke, self.id), self.refusals[0])
            users = [partial(self.use, it, "GET", self.id) for it in self.clients]
            self.race(users, partial(self.kmip, "DESTROY", self.id), "OBJECT_NOT_FOUND")
            self.race(self.users("GET"), partial(self.kmip.revoke, self.id, "KEY_COMPROMISE"), self.refusals[1])
