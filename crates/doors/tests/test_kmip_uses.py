"""The cryptography of KMIP, compared with OpenSSL's."""

import hashlib
import hmac
import os

from cluster import conclave
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from kmip.core import enums
from kmip.core.enums import BlockCipherMode as Mode
from kmip.core.enums import CryptographicAlgorithm as Algorithm
from kmip.core.enums import HashingAlgorithm as Hash
from kmip.core.enums import KeyFormatType as Format
from kmip.core.enums import ObjectType, PaddingMethod
from ttlv import ACTIVE, KmipCase, T, aes, key_block, mask, name, parameters

TEXT, KEY, IV = b"thirty-two bytes of a plaintext.", bytes(range(32)), bytes(range(16))
INSIDE = T.EXTRACTABLE(False)
RSA = [T.CRYPTOGRAPHIC_ALGORITHM(Algorithm.RSA), T.CRYPTOGRAPHIC_LENGTH(2048)]
P384 = [T.CRYPTOGRAPHIC_ALGORITHM(Algorithm.EC), T.CRYPTOGRAPHIC_DOMAIN_PARAMETERS(T.RECOMMENDED_CURVE(enums.RecommendedCurve.P_384))]
OAEP = parameters(padding_method=PaddingMethod.OAEP, hashing_algorithm=Hash.SHA_256)
OPENSSL_OAEP = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
VALID, INVALID = enums.ValidityIndicator.VALID.value, enums.ValidityIndicator.INVALID.value


class Symmetric(KmipCase):
    def test_block_modes(self):
        for key in [KEY[:16], KEY[:24], KEY]:
            id = self.kmip.register(key, ACTIVE)
            for mode, theirs, pad in [(Mode.ECB, modes.ECB(), 0), (Mode.CBC, modes.CBC(IV), 0), (Mode.CBC, modes.CBC(IV), 16), (Mode.CTR, modes.CTR(IV), 0)]:
                how = parameters(block_cipher_mode=mode, padding_method=PaddingMethod.PKCS5 if pad else PaddingMethod.NONE)
                expected = Cipher(algorithms.AES(key), theirs).encryptor().update(TEXT + bytes([pad] * pad))
                self.assertEqual(self.kmip("ENCRYPT", id, how, T.DATA(TEXT), T.IV_COUNTER_NONCE(IV)).DATA, expected)
                self.assertEqual(self.kmip("DECRYPT", id, how, T.DATA(expected), T.IV_COUNTER_NONCE(IV)).DATA, TEXT)
        for mode in [Mode.CFB, Mode.OFB]:
            how = parameters(block_cipher_mode=mode)
            sealed = self.kmip("ENCRYPT", id, how, T.DATA(TEXT))
            stream = Cipher(algorithms.AES(KEY), modes.ECB()).encryptor().update(sealed.IV_COUNTER_NONCE)
            self.assertEqual(bytes(a ^ b for a, b in zip(sealed.DATA, stream)), TEXT[:16])
            self.assertEqual(self.kmip("DECRYPT", id, how, T.DATA(sealed.DATA), sealed.value[-1]).DATA, TEXT)
        self.refuses("INVALID_FIELD", self.kmip, "ENCRYPT", id, parameters(block_cipher_mode=Mode.CBC), T.DATA(b"short"), saying="PKCS5")

    def test_gcm_has_its_tag_apart_since_version_1_4(self):
        id = self.kmip.register(KEY, ACTIVE, parameters(block_cipher_mode=Mode.GCM))
        old = self.connect((1, 2))("ENCRYPT", id, T.DATA(TEXT))
        self.assertEqual(AESGCM(KEY).decrypt(old.IV_COUNTER_NONCE, old.DATA, None), TEXT)
        aad = T.AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA(b"aad")
        new = self.kmip("ENCRYPT", id, T.DATA(TEXT), aad)
        self.assertNotEqual(new.IV_COUNTER_NONCE, old.IV_COUNTER_NONCE)
        self.assertEqual(AESGCM(KEY).encrypt(new.IV_COUNTER_NONCE, TEXT, b"aad"), new.DATA + new.AUTHENTICATED_ENCRYPTION_TAG)
        self.assertEqual(self.kmip("DECRYPT", *new.value, aad).DATA, TEXT)
        self.refuses("CRYPTOGRAPHIC_FAILURE", self.kmip, "DECRYPT", *new.value)
        random_iv = parameters(block_cipher_mode=Mode.GCM, random_iv=True)
        self.refuses("INVALID_FIELD", self.kmip, "ENCRYPT", id, random_iv, T.DATA(TEXT), T.IV_COUNTER_NONCE(bytes(12)), saying="Random IV")
        self.refuses("INVALID_FIELD", self.kmip, "DECRYPT", *new.value[:-1], aad, T.AUTHENTICATED_ENCRYPTION_TAG(new.value[-1].value[:4]))

    def test_codes_hashes_and_random_bytes(self):
        id, how = self.kmip.register(KEY, ACTIVE), parameters(cryptographic_algorithm=Algorithm.HMAC_SHA384)
        code = self.kmip("MAC", id, how, T.DATA(TEXT)).MAC_DATA
        self.assertEqual(code, hmac.digest(KEY, TEXT, "sha384"))
        verdicts = [self.kmip("MAC_VERIFY", id, how, T.DATA(TEXT), T.MAC_DATA(it)).VALIDITY_INDICATOR for it in [code, code[:16], b""]]
        self.assertEqual(verdicts, [VALID, INVALID, INVALID])
        for ours in ["SHA_1", "SHA_224", "SHA_256", "SHA_384", "SHA_512", "SHA_512_256", "SHA3_256", "SHA3_384", "SHA3_512"]:
            expected = hashlib.new(ours.replace("SHA_", "SHA").lower(), TEXT).digest()
            self.assertEqual(self.kmip("HASH", parameters(hashing_algorithm=Hash[ours]), T.DATA(TEXT)).DATA, expected)
        self.assertEqual(len({self.kmip("RNG_RETRIEVE", T.DATA_LENGTH(16)).DATA for _ in range(3)}), 3)
        self.refuses("INVALID_FIELD", self.kmip, "RNG_RETRIEVE", T.DATA_LENGTH(2_000), saying="1024")

    def test_derivations(self):
        base, sha = self.kmip.register(KEY, ACTIVE, mask("DERIVE_KEY")), parameters(hashing_algorithm=Hash.SHA_256)

        def derive(method: str, *fields):
            how = T.DERIVATION_METHOD(enums.DerivationMethod[method]), T.DERIVATION_PARAMETERS(*fields)
            return self.kmip("DERIVE_KEY", T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), base, *how, self.kmip.template(*aes(128))).UNIQUE_IDENTIFIER

        data, salt = T.DERIVATION_DATA(TEXT), T.SALT(IV)
        for method, fields, expected in [
            ("PBKDF2", [sha, salt, T.ITERATION_COUNT(9)], hashlib.pbkdf2_hmac("sha256", KEY, IV, 9)),
            ("HASH", [sha], hashlib.sha256(KEY).digest()),
            ("HMAC", [sha, data], hmac.digest(KEY, TEXT, "sha256")),
            ("ENCRYPT", [parameters(block_cipher_mode=Mode.ECB), data], Cipher(algorithms.AES(KEY), modes.ECB()).encryptor().update(TEXT)),
            ("NIST800_108_C", [sha, data], hmac.digest(KEY, b"\0\0\0\1" + TEXT, "sha256")),
            ("HKDF", [sha, data, salt], HKDF(hashes.SHA256(), 16, IV, TEXT).derive(KEY)),
        ]:
            self.assertEqual(self.kmip.material(derive(method, *fields)), expected[:16], method)
        self.refuses("INVALID_FIELD", derive, "PBKDF2", sha, salt, T.ITERATION_COUNT(2**31 - 1), saying="600000")
        self.refuses("INVALID_FIELD", derive, "HMAC", sha, data, salt, saying="Salt")


class Pairs(KmipCase):
    def pair(self, kmip, common: list, private: list = [], public: list = []) -> list[str]:
        templates = kmip.template(ACTIVE, *common, of="COMMON_"), kmip.template(*private, of="PRIVATE_KEY_"), kmip.template(*public, of="PUBLIC_KEY_")
        return [it.value for it in kmip("CREATE_KEY_PAIR", *templates).value]

    def public_key(self, id: str):
        return serialization.load_der_public_key(self.kmip.material(id, T.KEY_FORMAT_TYPE(Format.X_509)))

    def test_signatures_by_both_kinds_of_private_keys(self):
        self.allow("create")
        self.allow("label")
        pss = parameters(padding_method=PaddingMethod.PSS, hashing_algorithm=Hash.SHA_384)
        pkcs1 = parameters(digital_signature_algorithm=enums.DigitalSignatureAlgorithm.SHA384_WITH_RSA_ENCRYPTION)
        sha = hashes.SHA384()
        for kmip, private in zip(self.both(), [[], [INSIDE]]):
            for common, ways in [(RSA, [(pss, [padding.PSS(padding.MGF1(sha), 48), sha]), (pkcs1, [padding.PKCS1v15(), sha])]), (P384, [(None, [ec.ECDSA(sha)])])]:
                signer, verifier = self.pair(kmip, common, private)
                self.assertEqual(kmip.attributes(signer).LINK.LINKED_OBJECT_IDENTIFIER, verifier)
                for how, theirs in ways:
                    for signed in [T.DATA(TEXT), T.DIGESTED_DATA(hashlib.sha384(TEXT).digest())]:
                        signature = kmip("SIGN", signer, how, signed).value[-1]
                        self.public_key(verifier).verify(signature.value, TEXT, *theirs)
                    for id in [verifier, signer][: 1 + len(private)]:
                        verdicts = [kmip("SIGNATURE_VERIFY", id, how, T.DATA(it), signature).VALIDITY_INDICATOR for it in [TEXT, b"other"]]
                        self.assertEqual(verdicts, [VALID, INVALID])

    def test_oaep_by_both_kinds_of_private_keys(self):
        self.allow("create,label")
        for private in [[], [INSIDE]]:
            opener, sealer = self.pair(self.kmip, RSA, [mask("DECRYPT"), *private])
            for sealed in [self.public_key(sealer).encrypt(TEXT, OPENSSL_OAEP), self.kmip("ENCRYPT", sealer, OAEP, T.DATA(TEXT)).DATA]:
                self.assertEqual(self.kmip("DECRYPT", opener, OAEP, T.DATA(sealed)).DATA, TEXT)
            self.refuses("CRYPTOGRAPHIC_FAILURE", self.kmip, "DECRYPT", opener, OAEP, T.DATA(bytes(256)))
            self.refuses("INVALID_FIELD", self.kmip, "DECRYPT", opener, parameters(padding_method=PaddingMethod.PKCS1v15), T.DATA(sealed))

    def test_what_rsa_cannot_do_is_an_error(self):
        key = rsa.generate_private_key(65_537, 1_024)
        public = key.public_key().public_bytes(serialization.Encoding.DER, serialization.PublicFormat.PKCS1)
        block = T.PUBLIC_KEY(key_block(public, RSA[0], T.CRYPTOGRAPHIC_LENGTH(1_024), form=Format.PKCS_1))
        id = self.kmip("REGISTER", T.OBJECT_TYPE(ObjectType.PUBLIC_KEY), self.kmip.template(ACTIVE), block).UNIQUE_IDENTIFIER
        how = parameters(padding_method=PaddingMethod.PKCS1v15, hashing_algorithm=Hash.SHA_256)
        signature = T.SIGNATURE_DATA(key.sign(TEXT, padding.PKCS1v15(), hashes.SHA256()))
        self.refuses("CRYPTOGRAPHIC_FAILURE", self.kmip, "SIGNATURE_VERIFY", id, how, T.DATA(TEXT), signature, saying="2,048")
        aad = T.AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA(b"aad")
        self.refuses("INVALID_FIELD", self.kmip, "ENCRYPT", id, OAEP, T.DATA(TEXT), aad, saying="only GCM")

    def test_an_rsa_key_comes_and_goes_in_each_format(self):
        key, der = rsa.generate_private_key(65_537, 2_048), serialization.Encoding.DER
        pkcs8, pkcs1 = (key.private_bytes(der, it, serialization.NoEncryption()) for it in [serialization.PrivateFormat.PKCS8, serialization.PrivateFormat.TraditionalOpenSSL])
        given = T.PRIVATE_KEY(key_block(pkcs8, *RSA, form=Format.PKCS_8))
        for form in [Format.TRANSPARENT_RSA_PRIVATE_KEY, Format.PKCS_1, Format.PKCS_8]:
            id = self.kmip("REGISTER", T.OBJECT_TYPE(ObjectType.PRIVATE_KEY), self.kmip.template(), given).UNIQUE_IDENTIFIER
            self.assertEqual(self.kmip("GET", id).PRIVATE_KEY, given)
            self.assertEqual([self.kmip.material(id, T.KEY_FORMAT_TYPE(it)) for it in [Format.PKCS_1, Format.PKCS_8]], [pkcs1, pkcs8])
            given = self.kmip("GET", id, T.KEY_FORMAT_TYPE(form)).PRIVATE_KEY
        ours, theirs = self.kmip.material(id, T.KEY_FORMAT_TYPE(Format.TRANSPARENT_RSA_PRIVATE_KEY)), key.private_numbers()
        self.assertEqual((ours.PRIVATE_EXPONENT, ours.PUBLIC_EXPONENT, ours.P, ours.CRT_COEFFICIENT), (theirs.d, 65_537, theirs.p, theirs.iqmp))

    def test_rekey_key_pair_moves_both_names(self):
        for kmip in self.both():
            names = [name(f"{it} {kmip.version}") for it in ["private", "public"]]
            old = self.pair(kmip, P384, names[:1], names[1:])
            new = [it.value for it in kmip("REKEY_KEY_PAIR", T.PRIVATE_KEY_UNIQUE_IDENTIFIER(old[0])).value]
            self.assertEqual([kmip.locate(it) for it in names], [[it] for it in new])
            self.public_key(new[1]).verify(kmip("SIGN", new[0], T.DATA(TEXT)).SIGNATURE_DATA, TEXT, ec.ECDSA(hashes.SHA384()))
            self.assertNotEqual(self.public_key(new[1]), self.public_key(old[1]))

    def test_a_repeated_rekey_mends_a_split_pair(self):
        old = self.pair(self.kmip, P384, [name("private")], [name("public")])
        rekey = ["REKEY_KEY_PAIR", T.PRIVATE_KEY_UNIQUE_IDENTIFIER(old[0])]
        new = [it.value for it in self.kmip(*rekey).value]
        # As after a crash between the two writes: the private key links to a public key that replaces nothing.
        self.kmip.revoke(new[1])
        self.kmip("DESTROY", new[1])
        self.kmip.add(old[1], name("public"))
        pending = self.pair(self.kmip, P384)[1]
        link = T.LINK(T.LINK_TYPE(enums.LinkType.PUBLIC_KEY_LINK), T.LINKED_OBJECT_IDENTIFIER(pending))
        self.kmip("MODIFY_ATTRIBUTE", new[0], self.kmip.attribute(link, 1))
        self.refuses("PERMISSION_DENIED", self.kmip, *rekey, saying=new[0])
        self.assertEqual([self.kmip.locate(name(it)) for it in ["private", "public"]], [[new[0]], [pending]])

    def test_a_pair_that_does_not_fit_leaves_nothing(self):
        with self.assertRaisesRegex(Exception, "32 attributes"):
            self.pair(self.kmip, P384, [], [T.OBJECT_GROUP(str(it)) for it in range(40)])
        self.assertEqual(self.kmip.locate(), [])


class Keys(KmipCase):
    def test_an_object_that_is_not_extractable_is_a_key(self):
        kmip = self.kmip
        self.refuses("PERMISSION_DENIED", kmip.create, INSIDE)
        self.allow("create,state,label,destroy")
        id = kmip.create(INSIDE, name("seal"))
        self.assertEqual((id, kmip.locate(name("seal")), kmip.locate(INSIDE)), (f"{self.name}/seal", [id], [id]))
        self.refuses("INVALID_FIELD", kmip.create, name("seal"), saying="another object")
        self.refuses("NOT_EXTRACTABLE", kmip, "GET", id)
        self.refuses("PERMISSION_DENIED", kmip, "ENCRYPT", id, T.DATA(TEXT))
        kmip("ACTIVATE", id)
        kmip.add(id, T.COMMENT("mine"))
        sealed = kmip("ENCRYPT", id, T.DATA(TEXT)).value
        self.refuses("CRYPTOGRAPHIC_FAILURE", kmip, "DECRYPT", *sealed[:2], T.IV_COUNTER_NONCE(os.urandom(12)), sealed[3])
        kmip.revoke(id)
        self.assertEqual((kmip.state(id), kmip("DECRYPT", *sealed).DATA, kmip.attributes(id).COMMENT), ("DEACTIVATED", TEXT, "mine"))
        self.refuses("PERMISSION_DENIED", kmip, "ENCRYPT", id, T.DATA(TEXT))
        self.refuses("PERMISSION_DENIED", kmip, "DESTROY", id, saying="was used")
        unused = kmip.create(INSIDE)
        kmip("DESTROY", unused)
        self.assertEqual((kmip.locate(), self.conclave_json("key", "get", unused)["state"]), ([id], "DESTROY_SCHEDULED"))

    def test_only_the_keys_below_the_wrapping_key_are_objects(self):
        id = f"{self.name}/codes"
        conclave("key", "create", id, "--algorithm", "hmac-sha-256")
        conclave("key", "create", f"{self.keyring}/other")
        code = self.kmip("MAC", id, T.DATA(TEXT)).value[-1]
        self.assertEqual([self.kmip("MAC_VERIFY", id, T.DATA(it), code).VALIDITY_INDICATOR for it in [TEXT, b"other"]], [VALID, INVALID])
        self.assertEqual(self.kmip.locate(), [id])
        for other in [self.name, f"{self.keyring}/other"]:
            self.refuses("ITEM_NOT_FOUND", self.kmip, "ENCRYPT", other, T.DATA(TEXT))
