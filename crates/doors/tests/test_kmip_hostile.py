"""Callers of KMIP who break the protocol, or have no right to call."""

import copy
import os
import random
import ssl

import cluster
from cluster import conclave
from kmip.core import enums
from kmip.core.enums import BlockCipherMode, ObjectType, Tags
from ttlv import ACTIVE, BYTES, ENUMERATION, FORMATS, INTEGER, STRUCTURE, TEXT, Client, Item, KmipCase, Refused, T, aes, custom, key_block, name, parameters
from harness import ALL_TESTS, dev_cluster

MUTATIONS = 30_000 if ALL_TESTS else 1_000


class Restarts(cluster.Case):
    def connect(self, variables: dict, tls=ssl.TLSVersion.TLSv1_3) -> Client:
        context = ssl.create_default_context(cafile=variables["CONCLAVE_CA"])
        context.maximum_version = tls
        context.load_cert_chain(variables["CONCLAVE_CERT"], variables["CONCLAVE_CERT_KEY"])
        client = Client(variables["CONCLAVE_KMIP"], context, (1, 4))
        self.addCleanup(client.close)
        return client

    def test_a_node_that_stops_answers_its_batch_and_starts_again_without_tls_1_2(self):
        dev = self.enterContext(dev_cluster(self.directory))
        process, variables = dev.process.child, dev.variables
        dev("key create admin/kmip")
        kmip, watcher = self.connect(variables), self.connect(variables, ssl.TLSVersion.TLSv1_2)
        id = kmip.create(ACTIVE, name("kept"))
        before = kmip.attributes(id)
        rsa = T.CRYPTOGRAPHIC_ALGORITHM(enums.CryptographicAlgorithm.RSA), T.CRYPTOGRAPHIC_LENGTH(2048)
        kmip.socket.sendall(bytes(kmip.message([("CREATE_KEY_PAIR", kmip.template(*rsa, of="COMMON_"))] * 256)))
        while len(watcher.locate()) < 3:
            pass
        process.terminate()
        *made, refused = kmip.exchange(b"").all("BATCH_ITEM")
        self.assertIn("stop", refused.RESULT_MESSAGE)
        process.wait()

        config = self.directory / "cluster/node1.toml"
        config.write_text(config.read_text().replace("allow_tls_1_2 = true", ""))
        self.enterContext(dev_cluster(self.directory))
        self.assertRaises(ssl.SSLError, self.connect, variables, ssl.TLSVersion.TLSv1_2)
        kmip = self.connect(variables)
        self.assertEqual((kmip.locate(name("kept")), kmip.attributes(id)), ([id], before))
        self.assertLessEqual({half.value for it in made for half in it.RESPONSE_PAYLOAD.value}, set(kmip.locate()))


class Hostile(KmipCase):
    def test_tls_1_2_works_only_at_this_port_and_only_with_a_principals_certificate(self):
        old = ssl.TLSVersion.TLSv1_2
        self.assertEqual(self.connect(tls=old).locate(), [])
        node = [os.path.join(os.path.dirname(self.ca), it) for it in ["node1.pem", "node1.key"]]
        for tls in [old, ssl.TLSVersion.TLSv1_3]:
            for files in [(), tuple(node)]:
                try:
                    client = self.connect(tls=tls, files=files)
                    self.assertIsNone(client.exchange(bytes(client.message([("LOCATE",)]))))
                except OSError:
                    pass
        self.addresses = [it.removeprefix("https://") for it in self.urls]
        self.assertRaises(ssl.SSLError, self.connect, tls=old)

    def test_a_message_that_cannot_be_a_request_ends_its_connection_with_a_reason(self):
        for head, why in [(b"POST /km", "only KMIP"), (bytes.fromhex("42007801ffffffff"), "262144")]:
            client = self.connect()
            self.assertIn(why, client.exchange(head).BATCH_ITEM.RESULT_MESSAGE)
            self.assertEqual(client.reader.read(1), b"")

    def test_a_bad_request_gets_a_reason_and_the_connection_goes_on(self):
        deep = T.NAME()
        for _ in range(20):
            deep = T.NAME(deep)
        good = bytes(self.kmip.message([("LOCATE",)]))
        for message, why in [
            (bytes(self.kmip.message([("LOCATE", deep)])), "nested"),
            (good[:-1] + b"\x08", "longer than"),
            (bytes(T.REQUEST_MESSAGE()), "Request Header"),
            (bytes(self.kmip.message([])), "Batch Count"),
            (bytes(self.kmip.message([("QUERY",)] * 257)), "at most 256"),
            (bytes(self.kmip.message([("LOCATE", T.MAXIMUM_ITEMS("one"))])), "must have the type Integer"),
            (bytes(self.kmip.message([("LOCATE", T.MAXIMUM_ITEMS(-1))])), "negative"),
            (bytes(self.kmip.message([("LOCATE", *self.kmip.listed(custom("a", [T.NAME()] * 64)))])), "at most 64 fields"),
            (bytes(self.kmip.message([("LOCATE", *self.kmip.listed(*[custom("a", [T.NAME()] * 40)] * 2))])), "fields together"),
            (bytes(self.kmip.message([("HASH", T.DATA(bytes(300_000)))])), "262144"),
        ]:
            self.assertIn(why, self.kmip.exchange(message).BATCH_ITEM.RESULT_MESSAGE)
        self.assertEqual(self.kmip.locate(), [])

    def test_a_quota_counts_each_use(self):
        id = T.UNIQUE_IDENTIFIER(self.kmip.create(ACTIVE))
        conclave("access", "add", f"limit {self.principal} decrypt 3/day on {self.keyring}")
        # Seven, because a day can end in between.
        *allowed, last = self.kmip.batch([("GET", id)] * 7)
        self.assertIn("quota", str(last))
        self.assertIn(len(allowed), range(3, 7))

    def test_each_change_needs_its_act(self):
        id, limited = self.kmip.create(), f"{self.keyring}.reader"
        conclave("access", "add", f"allow {limited} read,decrypt on {self.name}")
        kmip = self.connect(files=self.certificate(limited))
        self.assertEqual((kmip.locate(), kmip.material(id)), ([id], self.kmip.material(id)))
        for call in [(kmip.create,), (kmip, "ACTIVATE", id), (kmip.revoke, id), (kmip.add, id, name("n")), (kmip, "REKEY", id), (kmip, "DESTROY", id)]:
            self.refuses("PERMISSION_DENIED", *call)

    def requests(self, kmip: Client) -> list[Item]:
        id = T.UNIQUE_IDENTIFIER(kmip.create(ACTIVE, custom("a", 1)))
        how = parameters(block_cipher_mode=BlockCipherMode.CBC, padding_method=enums.PaddingMethod.PKCS5, hashing_algorithm=enums.HashingAlgorithm.SHA_256)
        wrap = [T.WRAPPING_METHOD(enums.WrappingMethod.ENCRYPT), T.ENCRYPTION_KEY_INFORMATION(id, how), T.IV_COUNTER_NONCE(bytes(16))]
        kind, data = T.OBJECT_TYPE(ObjectType.SYMMETRIC_KEY), [id, how, T.DATA(bytes(32)), T.IV_COUNTER_NONCE(bytes(16))]
        attributes = [ACTIVE, T.OBJECT_GROUP("g"), custom("b", [T.NAME_VALUE("v")]), how]
        derivation = T.DERIVATION_PARAMETERS(how, T.SALT(b"s"), T.ITERATION_COUNT(1))
        items = [
            kmip.creation(*aes(), *attributes),
            ("REGISTER", kind, kmip.template(*attributes), T.SYMMETRIC_KEY(key_block(bytes(32), *aes()))),
            ("REGISTER", kind, kmip.template(), T.SYMMETRIC_KEY(key_block(bytes(48), *aes(), T.KEY_WRAPPING_DATA(*wrap)))),
            ("GET", id, T.KEY_FORMAT_TYPE(enums.KeyFormatType.RAW), T.KEY_WRAPPING_SPECIFICATION(*wrap)),
            ("DERIVE_KEY", kind, id, T.DERIVATION_METHOD(enums.DerivationMethod.PBKDF2), derivation, kmip.template(*aes())),
            ("CREATE_SPLIT_KEY", kind, id, T.SPLIT_KEY_PARTS(2), T.SPLIT_KEY_THRESHOLD(2), T.SPLIT_KEY_METHOD(enums.SplitKeyMethod.XOR)),
            ("MODIFY_ATTRIBUTE", id, kmip.attribute(custom("a", 2)), T.NEW_ATTRIBUTE(custom("a", 2))),
            ("LOCATE", T.OFFSET_ITEMS(1), *kmip.listed(name("n"), *attributes)),
            *((it, *data) for it in ["ENCRYPT", "DECRYPT", "MAC", "HASH", "EXPORT", "JOIN_SPLIT_KEY", "OBTAIN_LEASE"]),
        ]
        return [kmip.message([it]) for it in items]

    def test_every_changed_request_gets_an_answer(self):
        """A panic would close the connection."""
        chance, tags, succeeded = random.Random(26), [it.value for it in Tags], 0
        numbers = [0, 1, 2, 3, 4, 7, 9, 12, 13, 16, 2**31 - 1]
        for kmip in self.both():
            requests = self.requests(kmip)
            for _ in range(MUTATIONS // 2):
                message = copy.deepcopy(chance.choice(requests))
                for _ in range(chance.randint(1, 3)):
                    it = chance.choice(list(message.value[1].walk()))
                    if chance.random() < 0.1:
                        it.tag = chance.choice(tags)
                    elif chance.random() < 0.1:
                        it.kind, it.value = chance.choice([(INTEGER, -1), (ENUMERATION, 1), (TEXT, ""), (BYTES, b""), (STRUCTURE, [])])
                    elif it.kind == STRUCTURE:
                        it.value = [copy.deepcopy(child) for child in it.value for _ in range(chance.choice([0, 1, 1, 1, 2]))]
                    elif it.kind in FORMATS:
                        it.value = chance.choice(numbers)
                    else:
                        it.value = (it.value * 3)[: chance.randrange(50)]
                answer = kmip.exchange(bytes(message))
                self.assertIsNotNone(answer, message)
                succeeded += answer.BATCH_ITEM.RESULT_STATUS == 0
                if answer.BATCH_ITEM.RESULT_STATUS:
                    self.assertTrue(Refused(answer.BATCH_ITEM).reason and answer.BATCH_ITEM.RESULT_MESSAGE)
        self.assertGreater(succeeded, MUTATIONS // 20)
