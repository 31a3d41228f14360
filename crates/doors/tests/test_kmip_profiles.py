"""What the profiles of OASIS and appliances expect of KMIP: the server's attributes, defaults, and large, wrapped and split objects."""

import functools
import os
import time

from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from kmip.core import enums
from kmip.core.enums import KeyFormatType, KeyWrapType, ObjectType, SplitKeyMethod
from kmip.pie import objects
from kmip.pie.client import ProxyKmipClient
from test_kmip_uses import INSIDE, INVALID, KEY, P384, RSA, TEXT, VALID
from ttlv import ACTIVE, INTERVAL, KmipCase, T, aes, custom, decode, key_block, mask, name, parameters

from cluster import conclave

SYMMETRIC = T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY)
DAY_S = 86_400


class Case(KmipCase):
    def pykmip(self, version=enums.KMIPVersion.KMIP_1_2) -> ProxyKmipClient:
        host, port = self.addresses[0].split(":")
        files = {"cert": str(self.cert), "key": str(self.key), "ca": self.ca, "config_file": os.devnull}
        return self.enterContext(ProxyKmipClient(host, int(port), kmip_version=version, **files))

    def register(self, kind: str, *fields, attributes=()) -> str:
        head = T.OBJECT_TYPE(ObjectType[kind]), self.kmip.template(*attributes)
        body = getattr(T, kind.replace("OPAQUE_DATA", "OPAQUE_OBJECT"))(*fields)
        return self.kmip("REGISTER", *head, body).UNIQUE_IDENTIFIER

    def pair(self, *common, private=()) -> list[str]:
        templates = self.kmip.template(*common, of="COMMON_"), self.kmip.template(*private, of="PRIVATE_KEY_")
        return [it.value for it in self.kmip("CREATE_KEY_PAIR", *templates).value]


class Uses(Case):
    def verdicts(self, id: str, signature, salts: list) -> list[int]:
        def verdict(text: bytes, **salt) -> int:
            how = parameters(padding_method=enums.PaddingMethod.PSS, hashing_algorithm=enums.HashingAlgorithm.SHA_256, **salt)
            return self.kmip("SIGNATURE_VERIFY", id, how, T.DATA(text), signature).VALIDITY_INDICATOR

        return [verdict(b"other"), verdict(TEXT), *(verdict(TEXT, salt_length=it) for it in salts)]

    def test_pss_verifies_any_salt_unless_the_request_names_one(self):
        key, sha, salts = rsa.generate_private_key(65_537, 2_048), hashes.SHA256(), [0, 20, 32, 222]
        public = key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.PKCS1)
        ids = [self.register("PUBLIC_KEY", key_block(public, *RSA, form=KeyFormatType.PKCS_1), attributes=[ACTIVE]), f"{self.name}/rsa"]
        file = self.directory / "rsa.pem"
        file.write_bytes(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        conclave("key", "import", ids[1], "--algorithm", "rsa-2048", "--material", file)
        for salt in salts:
            signature = T.SIGNATURE_DATA(key.sign(TEXT, padding.PSS(padding.MGF1(sha), salt), sha))
            named = [VALID if it == salt else INVALID for it in salts]
            for id in ids:
                self.assertEqual(self.verdicts(id, signature, [*salts, 2**31 - 1]), [INVALID, VALID, *named, INVALID])
        for wrong in [b"", bytes(256), b"\xff" * 256]:
            self.assertEqual(self.verdicts(ids[0], T.SIGNATURE_DATA(wrong), []), [INVALID, INVALID])
        how = parameters(padding_method=enums.PaddingMethod.PSS, hashing_algorithm=enums.HashingAlgorithm.SHA_256, salt_length=20)
        self.refuses("INVALID_FIELD", self.kmip, "SIGN", ids[1], how, T.DATA(TEXT), saying="Salt Length")
        self.assertFalse(self.kmip.attributes(ids[1]).NEVER_EXTRACTABLE)

    def test_encrypt_needs_no_parameters(self):
        id = self.kmip.register(KEY, ACTIVE)
        for kmip in [self.connect((1, 2)), *self.both()]:
            sealed = kmip("ENCRYPT", id, T.DATA(TEXT))
            self.assertEqual(AESGCM(KEY).decrypt(sealed.IV_COUNTER_NONCE, sealed.DATA, None), TEXT)
            self.assertEqual(kmip("DECRYPT", *sealed.value).DATA, TEXT)
        padded = parameters(padding_method=enums.PaddingMethod.PKCS5)
        self.refuses("INVALID_FIELD", self.kmip, "ENCRYPT", id, padded, T.DATA(TEXT), saying="Block Cipher Mode")
        private, public = self.pair(ACTIVE, *RSA)
        self.assertEqual(self.kmip("DECRYPT", private, self.kmip("ENCRYPT", public, T.DATA(TEXT)).value[-1]).DATA, TEXT)

    def test_a_client_that_permits_a_late_answer_gets_it_at_once(self):
        (made,) = self.kmip.batch([self.kmip.creation(*aes())], T.ASYNCHRONOUS_INDICATOR(True))
        self.assertEqual(self.kmip.locate(), [made.UNIQUE_IDENTIFIER])


class Rekey(Case):
    def rekeyed(self, id: str, *fields):
        return self.kmip.attributes(self.kmip("REKEY", id, *fields).UNIQUE_IDENTIFIER)

    def test_the_successor_of_an_expired_key_has_its_lifetime(self):
        now = int(time.time())
        dates = T.ACTIVATION_DATE(now - 400 * DAY_S), T.DEACTIVATION_DATE(now - 35 * DAY_S)
        halves = self.kmip("REKEY_KEY_PAIR", T.PRIVATE_KEY_UNIQUE_IDENTIFIER(self.pair(*P384, *dates)[0])).value
        for new in [self.rekeyed(self.kmip.create(*dates)), *(self.kmip.attributes(it.value) for it in halves)]:
            self.assertEqual(new.STATE, enums.State.ACTIVE.value)
            self.assertTrue(now <= new.DEACTIVATION_DATE - 365 * DAY_S <= time.time())

    def test_a_revocation_changes_nothing_about_the_successors_dates(self):
        for end in [None, int(time.time()) + DAY_S]:
            old = self.kmip.create(ACTIVE, *([T.DEACTIVATION_DATE(end)] if end else []))
            self.kmip.revoke(old)
            self.kmip.revoke(old, "KEY_COMPROMISE")
            new = self.rekeyed(old)
            self.assertEqual((new.STATE, new.ACTIVATION_DATE, new.DEACTIVATION_DATE), (enums.State.ACTIVE.value, ACTIVE.value, end))

    def test_a_key_without_a_lifetime_needs_a_new_date(self):
        old, end = self.kmip.create(ACTIVE, T.DEACTIVATION_DATE(1)), T.DEACTIVATION_DATE(2**33)
        self.refuses("INVALID_FIELD", self.rekeyed, old, saying="send a new Deactivation Date")
        self.assertEqual(self.rekeyed(old, self.kmip.template(end)).DEACTIVATION_DATE, end.value)


class Attributes(Case):
    def test_the_server_says_where_an_object_came_from(self):
        self.allow("create")
        kmip = self.connect((2, 1))
        for id, is_generated, is_inside in [(kmip.create(), 1, 0), (kmip.register(KEY), 0, 0), (kmip.create(INSIDE), 1, 1)]:
            found = kmip.attributes(id)
            self.assertEqual((found.LEASE_TIME, found.FRESH, found.ALWAYS_SENSITIVE, found.NEVER_EXTRACTABLE), (3_600, 1, *[is_inside] * 2))
            self.assertEqual(found.ORIGINAL_CREATION_DATE, found.INITIAL_DATE if is_generated else None)
            self.assertEqual(bool(found.RANDOM_NUMBER_GENERATOR), is_generated)
        self.assertEqual(kmip.locate(T.NEVER_EXTRACTABLE(True)), [id])
        generator = T.RANDOM_NUMBER_GENERATOR(T.RNG_ALGORITHM(enums.RNGAlgorithm.DRBG))
        self.assertIn(generator, kmip.attributes(kmip.register(KEY, generator)).value)
        self.refuses("ATTRIBUTE_READ_ONLY", kmip.create, generator)
        for it in [T.LEASE_TIME(1, kind=INTERVAL), T.FRESH(True), T.ORIGINAL_CREATION_DATE(1), T.NEVER_EXTRACTABLE(False)]:
            self.refuses("ATTRIBUTE_READ_ONLY", kmip, "SET_ATTRIBUTE", id, T.NEW_ATTRIBUTE(it))

    def test_pykmip_reads_all_attributes_of_a_created_key(self):
        id = self.kmip.create()
        for version in list(enums.KMIPVersion)[1:]:
            self.assertIn("Lease Time", [it.attribute_name.value for it in self.pykmip(version).get_attributes(id)[1]])

    def test_an_object_is_fresh_until_a_client_gets_it(self):
        group, fresh = T.OBJECT_GROUP("tapes"), (T.OBJECT_GROUP_MEMBER(enums.ObjectGroupMember.GROUP_MEMBER_FRESH),)
        ids = [self.kmip.create(ACTIVE, group, SYMMETRIC, T.FRESH(True)), self.kmip.register(KEY, group, SYMMETRIC)]
        self.assertFalse(self.kmip.attributes(self.kmip.register(KEY, group, T.FRESH(False))).FRESH)
        self.kmip("ENCRYPT", ids[0], T.DATA(TEXT))
        self.assertTrue(self.kmip.attributes(ids[0]).FRESH)
        self.assertCountEqual(self.kmip.locate(group, options=fresh), ids)
        for _ in range(2):
            self.kmip.material(ids[0])
        self.assertEqual((self.kmip.locate(group, options=fresh), len(self.records("UpdateDataKeyLabels"))), (ids[1:], 1))
        self.assertTrue(self.kmip.attributes(self.kmip("REKEY", ids[0]).UNIQUE_IDENTIFIER).FRESH)
        self.refuses("INVALID_FIELD", self.kmip.create, T.OBJECT_TYPE(ObjectType.SECRET_DATA), saying="Object Type")

    def test_an_object_without_the_doors_notes_claims_nothing(self):
        """Release 0.1.0 stored no notes, and a full object has no room for them."""
        many = [custom(str(it), "v") for it in range(29)]
        late = self.kmip.create(*many[1:-1])
        for it in [many[0], many[-1]]:
            self.kmip.add(late, it)
        for id in [self.kmip.create(*many), late]:
            found = self.kmip.attributes(id)
            self.assertEqual((len(found.all("ATTRIBUTE")), found.LEASE_TIME, len(self.kmip.material(id))), (29, None, 32))
            named = self.kmip("GET_ATTRIBUTES", id, *map(T.ATTRIBUTE_NAME, ["Fresh", "Original Creation Date", "Lease Time"]))
            self.assertEqual([it.ATTRIBUTE_VALUE for it in named.all("ATTRIBUTE")], [False, 3_600])

    def test_an_appliance_adds_its_policy_to_each_key(self):
        policy = T.OPERATION_POLICY_NAME("default")
        for id in [self.kmip.create(), self.kmip.create(policy)]:
            self.kmip.add(id, policy)
            self.assertEqual(self.kmip.attributes(id).all("OPERATION_POLICY_NAME"), ["default"])

    def test_a_revoked_object_gets_no_lease(self):
        id = self.kmip.create(ACTIVE)
        self.assertEqual(self.kmip("OBTAIN_LEASE", id).LEASE_TIME, 3_600)
        self.refuses("PERMISSION_DENIED", self.kmip, "CHECK", id, T.LEASE_TIME(3_601, kind=INTERVAL))
        self.kmip.revoke(id)
        self.refuses("PERMISSION_DENIED", self.kmip, "OBTAIN_LEASE", id)


class Objects(Case):
    def opaque(self, value: bytes) -> str:
        return self.register("OPAQUE_DATA", T.OPAQUE_DATA_TYPE(enums.OpaqueDataType.NONE), T.OPAQUE_DATA_VALUE(value))

    def test_an_object_has_up_to_32_kib(self):
        value = os.urandom(32_768)
        self.assertEqual(self.kmip("GET", self.opaque(value)).OPAQUE_OBJECT.OPAQUE_DATA_VALUE, value)

    def test_an_object_of_a_wrong_size_is_called_an_object(self):
        for size in [0, 32_769]:
            self.refuses("INVALID_FIELD", self.opaque, bytes(size), saying="an object has 1 to 32768 bytes")

    def wrapping(self, id: str) -> list:
        how = parameters(block_cipher_mode=enums.BlockCipherMode.NIST_KEY_WRAP)
        return [T.WRAPPING_METHOD(enums.WrappingMethod.ENCRYPT), T.ENCRYPTION_KEY_INFORMATION(T.UNIQUE_IDENTIFIER(id), how)]

    def test_a_key_that_the_client_wrapped_stays_wrapped(self):
        data = T.KEY_WRAPPING_DATA(*self.wrapping("kek"), T.ENCODING_OPTION(enums.EncodingOption.NO_ENCODING))
        block, clear = key_block(keywrap.aes_key_wrap(KEY, TEXT), *aes(), data), T.KEY_WRAP_TYPE(KeyWrapType.NOT_WRAPPED)
        id = self.register("SYMMETRIC_KEY", block, attributes=[ACTIVE])
        self.assertEqual((self.kmip("GET", id).SYMMETRIC_KEY.KEY_BLOCK, self.kmip.attributes(id).DIGEST), (block, None))
        self.assertEqual(self.pykmip().get(id).key_wrapping_data["encryption_key_information"]["unique_identifier"], "kek")
        self.refuses("ILLEGAL_OPERATION", self.kmip, "ENCRYPT", id, T.DATA(TEXT), saying="wrapped")
        self.refuses("CRYPTOGRAPHIC_FAILURE", self.kmip.material, id, clear, saying="kek")
        self.kmip("IMPORT", "kek", *self.kmip.listed(ACTIVE), T.SYMMETRIC_KEY(key_block(KEY, *aes())))
        self.assertEqual(self.kmip.material(id, clear), TEXT)
        unwrapped = self.register("SYMMETRIC_KEY", block)
        self.assertEqual(self.kmip.material(unwrapped), TEXT)
        self.refuses("FEATURE_NOT_SUPPORTED", self.kmip.material, unwrapped, T.KEY_WRAP_TYPE(KeyWrapType.AS_REGISTERED))

    def test_attributes_are_wrapped_with_the_key(self):
        kek, id = self.kmip.register(KEY, ACTIVE), self.kmip.create(mask("SIGN"), name("left out"))
        how = T.KEY_WRAPPING_SPECIFICATION(*self.wrapping(kek), T.ATTRIBUTE_NAME("Cryptographic Usage Mask"))
        block = self.kmip("GET", id, how).SYMMETRIC_KEY.KEY_BLOCK
        (value,) = decode(keywrap.aes_key_unwrap(KEY, block.KEY_VALUE))
        self.assertEqual(value.value, [T.KEY_MATERIAL(self.kmip.material(id)), self.kmip.attribute(mask("SIGN"))])
        self.assertIn(mask("SIGN"), self.kmip.attributes(self.register("SYMMETRIC_KEY", block)).value)

    def test_pykmip_stores_a_part_of_any_split_key(self):
        client, prime = self.pykmip(), SplitKeyMethod.POLYNOMIAL_SHARING_PRIME_FIELD
        fields = {"split_key_parts": 4, "key_part_identifier": 1, "split_key_threshold": 2, "split_key_method": prime}
        part = objects.SplitKey(enums.CryptographicAlgorithm.AES, 256, KEY, **fields, prime_field_size=104_729)
        found = client.get(client.register(part))
        self.assertEqual((found.value, found.prime_field_size, {it: getattr(found, it) for it in fields}), (KEY, 104_729, fields))

    def test_only_all_parts_of_one_split_join_to_the_key(self):
        whole = self.kmip.register(KEY)

        def split(method=SplitKeyMethod.XOR) -> list[str]:
            how = T.SPLIT_KEY_PARTS(3), T.SPLIT_KEY_THRESHOLD(3), T.SPLIT_KEY_METHOD(method)
            return self.kmip("CREATE_SPLIT_KEY", T.OBJECT_TYPE(ObjectType.SPLIT_KEY), whole, *how).all("UNIQUE_IDENTIFIER")

        ids, others = split(), split()
        parts = [int.from_bytes(self.kmip.material(it)) for it in ids]
        self.assertEqual(functools.reduce(int.__xor__, parts), int.from_bytes(KEY))
        self.assertEqual(len({0, int.from_bytes(KEY), *parts}), 5)
        self.assertEqual(self.kmip.material(self.kmip("JOIN_SPLIT_KEY", SYMMETRIC, *reversed(ids)).UNIQUE_IDENTIFIER), KEY)
        registered = [self.register("SPLIT_KEY", *self.kmip("GET", it).SPLIT_KEY.value) for it in others]
        self.assertEqual(self.kmip.material(self.kmip("JOIN_SPLIT_KEY", SYMMETRIC, *registered).UNIQUE_IDENTIFIER), KEY)
        for wrong in [ids[:2], [*ids[:2], ids[0]], [*ids[:2], others[2]], [*ids[:2], registered[2]], [registered[0], *ids[1:]]]:
            self.refuses("CRYPTOGRAPHIC_FAILURE", self.kmip, "JOIN_SPLIT_KEY", SYMMETRIC, *wrong)
        self.refuses("FEATURE_NOT_SUPPORTED", split, SplitKeyMethod.POLYNOMIAL_SHARING_GF_2_8)
