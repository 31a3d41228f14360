"""Arguments, variables, several objects in one file, and the errors and notes of `conclave`."""

import base64
import hashlib
import json
import shlex
import time
import unittest

from cryptography.hazmat.primitives.asymmetric import ec
from forms import BOM, prefixed
from places import FRAMEWORK
from producers import PASSPHRASE, SERVER, Authority, b64url, ec_key, openssl, private, public
from uses import MAC, SECRET, WHOAMI, credential, wrap
from world import MESSAGE, Refused, said, shared

WRAP = "--public-key partner.pub --material {}"


def option(name, value):
    """URL-safe base64 may begin with a hyphen."""
    return name + ("=" if value.startswith("-") else " ") + shlex.quote(value)


class Case(unittest.TestCase):
    def setUp(self):
        self.world = shared()
        self.cli, self.write = self.world.cli, self.world.write

    def text(self, line, **variables):
        with self.world.using("text"):
            return self.world.call(line, **variables)

    def refused(self, line, pattern, **variables):
        with self.assertRaises(Refused) as caught:
            self.text(line, **variables)
        self.assertRegex(said(caught.exception.done), pattern)
        return said(caught.exception.done)


class SeveralObjects(Case):
    def test_revoke_takes_the_certificates_of_all_principals(self):
        keys = [ec_key(), ec_key()]
        certificates = [self.world.certificate(name, key) for name, key in zip(("first", "second"), keys, strict=True)]
        files = [self.write(pem + private(key)) for pem, key in zip(certificates, keys, strict=True)]
        for path in files:
            self.text(f"{WHOAMI} --cert {path} --cert-key {path}")
        self.assertEqual(len(self.cli("access revoke " + self.write(b"".join(certificates) + self.world.authority.pem))["added"]), 2)
        for path in files:
            self.refused(f"{WHOAMI} --cert {path} --cert-key {path} --timeout 2s", "(?i)revoked")

    def test_a_chain_may_be_in_any_order(self):
        middle = Authority.new("middle", self.world.authority)
        leaf, root = middle.issue(self.world.key, self.world.uri("principal/chained")), self.world.authority.pem
        for chain in (leaf + middle.pem, middle.pem + leaf, root + leaf + middle.pem):
            self.assertEqual(self.cli(f"access whoami --cert {self.write(chain)} --cert-key own.key")["principal"], "chained")

    def test_several_keys_or_shares_are_refused(self):
        several = "(?i)several|more than one|two|2 "
        keys = self.write(private(ec_key()) + private(ec_key()))
        self.refused(f"conclave key import demo/two --algorithm ecdsa-p256 --material {keys}", several)
        self.refused("conclave agree demo/ecdh-p256 --peer " + self.write(public(ec_key()) + public(ec_key())), several)
        shares = self.write(self.cli.read("cluster/alice.share") + self.cli.read("cluster/bob.share"))
        self.refused(f"conclave custody rehearse --profile alice --identity cluster/alice.identity --share {shares}", several)

    def test_a_damaged_block_is_an_error_unless_it_is_turned_off(self):
        good = self.world.authority.pem
        lines = good.splitlines(keepends=True)
        for damaged in (b"".join(lines[:-1]), b"".join([*lines[:2], b"!" + lines[2][1:], *lines[3:]])):
            path = self.write(good + damaged)
            self.refused(f"{WHOAMI} --ca {path}", rf"{path}.*line \d+")
            self.text(f"{WHOAMI} --ca " + self.write(good + prefixed("# ", damaged)))


class Errors(Case):
    def test_an_error_names_the_file_and_what_it_has_but_not_its_content(self):
        answer = self.refused(f"{WHOAMI} --ca own.key", "own.key.*private key")
        self.assertNotIn(self.cli.read("own.key").decode().splitlines()[2], answer)
        self.refused(f"{WHOAMI} --cert own.pem --cert-key node.pem", "node.pem.*certificate")

    def test_a_missing_or_wrong_passphrase_is_named(self):
        key = self.write(openssl(f"pkcs8 -topk8 -in in -passout 'pass:{PASSPHRASE}'", private(self.world.key)))
        line = f"{WHOAMI} --cert own.pem --cert-key {key}"
        self.refused(line, "CONCLAVE_PASSPHRASE_FILE|--passphrase-file")
        self.refused(f"{line} --passphrase-file " + self.write(f" {PASSPHRASE}\n".encode()), "passphrase")
        self.text(f"{line} --passphrase-file " + self.write(f"{PASSPHRASE}\na second line\n".encode()))

    def test_the_error_gives_the_command_that_converts_an_old_form(self):
        key, secret = private(self.world.key), f"-passout 'pass:{PASSPHRASE}'"
        self.cli.run(f"ssh-keygen -q -t ecdsa -a 1 -N '{PASSPHRASE}' -f locked.ssh")
        for data, command in (
            (openssl(f"ec -aes128 -in in {secret}", key), "openssl "),
            (openssl(f"pkcs8 -topk8 -v1 PBE-SHA1-3DES -in in {secret}", key), "openssl "),
            (self.cli.read("locked.ssh"), "ssh-keygen "),
            (bytes.fromhex("feedfeed 00000002 00000000") + bytes(20), "keytool "),
        ):
            with self.subTest(data[:40]):
                self.refused(f"{WHOAMI} --cert own.pem --passphrase-file passphrase --cert-key {self.write(data)}", command)

    def test_a_certificate_that_tls_cannot_use_is_explained(self):
        uri, large = self.world.uri("principal/admin"), ec.generate_private_key(ec.SECP521R1())
        for key, pem, cause in (
            (large, self.world.authority.issue(large, uri), "521|curve"),
            (self.world.key, self.world.authority.issue(self.world.key, uri, usages=(SERVER,)), "clientAuth"),
        ):
            with self.subTest(cause):
                try:
                    self.text(f"{WHOAMI} --timeout 2s --cert {self.write(pem)} --cert-key {self.write(private(key))}")
                except Refused as refusal:
                    self.assertRegex(said(refusal.done), cause)

    def test_a_timeout_over_the_limit_names_the_limit(self):
        self.refused(f"{WHOAMI} --timeout 61m", "hour|60m")

    def test_one_endpoint_without_a_list_works_or_its_line_is_named(self):
        profiles = self.write(self.world.profiles().replace(b"['", b"'").replace(b"']", b"'"))
        try:
            self.text(f"{WHOAMI} --profile p", CONCLAVE_CONFIG=profiles)
        except Refused as refusal:
            self.assertRegex(said(refusal.done), "line 3|endpoints")


class KeyMaterial(Case):
    def test_only_format_decodes_a_bare_key(self):
        digits = SECRET[:16].hex().encode()
        for data, flag, material, warns in (
            (digits, "", digits, True),
            (digits, "--format raw", digits, False),
            (digits, "--format hex", SECRET[:16], False),
            (BOM + SECRET.hex().upper().encode() + b"\r\n", "--format hex", SECRET, False),
            (base64.encodebytes(SECRET), "--format base64", SECRET, False),
            (SECRET, "", SECRET, False),
        ):
            with self.subTest(data=data, flag=flag), self.world.using("text") as calls:
                self.assertEqual(wrap(f"{WRAP} {flag}")(self.world, self.write(data)), material)
                self.world.call(f"conclave datakey register demo/first --in {self.write(data)} {flag}")
                self.assertEqual([b"--format" in done.stderr for done in calls], [warns, warns], list(map(said, calls)))

    def test_an_import_warns_of_text_and_keeps_it(self):
        digits = SECRET[:16].hex().encode()
        done = self.text(f"conclave key import demo/digits --algorithm hmac-sha-256 --material {self.write(digits)} --timeout 60s")
        self.assertIn(b"--format hex", done.stderr)
        expected = openssl(f"dgst -sha256 -binary -hmac {digits.decode()} in", MESSAGE)
        self.assertEqual(self.cli(MAC.format(new="digits"))["mac"], expected.hex())

    def test_a_bad_file_leaves_no_import_job(self):
        for data, options in ((SECRET.hex().encode() + b"\n", ""), (b"xyz", "--format hex"), (private(ec_key()), "--algorithm ed25519")):
            self.refused(f"conclave key import unused/key --material {self.write(data)} {options}", "error")
        self.assertNotIn(b"unused", self.cli.data("import-job list unused"))


class Arguments(Case):
    def spellings(self, data):
        return data.hex(), data.hex().upper(), base64.b64encode(data).decode(), b64url(data), f"\ufeff{data.hex()}\r\n"

    def test_digests_signatures_and_codes(self):
        digest = hashlib.sha256(MESSAGE).digest()
        printed = self.text("conclave sign demo/ecdsa-p256 --in message").stdout
        signature = bytes.fromhex(printed.split()[-1].decode())
        verify = "conclave verify demo/ecdsa-p256"
        for given in (*self.spellings(digest), self.cli.run("sha256sum message").decode()):
            self.text(f"{verify} {option('--digest', given)} --signature {signature.hex()}")
            signed = self.cli(f"sign demo/ecdsa-p256 {option('--digest', given)}")["signature"]
            self.text(f"{verify} --in message --signature {signed}")
        for given in (*self.spellings(signature), printed.decode()):
            self.text(f"{verify} --in message {option('--signature', given)}")
        for output in (printed, self.cli.data("sign demo/ecdsa-p256 --in message")):
            self.text(f"{verify} --in message --signature-file {self.write(output)}")
        mac = "conclave mac demo/hmac-sha-256 --in message"
        printed = self.text(mac).stdout.decode()
        for given in (*self.spellings(bytes.fromhex(printed.split()[-1])), printed):
            self.text(f"{mac} {option('--verify', given)}")

    def test_variables_and_arguments_may_have_a_line_end_or_a_mark(self):
        expected = self.text(WHOAMI).stdout
        for form in ("{}\r", "{}\n", "{}\r\n", "\ufeff{}"):
            with self.subTest(form):
                self.assertEqual(self.text(WHOAMI, **{name: form.format(old) for name, old in self.cli.variables.items()}).stdout, expected)
                self.text(f"conclave key get '{form.format('demo/first')}' --ca '{form.format('cluster/ca.pem')}'")

    def test_a_value_after_an_equals_sign_may_have_a_mark(self):
        self.text(f"{WHOAMI} --ca=\ufeffcluster/ca.pem")

    def test_an_oaep_label_is_never_changed(self):
        key, label = self.world.receiver, "\ufefflabel\r\n"
        options = ("rsa_padding_mode:oaep", "rsa_oaep_md:sha256", f"rsa_oaep_label:{label.encode().hex()}")
        ciphertext = self.cli.run("openssl pkeyutl -encrypt -pubin -inkey rsa.pub -in message -pkeyopt " + " -pkeyopt ".join(options))
        line = f"conclave asymmetric-decrypt {key} --in {self.write(ciphertext)} --oaep-label"
        self.assertEqual(self.text(f"{line} '{label}'").stdout, MESSAGE)
        self.refused(f"{line} label", "error")

    def test_a_tilde_is_the_home_directory_unless_a_directory_has_this_name(self):
        self.text(f"{WHOAMI} --ca ~/cluster/ca.pem", CONCLAVE_CERT="~/cluster/admin.pem")
        self.text(f"{WHOAMI} --profile p", CONCLAVE_CONFIG="~/" + self.write(self.world.profiles(ca="~/cluster/ca.pem")))
        (tilde := self.cli.folder / "~").mkdir()
        self.addCleanup(tilde.rmdir)
        self.refused(f"{WHOAMI} --ca ~/cluster/ca.pem", "ca.pem")

    def test_ids_may_have_capitals(self):
        digest = hashlib.sha256(b"a lost key").hexdigest()
        self.assertEqual(self.cli(f"access revoke {digest.upper()}")["added"], [f"revoke certificate {digest}"])
        rule = self.cli("access credential revoke " + self.write(credential(self.world)))["removed"][0]
        self.world.allow(rule)
        self.assertEqual(self.cli(f"access credential revoke {rule.split()[2].upper()}")["removed"], [rule])


class Notes(Case):
    def test_a_comma_does_not_separate_pairs(self):
        self.assertRegex(self.text("conclave key create demo/comma --label a=1,b=2").stderr, b"comma|repeat")
        self.assertIn(b'{"a":"1,b=2"}', self.cli.data("key get demo/comma"))
        line = "encrypt demo/first --in message --context a=1,b=2"
        self.assertRegex(self.text(f"conclave {line}").stderr, b"comma|repeat")
        self.assertEqual(self.cli.attempt(line, check=True).stderr, b"")

    def test_a_context_loses_its_line_end_with_a_warning(self):
        for option in ("--context 'order=17\r'", "'--context=order=17\r\n'"):
            done = self.world.call(f"conclave encrypt demo/first --in message --out {(path := self.world.fresh())} {option}")
            self.assertIn(b"carriage return", done.stderr)
            for context in (option, "--context order=17"):
                self.assertEqual(self.text(f"conclave decrypt --in {path} {context}").stdout, MESSAGE)

    def test_spaces_around_the_equals_sign_count(self):
        self.assertIn(b"Spaces count", self.text("conclave key create demo/spaces --label 'env = prod'").stderr)
        self.assertIn(b'{"env ":" prod"}', self.cli.data("key get demo/spaces"))

    def test_a_day_stands_for_its_start_in_utc(self):
        day = time.strftime("%Y-%m-%d", time.gmtime())
        done = self.text(f"conclave audit export --since {day} --until {day}")
        self.assertEqual(done.stdout, b"")
        self.assertIn(f"{day}T00:00:00".encode(), done.stderr)

    def test_a_time_without_a_zone_is_utc(self):
        self.assertIn(b"UTC", self.text("conclave key create demo/dated --activate-at 2090-01-02T03:04:05", TZ="JST-9").stderr)
        self.assertIn(b"2090-01-02T03:04:05", self.cli.data("key get demo/dated"))

    def test_hidden_characters_become_visible(self):
        for number, hidden in enumerate("\u202e\u200b\u2066"):
            rule = f'deny * decrypt on hidden{number} when label.env = "a{hidden}b"'
            for make, show in (
                (f"key create hidden{number}/key --label env=a{hidden}b", f"key get hidden{number}/key"),
                (f"access add '{rule}'", f"access list hidden{number}"),
            ):
                with self.subTest(make):
                    self.assertNotIn(hidden, said(self.text(f"conclave {make}")))
                    self.assertIn("a\ufffdb", said(self.text(f"conclave {show}")))
                    self.assertIn(json.dumps(f"a{hidden}b").strip('"'), self.cli.data(show).decode())


class OwnOutput(Case):
    def test_a_checkpoint_may_be_any_output_of_audit_root(self):
        self.cli("audit archive --to " + (archive := self.world.fresh()))
        printed = self.cli.read("checkpoint")
        mail = prefixed("> ", b"Hello,\nhere it is:\n" + printed.split(b"\n\n", 1)[1] + b"Regards\n")
        for output in (printed, self.cli.read("checkpoint.json"), mail):
            self.text(f"conclave audit verify {archive} {self.world.verifier} --checkpoint {self.write(output)}")
            self.text(f"conclave evidence verify pack.tar --checkpoint {self.write(output)}")

    def test_a_public_key_may_have_any_format_of_key_public(self):
        lines = (f"conclave key public demo/ecdh-p256 --format {form}" for form in ("pem", "der", "jwk"))
        self.assertEqual(len({self.cli.data(f"agree demo/ecdh-p256 --peer {self.write(self.text(line).stdout)}") for line in lines}), 1)

    def test_a_pack_with_a_framework_in_utf_16_verifies(self):
        framework, pack = self.write(FRAMEWORK.decode().encode("utf-16")), self.world.fresh()
        self.text(f"conclave evidence --framework {framework} --checkpoint checkpoint --from 2020-01-01 --to 2099-01-01 --out {pack}")
        self.text(f"conclave evidence verify {pack}")

    def test_migrate_takes_the_wrapped_base64_of_a_database(self):
        row, new = {"ciphertext": base64.encodebytes(self.world.ciphertext()).decode()}, self.world.fresh()
        self.text(f"conclave migrate demo/first --in {self.write(json.dumps(row).encode())} --out {new}", **self.world.aws)
        self.assertEqual(self.cli.data("decrypt", json.loads(self.cli.read(new))["new_ciphertext"].encode()), MESSAGE)
