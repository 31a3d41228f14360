"""Files as other programs write them: Firefox's PKCS#12, an issuer's keys, and certificate requests."""

import base64
import json

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from harness import slow
from producers import PASSPHRASE, b64url, der, ec_key, jwk, load, nss, openssl, private, rsa_key, stranger
from test_command_line import WRAP, Case
from uses import WHOAMI, wrap
from world import UNLOCK, said

PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen"


class Firefox(Case):
    """NSS takes 600,000 iterations for each part of a file."""

    def export(self, passphrase):
        both = self.cli.read("own.key") + self.cli.read("own.pem")
        return nss(openssl("pkcs12 -export -in in -name own -passout pass:", both), passphrase)

    def test_its_file_opens_only_with_the_right_mac(self):
        file = self.export(PASSPHRASE)
        line = f"{WHOAMI} {UNLOCK} --cert own.pem --cert-key "
        self.text(line + self.write(file))
        # The MAC is before the salt and the iterations.
        self.refused(line + self.write(file[:-30] + bytes([file[-30] ^ 1]) + file[-29:]), "does not open")
        self.refused(f"conclave import-job wrap {WRAP.format(self.write(file[:-100]))}", "PKCS#12 file that is damaged")

    @slow
    def test_its_file_needs_no_passphrase(self):
        path = self.write(self.export(""))
        self.text(f"{WHOAMI} --cert {path} --cert-key {path}")
        unwrapped = wrap(WRAP)(self.world, path)
        self.assertEqual(private(load(openssl("pkey -inform DER -in in", unwrapped))), private(self.world.key))


class IssuerKeys(Case):
    ISSUER = "https://lax.invalid"

    def refresh(self, document):
        self.world.allow(f"issuer {self.ISSUER}")
        return f"conclave access issuer refresh {self.ISSUER} --from " + self.write(json.dumps(document).encode())

    def test_numbers_may_have_any_base64_and_leading_zeros_and_members_may_be_null(self):
        def lax(key):
            numbers = {name: base64.urlsafe_b64decode(key[name] + "==") for name in key.keys() & {"n", "e", "x", "y"}}
            absent = dict.fromkeys(("x5c", "alg", "use", "crv", "n", "d"))
            return absent | key | {name: base64.b64encode(b"\0" + number).decode() for name, number in numbers.items()}

        keys = [lax(jwk(key.public_key())) | {"kid": kid} for kid, key in (("ec", ec_key()), ("rsa", rsa_key()))]
        done = self.world.call(self.refresh({"keys": [*keys, None]}))
        self.assertEqual((json.loads(done.stdout)["issuers"][0]["key_ids"], done.stderr), (["ec", "rsa"], b""))

    def test_a_key_that_is_left_out_is_named_with_its_cause(self):
        good = jwk(ec_key().public_key()) | {"kid": "good"}
        for change, cause in (
            ({"kid": None}, r"key number \d is left out: .*`kid`"),
            ({"use": "enc"}, "odd.*`use`"),
            ({"alg": "HS256"}, "odd.*`alg`"),
            ({"crv": "P-521"}, "odd.*not RSA, P-256"),
            ({"x": "?"}, "odd.*base64"),
            ({"x": good["y"]}, "odd.*not a valid public key"),
            ({"kty": "RSA", "n": b64url(b"\xff" * 128), "e": "AQAB"}, "odd.*2048"),
        ):
            with self.subTest(cause):
                odd = good | {"kid": "odd"} | change
                self.assertRegex(said(self.text(self.refresh({"keys": [good, odd]}))), f"warning: .*{cause}")
                self.refused(self.refresh({"keys": [odd]}), f"no usable key; .*{cause}")

    def test_another_document_of_the_issuer_is_named(self):
        self.refused(self.refresh({"issuer": self.ISSUER, "jwks_uri": f"{self.ISSUER}/keys"}), "`jwks_uri`")
        self.refused(self.refresh(jwk(stranger().key.public_key())), "a single key")


class Requests(Case):
    def request(self, key, options):
        return der(openssl(f"req -new -key in -subj /CN=array {options}", private(key)))

    def issue(self, request, out):
        authority = self.world.copy_of(self.world.planned)
        return f"conclave authority issue --principal array --request {self.write(request)} --out {out} {authority}"

    def test_a_request_may_use_pss_or_sha_512_and_its_signature_counts(self):
        for key, options in (
            (rsa_key(), f"{PSS}:max"),
            (rsa_key(), f"-sha512 {PSS}:0"),
            (ec_key(), "-sha512"),
            (ec.generate_private_key(ec.SECP384R1()), "-sha512"),
        ):
            with self.subTest(options):
                request, out = self.request(key, options), self.world.fresh()
                self.refused(self.issue(request.replace(b"array", b"other"), out), "changed after it was signed")
                self.text(self.issue(request, out))
                self.assertEqual(x509.load_pem_x509_certificate(self.cli.read(out)).public_key(), key.public_key())

    def test_a_refusal_has_the_command_for_a_good_request(self):
        for key, options, advice in (
            (ec_key(), "-sha1", "(?s)SHA-256.*openssl req -new -sha256"),
            (ec.generate_private_key(ec.SECP521R1()), "", "(?s)P-256 or P-384.*openssl req -new -newkey"),
        ):
            self.refused(self.issue(self.request(key, options), self.world.fresh()), advice)
