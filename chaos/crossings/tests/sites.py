"""Clusters of `conclaved dev` as homes and regions, and a relay that cuts a connection."""

import select
import socket
import ssl
import threading
import tomllib
from contextlib import suppress
from pathlib import Path

import requests
from harness import PATIENCE_S, Cluster, Failed, documents, run, split, until

FOR_EVER = "--until 2100-01-01T00:00:00Z"


class Site:
    """A cluster with one node. `site("key list")` runs a command as its administrator."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.ca = folder, str(folder / "ca.pem")
        self.variables = {"CONCLAVE_CONFIG": str(folder / "profiles.toml")}
        config = tomllib.loads((folder / "node1.toml").read_text())
        self.id = config["cluster"]["id"]
        self.addresses = {it: config[it]["listen"] for it in ("web", "kmip", "metrics")} | {"api": config["cluster"]["members"][0]["api"]}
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
        return self(f"region follow {home.id} --web {home.addresses[port]} --home-ca {home.ca}")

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
    """Passes one connection on. After the client has sent `pieces` times, it calls `on_cut`, and closes both sides."""

    def __init__(self, to: str, pieces: int, on_cut) -> None:
        self.listener, self.has_cut = socket.create_server(("127.0.0.1", 0)), False
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.serve, args=(to, pieces, on_cut), daemon=True).start()

    def serve(self, to: str, pieces: int, on_cut) -> None:
        with suppress(OSError), self.listener, self.listener.accept()[0] as client, socket.create_connection(split(to)) as node:
            for it in client, node:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while pieces:
                ready = select.select([client, node], [], [])[0][0]
                if not (data := ready.recv(65_536)):
                    return
                (node if ready is client else client).sendall(data)
                pieces -= ready is client
            self.has_cut = True
            on_cut()
