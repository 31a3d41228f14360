"""P1 at the door for AWS KMS: after a key, a credential or a rule was taken away, no new use succeeds at any node."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from botocore.exceptions import ClientError
from cluster import PATIENCE_S, conclave
from test_aws import AwsCase

KEY_RACES, ACCESS_RACES = (940, 30) if os.environ.get("ALL_CLIENTS") == "yes" else (24, 3)
ATTEMPTS_MAX = 100


class Races(AwsCase):
    def setUp(self) -> None:
        super().setUp()
        self.blob = self.encrypt(self.key)

    def users(self, file) -> list:
        return [self.client(file, node, attempts=1) for node in range(len(self.urls))]

    def race(self, users: list, take_away, refusal: str) -> None:
        """Each user succeeds first, and then goes on without a pause until a use that began after the acknowledgement is refused."""
        acknowledged, all_began = threading.Event(), threading.Barrier(len(users) + 1, timeout=PATIENCE_S)

        def outcome(kms) -> str:
            for _ in range(ATTEMPTS_MAX):
                try:
                    kms.decrypt(CiphertextBlob=self.blob)
                    return "success"
                except ClientError as error:
                    # A busy machine can cause an election. Such a failure proves nothing.
                    if error.response["ResponseMetadata"]["HTTPStatusCode"] != 500:
                        return error.response["Error"]["Code"]
            return "unavailable"

        def use(kms) -> tuple[str, str]:
            try:
                before = outcome(kms)
            finally:
                all_began.wait()
            while not acknowledged.is_set():
                outcome(kms)
            return before, outcome(kms)

        with ThreadPoolExecutor(len(users)) as threads:
            outcomes = threads.map(use, users)
            try:
                all_began.wait()
                take_away()
            finally:
                acknowledged.set()
        self.assertEqual(list(outcomes), [("success", refusal)] * len(users))

    def test_disabling_the_key(self):
        users, admins = self.users(self.file), [self.client(self.file, node) for node in range(len(self.urls))]
        for number in range(KEY_RACES):
            admin = admins[number % len(admins)]
            self.race(users, partial(admin.disable_key, KeyId=self.key), "DisabledException")
            admin.enable_key(KeyId=self.key)

    def test_revoking_the_credential(self):
        for _ in range(ACCESS_RACES):
            file = self.credential(self.principal, self.keyring, "--aws")
            self.race(self.users(file), partial(conclave, "access", "credential", "revoke", file), "UnrecognizedClientException")

    def test_removing_the_rule(self):
        users, rule = self.users(self.file), f"allow {self.principal} user on {self.keyring}"
        for _ in range(ACCESS_RACES):
            self.race(users, partial(conclave, "access", "remove", rule), "AccessDeniedException")
            conclave("access", "add", rule)
