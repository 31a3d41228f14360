"""`conclave authority` manages the certificates of a running cluster (docs/operate/certificates.md)."""

import re
import shutil
from datetime import datetime

from harness import Failed, clock, slow
from world import DAY_S, SOFTHSM, Case, Node, blocks


def verify(who, cert, purpose):
    """What OpenSSL says of a certificate."""
    files = f"-CAfile {who.authority}/ca.pem -CRLfile {who.authority}/crl.pem"
    done = who.attempt(f"openssl verify -x509_strict -crl_check -purpose {purpose} {files} {cert}")
    return "OK" if done.returncode == 0 else done.stderr.decode()


def replace(world, people):
    world.ops("authority replace --yes")
    for who in people:
        who("renew")
    assert world.ops("authority replace --finish")["finished"]
    for who in people:
        who("renew")


class Authority(Case):
    def check_with_openssl(self, world):
        for node in world.nodes:
            self.assertEqual(blocks((node.tls / "cert.pem").read_text(), "CERTIFICATE"), [node.shown()])
            self.assertEqual(verify(world.ops, node.tls / "cert.pem", f"sslserver -verify_ip {node.host}"), "OK")
            self.assertEqual(verify(world.ops, node.tls / "cert.pem", "sslclient"), "OK")
        self.assertEqual(verify(world.ops, world.ops.profile / "cert.pem", "sslclient"), "OK")
        self.assertIn("purpose", verify(world.ops, world.ops.profile / "cert.pem", "sslserver"))

    def test_openssl_accepts_the_certificates_the_list_and_the_encrypted_key(self):
        world = self.world(1).plan().start()
        ops, app = world.ops, world.issued("app")
        self.assertEqual(verify(ops, app.home / "cert.pem", "sslclient"), "OK")
        ops("authority revoke app")
        self.assertIn("certificate revoked", verify(ops, app.home / "cert.pem", "sslclient"))
        self.check_with_openssl(world)
        opening = f"openssl pkey -pubout -in {ops.authority}/authority-1.key -passin"
        self.assertEqual(ops.run(f"{opening} file:../passphrase"), ops.run(f"openssl x509 -noout -pubkey -in {ops.authority}/ca.pem"))
        ops.refused(f"{opening} pass:wrong")

    def test_the_key_can_be_in_a_token(self):
        world = self.world(1)
        ops = world.ops
        ops.make_token("authority")
        world.plan(f"--hsm software --authority-module {SOFTHSM} --authority-token authority").start().hold_ceremony()
        self.check_with_openssl(world)
        old, stale = (ops.authority / "ca.pem").read_text(), world.issued("stale")
        ops("authority revoke stale")
        replace(world, [ops, *world.custodians])
        self.assertNotIn(old, (world.nodes[0].tls / "ca.pem").read_text() + (ops.profile / "ca.pem").read_text())
        self.check_with_openssl(world)
        ops.round_trip()
        self.assertIn("refused our certificate", stale.refused("conclave status"))
        self.assertEqual([it for it in ops.authority.rglob("*.*") if "PRIVATE KEY" in it.read_text()], [])
        (ops.home / "wrong").write_text("not the right PIN")
        self.assertIn("PIN", ops.refused("conclave authority admit --passphrase-file wrong"))

    def test_a_certificate_for_the_next_key_of_a_node_holds_up_no_revocation(self):
        world = self.world(1).plan().start()
        ops, node, thief = world.ops, world.nodes[0], world.issued("thief")
        ops(f"authority issue --node 1 --name {node.host} --key-out next.key --out next.pem")
        said = ops.attempt("conclave authority revoke thief").stderr.decode()
        self.assertTrue(thief.is_locked_out(node), said)
        ops("authority renew")

        shutil.copy(ops.home / "next.pem", node.tls / "cert.pem")
        node.config.write_text(node.config.read_text().replace(str(node.tls / "key.pem"), str(ops.home / "next.key")))
        ops("cluster reload")
        ops("authority renew")
        shown = ops.run(f"openssl x509 -noout -pubkey -in {node.tls}/cert.pem")
        self.assertEqual(shown, ops.run("openssl pkey -pubout -in next.key"))

    @slow
    def test_a_lost_key_is_named_and_each_copy_of_a_profile_can_renew(self):
        world = self.world(1).plan().start()
        ops, (lost,) = world.ops, world.enrolled("dave")
        key = re.search(r"revoke --fingerprint (\S+)", ops.attempt("conclave authority invite dave").stderr.decode())[1]
        (dave,) = world.enrolled("dave")
        copy = shutil.copytree(dave.profile, world.folder / "copy")
        ops("authority replace --yes")
        for who in (ops, dave):
            who("renew")
        self.assertIn(f"revoke --fingerprint {key}", ops.refused("conclave authority replace --finish"))
        ops(f"authority revoke --fingerprint {key}")
        lost.refused("conclave renew")
        shutil.copytree(copy, dave.profile, dirs_exist_ok=True)
        self.assertTrue(dave("renew")["renewed"])
        ops("authority replace --finish")
        dave("access whoami")

    def test_no_slip_takes_back_a_revocation_or_overwrites_the_key(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, node, thief = world.ops, world.nodes[0], world.issued("thief")
        self.assertIn("has had its ceremony", ops.refused("conclave custody ceremony --custodian x,y --yes"))
        ops("authority revoke thief")
        node.config.write_text(node.config.read_text().replace("managed = true", "managed = false"))
        self.assertIn("revoked certificates would work again", ops.refused("conclave cluster reload"))
        self.assertTrue(thief.is_locked_out(node))
        (ops.authority / "ledger.json").unlink()
        with self.assertRaisesRegex(Failed, "ledger.json is missing"):
            world.plan()

    def test_renewal_mends_a_cluster_whose_certificates_have_all_ended(self):
        world = self.world()
        offset = world.folder / "offset"
        offset.write_text("+0")
        variables = clock(1) | {"FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
        del variables["FAKETIME"]
        for machine in (world.ops, *world.custodians, *world.nodes):
            machine.variables |= variables
        ops = world.plan().start().hold_ceremony().ops
        ops("authority renew --days 1")
        (world.folder / "later").write_text(f"+{2 * DAY_S}")
        (world.folder / "later").replace(offset)
        first = ops.status().splitlines()[0]
        self.assertRegex(first, "^Act now: the certificates of nodes have ended .*`conclave authority renew`")
        self.assertEqual([it.name for it in world.nodes if it.api not in first], [])
        ops("authority renew")
        ops.all_gets_right()
        ops.round_trip()

    def test_short_certificates_stay_short_and_ended_ones_stay_ended(self):
        world = self.world(1)
        offset = world.folder / "offset"
        offset.write_text("+0")
        variables = clock(1) | {"FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
        del variables["FAKETIME"]
        for machine in (world.ops, *world.nodes):
            machine.variables |= variables
        ops = world.plan().start().ops
        for name, days in (("gone", 1), ("visitor", 10)):
            ops(f"authority issue --principal {name} --days {days} --key-out {name}.key --out {name}.pem")
        (world.folder / "later").write_text(f"+{2 * DAY_S}")
        (world.folder / "later").replace(offset)

        def ends():
            return {it["name"]: datetime.fromisoformat(it["ends_at"]) for it in ops("authority list")["certificates"]}

        first = ends()
        self.assertEqual(ops("authority replace --yes")["old_certificates"], ["ops", "visitor"])
        self.assertEqual([(it - first[name]).days for name, it in sorted(ends().items())], [0, 0, 2, 0])
        self.assertEqual(ends()["visitor"], first["visitor"])
        self.assertEqual({it["name"] for it in ops("authority renew --all")["renewed"]}, {"kms1", "ops", "visitor"})
        self.assertEqual([(it - first[name]).days for name, it in sorted(ends().items())], [0, 2, 2, 2])
        ops("authority renew gone")
        self.assertEqual((ends()["gone"] - first["gone"]).days, 731)


class Members(Case):
    @slow
    def test_revocations_reach_a_node_that_was_down_and_survive_an_old_copy(self):
        world = self.world().plan().start()
        ops, away = world.ops, world.nodes[2]
        thief, second = world.issued("thief"), world.issued("second")
        copy = shutil.copytree(ops.authority, world.folder / "copy")
        away.kill()
        self.assertRegex(ops.refused("conclave authority revoke thief"), "(?s)kms3: .*conclave authority admit")
        away.restart()
        self.assertEqual([thief.is_locked_out(it) for it in world.nodes], [True, True, False])
        ops("authority admit")
        self.assertTrue(thief.is_locked_out(away))

        for line in ("admit", "renew --all", "revoke second"):
            ops(f"authority {line} --authority {copy}")
            self.assertEqual([thief.is_locked_out(it) for it in world.nodes], [True] * 3, line)
        for it in copy.glob("principals/thief.pem"):
            shutil.copy(it, thief.home / "cert.pem")
        # Now the first directory is the old one.
        ops("authority admit")
        self.assertEqual([who.is_locked_out(it) for it in world.nodes for who in (thief, second)], [True] * 6)

    def test_a_node_that_was_down_hands_out_no_older_certificate(self):
        world = self.world().plan().start()
        ops, away = world.ops, world.nodes[2]
        ops("authority renew ops --days 1")
        away.kill()
        ops.refused("conclave authority renew ops")
        ends = ops("renew")["ends_at"]
        ops.refused("conclave authority admit")
        away.restart()
        self.assertEqual(ops("renew")["ends_at"], ends)

    @slow
    def test_an_old_copy_does_not_let_a_revoked_principal_use_their_invitation_again(self):
        world = self.world(1).plan().start()
        ops, invitation = world.ops, world.invite("thief")
        copy = shutil.copytree(ops.authority, world.folder / "copy")
        asking = world.ask(world.person("thief"), invitation)
        ops("authority admit")
        asking.ends()
        ops("authority revoke thief")
        ops(f"authority admit --authority {copy}")
        thief = world.person("thief")
        asking = thief.spawn(f"conclave enrol {invitation}").says("waiting for|error")
        ops(f"authority admit --authority {copy}")
        asking.ends(well=False)
        thief.refused("conclave access whoami")

    def test_a_later_node_joins_and_the_loss_of_the_majority_names_the_restore(self):
        world = self.world().plan().start().hold_ceremony()
        ops, new, thief = world.ops, Node(world, "kms4"), world.issued("thief")
        ops("authority revoke thief")
        ops(f"cluster replace kms3 --with kms4 --api {new.api} --peer {new.peer} --out kms4.join")
        ops("authority invite --join-file kms4.join")
        new.run(new.enrolment())
        new.start()
        ops("authority admit")
        ops.status_says(r"(?m)\A(?![\s\S]*^kms3 )[\s\S]*^kms4 +\d+ +(follower|leader) +sealed")
        world.nodes[2].kill()
        for who in (ops, *world.custodians):
            world.tell_endpoints(who, [*world.nodes[:2], new])
        self.assertIn(new.fingerprint, world.alice.refused("conclave custody unseal"))
        world.unseal(f"--trust-node {new.fingerprint}")
        self.assertEqual(world.alice.known_nodes(), ["kms1", "kms2", "kms4"])
        ops.round_trip(f"--endpoint {new.api}")
        self.assertTrue(thief.is_locked_out(new))
        ops("authority renew")

        world.nodes[0].kill()
        world.nodes[1].kill()
        ops.status_says("restore --survivor")
