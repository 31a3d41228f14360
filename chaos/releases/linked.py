"""A home and its region, as `conclaved dev --regions 1` runs them. A release stores both, with their link."""

import json
from pathlib import Path
from typing import Any

from harness import Cluster, dev_cluster
from probes import answer, expect, refusal

MESSAGE = b"from a linked cluster\n"
# Home's `app` in the region, and the region's own administrator.
VISITOR, LOCAL = "--profile region1", "--profile region1-admin"
# What must not change about the link. `conclaved dev` would replace a lost link by a new one.
LINK = ("name", "cluster_id", "fingerprint", "state", "audit_verifier_key")


def make(folder: Path, port: int) -> None:
    """`carry_on` of each later version must work with what this leaves."""
    folder.mkdir()
    with dev_cluster(folder, regions=1, port=port) as cli:
        cli("access add 'limit app encrypt 100000/day on demo'")
        cli("access add 'deny app decrypt on demo when context.tenant = other'")
        cli("key create demo/disabled")
        cli("alias set demo/current demo/first")
        cli(f"access add 'allow admin user on own' {LOCAL}")
        cli(f"key create own/key {LOCAL}")
        ciphertexts = {"old": "demo/current", "disabled": "demo/disabled", "denied": "demo/first --context tenant=other"}
        for name, line in ciphertexts.items():
            cli.write(name, cli.data(f"encrypt {line}", MESSAGE))
        data_key = cli("datakey register demo/first --in " + cli.write("message", MESSAGE))["data_key_id"]
        cli("key disable demo/disabled")
        cli("key rotate demo/first")
        cli.write("own", cli.data(f"encrypt own/key {LOCAL}", MESSAGE))
        cli.write("new", cli.data(f"encrypt demo/current {VISITOR}", MESSAGE))
        size = cli(f"audit root {LOCAL}")["size"]
        cli.wait_for("region status", lambda it: it["regions"][0]["audit_records"] >= size)
        cli(f"audit prove {size - 1} --region region1-admin --out record.proof")
        verify = "audit verify record.proof --verifier-key " + cli("audit root")["verifier_key"]
        cli.write("saved.json", json.dumps({"link": link(cli), "data_key": data_key, "verify": verify, "proved": answer(cli, verify)}))


def carry_on(folder: Path, behind_s: int) -> None:
    """Uses what the region has received, and then changes it over the old link."""
    saved = json.loads((folder / "saved.json").read_text())
    with dev_cluster(folder, regions=1, behind_s=behind_s) as cli:
        expect("the link", link(cli), saved["link"])
        expect("the proof", answer(cli, saved["verify"]), saved["proved"])
        opening = ["decrypt --in new", f"decrypt --in own {LOCAL}"]
        opening += [f"{it} {VISITOR}" for it in ("decrypt --in old", "decrypt --in new", f"datakey decrypt {saved['data_key']}")]
        for line in opening:
            expect(line, cli.data(line), MESSAGE)
        expect("a disabled key", refusal(cli, f"decrypt --in disabled {VISITOR}"), ["KEY_STATE"])
        expect("a rule", refusal(cli, f"decrypt --in denied --context tenant=other {VISITOR}"), ["PERMISSION_DENIED"])

        cli("key rotate demo/first")
        expect("a new version", cli.data(f"decrypt {VISITOR}", cli.data("encrypt demo/first", MESSAGE)), MESSAGE)
        cli("key disable demo/first")
        expect("a revocation", refusal(cli, f"decrypt --in old {VISITOR}"), ["KEY_STATE"])
        size = cli(f"audit root {LOCAL}")["size"]
        cli.wait_for("region status", lambda it: it["regions"][0]["audit_records"] >= size)


def link(cli: Cluster) -> dict[str, Any]:
    (region,) = cli("region status")["regions"]
    return {name: region[name] for name in LINK}
