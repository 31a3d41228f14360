"""Backups and archives work with a real S3 server, also in a bucket with Object Lock."""

import time
from datetime import datetime

import boto3
from harness import Process, free_address, prerequisite, run
from test_erasure import ERASING, Destruction
from test_recovery import DAY_S

USER, PASSWORD = "conclave", "for-tests-only"


class Minio(Destruction):
    def setUp(self):
        super().setUp()
        settings = {"ROOT_USER": USER, "ROOT_PASSWORD": PASSWORD, "UPDATE": "off", "BROWSER": "off", "CI_CD": "on"}
        variables = {f"MINIO_{name}": it for name, it in settings.items()} | {"HOME": str(self.folder)}
        address = free_address()
        command, endpoint = [prerequisite("tool", "minio"), "server", "--quiet", "--address", address, "store"], f"http://{address}"
        server = Process(command, self.folder / "minio.log", variables)
        self.addCleanup(server.kill)
        server.until(lambda: run(f"curl --fail {endpoint}/minio/health/cluster", check=False).returncode == 0, "it is healthy")
        self.aws = {"AWS_ENDPOINT": endpoint, "AWS_ALLOW_HTTP": "true", "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=USER, aws_secret_access_key=PASSWORD)
        self.store_variables = self.aws
        self.s3.create_bucket(Bucket="kept")
        self.s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})

    def versions(self, bucket):
        listed = self.s3.list_object_versions(Bucket=bucket)["Versions"]
        names = [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in listed if not it["Key"].endswith(".identity")]
        return [(it["Key"], self.s3.get_object(Bucket=bucket, **it)["Body"].read()) for it in names]

    def count(self, bucket):
        return sum(self.has_material(file) for _, file in self.versions(bucket))

    def test_no_version_in_a_bucket_keeps_destroyed_material_and_all_ten_restore(self):
        self.prepare("s3://kept/kms")
        ten = [name for name, _ in self.versions("kept") if name.endswith(".backup")]
        with self.destroyed() as cli:
            self.assertEqual(self.count("kept"), 10)
            cli(f"cluster backup --to s3://kept/kms {ERASING}")
            self.assertEqual((self.count("kept"), self.states(cli)), (0, ["erased"]))
        self.assertEqual(len(ten), 10)
        for name in ten:
            self.assert_restores(f"s3://kept/{name}")

    def test_a_deleted_backup_that_the_bucket_hides_is_erased_too(self):
        self.prepare("s3://kept/kms", "--encrypt --keep 2")
        self.assertEqual(self.count("kept"), 10)
        with self.destroyed() as cli:
            cli(f"cluster backup --to s3://kept/kms {ERASING}")
            self.assertEqual(self.count("kept"), 0)

    def test_a_copy_under_another_name_keeps_no_hidden_version(self):
        self.prepare("s3://kept/kms")
        key, file = next((key, file) for key, file in self.versions("kept") if key.endswith(".backup"))
        name = key.removeprefix("kms/")
        for copy in f"kms/before-upgrade-{name}", f"kms/.{name}.Ab12Cd", f"kms/{name}~", f"kms-{name}":
            self.s3.put_object(Bucket="kept", Key=copy, Body=file)
        with self.destroyed() as cli:
            cli(f"cluster backup --to s3://kept/kms {ERASING}")
            self.assertEqual([key for key, file in self.versions("kept") if self.has_material(file)], [f"kms-{name}"])

    def test_the_hidden_copy_of_an_overwritten_backup_stays(self):
        self.prepare("s3://kept/kms")
        name = next(name for name, _ in self.versions("kept") if name.endswith(".backup"))
        self.s3.put_object(Bucket="kept", Key=name, Body=b"conclave backup 1\n")
        with self.destroyed() as cli:
            self.assertIn(name.encode(), cli.attempt(f"cluster backup --to s3://kept/kms {ERASING}").stderr)
            self.assertEqual((self.count("kept"), self.states(cli)), (1, ["out-of-reach"]))

    def test_under_object_lock_the_certificate_names_the_date(self):
        self.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 30}}}
        self.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
        began = time.time()
        self.prepare("s3://locked/kms")
        with self.destroyed() as cli:
            cli(f"cluster backup --to s3://locked/kms {ERASING}")
            (copy,) = self.copies(cli, "repository")
            self.assertEqual((self.count("locked"), copy["status"], copy["name"]), (10, "locked", "s3://locked/kms"))
            self.assertTrue(began <= datetime.fromisoformat(copy["time"]).timestamp() - 30 * DAY_S <= time.time() + 1, copy)

    def test_a_locked_bucket_takes_backups_and_an_archive_and_its_errors_are_named(self):
        self.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        self.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
        with self.start() as cli:
            wrong = cli.variables | self.aws | {"AWS_SECRET_ACCESS_KEY": "wrong"}
            cli.variables |= self.aws
            cli("key create a/k")
            for _ in range(2):
                cli("cluster backup --to s3://locked/kms --keep 1")
            cli("audit archive --to s3://locked/audit")
            key = cli("audit root")["verifier_key"]
            cli(f"audit verify s3://locked/audit --verifier-key {key}")
            cli("cluster drill s3://locked/kms")

            listed = self.s3.list_object_versions(Bucket="locked", Prefix="kms/")
            backups = [it for it in listed["Versions"] if it["Key"].endswith(".backup")]
            self.assertEqual(sorted(it["IsLatest"] for it in backups), [False, True], "--keep hides the old backup, and the lock keeps it")
            self.assertIn(b"NoSuchBucket", cli.attempt("cluster backup --to s3://missing/kms").stderr)
            self.assertIn(b"SignatureDoesNotMatch", cli.attempt("cluster backup --to s3://locked/kms", b"", False, **wrong).stderr)
