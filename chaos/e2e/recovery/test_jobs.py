"""Backup jobs take turns, and status says what they find."""

import fcntl
import os
import shutil

from harness import Process, dev_cluster, run, share, until
from programs import is_all_right
from test_recovery import Watching, rotate_root


def job(cli, name, options="--to repository"):
    line = f"conclave cluster backup --every 1d --records-every 1s --take-turns --encrypt {options}"
    return Process(line, cli.folder / f"{name}.log", cli.variables)


class Jobs(Watching):
    def files(self, pattern="*.backup"):
        return sorted((self.folder / "repository").glob(pattern))

    def later_records(self):
        newest = self.files()[-1]
        return [it for it in self.files(f"{newest.name}*.records") if int(it.stem.split("-")[-1]) > int(newest.stem.split("-")[-1])]

    def fault(self, cli, kind):
        return self.metric(cli, rf'backup_fault\S*kind="{kind}"')

    def test_a_second_job_takes_over_and_status_misses_the_last_one(self):
        with self.start(nodes=3) as cli, job(cli, "first") as first:
            self.assert_warns(cli, "all backups are on the machines of the nodes")
            until(self.files)
            with job(cli, "second") as second:
                self.register(cli, "demo/first")
                until(lambda: len(self.files()) == 2)
                self.assertNotIn("keys:", second.said)
                first.kill()
                self.register(cli, "demo/first")
                second.says("keys:")
            self.assert_warns(cli, "no backup job runs any more")
            self.assertEqual(self.fault(cli, "no_job"), 1)
            cli("cluster backup --to repository")
            self.assert_warns(cli, "no backup job runs any more")
            cli("backup give-up repository --yes")
            cli.wait_for("status", is_all_right)
            self.register(cli, "demo/first")
            self.assert_warns(cli, "no backup has 1 of the registered data keys")
            self.assertEqual(self.metric(cli, "backup_missing_data_keys"), 1)

    def test_a_record_just_after_the_first_backup_is_saved_once(self):
        # A full pipe holds the job where it reports the backup that it has stored.
        os.mkfifo(self.folder / "pipe")
        pipe = self.enterContext((self.folder / "pipe").open("r+b", buffering=0))
        pipe.write(bytes(size := fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)))
        line = "sh -c 'exec conclave backup take --every 1d --records-every 1s --to repository >pipe'"
        with self.start() as cli, Process(line, self.folder / "job.log", cli.variables) as process:
            until(self.files)
            cli("random 1")
            pipe.read(size)
            until(lambda: b"ConfirmBackup" in cli.data("audit list --start 0 --limit 9999"))
            end = f"*-{cli('audit root')['size']:020}.records"
            until(lambda: self.files(end), "the confirmation is saved")
            self.assertEqual(process.said, "")

    def test_a_backup_that_is_gone_or_damaged_is_named_and_replaced(self):
        def cut(file):
            file.write_bytes(file.read_bytes()[:-1])

        harms = {
            "gone": lambda: [it.unlink() for it in self.files()],
            "cut": lambda: cut(self.files()[-1]),
            "swapped": lambda: shutil.copy(self.files()[0], self.files()[-1]),
            "records": lambda: cut(until(self.later_records)[-1]),
            "closed": lambda: [cut(it) for it in self.files("*.identity")],
        }
        with self.start() as cli:
            for name, harm in harms.items():
                with self.subTest(name), job(cli, name) as process:
                    self.register(cli, "demo/first")
                    process.says("keys:")
                    until(lambda: "gone or damaged" not in self.status(cli) and self.metric(cli, "backup_missing_data_keys") == 0)
                    self.assertEqual(len(self.files("*.identity")), 3)
                    harm()
                    self.assert_warns(cli, "the newest backup was gone or damaged")
                    until(lambda: self.fault(cli, "job_problem") == 1)
                    process.says("(?s)keys:.*keys:")
                    cli(f"backup verify repository --identity cluster/alice.identity --verifier-key {cli('audit root')['verifier_key']}")

    def test_a_place_that_is_foreign_or_cannot_be_written_is_named(self):
        with dev_cluster() as other:
            other(f"cluster backup --to {self.folder}/repository")
        theirs = self.files("*")
        with self.start() as cli:
            with job(cli, "foreign"):
                self.assert_warns(cli, "backups of another cluster")
            self.assertEqual(self.files("*"), theirs)
            with job(cli, "file", "--to cluster/ca.pem/backups"):
                self.assert_warns(cli, "ca.pem/backups: Not a directory")

    def test_a_full_repository_is_named_and_keeps_its_backup(self):
        line = "conclave cluster backup --to small --encrypt --keep 1"
        steps = f"mount -t tmpfs -o size=256k tmpfs small; {line}; ! cp /dev/zero small/fill 2>&-; ! {line}; cp -r small repository"
        with self.start() as cli:
            (self.folder / "small").mkdir()
            done = run(["unshare", "--map-root-user", "--mount", "sh", "-ec", steps], folder=self.folder, variables=cli.variables)
            self.assertRegex(done.stderr.decode(), "error: small/?: No space left on device")
            cli(f"backup verify repository --identity cluster/alice.identity --verifier-key {cli('audit root')['verifier_key']}")

    def test_only_custodians_and_those_who_may_take_backups_open_them(self):
        with self.start() as cli:
            cli("cluster backup --to repository --encrypt")
            cli("cluster backup --to repository")
            self.assertEqual({it.read_bytes()[:18] for it in self.files()}, {b"age-encryption.org"}, "it stays encrypted")
            key = f"--verifier-key {cli('audit root')['verifier_key']}"
            cli("custody keygen --out stranger")
            self.assertNotEqual(cli.attempt(f"backup verify repository {key} --identity stranger").returncode, 0)
            self.assertIn(b"`backup`", cli.attempt(f"backup identity repository --out no {key} --profile app").stderr)
        cli(f"backup identity repository --out identity {key} {share('carol')}")
        cli(f"backup verify repository {key} --identity identity")

    def test_after_a_rekey_only_the_new_custodians_open_new_backups_and_none_gives_their_identity_away(self):
        with self.start() as cli:
            cli("cluster backup --to repository --encrypt")
            (old,) = self.files()
            rotate_root(cli)
            (key,) = (f"--verifier-key {it}" for it in self.folder.glob("cluster/verifier-key-*.txt"))
            self.assertIn(
                b"no .identity file for you", cli.attempt(f"backup identity repository --out no --identity alice.new {key}").stderr
            )
            until(lambda: cli.attempt("cluster backup --to repository").returncode == 0)
        for file in (old, self.files()[-1]):
            cli(f"backup verify {file} {key} --identity alice.new")
        self.assertNotEqual(cli.attempt(f"backup verify repository {key} --identity cluster/alice.identity").returncode, 0)

    def test_a_job_that_the_cluster_refuses_in_part_is_named(self):
        with self.start() as cli:
            cli("access add 'allow app backup on *'")
            with job(cli, "half", f"--to repository --profile app --verifier-key {cli('audit root')['verifier_key']}"):
                self.assert_warns(cli, "`audit`")
