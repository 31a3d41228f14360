"""Real nodes and a real Prometheus, for the test and for the drill."""

import json
import re
import urllib.error
import urllib.parse
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import harness

MONITORING = Path(__file__).resolve().parents[1]
RULES = (MONITORING / "alerts.yml").read_text()
ALERTS = set(re.findall(r"- alert: (\w+)", RULES))
KEY = "demo/first"


def until(missing):
    """Calls `missing` until it returns nothing. If this takes too long, fails with what it returns."""
    harness.until(lambda: not missing(), missing, pause_s=0.25)


def get(url):
    """The body of the answer. Uses no proxy."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as answer:
        return answer.read().decode()


class Processes(ExitStack):
    """Owns processes and stops them at the end. Their logs are in `directory`."""

    def __init__(self, directory):
        super().__init__()
        self.directory = Path(directory)

    def start(self, name, command, env=None):
        return self.enter_context(harness.Process(command, self.directory / f"{name}.log", env))


class Cluster:
    """Three nodes of `conclaved dev`, and the command line for them."""

    def __init__(self, processes):
        self.directory = processes.directory / "cluster"
        dev = processes.enter_context(harness.dev_cluster(processes.directory, nodes=3))
        self.process, self.env = dev.process, dev.variables
        self.metrics = self.env["CONCLAVE_METRICS"].split(",")
        self.back_up()

    def back_up(self):
        """Without a backup, an alert is pending."""
        self.run("cluster", "backup", "--to", self.directory / "backups")

    def run(self, *arguments, stdin=b"", fails=False):
        """Runs `conclave`, and returns its output."""
        done = harness.run(["conclave", *arguments], variables=self.env, stdin=stdin, check=False)
        assert (done.returncode != 0) == fails, f"conclave {arguments}: exit {done.returncode}, {done.stderr.decode()}"
        return done.stdout

    def not_ready(self):
        """The nodes that are not ready."""
        reasons = []
        for address in self.metrics:
            try:
                get(f"http://{address}/ready")
            except OSError as error:
                reasons.append(f"{address}: {error}")
        return reasons

    def use(self):
        """Encrypts and decrypts once."""
        self.run("decrypt", stdin=self.run("encrypt", KEY, stdin=b"hello"))

    def be_refused(self):
        """Asks for a use and a read that no rule allows. A refused use travels in a call that succeeds."""
        self.run("--profile", "alice", "key", "get", KEY, fails=True)
        self.run("--profile", "alice", "encrypt", KEY, stdin=b"hello", fails=True)


class Prometheus:
    """Runs with the example configuration, but with other targets and shorter intervals."""

    def __init__(self, processes, targets, rules):
        directory = processes.directory
        address = harness.free_address()
        config = (MONITORING / "prometheus.yml").read_text()
        config = re.sub(r"targets: .*", f"targets: {json.dumps(targets)}", config)
        (directory / "prometheus.yml").write_text(re.sub(r"_interval: .*", "_interval: 500ms", config))
        (directory / "alerts.yml").write_text(re.sub(r"interval: .*", "interval: 500ms", rules))
        command = [
            "prometheus",
            f"--config.file={directory}/prometheus.yml",
            f"--storage.tsdb.path={directory}/series",
            f"--web.listen-address={address}",
        ]
        processes.start("prometheus", command).says("Server is ready")
        self.url = f"http://{address}"

    def ask(self, path, **parameters):
        """The data in an answer of the API."""
        try:
            return json.loads(get(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{parameters}: {error.read().decode()}") from None

    def query(self, expression):
        """The labels of each result that is a number."""
        return [it["metric"] for it in self.ask("query", query=expression)["result"] if it["value"][1] != "NaN"]

    def alerts(self):
        """The alerts that are pending or firing."""
        return self.ask("alerts")["alerts"]
