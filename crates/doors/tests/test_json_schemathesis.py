"""schemathesis makes requests from the OpenAPI description. No answer may be a server error, or differ from the description."""

import json
import os
from pathlib import Path
from unittest import mock

from harness import dev_cluster, prerequisite, run, slow
from test_json import DESCRIPTION, JsonCase

import cluster

SEED, EXAMPLES = "1", os.environ.get("EXAMPLES", "25")
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,response_schema_conformance"


@slow
class Schemathesis(JsonCase):
    def setUp(self) -> None:
        """On a cluster of its own, as an administrator of one keyring. One of all could make the node call random addresses."""
        own = self.enterContext(dev_cluster())
        self.enterContext(mock.patch.object(cluster, "variables", lambda: own.variables))
        super().setUp()
        own(f"access add 'allow {self.principal} audit,read on *'")

    def description(self) -> Path:
        """Answers may gain fields, but those of this release must have only the described ones. Some requests name a key that exists."""
        described = json.loads(json.dumps(DESCRIPTION))
        for name, schema in described["components"]["schemas"].items():
            if "properties" in schema:
                schema["additionalProperties"] = False
                for field in {"key", "name"} & set(schema["properties"]) if name.endswith("Request") else ():
                    if schema["properties"][field].get("type") == "string":
                        schema["properties"][field] = {"anyOf": [{"const": self.key}, schema["properties"][field]]}
        (self.directory / "openapi.json").write_text(json.dumps(described))
        return self.directory / "openapi.json"

    def test_no_server_error_and_no_answer_outside_the_description(self) -> None:
        program, login = Path(prerequisite("schemathesis"), "schemathesis"), self.log_in()
        (self.directory / "schemathesis.toml").write_text(
            f'tls-verify = "{self.ca}"\nrequest-cert = "{login}"\ngeneration.with-security-parameters = false\n'
        )
        options = ["--url", self.urls[0], "--seed", SEED, "--max-examples", EXAMPLES, "--checks", CHECKS, "--phases", "coverage,fuzzing"]
        options += ["--generation-database", "none", "--suppress-health-check", "all", "--header", "Connect-Timeout-Ms: 60000"]
        done = run([program, "run", self.description(), *options], folder=self.directory, variables={"HOME": str(self.directory)})
        self.assertIn(f"Tested: {len(DESCRIPTION['paths'])}\n", done.stdout.decode())
        print(done.stdout.decode().partition("SUMMARY")[2])
