"""Measures the erasure of destroyed keys from ten encrypted backups, as a multiple of one backup in the same run.

chaos/harness/run bench python3 benches/commands/erasure.py [KEYS…]
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness import Cluster, dev_cluster
from harness.programs import environment

DAY_S = 86_400
BACKUP = "cluster backup --to repository --encrypt"
# The keys that are destroyed after so many days.
DOOMED = {1: range(1, 2), 3: range(2, 202)}


def measure(cli: Cluster, line: str) -> tuple[float, int]:
    """Returns seconds, and the peak memory in MiB."""
    began, env = time.monotonic(), environment(cli.variables)
    child = subprocess.Popen(["conclave", *line.split()], cwd=cli.folder, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    if status != 0:
        sys.exit(f"`conclave {line}` has failed")
    return time.monotonic() - began, usage.ru_maxrss >> 10


def fill(cli: Cluster, keys: int) -> None:
    cli("access add 'allow maker create on many'")
    cli("access credential create maker --for many --until 2100-01-01T00:00:00Z --out token")
    cli.write("header", b"X-Vault-Token: " + cli.read("token"))
    url = f"https://{cli.address('WEB')}/v1/many/keys/k[1-{keys}]"
    cli.run(f"curl --silent --fail --parallel --cacert {cli.variables['CONCLAVE_CA']} --header @header --data {{}} {url}")
    for _ in range(10):
        cli(BACKUP)
    for days, numbers in DOOMED.items():
        for number in numbers:
            cli(f"key destroy many/k{number} --after {days}d --force")


def main() -> None:
    for keys in map(int, sys.argv[1:] or ["10000", "100000"]):
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            with dev_cluster(folder) as cli:
                fill(cli, keys)
            ten = set(folder.glob("repository/*.backup"))
            for days, numbers in DOOMED.items():
                with dev_cluster(folder, behind_s=-days * DAY_S - 1800) as cli:
                    cli.wait_for(f"key get many/k{numbers[-1]}", lambda it: it["state"] == "DESTROYED")
                # Half an hour later, the grace period is over.
                with dev_cluster(folder, behind_s=-days * DAY_S - 3600) as cli:
                    plain_s, plain_mib = measure(cli, BACKUP)
                    both_s, mib = measure(cli, f"{BACKUP} --erase-after 1s")
                for file in set(folder.glob("repository/*.backup")) - ten:
                    file.unlink()
                took = f"{both_s - plain_s:.1f} s, as long as {both_s / plain_s - 1:.1f} backups"
                print(f"{keys} keys, {len(numbers)} destroyed: {took}; {mib} MiB, and a backup {plain_mib} MiB")


if __name__ == "__main__":
    main()
