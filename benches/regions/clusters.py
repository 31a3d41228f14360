"""Clusters of `conclaved dev`, which the command line links as an operator would."""

import ctypes
import http.client
import json
import ssl
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from conclave import Client
from far import Relay
from harness import dev_cluster, run, until
from namespaces import Namespace

BODY = '{"plaintext":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="}'


class Cluster:
    """Three nodes in one process, in a network namespace of their own."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.name, self.folder = folder.name, folder / "cluster"
        self.namespace = Namespace(stack, self.name)
        folder.mkdir()
        with self.namespace.entered():
            dev = stack.enter_context(dev_cluster(folder, nodes=3))
        self._process, self.variables = dev.process.child, dev.variables
        self.web = self.variables["CONCLAVE_WEB"].split(",")
        self.tls = ssl.create_default_context(cafile=self.variables["CONCLAVE_CA"])

    def run(self, *words: str, who: str = "admin") -> Any:
        """Runs `conclave`, and returns its JSON."""
        identity = {"CONCLAVE_CERT": f"{who}.pem", "CONCLAVE_CERT_KEY": f"{who}.key"}
        with self.namespace.entered():
            return json.loads(run(["conclave", "--output", "json", *words], folder=self.folder, variables=self.variables | identity).stdout)

    def admin(self) -> Client:
        """The Python client. gRPC connects from threads of its own, so all calls must come from this cluster's namespace."""
        ca, cert, key = (self.variables[f"CONCLAVE_{it}"] for it in ("CA", "CERT", "CERT_KEY"))
        return Client(self.variables["CONCLAVE_ENDPOINTS"], ca=ca, cert=cert, cert_key=key, deadline_s=30)

    def link(self, region: "Cluster", number: int, round_trip_s: float) -> Relay:
        """Makes `region` a region of this cluster, and returns the relay that delays the link.

        `conclaved dev` listens only on loopback, and its certificates name only loopback. So each end of the veth pair has a relay.
        """
        name, host = region.name, self.namespace.join(region.namespace, number)
        with self.namespace.entered():
            link = Relay(host, self.web, round_trip_s)
        with region.namespace.entered():
            entrance = Relay("127.0.0.1", link.addresses, 0)
        home = self.run("region", "status")["cluster_id"]
        options = [*(f"--web={it}" for it in entrance.addresses), "--home-ca", self.variables["CONCLAVE_CA"]]
        followed = region.run("region", "follow", home, *options)
        (self.folder / "offer").write_text(followed["offer"])
        self.run("region", "add", name, "offer")
        for who in ("alice", "bob"):
            share = ["--share", f"{who}.share", "--identity", f"{who}.identity"]
            self.run("region", "approve", name, followed["fingerprint"], *share, who=who)
        until(lambda: all(it["round_trip_ms"] for it in self.run("region", "status")["regions"]), "home hears the region")
        return link

    def cpu_s(self) -> float:
        """The CPU time of all nodes so far."""
        clock = ctypes.c_int()
        if error := ctypes.CDLL(None).clock_getcpuclockid(self._process.pid, ctypes.byref(clock)):
            raise OSError(error, f"the cluster {self.name} has no CPU clock")
        return time.clock_gettime(clock.value)


class Caller:
    """One connection to Vault's API of one node. It never repeats a call."""

    def __init__(self, cluster: Cluster, node: int, token: str) -> None:
        self._connection = http.client.HTTPSConnection(cluster.web[node % 3], context=cluster.tls, timeout=30)
        # A second connection would begin in the wrong namespace.
        self._connection.auto_open = 0
        with cluster.namespace.entered():
            self._connection.connect()
        self._token = token

    def encrypts(self, key: str) -> bool:
        """Whether the node has encrypted."""
        keyring, name = key.split("/")
        self._connection.request("POST", f"/v1/{keyring}/encrypt/{name}", BODY, {"X-Vault-Token": self._token})
        answer = self._connection.getresponse()
        answer.read()
        return answer.status == 200
