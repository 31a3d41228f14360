"""MinIO and SeaweedFS keep the contract of a repository's storage, which folders and the simulator's store also keep. The program
`storage-contract` has the checks, and this file the servers and their buckets."""

import json
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

import boto3
from botocore.config import Config
from harness import PROGRAMS, Process, dev_cluster, free_port, listens, prerequisite, run

USER, PASSWORD = "conclave", "for-tests-only"


class Contract:
    """One server for all tests of a class, and a bucket for each test."""

    @classmethod
    def setUpClass(cls):
        cls.folder, cls.port = Path(cls.enterClassContext(TemporaryDirectory())), free_port()
        cls.endpoint = f"http://127.0.0.1:{cls.port}"
        cls.start()
        config = Config(proxies={}, request_checksum_calculation="when_required")
        keys = {"aws_access_key_id": USER, "aws_secret_access_key": PASSWORD}
        cls.s3 = boto3.client("s3", "us-east-1", endpoint_url=cls.endpoint, config=config, **keys)
        cls.addClassCleanup(cls.s3.close)

    @classmethod
    def spawn(cls, command, variables):
        variables |= {"HOME": str(cls.folder), "AWS_EC2_METADATA_DISABLED": "true"}
        server = Process(command, cls.folder / "server.log", variables)
        cls.addClassCleanup(server.kill)
        return server

    def check(self, bucket, *checks):
        keys = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
        variables = keys | {"AWS_ENDPOINT": self.endpoint, "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
        run([PROGRAMS / "storage-contract", f"s3://{bucket}/kms", *checks], variables=variables)

    def turn_on_versioning(self, bucket):
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})

    def begin_upload(self, bucket):
        file = {"Bucket": bucket, "Key": "kms/upload-1.backup"}
        upload = self.s3.create_multipart_upload(**file)["UploadId"]
        self.s3.upload_part(**file, UploadId=upload, PartNumber=1, Body=b"part")

    def test_without_versioning(self):
        self.s3.create_bucket(Bucket="plain")
        self.begin_upload("plain")
        self.check("plain", "upload", "files", "no-versions")

    def test_with_versioning(self):
        self.s3.create_bucket(Bucket="kept")
        self.turn_on_versioning("kept")
        self.begin_upload("kept")
        self.check("kept", "upload", "files", "versions")

    def test_with_versioning_that_was_turned_on_late(self):
        self.s3.create_bucket(Bucket="late")
        self.check("late", "before-versioning")
        self.turn_on_versioning("late")
        self.check("late", "after-versioning", "files", "versions")

    def test_with_object_lock(self):
        self.s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        self.s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
        self.check("locked", "locks")


class Minio(Contract, unittest.TestCase):
    @classmethod
    def start(cls):
        settings = {"ROOT_USER": USER, "ROOT_PASSWORD": PASSWORD, "UPDATE": "off", "BROWSER": "off", "CI_CD": "on"}
        command = [prerequisite("tool", "minio"), "server", "--quiet", "--address", f"127.0.0.1:{cls.port}", "store"]
        server = cls.spawn(command, {f"MINIO_{name}": value for name, value in settings.items()})
        server.until(lambda: run(f"curl --fail {cls.endpoint}/minio/health/cluster", check=False).returncode == 0, "it is healthy")


class SeaweedFs(Contract, unittest.TestCase):
    def test_delete_markers_hide_no_backup(self):
        self.s3.create_bucket(Bucket="marked")
        self.turn_on_versioning("marked")
        keys = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": PASSWORD}
        with TemporaryDirectory() as folder, dev_cluster(Path(folder)) as cli:
            cli.variables |= keys | {"AWS_ENDPOINT": self.endpoint, "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1"}
            for _ in range(2):
                cli("backup take --to s3://marked/kms")
            first = self.s3.list_objects_v2(Bucket="marked")["Contents"][0]["Key"]
            files = [{"Bucket": "marked", "Key": f"{first}-{number:020}.records"} for number in range(1100)]
            with ThreadPoolExecutor(4) as pool:
                list(pool.map(lambda file: self.s3.put_object(**file, Body=b"x") and self.s3.delete_object(**file), files))
            listed = cli("backup list s3://marked/kms")["backups"]
            self.assertEqual([backup["health"] for backup in listed], ["good", "good"])

    @classmethod
    def start(cls):
        tester = {"name": USER, "credentials": [{"accessKey": USER, "secretKey": PASSWORD}], "actions": ["Admin"]}
        (cls.folder / "s3.json").write_text(json.dumps({"identities": [tester]}))
        options = [
            *["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none", f"-dir={cls.folder}"],
            *["-volume.max=100", "-volume.minFreeSpace=0", "-master.volumeSizeLimitMB=64"],
            *["-s3", "-s3.port.iceberg=0", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"],
        ]
        for part, port in {"master": free_port(), "volume": free_port(), "filer": free_port(), "s3": cls.port}.items():
            grpc_port = free_port()
            options += [f"-{part}.port={port}", f"-{part}.port.grpc={grpc_port}"]
            # No option moves this socket.
            cls.addClassCleanup(Path(f"/tmp/seaweedfs-{part}-grpc-{grpc_port}.sock").unlink, missing_ok=True)
        server = cls.spawn([prerequisite("tool", "weed"), "-logtostderr", "server", *options], {})
        server.says("added volume server").until(lambda: listens(f"127.0.0.1:{cls.port}"), "the gateway listens")
