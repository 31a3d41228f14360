"""Data that moves from the real OpenBao to Conclave, and MariaDB with its keys in Conclave."""

import getpass
import json
import os
import subprocess
import time

import cluster
import hvac
from cluster import conclave
from hvac.exceptions import Forbidden, InvalidPath, InvalidRequest
from test_vault import MESSAGE, TEXT, Transit, VaultCase, b64
from test_vault_openbao import POLL_S, Children, OpenBaoCase


@cluster.needs_download
class FromOpenBao(OpenBaoCase, VaultCase):
    def setUp(self) -> None:
        super().setUp()
        self.serve_for_development()
        self.old_client = hvac.Client(f"http://{self.address}", "root", timeout=cluster.PATIENCE_S)
        self.addCleanup(self.old_client.adapter.close)
        self.old_client.sys.enable_secrets_engine("transit")
        self.old = Transit(self.old_client, "transit")

    def create(self, name: str, **options) -> None:
        self.old_client.write_data(f"transit/keys/{name}", data={"exportable": True, "allow_plaintext_backup": True} | options)

    def move(self, path: str, name: str, *options: str) -> list[str]:
        """Returns the states of the versions."""
        file = self.directory / "key.json"
        file.write_text(json.dumps(self.old_client.read(f"transit/{path}")))
        return [it["state"] for it in self.conclave_json("key", "import-vault", f"{self.keyring}/{name}", file, *options)["versions"]]

    def test_old_ciphertexts_open_and_rewrap_converts_them(self) -> None:
        for name, kind, context in [("aes", "aes256-gcm96", None), ("chacha", "chacha20-poly1305", None), ("derived", "aes256-gcm96", TEXT)]:
            self.create(name, type=kind, derived=bool(context))
            bound = {"context": context, "associated_data": b64(b"row 7")}
            items = []
            for _ in range(2):
                items.append({"ciphertext": self.old.encrypt_data(name, TEXT, **bound)["ciphertext"]} | bound)
                self.old.rotate_key(name)
            self.move(f"backup/{name}", f"{name}-backup")
            self.move(f"export/encryption-key/{name}", f"{name}-export", *["--derived"] * bool(context))
            for key in [f"{name}-backup", f"{name}-export"]:
                with self.subTest(key):
                    rewrapped = self.transit.rewrap_data(key, None, batch_input=[items[0] | {"associated_data": ""}, *items])["batch_results"]
                    self.assertEqual([it.get("key_version") for it in rewrapped], [None, 3, 3])
                    new = [{"ciphertext": it["ciphertext"]} | bound for it in rewrapped[1:]]
                    opened = self.transit.decrypt_data(key, batch_input=items + new)["batch_results"]
                    self.assertEqual([it["plaintext"] for it in opened], [TEXT] * 4)
        with self.assertRaisesRegex(InvalidRequest, "authentication failed"):
            self.transit.decrypt_data("derived-backup", **items[0] | {"context": "AAAA"})

    def test_what_openbao_has_stopped_stays_stopped_and_a_second_run_adds_versions(self) -> None:
        self.create("k")
        first = self.old.encrypt_data("k", TEXT)["ciphertext"]
        self.old.rotate_key("k")
        self.old.rotate_key("k")
        self.old.update_key_configuration("k", min_decryption_version=2, min_encryption_version=3)
        self.assertEqual(self.move("export/encryption-key/k", "exported"), ["DISABLED", "ACTIVE", "ACTIVE"])
        self.assertEqual(self.move("backup/k", "k"), ["DISABLED", "SUSPENDED", "ACTIVE"])
        with self.assertRaisesRegex(InvalidRequest, "too old"):
            self.transit.decrypt_data("k", first)
        self.transit.update_key_configuration("k", min_decryption_version=1)
        self.assertEqual(self.transit.decrypt_data("k", first)["plaintext"], TEXT)

        self.old.rotate_key("k")
        self.assertEqual(len(self.move("backup/k", "k")), 4)
        self.assertEqual(self.transit.decrypt_data("k", self.old.encrypt_data("k", TEXT)["ciphertext"])["plaintext"], TEXT)
        self.old.trim_key("k", 2)
        self.assertEqual(self.move("backup/k", "trimmed"), ["DISABLED", "SUSPENDED", "ACTIVE", "ACTIVE"])
        self.assertEqual(self.transit.decrypt_data("trimmed", self.old.encrypt_data("k", TEXT)["ciphertext"])["plaintext"], TEXT)

        self.create("other")
        with self.assertRaisesRegex(AssertionError, "was not imported from this key"):
            self.move("backup/other", "k")
        self.move("backup/other", "other")
        for side in [self.old, self.transit]:
            side.rotate_key("other")
        with self.assertRaisesRegex(AssertionError, "their own version 2"):
            self.move("backup/other", "other")

    def move_mount(self, *options: str) -> dict[str, dict]:
        variables = cluster.variables() | {"VAULT_ADDR": f"http://{self.address}", "VAULT_TOKEN": "root"}
        command = [cluster.PROGRAMS / "conclave", "key", "import-vault-mount", "transit", "--to", self.keyring, "--output", "json", *options]
        done = subprocess.run(command, env=variables, capture_output=True, text=True)
        keys = {it["name"]: it for it in map(json.loads, done.stdout.splitlines())}
        self.assertEqual(done.returncode != 0, any(it["problem"] for it in keys.values()), done.stderr)
        return keys

    def test_a_whole_mount_moves_with_its_settings_or_is_refused_by_name(self) -> None:
        keys = {"settings": {"auto_rotate_period": "720h"}, "x" * 255: {}, "unused": {}, "used": {}, "tree": {"type": "ed25519", "derived": True}}
        for name, options in keys.items():
            self.old_client.write_data(f"transit/keys/{name}", data=options)
        for _ in range(3):
            self.old.rotate_key("settings")
        self.old.update_key_configuration("settings", min_decryption_version=3, min_encryption_version=4, deletion_allowed=True)
        self.old.trim_key("settings", 2)
        self.transit.create_key("unused")
        kept, old = self.encrypt("used"), {it: self.old.encrypt_data(it, TEXT)["ciphertext"] for it in list(keys)[:3]}

        planned = self.move_mount("--dry-run")
        self.assertEqual({name for name, it in planned.items() if it["result"] == "refused"}, {"used", "tree"})
        self.assertRegex(" ".join(planned["settings"]["notes"]), "rotation period.*--allow-backup")
        self.assertEqual({it["result"] for it in self.move_mount().values()}, {"refused"})
        self.assertEqual((self.transit.list_keys()["keys"], self.old.read_key("settings")["exportable"]), (["unused", "used"], False))
        for _ in range(2):
            moved = self.move_mount("--allow-backup")
            self.assertEqual({name for name, it in moved.items() if it["result"] == "moved"}, set(old))
        self.assertEqual([self.decrypt(it, name) for name, it in (old | {"used": kept}).items()], [MESSAGE] * 4)
        self.assertFalse(self.old.read_key("tree")["exportable"])
        here, there = self.transit.read_key("settings"), self.old.read_key("settings")
        differences = {name for name in there if here.get(name) != there[name]} - {"keys", "backup_info"}
        self.assertEqual((differences, list(here["keys"])), ({"exportable", "allow_plaintext_backup", "imported_key"}, list(there["keys"])))
        self.assertRaises(InvalidRequest, self.transit.update_key_configuration, "settings", min_decryption_version=1)

    def test_a_second_run_follows_a_trim_names_differences_and_revives_nothing(self) -> None:
        for name in ["trimmed", "ended", "loosened", "Twin", "twin", "guarded", "published"]:
            self.old.create_key(name)
            self.old.rotate_key(name)
        self.old.update_key_configuration("loosened", min_decryption_version=2, deletion_allowed=True)
        self.transit.create_key("guarded")
        self.transit.create_key("published", key_type="rsa-2048")
        conclave("access", "add", f"deny stranger decrypt on {self.keyring}/guarded")
        self.assertIn("only in case", self.move_mount("--dry-run")["twin"]["problem"])
        self.move_mount("--allow-backup")
        self.assertFalse(self.old.read_key("twin")["exportable"])
        self.assertEqual({self.conclave_json("key", "get", f"{self.keyring}/{it}")["state"] for it in ["guarded", "published"]}, {"ACTIVE"})

        self.old_client.write_data("transit/keys/trimmed/config", data={"min_decryption_version": 2, "min_encryption_version": 2})
        self.old.trim_key("trimmed", 2)
        self.old.rotate_key("trimmed")
        self.old.update_key_configuration("loosened", min_decryption_version=1, deletion_allowed=False)
        conclave("key", "destroy", f"{self.keyring}/ended", "--force")
        moved = self.move_mount("--allow-backup")
        self.assertEqual(self.decrypt(self.old.encrypt_data("trimmed", TEXT)["ciphertext"], "trimmed"), MESSAGE)
        self.assertIn("was deleted here", moved["ended"]["problem"])
        self.assertIn("stopped here", moved["loosened"]["notes"][0])
        self.assertFalse(self.transit.read_key("loosened")["deletion_allowed"])

    def test_a_rolling_switch_and_the_way_back(self) -> None:
        self.create("k")
        self.move("backup/k", "k", "--vault-format")
        made = [self.encrypt(), self.transit.rewrap_data("k", self.encrypt())["ciphertext"]]
        self.assertEqual([self.old.decrypt_data("k", it)["plaintext"] for it in made], [TEXT] * 2)
        self.write("keys/k/config", ciphertext_format="conclave")
        own = self.transit.rewrap_data("k", made[0], context=TEXT)["ciphertext"]
        self.assertRaises(InvalidRequest, self.old.decrypt_data, "k", own)
        # OpenBao ignores the context of such a key, so some programs send it, and some do not.
        again = self.transit.rewrap_data("k", own, context=TEXT)["ciphertext"]
        self.assertEqual([self.decrypt(it, context=context) for it in [own, again] for context in [None, TEXT]], [MESSAGE] * 4)
        self.write("keys/k/config", ciphertext_format="vault")
        self.assertEqual(self.old.decrypt_data("k", self.transit.rewrap_data("k", own)["ciphertext"])["plaintext"], TEXT)

    def test_rewrap_to_an_older_version_binds_no_more_and_no_less(self) -> None:
        self.create("k")
        self.old.rotate_key("k")
        self.move("backup/k", "k")
        old = [self.encrypt(), self.encrypt(context=TEXT), self.old.encrypt_data("k", TEXT, context=TEXT)["ciphertext"]]
        made = self.write("rewrap/k", batch_input=[{"ciphertext": it, "context": TEXT, "key_version": 1} for it in old])["batch_results"]
        self.assertEqual([(it["key_version"], self.decrypt(it["ciphertext"], context=TEXT)) for it in made], [(1, MESSAGE)] * 3)
        items = [{"ciphertext": it["ciphertext"]} for it in made]
        opened = self.write("decrypt/k", batch_input=items, partial_failure_response_code=200)["batch_results"]
        self.assertEqual([it["plaintext"] for it in opened], [TEXT, "", TEXT])

    def test_the_longest_inputs_move(self) -> None:
        long = b64(os.urandom(4 << 20))
        for name, context in [("k", None), ("derived", TEXT)]:
            self.create(name, derived=bool(context))
            old = self.old.encrypt_data(name, long, context=context)["ciphertext"]
            self.move(f"backup/{name}", name)
            own = self.transit.rewrap_data(name, old, context=context)["ciphertext"]
            self.write(f"keys/{name}/config", ciphertext_format="vault")
            back = self.transit.rewrap_data(name, own, context=context)["ciphertext"]
            for side, ciphertext in [(self.transit, old), (self.transit, own), (self.old, back)]:
                self.assertTrue(side.decrypt_data(name, ciphertext, context=context)["plaintext"] == long)
        for kind in ["ed25519", "mldsa-65", "ecdsa-p256"]:
            self.create(kind, type=kind)
            self.move(f"backup/{kind}", kind)
            for maker, verifier in [(self.old, self.transit), (self.transit, self.old)]:
                self.assertTrue(verifier.verify_signed_data(kind, long, maker.sign_data(kind, long)["signature"])["valid"])
        for maker, verifier in [(self.old, self.transit), (self.transit, self.old)]:
            self.assertTrue(verifier.verify_signed_data("k", long, hmac=maker.generate_hmac("k", long)["hmac"])["valid"])

    def test_the_minimum_of_a_signing_key_holds_in_each_api_also_after_a_second_run(self) -> None:
        (self.directory / "message").write_bytes(MESSAGE)
        self.old.create_key("k", key_type="ed25519")
        signature = self.old.sign_data("k", TEXT)["signature"]
        for minimum in [2, 3]:
            self.old.rotate_key("k")
            self.old.update_key_configuration("k", min_encryption_version=minimum)
            self.move_mount("--allow-backup")
            for path in ["sign/k", "hmac/k"]:
                self.assertRaisesRegex(InvalidRequest, "minimum encryption", self.write, path, input=TEXT, key_version=minimum - 1)
            with self.assertRaisesRegex(AssertionError, "SUSPENDED"):
                conclave("sign", f"{self.keyring}/k", "--version", str(minimum - 1), "--in", self.directory / "message")
            self.assertTrue(self.transit.verify_signed_data("k", TEXT, signature)["valid"])

    def test_signatures_and_codes_stay_valid(self) -> None:
        for kind in ["ed25519", "ecdsa-p256", "ecdsa-p384", "rsa-2048"]:
            with self.subTest(kind):
                self.create(kind, type=kind)
                self.move(f"backup/{kind}" if kind == "ed25519" else f"export/signing-key/{kind}", kind)
                for signer, verifier in [(self.old, self.transit), (self.transit, self.old)]:
                    signature = signer.sign_data(kind, TEXT, signature_algorithm="pkcs1v15")["signature"]
                    self.assertTrue(verifier.verify_signed_data(kind, TEXT, signature, signature_algorithm="pkcs1v15")["valid"])
        self.create("mac", type="hmac", key_size=32)
        for number, (key, path, *options) in enumerate([("mac", "backup"), ("ed25519", "backup", "--hmac"), ("rsa-2048", "export/hmac-key", "--hmac")]):
            self.move(f"{path}/{key}", f"mac{number}", *options)
            self.assertEqual(self.transit.generate_hmac(f"mac{number}", TEXT), self.old.generate_hmac(key, TEXT))


class Secrets(VaultCase):
    def add(self, name: str, version: int) -> str:
        """Returns the new data key, in hexadecimal."""
        file = self.directory / "key"
        file.write_bytes(os.urandom(32))
        made = conclave("datakey", "register", f"{self.keyring}/{name}", "--in", file).strip()
        conclave("key", "label", f"{self.keyring}/{name}", f"vault.kv-version.{version}={made}")
        return file.read_bytes().hex()

    def test_a_secret_is_a_key_with_numbered_data_keys(self) -> None:
        def read(path: str = "1", version: int | None = None, mount: str = self.keyring) -> tuple:
            answer = self.client.secrets.kv.v2.read_secret_version(path, version, mount, raise_on_deleted_version=True)["data"]
            return answer["metadata"]["version"], answer["data"]["data"]

        conclave("key", "create", f"{self.keyring}/1")
        first, tenth = self.add("1", 9), self.add("1", 10)
        # Whoever may only encrypt can register a data key. It must not become the secret.
        conclave("datakey", "generate", f"{self.keyring}/1", "--register", "--label", "vault.kv-version=11", "--label", "vault.kv-version.11=11")
        self.assertEqual([read(), read(version=9)], [(10, tenth), (9, first)])
        for absent in [{"version": 2}, {"path": "2"}]:
            with self.assertRaises(InvalidPath):
                read(**absent)
        with self.assertRaises(Forbidden):
            read(mount=self.tenant())
        with self.assertRaisesRegex(Forbidden, "only reads"):
            self.client.secrets.kv.v2.create_or_update_secret("1", {"data": "00"}, mount_point=self.keyring)
        conclave("key", "label", f"{self.keyring}/1", "vault.kv-version.11=typo")
        with self.assertRaisesRegex(InvalidRequest, "must have the id"):
            read()

    @cluster.needs_download
    def test_mariadb_encrypts_its_tables(self) -> None:
        data, socket, children = self.directory / "data", self.directory / "socket", Children(self.directory)
        self.addCleanup(children.stop)
        common = ["--no-defaults", f"--datadir={data}", f"--user={getpass.getuser()}", "--innodb-log-file-size=4M"]
        plugin = {"vault-url": f"{self.urls[0]}/v1/{self.keyring}", "vault-ca": self.ca}
        options = [f"--socket={socket}", "--skip-networking", "--skip-grant-tables", "--plugin-load-add=hashicorp_key_management"]
        options += [f"--hashicorp-key-management-{name}={value}" for name, value in plugin.items()]

        def sql(text: str) -> str:
            return cluster.run("mariadb", "--no-defaults", f"--socket={socket}", "--batch", "--skip-column-names", "--execute", text)

        def restart() -> None:
            children.stop()
            socket.unlink(missing_ok=True)
            server = children.start(["/usr/sbin/mariadbd", *common, *options], env={"VAULT_TOKEN": self.token}, stderr=subprocess.DEVNULL)
            while not socket.exists():
                self.assertIsNone(server.poll())
                time.sleep(POLL_S)

        conclave("key", "create", f"{self.keyring}/1")
        self.add("1", 1)
        cluster.run("mariadb-install-db", *common)
        restart()
        for table, encrypted in [("cards", "yes"), ("clear", "no")]:
            sql(f"create table test.{table} (pan text) encrypted={encrypted}; insert into test.{table} values ('4111-1111')")
        sql("flush tables test.cards, test.clear for export")
        self.assertEqual([b"4111-1111" in (data / "test" / f"{it}.ibd").read_bytes() for it in ["cards", "clear"]], [False, True])
        self.add("1", 2)
        restart()
        self.assertEqual(sql("select * from test.cards"), "4111-1111\n")
        conclave("key", "disable", f"{self.keyring}/1")
        restart()
        with self.assertRaises(AssertionError):
            sql("select * from test.cards")
