"""Tokens that go away, are small or slow, are shared, differ between nodes, or refuse the PIN."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness import slow, until

from .case import Case
from .tokens import Imitation, Remote, SoftHsm

WRONG_PIN = 3
LUNAS_KEY_WRAP = "without CKM_AES_KEY_WRAP CKM_AES_KEY_WRAP_PAD\nalias 0x80000171 CKM_AES_KEY_WRAP_PAD"


class Faults(Case):
    @contextmanager
    def unsealed(self, *tokens, **options):
        with self.cluster(*tokens, **options) as cluster:
            cluster.start()
            cluster.hold_ceremony()
            yield cluster

    def new_ciphertext(self, node, key, protection="hsm"):
        node.cluster(f"key create {key} --protection {protection} --endpoint {node.api}")
        return node.encrypt(key)


class Mixed(Faults):
    def test_nodes_with_different_devices_open_the_ciphertexts_of_each_other(self):
        self.open_each_other(self.token(Imitation, None, LUNAS_KEY_WRAP))

    @slow
    def test_a_luna_opens_them_too(self):
        """It gives no secrets, and so makes several RSA keys at each unseal."""
        self.open_each_other(self.token(Imitation, "luna-7"))

    def open_each_other(self, luna):
        with self.unsealed(self.token(SoftHsm), luna, self.token(Imitation, "nshield")) as cluster:
            for maker in cluster.nodes:
                for protection in ("hsm", "software"):
                    ciphertext = self.new_ciphertext(maker, f"{protection}/{maker.name}", protection)
                    for node in cluster.nodes:
                        self.assertTrue(node.opens(ciphertext), f"{node.name} does not open {protection}/{maker.name}")


class Away(Faults):
    def test_a_network_hsm_comes_back(self):
        # p11-kit passes no AES key wrap on, so there are no HSM keys. With the TLS key in the HSM, each call needs the HSM.
        with self.unsealed(self.token(Remote), has_tls_keys_in_hsm=True) as cluster:
            self.loses_and_finds(cluster.nodes[0], "software")

    def test_a_token_with_hsm_keys_comes_back(self):
        with self.unsealed(self.token(SoftHsm)) as cluster:
            self.loses_and_finds(cluster.nodes[0], "hsm")

    def loses_and_finds(self, node, protection):
        ciphertext = self.new_ciphertext(node, "a/k", protection)

        def creates():
            return node.attempt(f"key create a/k{next(self.numbers)} --protection {protection}", timeout="3s").returncode == 0

        for turn in range(2):
            node.token.cut()
            until(lambda: not creates(), "the node misses its token")
            node.token.restore()
            until(lambda: creates() and node.opens(ciphertext, timeout="3s"), "the node serves again")
            self.assertTrue(node.opens(self.new_ciphertext(node, f"a/new{turn}", protection)))
        node.restart()
        node.wait_until_unsealed()

    @slow
    def test_a_node_waits_for_a_network_hsm(self):
        self.waits(self.token(Remote), "software")

    def test_a_node_waits_for_a_token_with_hsm_keys(self):
        self.waits(self.token(SoftHsm), "hsm")

    def waits(self, token, protection):
        with self.unsealed(token) as cluster:
            node = cluster.nodes[0]
            ciphertext = self.new_ciphertext(node, "a/k", protection)
            node.process.stop()
            token.cut()
            node.start()
            cluster("cluster members")
            self.assertTrue(node.stays_sealed())
            token.restore()
            node.wait_until_unsealed()
            self.assertTrue(node.opens(ciphertext))


class Pin(Faults):
    def test_a_wrong_pin_is_tried_once(self):
        token = self.token(Imitation)
        with self.cluster(token) as cluster:
            node, logins = cluster.nodes[0], token.count("login")
            node.pin_file.write_text("Wrong-1234")
            self.assertEqual([node.conclaved("").returncode for _ in range(3)], [WRONG_PIN] * 3)
            self.assertEqual(token.count("login"), logins + 1)
            node.pin_file.write_text(token.pin)
            cluster.start()
            cluster.hold_ceremony()


class Small(Faults):
    def serves_40_keys(self, token, settings=""):
        """Returns how often the device was full meanwhile."""
        with self.unsealed(token, settings=settings) as cluster:
            node, before = cluster.nodes[0], token.count("full")
            ciphertexts = [self.new_ciphertext(node, f"a/k{number}") for number in range(40)]
            self.assertEqual([node.opens(it) for it in ciphertexts], [True] * 40)
            return token.count("full") - before

    def test_a_full_device_makes_room(self):
        self.assertGreater(self.serves_40_keys(self.token(Imitation, None, "keys 20")), 0)

    @slow
    def test_keys_max_keeps_a_device_from_filling(self):
        token = self.token(Imitation, None, "keys 20")
        self.serves_40_keys(token, "keys_max = 8")
        self.assertEqual(token.count("full"), 0)

    def test_one_session_is_enough(self):
        with self.unsealed(self.token(Imitation, None, "sessions 1"), has_tls_keys_in_hsm=True) as cluster:
            node = cluster.nodes[0]
            ciphertexts = [self.new_ciphertext(node, f"a/{it}", it) for it in ("hsm", "software")]
            node.restart()
            node.wait_until_unsealed()
            self.assertTrue(all(map(node.opens, ciphertexts)))


class NetHsm(Faults):
    def test_each_session_is_logged_in_and_no_rsa_key_is_made(self):
        token = self.token(Imitation, "nethsm")
        with self.unsealed(token) as cluster:
            node = cluster.nodes[0]
            self.assertTrue(node.opens(self.new_ciphertext(node, "a/k", "software")))
            self.assertEqual(token.count("pair"), 1, "only `enrol` makes a pair, to try a TLS key")

    @slow
    def test_a_pair_that_ends_together_seals(self):
        token = self.token(Imitation, "nethsm", "without CKM_AES_KEY_GEN")
        with self.cluster(token) as cluster:
            report = json.loads(cluster.nodes[0].conclaved("check --output json", check=True).stdout)
            self.assertEqual((report["seal"], token.objects()), ("rsa-oaep-sha1", set()))


class Luna(Faults):
    def test_an_unwrap_that_needs_the_length_gets_it(self):
        needs = "unwrap-needs-length 0x80000171 CKR_ATTRIBUTE_TYPE_INVALID"
        with self.unsealed(self.token(Imitation, None, f"{LUNAS_KEY_WRAP}\n{needs}")) as cluster:
            node = cluster.nodes[0]
            self.assertTrue(node.opens(self.new_ciphertext(node, "a/k")))


class Slow(Faults):
    def test_a_handshake_does_not_search_the_device(self):
        token = self.token(Imitation)
        with self.unsealed(token, has_tls_keys_in_hsm=True) as cluster:
            before = token.count("search")
            for _ in range(10):
                cluster("status")
            self.assertLess(token.count("search") - before, 10)

    def test_check_says_what_rate_to_expect(self):
        delays = "takes-us C_SignInit CKM_ECDSA 25000\ntakes-us C_SignInit CKM_SHA256_HMAC 12500"
        token = self.token(Imitation, None, f"{delays}\nwithout CKM_RSA_PKCS_KEY_PAIR_GEN")
        with self.cluster(token, has_tls_keys_in_hsm=True) as cluster:
            node = cluster.nodes[0]
            report = json.loads(node.conclaved("check --output json", check=True).stdout)
            # A busy machine only lowers the rates.
            for what, most in {"connections": 40, "signatures": 40, "encryptions": 80}.items():
                self.assertLessEqual(report["speed"][f"{what}_per_second"], most)
            connections, encryptions = report["advice"]
            self.assertIn("keep the TLS key in a file", connections)
            self.assertIn("data keys", encryptions)

    @slow
    def test_callers_who_come_at_once_are_all_served(self):
        with self.unsealed(self.token(Imitation, "smartcard-hsm"), has_tls_keys_in_hsm=True) as cluster:
            node = cluster.nodes[0]
            ciphertext = self.new_ciphertext(node, "a/k", "software")
            with ThreadPoolExecutor(24) as callers:
                self.assertEqual(list(callers.map(node.opens, [ciphertext] * 24)), [True] * 24)


class Shared(Faults):
    def test_sealing_a_cluster_leaves_another_alone(self):
        token = self.token(SoftHsm)
        with self.unsealed(token) as one, self.unsealed(token) as other:
            self.leaves_alone(one.nodes[0], other.nodes[0])

    @slow
    def test_sealing_a_node_leaves_another_alone(self):
        token = self.token(SoftHsm)
        with self.unsealed(token, token, self.token(SoftHsm)) as cluster:
            self.leaves_alone(*cluster.nodes[:2])

    def leaves_alone(self, sealed, other):
        ciphertext = self.new_ciphertext(other, "a/k")
        sealed.cluster(f"custody seal --node {sealed.number}")
        self.assertTrue(other.opens(self.new_ciphertext(other, "a/new")))
        other.restart()
        other.wait_until_unsealed()
        self.assertTrue(other.opens(ciphertext))
        # The keys of the other node must not unseal this one.
        sealed.restart()
        self.assertTrue(sealed.stays_sealed())
