"""The tools with which companies run AWS KMS and Vault. Each gets only the settings of docs/integrations/tools.md."""

import json
import re

from harness import Process, free_port, prerequisite
from pymongo import MongoClient
from pymongo.encryption import Algorithm, ClientEncryption
from test_aws import REGION, AwsCase, keys_in
from test_vault import MESSAGE, VaultCase

import cluster
from cluster import needs_download, run

AWS = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
provider "aws" {
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  skip_metadata_api_check     = true
}
variable "changed" { type = bool }
variable "root" { type = string }
resource "aws_kms_key" "plain" {
  description             = var.changed ? "cards" : "orders"
  enable_key_rotation     = true
  rotation_period_in_days = var.changed ? 180 : 365
  deletion_window_in_days = 7
  tags                    = { team = var.changed ? "pay" : "shop" }
}
resource "aws_kms_key" "signing" {
  key_usage                = "SIGN_VERIFY"
  customer_master_key_spec = "ECC_NIST_P256"
  is_enabled               = !var.changed
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Sid = var.changed ? "Two" : "One", Effect = "Allow", Principal = { AWS = var.root }, Action = "kms:*", Resource = "*" }]
  })
}
resource "aws_kms_alias" "orders" {
  name          = "alias/orders"
  target_key_id = aws_kms_key.plain.key_id
}
data "aws_kms_key" "by_id" { key_id = aws_kms_key.plain.key_id }
resource "aws_kms_ciphertext" "card" {
  key_id    = aws_kms_alias.orders.name
  plaintext = "attack at dawn"
}
data "aws_kms_secrets" "card" {
  secret {
    name    = "card"
    payload = aws_kms_ciphertext.card.ciphertext_blob
  }
}
output "opened" { value = nonsensitive(data.aws_kms_secrets.card.plaintext["card"]) }
"""

VAULT = """
terraform {
  required_providers {
    vault = { source = "registry.terraform.io/hashicorp/vault" }
  }
}
provider "vault" {}
variable "changed" { type = bool }
variable "mount" { type = string }
resource "vault_mount" "transit" {
  path                      = var.mount
  type                      = "transit"
  description               = var.changed ? "cards" : "orders"
  default_lease_ttl_seconds = 3600
}
resource "vault_transit_secret_backend_key" "orders" {
  backend            = vault_mount.transit.path
  name               = "orders"
  deletion_allowed   = true
  auto_rotate_period = var.changed ? 86400 : 0
}
resource "vault_transit_secret_backend_key" "others" {
  for_each              = { derived = "aes128-gcm96", signing = "ed25519", rsa = "rsa-2048" }
  backend               = vault_mount.transit.path
  name                  = each.key
  type                  = each.value
  derived               = each.key == "derived"
  convergent_encryption = each.key == "derived"
  deletion_allowed      = true
}
data "vault_transit_encrypt" "card" {
  backend   = vault_mount.transit.path
  key       = vault_transit_secret_backend_key.orders.name
  plaintext = "attack at dawn"
}
data "vault_transit_decrypt" "card" {
  backend    = vault_mount.transit.path
  key        = vault_transit_secret_backend_key.orders.name
  ciphertext = data.vault_transit_encrypt.card.ciphertext
}
output "opened" { value = nonsensitive(data.vault_transit_decrypt.card.plaintext) }
"""

PLAYBOOK = """
- hosts: localhost
  gather_facts: false
  tasks:
    - amazon.aws.kms_key: { alias: orders, description: Orders, enable_key_rotation: true, tags: { team: shop }, state: "{{ state }}" }
    - amazon.aws.kms_key_info: { alias: orders }
"""


def follow_a_life(case: cluster.Case, configuration: str, **variables: str) -> None:
    """Applies, changes, destroys and applies again. After each apply, the plan is empty."""
    (case.directory / "main.tf").write_text(configuration)
    program = [prerequisite("tool", "tofu"), f"-chdir={case.directory}"]

    def tofu(*arguments: str, changed: str = "false") -> str:
        return run(*program, *arguments, "-no-color", **variables | {"HOME": str(case.directory), "TF_VAR_changed": changed})

    def apply(changed: str) -> str:
        printed = tofu("apply", "-auto-approve", changed=changed)
        case.assertIn(f'opened = "{MESSAGE.decode()}"', printed)
        case.assertIn("No changes.", tofu("plan", changed=changed))
        return printed

    tofu("init", *[f"-plugin-dir={it}" for it in prerequisite("providers").splitlines()])
    case.assertIn("5 added" if "vault" in configuration else "4 added", apply("false"))
    case.assertIn("0 added, 2 changed, 0 destroyed", apply("true"))
    tofu("destroy", "-auto-approve", changed="true")
    apply("false")


@needs_download
class ForAws(AwsCase):
    def setUp(self) -> None:
        super().setUp()
        self.variables = {
            "HOME": str(self.directory),
            "AWS_SHARED_CREDENTIALS_FILE": str(self.file),
            "AWS_ENDPOINT_URL": self.urls[1],
            "AWS_CA_BUNDLE": self.ca,
            "AWS_REGION": REGION,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def states(self) -> list[str]:
        return sorted(self.describe(it["KeyId"])["KeyState"] for it in self.kms.list_keys()["Keys"] if it["KeyArn"] != self.key)

    def test_opentofu(self) -> None:
        follow_a_life(self, AWS, **self.variables, TF_VAR_root=f"arn:aws:iam::{self.describe(self.key)['AWSAccountId']}:root")
        self.assertEqual(self.states(), ["Enabled", "Enabled", "PendingDeletion", "PendingDeletion"])

    def test_ansible(self) -> None:
        playbook, programs = self.directory / "playbook.yml", prerequisite("ansible")
        playbook.write_text(PLAYBOOK)

        def changes(state: str) -> int:
            printed = run(f"{programs}/ansible-playbook", playbook, "--extra-vars", f"state={state}", **self.variables, LANG="C.UTF-8")
            return int(re.findall(r"changed=(\d+)", printed)[-1])

        self.assertEqual([changes("present"), changes("present"), self.states()], [1, 0, ["Enabled"]])
        self.assertEqual([changes("absent"), self.states()], [1, ["PendingDeletion"]])

    def test_mongodb(self) -> None:
        port = free_port()
        command = [prerequisite("tool", "mongod"), "--dbpath", self.directory, "--port", str(port), "--nounixsocket"]
        self.addCleanup(Process(command, self.directory / "mongod.log").kill)
        mongo, keys = self.enterContext(MongoClient("127.0.0.1", port)), keys_in(self.file)
        providers = {"aws": {"accessKeyId": keys["aws_access_key_id"], "secretAccessKey": keys["aws_secret_access_key"]}}
        master = {"region": REGION, "key": self.key, "endpoint": self.urls[0].removeprefix("https://")}

        def encryption() -> ClientEncryption:
            return self.enterContext(ClientEncryption(providers, "keys.keys", mongo, mongo.codec_options, {"aws": {"tlsCAFile": self.ca}}))

        key = encryption().create_data_key("aws", master)
        card = encryption().encrypt("4111 1111", Algorithm.AEAD_AES_256_CBC_HMAC_SHA_512_Random, key)
        encryption().rewrap_many_data_key({}, "aws", master | {"key": self.create()})
        self.kms.disable_key(KeyId=self.key)
        self.assertEqual(encryption().decrypt(card), "4111 1111")

    def test_cosign(self) -> None:
        sign_with_cosign(self, f"awskms://{self.urls[0].removeprefix('https://')}/alias/cosign", **self.variables)


@needs_download
class ForVault(VaultCase):
    def setUp(self) -> None:
        super().setUp()
        self.variables = {"HOME": str(self.directory), "VAULT_ADDR": self.urls[0], "VAULT_CACERT": self.ca, "VAULT_TOKEN": self.token}

    def test_opentofu(self) -> None:
        follow_a_life(self, VAULT, **self.variables, TF_VAR_mount=f"{self.keyring}/transit")

    def test_cosign(self) -> None:
        sign_with_cosign(self, "hashivault://cosign", **self.variables, TRANSIT_SECRET_ENGINE_PATH=self.keyring)


def sign_with_cosign(case: cluster.Case, key: str, **variables: str) -> None:
    """Without Sigstore's services."""
    blob, bundle, public, config = (case.directory / it for it in ["blob", "bundle", "cosign.pub", "config"])
    blob.write_bytes(MESSAGE)
    config.write_text(json.dumps({"mediaType": "application/vnd.dev.sigstore.signingconfig.v0.2+json"}))
    root = case.directory / "root"
    root.write_text(json.dumps({"mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1"}))
    cosign, offline = prerequisite("tool", "cosign"), ["--bundle", bundle, "--trusted-root", root]
    run(cosign, "generate-key-pair", "--kms", key, "--output-key-prefix", public.with_suffix(""), **variables)
    run(cosign, "sign-blob", "--yes", "--key", key, "--signing-config", config, *offline, blob, **variables)
    for verifier in [key, public]:
        run(cosign, "verify-blob", "--key", verifier, "--insecure-ignore-tlog", *offline, blob, **variables)
    blob.write_bytes(b"retreat")
    with case.assertRaisesRegex(AssertionError, "cosign failed"):
        run(cosign, "verify-blob", "--key", key, "--insecure-ignore-tlog", *offline, blob, **variables)
