"""The audit log has certificates, changes of trust and failed logins (docs/security/audit-log.md)."""

import json
import signal
from hashlib import sha256

from harness import listens, until
from world import Case, blocks

CURL = "curl --disable --silent --noproxy '*' --output /dev/null"


def records(who, operation):
    found = (json.loads(it)["record"] for it in who.run("conclave audit export").splitlines())
    return [it for it in found if it["operation"] == operation]


def certificates(who, operation):
    return [it["certificate"] for it in records(who, operation)]


def names(who, operation):
    return sorted(it["name"] for it in certificates(who, operation))


def digest(file):
    return sha256(blocks(file.read_text(), "CERTIFICATE")[0]).hexdigest()


def changes(who, node_id, side, kind):
    """The hashes of what a node has added or removed, in the order of the log."""
    found = [it["trust"] for it in records(who, "TrustChanged") if it["node_id"] == node_id]
    return [item["sha256"] for it in found for item in it[side] if item["kind"] == kind]


def other_authority(who):
    who.run(f"openssl req -x509 -key {who.openssl_key('other.key')} -subj /CN=other -out other.pem")
    return who.home / "other.pem"


class Audit(Case):
    def test_each_certificate_has_its_records_once(self):
        world = self.world().plan().start().hold_ceremony()
        ops, planned = world.ops, ["1", "2", "3", "alice", "bob", "ops"]
        until(lambda: names(ops, "CertificateIssued") == planned, "the certificates from before the ceremony")

        # A copy of the authority signs behind the ledger's back.
        ops.run(f"cp -r {ops.authority} copy")
        ops("authority issue --authority copy --principal ops --key-out hidden.key --out hidden.pem")
        hidden = world.person("hidden")
        hidden.variables |= world.settings(ops.authority / "ca.pem", ops.home / "hidden.pem", ops.home / "hidden.key")
        hidden("key get demo/first")
        app = world.issued("app")
        ops("authority admit")
        until(lambda: names(ops, "CertificateSeen"), "the record of the hidden certificate")
        (seen,) = certificates(ops, "CertificateSeen")
        self.assertEqual((seen["name"], seen["sha256"]), ("ops", digest(ops.home / "hidden.pem")))

        ops("authority revoke app")
        ops("authority renew kms1")
        ops("authority admit")
        until(lambda: names(ops, "CertificateIssued") == sorted([*planned, "1", "app"]), "the new certificates")
        (revoked,) = certificates(ops, "CertificateRevoked")
        self.assertIn(revoked, certificates(ops, "CertificateIssued"))
        self.assertEqual((revoked["kind"], revoked["name"], revoked["sha256"]), ("principal", "app", digest(app.home / "cert.pem")))
        self.assertEqual(app.run("openssl x509 -noout -serial -in cert.pem").lower().strip(), f"serial={revoked['serial']}")
        self.assertRegex(ops.run("conclave audit list"), r"CertificateRevoked  allowed  principal app, key \S+ serial .* until 2")
        # Each visit signs the list again, but only the revocation has changed it.
        self.assertEqual(len(changes(ops, 1, "added", "revocation-list")), 2)

        old = digest(ops.authority / "ca.pem")
        ops("authority replace --yes")
        ops("renew")
        ops("authority replace --finish --force")
        ops("renew")
        for node_id in (1, 2, 3):
            until(lambda node_id=node_id: changes(ops, node_id, "removed", "authority") == [old], "the end of the old authority")
            self.assertEqual(changes(ops, node_id, "added", "authority"), [old, digest(ops.authority / "ca.pem")])

    def test_what_happens_without_a_quorum_is_recorded_later(self):
        world = self.world().plan().start()
        ops, (node, *others) = world.ops, world.nodes
        until(lambda: changes(ops, 1, "added", "authority"), "the first record of the node's trust")
        for it in others:
            it.kill()
        world.issued("late")
        ops.refused("conclave authority admit")
        other, ca, web = other_authority(ops), node.tls / "ca.pem", node.new_address()
        planned, own = node.config.read_text(), ca.read_text()
        entry = f'[[web.certificates]]\nprincipal = "guest"\ncommon_name = "guest"\nca = "{other}"\n'
        node.config.write_text(f'{planned}[web]\nlisten = "{web}"\n{entry}')
        node.process.child.send_signal(signal.SIGHUP)
        node.process.says("the audit record of the reload waits")
        # A changed file needs no reload. This trust ends before there is a quorum.
        for text in (own + other.read_text(), own):
            before = node.process.said.count("certificates were reloaded")
            ca.write_text(text)
            until(lambda before=before: node.process.said.count("certificates were reloaded") > before, "the new file")
        for it in others:
            it.restart()
        ops.status_says("leader")
        until(lambda: "late" in names(ops, "CertificateIssued"), "the record of the certificate")
        self.assertEqual([it["reload"]["changed"] for it in records(ops, "ReloadConfiguration")], [["web"]])
        self.assertEqual(changes(ops, 1, "added", "web-certificate"), [digest(other)])
        self.assertEqual(changes(ops, 1, "removed", "authority"), [digest(other)])

        node.kill()
        node.config.write_text(planned)
        node.restart()
        ops.status_says("leader")
        until(lambda: changes(ops, 1, "removed", "web-certificate") == [digest(other)], "the record of the start")
        starts = [it["node_id"] for it in records(ops, "TrustChanged") if it["trust"]["at_start"]]
        self.assertEqual((starts.count(1), max(starts.count(2), starts.count(3))), (2, 1), "a start with the same trust has no record")

    def test_failed_logins_are_summed_up(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, node, other = world.ops, world.nodes[0], other_authority(world.ops)
        web, kmip = node.new_address(), node.new_address()
        entry = f'[[web.certificates]]\nprincipal = "guest"\ncommon_name = "guest"\nca = "{ops.authority}/ca.pem"\n'
        ports = f'[kmip]\nlisten = "{kmip}"\n[web]\nlisten = "{web}"\ndoors = ["aws", "azure", "vault"]\n{entry}'
        node.config.write_text(node.config.read_text() + ports)
        ops("cluster reload")
        self.assertTrue(listens(web))
        curl, foreign = f"{CURL} --cacert {ops.authority}/ca.pem", f"--cert {other} --key other.key"
        grpc = f"--http2 --header content-type:application/grpc --data '' https://{web}/conclave.v1.CryptoService/Encrypt"
        aws = "--aws-sigv4 aws:amz:eu-central-1:kms -H X-Amz-Target:TrentService.ListKeys -H Content-Type:application/x-amz-json-1.1"
        attempts = {
            "peer-certificate": f"{foreign} https://{node.peer}",
            "api-certificate": f"{foreign} https://{node.api}",
            "kmip-certificate": f"{foreign} https://{kmip}",
            "web-certificate": f"{foreign} --data {{}} 'https://{web}/demo/first/metadata?api-version=0.1-preview'",
            "api-key": f"--oauth2-bearer guess {grpc}",
            "aws-signature": f"{aws} --user AKIAIOSFODNN7EXAMPLE:guess --data {{}} https://{web}/",
            "vault-token": f"--header x-vault-token:guess https://{web}/v1/demo/keys/first",
            "vault-login": f"""--data '{{"jwt":"guess"}}' https://{web}/v1/auth/jwt/login""",
        }
        # The door refuses a foreign access key, and the node one that looks like ours.
        again = [it.replace("AKIA", "cvc1.") for it in attempts.values()]
        # The last two show no proof, like a health check.
        for it in [*attempts.values(), *again, f"https://{node.api}", grpc]:
            ops.attempt(f"{curl} {it}")
        # A node that stops does not wait for the end of the period.
        node.process.stop()
        node.restart()
        ops.status_says("leader")
        (summary,) = records(ops, "LoginsFailed")
        self.assertEqual(summary["failed_logins"]["counts"], dict.fromkeys(attempts, 2))
        self.assertEqual(summary["context"], {"127.0.0.1": "16"})
        self.assertNotIn("guess", ops.run("conclave audit export") + node.process.said)
        events = [json.loads(it) for it in ops.run("conclave audit export --format ocsf").splitlines()]
        (event,) = [it for it in events if it["api"]["operation"] == "LoginsFailed"]
        self.assertEqual((event["status"], event["count"]), ("Failure", 16))
        ops(f"audit forget {event['metadata']['sequence']}")
        self.assertIsNone(records(ops, "LoginsFailed")[0]["context"])
