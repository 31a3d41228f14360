"""A handle of PKCS#11 stays with its key, whatever becomes of the key's name or of the node."""

import os
import unittest
from unittest.mock import patch

from cryptoki import LABEL, Module, Refused, Session
from estates import Estate
from harness import slow
from pkcs11_program import generate


class Handles(unittest.TestCase):
    def setUp(self):
        self.estate = self.enterContext(Estate())
        self.estate.open(1)
        self.home = home = self.estate.home
        files = {"CONCLAVE_CA": home.ca, "CONCLAVE_CERT": f"{home.folder}/admin.pem", "CONCLAVE_CERT_KEY": f"{home.folder}/admin.key"}
        self.enterContext(patch.dict(os.environ, files, CONCLAVE_ENDPOINTS=home.addresses["api"], CONCLAVE_KEYRINGS="pay"))
        (module := Module()).Initialize(None)
        self.addCleanup(module.Finalize, None)
        self.session = Session(module, module.slots()["pay"])
        self.handle = generate(self.session, {LABEL: b"own"})

    def test_the_end_of_a_session_spares_the_key_that_has_got_its_keys_name(self):
        for line in "destroy pay/own --force", "release-name pay/own", "create pay/own":
            self.home(f"key {line}")
        self.assertRaises(Refused, self.session.CloseSession)
        self.assertEqual(self.home("key get pay/own")["state"], "ACTIVE")

    @slow
    def test_the_end_of_a_session_repeats_a_destruction_that_no_node_has_answered(self):
        self.estate.stop("home")
        self.assertRaises(Refused, self.session.DestroyObject, self.handle)
        self.estate.start("home")
        self.session.CloseSession()
        self.assertEqual(self.home("key get pay/own")["state"], "DESTROY_SCHEDULED")
