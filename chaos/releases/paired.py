"""A pair of sites after a switchover, with keys in their HSMs. A release stores both sites."""

import json
import tomllib
from pathlib import Path
from typing import Any

from harness import Cluster, dev_cluster
from probes import expect, refusal

MESSAGE = b"from a pair\n"
KEYS = ("demo/first", "demo/in-hsm")
# What must not change about the pair.
PAIR = ("state", "name", "other_name", "other_cluster_id", "is_home", "epoch")


def make(folder: Path, port: int) -> None:
    """`carry_on` of each later version must work with what this leaves."""
    folder.mkdir()
    with dev_cluster(folder, regions=1, pair=True, port=port) as first:
        second = second_site(first)
        vote(first, f"region hsm give {second('region hsm status')['fingerprint']}")
        vote(second, f"region hsm take {first('region hsm status')['fingerprint']}")
        first("key create demo/in-hsm --protection hsm")
        first("region share demo region1 --second-site on")
        for key in KEYS:
            first.write(f"{key}.1", first.data(f"encrypt {key}", MESSAGE))
        first("region switch-over region1")
        for key in KEYS:
            # The standby passes this change on.
            first(f"key rotate {key}")
            first.write(f"{key}.2", second.data(f"encrypt {key}", MESSAGE))
        first.write("saved.json", json.dumps([pair(first), pair(second)]))


def carry_on(folder: Path, behind_s: int) -> None:
    """Uses the keys in both sites, switches back, and revokes a key in both."""
    with dev_cluster(folder, regions=1, behind_s=behind_s) as first:
        second = second_site(first)
        first.wait_for("region status", lambda it: it["home"]["keyrings"][0]["lease_left_ms"])
        expect("the pair", [pair(first), pair(second)], json.loads(first.read("saved.json")))
        for site in first, second:
            for file in folder.glob("demo_*"):
                expect(file.name, site.data("decrypt", file.read_bytes()), MESSAGE)
        second("region switch-over main")
        for key in KEYS:
            first(f"key rotate {key}")
            expect(f"a new version of {key}", second.data("decrypt", first.data(f"encrypt {key}", MESSAGE)), MESSAGE)
        first("key disable demo/first")
        expect("a revocation", refusal(second, "decrypt --in demo_first.1"), ["KEY_STATE"])


def second_site(first: Cluster) -> Cluster:
    folder = first.folder / "cluster/region1"
    (endpoint,) = tomllib.loads((folder / "profiles.toml").read_text())["profiles"]["admin"]["endpoints"]
    files = {"CA": "ca.pem", "CERT": "admin.pem", "CERT_KEY": "admin.key", "CONFIG": "profiles.toml"}
    own = {f"CONCLAVE_{name}": str(folder / it) for name, it in files.items()} | {"CONCLAVE_ENDPOINTS": endpoint}
    return Cluster(first.folder, first.variables | own, first.behind_s)


def vote(site: Cluster, line: str) -> None:
    folder = Path(site.variables["CONCLAVE_CONFIG"]).parent
    for who in "alice", "bob":
        site(f"{line} --profile {who} --share '{folder}/{who}.share' --identity '{folder}/{who}.identity'")


def pair(site: Cluster) -> dict[str, Any]:
    status = site("region status")["pair"]
    return {name: status[name] for name in PAIR}
