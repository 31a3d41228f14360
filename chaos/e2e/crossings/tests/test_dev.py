"""The options of `conclaved dev` for the tests of applications (docs/guides/development-cluster.md)."""

import json
import sys
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import Cluster, Process, documents, free_port, run

FILE = """\
rules = ["allow app user on shop", "require 2 of ciso,dpo,lead for destroy on shop"]
[keys."shop/orders"]
[keys."store/mail"]
"""
# Both libraries must need nothing but the environment.
CLIENTS = """
import boto3, hvac
for mount, key in ("demo", "first"), ("shop", "orders"), ("store", "mail"):
    hvac.Client().secrets.transit.encrypt_data(key, "aGk=", mount_point=mount)
    boto3.Session(profile_name=mount).client("kms").encrypt(KeyId=f"alias/{key}", Plaintext=b"hi")
boto3.client("kms").encrypt(KeyId="alias/orders", Plaintext=b"hi")
"""
# What a developer's shell may have. The last line keeps boto3 from asking a metadata service.
SHELL = {
    "AWS_PROFILE": "work", "AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy", "AWS_SESSION_TOKEN": "dummy",
    "AWS_EC2_METADATA_DISABLED": "true",
}  # fmt: skip


class Dev(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.line = f"conclaved dev --data cluster --port {free_port(*range(0, 600, 100))}"
        (self.folder / "keys.toml").write_text(FILE)

    @contextmanager
    def started(self, options: str) -> Iterator[tuple[Cluster, str]]:
        """Also gives the output. The cluster has the variables of a shell that has run it."""
        with Process(f"{self.line} {options}", self.folder / "log") as process:
            output = process.says(r"(?m)^# Ready.*\n").said
            show = "import json, os; print(json.dumps(dict(os.environ)))"
            shell = run(["bash", "-euc", f'{output}"$0" -c "$1"', sys.executable, show], variables=SHELL)
            yield Cluster(self.folder, json.loads(shell.stdout)), output

    def test_without_options_it_touches_no_other_client_and_makes_no_api_key(self) -> None:
        with self.started("") as (cli, _):
            self.assertEqual({name: it for name, it in cli.variables.items() if name.startswith(("AWS_", "VAULT_"))}, SHELL)
            self.assertEqual(len(cli("access list")["rules"]), 3)

    def test_the_clients_reach_all_keyrings_and_a_restart_changes_nothing(self) -> None:
        seen = []
        for _ in range(2):
            with self.started("--apply keys.toml --vault --aws") as (cli, output):
                self.assertIn("the `require` rules are left out", output)
                cli.run([sys.executable, "-c", CLIENTS])
                cli("encrypt shop/orders --profile app", b"hi")
                seen.append((output, cli("access list")))
        self.assertEqual(seen[0], seen[1])

    def test_a_revoked_token_is_replaced(self) -> None:
        with self.started("--vault") as (cli, _):
            revoked = cli.variables["VAULT_TOKEN"]
            cli("access credential revoke cluster/admin.token")
        with self.started("--vault") as (cli, _):
            self.assertNotEqual(cli.variables["VAULT_TOKEN"], revoked)

    def test_a_wrong_file_stops_it(self) -> None:
        (self.folder / "typo.toml").write_text(FILE + "rotate = 1", "utf-16")
        self.assertIn("typo.toml, line 4: the field `rotate`", Process(f"{self.line} --apply typo.toml", self.folder / "log").ends(False))
        self.assertFalse((self.folder / "cluster").exists())
        (self.folder / "other.toml").write_text('[keys."demo/first"]\nalgorithm = "ed25519"')
        said = Process(f"{self.line} --apply other.toml", self.folder / "log").ends(False)
        self.assertIn("other.toml, line 1: key demo/first has", said)
        self.assertNotIn("# Ready", said)

    def second_destruction(self, cli: Cluster, line: str) -> str:
        done = cli.attempt(f"key destroy {line}")
        error = documents(done.stderr)[-1]["error"]
        self.assertEqual((done.returncode, error["reason"]), (1, "KEY_STATE"))
        return f"{error['message']}; {error['remedy']}"

    def test_a_destruction_is_quick(self) -> None:
        with self.started("--destruction-wait 500ms") as (cli, _):
            cli("key destroy demo/first --after 90d")
            cli.wait_for("key get demo/first", lambda it: it["state"] == "DESTROYED")
            self.assertRegex(
                self.second_destruction(cli, "demo/first"), r"is DESTROYED already, since 20.*key certificate demo/first --out"
            )

    def test_an_existing_cluster_keeps_its_wait(self) -> None:
        with self.started("") as (cli, _):
            cli("key rotate demo/first")
            cli("key destroy demo/first --version 1")
            said = self.second_destruction(cli, "demo/first --version 1")
            self.assertRegex(said, r"^version 1 .* already: it will be destroyed at 20.*demo/first --version 1")
        with Process(f"{self.line} --destruction-wait 1s", self.folder / "log") as process:
            self.assertIn("keeps the wait of its first start", process.says("first start|# Ready").said)
