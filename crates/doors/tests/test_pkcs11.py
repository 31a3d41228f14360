"""The PKCS#11 module through its C interface. `cryptography` checks what it signs and decrypts."""

import ctypes as c
import hashlib
import os
import signal
import socket
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cryptoki as ck
from cluster import PATIENCE_S, conclave, run
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, utils
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from cryptoki import CLASS, ID, LABEL, PRIVATE, PUBLIC, SECRET, ModuleCase, Session, buffer, numbers

TEXT = b"pay 17 to bob"
# For each hash: CKM_SHAn, CKG_MGF1_SHAn, CKM_SHAn_RSA_PKCS, CKM_SHAn_RSA_PKCS_PSS, CKM_ECDSA_SHAn, and the head of its DigestInfo.
HASHES = {
    hashes.SHA256: (0x250, 2, 0x40, 0x43, 0x1044, "3031300d060960864801650304020105000420"),
    hashes.SHA384: (0x260, 3, 0x41, 0x44, 0x1045, "3041300d060960864801650304020205000430"),
    hashes.SHA512: (0x270, 4, 0x42, 0x45, 0x1046, "3051300d060960864801650304020305000440"),
}


def public_key(name: str, *options: str):
    return load_pem_public_key(conclave("key", "public", name, *options).encode())


def in_der(signature: bytes) -> bytes:
    half = len(signature) // 2
    return utils.encode_dss_signature(int.from_bytes(signature[:half], "big"), int.from_bytes(signature[half:], "big"))


class Mechanisms(ModuleCase):
    def sign(self, session: Session, label: str, mechanism: int, data: bytes, parameter: bytes = b"") -> bytes:
        """The module must also verify the signature, and refuse it when it is changed."""
        signature, public = session.run("Sign", session.key(PRIVATE, label), mechanism, data, parameter), session.key(PUBLIC, label)
        session.verify(public, mechanism, data, signature, parameter)
        for wrong, code in [(signature[:-1] + bytes([signature[-1] ^ 1]), "SIGNATURE_INVALID"), (signature[1:], "SIGNATURE_LEN_RANGE")]:
            with self.refuses(code):
                session.verify(public, mechanism, data, wrong, parameter)
        return signature

    def test_rsa(self):
        public, session = public_key(self.create("k", "rsa-2048")), self.open()
        self.assertEqual(session.attribute(session.key(PUBLIC, "k"), ck.MODULUS), public.public_numbers().n.to_bytes(256, "big"))
        for hash, (name, mask, pkcs1, pss, _, head) in HASHES.items():
            digest, parameter = hashlib.new(hash.name, TEXT).digest(), numbers(name, mask, hash.digest_size)
            for mechanism, data in [(pkcs1, TEXT), (ck.RSA_PKCS, bytes.fromhex(head) + digest)]:
                public.verify(self.sign(session, "k", mechanism, data), TEXT, padding.PKCS1v15(), hash())
            for mechanism, data in [(pss, TEXT), (ck.RSA_PSS, digest)]:
                public.verify(self.sign(session, "k", mechanism, data, parameter), TEXT, padding.PSS(padding.MGF1(hash()), hash.digest_size), hash())
        for code, mechanism, data, parameter in [
            ("DATA_INVALID", ck.RSA_PKCS, bytes.fromhex("3021300906052b0e03021a05000414") + bytes(20), b""),
            ("DATA_LEN_RANGE", ck.RSA_PSS, bytes(48), numbers(0x250, 2, 32)),
            ("MECHANISM_PARAM_INVALID", ck.RSA_PSS, bytes(32), numbers(0x250, 2, 20)),
            ("MECHANISM_PARAM_INVALID", 0x44, TEXT, numbers(0x250, 2, 32)),
            ("MECHANISM_PARAM_INVALID", ck.RSA_PSS, bytes(32), numbers(0x250, 2)),
            ("KEY_TYPE_INCONSISTENT", ck.ECDSA, bytes(32), b""),
            ("MECHANISM_INVALID", 6, TEXT, b""),
        ]:
            with self.refuses(code):
                session.run("Sign", session.key(PRIVATE, "k"), mechanism, data, parameter)

    def test_each_curve_with_each_hash(self):
        session = self.open()
        for label in ["ecdsa-p256", "ecdsa-p384"]:
            public = public_key(self.create(label, label))
            for hash, (*_, hashing, _) in HASHES.items():
                for mechanism, data in [(hashing, TEXT), (ck.ECDSA, hashlib.new(hash.name, TEXT).digest())]:
                    public.verify(in_der(self.sign(session, label, mechanism, data)), TEXT, ec.ECDSA(hash()))
        with self.refuses("DATA_LEN_RANGE"):
            self.sign(session, label, ck.ECDSA, bytes(20))

    def test_ed25519(self):
        public, session = public_key(self.create("k", "ed25519")), self.open()
        for text, parameter in [(TEXT, b""), (b"", numbers(0, 0, 0)), (bytes(65_536), b"")]:
            public.verify(self.sign(session, "k", ck.EDDSA, text, parameter), text)
        for code, text, parameter in [("MECHANISM_PARAM_INVALID", TEXT, numbers(1, 0, 0)), ("DATA_LEN_RANGE", bytes(65_537), b"")]:
            with self.refuses(code):
                self.sign(session, "k", ck.EDDSA, text, parameter)

    def test_a_large_message_in_parts(self):
        public, session, part = public_key(self.create("k", "ecdsa-p256")), self.open(), os.urandom(100_000)
        session.begin("Sign", session.key(PRIVATE, "k"), ck.ECDSA_SHA256)
        session.begin("Verify", session.key(PUBLIC, "k"), ck.ECDSA_SHA256)
        for name in ["SignUpdate", "VerifyUpdate"] * 3:
            getattr(session, name)(part, len(part))
        signature = session.output("SignFinal")
        session.VerifyFinal(signature, len(signature))
        public.verify(in_der(signature), part * 3, ec.ECDSA(hashes.SHA256()))

    def test_hmac(self):
        session = self.open()
        (text := self.directory / "text").write_bytes(TEXT)
        for bits, mechanism in [(256, 0x251), (384, 0x261), (512, 0x271)]:
            name = self.create(f"k{bits}", f"hmac-sha-{bits}")
            code = session.run("Sign", key := session.key(SECRET, f"k{bits}"), mechanism, TEXT)
            self.assertIn(code.hex(), conclave("mac", name, "--in", text))
            session.verify(key, mechanism, TEXT, code)
            with self.refuses("SIGNATURE_INVALID"):
                session.verify(key, mechanism, TEXT + b"0", code)

    def test_oaep(self):
        session, label = self.open(), buffer(b"label")
        for name, hash, own, other in [("rsa-oaep-2048", hashes.SHA256, (0x250, 2), (0x220, 1)), ("rsa-oaep-2048-sha-1", hashes.SHA1, (0x220, 1), (0x250, 2))]:
            public, plain, labelled = public_key(self.create(name, name)), numbers(*own, 1, 0, 0), numbers(*own, 1, label, len(label))
            private, longest = session.key(PRIVATE, name), bytes(256 - 2 * hash.digest_size - 2)
            inside = session.run("Encrypt", session.key(PUBLIC, name), ck.OAEP, longest, plain)
            self.assertEqual(session.run("Decrypt", private, ck.OAEP, inside, plain), longest)
            outside = public.encrypt(TEXT, padding.OAEP(padding.MGF1(hash()), hash(), label.raw))
            # A program that knows the plaintext's length needs no more room than this.
            session.begin("Decrypt", private, ck.OAEP, labelled)
            with self.refuses("BUFFER_TOO_SMALL"):
                session.Decrypt(outside, 256, opened := buffer(len(TEXT)), c.byref(room := c.c_ulong(len(TEXT) - 1)))
            session.Decrypt(outside, 256, opened, c.byref(room))
            self.assertEqual(opened.raw, TEXT)
            for code, parameter in [("ENCRYPTED_DATA_INVALID", plain), ("MECHANISM_PARAM_INVALID", numbers(*other, 1, 0, 0))]:
                with self.refuses(code):
                    session.run("Decrypt", private, ck.OAEP, outside, parameter)

    def test_messages(self):
        name, _, session = self.create("k", "aes-256-gcm"), self.create("other", "chacha20-poly1305"), self.open()
        key, file = session.key(SECRET, "k"), self.directory / "message"
        file.write_bytes(session.run("Encrypt", key, ck.MESSAGE, TEXT))
        self.assertEqual(conclave("decrypt", "--in", file), TEXT.decode())
        session.begin("Encrypt", key, ck.MESSAGE, b"aad")
        self.assertEqual([session.output("EncryptUpdate", TEXT, len(TEXT)) for _ in range(3)], [b""] * 3)
        message = session.output("EncryptFinal")
        conclave("key", "rotate", name)
        self.assertEqual(session.run("Decrypt", session.key(SECRET, "k"), ck.MESSAGE, message, b"aad"), TEXT * 3)
        of_no_key = message[:2] + bytes(16) + message[18:]
        for handle, wrong, aad in [(key, message, b""), (session.key(SECRET, "other"), message, b"aad"), (key, of_no_key, b"aad"), (key, bytes(200), b"")]:
            with self.refuses("ENCRYPTED_DATA_INVALID"):
                session.run("Decrypt", handle, ck.MESSAGE, wrong, aad)
        session.begin("Decrypt", key, ck.MESSAGE, b"aad")
        session.Decrypt(in_place := buffer(message), len(message), in_place, c.byref(c.c_ulong(len(message))))
        self.assertTrue(in_place.raw.startswith(TEXT * 3))

    def test_random_bytes(self):
        session = self.open()
        session.GenerateRandom(random := buffer(2_500), 2_500)
        self.assertEqual(len({random.raw[at : at + 20] for at in range(0, 2_500, 20)}), 125)
        with self.refuses("ARGUMENTS_BAD"):
            session.GenerateRandom(buffer(65_537), 65_537)


class Objects(ModuleCase):
    def labels(self, session: Session, template: dict) -> list[str]:
        return [session.attribute(it, LABEL).decode() for it in session.find({CLASS: PRIVATE} | template)]

    def test_a_search_is_exact(self):
        for label in ["web", "web2", "web/Old"]:
            self.create(label, "ed25519")
        self.create("hidden", "ml-kem-768")
        session = self.open()
        self.assertEqual(self.labels(session, {}), ["web", "web/Old", "web2"])
        self.assertEqual(self.labels(session, {LABEL: b"web"}), ["web"])
        for label in [b"we", b"Web", b"web\0", b"web@2", b"", b"\xff", b"/", b"w" * 5_000]:
            self.assertEqual(self.labels(session, {LABEL: label}), [])

    def test_a_handle_keeps_its_version(self):
        name, session = self.create("k", "ed25519"), self.open()
        id = session.attribute(first := session.key(PRIVATE, "k"), ID)
        self.assertEqual(session.key(PRIVATE, "k@1"), first)
        conclave("key", "rotate", name)
        self.assertEqual(self.labels(session, {}), ["k", "k@1"])
        for template in [{ID: id}, {LABEL: b"k@1"}, {LABEL: b"k", ID: id}]:
            self.assertEqual(session.find({CLASS: PRIVATE} | template), [first])
        for version, handle in [("1", first), ("2", session.key(PRIVATE, "k"))]:
            public_key(name, "--version", version).verify(session.run("Sign", handle, ck.EDDSA, TEXT), TEXT)
        conclave("key", "deactivate", name, "--version", "1")
        self.assertEqual(self.labels(session, {}), ["k"])
        with self.refuses("FUNCTION_REJECTED"):
            session.run("Sign", first, ck.EDDSA, TEXT)

    def test_the_tokens_are_the_keyrings_that_the_caller_sees(self):
        self.create("k", "ed25519")
        conclave("key", "create", f"{(stranger := self.tenant())}/k", "--algorithm", "ed25519")
        for wrong in ["", f"{self.keyring}/k", f"{self.keyring} {stranger}"]:
            with self.refuses("FUNCTION_FAILED"):
                self.open(CONCLAVE_KEYRINGS=wrong)
        del self.variables["CONCLAVE_KEYRINGS"]
        session = self.open()
        self.assertNotIn(stranger, session.module.slots())
        conclave("access", "add", f"allow app read on {stranger}")
        other = Session(session.module, session.module.slots()[stranger])
        with self.refuses("KEY_HANDLE_INVALID"):
            other.begin("Sign", session.key(PRIVATE, "k"), ck.EDDSA)
        with self.refuses("FUNCTION_REJECTED"):
            other.run("Sign", other.key(PRIVATE, "k"), ck.EDDSA, TEXT)

    def test_each_attribute_gets_its_own_answer(self):
        _, session, missing = self.create("k", "ecdsa-p256"), self.open(), 2**64 - 1
        key, label, short = session.key(PRIVATE, "k"), buffer(9), buffer(b"untouched")
        for code, first in [("ATTRIBUTE_SENSITIVE", (ck.VALUE, 0, 0)), ("ATTRIBUTE_TYPE_INVALID", (ck.MODULUS, 0, 0)), ("BUFFER_TOO_SMALL", (ID, short, 9))]:
            with self.refuses(code):
                session.GetAttributeValue(key, wanted := buffer(numbers(*first, LABEL, label, 9)), 2)
            self.assertEqual(wanted.raw, numbers(*first[:2], missing, LABEL, label, 1))
        self.assertEqual((label.value, short.raw), (b"k", b"untouched"))

    def test_a_certificate_lies_beside_the_version_with_its_public_key(self):
        name, other, session = self.create("k", "ecdsa-p256"), self.create("other", "ecdsa-p256"), self.open()
        conclave("key", "create", f"{self.keyring}/empty", "--algorithm", "ecdsa-p256", "--lent")
        public, issuer, file = (self.directory / it for it in ["public", "issuer", "certificate"])
        conclave("key", "public", name, "--out", public)
        conclave("key", "rotate", name)
        run("openssl", "genpkey", "-algorithm", "ed25519", "-out", issuer)
        run("openssl", "x509", "-new", "-subj", "/CN=www", "-key", issuer, "-force_pubkey", public, "-outform", "der", "-out", file)
        template, created = {CLASS: ck.CERTIFICATE, ck.TOKEN: b"\1", ck.VALUE: file.read_bytes()}, c.c_ulong()
        for code, where, change in [
            ("SESSION_READ_ONLY", Session(session.module, session.slot, ck.SERIAL), {}),
            ("TEMPLATE_INCONSISTENT", session, {LABEL: b"other"}),
            ("TEMPLATE_INCONSISTENT", session, {ck.TOKEN: b"\0"}),
            ("TEMPLATE_INCONSISTENT", session, {CLASS: SECRET}),
            ("ATTRIBUTE_VALUE_INVALID", session, {ck.VALUE: file.read_bytes() + b"\0"}),
        ]:
            with self.refuses(code):
                where.with_template("CreateObject", template | change, c.byref(created))
        session.with_template("CreateObject", template, c.byref(created))
        self.assertEqual(session.find({CLASS: ck.CERTIFICATE}), [created.value])
        self.assertEqual(session.attribute(created.value, ck.VALUE), file.read_bytes())
        self.assertEqual(session.attribute(created.value, ID), session.attribute(session.key(PRIVATE, "k@1"), ID))
        with self.refuses("ACTION_PROHIBITED"):
            session.DestroyObject(session.key(PRIVATE, "k"))
        session.DestroyObject(created.value)
        self.assertEqual(session.find({CLASS: ck.CERTIFICATE}), [])
        conclave("key", "label", name, "certificate.1=AAAA")
        conclave("key", "label", other, f"certificate.1={b64encode(file.read_bytes()).decode()}")
        self.assertEqual(session.find({CLASS: ck.CERTIFICATE}), [])


class Guest(ModuleCase):
    """The module lives in another program's process."""

    def setUp(self) -> None:
        super().setUp()
        self.public, self.session = public_key(self.create("k", "ed25519")), self.open()
        self.module, self.key = self.session.module, self.session.key(PRIVATE, "k")

    def sign(self, text: bytes = TEXT) -> None:
        session = Session(self.module, self.session.slot)
        self.public.verify(session.run("Sign", session.key(PRIVATE, "k"), ck.EDDSA, text), text)
        session.CloseSession()

    def test_only_a_result_is_a_use(self):
        self.session.begin("Sign", self.key, ck.EDDSA)
        with self.refuses("OPERATION_ACTIVE"):
            self.session.begin("Sign", self.key, ck.EDDSA)
        with self.refuses("BUFFER_TOO_SMALL"):
            self.session.Sign(TEXT, len(TEXT), buffer(63), c.byref(room := c.c_ulong(63)))
        self.assertEqual(room.value, 64)
        self.public.verify(self.session.output("Sign", TEXT, len(TEXT)), TEXT)
        with self.refuses("OPERATION_NOT_INITIALIZED"):
            self.session.output("Sign", TEXT, len(TEXT))
        self.assertEqual([it["principal"] for it in self.records("Sign")], ["app"])

    def test_bad_pointers(self):
        room, huge = c.byref(c.c_ulong(64)), 2**63
        for arguments in [(None, 1, buffer(64), room), (TEXT, huge, buffer(64), room), (TEXT, 1, buffer(64), None)]:
            self.session.begin("Sign", self.key, ck.EDDSA)
            with self.refuses("ARGUMENTS_BAD"):
                self.session.Sign(*arguments)
        for name, *arguments in [
            ("SignInit", None, self.key),
            ("SignInit", numbers(ck.EDDSA, 0, 24), self.key),
            ("DecryptInit", numbers(ck.OAEP, parameter := buffer(numbers(0x250, 2, 1, 0, 5)), len(parameter)), self.key),
            ("FindObjectsInit", numbers(LABEL, 0, 1), 1),
            ("FindObjectsInit", numbers(LABEL, 0, 0), 2**61),
            ("FindObjectsInit", numbers(LABEL, 0, 0) * 257, 257),
            ("GetAttributeValue", self.key, None, 1),
            ("GenerateRandom", None, 1),
        ]:
            with self.subTest(name), self.refuses("ARGUMENTS_BAD"):
                getattr(self.session, name)(*arguments)
        self.session.SignInit(c.byref(buffer(b"\0" + numbers(ck.EDDSA, 0, 0)), 1), self.key)
        self.assertEqual(self.records("Sign"), [])

    def test_each_function_survives_null_pointers(self):
        for first in [0, self.session.slot, self.session.handle]:
            for name in ck.FUNCTIONS[2:] if first == 0 else [it for it in ck.FUNCTIONS[4:] if "Close" not in it]:
                code = self.module.functions[name](c.c_ulong(first), *[c.c_ulong(0)] * 7)
                self.assertNotEqual(code, 5, f"C_{name} has panicked")
        self.sign()

    def test_threads(self):
        with ThreadPoolExecutor(16) as threads:
            list(threads.map(self.sign, (b"%d" % it for it in range(200))))

    def test_a_child_initializes_again_and_leaves_its_parent_alone(self):
        for _ in range(5):
            if (child := os.fork()) == 0:
                try:
                    signal.alarm(PATIENCE_S)
                    with self.refuses("CRYPTOKI_NOT_INITIALIZED"):
                        self.sign()
                    self.initialize(self.module)
                    self.sign()
                    self.module.Finalize(None)
                    os._exit(0)
                finally:
                    os._exit(1)
            self.sign()
            self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.public.verify(self.session.run("Sign", self.key, ck.EDDSA, TEXT), TEXT)

    def test_its_threads_take_no_signal(self):
        def blocked() -> list[int]:
            threads = [(it / "status").read_text() for it in Path("/proc/self/task").iterdir()]
            return [int(it.split("SigBlk:")[1].split()[0], 16) for it in threads if it.startswith("Name:\tconclave\n")]

        wanted = sum(1 << (it - 1) for it in [signal.SIGPIPE, signal.SIGTERM, signal.SIGCHLD])
        self.assertEqual({it & wanted for it in blocked()}, {wanted})

    def test_old_handles_lead_nowhere(self):
        self.module.Finalize(None)
        with self.refuses("CRYPTOKI_NOT_INITIALIZED"):
            self.sign()
        self.initialize(self.module)
        (new := Session(self.module, self.session.slot)).key(PRIVATE, "k")
        with self.refuses("SESSION_HANDLE_INVALID"):
            self.session.GenerateRandom(None, 0)
        with self.refuses("KEY_HANDLE_INVALID"):
            new.begin("Sign", self.key, ck.EDDSA)

    def test_programs_in_c(self):
        run("cc", "-pthread", "-o", host := self.directory / "host", Path(__file__).with_name("host.c"), "-ldl")
        for habit in ["forks-while-busy", "closes-its-files", "signs-at-exit", "has-no-log"]:
            with self.subTest(habit):
                run(host, ck.MODULE, habit, **self.variables)

    def test_the_arguments_of_initialize(self):
        for code, arguments in [
            ("CRYPTOKI_ALREADY_INITIALIZED", (1, 1, 1, 1, 2, 0)),
            ("CANT_LOCK", (1, 1, 1, 1, 0, 0)),
            ("NEED_TO_CREATE_THREADS", (0, 0, 0, 0, 1, 0)),
            ("ARGUMENTS_BAD", (1, 0, 0, 0, 2, 0)),
            ("ARGUMENTS_BAD", (0, 0, 0, 0, 2, 1)),
        ]:
            with self.refuses(code):
                self.module.Initialize(numbers(*arguments))

    def test_a_node_that_is_down_is_passed_over(self):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            self.module.Finalize(None)
            self.initialize(self.module, CONCLAVE_ENDPOINTS=f"127.0.0.1:{closed.getsockname()[1]},{self.variables['CONCLAVE_ENDPOINTS']}")
            self.sign()
