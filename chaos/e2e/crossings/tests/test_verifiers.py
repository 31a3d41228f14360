"""`audit verify` and `evidence verify` compare all that they are given (docs/security/audit-log.md)."""

import json
import shutil
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import Cluster, dev_cluster, documents, until

PERIOD = "--framework soc2 --from 2020-01-01 --to 2100-01-01"
MARK = "— conclave/copies bGlzdGVk\n"


class Case(unittest.TestCase):
    cli: Cluster
    key: str

    def verifies(self, line: str, warning: str = "") -> Any:
        done = self.cli.attempt(f"{line} {self.key}")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn(warning, done.stderr.decode())
        self.assertEqual(bool(warning), bool(done.stderr), done.stderr)
        return documents(done.stdout)[-1]

    def fails(self, line: str, words: str, code: int = 1) -> None:
        done = self.cli.attempt(f"{line} {self.key}")
        self.assertEqual((done.returncode, done.stdout), (code, b""), done.stderr)
        self.assertIn(words, documents(done.stderr)[-1]["error"]["message"])


def use(cli: Cluster, times: int) -> None:
    for _ in range(times):
        cli.data("encrypt demo/first --context tenant=acme", b"text")


class TwoHistories(Case):
    def test_an_archive_contradicts_each_proof_from_a_copy_of_the_disk(self) -> None:
        real = Path(self.enterContext(tempfile.TemporaryDirectory()))
        with dev_cluster(real) as cli:
            self.key = f"--verifier-key {cli('audit root')['verifier_key']}"
        shutil.copytree(real / "cluster", real / "copy", symlinks=True)
        with dev_cluster(real) as cli:
            cli("key disable demo/first")
            forged = cli("audit root")["size"] - 1
            cli(f"audit prove {forged} --out short")
            cli("audit prove 1 --out common")
            cli("key enable demo/first")
            use(cli, 12)
            cli(f"audit prove {forged} --out long")
            cli(f"audit prove {forged + 12} --out beyond")
            cli("audit export --out export")
        shutil.rmtree(real / "cluster")
        (real / "copy").rename(real / "cluster")
        with dev_cluster(real) as self.cli:
            use(self.cli, 4)
            self.cli(f"audit prove {forged} --out true")
            self.cli("audit archive --to archive")
            use(self.cli, 1)
            self.cli(f"audit prove {forged} --out newer")
        for proof in ("short", "common", "long"):
            self.verifies(f"audit verify {proof}")
            self.fails(f"audit verify {proof} --archive archive", "two histories")
        self.fails("audit verify beyond --archive archive", "there is no record")
        self.fails("audit verify export --archive archive", ", line ")
        self.verifies("audit verify true --archive archive")
        self.verifies("audit verify newer --archive archive", "is not compared")
        both = self.cli.write("both", self.cli.read("true") + b"\n" + self.cli.read("short"))
        self.fails(f"audit verify {both}", "contradicts an earlier one")


class Evidence(Case):
    """Two keys are destroyed, and the archive has more than one bundle."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.cli = cli = cls.enterClassContext(dev_cluster(destruction_wait_s=1))
        cls.key = f"--verifier-key {cli('audit root')['verifier_key']}"
        cli("apply " + cli.write("keys.toml", "".join(f'[keys."many/k{number}"]\n' for number in range(260))) + " --yes")
        for name in ("many/k0", "many/k1"):
            cli(f"key destroy {name} --force")
        until(lambda: cli.attempt("key certificate many/k1 --out other").returncode == 0)
        use(cli, 3)
        uses = [line["sequence"] for line in documents(cli.data("audit export")) if line["record"]["operation"] == "Encrypt"]
        cls.forgotten, cls.used, _ = uses
        cli(f"audit forget {cls.forgotten}")
        cli("audit export --out json")
        cli("audit export --format ocsf --out ocsf")
        cli("audit export --key demo --out filtered")
        cli("audit archive --to archive")

    forgotten: int
    used: int

    def remove(self, *names: str) -> None:
        for name in names:
            (self.cli.folder / name).unlink()

    def test_a_certificate_needs_the_list_with_which_it_was_written(self) -> None:
        self.cli("key certificate many/k0 --out older")
        use(self.cli, 1)
        self.cli("key certificate many/k0 --out gone")
        verify, lists = "audit verify gone", json.loads(self.cli.read("gone.copies"))
        self.assertIn("copies", self.verifies(f"{verify} --copies required")["destroyed"])
        for text, words in (
            ("[]", "was emptied"),
            ("", "was changed"),
            (json.dumps(lists * 2), "was changed"),
            (self.cli.read("other.copies").decode(), "no matching"),
            (self.cli.read("older.copies").decode(), "no matching"),
        ):
            self.cli.write("gone.copies", text)
            self.fails(verify, words)
        self.remove("gone.copies")
        self.fails(verify, "no matching gone.copies")
        self.assertNotIn("copies", self.verifies(f"{verify} --copies optional", "Ask for the list")["destroyed"])

    def test_a_certificate_that_was_written_alone_verifies_with_a_warning(self) -> None:
        self.cli.write("alone", self.cli.data("key certificate many/k0"))
        self.assertNotIn(MARK, self.cli.read("alone").decode())
        self.verifies("audit verify alone", "Ask for the list")
        self.fails("audit verify alone --copies required", "no matching")
        self.cli.write("alone.copies", "[]")
        self.fails("audit verify alone", "was emptied")

    def test_a_pack_needs_its_lists(self) -> None:
        self.cli(f"evidence {PERIOD} --out pack")
        verify, lists = "evidence verify pack", json.loads(self.cli.read("pack.copies"))
        self.assertEqual(self.verifies(f"{verify} --copies required")["destructions_without_copies"], [])
        self.cli.write("pack.copies", "[]")
        self.fails(verify, "differs from the signed lists")
        self.remove("pack.copies.txt")
        for count in (0, 1):
            self.cli.write("pack.copies", json.dumps(lists[:count]))
            self.fails(verify, f"missing for {2 - count} of 2")
        self.remove("pack.copies")
        self.fails(verify, "no matching pack.copies")
        self.assertEqual(len(self.verifies(f"{verify} --copies optional", "Ask for the list")["destructions_without_copies"]), 2)

    def test_a_pack_that_could_get_no_lists_verifies_with_a_warning(self) -> None:
        self.cli("access add 'allow app audit on *'")
        self.assertIn(b"missing for 2 of 2", self.cli.attempt(f"evidence {PERIOD} --out bare --profile app", check=True).stderr)
        self.verifies("evidence verify bare", "missing for 2 of 2")
        self.fails("evidence verify bare --copies required", "missing for 2 of 2")

    def changed(self, file: str, change: Callable[[list[Any]], object]) -> str:
        lines = documents(self.cli.read(file))
        change(lines)
        self.cli.write("changed", "".join(json.dumps(line) + "\n" for line in lines))
        return "audit verify changed --archive archive"

    def test_each_export_verifies(self) -> None:
        count = len(documents(self.cli.read("json")))
        self.assertGreater(count, 256)
        shown = self.verifies("audit verify json --archive archive")
        self.assertEqual([shown[name] for name in ("lines", "first_record", "last_record")], [count, 0, count - 1])
        self.verifies("audit verify ocsf --archive archive")
        self.fails("audit verify filtered --archive archive", "is missing")
        self.assertFalse(self.verifies("audit verify filtered --archive archive --filtered")["complete"])

    def test_an_export_of_an_earlier_release_or_after_a_crash_verifies(self) -> None:
        self.verifies(self.changed("json", lambda lines: [line["record"].pop("set_labels") for line in lines]))
        self.verifies(self.changed("json", lambda lines: [line["record"].pop("state_change", None) for line in lines]), "lack details")
        lines = self.cli.read("json").splitlines(keepends=True)
        self.cli.write("crashed", b"".join([*lines[:9], lines[9][:99] + b"\n", *lines[5:]]))
        self.verifies("audit verify crashed --archive archive", "line 10 is cut off")
        self.cli.write("cut", b"".join([*lines[:9], lines[9][:99]]))
        self.fails("audit verify cut --archive archive", "in the middle of a line")
        self.cli.write("hidden", b"".join([*lines[:9], b"[\r" + lines[9], *lines[9:]]))
        self.fails("audit verify hidden --archive archive", "carriage return")

    def test_each_change_of_an_export_is_found(self) -> None:
        used, forgotten = self.used, self.forgotten
        for file, member, personal in (("json", "record", "personal"), ("ocsf", "unmapped", "raw_data")):
            right = documents(self.cli.read(file))[used]
            record, blank = right[member], {"context": None, "destination_context": None, "source_address": None}
            forgetting = documents(self.cli.read(file))[forgotten][member]["forgotten_by"]
            for line, words in (
                (right | {member: record | {"principal": "carol"}}, "principal"),
                (right | {member: record | {"context": {"tenant": "other"}}}, "context"),
                (right | {member: {name: value for name, value in record.items() if name != "outcome"}}, "outcome"),
                (right | {"approved": True}, "a further member"),
                (right | {personal: right[personal].replace(b"acme".hex(), b"evil".hex())}, "other personal data"),
                (right | {personal: "", member: record | blank | {"forgotten_by": forgetting}}, "has not forgotten"),
            ):
                with self.subTest(file=file, words=words):
                    self.fails(self.changed(file, lambda lines, line=line: lines.insert(used, line)), words)
            self.fails(self.changed(file, lambda lines: lines.pop(used)), f"record {used} is missing")
        self.fails(self.changed("ocsf", lambda lines: lines[used].update(status="Failure")), "status")
        self.cli.write("twice", self.cli.read("json").replace(b'"principal":', b'"principal":"carol","principal":'))
        self.fails("audit verify twice --archive archive", "twice")

    def test_an_export_is_not_verified_by_an_archive_with_the_same_forgery(self) -> None:
        shutil.copytree(self.cli.folder / "archive", self.cli.folder / "forged")
        for bundle in filter(Path.is_file, (self.cli.folder / "forged/tile/entries").rglob("*")):
            bundle.write_bytes(bundle.read_bytes().replace(b"many/k77", b"many/k00"))
        text = self.cli.read("json").replace(b"many/k77", b"many/k00").replace(b"many/k77".hex().encode(), b"many/k00".hex().encode())
        self.fails(f"audit verify {self.cli.write('same', text)} --archive forged", "was changed")

    def test_an_option_that_nothing_would_look_at_is_refused(self) -> None:
        for line, words in (
            ("json", "no signature of its own"),
            ("json --archive archive --checkpoint archive/checkpoint", "--checkpoint needs"),
            ("other --checkpoint archive/checkpoint", "--checkpoint needs"),
            ("other --filtered", "--filtered needs"),
            ("archive --archive archive", "--archive needs"),
            ("archive --copies required", "--copies needs"),
        ):
            self.fails(f"audit verify {line}", words, code=2)
