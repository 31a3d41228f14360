"""A job trusts what it sees in its repository, and the cluster judges each repository until somebody gives it up."""

import shutil
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from harness import Process, run, until
from programs import restore
from test_jobs import job
from test_recovery import Watching, has_only_local_backups

ERASING = "--to repository --encrypt --erase-after 1s"


class StoreWithOldLists(BaseHTTPRequestHandler):
    """Knows only the first version of ListObjects, which has no continuation token."""

    def do_GET(self):
        body = b"<ListBucketResult><IsTruncated>true</IsTruncated><NextMarker>kms/a</NextMarker></ListBucketResult>"
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Last-Modified", "Fri, 08 Jan 2027 09:00:00 GMT")
        self.send_header("ETag", '"1"')
        self.end_headers()
        self.wfile.write(body if self.command == "GET" else b"")

    do_HEAD = do_GET


class Repositories(Watching):
    def files(self, pattern="*.backup", folder="repository"):
        return sorted((self.folder / folder).glob(pattern))

    def planned(self, cli):
        return cli("status")["nodes"][0]["recovery"]["repositories"]

    def wait_for_look(self, cli):
        until(lambda: any(planned["backup_index"] for planned in self.planned(cli)))

    def test_a_lost_mount_gets_no_backup_until_its_repository_is_given_up(self):
        with self.start() as cli:
            with job(cli, "first"):
                self.wait_for_look(cli)
            (self.folder / "repository").rename(self.folder / "server")
            self.assertIn(b"Mount it again", cli.attempt("backup take --to repository").stderr)
            with job(cli, "second") as process:
                self.assert_warns(cli, "the repository that was here is gone")
                self.assertFalse((self.folder / "repository").exists())
                self.assertIn(b"`members`", cli.attempt("backup give-up repository --yes --profile app").stderr)
                self.assertIn(b"The cluster has 1", cli.attempt("backup give-up elsewhere --yes").stderr)
                cli("backup give-up repository --yes")
                process.says("keys:")
                until(lambda: "gone" not in self.status(cli) and "no backup" not in self.status(cli))
            self.assertIn(b"GiveUpRepository", cli.data("audit list --start 0 --limit 9999"))

    def test_a_restart_takes_no_backup_and_a_backup_by_hand_deletes_none_that_was_promised(self):
        with self.start() as cli:
            with job(cli, "first", "--to repository --keep 1 --erase-after 2d"):
                self.wait_for_look(cli)
            (first,) = self.files()
            with job(cli, "second", "--to repository --keep 1 --erase-after 2d") as process:
                cli("random 1")
                size = cli("audit root")["size"]
                until(lambda: any(int(file.stem.split("-")[-1]) >= size for file in self.files("*.records")))
                self.assertNotIn("keys:", process.said)
            for _ in range(2):
                cli("backup take --to repository --keep 1")
            self.assertEqual((len(self.files()), self.files()[0]), (3, first))

    def test_a_restored_cluster_writes_only_after_a_take_over(self):
        with self.start() as cli:
            with job(cli, "production"):
                self.wait_for_look(cli)
            key = f"--verifier-key {cli('audit root')['verifier_key']}"
        restore(self.folder, f"--file repository --identity cluster/alice.identity {key} --accept-loss")
        before = self.files("*")
        with self.start() as cli:
            self.assertIn(b"--take-over", cli.attempt("backup take --to repository").stderr)
            with job(cli, "copied", f"--to repository --take-over={'0' * 32}"):
                self.assert_warns(cli, "belongs to another incarnation")
            self.assertEqual(self.files("*"), before)
            incarnation = cli("status")["nodes"][0]["recovery"]["incarnation"]
            with job(cli, "told", f"--to repository --take-over={incarnation}") as process:
                process.says("keys:")
                # As a cluster would that was restored from this one.
                (self.folder / "repository" / f"{self.files()[0].name[:12]}-owner-000000003-000000009-{'1' * 32}.owner").touch()
                self.assert_warns(cli, "has taken this repository over")
            cli("backup take --to repository --take-over")
            self.assertEqual(len(self.files("*.owner")), 4)

    def test_a_list_that_is_cut_off_is_not_taken_for_the_repository(self):
        store = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), StoreWithOldLists))
        Thread(target=store.serve_forever).start()
        self.addCleanup(store.shutdown)
        endpoint = {"AWS_ENDPOINT": f"http://127.0.0.1:{store.server_port}", "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
        with self.start() as cli:
            done = cli.attempt("backup list s3://bucket/kms", **endpoint, AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b")
            self.assertIn(b"list is cut off", done.stderr)

    def test_the_list_has_each_backup_with_its_shares_and_its_health(self):
        with self.start() as cli:
            for _ in range(3):
                cli("backup take --to repository --encrypt")
            self.files()[1].write_bytes(b"")
            listed = cli("backup list repository")["backups"]
            self.assertEqual([backup["health"] for backup in listed], ["good", "bad", "good"])
            self.assertIn("of alice, bob, carol", listed[0]["backup"]["shares"])
            self.assertRegex(cli.run("conclave backup list repository").decode(), f"{self.files()[1].name} .* BAD")

    def test_a_copy_that_returns_is_erased_again_for_the_same_readers_and_the_certificate_waits(self):
        def status():
            (self.folder / "proof").unlink(missing_ok=True)
            until(lambda: cli.attempt("key certificate a/gone --out proof").returncode == 0)
            copies = cli(f"audit verify proof {key}")["destroyed"]["copies"]
            return next(copy["status"] for copy in copies if copy["kind"] == "repository")

        with self.start(destruction_wait_s=1) as cli:
            key = f"--verifier-key {cli('audit root')['verifier_key']}"
            cli("key create a/gone")
            cli(f"backup take {ERASING} --recipient {cli('custody keygen --out safe')['recipient']}")
            (old,) = self.files()
            shutil.copy2(old, self.folder / "mirror")
            cli("key destroy a/gone --force")
            line = f"conclave backup take --every 1d --records-every 1s {ERASING}"
            with Process(line, self.folder / "job.log", cli.variables) as process:
                until(lambda: cli("key get a/gone")["state"] == "DESTROYED" and status() == "erased")
                process.says("was also encrypted to age1")
                shutil.copy2(self.folder / "mirror", old)
                process.says("(?s)from 1 backup.*from 1 backup")
                until(lambda: status() == "erased" and "has come back" not in self.status(cli))
            records = cli.data("audit list --start 0 --limit 9999")
            self.assertIn(b"except in some files", records, "the job has taken its word back meanwhile")
        self.assertNotEqual(old.read_bytes(), (self.folder / "mirror").read_bytes())
        shutil.copy(old, self.folder / "alone.backup")
        run(f"conclave backup verify alone.backup --identity safe {key}", folder=self.folder)

    def test_a_job_that_keeps_up_causes_no_warning(self):
        with self.start(nodes=3) as cli, job(cli, "job"):
            until(lambda: has_only_local_backups(cli))
            for _ in range(3):
                self.register(cli, "demo/first")
                findings = cli("status")["findings"]
                self.assertEqual([it.split(",")[0] for it in findings], ["all backups are on the machines of the nodes"], findings)
