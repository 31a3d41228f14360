"""Backups and archives work with a real S3 server, also in a bucket with Object Lock."""

import boto3
from harness import Process, free_address, prerequisite, run
from test_recovery import Case

USER, PASSWORD = "conclave", "for-tests-only"


class Minio(Case):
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
