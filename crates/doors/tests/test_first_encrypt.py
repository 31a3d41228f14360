"""Runs the programs of docs/guides/first-encrypt.md, as the page has them. The tests of the Python client run the one in Python."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from harness import PROGRAMS, ROOT, TARGET, Process, prerequisite, run, slow
from test_aws_clients import JAVASCRIPT_SDK

PAGE = (ROOT / "docs/guides/first-encrypt.md").read_text()


def block(heading: str, language: str) -> str:
    (code,) = re.findall(rf"(?ms)^```{language}\n(.*?)^```$", PAGE.split(f"# {heading}\n")[1].split("\n## ")[0])
    return code


class FirstEncrypt(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        start = block("The first encrypt", "sh") + " --port 0 --log error"
        node = cls.enterClassContext(Process(start, cls.folder / "log")).says(r"(?m)^# Ready.*\n")
        cls.exports = "".join(re.findall(r"(?m)^export .*\n", node.said))

    def shell(self, script: str) -> str:
        """Returns the output. Whatever the SDK lacks, it must not ask AWS."""
        self.assertRegex(self.exports, r"AWS_ENDPOINT_URL_KMS='https://(127\.0\.0\.1|localhost):")
        variables = {"HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true"}
        return run(["bash", "-euo", "pipefail", "-c", self.exports + script], folder=self.folder, variables=variables).stdout.decode()

    def test_rust(self) -> None:
        _, code = (ROOT / "crates/client/examples/first_encrypt.rs").read_text().split(")]\n\n", 1)
        self.assertEqual(block("Rust", "rust"), code)
        self.assertEqual(self.shell(f"'{PROGRAMS}/examples/first_encrypt'"), "hello\n")

    @slow
    def test_rust_without_the_default_features(self) -> None:
        """In a project of its own, because our workspace switches all features on."""
        project, target = self.folder / "first", TARGET / "light-client"

        def cargo(line: str, folder: Path = project) -> None:
            subprocess.run(["cargo", "--quiet", *line.split()], cwd=folder, env=os.environ | {"CARGO_TARGET_DIR": str(target)}, check=True)

        cargo("new first --vcs none", self.folder)
        shutil.copy(ROOT / "Cargo.lock", project)
        cargo(f"add conclave-client --path {ROOT}/crates/client --no-default-features")
        cargo("add tokio --features macros,rt-multi-thread")
        (project / "src/main.rs").write_text(block("Rust", "rust"))
        cargo("build --config profile.dev.debug=false")
        self.assertEqual(self.shell(f"'{target}/debug/first'"), "hello\n")
        for convert, refused in [
            ('pkcs12 -export -in "$CONCLAVE_CERT" -inkey "$CONCLAVE_CERT_KEY" -passout pass:', "a PKCS#12 file in this build"),
            ('pkcs8 -topk8 -in "$CONCLAVE_CERT_KEY" -passout pass:secret', "a key with a passphrase in this build"),
        ]:
            self.assertIn(refused, self.shell(f"openssl {convert} -out key; ! CONCLAVE_CERT_KEY=key '{target}/debug/first' 2>&1"))

    def test_curl(self) -> None:
        self.assertEqual(self.shell(block("curl", "sh")), "hello\n")

    @slow
    def test_node(self) -> None:
        # npm needs the user's settings to find its registry.
        run(["npm", "install", "--prefix", self.folder, "--ignore-scripts", "--no-audit", JAVASCRIPT_SDK], variables=os.environ)
        (self.folder / "first.mjs").write_text(block("Node.js", "js"))
        self.assertEqual(self.shell(block("Node.js", "sh")), "hello\n")

    @slow
    def test_java(self) -> None:
        (self.folder / "First.java").write_text(block("Java", "java"))
        self.assertEqual(self.shell(block("Java", "sh")), "hello\n")

    @slow
    def test_grpcurl(self) -> None:
        function, *calls = block("grpcurl", "sh").splitlines()
        path = f"PATH={Path(prerequisite('tool', 'grpcurl')).parent}:$PATH"
        self.assertEqual(len(calls), 3)
        for call, shown in (it.split("# ") for it in calls):
            self.assertIn(shown, self.shell(f"{path}\n{function}\n{call} 2>&1 || true"))
