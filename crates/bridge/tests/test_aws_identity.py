"""The ways in which the bridge gets its identity for AWS."""

import hashlib
import json

from world import BRIDGE, FAST, PRINCIPAL, Case, clouds, conclave, identity, run

# The fake takes the account from an access key that begins with `role`.
ACCOUNT = "999999999999"


class Identity(Case):
    def round_with_profile(self, *lines: str) -> None:
        """The round succeeds only in the target's account."""
        conclave("cloud", "target", "add", f"{self.keyring}/aws", "--aws", f"{ACCOUNT}/eu-central-1")
        (folder := self.directory / ".aws").mkdir(exist_ok=True)
        (folder / "config").write_text("\n".join(["[default]", *lines, ""]))
        own = {"HOME": str(self.directory), "AWS_ENDPOINT_URL": clouds().variables()["AWS_ENDPOINT_URL"]}
        run(BRIDGE, "--keyring", self.keyring, "--once", *FAST, AWS_EC2_METADATA_DISABLED="true", **own, **identity(PRINCIPAL))

    def test_a_process(self) -> None:
        (file := self.directory / "keys").write_text(json.dumps({"Version": 1, "AccessKeyId": f"role{ACCOUNT}", "SecretAccessKey": "s"}))
        self.round_with_profile(f"credential_process = cat {file}")

    def test_identity_center(self) -> None:
        (cache := self.directory / ".aws/sso/cache").mkdir(parents=True)
        token = {"accessToken": "portal", "expiresAt": "2100-01-01T00:00:00Z"}
        (cache / f"{hashlib.sha1(b'acme').hexdigest()}.json").write_text(json.dumps(token))
        session = ["[sso-session acme]", "sso_region = eu-central-1", "sso_start_url = https://portal.invalid/start"]
        self.round_with_profile("sso_session = acme", f"sso_account_id = {ACCOUNT}", "sso_role_name = bridge", *session)

    def test_a_role_is_in_the_partition_of_its_region(self) -> None:
        regions = {"eu-central-1": "aws", "eusc-de-east-1": "aws-eusc", "us-gov-west-1": "aws-us-gov", "us-isob-east-1": "aws-iso-b"}
        for region in regions:
            conclave("cloud", "target", "add", f"{self.keyring}/{region}", "--aws", f"{ACCOUNT}/{region}")
        clouds().aws.assumed.clear()
        self.round("--aws-role", "bridge")
        self.assertEqual(set(clouds().aws.assumed), {f"arn:{it}:iam::{ACCOUNT}:role/bridge" for it in regions.values()})
