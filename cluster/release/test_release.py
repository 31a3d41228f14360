"""Whoever downloads a release can verify it, and can read its manual without a checkout."""

import re
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

import manual


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))


class Manual(Case):
    def test_no_link_is_dead_or_leaves_the_package(self):
        manual.copy_manual(self.folder)
        links = [
            page.parent / path
            for page in self.folder.rglob("*.md")
            for path in re.findall(r'(?:\]\(|src=")(?!https?:)([^)#"]+)', page.read_text(encoding="utf-8"))
        ]
        present = set(self.folder.resolve().rglob("*"))
        self.assertEqual([it for it in links if it.resolve() not in present], [])
        self.assertIn((self.folder / "source/cluster/monitoring/alerts.yml").resolve(), [it.resolve() for it in links])

    def test_a_link_keeps_its_anchor_or_names_the_path(self):
        page = manual.relink(manual.ROOT / "docs/operate/install.md", {manual.ROOT / "SECURITY.md"})
        self.assertIn("[the release key](../source/SECURITY.md#the-release-key)", page)
        self.assertIn("(`cluster/debian/test.sh` in the source code)", page)

    def test_every_pattern_finds_a_file(self):
        self.assertEqual([it for it in manual.PACKAGED if not any(manual.ROOT.glob(it))], [])


class Instrumented(Case):
    def test_unused_code_may_call_what_is_left_out_and_the_counts_are_written(self):
        (self.folder / "part.c").write_text("void left_out(void); void unused(void) { left_out(); } void used(void) {}")
        (self.folder / "main.rs").write_text('unsafe extern "C" { fn used(); } fn main() { unsafe { used() } }')
        flags = tomllib.loads((manual.ROOT / "cluster/release/instrumented.toml").read_text())["build"]["rustflags"]
        for command in (
            ["cc", "-c", "-fPIC", "-ffunction-sections", "part.c"],
            ["rustc", "-Cprofile-generate=counts", "-Clink-arg=part.o", *flags, "main.rs"],
            ["./main"],
        ):
            subprocess.run(command, cwd=self.folder, check=True)
        (counts,) = (self.folder / "counts").iterdir()
        self.assertGreater(counts.stat().st_size, 200)


class Verification(Case):
    """Runs the command that the manual prints."""

    SIGN = "sha256sum -- *.deb >SHA256SUMS && rm -f SHA256SUMS.sig && ssh-keygen -Y sign -n conclave-release -f ../{} SHA256SUMS"

    def is_verified_after(self, change):
        release = Path(tempfile.mkdtemp(dir=self.folder)) / "release"
        release.mkdir()
        make = f"""
            for key in ours theirs; do ssh-keygen -q -t ed25519 -N '' -f ../$key; done
            echo "conclave $(cat ../ours.pub)" >../signers
            echo node >conclaved_1.deb
            echo client >conclave_1.deb
            {self.SIGN.format("ours")}
            {change}
        """
        subprocess.run(["bash", "-euc", make], cwd=release, check=True, capture_output=True)
        page = (manual.ROOT / "docs/operate/install.md").read_text(encoding="utf-8")
        [command] = re.findall(r"^    ssh-keygen -Y verify.*?\n\n", page, re.MULTILINE | re.DOTALL)
        done = subprocess.run(["bash", "-c", command], cwd=release, check=False, capture_output=True, text=True)
        self.assertEqual("verified" in done.stdout.splitlines(), done.returncode == 0)
        return done.returncode == 0

    def test_an_unchanged_release_is_verified(self):
        self.assertTrue(self.is_verified_after("true"))

    def test_no_changed_release_is_verified(self):
        for change in (
            "echo more >>conclave_1.deb",
            "rm conclave_1.deb",
            "rm SHA256SUMS.sig",
            "touch conclave_2.deb",
            "touch .hidden",
            "ln -s nowhere conclave_2.deb",
            "mkdir conclave_2.deb",
            "touch conclave_2.deb && sha256sum conclave_2.deb >>SHA256SUMS",
            self.SIGN.format("theirs"),
        ):
            with self.subTest(change):
                self.assertFalse(self.is_verified_after(change))
