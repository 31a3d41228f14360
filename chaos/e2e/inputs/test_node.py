"""What `conclaved` notices in its settings, and what a running node does with new files and with stray connections."""

import socket
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from forms import BOM
from harness import PATIENCE_S, PROGRAMS, dev_cluster
from producers import PASSPHRASE, Authority, ec_key, openssl, private, stranger
from world import Refused, said, shared


class Check(unittest.TestCase):
    def setUp(self):
        self.world = shared()

    def check(self, files=None, old="", new="", command="check", **variables):
        settings = self.world.node_toml({key: self.world.write(data) for key, data in (files or {}).items()})
        self.assertIn(old, settings)
        path = self.world.write(settings.replace(old, new, 1).encode())
        with self.world.using("text"):
            return said(self.world.call(f"conclaved {command} --config {path}", **variables))

    def refused(self, pattern, *arguments):
        with self.assertRaises(Refused) as caught:
            self.check(*arguments)
        self.assertRegex(said(caught.exception.done), pattern)

    def node(self, authority, host="127.0.0.1"):
        return authority.issue(self.world.key, self.world.uri("node/1"), host)

    def test_another_authority(self):
        self.refused("tls.ca|authority", {"tls.ca": stranger().pem})

    def test_a_missing_intermediate(self):
        middle = Authority.new("middle", self.world.authority)
        lists = {"tls.crl": self.world.authority.revocation_list() + middle.revocation_list()}
        self.refused("intermediate", lists | {"tls.cert": self.node(middle)})
        self.check(lists | {"tls.cert": middle.pem + self.node(middle)})

    def test_a_certificate_for_another_host(self):
        self.refused("127.0.0.1", {"tls.cert": self.node(self.world.authority, "other.invalid")})

    def test_the_key_of_another_certificate(self):
        self.refused("key", {"tls.key": private(ec_key())})

    def test_an_encrypted_key_without_its_passphrase(self):
        key = openssl(f"pkcs8 -topk8 -in in -passout 'pass:{PASSPHRASE}'", private(self.world.key))
        self.refused("CONCLAVE_PASSPHRASE_FILE", {"tls.key": key})

    def test_two_listeners_on_one_port(self):
        for old, new in ((":7652", ":7650"), (":7653", ":7652")):
            self.refused(new[1:], None, old, new)

    def test_a_data_directory_that_is_a_file(self):
        self.refused("data_dir|directory", None, "data_dir = ", "data_dir = 'message' # ")

    def test_a_tilde_in_the_data_directory(self):
        (home := self.world.cli.folder / "home").mkdir()
        self.check(None, "data_dir = ", "data_dir = '~/data' # ", "format", HOME=str(home))
        self.assertTrue(any((home / "data").iterdir()))
        self.assertFalse((self.world.cli.folder / "~").exists())

    def test_a_wrong_log_level_does_not_switch_the_log_off(self):
        for level in ("warning", "WARN", "inof", "verbose"):
            with self.subTest(level):
                try:
                    self.assertRegex(self.check(None, "[hsm]", f"[log]\nlevel = '{level}'\n[hsm]"), "WARN.*hsm.kind is software")
                except Refused as refusal:
                    self.assertIn("level", said(refusal.done))

    def test_a_line_feed_in_the_name_of_a_member(self):
        self.refused("name", None, "'node1'", r'"one\ntwo"')


class RunningNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cli = cls.enterClassContext(dev_cluster(log="info"))
        cls.folder = cls.cli.folder

    def log(self):
        return self.cli.process.said

    def logs(self, words, action, repeat=False):
        """Returns what the node logs from the action on, when this has the words."""
        start, deadline = len(self.log()), time.monotonic() + PATIENCE_S
        action()
        while words not in (new := self.log()[start:]):
            self.assertLess(time.monotonic(), deadline, new)
            time.sleep(0.05)
            if repeat and words not in self.log()[start:]:
                action()
        return new

    def send(self, kind, data):
        """Returns when the node has closed the connection."""
        host, port = self.cli.address(kind).split(":")
        with socket.create_connection((host, int(port)), PATIENCE_S) as connection:
            connection.sendall(data)
            try:
                connection.shutdown(socket.SHUT_WR)
                connection.recv(1)
            except OSError:
                # The node resets a connection whose bytes it has not read.
                pass

    def test_a_bare_connect_is_silent_and_a_proxy_header_is_named(self):
        version_1 = b"PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n"
        version_2 = b"\r\n\r\n\0\r\nQUIT\n" + bytes.fromhex("2111000c 7f000001 7f000001 0001 0002")
        for kind in ("ENDPOINTS", "WEB", "KMIP"):
            self.send(kind, b"")
        self.assertRegex(self.logs("connection refused", lambda: self.send("ENDPOINTS", version_1)), "PROXY.*refused=1")
        self.assertEqual(self.log().count("connection refused"), 1, self.log())
        # The node logs only one refusal a second.
        self.assertIn("PROXY", self.logs("connection refused", lambda: self.send("WEB", version_2), repeat=True))

    def test_a_new_bundle_is_taken_unless_it_locks_everybody_out(self):
        own, other = self.cli.read("cluster/ca.pem"), stranger()
        cluster_id, key = self.cli("custody status")["nodes"][0]["cluster_id"], ec_key()
        guest = self.cli.write("guest.pem", other.issue(key, f"conclave://{cluster_id}/principal/guest") + private(key))
        whoami = f"access whoami --ca {self.cli.write('own.pem', own)}"

        def replace(data):
            (self.folder / self.cli.write("new.pem", data)).replace(self.folder / "cluster/ca.pem")

        self.addCleanup(replace, own)
        for data, words in ((BOM + own + other.pem, "certificates were reloaded"), (other.pem, "the earlier ones stay in use")):
            self.logs(words, lambda data=data: replace(data))
            self.assertEqual(self.cli(whoami)["principal"], "admin")
            self.assertEqual(self.cli(f"{whoami} --cert {guest} --cert-key {guest}")["principal"], "guest")


class Dev(unittest.TestCase):
    def output(self, folder, data):
        """All that `conclaved dev` prints until it is ready or ends."""
        command, lines = [PROGRAMS / "conclaved", "dev", "--port", "0", f"--data={data}"], []
        with subprocess.Popen(command, cwd=folder, env={}, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as node:
            for line in node.stdout:
                lines.append(line)
                if line.startswith("# Ready"):
                    node.terminate()
            return "".join(lines), node.stderr.read()

    def test_a_line_feed_in_the_directory_puts_no_command_into_the_script(self):
        with tempfile.TemporaryDirectory() as folder:
            script, errors = self.output(folder, "one\ntouch marker #")
            self.assertRegex(script + errors, "# Ready|line feed|control")
            subprocess.run(["bash", "-eu"], input=script, text=True, cwd=folder, check=True)
            self.assertFalse(Path(folder, "marker").exists())

    def test_a_file_or_a_secret_is_no_directory(self):
        with tempfile.TemporaryDirectory() as folder:
            with Path(folder, "huge").open("wb") as huge:
                huge.truncate(3 << 30)
            self.assertEqual(self.output(folder, "huge")[0], "")
            secret = private(ec_key()).decode()
            self.assertNotIn(secret.splitlines()[2], "".join(self.output(folder, secret)))
