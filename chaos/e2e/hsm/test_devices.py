"""One node lives its whole life on each token, and `conclaved check` has said beforehand what would work."""

import json
import os

from harness import slow

from . import table
from .case import Case
from .cluster import MESSAGE
from .tokens import DEVICES, Imitation, Nss, OpenCryptoki, Remote, SoftHsm, Tpm

# Besides encryption, one algorithm with another kind of secret key, and one with a pair.
USES = {"aes-256-gcm": "encrypt", "hmac-sha-512": "mac", "ecdsa-p256": "sign"}
MUST_HAVE_HSM_KEYS = {"SoftHSM", "Thales Luna 7, Key Export partition", "Thales Luna Cloud HSM", "Entrust nShield"}
SOURCE_READ = {"Nitrokey NetHSM", "SmartCard-HSM", "YubiHSM 2"}


def what_ran(name, token):
    if not isinstance(token, Imitation):
        return table.REAL
    return table.SOURCE_READ if name in SOURCE_READ else table.IMITATION


class Life(Case):
    def live(self, name, token):
        with self.cluster(token) as cluster:
            node = cluster.nodes[0]
            report = self.check(node)
            cluster.start()
            cluster.hold_ceremony()

            works = {(it, protection): self.tries(node, it, protection) for it in USES for protection in ("SOFTWARE", "HSM")}
            has_hsm_keys = works["aes-256-gcm", "HSM"]
            ciphertexts = [node.encrypt(f"{keyring}/aes-256-gcm") for keyring in ["software", "hsm"][: 1 + has_hsm_keys]]
            self.assert_opens(node, ciphertexts)
            node.kill()
            node.start()
            self.assert_opens(node, ciphertexts)

            node.process.stop()
            if has_hsm_keys:
                node.conclaved("check --hsm-contract", check=True)
            has_tls_key = node.move_tls_key_to_hsm()
            node.start()
            self.assert_opens(node, ciphertexts)

            cluster("custody seal --all")
            node.restart()
            self.assertTrue(node.stays_sealed())

            happened = {"works": True, "ceremony": True, "restart_without_custodians": True, "software_keys": True}
            happened |= {"hsm_keys": has_hsm_keys, "tls_key": has_tls_key}
            self.assertEqual({it: report[it] for it in happened}, happened, "`check` was wrong")
            promised = {(it["name"], it["protection"]): it["works"] for it in report["algorithms"]}
            self.assertEqual({it: promised.get(it) for it in works}, works, "`check` was wrong")
            self.assertTrue(has_hsm_keys or name not in MUST_HAVE_HSM_KEYS, report)

        cells = ["yes" if it else "no" for it in (True, True, True, True, has_hsm_keys, has_tls_key)]
        row = [name, what_ran(name, token), *cells, f"`{report['seal']}`"]
        if os.environ.get("CONCLAVE_REWRITE_GOLDEN"):
            table.write(row)
        self.assertEqual(row, table.read().get(name), f"look at the difference to {table.PAGE}, and run with CONCLAVE_REWRITE_GOLDEN=1")

    def check(self, node):
        report = json.loads(node.conclaved("check --output json", check=True).stdout)
        if isinstance(node.token, SoftHsm):
            self.assertEqual(node.token.objects(), set(), "`check` has left keys on the token")
        return report

    def tries(self, node, algorithm, protection):
        """A key is refused at its creation, or else it works."""
        key = f"{protection.lower()}/{algorithm}"
        created = node.attempt(f"key create {key} --algorithm {algorithm} --protection {protection.lower()} --output json")
        if created.returncode != 0:
            self.assertEqual((protection, json.loads(created.stderr)["error"]["reason"]), ("HSM", "HSM_NOT_OFFERED"), created.stderr)
            return False
        node.cluster(f"{USES[algorithm]} {key}", MESSAGE)
        return True

    def assert_opens(self, node, ciphertexts):
        node.wait_until_unsealed()
        for ciphertext in ciphertexts:
            self.assertEqual(node.cluster("decrypt", ciphertext), MESSAGE)


class Real(Life):
    def test_softhsm(self):
        self.live("SoftHSM", self.token(SoftHsm))

    @slow
    def test_p11_kit(self):
        self.live("SoftHSM behind `p11-kit server`", self.token(Remote))

    @slow
    def test_nss(self):
        self.live("NSS software token", self.token(Nss))

    @slow
    def test_tpm(self):
        self.live("tpm2-pkcs11 on swtpm", self.token(Tpm))


@slow
class Imitated(Life):
    """Has one test for each file in `devices`. Each takes up to a minute. test_faults.py always runs NetHSM and nShield."""


class AsRoot(Life):
    """Only `run opencryptoki` runs this."""

    def opencryptoki(self):
        self.live("openCryptoki software token", self.token(OpenCryptoki))


def imitate(file):
    name = file.read_text().splitlines()[0].removeprefix("# ")
    return lambda self: self.live(name, self.token(Imitation, file.stem))


for file in DEVICES.glob("*.txt"):
    setattr(Imitated, f"test_{file.stem.replace('-', '_')}", imitate(file))
