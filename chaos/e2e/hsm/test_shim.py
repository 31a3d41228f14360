"""The imitations really have the limits that their files name. Otherwise the other tests would pass for nothing."""

import ctypes
import hmac
from contextlib import contextmanager

from .case import Case
from .pkcs11 import SERIAL, Module, Refused, Triples, mechanism
from .tokens import DEVICES, Imitation

CLASS, TOKEN, PRIVATE, LABEL, VALUE, KEY_TYPE, ID, SENSITIVE = 0, 1, 2, 3, 0x11, 0x100, 0x102, 0x103
ENCRYPT, WRAP, UNWRAP, SIGN, VALUE_LEN, EXTRACTABLE, LOCAL = 0x104, 0x106, 0x107, 0x108, 0x161, 0x162, 0x163
EC_PARAMS, ALLOWED_MECHANISMS = 0x180, 0x4000_0600
SECRET_KEY, GENERIC, AES, HMAC_KEY = 4, 0x10, 0x1F, 0x2B
HMAC, EC_GEN, AES_GEN, GCM, PAD, KWP, LUNA_KW, LUNA_KWP = 0x251, 0x1040, 0x1080, 0x1087, 0x210A, 0x210B, 0x8000_0170, 0x8000_0171
FUNCTION_FAILED, ARGUMENTS_BAD, TYPE_INVALID, VALUE_INVALID, DEVICE_MEMORY, NOT_SUPPORTED = 6, 7, 0x12, 0x13, 0x31, 0x54
KEY_TYPE_INCONSISTENT, NOT_WRAPPABLE, MECHANISM_INVALID, PARAM_INVALID = 0x63, 0x69, 0x70, 0x71
SESSION_COUNT, INCOMPLETE, INCONSISTENT = 0xB1, 0xD0, 0xD1
DEVICE_ERROR, KEY_HANDLE_INVALID, NOT_LOGGED_IN = 0x30, 0x60, 0x101

KEY = {VALUE_LEN: 32, PRIVATE: True, SENSITIVE: True}
KEK = KEY | {WRAP: True, UNWRAP: True}
IN_BITS = {VALUE_LEN: 256}
IN_CLEAR = {CLASS: SECRET_KEY, KEY_TYPE: AES, VALUE: bytes(32)}


class Shim(Case):
    def play(self, name, directives=""):
        self.device = self.token(Imitation, name, directives)
        self.module = self.enterContext(Module(self.device))
        self.generate = self.module.generate

    @contextmanager
    def refused(self, code):
        with self.assertRaises(Refused) as caught:
            yield
        self.assertEqual(hex(caught.exception.code), hex(code))

    def call(self, function, *arguments):
        self.module.call(function, self.module.session, *arguments)

    def create(self, template):
        return self.module.handle("CreateObject", self.module.session, Triples(template), len(template))

    def generate_pair(self, public, private):
        public, handle = public | {EC_PARAMS: bytes.fromhex("06082a8648ce3d030107")}, ctypes.c_ulong()
        halves = (Triples(public), len(public), Triples(private), len(private), ctypes.byref(handle))
        key = self.module.handle("GenerateKeyPair", self.module.session, mechanism(EC_GEN), *halves)
        return handle.value, key

    def wrap(self, number, kek, key):
        return self.module.output("WrapKey", self.module.session, mechanism(number), kek, key)

    def unwrap(self, number, kek, wrapped, template):
        arguments = (mechanism(number), kek, wrapped, len(wrapped), Triples(template), len(template))
        return self.module.handle("UnwrapKey", self.module.session, *arguments)

    def read(self, key, attribute, length=1):
        asked = Triples({attribute: bytes(length)})
        self.call("GetAttributeValue", key, asked, 1)
        return int.from_bytes(asked.values[0].raw, "little")

    def mac(self, key):
        self.call("SignInit", mechanism(HMAC), key)
        return self.module.output("Sign", self.module.session, b"data", 4)

    def test_each_file_can_be_read(self):
        for file in DEVICES.glob("*.txt"):
            with Module(self.token(Imitation, file.stem)) as module:
                module.generate(AES_GEN, KEY | {TOKEN: True} | (IN_BITS if file.stem == "nethsm" else {}))

    def test_a_vendors_number_replaces_the_usual_one(self):
        self.play("luna-7")
        kek = self.generate(AES_GEN, KEK | {ALLOWED_MECHANISMS: LUNA_KWP})
        key = self.generate(AES_GEN, KEY | {EXTRACTABLE: True})
        self.assertEqual(self.read(kek, ALLOWED_MECHANISMS, 8), LUNA_KWP)
        self.unwrap(LUNA_KWP, kek, self.wrap(LUNA_KWP, kek, key), {CLASS: SECRET_KEY, KEY_TYPE: AES})
        for number in (PAD, KWP, LUNA_KW):
            with self.refused(MECHANISM_INVALID):
                self.wrap(number, kek, key)

    def test_the_key_wrap_is_rfc_5649(self):
        self.play("kwp")
        kek = self.create(IN_CLEAR | {VALUE: bytes.fromhex("5840df6e29b02af1ab493b705bf16ea1ae8338f4dcc176a8"), UNWRAP: True})
        template = {CLASS: SECRET_KEY, KEY_TYPE: GENERIC, SENSITIVE: False, EXTRACTABLE: True}
        key = self.unwrap(KWP, kek, bytes.fromhex("afbeb0f07dfbf5419200f2ccb50bb24f"), template)
        self.assertEqual(self.read(key, VALUE, 7).to_bytes(7, "little").hex(), "466f7250617369")

    def test_luna_cloud(self):
        self.play("luna-cloud")
        kek = self.generate(AES_GEN, KEK)
        wrapped = self.wrap(LUNA_KW, kek, self.generate(AES_GEN, KEY | {EXTRACTABLE: True}))
        template = {CLASS: SECRET_KEY, KEY_TYPE: AES, PRIVATE: True, SENSITIVE: True}
        self.assertFalse(self.read(self.unwrap(LUNA_KW, kek, wrapped, template | {VALUE_LEN: 32}), ENCRYPT))
        for number in (LUNA_KW, LUNA_KWP):
            with self.refused(TYPE_INVALID):
                self.unwrap(number, kek, wrapped, template)
        with self.refused(INCOMPLETE):
            self.generate(AES_GEN, {VALUE_LEN: 32})
        with self.refused(INCONSISTENT):
            self.generate(AES_GEN, KEY | {SENSITIVE: False})
        with self.refused(INCONSISTENT):
            self.create(IN_CLEAR | {PRIVATE: True, SENSITIVE: True})
        _, key = self.generate_pair({}, {PRIVATE: True, SENSITIVE: True, EXTRACTABLE: True})
        with self.refused(NOT_WRAPPABLE):
            self.wrap(LUNA_KWP, kek, key)

    def test_hmac_needs_its_own_type(self):
        self.play(None, "typed-hmac\ngenerates 0xDE436997 CKK_SHA256_HMAC")
        kek = self.generate(AES_GEN, KEK)
        generic = self.create(IN_CLEAR | {KEY_TYPE: GENERIC, SIGN: True, EXTRACTABLE: True})
        with self.refused(KEY_TYPE_INCONSISTENT):
            self.mac(generic)
        typed = self.unwrap(PAD, kek, self.wrap(PAD, kek, generic), {CLASS: SECRET_KEY, KEY_TYPE: HMAC_KEY, SIGN: True})
        self.assertEqual(self.mac(typed), hmac.digest(bytes(32), b"data", "sha256"))
        self.mac(self.generate(0xDE436997, KEY | {SIGN: True}))

    def test_cloudhsm(self):
        self.play("aws-cloudhsm")
        key = self.generate(AES_GEN, KEY | {ID: b"one"})
        with self.refused(VALUE_INVALID):
            self.generate(AES_GEN, KEY | {ID: b"one"})
        with self.refused(FUNCTION_FAILED):
            self.module.open_session(SERIAL)
        iv = ctypes.create_string_buffer(b"x" * 12, 12)
        gcm = mechanism(GCM, bytes((ctypes.c_ulong * 6)(ctypes.addressof(iv), 12, 96, 0, 0, 128)))
        with self.refused(PARAM_INVALID):
            self.call("EncryptInit", gcm, key)
        iv.raw = bytes(12)
        self.call("EncryptInit", gcm, key)
        self.assertNotEqual(iv.raw, bytes(12))

    def test_yubihsm(self):
        self.play("yubihsm-2")
        key = self.generate(AES_GEN, KEY | {EXTRACTABLE: True})
        self.assertTrue(self.read(key, TOKEN))
        for code, attributes in [
            (VALUE_INVALID, {TOKEN: False}),
            (VALUE_INVALID, {LABEL: bytes(257)}),
            (TYPE_INVALID, {ALLOWED_MECHANISMS: KWP}),
        ]:
            with self.refused(code):
                self.generate(AES_GEN, KEY | attributes)
        with self.refused(MECHANISM_INVALID):
            self.wrap(KWP, key, key)

    def test_nethsm(self):
        self.play("nethsm")
        key = self.generate(AES_GEN, KEY | IN_BITS | {ID: b"i", LABEL: b"l", EXTRACTABLE: True})
        self.assertEqual([self.read(key, it) for it in (LABEL, TOKEN, EXTRACTABLE, LOCAL)], [ord("i"), True, False, False])
        with self.refused(NOT_SUPPORTED):
            self.wrap(PAD, key, key)
        self.call("GenerateRandom", ctypes.create_string_buffer(1024), 1024)
        with self.refused(ARGUMENTS_BAD):
            self.call("GenerateRandom", ctypes.create_string_buffer(1025), 1025)
        with self.refused(DEVICE_ERROR):
            self.generate(AES_GEN, KEY)
        with self.refused(NOT_LOGGED_IN):
            self.module.call("GenerateRandom", self.module.open_session(), ctypes.create_string_buffer(1), 1)
        public, private = self.generate_pair({LABEL: b"pair"}, {LABEL: b"pair"})
        self.call("DestroyObject", private)
        with self.refused(KEY_HANDLE_INVALID):
            self.call("DestroyObject", public)

    def test_sessions_and_keys_are_counted(self):
        self.play(None, "sessions 2\nkeys 2")
        session, key = self.module.open_session(), self.generate(AES_GEN, KEY)
        self.generate(AES_GEN, KEY | {TOKEN: True})
        with self.refused(SESSION_COUNT):
            self.module.open_session()
        with self.refused(DEVICE_MEMORY):
            self.generate(AES_GEN, KEY)
        self.module.call("CloseSession", session)
        self.call("DestroyObject", key)
        self.module.open_session()
        self.generate(AES_GEN, KEY)
        self.assertEqual((self.device.count("login"), self.device.count("full")), (1, 1))
