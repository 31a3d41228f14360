"""A cluster of release 170e11d opens whole after `conclave-upgrade`, and no program changes its directories."""

import itertools
import os
import re
import shutil
import signal
import subprocess
import tarfile
import tempfile
import time
import unittest
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import PROGRAMS, Cluster, Process, clock, run
from programs import HERE, sha256

NODES = ("node1", "node2", "node3")
CUSTODIANS = ("alice", "carol", "erin")
OLD = " ".join(f"cluster/{it}/data" for it in NODES)


def shares(*names):
    files = [" ".join(f"cluster/custodians/{it}/{file}" for it in names) for file in ("share.age", "identity.txt")]
    return "--share {} --identity {}".format(*files)


UPGRADE = f"conclave-upgrade --from {OLD} --to new {shares(*CUSTODIANS)}"


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with tarfile.open(HERE / "170e11d/cluster.tar.gz") as tar:
            tar.extractall(self.folder, filter="tar")
        # The programs run on the day after the release, so that no certificate has ended.
        self.behind_s = int(time.time() - (self.folder / "saved/keys.txt").stat().st_mtime) - 86_400
        self.untouched = self.files()

    def files(self, folder="cluster"):
        return {it: it.is_file() and sha256(it.read_bytes()) for it in (self.folder / folder).rglob("*")}

    def saved(self, name):
        return (self.folder / "saved" / name).read_bytes()

    def attempt(self, line, check=False):
        return run(line, folder=self.folder, variables=clock(self.behind_s), check=check)

    def assert_refused(self, line, words):
        done = self.attempt(line)
        self.assertNotEqual(done.returncode, 0, line)
        self.assertIn(words, done.stderr.decode(), line)
        self.assertNotIn("damaged", done.stderr.decode())
        self.assertEqual(self.files(), self.untouched, line)

    @contextmanager
    def running(self):
        """Starts the three nodes with their old configuration, and unseals them with the old shares."""
        variables = clock(self.behind_s)
        profiles = self.folder / "cluster/profiles.toml"
        profiles.write_text(f"default = 'admin'\n{profiles.read_text()}")
        cli = Cluster(self.folder, variables | {"CONCLAVE_CONFIG": str(profiles)}, self.behind_s)
        with ExitStack() as stack:
            for node in NODES:
                stack.enter_context(Process(f"conclaved --config cluster/{node}/config.toml", self.folder / f"{node}.log", variables))
            cli.wait_for("status", lambda it: [node.get("seal") for node in it["nodes"]] == ["sealed"] * 3)
            for who in CUSTODIANS:
                own = f"--cert cluster/pki/{who}.pem --cert-key cluster/pki/{who}.key"
                cli(f"custody unseal {own} {shares(who)}")
            cli.wait_for("status", lambda it: [node.get("not_ready") for node in it["nodes"]] == [""] * 3)
            yield cli

    def upgrade(self):
        report = self.attempt(UPGRADE, check=True).stdout.decode()
        self.assertEqual(self.files(), self.untouched)
        for node in NODES:
            shutil.rmtree(self.folder / "cluster" / node / "data")
            (self.folder / "new" / node).rename(self.folder / "cluster" / node / "data")
        return report

    def assert_keys_are_whole(self, cli):
        listed = {it["name"]: it for it in cli("key list")["keys"]}
        rows = [it.split() for it in self.saved("keys.txt").decode().splitlines()[1:]]
        self.assertEqual(len(listed), len(rows))
        for name, state, algorithm, protection, primary, _, _, *labels in rows:
            key = listed[name]
            shown = list(map("=".join, key["labels"].items()))
            found = (key["state"], key["algorithm"].upper().replace("-", "_"), key["protection"], key["primary_version"], shown)
            self.assertEqual(found, (state, algorithm, protection, int(primary), labels))
        ciphertexts, public_keys = (sorted((self.folder / "saved").glob(it)) for it in ("*.enc", "*.pem"))
        self.assertEqual((len(ciphertexts), len(public_keys)), (5, 4))
        for file in ciphertexts:
            self.assertEqual(cli.run(f"conclave decrypt --profile clerk --context order=17 --in {file}"), self.saved("plain.txt"))
        for file in public_keys:
            self.assertEqual(cli.run(f"conclave key public sign/{file.stem}"), file.read_bytes())
            signature = cli(f"sign sign/{file.stem} --in saved/plain.txt")["signature"]
            cli(f"verify sign/{file.stem} --in saved/plain.txt --signature {signature}")
        self.assertEqual(cli.run(f"conclave datakey decrypt {self.saved('data-key.id').decode()}"), self.saved("data-key.bin"))
        self.assertEqual(cli("key get shop/current")["name"], "shop/orders")

    def test_everything_opens_after_the_upgrade(self):
        size, root, key = re.findall(r"^\w+: +(.*)", self.saved("audit-root.txt").decode(), re.MULTILINE)
        self.assertIn(root, self.upgrade())
        with self.running() as cli:
            self.assert_keys_are_whole(cli)
            self.assertEqual(cli("access whoami --profile clerk")["grants"], [{"principal": "clerk", "keyring": "shop", "role": "user"}])
            self.assertIn(b"PERMISSION_DENIED", cli.attempt("key rotate shop/orders --profile clerk").stderr)
            self.assertIn(root, cli.data(f"audit list --start {size} --limit 1").decode())
            self.assertIn(b'"context":{"order":"17"}', cli.data(f"audit list --start 0 --limit {size}"))
            self.assertIn(b"created by admin: AES", cli.run("conclave key history shop/cards"))
            cli.attempt("evidence --framework pci-dss --from 2020-01-01 --to 2099-12-31 --out pack.tar")
            self.assertIn(b"choose a period that begins after it", cli.read("pack.tar"))
            cli("audit prove 0 --out old.proof")
            cli(f"audit verify old.proof --verifier-key {key}")
            # The checkpoint of the old release fits the new log.
            cli("cluster backup --to repository")
            cli.run(f"conclaved drill --file repository --verifier-key {key} --checkpoint saved/audit-root.txt")
            cli("key rotate shop/cards")
            self.assertEqual(cli.run("conclave decrypt", cli.run("conclave encrypt shop/cards", b"new")), b"new")

            old_ceremony = "custody init --threshold 2 --out shares" + "".join(
                f" --custodian {it}={(self.folder / f'cluster/custodians/{it}/recipient.txt').read_text().strip()}" for it in CUSTODIANS
            )
            self.assertIn(b"conclave custody join", cli.attempt(old_ceremony).stderr)

    def test_the_operator_switches_old_certificates_off(self):
        self.upgrade()
        config = self.folder / "cluster/node1/config.toml"
        self.attempt(f"conclaved check --config {config}", check=True)
        config.write_text(config.read_text().replace("[tls]", "[tls]\ncertificates_without_cluster = false"))
        self.assertIn(b"cluster", self.attempt(f"conclaved --config {config}").stderr)

    def test_a_node_says_what_to_run_and_changes_nothing(self):
        for command in ("", "check", "format"):
            self.assert_refused(f"conclaved {command} --config cluster/node1/config.toml", "conclave-upgrade")

    def test_mistakes_are_named_and_leave_nothing(self):
        for old, to, custodians, words in (
            (OLD, "new", CUSTODIANS[:2], "the shares of 3 custodians are needed"),
            (OLD, "new", ("alice", "alice", "bob"), "the shares of 3 custodians are needed"),
            ("cluster/node1/data cluster/node1/data", "new", CUSTODIANS, "give those of a majority"),
            ("cluster/node1", "new", CUSTODIANS, "not the data directory"),
            (OLD, "cluster/node1/data", CUSTODIANS, "overwrites nothing"),
            (OLD, "cluster/node1/data/new", CUSTODIANS, "must be outside"),
        ):
            self.assert_refused(f"conclave-upgrade --from {old} --to {to} {shares(*custodians)}", words)
            self.assertEqual(list(self.folder.glob("new*")), [])

    def test_a_kill_at_any_point_leaves_the_old_directories_and_no_half_result(self):
        """The program is killed when its draft has some files more than in the attempt before, until an attempt gets through."""
        draft, result = self.folder / "new.unfinished", self.folder / "new"
        for files in itertools.count(0, 7):
            # Every other attempt finds what the one before has left.
            if files % 2:
                shutil.rmtree(draft, ignore_errors=True)
            with subprocess.Popen(UPGRADE.split(), executable=PROGRAMS / "conclave-upgrade", cwd=self.folder, stdout=subprocess.PIPE) as it:
                while it.poll() is None and sum(len(names) for _, _, names in os.walk(draft)) < files:
                    pass
                it.kill()
            # Otherwise an upgrade that cannot succeed, for example on a full disk, would be repeated for ever.
            self.assertIn(it.returncode, (0, -signal.SIGKILL), "the upgrade has failed by itself")
            self.assertEqual(self.files(), self.untouched)
            if result.exists():
                break
        self.assertGreater(files, 50)
        self.assertEqual(sorted(it.name for it in result.iterdir()), list(NODES))
