"""The options that take a path, but promise no forms. Each has its reason, and a use for the tests of huge files and of secrets."""

from places import EVIDENCE
from uses import Use, at_stage, enrol, enrol_with_pin, fill, invitation, needs, old_list, runs, wrap
from world import ISSUER, NEW_NODE, NEXT_YEAR, PLAN, UNLOCK, World


def options(command: str, **lines: str) -> dict[str, Use]:
    """Each keyword is an option, and its value has the other arguments."""
    return {
        f"{command} --{name.replace('_', '-')}": runs(f"{command} {rest} --{name.replace('_', '-')} {{}}") for name, rest in lines.items()
    }


def migrate(world: World, path: str) -> object:
    return world.call(fill(world, f"conclave migrate demo/first --in {world.write(old_list(world))} --out {{}}", path), b"", **world.aws)


def witness(world: World, path: str) -> object:
    """A witness that starts would never end. This one finds its port taken by the shared cluster."""
    rest = f"--name witness.invalid --listen {world.cli.address('METRICS')} --log {world.verifier.split()[1]}"
    return world.call(fill(world, f"conclave audit witness {rest} --dir {{}}", path))


RECOVERY = "{node} {verifier} --file plain.backup"
RESTORE = f"--name new {NEW_NODE}"
# The shared cluster runs, so this restore is refused after it has read the backup.
REFUSED = "{verifier} --hsm software"
PLANNED = f"{REFUSED} --from plain.backup"
PAIR = "demo/first --algorithm ed25519"
NEW_PLAN = f"{PLAN} {UNLOCK}"
CEREMONY = "--custodian alice,bob,carol --yes --wait 10s"

# Plaintexts and messages are never changed.
RAW = {
    **options("conclave encrypt", **{"in": "demo/first"}),
    **options("conclave mac", **{"in": "demo/hmac-sha-256"}),
    **options("conclave sign", **{"in": "demo/ed25519"}),
    **options("conclave verify", **{"in": f"demo/ed25519 --signature {'00' * 64}"}),
}

# Only Conclave writes what these directories and files hold.
STATE = {
    **options("conclave audit archive", to=""),
    **options("conclave audit export", cursor="--out {new} --principal nobody"),
    **options("conclave audit prove", archive="1 {verifier}"),
    **options("conclave audit verify", archive="proof {verifier}"),
    **options("conclave backup take", to=""),
    "conclave backup identity <PLACE>": runs("conclave backup identity {} {verifier} --out {new}"),
    **options("conclave backup restore", authority=f"{PLANNED} --backup-to none", **{"from": f"{REFUSED} --backup-to none"}),
    **options("conclaved drill", survivor="{node} {verifier}", archive=RECOVERY),
    **options("conclaved restore", survivor=f"{{node}} {{verifier}} {RESTORE}", archive=f"{RECOVERY} {RESTORE}"),
    "conclave audit witness --dir": witness,
    "conclave migrate --out": migrate,
    **options("conclave cluster plan", authority=f"{NEW_PLAN} --out {{new}}"),
    **options("conclave cluster move", authority=f"absent=127.0.0.1 {UNLOCK}"),
    **options("conclave custody ceremony", authority=f"{CEREMONY} {UNLOCK}"),
    **options("conclave authority invite", authority=f"dave --out {{new}} {UNLOCK}"),
    **options("conclave authority admit", authority=UNLOCK),
    **options("conclave authority issue", authority=f"--principal dave --key-out {{new}}.key --out {{new}} {UNLOCK}"),
    **options("conclave authority list", authority=""),
    **options("conclave authority renew", authority=UNLOCK),
    **options("conclave authority revoke", authority=f"dave {UNLOCK}"),
    **options("conclave authority replace", authority=f"--yes {UNLOCK}"),
    **options("conclave authority import", authority=f"--key cluster/ca.key {UNLOCK}"),
    "conclave enrol --authority": enrol(f"invited/ops.invitation {UNLOCK} --authority {{}}"),
    "conclaved enrol --data-dir": needs(invitation("kms1"), runs("conclaved enrol invited/kms1.invitation --config {new} --data-dir {}")),
}

# The command passes the path on: to the system's loader, or to `hsm.pin_file` of node.toml, which places.py has. Only a real issuer can
# judge its token.
PASSED_ON = {
    **options("conclave access issuer refresh", token_file=f"{ISSUER} --from message"),
    **options("conclave cluster plan", authority_module=f"{NEW_PLAN} --authority-token inputs --authority {{new}} --out {{new}}"),
    **options("conclave notices test", notify_file=""),
    "conclaved enrol --pin-file": enrol_with_pin,
    **options("conclave custody keygen", with_plugin="--out {new}"),
}

# The programs only write there. Some commands get a request that fails, so that the shared cluster stays as it is.
OUTPUTS = {
    **options("conclave custody keygen", out=""),
    **options("conclave custody init", out="--custodian alice --custodian bob --threshold 2"),
    "conclave custody accept --out": at_stage("accept", runs("conclave custody accept --profile alice --identity next.identity --out {}")),
    **options("conclave key public", out="demo/ed25519"),
    **options("conclave key csr", out="demo/ed25519 --subject CN=demo"),
    **options("conclave dump", out="demo"),
    **options("conclave inventory", cbom="--records 10"),
    **options("conclave key certificate", out="demo/first"),
    **options("conclave key export", out="demo/exportable --to-key demo/first"),
    **options("conclave import-job create", out="demo --profile app --timeout 60s"),
    "conclave import-job wrap --out": needs(
        lambda world: wrap("--public-key partner.pub --material secret")(world, ""),
        runs("conclave import-job wrap --method rsa2048 --public-key partner.pub --material secret --out {}"),
    ),
    **options("conclave encrypt", out="demo/first --in message"),
    **options("conclave decrypt", out="--in ciphertext"),
    **options("conclave reencrypt", out="--in ciphertext"),
    **options("conclave datakey generate", plaintext_out="demo/first"),
    **options("conclave datakey generate-pair", public_out=PAIR, private_out=f"{PAIR} --public-out {{new}}"),
    **options("conclave datakey decrypt", out="0" * 32),
    **options("conclave sign", out="demo/ed25519 --in message"),
    **options("conclave asymmetric-decrypt", out="demo/first --in ciphertext"),
    **options("conclave decapsulate", out="demo/first --in ciphertext"),
    **options("conclave agree", out="demo/ecdh-p256 --peer own.pem"),
    **options("conclave random", out="16"),
    **options("conclave audit export", out="--principal nobody"),
    **options("conclave audit prove", out="1"),
    "conclave evidence --out": runs(EVIDENCE.replace("{new}", "{}") + " --framework soc2 --checkpoint checkpoint"),
    **options("conclave cluster add", out=f"--learner --name node1 {NEW_NODE}"),
    **options("conclave cluster replace", out=f"absent --with node3 {NEW_NODE}"),
    **options("conclave backup take", out="", checkpoint_out="--out {new}"),
    "conclave login --out": lambda world, path: world.call(fill(world, "conclave login --token-file - --out {}", path), world.token("ben")),
    **options("conclave access credential create", out=f"program --for demo --until {NEXT_YEAR}"),
    **options("conclave backup identity", out="plain.backup {verifier}"),
    **options("conclave backup restore", out=f"{PLANNED} --backup-to none", backup_to=PLANNED),
    **options("conclave debug bundle", out=""),
    **options("conclave cluster plan", out=f"{NEW_PLAN} --authority {{new}}", backup_to=f"{NEW_PLAN} --authority {{new}} --out {{new}}"),
    **options("conclave custody ceremony", record=CEREMONY),
    **options("conclave authority invite", out="dave {planned}"),
    **options(
        "conclave authority issue", out="--principal dave --key-out {new} {planned}", key_out="--principal dave --out {new} {planned}"
    ),
    "conclave manual <DIR>": runs("conclave manual {}"),
    "conclaved manual <DIR>": runs("conclaved manual {}"),
    **options("conclaved drill", report=RECOVERY, report_json=RECOVERY),
    **options("conclaved restore", report=f"{RECOVERY} {RESTORE}", report_json=f"{RECOVERY} {RESTORE}"),
}

ELSEWHERE = {
    "conclaved dev --apply": "it starts a cluster, and shares its code with `conclave apply`",
    "conclaved dev --data": "it starts a cluster, so test_node.py tests it",
    **{
        f"conclave {command} --authority": "it would change the shared cluster, and shares its code with `authority admit`"
        for command in ("authority recover", "cluster add", "cluster replace", "custody reshare", "custody rotate-root")
    },
    "conclave authority recover --out": "it needs a lost authority, and shares its code with `authority invite`",
    "conclave enrol --with-plugin": "it needs a custodian's invitation, and shares its code with `custody keygen`",
    "conclave backup restore --checkpoint": "it needs a lost cluster, and shares its code with `conclaved restore`",
    "conclave backup list <PLACE>": "it needs a repository, and shares its code with `conclave backup identity`",
    "conclave notices send --state": "the sender runs until it is stopped, so test_notices.py tests it",
    **{f"conclave {command} --notify-file": "it shares its code with `notices test`" for command in ("cluster plan", "notices send")},
    "conclave backup give-up <PLACE>": "it is only compared with the names that the cluster knows",
    **{
        f"conclave {command} --{option}": "it shares its code with `custody unseal`"
        for command in ("backup identity", "backup list", "backup restore", "custody protect", "key recover")
        for option in ("share", "identity")
    },
}
NO_PATHS = {
    "conclave datakey register --format",
    "conclave cluster plan --authority-token",
    "conclaved enrol --print",
    "CONCLAVE_ENDPOINTS",
    "CONCLAVE_WEB",
    "CONCLAVE_CLIENT_SECRET",
}
