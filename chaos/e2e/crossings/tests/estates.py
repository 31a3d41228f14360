"""The clusters in which one procedure runs, and what its people do and see between the rows."""

import hashlib
import shutil
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from harness import Failed, Process, dev_cluster, free_port, listens, run, split, until
from harness.ports import temporary_ports
from programs import restore
from scenes import PLAINTEXT
from sites import Relay, Site


class Estate(ExitStack):
    """A home that has a ciphertext of `pay/first`. `estate["eu"]` is another site, which starts when it is first named."""

    def open(self, nodes: int) -> None:
        self.enter_context(temporary_ports())
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.sites, self.running, self.relays, self.restored = {}, {}, {}, {}
        self.home = self.start("home", nodes=nodes)
        # What the rows have in braces. `run` keeps the files from before and after a restore apart.
        self.values = {"home": self.home, "run": 1, "ports": [free_port() for _ in range(2)]}
        self.add_key()

    def add_key(self) -> None:
        self.home("key create pay/first")
        self.home("access add 'allow app user on pay'")
        self.token, self.ciphertexts = self.home.token("app"), []
        self.encrypt("home")

    def __getitem__(self, name: str) -> Site:
        return self.sites.get(name) or self.start(name)

    def start(self, name: str, **options) -> Site:
        (self.folder / name).mkdir(exist_ok=True)
        self.running[name] = self.enter_context(ExitStack())
        cli = self.running[name].enter_context(dev_cluster(self.folder / name, **options))
        if name not in self.sites:
            self.sites[name] = Site.of(cli)
            self.relays[name] = self.enter_context(closing(Relay(self[name].addresses["api"])))
        return self[name]

    def stop(self, name: str) -> None:
        self[name].http.close()
        self.running.pop(name).close()

    def restart(self, **options) -> None:
        """Fails unless the custodians' files unseal home."""
        self.stop("home")
        self.start("home", **options)

    def act(self, row, pieces: int = 0, timeout: str = "60s") -> bool:
        """Whether the row has reported success. With `pieces`, a relay cuts it."""
        site, relay = self[row.at], self.relays[row.at]
        relay.cut_after(pieces)
        line = f"{row.name.format(**self.values)} --timeout {timeout}" + f" --endpoint {relay.address}" * bool(pieces)
        try:
            self.said = site.run(site.line(line, row.who), relay)
        except Failed as error:
            self.said = error
        self.was_cut = relay.has_cut
        relay.cut_after(0)
        return not isinstance(self.said, Failed)

    def in_background(self, line: str, who: str) -> Process:
        return self.enter_context(
            Process(f"conclave {line} --profile {who} --timeout 60s", self.home.folder / f"{who}.log", self.home.variables)
        )

    def encrypt(self, name: str) -> None:
        answer = until(lambda: self[name].vault(self.token, "pay/encrypt/first", plaintext=PLAINTEXT))
        self.ciphertexts.append(answer.json()["data"]["ciphertext"])

    def opened(self, name: str) -> set[str]:
        """The ciphertexts that open in a site."""
        found = set()
        for it in self.ciphertexts:
            if not (answer := self[name].vault(self.token, "pay/decrypt/first", ciphertext=it)):
                # A node reads no body of an unknown token, and so ends the connection.
                self[name].http.close()
            elif answer.json()["data"]["plaintext"] == PLAINTEXT:
                found.add(it)
        return found

    def opens(self, name: str) -> bool:
        return self.opened(name) == set(self.ciphertexts)

    def add_region(self, lease: str = "1h", name: str = "eu") -> None:
        self.home.link(name, self[name])
        self.home.share("pay", name, lease)
        until(lambda: self.opens(name), "the region serves")

    def add_standby(self) -> None:
        """The sites of the pair call each other `main` and `twin`."""
        self.add_region(name="twin")
        self["twin"].pair_with(self.home, home=self.home)

    def back_up(self, name: str) -> None:
        site = self[name]
        (site.folder.parent / "backup").unlink(missing_ok=True)
        site("backup take --out ../backup")
        self.shares = {it: it.read_bytes() for it in site.folder.iterdir() if it.suffix in (".share", ".identity")}
        self.verifier_key = site("audit root")["verifier_key"]

    def restore(self, name: str, with_records: bool = False, options: str = "") -> None:
        """Loses all that came after the backup."""
        records = "--records records --checkpoint checkpoint" if with_records else ""
        if with_records:
            site = self[name]
            (self.folder / name / "records").write_bytes(site.attempt("audit list --start 0 --limit 100000", check=True).stdout)
            (self.folder / name / "checkpoint").write_text(site("audit root")["checkpoint"])
        self.stop(name)
        for file, data in self.shares.items():
            file.write_bytes(data)
        # `restore` reads the members from the configuration, and takes them out.
        config = self[name].folder / "node1.toml"
        config.write_text(self.restored.setdefault(name, config.read_text()))
        self[name].run("openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out node1.key")
        restore(self.folder / name, f"--file backup {records} {options} --verifier-key {self.verifier_key} --accept-loss")
        self.start(name)
        self.values["run"] += 1

    def configure(self, old: str, new: str) -> None:
        file = self.home.folder / "node1.toml"
        file.write_text(file.read_text().replace(old, new))

    def relay_own_address(self) -> None:
        """For commands that ignore --endpoint: the node moves aside, and the relay takes its address."""
        api = self.home.addresses["api"]
        self.stop("home")
        self.configure("[node]", "[node]\nbind = '127.0.0.2'")
        self.relays["home"] = self.enter_context(closing(Relay(f"127.0.0.2:{split(api)[1]}", at=api)))
        self.start("home")

    def start_without_ceremony(self) -> None:
        self.stop("home")
        shutil.rmtree(self.home.folder / "node1")
        self.ciphertexts.clear()
        for it in *self.home.folder.glob("*.share"), *self.home.folder.glob("*.token"):
            it.unlink()
        self.home.run("conclaved format --config node1.toml")
        key = run("openssl pkey -in node1.key -pubout -outform der", folder=self.home.folder).stdout
        self.values["node_key"] = hashlib.sha256(key).hexdigest()[:24]
        self.running["home"] = self.enter_context(ExitStack())
        node = self.running["home"].enter_context(Process("conclaved --config node1.toml", self.home.folder / "node1.log"))
        node.until(lambda: listens(self.home.addresses["api"]), "it listens")
        # Waits for the election.
        self.home("access whoami")
