"""`conclave migrate`. The door of another keyring plays AWS KMS, and boto3 makes and opens the data keys."""

import json
import subprocess
from base64 import b64decode, b64encode

from cluster import PATIENCE_S, PROGRAMS, conclave, variables
from test_aws import REGION, AwsCase, keys_in

COUNT = 40


class Migration(AwsCase):
    def setUp(self) -> None:
        super().setUp()
        keyring = self.tenant()
        self.new_key = f"{keyring}/orders"
        conclave("key", "create", self.new_key)
        self.new_kms = self.client(self.credential(keyring, keyring, "--aws"))
        self.old, self.new = self.directory / "old.jsonl", self.directory / "new.jsonl"
        self.rows, self.plaintexts = [], []
        for number in range(COUNT):
            context = {"order": str(number), "town": "Zürich"} if number % 2 else {}
            made = self.kms.generate_data_key(KeyId=self.key, NumberOfBytes=32, EncryptionContext=context)
            self.rows.append({"id": number, "ciphertext": b64encode(made["CiphertextBlob"]).decode(), "context": context})
            self.plaintexts.append(made["Plaintext"])

    def migrate(self, *options: str, **changed: str) -> subprocess.CompletedProcess:
        self.old.write_text("".join(json.dumps(row) + "\n" for row in self.rows))
        keys = {name.upper(): value for name, value in keys_in(self.file).items()}
        aws = {"AWS_REGION": REGION, "AWS_ENDPOINT_URL_KMS": self.urls[0], "AWS_CA_BUNDLE": self.ca, **keys, **changed}
        command = [PROGRAMS / "conclave", "migrate", self.new_key, "--in", self.old, "--out", self.new, *options]
        done = subprocess.run(command, env=variables() | aws, capture_output=True, text=True, timeout=PATIENCE_S)
        shown = done.stdout + done.stderr + (self.new.read_text() if self.new.exists() else "")
        for secret in [keys["AWS_SECRET_ACCESS_KEY"], *(b64encode(it).decode() for it in self.plaintexts)]:
            self.assertNotIn(secret, shown)
        return done

    def assert_all_moved(self, done: subprocess.CompletedProcess, from_this_run: int) -> None:
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn(f"{COUNT} of {COUNT} data keys, {from_this_run} of them from this run", done.stdout)
        self.kms.disable_key(KeyId=self.key)
        for line, row, plaintext in zip(self.new.read_text().splitlines(), self.rows, self.plaintexts, strict=True):
            moved = json.loads(line)
            blob = b64decode(moved.pop("new_ciphertext"))
            self.assertEqual(moved, row | {"new_key": self.new_key})
            self.assertEqual(self.new_kms.decrypt(CiphertextBlob=blob, EncryptionContext=row["context"])["Plaintext"], plaintext)

    def test_it_stops_at_a_refused_line_and_continues_there(self):
        self.rows[25]["context"]["order"] = "another"
        stopped = self.migrate()
        self.assertEqual(stopped.returncode, 1)
        self.assertIn("line 26: AWS KMS answers InvalidCiphertextException", stopped.stderr)
        earlier = self.new.read_text()
        self.assertEqual(earlier.count("\n"), 25)

        self.rows[25]["context"]["order"] = "25"
        self.assert_all_moved(self.migrate(), COUNT - 25)
        self.assertTrue(self.new.read_text().startswith(earlier))

    def test_it_waits_while_aws_throttles(self):
        conclave("access", "add", f"limit {self.principal} decrypt 16/s on {self.keyring}")
        self.assert_all_moved(self.migrate("--from", self.key), COUNT)

    def test_each_refusal_says_what_to_do(self):
        for options, changed, expected in [
            (["--from", self.create()], {}, "IncorrectKeyException"),
            ([], {"AWS_SECRET_ACCESS_KEY": "0" * 64}, "check that your AWS credentials are valid"),
            ([], {"AWS_SESSION_TOKEN": "two\nlines"}, "a character that is not allowed"),
            ([], {"AWS_METADATA_ENDPOINT": "no address"}, "is not an address"),
            ([], {"AWS_REGION": ""}, "set AWS_REGION"),
            ([], {"AWS_ENDPOINT_URL_KMS": self.urls[0].replace("https", "http")}, "must begin with https://"),
        ]:
            with self.subTest(expected):
                refused = self.migrate(*options, **changed)
                self.assertNotEqual(refused.returncode, 0)
                self.assertIn(expected, refused.stderr)
                self.assertEqual(self.new.read_text(), "")

    def test_a_device_is_refused(self):
        self.new.symlink_to("/dev/null")
        self.assertIn("is not an ordinary file", self.migrate().stderr)
