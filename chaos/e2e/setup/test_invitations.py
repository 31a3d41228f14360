"""An invitation gives one certificate to one key, and nothing else (docs/operate/setup.md)."""

import base64
import json
import re
import shutil
import unittest
from functools import partial
from urllib.parse import unquote

from cryptography.hazmat.primitives.serialization import load_pem_private_key
from harness import ROOT, clock, until
from world import Case, World, blocks, opened, pem

OK, PERMISSION_DENIED, UNIMPLEMENTED, UNAUTHENTICATED = "0", "7", "12", "16"
AUTHORITY_CALLS = ["CertificateService/InspectCertificates", "CertificateService/InstallCertificates"]


def all_calls():
    for file in sorted((ROOT / "proto/conclave/v1").glob("*.proto")):
        for service, body in re.findall(r"(?ms)^service (\w+) \{(.*?)^\}", file.read_text()):
            yield from (f"{service}/{it}" for it in re.findall(r"(?m)^\s*rpc (\w+)", body))


def call(who, node, *names):
    """Sends empty requests with curl, and returns the status and the message of gRPC for each."""
    (who.home / "empty").write_bytes(bytes(5))
    files = "--cacert {CONCLAVE_CA} --cert {CONCLAVE_CERT} --key {CONCLAVE_CERT_KEY}".format(**who.variables)
    options = "--disable --silent --noproxy '*' --http2 --header content-type:application/grpc --header te:trailers --data-binary @empty"

    # One call for each process, because curl 7.88 cannot use a connection of HTTP/2 again.
    def ask(name):
        said = who.attempt(f"curl {options} {files} --dump-header - --output /dev/null https://{node.api}/conclave.v1.{name}").stdout
        headers = dict(re.findall(r"(?m)^grpc-(\w+): (.*?)\r$", said.decode()))
        return "status" in headers and (headers["status"], unquote(headers.get("message", "")))

    # It sometimes shows no answer, probably if a refusal comes while it still sends.
    return {name: until(partial(ask, name), f"an answer to {name}") for name in names}


def altered(invitation, old, new):
    content = opened(invitation)
    assert old in content["terms"]
    content["terms"] = content["terms"].replace(old, new)
    path = invitation.with_suffix(".altered")
    path.write_text(pem("CONCLAVE INVITATION", json.dumps(content).encode()))
    return path


class People(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.world = cls.enterClassContext(World()).plan().start().hold_ceremony()
        cls.ops = cls.world.ops

    def refusal(self, invitation, **variables):
        stranger = self.world.person("stranger")
        said = stranger.refused(f"conclave enrol {invitation} --wait 5s", **variables)
        self.assertEqual(list(stranger.home.rglob("cert.pem")), [])
        return said

    def certificates_of(self, name):
        return [it for it in self.ops("authority list")["certificates"] if it["name"] == name]

    def test_a_used_invitation_is_refused_on_another_machine(self):
        for name in ("alice", "ops"):
            with self.subTest(name):
                self.assertIn("was used before, with another key", self.refusal(self.world.invitation(name)))
                self.ops("authority admit")
                self.assertEqual(len(self.certificates_of(name)), 1)

    def test_an_expired_invitation_is_refused(self):
        self.ops.run("conclave authority invite late --expires 10m", **clock(1800))
        self.assertIn("the invitation expired at", self.refusal(self.world.invitation("late")))

    def test_an_invitee_gains_nothing_by_setting_their_clock_back(self):
        self.ops.run("conclave authority invite slow --expires 10m", **clock(1800))
        said = self.world.person("slow").refused(f"conclave enrol {self.world.invitation('slow')} --wait 1s", **clock(1500))
        self.ops("authority admit")
        self.assertEqual(self.certificates_of("slow"), [])
        self.assertRegex(said, "expired|has ended|clock")

    def test_altered_terms_are_refused(self):
        invitation = self.world.invite("guest")
        for old, new in [
            ('"guest"', '"ops"'),
            ('"is_custodian":false', '"is_custodian":true'),
            (self.world.nodes[0].api, self.world.nodes[1].api),
        ]:
            with self.subTest(new):
                self.assertIn("was changed or damaged", self.refusal(altered(invitation, old, new)))

    def test_the_invitation_of_another_plan_is_refused(self):
        planner = self.world.person("planner")
        planner(f"cluster plan --node {','.join(it.place for it in self.world.nodes)} --admin ops --custodian alice,bob --hsm software")
        self.assertIn("it is from another plan", self.refusal(planner.home / "invitations/alice.invitation"))

    def test_the_invitation_of_a_node_is_refused(self):
        self.assertIn("this invitation is for the node kms1", self.refusal(self.world.invitation("kms1")))

    def test_a_revoked_invitation_is_refused(self):
        invitation = self.world.invite("gone")
        self.ops("authority revoke gone")
        self.assertIn("was withdrawn", self.refusal(invitation))

    def test_a_new_invitation_withdraws_the_earlier_one(self):
        earlier = shutil.copy(self.world.invite("twice"), self.world.folder / "earlier")
        self.world.enrolled("twice")
        self.assertIn("was withdrawn", self.refusal(earlier))

    def test_two_keys_with_one_invitation_both_get_nothing(self):
        invitation = self.world.invite("twin")
        asking = [self.world.ask(self.world.person("twin"), invitation) for _ in range(2)]
        self.assertRegex("\n".join(self.ops("authority admit")["events"]), "refused twin: .*(two|several)")
        for it in asking:
            self.assertIn("was withdrawn", it.ends(well=False))
        self.assertEqual(self.certificates_of("twin"), [])

    def test_the_certificate_of_an_invitation_makes_no_other_call(self):
        node, holder, content = self.world.nodes[0], self.world.person("holder"), opened(self.world.invite("holder"))
        cert, key = holder.home / "cert.pem", holder.home / "key.pem"
        cert.write_text(pem("CERTIFICATE", base64.b64decode(content["certificate"])))
        key.write_text(pem("PRIVATE KEY", base64.b64decode(content["secret"])))
        holder.variables |= self.world.settings(self.ops.authority / "ca.pem", cert, key)
        for rule in ("allow * user,operator,create,members on *", "allow * user on demo"):
            self.ops(f"access add '{rule}'")
            self.addCleanup(self.ops, f"access remove '{rule}'")
        usual = call(self.world.issued("anybody"), node, "ClusterService/Members", "LoginService/Login")
        self.assertEqual([status for status, _ in usual.values()], [OK, UNIMPLEMENTED])
        answers = call(holder, node, *all_calls())
        self.assertEqual(answers.pop("LoginService/Login")[0], UNIMPLEMENTED)
        self.assertIn("request", answers.pop("CertificateService/CollectCertificate")[1])
        self.assertGreater(len(answers), 100)
        self.assertEqual({name: it for name, it in answers.items() if it[0] not in (PERMISSION_DENIED, UNAUTHENTICATED)}, {})
        self.assertIn("invitation", holder.refused("conclave encrypt demo/first"))

    def test_no_name_and_no_rule_makes_a_principal_the_authority(self):
        for name in ("ordinary", "certificate-authority"):
            who = self.world.issued(name)
            for rule in (f"allow {name} user on demo", f"allow {name} all on *"):
                self.ops(f"access add '{rule}'")
                for it, (status, message) in call(who, self.world.nodes[0], *AUTHORITY_CALLS).items():
                    with self.subTest(rule=rule, call=it):
                        self.assertEqual(status, PERMISSION_DENIED)
                        self.assertIn("the key of an authority", message)

    def test_no_private_key_reaches_the_authority_or_an_invitation(self):
        world = self.world
        keys = [it.profile / "key.pem" for it in (world.ops, *world.custodians)] + [it.tls / "key.pem" for it in world.nodes]
        secrets = [load_pem_private_key(it.read_bytes(), None).private_numbers().private_value.to_bytes(32, "big") for it in keys]
        secrets += [re.search(rb"AGE-SECRET-KEY-\w+", (it.profile / "identity.txt").read_bytes())[0] for it in world.custodians]

        def layers(data):
            yield data
            for lines in re.findall(rb"[A-Za-z0-9+/\n]{60,}", data):
                text = lines.replace(b"\n", b"")
                yield from layers(base64.b64decode(text[: len(text) // 4 * 4]))

        def found(files):
            data = b"".join(it for file in files if file.is_file() for it in layers(file.read_bytes()))
            return [it for it in secrets if it in data or it.hex().encode() in data]

        self.assertEqual(len(found(keys)), len(keys))
        self.assertEqual(found([*self.ops.authority.rglob("*"), *(self.ops.home / "invitations").iterdir()]), [])
        self.assertEqual([it for it in self.ops.authority.rglob("*.*") if blocks(it.read_text(), "PRIVATE KEY")], [])


class Nodes(Case):
    def test_a_node_refuses_a_wrong_file_and_writes_nothing(self):
        world = self.world().plan()
        node = world.nodes[0]
        world.ops.run("conclave authority invite --node kms3 --expires 10m", **clock(1800))
        for invitation, reason in [
            (world.invitation("alice"), "is for alice, and not for a node"),
            (altered(world.invitation("kms1"), '"admins":["ops"]', '"admins":["eve"]'), "was changed or damaged"),
            (world.invitation("kms3"), "the invitation expired at"),
        ]:
            with self.subTest(reason):
                self.assertIn(reason, node.refused(node.enrolment(invitation)))
                self.assertEqual(list(node.home.iterdir()), [])
        node.run(node.enrolment())
        self.assertRegex(node.refused(node.enrolment(world.invitation("kms2"))), "is for kms2 .* is that of node 1")

    def test_the_invitation_of_kms2_gets_nothing_at_the_address_of_kms1(self):
        world = self.world().plan()
        first, second, _ = world.nodes
        first.run(first.enrolment(world.invitation("kms2")))
        swapped = {first.api: second.api, second.api: first.api}
        first.config.write_text(re.sub(r"[\d.]+:\d+", lambda it: swapped.get(it[0], it[0]), first.config.read_text()))
        first.start()
        self.assertIn("has the invitation of kms2", world.ops.refused("conclave authority admit"))
        self.assertEqual(world.ops("authority list")["certificates"], [])

    def test_a_node_of_another_plan_gets_nothing(self):
        world = self.world(1).plan()
        node, planner = world.nodes[0], world.person("planner")
        planner(f"cluster plan --node {node.place} --admin ops --custodian alice,bob --hsm software")
        node.run(node.enrolment(planner.home / "invitations/kms1.invitation"))
        node.start()
        self.assertRegex(world.ops.refused("conclave authority admit"), "kms1: .*none of our authorities has issued it")
        self.assertFalse((node.tls / "cert.pem").exists())

    def test_a_withdrawn_invitation_gets_nothing_and_the_new_one_works(self):
        world = self.world(1).plan()
        node = world.nodes[0]
        node.run(node.enrolment())
        node.start()
        world.ops("authority invite --node kms1")
        self.assertRegex(world.ops.refused("conclave authority admit"), "kms1: .*withdrawn")
        node.kill()
        world.start()

    def test_a_node_that_has_lost_its_data_cannot_use_its_invitation_again(self):
        world = self.world(1).plan().start()
        node = world.nodes[0]
        key = (node.tls / "key.pem").read_bytes()
        node.kill()
        shutil.rmtree(node.home / "data")
        node.tls.mkdir(parents=True)
        (node.tls / "key.pem").touch(0o600)
        (node.tls / "key.pem").write_bytes(key)
        node.run(node.enrolment())
        self.assertEqual((node.tls / "key.pem").read_bytes(), key)
        node.start()
        self.assertRegex(world.ops.refused("conclave authority admit"), "kms1: it was refused: .*used")
        self.assertFalse((node.tls / "cert.pem").exists())
        self.assertIn("id is never used twice", world.ops.refused("conclave authority invite --node kms1"))
        node.kill()
        shutil.copy(world.ops.authority / "nodes/kms1.pem", node.tls / "cert.pem")
        self.assertIn("has not admitted this data directory", node.refused("conclaved --config node.toml"))
