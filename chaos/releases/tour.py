"""Runs the commands that populate.py does not need, and has some commands fail. Add each new command here."""

import json
import shlex
import signal
import subprocess
from typing import Any

import probes
from harness import PATIENCE_S, PROGRAMS, Cluster, free_address, share
from planned import PASSPHRASE, Planned
from programs import is_all_right


def keys(cli: Cluster) -> None:
    cli("key create tour/a --pre-active")
    for step in ("activate", "suspend", "resume", "set-rotation --every 90d", "set-rotation --never", "set-rewrap --rewrap-by-hand"):
        cli(f"key {step} tour/a")
    cli("key create tour/rotated --rotate-every 90d")
    for line in ("label tour/rotated a=b", "rotate tour/rotated", "suspend tour/rotated", "resume tour/rotated"):
        cli(f"key {line}")
    cli("encrypt tour/a --in message --out tour.a")
    cli("reencrypt --in tour.a --out tour.b --to all/current")
    cli("random 16")
    cli("key csr all/software/ecdsa-p256 --subject CN=tour")
    cli("sign all/software/ed25519 --jwt", b'{"sub": "tour"}')
    cli("inventory --cbom cbom.json")
    cli("key public all/software/ecdsa-p256 --format jwk")
    job = cli("import-job create tour --out job.pem")["import_job_id"]
    cli("import-job list")
    cli("import-job wrap --public-key job.pem --material own.next --out own.wrapped")
    cli(f"key import tour/wrapped --wrapped own.wrapped --job {job}")
    cli.attempt("cloud apply --all --target clouds/aws")
    cli.attempt("cloud diff")

    # The cluster's own doors play Vault and AWS KMS.
    vault = {"VAULT_ADDR": f"https://{cli.address('WEB')}", "VAULT_CACERT": "cluster/ca.pem", "VAULT_TOKEN": cli.read("token").decode()}
    cli.attempt("key import-vault-mount all/imported --to tour/moved --dry-run", b"", True, **vault)
    blob = probes.aws(cli, "Encrypt", {"KeyId": "alias/current", "Plaintext": "AAAA"})["CiphertextBlob"]
    credentials = dict(it.split(" = ") for it in cli.read("aws.credentials").decode().splitlines() if it.startswith("aws_"))
    aws = {"AWS_REGION": "eu-west-1", "AWS_ENDPOINT_URL_KMS": f"https://{cli.address('WEB')}", "AWS_CA_BUNDLE": "cluster/ca.pem"}
    aws |= {name.upper(): it for name, it in credentials.items()}
    cli.attempt("migrate tour/a --out new.jsonl --in " + cli.write("old.jsonl", json.dumps({"ciphertext": blob}) + "\n"), b"", True, **aws)


def access(cli: Cluster) -> None:
    cli("access whoami")
    cli("access who all/current")
    cli("access grant app operator tour")
    cli("access list")
    cli("access revoke app operator tour")
    cli("access edit tour --yes --from " + cli.write("rules.txt", "allow app user on tour\n"))
    fingerprint = cli("console passkeys")["passkeys"][0]["fingerprint"]
    cli.attempt(f"console renew {fingerprint}")
    cli("console sign-out")
    cli(f"console revoke {fingerprint}")
    profile = {"endpoints": [cli.address("ENDPOINTS")], "web": [cli.address("WEB")]}
    files = "ca = 'cluster/ca.pem'\ncert = 'cluster/app.pem'\ncert_key = 'cluster/app.key'\n"
    cli.write("config.toml", "default = 'p'\n[profiles.p]\n" + "".join(f"{name} = {it}\n" for name, it in profile.items()) + files)
    unset = dict.fromkeys(["CONCLAVE_ENDPOINTS", "CONCLAVE_CA", "CONCLAVE_CERT", "CONCLAVE_CERT_KEY"], "")
    cli.attempt("access whoami", b"", True, CONCLAVE_CONFIG="config.toml", **unset)


def manifest(cli: Cluster) -> None:
    text = 'rules = ["allow app user on filed"]\n[keys."filed/a"]\nrotate_every = "90d"\n[aliases]\n"filed/current" = "filed/a"\n'
    cli.attempt("apply --check " + cli.write("keys.toml", text))
    cli("apply keys.toml --yes")
    changed = text.replace("user", "decrypt").replace('"90d"', '"30d"\nlabels = { a = "b" }')
    cli("apply --dry-run " + cli.write("keys.toml", changed))
    cli("apply keys.toml --prune --yes")
    cli.attempt("apply " + cli.write("wrong.toml", "[keys.filed]"))
    cli("dump filed")
    cli("dump --out dump.toml")


def first_line(cli: Cluster, line: str) -> None:
    """For a command that runs until it is stopped."""
    command = ["conclave", *shlex.split(line), "--output", "json"]
    with subprocess.Popen(
        command, executable=PROGRAMS / "conclave", cwd=cli.folder, env=cli.variables, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        said = process.stdout.readline() if process.stdout else b""
        process.terminate()
        process.communicate(timeout=PATIENCE_S)
    cli.calls.append(subprocess.CompletedProcess(command, -signal.SIGTERM, said, b""))


def audit(cli: Cluster) -> None:
    key = cli("audit root")["verifier_key"]
    cli.wait_for("audit root --all", lambda _: True)
    cli(f"audit succession --verifier-key {key}")
    # Nodes write this record up to a minute later. Without the wait, only a slow tour would see its members.
    cli.wait_for("audit export", lambda it: "certificate" in it.get("record", {}))
    cli("audit export --format ocsf")
    cli("audit export --out tour.export")
    cli("audit archive --to tour.archive")
    cli(f"audit verify tour.export --archive tour.archive --verifier-key {key}")
    first_line(cli, "audit tail --start 0")
    first_line(cli, f"audit witness --name witness.invalid --dir witness --listen {free_address()} --log {key}")
    cli("evidence --framework pci-dss --from 2020-01-01 --to 2099-12-31 --sample 5 --seed 7 --out pack.tar")
    cli(f"evidence verify pack.tar --verifier-key {key}")
    cli("evidence records pack.tar --population exports")
    cli("cluster backup --out tour.backup")
    cli("cluster backup --to repository --checkpoint-out tour.checkpoint")
    cli(f"backup verify tour.backup --verifier-key {key}")
    cli("cluster drill repository")
    cli("backup take --to encrypted --encrypt")
    cli("backup drill repository")
    cli("backup identity encrypted --out encrypted.identity")
    cli("backup list encrypted")
    # No schedule has written there, so this is refused.
    cli.attempt("backup give-up encrypted --yes")
    # The cluster still runs, so this is refused.
    cli.attempt("backup restore --from encrypted --backup-to none --hsm software --authority restored")
    cli(f"notices test --notify-file {cli.write('notify', '/bin/true')}")
    # A sender would never end. This one cannot keep its state in a folder.
    cli.attempt("notices send --notify-file notify --state repository")
    cli("debug bundle --out bundle.json")
    cli("manual pages")
    cli("completions bash")


def authority(cli: Cluster) -> None:
    passphrase = cli.write("passphrase", PASSPHRASE)
    cli(f"authority import --key cluster/ca.key --certificate cluster/app.pem --authority imported --passphrase-file {passphrase}")
    # This authority is not lost, so the command is refused.
    cli.attempt("authority recover --authority imported")
    # The folder gets another name, as it does in the archive of a release.
    cli.calls += Planned(cli.folder / "first").make()
    (cli.folder / "first").rename(cli.folder / "second")
    cli.calls += Planned(cli.folder / "second").carry_on()


def failures(cli: Cluster) -> None:
    for line in (
        "key get tour/missing",
        "key create tour/a",
        "key create all/b --profile app",
        "key create tour/b --algorithm unknown",
        "key certificate all/destroy",
        "decrypt --in message",
        "decrypt --in missing",
        "custody keygen --out message",
        "verify all/software/ed25519 --in message --signature " + "00" * 64,
        "mac all/software/hmac-sha-256 --in message --verify " + "00" * 32,
        "access test --as portal destroy all/current",
        "audit verify message --verifier-key " + cli("audit root")["verifier_key"],
        "status --profile missing",
        "status --cert message",
        "status --endpoint nonsense",
        # Nothing listens there.
        "status --endpoint 127.0.0.1:7655 --timeout 1s",
        "custody init --custodian alice --custodian bob --threshold 2 --out shares",
        "cluster correct-time",
        "cluster level --raise",
    ):
        cli.attempt(line)


def custody(cli: Cluster) -> None:
    cli.wait_for("status", is_all_right)
    cli("custody seal --all --reason tour")
    cli.attempt("status")
    cli(f"custody unseal {share('alice')}")
    cli("custody status")
    cli("custody cancel")
    for who in ("alice", "bob"):
        cli(f"custody unseal {share(who)}")
    cli(f"custody confirm {share('alice')}")
    cli(f"custody require-signatures {share('alice')}")
    for proposal in ("rotate-kek", "rotate-root"):
        cli(f"custody {proposal}")
        cli("custody abandon")
    old = cli("custody status")["nodes"][0]["set_id"]
    cli("custody reshare --threshold 2 --custodian alice --custodian bob --custodian app")
    for who in ("alice", "bob", "app"):
        cli(f"custody keygen --out {who}.identity")
        cli(f"custody join --profile {who} --identity {who}.identity")
    digest = cli("custody status")["nodes"][0]["handover"]["digest"]
    for who in ("alice", "bob"):
        cli(f"custody approve {digest} {share(who)}")
    for who in ("alice", "bob", "app"):
        cli(f"custody accept --profile {who} --identity {who}.identity --out {who}.new")
    cli("cluster backup --out after.backup")
    cli(f"custody discard {old} --profile alice")
    cli("custody lost app")
    cli("custody protect")
    cli.attempt("custody protect --period 7d")
    cli.attempt("key recover --all")
    cli("custody status")


def regions(cli: Cluster) -> None:
    """There is no second cluster, so the commands of a home are refused."""
    home = "ab" * 16
    cli("region status")
    cli("region wait")
    followed = cli(f"region follow {home} --web {cli.address('WEB')} --home-ca cluster/ca.pem")
    cli("region status")
    cli.attempt(f"region take-over {share('alice')}")
    cli.attempt(f"region pair --web {cli.address('WEB')} --timeout 2s")
    cli.attempt(f"region approve-pair {home} {share('alice')}")
    cli.attempt(f"region merge {share('alice')} --timeout 2s")
    cli.attempt(f"region give-up --yes {share('alice')}")
    cli.attempt("region switch-over eu")
    cli("region hsm status")
    cli(f"region hsm load {share('alice')}")
    for step in "give", "take":
        cli.attempt(f"region hsm {step} {home} {share('alice')} --timeout 2s")
    cli.attempt(f"region hand-back {home} {share('alice')}")
    cli(f"region leave {home}")
    cli.attempt("region add eu " + cli.write("eu.offer", followed["offer"]))
    cli.attempt(f"region approve eu {followed['fingerprint']} {share('alice')}")
    for line in ("share tour eu", "quota eu 25", "unshare tour eu", "remove eu"):
        cli.attempt(f"region {line}")


def members(cli: Cluster) -> None:
    def settled(answer: Any) -> bool:
        return len(answer["members"]) == 3

    cli("cluster level")
    cli("cluster transfer-leader node2")
    # These nodes never start. Nothing listens on their ports.
    cli("cluster add --learner --name node4 --api 127.0.0.1:7658 --peer 127.0.0.1:7659 --out node4.join")
    for line in ("promote --force", "demote --force", "remove"):
        cli(f"cluster {line} node4")
    cli.wait_for("cluster members", settled)
    cli("cluster replace node3 --with node5 --api 127.0.0.1:7656 --peer 127.0.0.1:7657 --out node5.join")


def make(cli: Cluster) -> None:
    """Needs three nodes with the population."""
    for part in (keys, access, manifest, audit, authority, failures, regions, custody, members):
        part(cli)
