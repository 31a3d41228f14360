"""Every option, argument, variable and setting that names a file. A test fails if `--help` shows one that is missing here."""

import base64
import json
import shlex
from dataclasses import dataclass

from producers import ec_key, openssl, private, public, rsa_key, stranger, unwrap
from uses import (
    MAC,
    SECRET,
    WHOAMI,
    Clean,
    Use,
    approve,
    at_stage,
    check,
    credential,
    edit,
    enrol,
    enrol_node,
    file,
    fixed,
    import_certificate,
    import_wrapped,
    in_profile,
    invitation,
    invite_later_node,
    locked,
    login,
    migrate,
    needs,
    oaep_ciphertext,
    old_list,
    pin_file,
    reencrypt,
    register,
    report,
    revoke_certificate,
    runs,
    sets,
    ssh_key,
    target,
    then,
    undone,
    without,
    wrap,
    wrapped_key,
)
from world import ISSUER, NEW_NODE, NODE_FILES, UNLOCK, Refused, World


@dataclass(frozen=True)
class Place:
    name: str
    kind: str
    clean: Clean
    # Gives the path to the program. The result must be the same for all forms of the file.
    use: Use
    # The few forms for a place that needs a new import job, and so a new RSA key, each time.
    only: tuple[str, ...] = ()


def in_node_toml(key: str, kind: str, clean: Clean | None = None) -> Place:
    return Place(f"node.toml {key}", kind, clean or file(NODE_FILES[key]), lambda world, path: check(world, {key: path}))


def recovery(command: str, options: str) -> list[Place]:
    line = f"conclaved {command} {{node}} {{verifier}} {options}"
    plain, name = f"{line} --file plain.backup", f"conclaved {command}"
    return [
        Place(f"{name} --file", "backup or pack", file("plain.backup"), runs(f"{line} --file {{}}", report)),
        Place(f"{name} --identity", "age identity", BACKUP_IDENTITY, runs(f"{line} --file encrypted.backup --identity {{}}", report)),
        Place(f"{name} --checkpoint", "proof", file("checkpoint"), runs(f"{plain} --checkpoint {{}}", report)),
        Place(f"{name} --records", "records", file("records"), runs(f"{plain} --checkpoint checkpoint --records {{}}", report)),
    ]


def custodian(command: str, stage: str = "", unsteady: tuple[str, ...] = ()) -> list[Place]:
    name, line = f"conclave custody {command.split()[0]}", f"conclave custody {command} --profile alice"
    result = without("proved_at", "counted", *unsteady)
    share, identity = (
        runs(f"{line} --share {{}} --identity {ALICE}.identity", result),
        runs(f"{line} --share {ALICE}.share --identity {{}}", result),
    )
    return [
        Place(f"{name} --share", "share", file(f"{ALICE}.share"), at_stage(stage, share) if stage else share),
        Place(f"{name} --identity", "age identity", file(f"{ALICE}.identity"), at_stage(stage, identity) if stage else identity),
    ]


def until_refused(use: Use, refusal: str) -> Use:
    """For a command that would change the shared cluster. The node gives this refusal only after the file has been read."""

    def refused(world: World, path: str) -> object:
        try:
            return use(world, path)
        except Refused as error:
            if refusal in str(error):
                return refusal
            raise

    return refused


def vote(command: str, refusal: str) -> list[Place]:
    words = command.split()[: 2 if command.startswith("hsm ") else 1]
    name, line = f"conclave region {' '.join(words)}", f"conclave region {command} --profile alice"
    share, identity = runs(f"{line} --share {{}} --identity {ALICE}.identity"), runs(f"{line} --share {ALICE}.share --identity {{}}")
    # A rekey that an earlier test has left would refuse the vote first.
    share, identity = (needs(World.abandon_handover, it) for it in (share, identity))
    return [
        Place(f"{name} --share", "share", file(f"{ALICE}.share"), until_refused(share, refusal)),
        Place(f"{name} --identity", "age identity", file(f"{ALICE}.identity"), until_refused(identity, refusal)),
    ]


def follow_itself(world: World, path: str) -> object:
    own = world.verifier.split("/")[2].split("+")[0]
    return runs(f"conclave region follow {own} --web {world.cli.address('WEB')} --home-ca {{}}")(world, path)


ALICE = "cluster/alice"
LOCKED_KEY = "--cert own.pem --cert-key locked.key"
AUTHORITY, CERTIFICATE, KEY, BACKUP_IDENTITY = file("cluster/ca.pem"), file("own.pem"), file("own.key"), file("backup.identity")
EVIDENCE = "conclave evidence --from 2020-01-01 --to 2099-01-01 --out {new}"
RULES = '# Our rules\nallow ann user on edited\ndeny ann decrypt on edited when context.city = "Zürich"\n'.encode()
MANIFEST = '# Our keys\nrules = ["allow ann user on filed"]\n\n[keys."filed/a"]\nlabels = { city = "Zürich" }\n'.encode()
FRAMEWORK = 'title = "Für uns"\n[[controls]]\nid = "1"\nasks = "Keys change"\nby.query = "rotations"\n'.encode()
VAULT_KEY = json.dumps({"data": {"type": "hmac", "keys": {"1": base64.b64encode(SECRET).decode()}}}, indent=2).encode() + b"\n"
BACKUP = without("verified")
# The live cluster has more records at each call.
DRILL = without("verified", "later_records", "unsaved_records", "restore_seconds", "report", "changes_lost", "changes_to_repeat")


def rsa_public(_: World) -> bytes:
    return public(rsa_key())


PLACES = [
    Place("conclave --ca", "authorities", AUTHORITY, runs(f"{WHOAMI} --ca {{}}")),
    Place("conclave --cert", "certificate", CERTIFICATE, runs(f"{WHOAMI} --cert {{}} --cert-key own.key")),
    Place("conclave --cert-key", "private key", KEY, runs(f"{WHOAMI} --cert own.pem --cert-key {{}}")),
    Place(
        "conclave --passphrase-file", "PIN or passphrase", file("passphrase"), locked(runs(f"{WHOAMI} {LOCKED_KEY} --passphrase-file {{}}"))
    ),
    Place("CONCLAVE_CA", "authorities", AUTHORITY, sets("CONCLAVE_CA", WHOAMI)),
    Place("CONCLAVE_CERT", "certificate", file("cluster/admin.pem"), sets("CONCLAVE_CERT", WHOAMI)),
    Place("CONCLAVE_CERT_KEY", "private key", file("cluster/admin.key"), sets("CONCLAVE_CERT_KEY", WHOAMI)),
    Place(
        "CONCLAVE_PASSPHRASE_FILE",
        "PIN or passphrase",
        file("passphrase"),
        locked(sets("CONCLAVE_PASSPHRASE_FILE", f"{WHOAMI} {LOCKED_KEY}")),
    ),
    Place("CONCLAVE_CONFIG", "settings", World.profiles, sets("CONCLAVE_CONFIG", f"{WHOAMI} --profile p")),
    Place("CONCLAVE_SSH_KEY", "SSH key", ssh_key, approve(lambda line: sets("CONCLAVE_SSH_KEY", line))),
    Place("profile ca", "authorities", AUTHORITY, in_profile("ca")),
    Place("profile cert", "certificate", CERTIFICATE, in_profile("cert", cert_key="own.key")),
    Place("profile cert_key", "private key", KEY, in_profile("cert_key", cert="own.pem")),
    *custodian("confirm"),
    *custodian("unseal"),
    *custodian("rehearse"),
    *custodian("require-signatures"),
    *custodian("attend --yes --wait 10s", unsteady=("share",)),
    Place(
        "conclave custody join --identity",
        "age identity",
        lambda world: world.handover("join"),
        at_stage("join", runs("conclave custody join --profile alice --identity {}")),
    ),
    *custodian("approve {digest}", "approve"),
    *vote(f"approve eu {'0' * 32}", "there is no region eu"),
    *vote(f"approve-pair {'0' * 32}", "knows of no proposal"),
    *vote("merge", "knows of no proposal"),
    *vote("give-up --yes", "waits for no other site"),
    *vote(f"hsm give {'0' * 32}", "no linked site has the fingerprint"),
    *vote(f"hsm take {'0' * 32}", "has given its HSM KEK to this cluster"),
    *vote("hsm load", "cannot share keys of protection HSM yet"),
    *vote("take-over", "follows no home"),
    *vote(f"hand-back {'0' * 32}", "follows no home"),
    *vote(f"leave {'0' * 32} --erase", "follows no home"),
    *vote(f"follow {'0' * 32} --web kms1:7301 --home-ca cluster/ca.pem --approve", "follows no home"),
    Place("conclave region follow --home-ca", "authorities", AUTHORITY, until_refused(follow_itself, "cannot follow itself")),
    Place(
        "conclave custody accept --identity",
        "age identity",
        lambda world: world.handover("accept"),
        at_stage(
            "accept", runs("conclave custody accept --profile alice --identity {} --out {new}", without("proved_at", "file", "share"))
        ),
    ),
    Place(
        "conclave key import --material",
        "private key",
        KEY,
        then("conclave key import demo/{new} --algorithm ecdsa-p256 --material {} --timeout 60s", "key public demo/{new}"),
        only=("UTF-16LE with a mark and CRLF",),
    ),
    Place("conclave key import --wrapped", "short binary", wrapped_key, import_wrapped, only=("base64 in UTF-16", "hex")),
    Place(
        "conclave key import-vault <FILE>",
        "Vault key",
        fixed(VAULT_KEY),
        then("conclave key import-vault demo/{new} {} --hmac --timeout 60s", MAC),
        only=("UTF-16LE with a mark and CRLF",),
    ),
    Place(
        "conclave key export --to-public-key",
        "public key",
        rsa_public,
        runs("conclave key export demo/exportable --to-public-key {}", lambda done: unwrap(done.stdout)),
    ),
    Place("conclave import-job wrap --public-key", "public key", rsa_public, wrap("--material secret --public-key {}")),
    *(
        Place("conclave import-job wrap --material", "private key", clean, wrap("--public-key partner.pub --material {}", True))
        for clean in (KEY, lambda _: private(rsa_key()), lambda world: private(world.signer))
    ),
    Place("conclave decrypt --in", "ciphertext", World.ciphertext, runs("conclave decrypt --in {}")),
    Place("conclave reencrypt --in", "ciphertext", World.ciphertext, reencrypt),
    Place("conclave migrate --in", "list", old_list, migrate),
    Place("conclave datakey register --in", "data key in hex", fixed(SECRET.hex().encode() + b"\n"), register),
    Place(
        "conclave verify --signature-file",
        "short binary",
        lambda world: bytes.fromhex(world.cli("sign demo/ed25519 --in message")["signature"]),
        runs("conclave verify demo/ed25519 --in message --signature-file {}"),
    ),
    Place(
        "conclave asymmetric-decrypt --in",
        "short binary",
        oaep_ciphertext,
        needs(lambda world: world.receiver, runs("conclave asymmetric-decrypt demo/rsa --in {}")),
    ),
    Place("conclave decapsulate --in", "short binary", fixed(SECRET * 34), runs("conclave decapsulate demo/ml-kem-768 --in {}")),
    Place("conclave agree --peer", "public key", lambda world: public(world.key), runs("conclave agree demo/ecdh-p256 --peer {}")),
    Place("conclave cloud target add --trust-key", "public key", rsa_public, target("--azure vault.vault.azure.net --trust-key {}")),
    Place(
        "conclave cloud target add --trust-roots",
        "several roots",
        lambda world: world.authority.pem + stranger().pem,
        target("--google example/europe-west1/keys --trust-roots {}"),
    ),
    Place("conclave audit verify <PLACE>", "proof", file("proof"), runs("conclave audit verify {} {verifier}")),
    Place(
        "conclave audit verify --checkpoint", "proof", file("checkpoint"), runs("conclave audit verify archive {verifier} --checkpoint {}")
    ),
    Place(
        "conclave evidence --framework",
        "framework",
        fixed(FRAMEWORK),
        runs(f"{EVIDENCE} --checkpoint checkpoint --framework {{}}", without("pack")),
    ),
    Place(
        "conclave evidence --checkpoint",
        "proof",
        file("checkpoint"),
        runs(f"{EVIDENCE} --framework soc2 --checkpoint {{}}", without("pack")),
    ),
    Place("conclave evidence verify <PACK>", "backup or pack", file("pack.tar"), runs("conclave evidence verify {}")),
    Place("conclave evidence verify --checkpoint", "proof", file("checkpoint"), runs("conclave evidence verify pack.tar --checkpoint {}")),
    Place(
        "conclave evidence verify --region",
        "backup or pack",
        file("pack.tar"),
        until_refused(runs("conclave evidence verify pack.tar --region {}"), "no root of this log"),
    ),
    Place("conclave evidence records <PACK>", "backup or pack", file("pack.tar"), runs("conclave evidence records {}")),
    Place("conclave backup drill <PLACE>", "backup or pack", file("plain.backup"), runs("conclave backup drill {}", DRILL)),
    Place(
        "conclave backup drill --identity",
        "age identity",
        BACKUP_IDENTITY,
        runs("conclave backup drill encrypted.backup --identity {}", DRILL),
    ),
    Place("conclave backup verify <PLACE>", "backup or pack", file("plain.backup"), runs("conclave backup verify {} {verifier}", BACKUP)),
    Place(
        "conclave backup verify --identity",
        "age identity",
        BACKUP_IDENTITY,
        runs("conclave backup verify encrypted.backup {verifier} --identity {}"),
    ),
    Place("conclave login --token-file", "token", lambda world: world.token("ben"), login("--token-file {}")),
    Place("conclave login --svid", "certificate", lambda world: world.cli.read(world.svid), login("--svid {} --svid-key own.key")),
    Place("conclave login --svid-key", "private key", KEY, login("--svid {svid} --svid-key {}")),
    Place("conclave access edit --from", "rules", fixed(RULES), edit),
    Place("conclave apply <FILE>", "rules", fixed(MANIFEST), runs("conclave apply --dry-run {}")),
    Place(
        "conclave access issuer refresh --from",
        "issuer keys",
        lambda world: world.issuer_keys,
        needs(lambda world: world.issuer_keys, runs(f"conclave access issuer refresh {ISSUER} --from {{}}", without("refreshed_at"))),
    ),
    Place("conclave access credential revoke [CREDENTIAL]", "token", credential, undone("conclave access credential revoke {}")),
    Place(
        "conclave access revoke <CERTIFICATE>",
        "certificate",
        lambda world: world.certificate("leaver", world.signer),
        undone("conclave access revoke {}"),
    ),
    Place("conclave approve --ssh-key", "SSH key", ssh_key, approve(lambda line: runs(f"{line} --ssh-key {{}}"))),
    Place("conclave enrol <FILE>", "invitation", invitation("ops"), enrol("{} {planned}")),
    Place("conclave authority invite --join-file", "join file", lambda world: world.join_file, invite_later_node),
    Place(
        "conclave authority issue --request",
        "certificate request",
        lambda world: openssl("req -new -key in -subj /CN=storage", private(world.key)),
        runs("conclave authority issue --principal storage --request {} --out {new} {planned}", without("ends_at")),
    ),
    Place(
        "conclave authority import --key",
        "private key",
        file("cluster/ca.key"),
        runs(f"conclave authority import --key {{}} --authority {{new}} {UNLOCK}", without("directory")),
    ),
    Place("conclave authority import --certificate", "certificate", lambda world: world.certificate("mover"), import_certificate),
    Place("conclave authority revoke --certificate", "certificate", lambda world: world.certificate("thief", ec_key()), revoke_certificate),
    Place("conclaved enrol <FILE>", "invitation", invitation("kms1"), lambda world, path: enrol_node(world, shlex.quote(path))),
    Place("conclaved --config", "settings", lambda world: world.node_toml().encode(), runs("conclaved check --config {}")),
    Place("conclaved join --file", "join file", lambda world: world.join_file, runs("conclaved join {node} --file {}", report)),
    *recovery("restore", f"--name new {NEW_NODE} --accept-loss"),
    *recovery("drill", ""),
    Place("node.toml hsm.pin_file", "PIN or passphrase", file("passphrase"), pin_file),
]
# One call of `check` tests a form of each of these.
NODE_PLACES = [
    in_node_toml("tls.ca", "authorities"),
    in_node_toml("tls.cert", "certificate"),
    in_node_toml("tls.key", "private key"),
    in_node_toml("tls.crl", "revocation list", lambda world: world.authority.revocation_list(world.cli.read("node.pem"))),
    in_node_toml("console.cert", "certificate"),
    in_node_toml("console.key", "private key"),
    in_node_toml("web.certificates.ca", "authorities"),
]
