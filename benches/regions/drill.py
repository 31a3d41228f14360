"""The yearly drill of two sites under load: pair them, switch over and back, lose home, take over, and return.

Fails if a program loses a call, a change pauses for too long, or a ciphertext does not open in both sites.
"""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

from far import Relay
from harness import Failed, documents, run, until
from load import Load, Lost, Tally
from programs import MESSAGE, Ciphertext, Failure, Grpc, Kmip, Program, Vault, latency
from sites import KEYRING, Site, scratch

PAUSE_MAX_S = 5
APIS: tuple[type[Program], ...] = Grpc, Vault, Kmip
# The last one wraps the objects of KMIP.
KEYS = {"software": "software", "idle": "software", "hsm": "hsm", "kmip": "hsm"}
USED = ["software", "hsm"]


class Drill:
    """`north` begins as home, and `south` as its region. All programs keep the certificate and the credential that north gave them."""

    def __init__(self, stack: ExitStack, folder: Path, nodes: int, round_trip_s: float) -> None:
        self.sites = self.north, self.south = Site(stack, folder / "north", nodes), Site(stack, folder / "south", nodes)
        # Each leads to the web ports of its site.
        self.relays = {it: Relay("127.0.0.1", it.web, round_trip_s) for it in self.sites}
        self.ciphertexts: list[Ciphertext] = []
        self.problems: list[str] = []
        self._commands: Counter[str] = Counter()
        for it in self.sites:
            it.open()
        self.north.admit_programs()
        for key, protection in KEYS.items():
            self.north(f"key create {KEYRING}/{key} --protection {protection}")
        self._keys = {Grpc: USED, Vault: USED, Kmip: [Kmip(self.north, self.north, 0).create("")]}

    def link(self) -> None:
        north, south = self.sites
        with self._step("link"):
            followed = self._order(south, f"region follow {north.cluster.id} --web {self._web(north)} --home-ca {north.ca}")
            (north.folder / "offer").write_text(followed["offer"])
            self._order(north, "region add south offer")
            self._vote(north, f"region approve south {followed['fingerprint']}")
            until(lambda: north("region status")["regions"][0]["round_trip_ms"], "north hears south")
            self._vote(north, f"region hsm give {south('region hsm status')['fingerprint']}")
            self._vote(south, f"region hsm take {north('region hsm status')['fingerprint']}")
            self._order(north, f"region share {KEYRING} south")
            self._wait_until_served(south)

    def pair(self) -> None:
        with self._step("pair", users=self.sites):
            self._order(self.south, f"region pair --web {self._web(self.south)} --other-name north")
            for site, fingerprint in zip(self.sites, reversed(self._proposal()), strict=True):
                self._vote(site, f"region approve-pair {fingerprint}")
            self._wait_until_paired(home=self.north)
        for site, role in zip(self.sites, ("at home", "in the standby"), strict=True):
            print(f"  one caller {role}: {latency(Grpc(site, self.north, 0))}")

    def switch_over_and_back(self, times: int) -> None:
        times_s = []
        with self._step(f"switch over and back {times} times", users=self.sites, changers=self.sites) as load:
            for home, standby in [self.sites, self.sites[::-1]] * times:
                began = time.monotonic()
                self._order(home, f"region switch-over {standby.name}")
                times_s.append(time.monotonic() - began)
                load.go_on()
        print(f"  one command took {median(times_s):.1f} s, and at most {max(times_s):.1f} s")
        self.open_everything()

    def lose_home(self) -> None:
        """North makes versions and an object that south never hears of, and dies."""
        with self._step("cut the link, and kill north", users=[self.south]):
            for it in self.relays.values():
                it.cut()
            self._lone_records = self.north("audit root")["size"]
            grpc, kmip = Grpc(self.north, self.north, 0), Kmip(self.north, self.north, 0)
            for key in USED:
                # The command waits for south in vain.
                self.north.cluster.attempt(f"key rotate {KEYRING}/{key}", timeout="2s")
                self.ciphertexts.append(grpc.encrypt(key, version=2))
            self.ciphertexts.append(kmip.encrypt(kmip.create("")))
            self.north.kill()

    def take_over(self) -> None:
        with self._step("take over", users=[self.south]):
            self._vote(self.south, "region take-over")
            # North has made versions of these keys, too.
            for key in USED:
                self.south(f"key rotate {KEYRING}/{key}")

    def start_old_home(self) -> None:
        with self._step("start north again", users=[self.south], changers=[self.south]):
            for it in self.relays.values():
                it.heal()
            self.north.cluster.start()
            began = time.monotonic()
            until(lambda: self.north("region status")["home"]["has_fenced"], "north is fenced")
            fenced_s = time.monotonic() - began
            for node in self.north.nodes:
                node.wait_until_unsealed()
            for number, api in enumerate(APIS):
                program = api(self.north, self.north, number)
                for call in partial(program.encrypt, self._keys[api][0]), partial(program.create, "00" * 16):
                    with suppress(Failure):
                        call()
                        self.problems.append(f"the fence has not stopped {program}")
        print(f"  north was fenced {fenced_s:.1f} s after it had a leader")

    def merge(self) -> None:
        with self._step("merge", users=[self.south], changers=[self.south]):
            self._proposal()
            for site in self.sites:
                self._vote(site, "region merge")
            self._wait_until_paired(home=self.south)
            self._wait_until_served(self.north)
        self._find_lone_records()

    def go_back(self) -> None:
        with self._step("return to north", users=self.sites, changers=self.sites):
            self._order(self.south, "region switch-over north")
        self.open_everything()

    def open_everything(self) -> None:
        """Each ciphertext in each site, through the API that has made it."""
        tally = Tally()

        def open_all(site: Site, number: int) -> None:
            program = APIS[number](site, self.north, number)
            with suppress(Lost):
                for it in (it for it in self.ciphertexts if it.api is APIS[number]):
                    if tally.call(program, partial(program.decrypt, it)) != MESSAGE:
                        raise Failed(f"{program} has got a wrong plaintext")

        self.north("region wait")
        with ThreadPoolExecutor(len(APIS) * len(self.sites)) as pool:
            for it in [pool.submit(open_all, site, number) for site in self.sites for number in range(len(APIS))]:
                it.result()
        print(f"open {len(self.ciphertexts)} ciphertexts in both sites\n  uses: {tally}")
        if tally.lost:
            self.problems.append("a ciphertext does not open")

    @contextmanager
    def _step(self, name: str, users: Sequence[Site] = (), changers: Sequence[Site] = ()) -> Iterator[Load]:
        """Programs of each API run in these sites, from before the step until after it."""
        print(name)
        load = Load(self.ciphertexts)
        for number, api in enumerate(APIS):
            for site in users:
                load.add_user(api(site, self.north, number), self._keys[api])
            for site in changers:
                load.add_changer(api(site, self.north, number))
        self._commands.clear()
        try:
            with load:
                load.go_on()
                began = time.monotonic()
                yield load
                took_s = time.monotonic() - began
                load.go_on()
            print(f"  {took_s:.1f} s; commands: {', '.join(f'{n} of {who}' for who, n in self._commands.items()) or 'none'}")
        finally:
            self._report(name, load)

    def _report(self, step: str, load: Load) -> None:
        for kind, tally in ("uses", load.uses), ("changes", load.changes):
            if tally.calls:
                print(f"  {kind}: {tally}")
            if tally.lost:
                self.problems.append(f"{step}: {tally.lost} {kind} are lost")
        if load.changes.longest_s >= PAUSE_MAX_S:
            self.problems.append(f"{step}: a change has paused for {PAUSE_MAX_S} s or more")

    def _order(self, site: Site, line: str) -> Any:
        """Runs a command that counts. Those that only read do not."""
        self._commands["the operator"] += 1
        return site(line)

    def _vote(self, site: Site, line: str) -> None:
        self._commands[f"each custodian of {site.name}"] += 1
        site.vote(line)

    def _web(self, site: Site) -> str:
        return ",".join(self.relays[site].addresses)

    def _proposal(self) -> list[str]:
        """Waits until both sites have it, and returns their fingerprints."""
        return [until(partial(_fingerprint, it), f"{it.name} has the proposal") for it in self.sites]

    def _wait_until_paired(self, home: Site) -> None:
        until(lambda: all((_pair(it).get("state"), _pair(it).get("is_home")) == ("paired", it is home) for it in self.sites), "the pair")

    def _wait_until_served(self, site: Site) -> None:
        def serves(node: int) -> bool:
            with suppress(Failure):
                return all(api(site, self.north, node).encrypt(key) for api in APIS for key in self._keys[api])
            return False

        for node in range(len(site.nodes)):
            until(partial(serves, node), f"{site.name} serves", pause_s=0.2)

    def _find_lone_records(self) -> None:
        """South's log must cover the rotations that north has made behind the cut link."""
        profiles = self.south.folder / "profiles.toml"
        profiles.write_text("".join(_profile(it) for it in self.sites))
        line = f"conclave audit list --profile south --region north --keyring {KEYRING} --limit 10000000 --timeout 60s --output json"

        def covered() -> list[Any]:
            listed = documents(run(line, variables={"CONCLAVE_CONFIG": str(profiles)}).stdout)
            lone = [it for it in listed if it["region"] == "north" and it["sequence"] >= self._lone_records]
            return [it for it in lone if it["covered_by_home"] and it["record"]["operation"] == "RotateKey"]

        until(lambda: len(covered()) == len(USED), "south lists north's last rotations", pause_s=2)
        print(f"  `audit list --region north` has north's {len(USED)} last rotations, under a root in south's log")


def _pair(site: Site) -> dict[str, Any]:
    return site("region status").get("pair") or {}


def _fingerprint(site: Site) -> str:
    """Empty until the site has the other site's answer. Only then can custodians approve."""
    pair = _pair(site)
    return pair["fingerprint"] if pair.get("decision") else ""


def _profile(site: Site) -> str:
    files = f"ca = '{site.ca}'\ncert = '{site.folder}/admin.pem'\ncert_key = '{site.folder}/admin.key'"
    return f"[profiles.{site.name}]\nendpoints = {[it.api for it in site.nodes]}\n{files}\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--nodes", type=int, choices=(1, 3, 5), default=3, help="in each site")
    parser.add_argument("--times", type=int, default=10, help="how often to switch over and back")
    parser.add_argument("--round-trip-ms", type=float, default=50, help="between the sites")
    parser.add_argument("--keep", metavar="FOLDER", type=Path, help="an empty folder for the nodes' data and logs, which stay")
    arguments = parser.parse_args()
    if arguments.times < 1:
        parser.error("--times must be at least 1")
    with ExitStack() as stack:
        folder = scratch(stack)
        drill = Drill(stack, (arguments.keep or folder).resolve(), arguments.nodes, arguments.round_trip_ms / 1e3)
        drill.link()
        drill.pair()
        drill.switch_over_and_back(arguments.times)
        drill.lose_home()
        drill.take_over()
        drill.start_old_home()
        drill.merge()
        drill.go_back()
    sys.exit("\n".join(drill.problems) or None)


if __name__ == "__main__":
    main()
