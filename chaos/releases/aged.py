"""A cluster with a past: a tombstone, backups from which a key was erased, and replaced secrets. A release stores it."""

import json
from pathlib import Path

import probes
from harness import Cluster, dev_cluster, share, until
from probes import answer, expect, refusal
from programs import restore

MESSAGE = b"from a cluster with a past\n"
CUSTODIANS = ("alice", "bob", "carol")
DAY_S = 86_400
BACKUP = "backup take --to repository --encrypt"
SUCCESSION = "--verifier-key succession.txt"
QUESTIONS = (
    "key get demo/tombstone",
    "key history demo/tombstone",
    "key get demo/erased",
    f"audit verify certificate {SUCCESSION}",
    f"audit verify old.proof {SUCCESSION}",
    f"audit verify archive {SUCCESSION}",
    "audit succession --verifier-key first.txt --check succession.txt",
)


def make(folder: Path, port: int) -> None:
    """`carry_on` of each later version must work with what this leaves."""
    folder.mkdir()
    with dev_cluster(folder, port=port, behind_s=6 * DAY_S) as cli:
        cli.write("first", cli.data("encrypt demo/first", MESSAGE))
        # Only a key that no backup has had becomes a tombstone.
        for name, wait in ("tombstone", "1d"), ("erased", "3d"):
            cli(f"key create demo/{name}")
            cli.write(name, cli.data(f"encrypt demo/{name}", MESSAGE))
            cli(f"key destroy demo/{name} --after {wait} --force")
    with (folder / "cluster/node1.toml").open("a") as config:
        config.write("\n[keys]\ndestroyed_in_memory = 0\n")
    with dev_cluster(folder, behind_s=4 * DAY_S) as cli:
        cli.wait_for("key list", lambda it: "demo/tombstone" not in str(it))
        cli(BACKUP)
    with dev_cluster(folder, behind_s=2 * DAY_S) as cli:
        cli.wait_for("key get demo/erased", lambda it: it["state"] == "DESTROYED")
    with dev_cluster(folder) as cli:
        cli(f"{BACKUP} --erase-after 1d")
        cli("key certificate demo/erased --out certificate")
        cli("audit prove 3 --out old.proof")
        cli.write("first.txt", cli.run("conclave audit succession"))
        cli("audit archive --to archive --verifier-key first.txt")
        cli("access credential create app --for demo --until 2099-01-01T00:00:00Z --out old.token")
        replace_secrets(cli)
        cli("access credential create app --for demo --until 2099-01-01T00:00:00Z --out new.token")
        cli.write("succession.txt", cli.run("conclave audit succession --verifier-key first.txt"))
        cli("audit archive --to archive --verifier-key first.txt")
        until(lambda: cli.attempt(BACKUP).returncode == 0, "the rotation of the root key ends")
        cli.write("saved.json", json.dumps({it: answer(cli, it) for it in QUESTIONS}))


def carry_on(folder: Path, behind_s: int) -> None:
    """Asks the cluster, and the one that is restored from its repository. Then the custodians replace the secrets again."""
    with dev_cluster(folder, behind_s=behind_s) as cli:
        check(cli)
    restore(folder, f"--file repository --identity cluster/alice.identity {SUCCESSION} --accept-loss", behind_s)
    with dev_cluster(folder, behind_s=behind_s) as cli:
        check(cli)
        replace_secrets(cli)
        cli("audit prove 3 --out new.proof")
        cli.write("longer.txt", cli.run(f"conclave audit succession {SUCCESSION}"))
        cli("audit verify new.proof --verifier-key longer.txt")


def check(cli: Cluster) -> None:
    for question, then in json.loads(cli.read("saved.json")).items():
        expect(question, answer(cli, question), then)
    expect("a ciphertext", cli.data("decrypt --in first"), MESSAGE)
    for name in "tombstone", "erased":
        expect(f"a ciphertext of demo/{name}", refusal(cli, f"decrypt --in {name}"), ["KEY_STATE"])
        expect(f"the name demo/{name}", refusal(cli, f"key create demo/{name}"), ["KEY_EXISTS"])
    for token in "old.token", "new.token":
        expect(token, probes.vault(cli, token, "demo/encrypt/first", {"plaintext": "AAAA"}), {"key_version": 1})


def replace_secrets(cli: Cluster) -> None:
    """Puts the new shares where `conclaved dev` looks for them."""
    cli("custody rotate-root --replace-secrets")
    for who in CUSTODIANS:
        cli(f"custody keygen --out {who}.identity")
        cli(f"custody join --profile {who} --identity {who}.identity")
    digest = cli("custody status")["nodes"][0]["handover"]["digest"]
    for who in CUSTODIANS[:2]:
        cli(f"custody approve {digest} {share(who)}")
    for who in CUSTODIANS:
        cli(f"custody accept --profile {who} --identity {who}.identity --out {who}.share")
        for name in f"{who}.identity", f"{who}.share":
            (cli.folder / name).replace(cli.folder / "cluster" / name)
    for who in CUSTODIANS[:2]:
        cli(f"custody unseal {share(who)}")
