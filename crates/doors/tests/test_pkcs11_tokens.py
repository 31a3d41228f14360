"""Unmodified programs that write to the token, or that need care from the module."""

import ctypes as c
import re
import subprocess
from base64 import b64encode
from pathlib import Path

import cryptoki as ck
from cryptography import x509
from cryptoki import CLASS, ID, LABEL, MODULE, PRIVATE, ModuleCase, Session, buffer, numbers

from cluster import PATIENCE_S, conclave, needs_download, run

P256, EC_PARAMS, EC_KEY_PAIR_GEN = bytes.fromhex("06082a8648ce3d030107"), 0x180, 0x1040


class TokenCase(ModuleCase):
    def program(self, *command: str | Path, **more: str) -> str:
        return run(*command, **self.variables, PKCS11_MODULE_PATH=str(MODULE), **more)

    def tool(self, line: str, *more: str | Path) -> str:
        return self.program("pkcs11-tool", "--module", MODULE, *line.split(), *more)

    def allow(self, *permissions: str) -> None:
        for permission in permissions:
            conclave("access", "add", f"allow app {permission} on {self.keyring}")

    def key(self, label: str) -> dict:
        return self.conclave_json("key", "get", f"{self.keyring}/{label}")

    def authority(self, name: str, issuer: str = "") -> Path:
        """Returns the certificate's file. The private key lies beside it."""
        file, above = self.directory / f"{name}.pem", self.directory / issuer
        signer = ["-CA", f"{above}.pem", "-CAkey", f"{above}.key"] if issuer else []
        new = f"openssl req -x509 -noenc -newkey rsa:2048 -subj /CN={name}"
        run(*new.split(), *signer, "-keyout", file.with_suffix(".key"), "-out", file)
        return file

    def issue(self, label: str, issuer: Path, comment: str = "none") -> Path:
        public, file, extensions = (self.directory / f"{label}.{it}" for it in ["public", "pem", "extensions"])
        public.write_text(conclave("key", "public", f"{self.keyring}/{label}"))
        extensions.write_text(f"nsComment = {comment}")
        signer: list[str | Path] = ["-CA", issuer, "-CAkey", issuer.with_suffix(".key"), "-extfile", extensions]
        run("openssl", "x509", "-new", "-subj", f"/CN={label}", "-force_pubkey", public, *signer, "-out", file)
        return file

    def store(self, *files: Path) -> None:
        for file in files:
            run("openssl", "x509", "-in", file, "-outform", "der", "-out", der := self.directory / "der")
            self.tool("--type cert --write-object", der)

    def with_p11_kit(self, line: str) -> list[str | Path]:
        """Returns the head of a command that sees only this module. p11-kit has no variable for its folder."""
        (folder := self.directory / "modules").mkdir(exist_ok=True)
        (folder / "conclave.module").write_text(line + "\n")
        script = 'mount --bind "$0" /usr/share/p11-kit/modules && exec "$@"'
        return ["unshare", "--map-root-user", "--mount", "sh", "-c", script, folder]


class Chains(TokenCase):
    def test_a_chain_is_stored_from_the_key_to_the_root(self) -> None:
        self.create("www", "ecdsa-p256")
        root, middle = self.authority("root"), self.authority("middle", "root")
        with self.assertRaisesRegex(AssertionError, "from the key to the root"):
            self.store(root)
        self.store(self.issue("www", middle), middle, root)
        self.assertEqual(re.findall("CN=(.*)", self.tool("--list-objects")).count("root"), 1)
        self.assertEqual(len(self.program("ssh-keygen", "-D", MODULE).splitlines()), 1, "an authority is not a key for logins")
        self.store(self.issue("www", root))
        self.assertEqual(sorted(re.findall("CN=(.*)", self.tool("--list-objects"))), ["root", "www"])


class Pairs(TokenCase):
    def test_pkcs11_tool_makes_pairs(self) -> None:
        with self.assertRaisesRegex(AssertionError, "conclave: .*create"):
            self.tool("--keypairgen --key-type EC:prime256v1 --label refused")
        self.allow("create")
        for place, (options, algorithm) in enumerate(
            [
                ("EC:secp384r1", "ecdsa-p384"),
                ("EC:edwards25519", "ed25519"),
                ("rsa:2048", "rsa-2048"),
                ("rsa:2048 --usage-decrypt", "rsa-oaep-2048"),
                ("EC:secp521r1", "ecdsa-p521"),
                ("EC:secp256k1", "ecdsa-secp256k1"),
            ]
        ):
            self.tool(f"--keypairgen --label k{place} --id 0{place} --key-type {options}")
            self.assertEqual(self.key(f"k{place}")["algorithm"], algorithm)
        (text := self.directory / "text").write_text("pay 17 to bob")
        self.tool("--sign --id 01 --mechanism EDDSA -i", text, "-o", signature := self.directory / "signature")
        (public := self.directory / "public").write_text(conclave("key", "public", f"{self.keyring}/k1"))
        run("openssl", "pkeyutl", "-verify", "-rawin", "-pubin", "-inkey", public, "-in", text, "-sigfile", signature)
        for options, cause in [
            ("EC:prime256v1 --label k0", "exists"),
            ("EC:prime256v1 --id 01", "has this id"),
            ("EC:brainpoolP256r1", "P-256, P-384, P-521 or secp256k1"),
            ("EC:prime256v1 --usage-derive", "sign or decrypt"),
            ("rsa:1024", "2048, 3072 or 4096"),
        ]:
            with self.assertRaisesRegex(AssertionError, f"conclave: .*{cause}"):
                self.tool(f"--keypairgen --key-type {options}")

    def test_a_pair_ends_with_its_session_unless_it_is_copied(self) -> None:
        self.allow("admin")
        reader = self.open()
        session, curve = Session(reader.module, reader.slot), buffer(P256)

        def generate() -> int:
            public, private = c.c_ulong(), c.c_ulong()
            template = numbers(EC_PARAMS, curve, len(curve))
            session.GenerateKeyPair(numbers(EC_KEY_PAIR_GEN, 0, 0), template, 1, None, 0, c.byref(public), c.byref(private))
            session.run("Sign", private.value, ck.ECDSA, bytes(32))
            return private.value

        kept, _, copy = generate(), generate(), c.c_ulong()
        template, value = (ck.TOKEN, ID), (buffer(b"\1"), buffer(b"own"))
        session.CopyObject(kept, b"".join(numbers(*it, len(it[1])) for it in zip(template, value, strict=True)), 2, c.byref(copy))
        session.DestroyObject(kept)
        session.SetAttributeValue(copy.value, numbers(LABEL, label := buffer(b"www"), len(label)), 1)
        for name in [LABEL, ID]:
            with self.refuses("ATTRIBUTE_READ_ONLY"):
                session.SetAttributeValue(copy.value, numbers(name, label, 2), 1)
        session.CloseSession()
        self.assertEqual(reader.find({CLASS: PRIVATE}), [copy.value])
        self.assertEqual(reader.find({CLASS: PRIVATE, LABEL: b"www", ID: b"own"}), [copy.value])

    def test_a_label_cannot_take_the_id_of_another_key(self) -> None:
        _, other, session = self.create("k", "ecdsa-p256"), self.create("other", "ecdsa-p256"), self.open()
        taken = session.attribute(key := session.key(PRIVATE, "k"), ID)
        conclave("key", "label", other, f"pkcs11.id={b64encode(taken).decode()}")
        self.assertEqual(session.find({CLASS: PRIVATE, ID: taken}), [key])


@needs_download
class Keytool(TokenCase):
    def setUp(self) -> None:
        super().setUp()
        self.settings = self.directory / "settings"
        self.settings.write_text(f"name = Conclave\nlibrary = {MODULE}\n")
        self.keystore = f"-keystore NONE -storetype PKCS11 -addprovider SunPKCS11 -providerarg {self.settings} -storepass any".split()

    def keytool(self, line: str) -> str:
        return self.program("keytool", *line.split(), *self.keystore)

    def chain(self, label: str) -> list[x509.Certificate]:
        return x509.load_pem_x509_certificates(self.keytool(f"-list -rfc -alias {label}").encode())

    def reply(self, label: str, *files: Path) -> list[x509.Certificate]:
        (reply := self.directory / "reply").write_text("".join(it.read_text() for it in files))
        self.keytool(f"-importcert -noprompt -alias {label} -file {reply}")
        return x509.load_pem_x509_certificates(reply.read_bytes())

    def test_a_reply_replaces_the_chain_or_changes_nothing(self) -> None:
        root, middle = self.authority("root"), self.authority("middle", "root")
        for label in ["www", "api"]:
            self.create(label, "ecdsa-p256")
            self.store(self.issue(label, root))
            chain = self.reply(label, self.issue(label, middle), middle, root)
        conclave("key", "deactivate", f"{self.keyring}/www")
        self.assertEqual(self.chain("api"), chain)
        before, other = self.key("api")["labels"], self.authority("other")
        # The first certificate is too large. The second one leaves no room for its authority.
        for length in [24_000, 21_900]:
            with self.assertRaisesRegex(AssertionError, "has its former certificates again"):
                self.reply("api", self.issue("api", other, "x" * length), other)
            self.assertEqual(self.key("api")["labels"], before)
        with self.assertRaisesRegex(AssertionError, "has its former certificates again"):
            self.keytool("-changealias -alias api -destalias new")
        self.assertEqual(self.chain("api"), chain)
        self.assertEqual(self.reply("api", self.issue("api", other), other), self.chain("api"))
        self.assertEqual(len(self.key("api")["labels"]), 2)

    def test_genkeypair(self) -> None:
        self.allow("create", "alias")
        with self.assertRaisesRegex(AssertionError, "keytool needs -providername"):
            self.keytool("-genkeypair -alias outside -keyalg EC -dname CN=outside")
        root, jar = self.authority("root"), self.directory / "app.jar"
        for label, options in [("ec", "EC -groupname secp256r1"), ("rsa", "RSA -keysize 2048")]:
            self.keytool(f"-genkeypair -providername SunPKCS11-Conclave -alias {label} -dname CN={label} -keyalg {options}")
            request = x509.load_pem_x509_csr(self.keytool(f"-certreq -alias {label}").encode())
            self.assertTrue(request.is_signature_valid)
            self.assertEqual(self.reply(label, self.issue(label, root), root), self.chain(label))
            run("jar", "cf", jar, "-C", self.directory, "settings")
            self.program("jarsigner", *self.keystore, jar, label)
            self.assertIn("jar verified", run("jarsigner", "-verify", jar))
            # Then Java asks for a key of the token at once.
            self.settings.write_text(f"name = Conclave\nlibrary = {MODULE}\nattributes(generate,*,*) = {{ CKA_TOKEN = true }}\n")


class Guests(TokenCase):
    def test_an_ed25519_key_hides_no_key_from_the_engine(self) -> None:
        self.create("www", "ecdsa-p256")
        self.create("edwards", "ed25519")
        uri = f"pkcs11:token={self.keyring};object=www;type=private"
        self.program("openssl", "req", "-new", "-subj", "/CN=www", "-engine", "pkcs11", "-keyform", "engine", "-key", uri)
        self.assertIn("edwards", self.tool("--list-objects --type privkey"))

    def test_pkcs11_tool_tests_rsa_signatures(self) -> None:
        self.create("k", "rsa-2048")
        said = self.program("pkcs11-tool", "--module", MODULE, "--login", "--pin", "any", "--test", CONCLAVE_PKCS11_RAW_RSA="no")
        self.assertIn("SHA256-RSA-PKCS: OK", said)
        self.assertTrue(said.endswith("No errors\n"), said)

    @needs_download
    def test_nss_starts_without_a_complaint(self) -> None:
        self.create("www", "ecdsa-p256")
        self.store(self.issue("www", self.authority("root")))
        database = f"sql:{self.directory}"
        run("certutil", "-N", "--empty-password", "-d", database)
        self.program("modutil", "-force", "-dbdir", database, "-add", "conclave", "-libfile", MODULE)
        command = ["certutil", "-L", "-d", database, "-h", self.keyring]
        done = subprocess.run(command, env=self.variables, capture_output=True, text=True, timeout=PATIENCE_S, check=True)
        self.assertIn(f"{self.keyring}:www", done.stdout)
        self.assertEqual(done.stderr, "")

    @needs_download
    def test_gnutls_through_p11_kit(self) -> None:
        with self.assertRaisesRegex(AssertionError, "load the module through p11-kit"):
            self.program("p11tool", "--provider", MODULE, "--list-tokens")
        inside = self.with_p11_kit(f"remote: |p11-kit remote {MODULE}")
        (template := self.directory / "template").write_text("cn = www\n")
        for algorithm in ["rsa-2048", "ecdsa-p256"]:
            self.create(algorithm, algorithm)
            uri, file = f"pkcs11:token={self.keyring};object={algorithm}", self.directory / "www.pem"
            self.assertIn(f"Label: {algorithm}", self.program(*inside, "p11tool", "--list-all", uri))
            self.program(*inside, "certtool", "--generate-self-signed", "--load-privkey", uri, "--template", template, "--outfile", file)
            run("openssl", "verify", "-check_ss_sig", "-CAfile", file, file)

    @needs_download
    def test_systemd_cannot_enrol_a_key_that_would_not_unlock(self) -> None:
        self.create("disk", "rsa-oaep-2048")
        self.store(self.issue("disk", self.authority("root")))
        image, password = self.directory / "image", self.directory / "password"
        image.write_bytes(bytes(20 << 20))
        password.write_text("secret")
        cheap = "--type luks2 --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --batch-mode"
        run("/usr/sbin/cryptsetup", "luksFormat", *cheap.split(), "--key-file", password, image)
        before = image.read_bytes()
        for line in [f"module: {MODULE}", f"remote: |p11-kit remote {MODULE}"]:
            enrol = ["systemd-cryptenroll", f"--pkcs11-token-uri=pkcs11:token={self.keyring};object=disk"]
            with self.assertRaisesRegex(AssertionError, "could not unlock a disk"):
                self.program(*self.with_p11_kit(line), *enrol, image, PASSWORD="secret", PIN="any")
            self.assertTrue(image.read_bytes() == before)
