"""Clusters of `conclaved dev` as homes and regions, and a relay that cuts a connection."""

import select
import socket
import ssl
import subprocess
import threading
import tomllib
from contextlib import nullcontext, suppress
from pathlib import Path

import requests
from harness import PATIENCE_S, Cluster, Failed, documents, run, split, until
from harness.programs import environment, words

FOR_EVER = "--until 2100-01-01T00:00:00Z"


class Site:
    """A cluster with one node. `site("key list")` runs a command as its administrator."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.ca = folder, str(folder / "ca.pem")
        self.variables = {"CONCLAVE_CONFIG": str(folder / "profiles.toml")}
        config = tomllib.loads((folder / "node1.toml").read_text())
        self.id = config["cluster"]["id"]
        self.addresses = {it: config[it]["listen"] for it in ("web", "kmip", "metrics", "console")}
        self.addresses |= {"api": config["cluster"]["members"][0]["api"]}
        self.http = session(self.ca)

    @classmethod
    def of(cls, cli: Cluster, region: str = "") -> "Site":
        return cls(cli.folder / "cluster" / region)

    def line(self, line: str, who: str = "admin") -> str:
        return f"conclave {line} --profile {who} --output json" + ("" if "--timeout" in line else " --timeout 60s")

    def attempt(self, line: str, who: str = "admin", stdin: bytes = b"", check: bool = False):
        return run(self.line(line, who), folder=self.folder, variables=self.variables, stdin=stdin, check=check)

    def __call__(self, line: str, who: str = "admin"):
        return next(reversed(documents(self.attempt(line, who, check=True).stdout)), None)

    def run(self, line: str, relay: "Relay | None" = None, **variables: str):
        """Runs any program, which dies when the relay cuts. Returns the last JSON object of its output."""
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with relay.turn if relay else nullcontext():
            child = subprocess.Popen(words(line), cwd=self.folder, env=environment(self.variables | variables), **pipes)
            if relay:
                relay.client = child
        try:
            output, errors = child.communicate(timeout=PATIENCE_S)
        finally:
            child.kill()
        if child.returncode != 0:
            raise Failed(f"`{line}` has failed: {output + errors}")
        return next(reversed(documents(output)), None)

    def findings(self) -> str:
        return str(documents(self.attempt("status").stdout)[-1]["findings"])

    def refusal(self, line: str, who: str = "admin") -> str:
        done = self.attempt(line, who)
        if done.returncode == 0:
            raise Failed(f"`{line}` was not refused: {done}")
        return (done.stdout + done.stderr).decode()

    def vote(self, line: str) -> None:
        for who in "alice", "bob":
            self(f"{line} --share {who}.share --identity {who}.identity", who)

    def token(self, principal: str, scope: str = "*") -> str:
        file = f"{principal}-{scope}.token"
        self(f"access credential create {principal} --for '{scope}' {FOR_EVER} --out '{file}'")
        return (self.folder / file).read_text().strip()

    def get(self, path: str, token: str = "") -> requests.Response:
        return self.http.get(
            f"https://{self.addresses['web']}/{path}", headers={"X-Vault-Token": token} if token else {}, timeout=PATIENCE_S
        )

    def vault(self, token: str, path: str, **body) -> requests.Response:
        url = f"https://{self.addresses['web']}/v1/{path}"
        return self.http.post(url, json=body, headers={"X-Vault-Token": token}, timeout=PATIENCE_S)

    def follow(self, home: "Site", port: str = "web") -> dict:
        line = f"region follow {home.id} --web {home.addresses[port]} --home-ca {home.ca}"
        try:
            return self(line)
        except Failed as refusal:
            if "--approve" not in str(refusal):
                raise
        self.vote(f"{line} --approve")
        return self.status()

    def cut_off(self, home: "Site") -> None:
        """The region keeps its leases, and calls a wrong port."""
        self.follow(home, "metrics")
        until(lambda: self.status()["problem"], "the region loses its home")

    def link(self, name: str, region: "Site") -> None:
        followed = region.follow(self)
        (self.folder / "offer").write_text(followed["offer"])
        self(f"region add {name} offer")
        self.vote(f"region approve {name} {followed['fingerprint']}")

    def share(self, keyring: str, name: str, lease: str) -> None:
        until(lambda: self.attempt(f"region share {keyring} {name} --lease {lease}").returncode == 0, "home hears the region")

    def pair_with(self, other: "Site", home: "Site") -> None:
        """This site proposes. It is the region, or it has taken over."""
        self(f"region pair --web {self.addresses['web']} --other-name main")
        fingerprints = [until(it.pair_fingerprint) for it in (other, self)]
        for site, fingerprint in zip((self, other), fingerprints, strict=True):
            site.vote(f"region approve-pair {fingerprint}")
        until(lambda: home.is_home_of(other if home is self else self), lambda: f"the pair forms: {self.pair()}, {other.pair()}")

    def pair(self) -> dict:
        return self("region status").get("pair") or {}

    def pair_fingerprint(self) -> str | None:
        """None until the other site has answered."""
        return pair["fingerprint"] if (pair := self.pair()).get("decision") else None

    def is_home_of(self, standby: "Site") -> bool:
        return [(it.get("state"), it.get("is_home")) for it in (self.pair(), standby.pair())] == [("paired", True), ("paired", False)]

    def is_fenced(self) -> bool:
        return bool((self.status() or {}).get("has_fenced"))

    def status(self) -> dict:
        return self("region status")["home"]

    def leased(self) -> set[str]:
        return {it["name"] for it in self.status()["keyrings"] if it["lease_left_ms"]}


def session(ca: str) -> requests.Session:
    http = requests.Session()
    http.trust_env, http.verify = False, ca
    return http


def tls(site: Site, certificate: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=site.ca)
    context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    return context


class Relay:
    """Passes connections on. After the client has sent `pieces` times, it kills the client's process, and closes both sides."""

    def __init__(self, to: str, pieces: int = 0, at: str = "127.0.0.1:0") -> None:
        self.to, self.listener, self.turn = to, socket.create_server(split(at)), threading.Lock()
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.cut_after(pieces)
        threading.Thread(target=self.listen, daemon=True).start()

    def cut_after(self, pieces: int) -> None:
        """With 0, it never cuts."""
        with self.turn:
            self.pieces, self.has_cut, self.client = pieces, False, None

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)

    def listen(self) -> None:
        with suppress(OSError), self.listener:
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(split(self.to)) as node:
            for it in client, node:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := (ready := select.select([client, node], [], [])[0][0]).recv(65_536):
                (node if ready is client else client).sendall(data)
                if ready is client and self.cuts():
                    return

    def cuts(self) -> bool:
        with self.turn:
            self.pieces -= 1
            if self.pieces == 0:
                self.has_cut = True
                if self.client:
                    self.client.kill()
            return self.pieces == 0
