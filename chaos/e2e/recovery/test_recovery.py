"""An operator who follows docs/operate/disaster-recovery.md can recover, and learns beforehand if they could not."""

import json
import os
import pty
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

import probes
from harness import PATIENCE_S, PROGRAMS, Process, dev_cluster, run, share, until
from programs import certify, is_all_right, restore

DAY_S = 86_400


def schedule(cli, options):
    return Process(f"conclave cluster backup --every 1d --records-every 1s {options}", cli.folder / "schedule.log", cli.variables)


def has_only_local_backups(cli):
    """Whether nothing else is wrong. In a test, the repository is on the machine of the nodes."""
    return [it.split(",")[0] for it in cli("status")["findings"]] == ["all backups are on the machines of the nodes"]


def begin_rotation(cli):
    cli("custody rotate-root")
    for who in ("alice", "bob", "carol"):
        cli(f"custody keygen --out {who}.new")
        cli(f"custody join --profile {who} --identity {who}.new")
    digest = cli("custody status")["nodes"][0]["handover"]["digest"]
    for who in ("alice", "bob"):
        cli(f"custody approve {digest} {share(who)}")


def rotate_root(cli):
    begin_rotation(cli)
    for who in ("alice", "bob", "carol"):
        cli(f"custody accept --profile {who} --identity {who}.new --out {who}.share")
    for who in ("alice", "bob"):
        cli(f"custody unseal --profile {who} --identity {who}.new --share {who}.share")


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, **options):
        return dev_cluster(self.folder, **options)

    def papers(self, cli):
        """Saves a checkpoint, and returns the options for a restore."""
        cli.write("checkpoint", cli.run("conclave audit root"))
        return f"--verifier-key {cli('audit root')['verifier_key']} --checkpoint checkpoint"

    def register(self, cli, key):
        """Returns the command that opens a new data key, and its answer."""
        line = "conclave datakey decrypt " + cli(f"datakey generate {key} --register")["data_key_id"]
        return line, cli.run(line)


class Restore(Case):
    def test_the_simplest_backup_loses_nothing(self):
        with self.start() as cli:
            cli("key create a/k")
            ciphertext = cli.run("conclave encrypt a/k", b"secret")
            cli("cluster backup --out monday.backup")
            papers = self.papers(cli)
        self.assertNotIn(b"would be refused", run(f"conclaved drill --file monday.backup {papers}", folder=self.folder).stdout)
        restore(self.folder, f"--file monday.backup {papers}")
        with self.start() as cli:
            self.assertEqual(cli.run("conclave decrypt", ciphertext), b"secret")

    def test_a_repository_that_began_in_clear_restores_its_newest_encrypted_backup(self):
        with self.start() as cli:
            cli("key create a/old")
            cli("cluster backup --to repository")
            cli("key create a/new")
            ciphertext = cli.run("conclave encrypt a/new", b"secret")
            recipient = cli("custody keygen --out identity")["recipient"]
            key = f"--verifier-key {cli('audit root')['verifier_key']}"
            cli(f"cluster backup --to repository --recipient {recipient} {key}")
            cli(f"backup verify repository {key} --identity identity")
            self.assertIn(b"--identity", cli.attempt(f"backup verify repository {key}").stderr)
            papers = self.papers(cli)
        # The older backup would open without the identity, but lacks a key.
        refused = run(f"conclaved drill --file repository {papers}", folder=self.folder, check=False)
        self.assertTrue(refused.returncode != 0 and b"--identity" in refused.stderr, refused)
        restore(self.folder, f"--file repository {papers} --identity identity")
        with self.start() as cli:
            self.assertEqual(cli.run("conclave decrypt", ciphertext), b"secret")

    def test_a_data_key_opens_although_the_rotation_of_its_key_is_lost(self):
        with self.start() as cli:
            cli("key create a/k --deactivate-old-versions")
            opening, data_key = self.register(cli, "a/k")
            cli("cluster backup --to repository")
            cli("key rotate a/k")
            cli.wait_for("key get a/k", lambda it: it["versions"][0]["state"] == "DEACTIVATED")
            cli.write("records", cli.data("audit list --start 0 --limit 9999"))
            papers = self.papers(cli)
        drill = run(f"conclaved drill --file repository --records records {papers}", folder=self.folder)
        self.assertIn(b"would be refused", drill.stdout)
        restore(self.folder, f"--file repository --records records {papers} --accept-loss --report-json report")
        changes = json.loads(cli.read("report"))["changes"]
        self.assertEqual([it["operation"] for it in changes["lost"]], ["RotateKey", "RewrapDataKeys"])
        self.assertEqual([(it["operation"], it["version"]) for it in changes["withheld"]], [("DeactivateKey", 1)])
        with self.start() as cli:
            self.assertEqual(cli.run(opening), data_key)

    def test_until_goes_back_to_just_before_a_mistake(self):
        with self.start() as cli:
            cli("key create a/k")
            cli("key create a/other")
            opening, data_key = self.register(cli, "a/k")
            cli("cluster backup --to repository")
            cli("key suspend a/other")
            mistake = cli("audit root")["size"]
            cli("key deactivate a/k")
            for number in range(30):
                cli(f"key label a/other number={number}")
            # This backup is too new, so the restore must choose the other one.
            cli("cluster backup --to repository")
            papers = self.papers(cli)
        restore(self.folder, f"--file repository {papers} --until {mistake} --report report")
        self.assertEqual(len(re.findall("DeactivateKey|UpdateKeyLabels", cli.read("report").decode())), 31)
        with self.start() as cli:
            self.assertEqual(cli.run(opening), data_key)
            self.assertEqual(cli("key get a/other")["state"], "SUSPENDED")
            self.assertIn(b"DeactivateKey", cli.data(f"audit list --start {mistake} --limit 1"))
            cli("key suspend a/k")
            cli.write("records", cli.data("audit list --start 0 --limit 9999"))
            papers = self.papers(cli)
        # A second disaster, before the restored cluster has a backup.
        line = f"conclaved drill --file repository --records records {papers} --report-json report"
        run(f"{line} --until {mistake}", folder=self.folder)
        self.assertEqual([it["key"] for it in json.loads(cli.read("report"))["changes"]["made_again"]], ["a/other", "a/k"])
        self.assertIn(f"--until {mistake}", run(line, folder=self.folder, check=False).stderr.decode())

    def test_until_keeps_the_compromise_of_a_key_that_was_not_active_yet(self):
        with self.start() as cli:
            cli("key create a/next --pre-active")
            cli("cluster backup --out backup")
            mistake = cli("audit root")["size"]
            cli("key deactivate demo/first")
            cli("key activate a/next")
            cli("key compromise a/next")
            cli.write("records", cli.data("audit list --start 0 --limit 9999"))
            papers = self.papers(cli)
        restore(self.folder, f"--file backup --records records {papers} --until {mistake}")
        with self.start() as cli:
            self.assertEqual([cli(f"key get {it}")["state"] for it in ("demo/first", "a/next")], ["ACTIVE", "COMPROMISED"])

    def test_a_second_restore_does_not_end_what_the_first_has_brought_back(self):
        with self.start() as cli:
            cli("key create a/k")
            cli("cluster backup --out before")
            cli("key rotate a/k")
            cli("cluster backup --out after")
            cli("key deactivate a/k --version 1")
            cli.write("records", cli.data("audit list --start 0 --limit 9999"))
            papers = self.papers(cli)
        restore(self.folder, f"--file before --records records {papers} --accept-loss")
        with self.start() as cli:
            cli("key enable a/k --version 1")
            cli.write("records", cli.data("audit list --start 0 --limit 9999"))
            line = f"conclaved drill --records records {self.papers(cli)} --file"
        run(f"{line} before", folder=self.folder)
        self.assertIn(b"this backup would end it again", run(f"{line} after", folder=self.folder, check=False).stderr)


class Watching(Case):
    def status(self, cli):
        done = run("conclave status", folder=self.folder, variables=cli.variables)
        return (done.stdout + done.stderr).decode()

    def cluster_id(self, cli):
        return re.findall("[0-9a-f]{32}", cli("audit root")["verifier_key"])[0]

    def assert_warns(self, cli, words):
        until(lambda: words in self.status(cli))
        self.assertEqual(cli("status")["verdict"], "act-soon")

    def metric(self, cli, name):
        text = probes.curl(cli, f"http://{cli.address('METRICS')}/metrics")[1].decode()
        return float(re.findall(rf"^conclave_{name}\S* (\S+)", text, re.MULTILINE)[0])


class Warnings(Watching):
    def test_all_right_needs_a_backup_with_every_version_and_a_schedule_takes_it(self):
        with self.start(nodes=3) as cli:
            self.assert_warns(cli, "the cluster has no backup")
            self.assertEqual(self.metric(cli, "backup_age_seconds"), float("inf"))
            cli("cluster backup --out first.backup")
            cli.wait_for("status", is_all_right)
            cli("key create a/k")
            self.assert_warns(cli, "no backup has 1 of the key versions")
            self.assertEqual(self.metric(cli, "backup_missing_versions"), 1)
            with schedule(cli, "--to repository"):
                until(lambda: list(self.folder.glob("repository/*.backup")) and has_only_local_backups(cli))
                cli("key rotate a/k")
                until(lambda: len(list(self.folder.glob("repository/*.backup"))) == 2)
                until(lambda: has_only_local_backups(cli))
                until(lambda: list(self.folder.glob("repository/*.early")))
        with self.start(behind_s=-2 * DAY_S) as cli:
            self.assert_warns(cli, "the newest backup is 48 hours old")

    def test_no_backup_is_advised_while_the_cluster_refuses_one(self):
        with self.start() as cli:
            begin_rotation(cli)
            self.assertIn(b"the root key is being rotated", cli.attempt("cluster backup --out refused").stderr)
            self.assert_warns(cli, "the cluster has no backup: finish the rotation")

    def test_one_voter_and_custodians_whose_certificates_end_are_named(self):
        with self.start() as cli:
            self.assert_warns(cli, "only one voter")
            cluster = self.cluster_id(cli)
            for who in ("alice", "bob"):
                certify(self.folder / "cluster", who, f"conclave://{cluster}/principal/{who}", behind_s=30 * DAY_S - 10)
                cli(f"custody rehearse {share(who)}")
            self.assert_warns(cli, "2 custodians are needed")
            for who in ("alice", "bob"):
                certify(self.folder / "cluster", who, f"conclave://{cluster}/principal/{who}")
                cli(f"custody rehearse {share(who)}")
            until(lambda: "custodians are needed" not in self.status(cli))

    def test_a_node_whose_certificate_has_ended_is_not_ready(self):
        with self.start() as cli:
            ready = f"http://{cli.address('METRICS')}/ready"
            self.assertEqual(probes.curl(cli, ready)[0], 200)
            cluster = self.cluster_id(cli)
            certify(self.folder / "cluster", "node1", f"conclave://{cluster}/node/1", behind_s=30 * DAY_S - 10)
            until(lambda: b"TLS handshake" in probes.curl(cli, ready)[1])
            certify(self.folder / "cluster", "node1", f"conclave://{cluster}/node/1")
            until(lambda: probes.curl(cli, ready)[0] == 200)


class Mistakes(Case):
    def at_a_terminal(self, cli, line, answer):
        """Returns the exit code, and what the terminal shows."""
        ours, theirs = pty.openpty()
        command = [PROGRAMS / "conclave", *line.split()]
        with subprocess.Popen(command, cwd=cli.folder, env=cli.variables, stdin=theirs, stderr=theirs, stdout=subprocess.PIPE) as process:
            os.close(theirs)
            shown = b""
            while b" it?" not in shown:
                shown += os.read(ours, 4096)
            os.write(ours, answer)
            process.communicate(timeout=PATIENCE_S)
        os.close(ours)
        return process.returncode, shown.decode()

    def test_an_end_for_ever_asks_at_a_terminal_and_warns_in_a_script(self):
        with self.start() as cli:
            cli("key create a/k")
            opening, data_key = self.register(cli, "a/k")
            deletion = opening.replace("conclave datakey decrypt", "datakey delete")
            for line, words in (("key deactivate a/k", "wraps 1 registered data key"), (deletion, "under key a/k")):
                code, shown = self.at_a_terminal(cli, line, b"\n")
                self.assertTrue(code != 0 and words in shown, shown)
                self.assertEqual(cli.run(opening), data_key)
            self.assertEqual(self.at_a_terminal(cli, deletion, b"y\n")[0], 0)
            self.assertIn(b'{"warning":"Nobody can undo this', cli.attempt("key deactivate a/k --version 1", check=True).stderr)
            done = run("conclave key deactivate a/k", folder=self.folder, variables=cli.variables)
            self.assertIn(b"warning: Nobody can undo this", done.stderr)
            self.assertEqual(cli("key get a/k")["state"], "DEACTIVATED")

    def test_waiting_for_a_rewrap_fails_if_data_keys_are_left(self):
        with self.start() as cli:
            cli("key create a/k --rewrap-by-hand")
            self.register(cli, "a/k")
            cli("key rotate a/k")
            cli("key disable a/k --version 1")
            self.assertIn(b"DATA_KEYS_LEFT", cli.attempt("key rewrap a/k --wait").stderr)
            cli("key enable a/k --version 1")
            cli("key rewrap a/k --wait")
