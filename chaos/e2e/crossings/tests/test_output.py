"""The command line keeps what docs/reference/output.md says, at a real pseudo-terminal too."""

import fcntl
import os
import pty
import re
import signal
import socket
import struct
import subprocess
import termios
import unittest
from base64 import b64decode
from contextlib import suppress

from harness import PATIENCE_S, PROGRAMS, dev_cluster, free_address, run
from vault_server import vault_with

KEY = "demo/first"
MIB = 1 << 20
# A progress bar appears after 16 MiB.
LONG = bytes(17 * MIB)


class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cli = cls.enterClassContext(dev_cluster())
        cls.cli.write("sealed", cls.cli.data(f"encrypt {KEY}", b"swordfish\n"))

    def spawn(self, line: str, variables: dict | None = None, **streams) -> subprocess.Popen:
        env = self.cli.variables | {"TERM": "xterm-256color"} | (variables or {})
        process = self.enterContext(subprocess.Popen([PROGRAMS / "conclave", *line.split()], cwd=self.cli.folder, env=env, **streams))
        self.addCleanup(process.kill)
        return process

    def shell(self, script: str) -> bytes:
        return self.cli.run(["bash", "-o", "pipefail", "-ec", script])


class Terminal(Case):
    def shown(self, line: str, stdin: bytes) -> bytes:
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
        with (self.cli.folder / self.cli.write("input", stdin)).open("rb") as file:
            pipe = subprocess.Popen("cat", stdin=file, stdout=subprocess.PIPE)
        process = self.spawn(line, stdin=self.enterContext(pipe).stdout, stdout=theirs, stderr=theirs)
        os.close(theirs)
        shown = bytearray()
        with suppress(OSError):
            while data := os.read(ours, MIB):
                shown += data
        self.assertEqual(process.wait(PATIENCE_S), 0, shown[-200:])
        return bytes(shown)

    def test_nothing_erases_a_ciphertext(self):
        for plaintext in b"hello\n", LONG:
            shown = self.shown(f"encrypt {KEY} --base64", plaintext)
            self.assertEqual(shown.find(b"\x1b"), -1)
            self.assertTrue(self.cli.data("decrypt", b64decode(shown)) == plaintext)

    def test_only_long_work_for_a_file_has_a_progress_bar(self):
        self.assertNotIn(b"so far", self.shown(f"encrypt {KEY} --out short", b"hello"))
        self.assertIn(b"so far", self.shown(f"encrypt {KEY} --out long", LONG))


class Pipes(Case):
    def unread(self, line: str, variables: dict | None = None) -> tuple[int, bytes]:
        """Returns the exit code and the errors of a command whose reader has gone."""
        reader, writer = os.pipe()
        os.close(reader)
        process = self.spawn(line, variables, stdin=subprocess.DEVNULL, stdout=writer, stderr=subprocess.PIPE)
        os.close(writer)
        errors = process.communicate(timeout=PATIENCE_S)[1]
        return process.returncode, errors

    def test_a_listing_ends_quietly(self):
        for line in "key list", "audit list", "audit tail --start 0", "status":
            code, errors = self.unread(line)
            self.assertEqual((code, b"closed" in errors), (0, False), line)

    def test_an_encryption_that_nobody_reads_fails(self):
        self.assertNotEqual(self.unread(f"encrypt {KEY} --in sealed")[0], 0)

    def test_the_audit_log_goes_into_a_pipe_that_has_a_path(self):
        self.assertIn(b"CreateKey", self.shell("conclave audit export --out >(cat)"))

    def test_a_signal_ends_a_command_whose_reader_does_not_read(self):
        for _ in range(10):
            self.cli.data(f"encrypt {KEY}")
        reader, writer = os.pipe()
        for it in reader, writer:
            self.addCleanup(os.close, it)
        fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
        process = self.spawn("audit export", stdout=writer, stderr=subprocess.DEVNULL)
        os.read(reader, 1)
        process.terminate()
        self.assertEqual(process.wait(PATIENCE_S), 1)

    def test_a_check_keeps_its_exit_code(self):
        self.assertEqual(self.unread(f"status --endpoint {free_address()} --timeout 1s")[0], 1)

    def test_a_change_is_made_and_says_that_nobody_read_its_report(self):
        self.cli("access add 'allow leaver user on rules'")
        code, errors = self.unread(f"access edit rules --from {self.cli.write('rules', 'allow app user on rules')} --yes")
        self.assertNotIn(b"leaver", self.cli.data("access list"))
        self.assertTrue(code != 0 and b"standard output" in errors, errors)

    def test_a_reader_of_one_line_does_not_stop_an_import(self):
        vault = f"VAULT_ADDR={vault_with([f'k{it}' for it in range(12)])} VAULT_TOKEN=dummy"
        self.shell(f"{vault} conclave key import-vault-mount transit --timeout 60s | head -1")
        self.assertEqual(len(self.cli("key list transit/")["keys"]), 12)


class Files(Case):
    def test_a_dash_is_standard_output(self):
        self.assertEqual(self.shell("conclave decrypt --in sealed --out - | cat"), b"swordfish\n")
        for flag in "out", "to":
            self.cli.attempt(f"backup take --{flag} -")
        self.cli.attempt("audit archive --to -")
        self.assertFalse((self.cli.folder / "-").exists())

    def test_a_dash_is_standard_input_and_a_name_may_be_long(self):
        self.assertEqual(self.shell(f"conclave decrypt --in - --out {'n' * 255} <sealed; cat nnn*"), b"swordfish\n")

    def test_no_data_key_is_registered_if_its_file_cannot_be_written(self):
        self.assertEqual(self.cli.attempt(f"datakey generate {KEY} --register --plaintext-out missing/key").returncode, 1)
        self.assertEqual(self.cli(f"datakey list {KEY}")["data_keys"], [])

    def test_a_cursor_keeps_its_mode(self):
        export = "conclave audit export --cursor cursor >/dev/null"
        self.assertEqual(self.shell(f"{export}; chmod 640 cursor; conclave random 1 >&2; {export}; stat -c %a cursor"), b"640\n")

    def test_a_name_of_standard_output_keeps_what_the_file_had(self):
        for name in "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1":
            self.assertEqual(self.shell(f"echo db >env; conclave decrypt --in sealed --out {name} >>env; cat env"), b"db\nswordfish\n")

    def test_a_checkpoint_goes_to_a_standard_stream_that_is_a_socket(self):
        """Under systemd, both streams are sockets."""
        for stream, name in ("stderr", "/dev/stderr"), ("stdout", "/dev/fd/1"):
            ours, theirs = socket.socketpair()
            with self.subTest(name), ours, theirs:
                streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, stream: theirs}
                process = self.spawn(f"backup take --to {stream} --checkpoint-out {name}", **streams)
                theirs.close()
                ours.settimeout(PATIENCE_S)
                written = ours.makefile("rb").read().decode()
                self.assertEqual(process.wait(PATIENCE_S), 0, written)
                self.assertRegex(written, r"(?m)^\S+\n\d+\n\S+\n\n— ")

    def test_only_a_descriptor_that_the_shell_has_opened_for_writing_is_written(self):
        self.assertEqual(self.shell("conclave decrypt --in sealed --out /dev/fd/5 5>five; cat five"), b"swordfish\n")
        before = self.cli.read("sealed")
        self.shell("for n in {3..16}; do if conclave decrypt --in sealed --out /dev/fd/$n 5<sealed; then exit 1; fi; done")
        self.assertEqual(self.cli.read("sealed"), before)

    def test_a_link_stays_also_if_its_target_is_missing(self):
        self.assertEqual(self.shell("ln -s target link; conclave decrypt --in sealed --out link; test -L link; cat target"), b"swordfish\n")

    def test_a_replaced_file_keeps_its_group_and_mode_but_no_secret_is_for_everybody(self):
        file = self.cli.folder / self.cli.write("app.conf", "old")
        if os.geteuid() == 0:
            os.chown(file, 1, 2)
        for mode, warning in (0o640, b""), (0o644, b"and mode 640"):
            file.chmod(mode)
            before = file.stat()
            errors = self.cli.attempt("decrypt --in sealed --out app.conf", check=True).stderr
            after = file.stat()
            self.assertEqual((after.st_uid, after.st_gid, after.st_mode & 0o777), (before.st_uid, before.st_gid, 0o640))
            self.assertTrue(warning in errors and bool(errors) == bool(warning), errors)

    def test_a_public_key_stays_readable_for_all(self):
        self.cli("key create demo/signs --algorithm ed25519")
        self.shell("touch public; chmod 644 public; conclave key public demo/signs --out public")
        self.assertEqual(self.shell("test -s public; stat -c %a public"), b"644\n")

    def test_no_signal_leaves_plaintext_behind(self):
        ciphertext, folder = self.cli.data(f"encrypt {KEY}", bytes(8 * MIB)), self.cli.folder / "out"
        folder.mkdir()
        for it in signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGKILL:
            process = self.spawn("decrypt --out out/dump", stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
            # A pipe holds far less, so the command has written most of this.
            process.stdin.write(ciphertext[: 6 * MIB])
            process.stdin.flush()
            process.send_signal(it)
            process.stdin.close()
            self.assertNotEqual(process.wait(PATIENCE_S), 0)
            self.assertEqual(list(folder.iterdir()), [], it)


class Listings(Case):
    def test_no_callers_text_begins_a_line(self):
        forged = "x\n   999  forged"
        for who in "admin", "app":
            for words in (
                ["key", "label", KEY, "--remove", forged],
                ["key", "label", KEY, f"a={forged}"],
                ["custody", "seal", "--reason", forged],
            ):
                if words[0] == "key" or who == "app":
                    run(["conclave", *words, "--profile", who], variables=self.cli.variables, check=False)
        run(["conclave", "encrypt", KEY, "--context", f"a={forged}"], variables=self.cli.variables, check=False)
        for line in "audit list --limit 1000", f"key history {KEY}", f"key get {KEY}", "key list", "inventory":
            self.assertIsNone(re.search(rb"(?m)^ *999", self.cli.run(f"conclave {line}")), line)
