"""Other unmodified clients of AWS KMS. They get only the variables that docs/guides/from-aws.md names."""

import json
import os
import shutil
from base64 import b64decode, b64encode
from pathlib import Path
from unittest import mock

import aws_encryption_sdk
from cluster import needs_download, run
from test_aws import CONTEXT, REGION, SECRET, AwsCase, keys_in

JAVASCRIPT_SDK = "@aws-sdk/client-kms@3.1184.0"


class Clients(AwsCase):
    def setUp(self) -> None:
        super().setUp()
        self.variables = {
            "HOME": str(self.directory),
            "AWS_SHARED_CREDENTIALS_FILE": str(self.file),
            "AWS_ENDPOINT_URL_KMS": self.urls[1],
            "AWS_CA_BUNDLE": self.ca,
            "AWS_DEFAULT_REGION": REGION,
        }

    def assert_opens(self, base64: str):
        self.assertEqual(self.kms.decrypt(CiphertextBlob=b64decode(base64))["Plaintext"], SECRET)

    def test_command_line(self):
        answer = run("aws", "kms", "encrypt", "--key-id", self.key, "--plaintext", SECRET.decode(), **self.variables)
        self.assert_opens(json.loads(answer)["CiphertextBlob"])

    def test_encryption_sdk(self):
        with mock.patch.dict(os.environ, self.variables, clear=True):
            provider = aws_encryption_sdk.StrictAwsKmsMasterKeyProvider(key_ids=[self.key, self.create()])
            sdk = aws_encryption_sdk.EncryptionSDKClient()
            message, _ = sdk.encrypt(source=SECRET, key_provider=provider, encryption_context=CONTEXT)
            discovery = aws_encryption_sdk.DiscoveryAwsKmsMasterKeyProvider()
            self.assertEqual(sdk.decrypt(source=message, key_provider=discovery)[0], SECRET)

    def test_sops(self):
        file, text = self.directory / "secrets.yaml", f"card: {SECRET.decode()}\n"
        file.write_text(text)
        run("sops", "encrypt", "--in-place", "--kms", self.key, "--encryption-context", "app:shop", file, **self.variables)
        self.assertNotIn(SECRET.decode(), file.read_text())
        self.assertEqual(run("sops", "decrypt", file, **self.variables), text)

    def test_curl_with_http_2(self):
        keys = keys_in(self.file)
        answer = run(
            *["curl", "--silent", "--show-error", "--http2", "--cacert", self.ca, "--write-out", "\n%{http_version}"],
            *["--aws-sigv4", f"aws:amz:{REGION}:kms", "--user", f"{keys['aws_access_key_id']}:{keys['aws_secret_access_key']}"],
            *["--header", "x-amz-target: TrentService.Encrypt", "--header", "content-type: application/x-amz-json-1.1"],
            *["--data", json.dumps({"KeyId": self.key, "Plaintext": b64encode(SECRET).decode()}), self.urls[2]],
        )
        body, version = answer.splitlines()
        self.assertEqual(version, "2")
        self.assert_opens(json.loads(body)["CiphertextBlob"])

    @needs_download
    def test_javascript_sdk(self):
        # npm needs the user's settings to find its registry.
        run("npm", "install", "--prefix", self.directory, "--ignore-scripts", "--no-audit", JAVASCRIPT_SDK, **os.environ)
        program = shutil.copy(Path(__file__).with_name("aws.mjs"), self.directory)
        self.assert_opens(run("node", program, SECRET.decode(), **self.variables, AWS_REGION=REGION, NODE_EXTRA_CA_CERTS=self.ca))
