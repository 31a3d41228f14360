"""Tests that the build cache never changes a result, that steps report what they did not run, and that the checks of layers work."""

import os
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
MANIFEST = '[package]\nname = "toy"\nversion = "0.1.0"\nedition = "2024"\n'


class Case(unittest.TestCase):
    def setUp(self):
        self.folder = Path(tempfile.mkdtemp(prefix="with space "))
        self.addCleanup(shutil.rmtree, self.folder)
        self.environment = {name: value for name, value in os.environ.items() if name not in ("STEP_REPORT", "ALL_TESTS")}
        self.environment |= {"CI": "true", "CARGO_TARGET_DIR": str(self.folder), "CONCLAVE_CI_CACHE": str(self.folder / "cache")}

    def call(self, *command, status=0, **variables):
        done = subprocess.run(
            command, env=self.environment | variables, capture_output=True, text=True, check=False, start_new_session=True
        )
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr


class Cache(Case):
    def setUp(self):
        super().setUp()
        self.clone, self.target = self.folder / "first", self.folder / "cache/checkout/target"
        for name in (".ci", ".cargo", "src"):
            (self.clone / name).mkdir(parents=True)
        shutil.copy(HERE / "cached", self.clone / ".ci")
        for name, text in {"Cargo.toml": MANIFEST, ".cargo/config.toml": "", ".cargo/cxx": "", ".cargo/rustc": "", "note": ""}.items():
            (self.clone / name).write_text(text)
        self.edit("one")
        for command in ("init", "add .", "-c user.name=test -c user.email=test@example.net -c commit.gpgsign=false commit -m first"):
            self.call("git", "-C", self.clone, *command.split())
        self.check_build("one", compiles=True)

    def edit(self, word):
        main = self.clone / "src/main.rs"
        main.write_text(f'fn main() {{ println!("says {word}"); }}')
        os.utime(main, (0, 0))

    def cached(self, script, **options):
        return self.call(self.clone / ".ci/cached", "sh", "-ec", script, **options)

    def check_build(self, word, *, compiles, **variables):
        output = self.cached("cargo build --offline; target/debug/toy", **variables)
        self.assertIn(f"says {word}", output)
        self.assertEqual("Compiling" in output, compiles, output)

    def test_another_clone_compiles_nothing(self):
        self.call("git", "clone", self.clone, self.folder / "second")
        self.clone = self.folder / "second"
        self.check_build("one", compiles=False)

    def test_an_edit_and_a_step_back_count_whatever_their_times(self):
        for word in ("two", "one"):
            self.edit(word)
            self.check_build(word, compiles=True)

    def test_nothing_of_a_run_reaches_the_next(self):
        self.cached("sed -i s/one/two/ src/main.rs; cargo build --offline; touch left target/left .git/index.lock; exit 7", status=7)
        (self.clone / "note").rename(self.clone / "new")
        self.cached("test -e new; for file in note left target/left target/debug/toy; do test ! -e $file; done")
        self.check_build("one", compiles=True)

    def test_a_damaged_file_is_not_used(self):
        (self.target / "debug/toy").write_bytes(b"")
        self.check_build("one", compiles=True)

    def test_a_killed_run_keeps_the_cache_unless_the_machine_has_restarted(self):
        self.cached("kill -KILL 0", status=-9)
        self.check_build("one", compiles=False)
        (self.folder / "cache/state").write_text("running since boot 0\n")
        self.check_build("one", compiles=True)

    def test_a_clock_that_was_ahead_hides_no_edit(self):
        self.cached(f"find target -exec touch --date=@{int(time.time()) + 86400} {{}} +")
        self.edit("two")
        self.check_build("two", compiles=True)

    def test_another_wrapper_or_too_many_bytes_empty_the_cache(self):
        (self.clone / ".cargo/rustc").write_text("# another")
        self.check_build("one", compiles=True)
        self.check_build("one", compiles=True, CONCLAVE_CI_CACHE_GIB="0")


class Report(Case):
    SLOW = "test_a ... skipped '`make test-all` runs it'\nRan 3 tests in 1s\nOK (skipped=1)"

    def step(self, *command, **options):
        return self.call(HERE / "report", "the rest", HERE / "step", "toy", *command, **options)

    def test_the_end_says_what_did_not_run(self):
        self.assertRegex(self.step("echo", self.SLOW), r"not run toy: 1 slow.*\nnot run the rest\n.*\n2 passed, 0 failed\n$")

    def test_a_failure_or_a_skip_without_leave_is_no_success(self):
        self.assertNotIn("0 failed", self.step("false", status=1))
        self.assertIn("no root", self.step("echo", "SKIPPED: no root", status=1))
        self.assertIn("did not run", self.step("echo", self.SLOW, status=1, ALL_TESTS="yes"))


class Wall(Case):
    def wall(self, name, text, *, status):
        """Checks a copy of the product in which the file ends with this text."""
        clone = Path(tempfile.mkdtemp(dir=self.folder))
        for part in ("docs/security", "crates/crypto/src", "crates/env/src", "crates/hsm/src", "crates/keystore", "crates/server"):
            shutil.copytree(HERE.parent / part, clone / part)
        with (clone / "crates" / name).open("a") as file:
            file.write(text)
        return self.call("env", "--chdir", clone, HERE / "wall", status=status)

    def test_each_kind_of_hole_is_named(self):
        for name, text, said in (
            ("keystore/src/hole.rs", "pub async fn hole(\n&self,\n) -> &PrivateMaterial {", "names PrivateMaterial"),
            ("keystore/src/hole.rs", "pub fn hole(read: impl Fn(&RootKey)) {", "names RootKey"),
            ("keystore/src/hole.rs", "pub fn hole(hsm: &dyn Hsm) {", "names Hsm"),
            ("keystore/src/hole.rs", "pub struct Hole { pub kek: HsmKey }", "names HsmKey"),
            ("keystore/src/hole.rs", "pub struct Hole(pub ServiceKey);", "names ServiceKey"),
            ("keystore/src/hole.rs", "pub enum Hole {\n    Of(SoftwareKek),\n}", "names SoftwareKek"),
            ("keystore/src/exits.rs", "pub fn hole() {}", "exits::hole"),
            ("server/src/hole.rs", "use conclave_keystore::{exits as way};", "calls an exit"),
            ("server/src/uses/export.rs", "fn f() { exits::hand_back() }", "exits::hand_back"),
            ("server/src/uses/export.rs", "pub(crate) use exits::export;", "passes an exit on"),
            ("server/src/hole.rs", "fn f(hsm: &dyn Hsm) {}", "has the HSM itself"),
            ("crypto/src/hole.rs", "\n" * 18_000, "at most 18000"),
        ):
            with self.subTest(said):
                self.assertIn(said, self.wall(name, text, status=1))

    def test_what_is_private_is_no_hole(self):
        self.wall("keystore/src/own.rs", "pub(crate) fn own() -> RootKey {}\n// pub fn was() -> RootKey {}", status=0)


class Circles(Case):
    def circles(self, files, *, status, source="chaos/campaigns/toy/src"):
        """Checks a package in which `high` uses `low`, and which has these files, too."""
        clone = Path(tempfile.mkdtemp(dir=self.folder))
        files = {"lib.rs": "pub use high::High;", "high.rs": "use crate::low::Low;", "low/mod.rs": ""} | files
        for name, text in files.items():
            (clone / source / name).parent.mkdir(parents=True, exist_ok=True)
            (clone / source / name).write_text(text)
        (clone / source.partition("/src")[0] / "Cargo.toml").write_text(MANIFEST)
        self.call("git", "-C", clone, "init")
        return self.call("env", "--chdir", clone, HERE / "circles", status=status)

    def test_a_circle_is_named_in_each_kind_of_package(self):
        for source in ("crates/toy/src", "chaos/sim/src", "chaos/campaigns/toy/src", "chaos/sim/src/bin/toy"):
            with self.subTest(source):
                said = self.circles({"low/mod.rs": "use crate::high::High;"}, status=1, source=source)
                self.assertRegex(said, f"{source} import each other: (high -> low -> high|low -> high -> low)")

    def test_no_way_to_write_an_import_hides_it(self):
        for name, text in (
            ("low/mod.rs", "use super::High;"),
            ("low/mod.rs", "use crate::{other::{a::{b}, c}, high};"),
            ("low/part.rs", "use super::super::high::High;"),
            ("low/attestation.rs", "use crate::high::High;"),
            ("low/part.rs", 'fn f() { get("https://node", crate::high::f()) }'),
            ("low/part.rs", "#[cfg(test)]\nmod tests {\n}\nuse crate::High;"),
        ):
            with self.subTest(text):
                self.circles({name: text}, status=1)

    def test_a_circle_through_the_root_counts(self):
        files = {"lib.rs": "pub struct Settings;\npub fn run() { high::run() }", "low/mod.rs": "use super::Settings;"}
        self.assertIn("lib.rs", self.circles(files, status=1))

    def test_comments_tests_and_neighbours_make_no_circle(self):
        files = {
            "low/mod.rs": "/// See [`crate::High`].\n#[cfg(test)]\nmod tests {\n    use crate::High;\n}",
            "low/part.rs": "use super::high;\nuse crate::{other::{high}};",
            "low/tests.rs": "use crate::High;",
        }
        self.circles(files, status=0)

    def test_a_circle_inside_a_folder_is_named_at_each_depth(self):
        for folder, parent in (("low", "low/mod.rs"), ("low/deep", "low/deep.rs")):
            module = folder.replace("/", "::")
            grouped = "use crate::{a, " + module + "::{b, Job}};"
            for text in ("use super::job::Job;", "use super::Job;", f"use crate::{module}::job;", grouped):
                with self.subTest(folder=folder, text=text):
                    files = {parent: "pub use job::Job;", f"{folder}/job.rs": "fn f() { super::take::f() }", f"{folder}/take.rs": text}
                    self.assertRegex(self.circles(files, status=1), f"src/{folder} import each other: (job -> take|take -> job)")

    def test_a_child_may_use_the_items_of_its_parent(self):
        files = {"low/mod.rs": "pub struct Low;\npub fn run() { part::run() }", "low/part.rs": "use super::Low;"}
        self.circles(files, status=0)


class Levels(Case):
    def test_only_tests_name_a_numbered_level(self):
        for name, text, status in (
            ("keys.rs", "fn f() { level >= Level::FOURTH }", 1),
            ("keys.rs", "fn f() { Level::new(4) }", 1),
            ("keys.rs", "fn f() { level.has(Feature::Tombstones) || Level::FIRST < Level::NEWEST }", 0),
            ("keys.rs", "#[cfg(test)]\nmod tests {\n    const OLD: Level = Level::THIRD;\n}", 0),
            ("tests.rs", "const OLD: Level = Level::THIRD;", 0),
        ):
            with self.subTest(name=name, text=text):
                clone = Path(tempfile.mkdtemp(dir=self.folder))
                (clone / "crates/toy/src").mkdir(parents=True)
                (clone / "crates/toy/src" / name).write_text(text)
                self.call("env", "--chdir", clone, HERE / "levels", status=status)
