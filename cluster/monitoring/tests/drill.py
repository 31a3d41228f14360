"""Fires each alert by its real cause, on three node processes, and then repairs the cause.

    unshare --map-root-user --mount chaos/harness/run bench python3 cluster/monitoring/tests/drill.py [--pause] [SCENE…]

The drill mounts a small disk for each node, so it needs `unshare` or root.
It runs the rules of alerts.yml with shorter durations.
"""

import argparse
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager

from harness import PROGRAMS
from processes import ALERTS, KEY, RULES, Cluster, Processes, Prometheus, until

SECONDS = {"1m": 2, "2m": 4, "5m": 10, "10m": 10, "1h": 20, "6h": 20, "1d": 30, "7d": 600}
DISK_BYTES = 1 << 30
NODES = (1, 2, 3)
LOAD = [PROGRAMS / "load", "--key", KEY, "--connections", "1"]


def shortened(rules):
    """Changes the windows and the waits, and no threshold."""
    rules = re.sub(r"(\[|offset |for: )(\d+[mhd])\b", lambda it: f"{it[1]}{SECONDS[it[2]]}s", rules)
    return rules.replace("5 * 60", str(SECONDS["5m"])).replace("24 * 3600", str(SECONDS["1d"]))


class Drill:
    """A cluster whose nodes can fail one by one."""

    def __init__(self, processes, pause):
        self.processes, self.pause, self.fired, self.nodes = processes, pause, set(), {}
        self.cluster = Cluster(processes)
        self.directory = self.cluster.directory
        self.cluster.process.stop()
        for node in NODES:
            data = self.directory / f"node{node}"
            old = data.rename(data.with_suffix(".old"))
            data.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=700", "tmpfs", data], check=True)
            processes.callback(subprocess.run, ["umount", data], check=True)
            shutil.copytree(old, data, dirs_exist_ok=True)
        self.start(*NODES)
        self.prometheus = Prometheus(processes, self.cluster.metrics, shortened(RULES))

    def start(self, *nodes):
        """Starts nodes, and unseals them."""
        for node in nodes:
            command = [PROGRAMS / "conclaved", "--config", self.directory / f"node{node}.toml"]
            self.nodes[node] = self.processes.start(f"node{node}", command)
        self.unseal()

    def unseal(self):
        """Plays two custodians until all nodes are ready."""

        def waiting():
            for name in ("alice", "bob"):
                files = ["--share", self.directory / f"{name}.share", "--identity", self.directory / f"{name}.identity"]
                command = [PROGRAMS / "conclave", "--profile", name, "custody", "unseal", *files]
                subprocess.run(command, env=self.cluster.env, capture_output=True, check=False)
            return self.cluster.not_ready()

        until(waiting)

    def kill(self, *nodes):
        """Ends nodes with SIGKILL."""
        for node in nodes:
            self.nodes[node].kill()

    @contextmanager
    def load(self, rate):
        """Meanwhile, a client encrypts so many times a second through node 1."""
        node = self.cluster.env["CONCLAVE_ENDPOINTS"].split(",")[0]
        options = ["--node", node, "--rate", str(rate), "--seconds", "3600", "--deadline-seconds", "1"]
        process = self.processes.start("load", [*LOAD, *options], env=self.cluster.env)
        self.wait_for(f'rate(conclave_uses_total{{outcome="done"}}[2s]) > {rate / 2}')
        yield
        process.stop()

    def wait_for(self, expression):
        """Waits until this query has a result."""
        until(lambda: not self.prometheus.query(expression) and f"no result for {expression}")

    def expect(self, *names, meanwhile=lambda: None):
        """Waits until each of these alerts fires, and prints all that fire. A name can end with a severity."""
        firing = []

        def missing():
            meanwhile()
            firing[:] = [it for it in self.prometheus.alerts() if it["state"] == "firing"]
            seen = ["{alertname} {severity}".format(**it["labels"]) for it in firing]
            return [f"{name} does not fire" for name in names if not any(it.startswith(name) for it in seen)]

        until(missing)
        self.fired.update(name.split()[0] for name in names)
        for it in firing:
            print("  {alertname} ({severity}): {summary}".format(**it["labels"], **it["annotations"]), flush=True)
        if self.pause:
            print(f"In another shell, run `. {self.directory}/env`. Prometheus is at {self.prometheus.url}")
            input("Press Enter to go on.\n")

    def calm(self):
        """Waits until Prometheus sees three ready nodes, and no alert is pending or firing."""
        until(lambda: self.prometheus.alerts() or len(self.prometheus.query("conclave_ready == 1")) < len(NODES))


def killed(drill):
    """Kills one node, and then a second node while a client calls the last node."""
    drill.kill(3)
    drill.expect("ConclaveNodeDown", "ConclaveNoQuorumMargin")
    with drill.load(rate=20):
        drill.kill(2)
        drill.expect("ConclaveNoLeader", "ConclaveUsesFail")
    drill.start(2, 3)


def sealed(drill):
    """Seals the node that clients call first, and then all nodes."""
    drill.cluster.run("custody", "seal", "--node", "1", "--reason", "drill")
    drill.expect("ConclaveNodeSealed", meanwhile=drill.cluster.use)
    assert not drill.prometheus.query('ALERTS{severity="critical"}'), "one sealed node must wake nobody"
    drill.cluster.run("custody", "seal", "--all", "--reason", "drill")
    drill.expect("ConclaveNoNodeReady")
    drill.unseal()


def frozen(drill):
    """Sends SIGSTOP to a follower under load."""
    drill.cluster.run("cluster", "transfer-leader", "node1")
    with drill.load(rate=200):
        drill.nodes[3].pause()
        drill.expect("ConclaveNodeLags")
    drill.nodes[3].resume()


def disk(drill):
    """Fills a disk until less than a tenth is free, and then to the last byte."""
    path = drill.directory / "node3/ballast"
    with path.open("wb", buffering=0) as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(path).free - DISK_BYTES // 12)
        drill.expect("ConclaveDiskFills")
        os.posix_fallocate(ballast.fileno(), path.stat().st_size, shutil.disk_usage(path).free)
        with drill.load(rate=200):
            drill.expect("ConclaveNodeFault critical", "ConclaveNoQuorumMargin")
    path.unlink()
    drill.unseal()


def certificate(drill):
    """Gives a node a certificate that ends in two days."""
    path = drill.directory / "node2.pem"
    old = path.read_bytes()
    openssl = ["openssl", "x509", "-copy_extensions", "copy"]
    request = subprocess.check_output([*openssl, "-x509toreq", "-key", path.with_suffix(".key")], input=old)
    issue = [*openssl, "-req", "-days", "2", "-CA", "ca.pem", "-CAkey", "ca.key", "-out", path]
    subprocess.run(issue, input=request, cwd=drill.directory, capture_output=True, check=True)
    drill.expect("ConclaveCertificateEnds warning", "ConclaveCertificateEnds critical")
    path.write_bytes(old)


def refused(drill):
    """A principal without a rule asks for a key, again and again."""
    drill.expect("ConclaveRefusalsRise", meanwhile=drill.cluster.be_refused)


def burst(drill):
    """A principal that has never decrypted anything decrypts 2,000 items at once."""
    drill.wait_for(f"up offset {SECONDS['1d']}s == 1")
    files = ["--cert", drill.directory / "app.pem", "--cert-key", drill.directory / "app.key"]
    batches = ["--operation", "batch-decrypt", "--batch", "1000", "--requests", "2", "--callers", "1"]
    subprocess.run([*LOAD, *files, *batches], env=drill.cluster.env, capture_output=True, check=True)
    drill.expect("ConclaveDecryptsUnusual")


def archive(drill):
    """Gives the nodes an archive and a segment of records, but runs no `conclave audit archive`."""
    place = drill.directory / "archive"
    for node in NODES:
        with (drill.directory / f"node{node}.toml").open("a") as config:
            config.write(f"[archive]\nplace = '{place}'\nkeep_personal_data_days = 1\n")
        drill.nodes[node].stop()
        drill.start(node)
    subprocess.run([*LOAD, "--requests", "65536"], env=drill.cluster.env, capture_output=True, check=True)
    drill.expect("ConclaveArchiveLags")
    drill.cluster.run("audit", "archive", "--to", place)


def unsaved(drill):
    """Rotates a key, and takes no backup."""
    drill.cluster.run("key", "rotate", KEY)
    drill.expect("ConclaveBackupLags")
    drill.cluster.back_up()


def unstored(drill):
    """Starts a backup job whose repository cannot be written."""
    command = [PROGRAMS / "conclave", "cluster", "backup", "--to", drill.directory / "node1.toml/backups", "--every", "1s"]
    job = drill.processes.start("job", command, drill.cluster.env)
    drill.expect("ConclaveBackupAtRisk")
    job.stop()
    until(lambda: not drill.prometheus.query('conclave_backup_fault{kind="job_problem"} == 0') and "the job still counts")
    drill.cluster.back_up()


def locked_out(drill):
    """Two of three custodians get a certificate, rehearse with it, and it is revoked."""

    def rehearse(name, *options):
        files = ["--share", drill.directory / f"{name}.share", "--identity", drill.directory / f"{name}.identity"]
        drill.cluster.run("--profile", name, *options, "custody", "rehearse", *files)

    for name in ("alice", "bob"):
        key, path = drill.directory / f"{name}.revoked.key", drill.directory / f"{name}.revoked.pem"
        subprocess.run(["openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key], check=True)
        openssl = ["openssl", "x509", "-copy_extensions", "copy"]
        request = subprocess.check_output([*openssl, "-x509toreq", "-key", key, "-in", drill.directory / f"{name}.pem"])
        issue = [*openssl, "-req", "-CA", "ca.pem", "-CAkey", "ca.key", "-out", path]
        subprocess.run(issue, input=request, cwd=drill.directory, capture_output=True, check=True)
        rehearse(name, "--cert", path, "--cert-key", key)
        drill.cluster.run("access", "revoke", path)
    drill.expect("ConclaveCustodiansLockedOut")
    for name in ("alice", "bob"):
        rehearse(name)


def main():
    """Fails if an alert does not fire, or does not end after the repair."""
    scenes = {it.__name__: it for it in (killed, sealed, frozen, disk, certificate, refused, burst, archive, unsaved, unstored, locked_out)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pause", action="store_true", help="wait at each alert, so that you can try its runbook")
    parser.add_argument("scenes", nargs="*", metavar="SCENE", help=f"{', '.join(scenes)} [default: all]")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenes) - set(scenes):
        parser.error(f"there is no scene {unknown.pop()}")
    with tempfile.TemporaryDirectory(prefix="conclave-drill-") as directory, Processes(directory) as processes:
        drill = Drill(processes, arguments.pause)
        drill.calm()
        for name in arguments.scenes or scenes:
            began = time.monotonic()
            print(f"{name}: {scenes[name].__doc__}", flush=True)
            scenes[name](drill)
            drill.calm()
            print(f"  Repaired, and all alerts have ended ({time.monotonic() - began:.0f} s).", flush=True)
        # The drill has one cluster.
        of_regions = {"ConclaveHomeFenced", "ConclavePairWithoutHome", "ConclaveRegionCutOff", "ConclaveRenewalsStopped"}
        expected = ALERTS - of_regions - {"ConclaveLimitNears"}
        assert arguments.scenes or drill.fired == expected, f"no scene fires {expected - drill.fired}"


if __name__ == "__main__":
    main()
