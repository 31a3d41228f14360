"""The wheels and the archive work outside the checkout, without a compiler. `make test-all` tests those of the real build."""

import os
import platform
import re
import shutil
import sys
import tarfile
import tempfile
import time
import unittest
from functools import cache
from pathlib import Path

from harness import ALL_TESTS, PROGRAMS, ROOT, Process, prerequisite, run, slow, until_exit

# docs/operate/install.md states both.
OLDEST_GLIBC, TAG = "2.34", (2, 35)
# A file of the guide for pytest: its name is in the line before the block.
FILE = re.compile(r"(?ms)`([\w.]+)`:\n\n```\w+\n(.*?)^```$")
FIRST = """
from conclave.testing import dev_cluster
with dev_cluster() as cluster:
    client = cluster.client()
    print(client.decrypt(client.encrypt("demo/first", b"hello")).decode())
"""
# pip needs the user's settings to find its registry. Nothing may lead to Rust or to the checkout.
OUTSIDE = {name: value for name, value in os.environ.items() if not re.match("CARGO|CONCLAVE|PYTHON|RUST", name)}
OUTSIDE |= {"PATH": "/usr/bin:/bin", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}


@cache
def downloads() -> Path:
    out = Path(until_exit(tempfile.TemporaryDirectory()))
    command = [ROOT / "cluster/release/downloads.py", PROGRAMS, out, "conclaved", "conclave", "--level", "9" if ALL_TESTS else "1"]
    run([*command, "--version", "1.2.3~202701020305.09f284ad"], variables=os.environ)
    return out


def download(pattern: str) -> Path:
    (file,) = downloads().glob(pattern)
    return file


class Downloads(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def outside(self, *command, stdin=b"", **variables) -> str:
        return run(command, folder=self.folder, variables=OUTSIDE | variables, stdin=stdin).stdout.decode()

    def install(self, *requirements) -> None:
        self.outside(sys.executable, "-m", "venv", "venv")
        self.outside("venv/bin/pip", "install", *requirements)

    def unpack(self) -> Path:
        with tarfile.open(download("conclave-*-linux-*.tar.gz")) as archive:
            archive.extractall(self.folder, filter="data")
        (top,) = self.folder.glob("conclave-*")
        return top

    def test_the_wheels_are_all_that_the_fixture_needs(self):
        """The environment is not activated. It borrows the libraries of other tests, so that this one needs no registry."""
        python = prerequisite("venv")
        self.outside(python, "-m", "venv", "--without-pip", "venv")
        self.outside(python, "-m", "pip", "--python", "venv", "install", "--no-index", "--no-deps", *downloads().glob("*.whl"))
        libraries = self.outside(python, "-c", "import site; print(site.getsitepackages()[0])").strip()
        for name, text in FILE.findall((ROOT / "docs/integrations/pytest.md").read_text()):
            (self.folder / name).write_text(text)
        self.assertIn("3 passed", self.outside("venv/bin/python", "-m", "pytest", "-q", "test_shop.py", PYTHONPATH=libraries))
        self.assertRegex(self.outside("venv/bin/conclave", "--version"), r"^conclave \d")

    def test_the_names_of_a_preview(self):
        names = sorted(re.sub(r"(many)?linux[-_]\w+", "SYSTEM", file.name) for file in downloads().iterdir())
        version = "1.2.3.dev202701020305+g09f284ad"
        wheels = [f"conclave_client-{version}-py3-none-any.whl", f"conclave_programs-{version}-py3-none-SYSTEM.whl"]
        self.assertEqual(
            names, sorted(["conclave-1.2.3~202701020305.09f284ad-SYSTEM.tar.gz", f"conclave_client-{version}.tar.gz", *wheels])
        )

    def test_the_archive_has_programs_licences_and_the_api(self):
        top = self.unpack()
        self.assertRegex(self.outside(top / "bin/conclaved", "--version"), r"^conclaved \d")
        self.assertIn("rocksdb", (top / "licenses/conclaved.txt").read_text())
        for file in "LICENSE", "manual/reference/openapi.json", "manual/source/proto/conclave/v1/crypto.proto":
            self.assertTrue((top / file).is_file(), file)

    @slow
    def test_from_the_wheels_to_a_decrypted_value(self):
        """Prints the time, which depends on the registry."""
        wheels, began = list(downloads().glob("*.whl")), time.monotonic()
        self.install("--only-binary", ":all:", "--no-cache-dir", *wheels)
        self.assertEqual(self.outside("venv/bin/python", "-c", FIRST), "hello\n")
        print(f"from the wheels to a decrypted value: {time.monotonic() - began:.0f} s")

    @slow
    def test_the_client_installs_from_its_source_archive_and_from_git(self):
        for part in "crates/client/python", "proto":
            shutil.copytree(ROOT / part, self.folder / "clone" / part)
        self.outside("sh", "-c", "cd clone && git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm all")
        for source in download("conclave_client-*.tar.gz"), f"git+file://{self.folder}/clone#subdirectory=crates/client/python":
            shutil.rmtree(self.folder / "venv", ignore_errors=True)
            self.install(source, download("conclave_programs-*.whl"))
            self.assertEqual(self.outside("venv/bin/python", "-c", FIRST), "hello\n")

    @slow
    @unittest.skipUnless(shutil.which("micromamba") and platform.machine() == "x86_64", "conda-forge has the old libraries for x86-64")
    @unittest.skipIf(platform.libc_ver()[1] > "2.36", "a release is built on Debian 12, and this system is newer")
    def test_the_programs_run_on_the_oldest_libraries_that_the_manual_names(self):
        tag = re.search(r"manylinux_(\d+)_(\d+)", download("conclave_programs-*.whl").name)
        self.assertLessEqual((int(tag[1]), int(tag[2])), TAG)
        folders, top = prerequisite("old-libraries").splitlines(), self.unpack()
        old = [f"{folders[0]}/ld-linux-x86-64.so.2", "--inhibit-cache", "--library-path", ":".join(folders)]
        self.assertIn(f"version {OLDEST_GLIBC}", self.outside(old[0], "--version"))
        for program in "conclaved", "conclave":
            loaded = re.findall(r"=> (\S+)", self.outside(*old, "--list", top / "bin" / program))
            self.assertEqual([path for path in loaded if not path.startswith(tuple(folders))], [])
        node = self.enterContext(Process([*old, top / "bin/conclaved", "dev", "--port", "0"], self.folder / "log")).says("# Ready")
        variables = dict(re.findall(r"(?m)^export (CONCLAVE_\w+)='?([^'\n]*)", node.said))
        self.outside(*old, top / "bin/conclave", "encrypt", "demo/first", "--out", "sealed", stdin=b"hello", **variables)
        self.assertEqual(self.outside(*old, top / "bin/conclave", "decrypt", "--in", "sealed", **variables), "hello")
