"""Packs of evidence from a real cluster. `conclave` and the second verifier must both find each forgery."""

import json
import subprocess
import sys
import tarfile
import unittest
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import PROGRAMS, run
from harness import dev_cluster

SECOND = Path(__file__).parents[2] / "evidence/verify.py"
FRAMEWORKS = sorted(it.stem for it in SECOND.with_name("frameworks").iterdir())


def items(log: bytes) -> list[bytes]:
    found, at = [], 0
    while at < len(log):
        end = at + (33 if log[at] & 128 else 4 + int.from_bytes(log[at : at + 4], "big"))
        found.append(log[at:end])
        at = end
    return found


def as_subtree(leaf: bytes) -> bytes:
    """Hides a record, and keeps the root of the log."""
    return b"\x80" + sha256(b"\0" + leaf[4:]).digest()


class Packs(unittest.TestCase):
    """Has its own cluster, with records before, in and after the period."""

    @classmethod
    def setUpClass(cls) -> None:
        directory = TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.directory = Path(directory.name)
        data, text = cls.directory / "cluster", cls.directory / "text"
        cls.variables = cls.enterClassContext(dev_cluster(cls.directory)).variables
        text.write_text("x")

        def use(key: str, times: int) -> None:
            for _ in range(times):
                cls.conclave("mac", key, "--in", text)

        cls.conclave("key", "create", "pay/old", "--algorithm", "hmac-sha-256", "--rotate-every", "90d")
        use("pay/old", 9)
        (cls.directory / "too-early").write_text(cls.conclave("audit", "root"))
        use("pay/old", 3)
        cls.conclave("key", "create", "pay/new", "--algorithm", "hmac-sha-256", "--rotate-every", "1h")
        first = cls.last_record()
        use("pay/new", 6)
        (cls.directory / "earlier").write_text(cls.conclave("audit", "root"))
        cls.conclave("key", "rotate", "pay/old")
        cls.conclave("key", "compromise", "pay/old", "--version", "1")
        cls.conclave("custody", "seal", "--node", "1")
        for name in ("alice", "bob"):
            cls.conclave("--profile", name, "custody", "unseal", "--share", data / f"{name}.share", "--identity", data / f"{name}.identity")
        use("pay/old", 1)
        cls.conclave("key", "suspend", "pay/new")
        after = cls.last_record()
        use("pay/old", 9)
        cls.numbers = range(first["sequence"], after["sequence"])
        cls.period = ["--from", first["record"]["time"], "--to", after["record"]["time"]]
        cls.key = json.loads(cls.conclave("audit", "root", "--output", "json"))["verifier_key"]
        cls.pack = cls.make("pack", "--sample", "3", "--seed", "7")

    @classmethod
    def conclave(cls, *arguments: str | Path) -> str:
        return run(PROGRAMS / "conclave", *arguments, **cls.variables)

    @classmethod
    def last_record(cls) -> dict:
        return json.loads(cls.conclave("audit", "list", "--limit", "1", "--output", "json"))

    @classmethod
    def make(cls, name: str, *options: str | Path, framework: str = "pci-dss") -> Path:
        path = cls.directory / f"{name}.tar"
        cls.conclave("evidence", "--framework", framework, *cls.period, "--out", path, *options)
        return path

    def files(self, pack: Path) -> dict[str, bytes]:
        with tarfile.open(pack) as it:
            return {name: it.extractfile(name).read() for name in it.getnames()}

    def forge(self, files: list[tuple[str, bytes]], magic: bytes = b"ustar  \0") -> Path:
        """Writes the same headers as `conclave`."""
        path, model = self.directory / "forged.tar", self.pack.read_bytes()[:512]
        with path.open("wb") as pack:
            for name, content in files:
                header = bytearray(name.encode().ljust(100, b"\0") + model[100:124] + b"%011o\0" % len(content) + model[136:])
                header[148:156], header[257:265] = b" " * 8, magic
                header[148:156] = b"%07o\0" % sum(header)
                pack.write(header + content + bytes(-len(content) % 512))
            pack.write(bytes(1024))
        return path

    def verifiers(self, pack: Path) -> list[list[str | Path]]:
        return [[PROGRAMS / "conclave", "evidence", "verify", pack, "--verifier-key", self.key], [sys.executable, SECOND, pack, self.key]]

    def assert_refused(self, command: list[str | Path], why: str) -> None:
        """Without the variables, so no cluster can help."""
        done = subprocess.run(command, env={}, capture_output=True, text=True)
        self.assertIn(done.returncode, (1, 2), done.stderr)
        self.assertRegex(done.stderr, f"^error: .*{why}")

    def lines(self, pack: Path) -> dict[str, dict]:
        return {it["query"]: it for it in json.loads(self.files(pack)["report.json"])["lines"]}

    def test_each_framework_gives_a_pack_that_verifies(self) -> None:
        self.assertEqual(len(FRAMEWORKS), 6)
        for name in FRAMEWORKS:
            ours, second = (run(*it) for it in self.verifiers(self.make(name, framework=name)))
            self.assertIn("verified:", ours)
            self.assertIn(f"all {len(self.numbers)} records of the period", second)
        self.assertEqual(self.lines(self.directory / "hipaa.tar")["backups"]["grade"], "exception")

    def test_the_report_says_what_happened(self) -> None:
        lines = self.lines(self.pack)
        for query, grade, says in [
            ("new-keys", "proved", "New keys: 1. hmac-sha-256: 1."),
            ("unseals", "proved", "Unseals: 1. The lowest number of custodians in an unseal: 2."),
            ("named-users", "proved", "7 uses by 1 principal."),
            ("retired-keys", "stated", "protected new data: 7."),
            ("rotations", "stated", "Rotations: 1."),
            ("periods", "exception", "Keys: 3."),
            ("compromises", "exception", "compromised: 1."),
            ("coverage", "proved", "The log runs"),
        ]:
            self.assertEqual(lines[query]["grade"], grade, query)
            self.assertIn(says, lines[query]["says"])
        self.assertEqual([it["what"] for it in lines["periods"]["exceptions"]["named"]], ["demo/first had no rotation period"])
        page_one, _ = self.files(self.pack)["report.html"].decode().split('class="sheet"', 1)
        for words in ["Copies made outside", "all your data is encrypted", "two custodians are two people", "clocks of the nodes"]:
            self.assertIn(words, page_one)

    def test_only_the_whole_log_proves_what_depends_on_earlier_changes(self) -> None:
        pack = self.make("whole", "--whole-log")
        self.assertEqual([self.lines(pack)[it]["grade"] for it in ("retired-keys", "rotations")], ["proved"] * 2)
        # The root stays the same if somebody hides an earlier record, but the report does not.
        files = self.files(pack)
        log = items(files["log"])
        log[3] = as_subtree(log[3])
        self.assert_refused(self.verifiers(self.forge(list({**files, "log": b"".join(log)}.items())))[0], "report.json differs")

    def test_anybody_can_repeat_the_draw_from_the_complete_population(self) -> None:
        shown = run(PROGRAMS / "conclave", "evidence", "records", self.pack, "--population", "uses", "--output", "json")
        uses = [json.loads(it)["sequence"] for it in shown.splitlines()]
        drawn = sorted(uses, key=lambda it: sha256((7).to_bytes(8, "big") + it.to_bytes(8, "big")).digest())[:3]
        (population,) = (it for it in json.loads(self.files(self.pack)["report.json"])["populations"] if it["population"] == "uses")
        self.assertEqual((population["records"], [it["record"] for it in population["sample"]]), (7, sorted(drawn)))

    def test_a_changed_missing_or_reordered_leaf_is_found(self) -> None:
        files = self.files(self.pack)
        log = items(files["log"])
        self.assertTrue(any(it[0] & 128 for it in log), "the pack leaves records out")
        for it in self.verifiers(self.forge(list(files.items()))):
            run(*it)
        # The number of a record is its first field.
        places = [at for at, it in enumerate(log) if not it[0] & 128 and it[4] == 8 and it[5] in self.numbers]
        self.assertEqual(len(places), len(self.numbers))
        for at in (places[0], places[4], places[-1]):
            before, leaf, after = log[:at], log[at], log[at + 1 :]
            for forged, why in [
                ([*before, leaf.replace(b"admin", b"nimda"), *after], "do not match the signed checkpoint"),
                ([*before, *after], "is in the place of"),
                ([*before, leaf, leaf, *after], "is in the place of"),
                ([*before, after[0], leaf, *after[1:]], "is in the place of"),
                ([*before, as_subtree(leaf), *after], "is missing"),
                (before, "do not match the signed checkpoint"),
            ]:
                for command in self.verifiers(self.forge(list({**files, "log": b"".join(forged)}.items()))):
                    self.assert_refused(command, why)
        whole_period = [as_subtree(it) if at in places else it for at, it in enumerate(log)]
        for command in self.verifiers(self.forge(list({**files, "log": b"".join(whole_period)}.items()))):
            self.assert_refused(command, "is missing")

    def test_a_changed_report_or_another_file_is_found(self) -> None:
        files = self.files(self.pack)
        wider = json.loads(files["pack.json"])
        wider["scope"]["from_ms"] = 1
        for changed, why in [
            ({"report.html": files["report.html"].replace(b"Exception</span>", b"Proved</span>")}, "report.html differs"),
            ({"report.json": files["report.json"].replace(b'"exception"', b'"proved"')}, "report.json differs"),
            ({"pack.json": json.dumps(wider).encode()}, "is missing"),
            ({"checkpoint": (self.directory / "earlier").read_bytes().split(b"\n\n", 1)[1]}, "do not match"),
            ({"checkpoint": files["checkpoint"].replace(b"\n", b"\n1", 1)}, "its checkpoint"),
        ]:
            self.assert_refused(self.verifiers(self.forge(list({**files, **changed}.items())))[0], why)
        # `tar` would unpack the second one over the first.
        for command in self.verifiers(self.forge([*files.items(), ("report.html", b"all is well")])):
            self.assert_refused(command, "follows|exactly these files")
        # Programs read unusual headers differently, so `tar` could unpack another report.
        self.assert_refused(self.verifiers(self.forge(list(files.items()), b"ustar\0xx"))[0], "not stored as")
        cut = self.directory / "cut.tar"
        for content in (self.pack.read_bytes()[:9_000], self.pack.read_bytes() + b"x", b"", b"no pack" * 999):
            cut.write_bytes(content)
            self.assert_refused(self.verifiers(cut)[0], "")

    def test_the_auditor_brings_a_key_and_a_checkpoint(self) -> None:
        ours = self.verifiers(self.pack)[0]
        run(*ours, "--checkpoint", self.directory / "earlier")
        self.assert_refused([*ours, "--checkpoint", self.directory / "too-early"], "does not have this record")
        with dev_cluster() as other:
            other_key = other("audit root")["verifier_key"]
        for command in self.verifiers(self.pack):
            self.assert_refused([*command[:-1], other_key], "differs from yours|has not signed")
        self.assertIn("comes from the pack itself", subprocess.run(ours[:-2], env={}, capture_output=True, text=True).stderr)

    def test_a_pack_that_ends_early_or_has_its_own_framework_says_so(self) -> None:
        own = self.directory / "own.toml"
        own.write_text('title = "<script>"\n[[controls]]\nid = "1"\nasks = "Logs"\nby.query = "log"\n')
        pack = self.make("own", "--checkpoint", self.directory / "earlier", framework=str(own))
        done = subprocess.run(self.verifiers(pack)[0], env={}, capture_output=True, text=True, check=True)
        self.assertRegex(done.stdout, r"(?s)exception: Log The log covers the period.*its own framework")
        self.assertIn("ends before the period does", run(*self.verifiers(pack)[1]))
        self.assertNotIn(b"<script>", self.files(pack)["report.html"])

    def test_a_refused_pack_leaves_no_file(self) -> None:
        before = set(self.directory.iterdir())
        for options, why in [(["--profile", "app"], "audit"), (["--checkpoint", self.directory / "text"], "checkpoint")]:
            self.assertRaisesRegex(AssertionError, why, self.make, "refused", *options)
        self.assertRaisesRegex(AssertionError, "exists already", self.make, "pack")
        self.assertRaisesRegex(AssertionError, "has pci-dss, hipaa", self.make, "refused", framework="pci")
        self.assertEqual(set(self.directory.iterdir()), before)
