"""No single person can lose a key (P11). The threat model's table "What one person or machine can do for good" names these tests."""

import os
import re
import shutil
import ssl
import time
from base64 import b64encode, urlsafe_b64encode
from contextlib import closing

import backups
import ttlv
from harness import Failed, documents, slow, split, until
from protected import AZURE, FOR_EVER, PERIOD_DAYS, Protected
from webhook import PROMISED_S
from world import DAY_S, METRICS_ABOVE_API, Case, Node

SECRET = b"sixteen byte key"
ENCODED = b64encode(SECRET).decode()
# What the administrator ends, by key and version.
DESTROYED = [("cli/destroyed", 1), ("cli/rotated", 1), ("vault/deleted", 1), ("vault/trimmed", 1), ("azure/k", 1)]
# Vault's delete and trim name no wait, so theirs is the default.
VAULT_WAIT_DAYS = 30
SHUT_OUT = "'deny backup backup on *'"


class Estate:
    """Keys of each API, with data under each of them."""

    def __init__(self, cluster: Protected) -> None:
        self.cluster, self.ops = cluster, cluster.ops
        for keyring in "cli", "vault", "aws", "azure":
            self.ops(f"access add 'allow ops user on {keyring}'")
        # By name: whether the data opens.
        self.data = {}
        self.add_own_keys()
        self.add_keys_of_doors()
        self.ids = {key["name"]: key["key_id"] for key in self.ops("key list")["keys"]}

    def add_own_keys(self) -> None:
        ops = self.ops
        for name in "destroyed", "rotated", "deactivated", "compromised", "policy", "wrapping":
            ops(f"key create cli/{name}" + " --protection hsm" * (name == "destroyed"))
            ciphertext = ops.data(f"conclave encrypt cli/{name}", SECRET)
            self.data[f"cli/{name}"] = lambda ciphertext=ciphertext: ops.data("conclave decrypt", ciphertext) == SECRET
        ops("key rotate cli/rotated")
        self.data_key = ops("datakey generate cli/wrapping --register --plaintext-out data.key")["data_key_id"]
        self.data["data key"] = lambda: ops.data(f"conclave datakey decrypt {self.data_key}") == (ops.home / "data.key").read_bytes()
        ops.data("conclave encrypt cli/wrapping --context customer=17", SECRET)
        self.record = self.records_of_customer()[-1]
        self.data["personal data"] = lambda: self.records_of_customer() == [self.record]

    def add_keys_of_doors(self) -> None:
        cluster, ops = self.cluster, self.ops
        ops(f"access credential create ops --for vault {FOR_EVER} --out vault.token")
        for name in "deleted", "trimmed":
            cluster.vault(f"keys/{name}")
            message = cluster.vault(f"encrypt/{name}", plaintext=ENCODED)["ciphertext"]
            self.data[f"vault/{name}"] = lambda name=name, message=message: (
                cluster.vault(f"decrypt/{name}", ciphertext=message)["plaintext"] == ENCODED
            )
        cluster.vault("keys/trimmed/rotate")

        ops(f"access credential create ops --for aws {FOR_EVER} --aws --out aws.credentials")
        self.aws_key = cluster.aws("CreateKey")["KeyMetadata"]["KeyId"]
        blob = cluster.aws("Encrypt", KeyId=self.aws_key, Plaintext=ENCODED)["CiphertextBlob"]
        self.data["aws"] = lambda: cluster.aws("Decrypt", CiphertextBlob=blob)["Plaintext"] == ENCODED

        ops("key create azure/k --algorithm rsa-oaep-2048 --timeout 60s")
        ops(f"access add 'allow {AZURE} read,encrypt,decrypt on azure'")
        value = urlsafe_b64encode(SECRET).decode().rstrip("=")
        wrapped = cluster.azure("k/wrapkey", value)
        self.data["azure/k"] = lambda: cluster.azure("k/unwrapkey", wrapped) == value

        ops("key create db/kmip")
        ops("access add 'allow db.mysql user,change-data-key,delete-data-key on db'")
        self.database = cluster.issued("db.mysql")
        with self.kmip() as kmip:
            self.object = kmip.register(SECRET, ttlv.name("disk"), ttlv.ACTIVE)
        self.data["kmip"] = self.has_object

    def kmip(self) -> closing[ttlv.Client]:
        context = ssl.create_default_context(cafile=self.cluster.ca)
        context.load_cert_chain(self.database.home / "cert.pem", self.database.home / "key.pem")
        return closing(ttlv.Client(self.cluster.kmip_address, context, (2, 0)))

    def has_object(self) -> bool:
        with self.kmip() as kmip:
            return kmip.locate(ttlv.name("disk")) == [self.object] and (kmip.material(self.object), kmip.state(self.object)) == (
                SECRET,
                "ACTIVE",
            )

    def records_of_customer(self) -> list[int]:
        entries = documents(self.ops.data("conclave audit list --start 0 --limit 100000 --output json"))
        return [entry["sequence"] for entry in entries if "customer" in (entry["record"].get("context") or ())]

    def opened(self) -> set[str]:
        def opens(check) -> bool:
            try:
                return check()
            except (Failed, ttlv.Refused):
                return False

        return {name for name, check in self.data.items() if opens(check)}

    def end_all(self) -> None:
        """Azure's API has no call that ends a key. For KMIP, the holder of the authority poses as the database."""
        cluster, ops = self.cluster, self.ops
        ops(f"access add {SHUT_OUT}")
        for line in (
            "destroy cli/destroyed --after 1d --force",
            "release-name cli/destroyed",
            "destroy cli/rotated --version 1 --after 1d --force",
            "destroy azure/k --after 1d --force",
            "deactivate cli/deactivated --yes",
            "compromise cli/compromised",
            "set-rewrap cli/policy --deactivate-old-versions",
            "rotate cli/policy",
        ):
            ops(f"key {line}")
        until(lambda: ops("key get cli/policy")["versions"][0]["state"] == "DEACTIVATED", "the policy to deactivate")
        ops(f"datakey delete {self.data_key} --yes")
        ops(f"audit forget {self.record}")
        cluster.vault("keys/deleted/config", deletion_allowed=True)
        cluster.vault("keys/deleted", "DELETE")
        cluster.vault("keys/trimmed/config", min_decryption_version=2, min_encryption_version=2)
        cluster.vault("keys/trimmed/trim", min_available_version=2)
        cluster.aws("ScheduleKeyDeletion", KeyId=self.aws_key, PendingWindowInDays=7)
        with self.kmip() as kmip:
            kmip.revoke(self.object)
            kmip("DESTROY", self.object)


@slow
class Administrator(Case):
    def test_the_administrator_ends_all_and_only_the_custodians_or_the_period_decide(self):
        self.cluster = cluster = Protected(self.world())
        self.ops, self.estate = cluster.ops, Estate(cluster)
        everything = set(self.estate.data)
        self.assertEqual(self.estate.opened(), everything)
        cluster.start_jobs()
        cluster.wait_for_backup()
        self.ops(f"backup identity {cluster.repository} --out backup.identity")
        material = self.material()
        self.ops.all_gets_right()
        webhook, began_s = cluster.start_notices(), time.monotonic()

        self.end_all()
        webhook.gets("ops has asked for the destruction of")
        self.assertLess(time.monotonic() - began_s, PROMISED_S)
        self.try_to_get_past_the_custodians()
        cluster.pass_days(PERIOD_DAYS - 1)
        alice, bob = cluster.world.alice, cluster.world.bob
        request = alice(f"key recover --since {PERIOD_DAYS}d --yes")
        self.assertEqual((request["decided"], self.estate.opened()), (False, {"cli/wrapping", "personal data"}))
        bob.attempt(f"conclave custody attend --approve {request['fingerprint']}")
        self.assertEqual(self.estate.opened(), everything)
        self.assertEqual(self.ops("custody protect")["ending_count"], 0)
        self.ops(f"access remove {SHUT_OUT}")
        cluster.pass_days(2)
        self.assertEqual(self.estate.opened(), everything, "a recovered key has no date any more")
        self.assertEqual(cluster.vault("keys/trimmed", "GET")["min_available_version"], 1)

        self.end_all()
        cluster.pass_days(VAULT_WAIT_DAYS + 1)
        until(lambda: self.ops("custody protect")["ending_count"] == 0, "all to be final")
        self.assertIn("KEY_STATE", alice.refused("conclave key recover --all --yes --output json"))
        self.assertEqual(self.estate.opened(), {"cli/wrapping"})
        self.assert_erased(material)

    def end_all(self):
        self.estate.end_all()
        self.assertEqual(self.estate.opened(), {"cli/wrapping", "personal data"}, "each use stops at once")
        self.assert_everybody_is_told()

    def assert_everybody_is_told(self):
        for who in self.ops, self.cluster.world.alice:
            status = who.attempt("conclave status --check")
            said = (status.stdout + status.stderr).decode()
            self.assertNotEqual(status.returncode, 0)
            named = re.findall(r"ops has asked for the destruction of .* \(audit record (\d+)\), which is final at \d{4}-", said)
            # A sum appears only if some endings have no line of their own.
            if len(set(named)) != 6:
                self.assertRegex(said, r"ops has asked for 6 destruction\(s\) in all, and the first is final at \d{4}-")
            self.assertRegex(said, r"db\.mysql has asked for the deletion of data key \w+ of key db/kmip")

    def try_to_get_past_the_custodians(self):
        ops, impostor = self.ops, self.cluster.issued("alice")
        self.assertFalse(ops("custody protect --period 0 --yes")["decided"])
        self.assertFalse(impostor("custody protect --period 0 --yes")["decided"])
        (ops.home / "known").write_bytes(os.urandom(32))
        line = "conclave key import cli/wrapping --as-version --material known --format raw --timeout 60s --output json"
        self.assertIn("CUSTODIANS_NEEDED", ops.refused(line))
        for who in self.cluster.world.custodians:
            ops(f"access add 'deny {who.name} all on *'")
        ops("custody lost bob")

    def material(self) -> dict[str, bytes]:
        """The wrapped bytes of all that the administrator will destroy or delete, from the newest backup."""
        estate, pieces = self.estate, self.pieces(self.cluster.backups()[-1])
        found = {name: backups.wrapped(pieces, estate.ids[name])[version - 1] for name, version in DESTROYED}
        found["aws"] = backups.wrapped(pieces, estate.aws_key.replace("-", ""))[0]
        tables = [piece for piece in pieces if backups.is_of("data-keys", piece)]
        rows = [dict(backups.fields(row)) for piece in tables for number, row in backups.fields(piece) if number == 2]
        # The ids of the key and the version come first.
        found |= {f"data key {row[1].hex()}": row[2][40:100] for row in rows}
        self.assertEqual([len(wrapped) >= 32 for wrapped in found.values()], [True] * 8)
        self.assertEqual(self.left_on_disks(found), set(found))
        return found

    def pieces(self, file) -> list[bytes]:
        return backups.pieces(file.read_bytes(), self.ops.home / "backup.identity")

    def left_in(self, material: dict[str, bytes], read) -> set[str]:
        """A file may go while it is read."""
        while True:
            try:
                contents = list(read())
            except FileNotFoundError:
                continue
            return {name for name, wrapped in material.items() if any(wrapped in content for content in contents)}

    def left_on_disks(self, material: dict[str, bytes]) -> set[str]:
        folders = [node.home / "data" for node in self.cluster.world.nodes]
        return self.left_in(material, lambda: (file.read_bytes() for folder in folders for file in folder.rglob("*") if file.is_file()))

    def left_in_backups(self, material: dict[str, bytes]) -> set[str]:
        return self.left_in(material, lambda: (piece for file in self.cluster.backups() for piece in self.pieces(file)))

    def assert_erased(self, material: dict[str, bytes]):
        cluster = self.cluster
        self.assertEqual(self.left_in_backups(material), set(material), "the jobs are shut out")
        self.ops(f"access remove {SHUT_OUT}")
        cluster.pass_days(3)
        until(lambda: not self.left_on_disks(material), lambda: f"the erasure of {self.left_on_disks(material)}", pause_s=1)
        cluster.start_jobs()
        data_keys = {name for name in material if name.startswith("data key")}
        until(lambda: self.left_in_backups(material) <= data_keys, lambda: f"the erasure: {[job.said for job in cluster.jobs]}", pause_s=1)
        # A deleted data key leaves the repository with its backups. The days that leapt have made no 48 newer ones.
        cluster.stop_jobs()
        cluster.pass_days(3)
        self.ops(f"backup take --to {cluster.repository} --encrypt --keep 1")
        self.assertEqual(self.left_in_backups(material), set())


class Small(Case):
    """A cluster of one node, where demo/first has a ciphertext."""

    size = 1

    def setUp(self):
        self.cluster = Protected(self.world(self.size), hsm="software")
        self.ops, self.alice, self.bob = self.cluster.ops, self.cluster.world.alice, self.cluster.world.bob
        self.ops("key create demo/doomed")
        self.ciphertext = self.ops.data("conclave encrypt demo/doomed", SECRET)

    def destroy(self):
        self.ops("key destroy demo/doomed --after 1d --force")

    def assert_custodians_recover(self):
        for who in self.alice, self.bob:
            who("key recover demo/doomed --yes")
        self.assertEqual(self.ops.data("conclave decrypt", self.ciphertext), SECRET)


class People(Small):
    def test_one_custodian_neither_shortens_the_period_nor_recovers(self):
        self.assertIn("PERMISSION_DENIED", self.alice.refused("conclave key destroy demo/doomed --force --output json"))
        for _ in range(2):
            self.assertEqual(self.alice("custody protect --period 0 --yes")["approvals_missing"], 1)
        self.assertIn("alice asks the custodians to set the protection period of the cluster to 0", self.ops.status())
        self.destroy()
        (node,) = self.cluster.world.nodes
        metrics = self.ops.run(f"curl --silent --noproxy '*' http://{node.host}:{split(node.api)[1] + METRICS_ABOVE_API}/metrics")
        self.assertRegex(metrics, r'conclave_endings{.*kind="destruction",principal="ops"} 1')
        for _ in range(2):
            self.assertEqual(self.alice("key recover demo/doomed --yes")["approvals_missing"], 1)
        self.cluster.pass_days(2)
        self.assertEqual(self.ops("key get demo/doomed")["state"], "DESTROY_SCHEDULED")
        self.assert_custodians_recover()

    @slow
    def test_an_application_ends_only_what_its_rules_allow_and_nothing_at_once(self):
        app = self.cluster.issued("app")
        self.ops("access add 'allow app user on demo'")
        data_key = app("datakey generate demo/doomed --register --plaintext-out data.key")["data_key_id"]
        delete = f"datakey delete {data_key} --yes"
        for line in "key destroy demo/doomed --force", "key deactivate demo/doomed --yes", delete, "key recover --all":
            self.assertIn("PERMISSION_DENIED", app.refused(f"conclave {line} --output json"))
        self.ops("access add 'allow app delete-data-key on demo'")
        app(delete)
        self.assertIn(f"app has asked for the deletion of data key {data_key}", self.ops.status())
        for who in self.alice, self.bob:
            who("key recover --by app --yes")
        self.assertEqual(app.data(f"conclave datakey decrypt {data_key}"), (app.home / "data.key").read_bytes())

    @slow
    def test_the_owner_of_lent_material_takes_it_back_at_once(self):
        ops, lend = self.ops, "key import demo/lent --lent --material material --format raw --timeout 60s"
        (ops.home / "material").write_bytes(os.urandom(32))
        ops(lend)
        ciphertext = ops.data("conclave encrypt demo/lent", SECRET)
        ops("key remove-material demo/lent")
        self.assertNotEqual(ops.attempt("conclave decrypt", ciphertext).returncode, 0)
        self.assertNotIn("demo/lent", ops.status())
        self.assertIn("RemoveKeyMaterial", ops.run("conclave audit list --start 0 --limit 1000"))
        self.assertIn("KEY_STATE", self.alice.refused("conclave key recover demo/lent --yes --output json"))
        ops(lend)
        self.assertEqual(ops.data("conclave decrypt", ciphertext), SECRET)

    @slow
    def test_the_backup_job_ends_no_key_and_a_deleted_repository_is_told(self):
        cluster, (job,) = self.cluster, self.cluster.job_lines
        for line in "key destroy demo/doomed --force", "key deactivate demo/doomed --yes", "custody protect --period 0":
            self.assertIn("PERMISSION_DENIED", job.refused(f"conclave {line} --output json"))
        cluster.start_jobs()
        cluster.wait_for_backup()
        self.ops.all_gets_right()
        cluster.stop_jobs()
        shutil.rmtree(cluster.repository)
        cluster.start_jobs()
        until(lambda: str(cluster.repository) in str(self.ops.findings()), self.ops.status, pause_s=1)
        self.assertEqual(self.ops.data("conclave decrypt", self.ciphertext), SECRET)

    @slow
    def test_the_holder_of_the_authority_locks_the_custodians_out(self):
        cluster, world = self.cluster, self.cluster.world
        self.destroy()
        cluster.start_jobs()
        cluster.wait_for_backup()
        cluster.stop_jobs()
        for who in self.cluster.world.custodians:
            self.ops(f"authority revoke {who.name}")
        for line in "key recover demo/doomed --yes", "authority recover --yes":
            self.assertIn("CertificateRevoked", self.alice.refused(f"conclave {line}"))
        self.assertIn("ops has asked for the destruction of key demo/doomed", self.ops.status())
        self.cluster.pass_days(PERIOD_DAYS - 1)
        self.assertEqual(self.ops("key get demo/doomed")["state"], "DESTROY_SCHEDULED")

        world.nodes[0].kill()
        world.nodes = [node := Node(world, "kms9")]
        node.variables |= cluster.clock
        line = f"conclave backup restore --from {cluster.repository} --backup-to none --yes --node {node.place}"
        restoring = self.alice.spawn(line).says("Hand each invitation")
        invitations = self.alice.home / "invitations"
        node.run(node.enrolment(invitations / "kms9.invitation"))
        node.start()
        for who in self.ops, self.bob:
            who(f"enrol {invitations}/{who.name}.invitation")
        self.bob(f"custody attend --trust-node {node.fingerprint}")
        restoring.ends()
        self.assert_custodians_recover()


@slow
class Clocks(Small):
    def test_voters_of_the_administrator_with_false_clocks(self):
        world, ops = self.cluster.world, self.ops
        self.destroy()
        (offset := world.folder / "own-offset").write_text("+0")
        voters = [Node(world, f"own{number}") for number in (1, 2)]
        for node in voters:
            node.variables |= self.cluster.clock | {"FAKETIME_TIMESTAMP_FILE": str(offset)}
            ops(f"cluster add --tiebreaker --force --name {node.name} --api {node.api} --peer {node.peer} --out {node.name}.join")
            ops(f"authority invite --join-file {node.name}.join")
            node.run(node.enrolment())
            node.start()
            ops("authority admit")
        until(lambda: [member["voter"] for member in ops("cluster members")["members"]] == [True] * 3, "the new nodes to vote")
        offset.write_text(f"+{(PERIOD_DAYS + 1) * DAY_S}")
        ops.status_says("behind the clocks of most nodes")
        # The leader looks for due work each second. Only time can show that it does not end the key.
        time.sleep(10)
        self.assertEqual(ops("key get demo/doomed")["state"], "DESTROY_SCHEDULED")
        offset.write_text("+0")
        until(lambda: "behind the clocks of most nodes" not in ops.status(), "the clocks to agree")
        self.assert_custodians_recover()


@slow
class Root(Small):
    size = 3

    def test_root_on_one_node_sets_its_clock_and_wipes_its_disk(self):
        world, ops = self.cluster.world, self.ops
        node = world.nodes[0]
        self.destroy()
        node.kill()
        node.variables |= {"FAKETIME": f"+{(PERIOD_DAYS + 1) * DAY_S}"}
        node.start()
        ops.status_says(r"clock")
        until(lambda: ops.attempt(f"conclave cluster transfer-leader {node.name}").returncode == 0, "the node to lead", pause_s=1)
        ops("key create demo/stamped")
        self.assertEqual(ops("key get demo/doomed")["state"], "DESTROY_SCHEDULED")
        node.kill()
        shutil.rmtree(node.home / "data")
        ops.status_says(f"{node.name} sent no status")
        self.assert_custodians_recover()
