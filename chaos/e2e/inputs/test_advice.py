"""The advice for a newcomer's first mistakes leads somewhere."""

from producers import openssl
from test_command_line import Case
from uses import WHOAMI


class Advice(Case):
    def test_a_wrong_path_is_named_as_it_was_typed(self):
        self.refused("conclave encrypt demo/later --in nope.txt", "cannot read nope.txt.*\n.*check the path")
        self.refused("conclave encrypt demo/later --in message --out no/dir/x", "cannot create no/dir/x:")

    def test_decrypt_does_not_advise_an_option_that_changes_nothing(self):
        self.assertNotIn("--base64", self.refused("conclave decrypt --in cluster/node1.toml", "conclave encrypt"))

    def test_the_name_of_a_file_in_place_of_a_signature(self):
        self.refused("conclave verify demo/ed25519 --in message --signature tag.sig", "name a file with --signature-file")

    def test_a_file_that_is_no_proof_is_not_called_a_forgery(self):
        self.refused(f"conclave audit verify records {self.world.verifier}", "conclave audit prove")

    def test_a_proof_from_an_archive_does_not_look_damaged(self):
        self.cli("key create proved/k")
        self.cli("encrypt proved/k --in message --out advice.enc --context order=17")
        record = self.cli("audit list --keyring proved")["sequence"]
        self.cli("audit archive --to advice-archive")
        self.cli(f"audit prove {record} --archive advice-archive {self.world.verifier} --out advice.proof")
        self.assertIn(b"personal data (not in the proof)", self.cli.run(f"conclave audit verify advice.proof {self.world.verifier}"))

    def test_a_development_cluster_has_the_profiles_of_the_guides(self):
        self.assertIn(b"clerk", self.cli.run("conclave access whoami --profile clerk"))

    def test_a_text_is_named_by_what_it_most_likely_is(self):
        pem = self.world.authority.pem
        for data, name in (
            (b"/etc/conclave/ca.pem\n", "the name of a file"),
            (b"${CA_BUNDLE}\n", "not filled in"),
            (b"null\n", "missing value"),
            (b"version https://git-lfs.github.com/spec/v1\nsize 700\n", "git lfs pull"),
            (b"apiVersion: v1\nkind: Secret\n", "Kubernetes"),
            (openssl("x509 -in in -text -noout", pem), "leave out -noout"),
            (openssl("x509 -in in -fingerprint -noout", pem), "fingerprint"),
            (b"".join(pem.splitlines(keepends=True)[1:4]), "cut off"),
            (self.cli.read("backup.identity").lower(), "an age identity"),
            (self.cli.read("passphrase"), "passphrase"),
            (b"Hello,\nit is attached.\n", "attachment"),
        ):
            with self.subTest(name):
                self.refused(f"{WHOAMI} --ca {self.write(data)}", f"but found .*{name}")

    def test_reencrypt_does_not_take_a_large_file_for_a_stream(self):
        self.refused(f"conclave reencrypt --in {self.write(bytes(20 << 20))}", "not a ciphertext")

    def test_too_many_new_rules_are_counted(self):
        rules = "".join(f"allow p{number} user on many\n" for number in range(5000))
        self.refused(f"conclave access edit many --yes --from {self.write(rules.encode())}", "5000 rules.* 100 ")
