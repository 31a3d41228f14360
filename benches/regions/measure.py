"""Measures a home and two regions, and races revocations against a link that is cut. Fails if a use follows a revocation."""

import argparse
import math
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import mean, median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from clusters import BODY, Caller, Cluster
from harness import until

ROUND_TRIP_S = 0.15
SHORT_LEASE_S = 2
WAIT_MAX_S = SHORT_LEASE_S * 17 / 16
# An idle region reports to home this often (`LINK_HOLD_MAX`).
REPORTS_APART_S = 4
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# `steady` has the default lease, and `short` is for the races.
STEADY = "steady/key"
RACED = [f"short/key-{it}" for it in range(25)]
PROBED = "short/probed"


class World:
    """A home, and two regions that have its keyrings. The benchmark itself runs in home's namespace."""

    def __init__(self, stack: ExitStack) -> None:
        self.folder = Path(stack.enter_context(TemporaryDirectory()))
        self.home, *self.regions = (Cluster(stack, self.folder / it) for it in ("home", "eu", "us"))
        stack.enter_context(self.home.namespace.entered())
        self.admin = stack.enter_context(self.home.admin())
        self.admin.add_rules("allow bench user on *")
        for key in (STEADY, PROBED, *RACED):
            self.admin.create_key(key)
        self.home.run("access", "credential", "create", "bench", "--for", "*", "--until", "2100-01-01T00:00:00Z", "--out", "token")
        self.token = (self.home.folder / "token").read_text().strip()
        self.links = [self.home.link(it, number, ROUND_TRIP_S) for number, it in enumerate(self.regions)]
        self.share(STEADY, "1m")

    def share(self, key: str, lease: str) -> None:
        """Shares the key's keyring with both regions."""
        for region in self.regions:
            self.home.run("region", "share", key.split("/")[0], region.name, "--lease", lease)
        self.wait_for(key)

    def wait_for(self, key: str) -> None:
        """Waits until each node of each region serves the key."""
        for region in self.regions:
            for node in range(3):
                until(partial(Caller(region, node, self.token).encrypts, key), f"a region serves {key}")


class Window(NamedTuple):
    """Uses a second, and the CPU of three clusters in cores."""

    rate: float
    region: float
    home: float
    alone: float


class Race(NamedTuple):
    """One suspension: its times by the monotonic clock, and how many later uses succeeded."""

    began: float
    acknowledged: float
    late_uses: int


def spread_ms(times_s: Iterable[float]) -> str:
    """Percentiles by the nearest rank."""
    ordered = sorted(times_s)
    ranks = {"min": 0, "p50": 0.5, "p90": 0.9, "p99": 0.99, "max": 1} if ordered else {}
    return ", ".join(f"{name} {1e3 * ordered[max(0, math.ceil(it * len(ordered)) - 1)]:.0f}" for name, it in ranks.items()) or "none"


def p50_s(world: World, cluster: Cluster) -> float:
    """One caller, at each node in turn."""
    callers, times = [Caller(cluster, it, world.token) for it in range(3)], []
    for caller in callers * 200:
        began = time.perf_counter()
        if not caller.encrypts(STEADY):
            sys.exit("a use has failed")
        times.append(time.perf_counter() - began)
    return median(times)


def latency(world: World, count: int) -> None:
    """Compares a use in a region with one at home, in alternating rounds."""
    rounds = [(p50_s(world, world.regions[0]), p50_s(world, world.home)) for _ in range(count)]
    there, here = (1e3 * median(it) for it in zip(*rounds, strict=True))
    print(f"p50: {there:.2f} ms in a region, {here:.2f} ms at home, ratio {median(a / b for a, b in rounds):.2f} (target 1.2)")


def window(world: World, alone: Cluster, seconds: int, is_loaded: bool) -> Window:
    """Measures all clusters over the same time, with or without full load on the first region."""
    region, script, uses = world.regions[0], world.folder / "load.lua", 0
    script.write_text(f'wrk.method = "POST"\nwrk.body = [[{BODY}]]\nwrk.headers["X-Vault-Token"] = "{world.token}"\n')
    began, before = time.monotonic(), [(it, it.cpu_s()) for it in (region, world.home, alone)]
    if is_loaded:
        url = f"https://{region.web[0]}/v1/steady/encrypt/key"
        with region.namespace.entered():
            said = subprocess.check_output(["wrk", "-t1", "-c64", f"-d{seconds}", "-s", str(script), url], text=True)
        if "Non-2xx" in said:
            sys.exit(f"uses have failed: {said}")
        uses = int(re.findall(r"(\d+) requests in", said)[0])
        if not uses:
            sys.exit(f"no use has finished, so raise --seconds: {said}")
    else:
        time.sleep(seconds)
    took_s = time.monotonic() - began
    return Window(uses / took_s, *((it.cpu_s() - cpu_s) / took_s for it, cpu_s in before))


def load(world: World, count: int, seconds: int) -> None:
    """What regions cost their home. A cluster without regions runs beside it, and also shows what a busy machine alone changes."""
    rounds = []
    with ExitStack() as stack:
        alone = Cluster(stack, world.folder / "alone")
        for _ in range(count):
            # The region's last report of a load must not count as idle work.
            time.sleep(REPORTS_APART_S)
            rounds.append((window(world, alone, seconds, is_loaded=False), window(world, alone, seconds, is_loaded=True)))
    idle, busy = (Window(*map(mean, zip(*it, strict=True))) for it in zip(*rounds, strict=True))
    print(f"CPU in ms for each second, mean of {count} rounds of {seconds} s:")
    for name, it in (("regions idle", idle), ("one region loaded", busy)):
        print(f"  {name}: cluster without regions {1e3 * it.alone:.1f}, home {1e3 * it.home:.1f}, region {1e3 * it.region:.1f}")
    own, added, links = busy.region - idle.region, busy.home - idle.home, busy.home - busy.alone
    print(f"{busy.rate:.0f} uses/s in a region, at {1e6 * own / busy.rate:.0f} µs of its CPU each. Home's CPU for each use (target 2 %):")
    for name, cores in (("added by the load", added), ("above the cluster without regions", links), ("all, with its idle cost", busy.home)):
        print(f"  {name}: {1e6 * cores / busy.rate:.2f} µs, {cores / own:.2%}")
    print("  added, by round:", ", ".join(f"{(b.home - a.home) / (b.region - a.region):.2%}" for a, b in rounds))
    link = (idle.home - idle.alone) / len(world.regions)
    # A busy machine can make idle work cheaper. That saving is taken out, and the load never counts as a gain.
    loaded = max(0, added, added - (busy.alone - idle.alone))
    print(
        f"on paper, ten regions serve {10 * busy.rate:.0f} uses/s; home needs {1e3 * idle.alone:.1f} + 10 x ({1e3 * link:.1f} for a link"
        f" + {1e3 * loaded:.1f} for its load) = {1e3 * (idle.alone + 10 * (link + loaded)):.0f} ms of CPU a second"
    )


def revocations(world: World) -> None:
    """How long a suspension takes while all links are up."""
    times = []
    for _ in range(20):
        time.sleep(random.uniform(0, 2 * ROUND_TRIP_S))
        began = time.monotonic()
        world.admin.suspend_key(STEADY)
        times.append((time.monotonic() - began) / ROUND_TRIP_S)
        world.admin.resume_key(STEADY)
    print(f"suspension with all links up: median {median(times):.1f} round trips, longest {max(times):.1f} (target 3)")


def cut(world: World, probe: Caller) -> float:
    """Cuts the first region off, and returns for how long the probed node goes on serving."""
    world.links[0].cut()
    began = time.monotonic()
    until(lambda: not probe.encrypts(PROBED), "the region stops")
    return time.monotonic() - began


def heal(world: World, probe: Caller) -> None:
    """Checks that the node still refuses, and brings the link back."""
    if probe.encrypts(PROBED):
        sys.exit("a region serves again while it is cut off")
    world.links[0].heal()


def outages(world: World) -> None:
    """One cut for each node, while no key changes. A lease counts from its request, so a part of it has passed before the cut."""
    served = []
    for node in range(3):
        time.sleep(SHORT_LEASE_S)
        probe = Caller(world.regions[0], node, world.token)
        served.append(cut(world, probe))
        heal(world, probe)
        world.wait_for(PROBED)
    print(f"cut off with a lease of {SHORT_LEASE_S} s, a region served for {min(served):.2f} to {max(served):.2f} s, and then refused")


def ready_callers(world: World, key: str) -> list[Caller]:
    """One caller in each cluster, which has just used the key. The region that will be cut off is first."""
    callers = [Caller(it, random.randrange(3), world.token) for it in (*world.regions, world.home)]
    for caller in callers:
        until(partial(caller.encrypts, key), f"a node serves {key}")
    return callers


def race(world: World, cut_at: float, key: str, callers: list[Caller]) -> Race:
    """Suspends the key about when the link is cut, and then tries to use it everywhere."""
    time.sleep(max(0, cut_at + random.uniform(-2 * ROUND_TRIP_S, 3 * ROUND_TRIP_S) - time.monotonic()))
    began = time.monotonic()
    world.admin.suspend_key(key)
    return Race(began, time.monotonic(), sum(it.encrypts(key) for it in callers))


def commits(world: World) -> list[tuple[float, float]]:
    """For each raced key, a time before and a time after home has applied its suspension. Listings do not wait for regions."""
    before, seen = time.monotonic(), dict[str, tuple[float, float]]()

    def look() -> bool:
        nonlocal before
        asked = time.monotonic()
        for key in world.admin.list_keys("short/", state="suspended"):
            seen.setdefault(key.name, (before, time.monotonic()))
        before = asked
        return len(seen) == len(RACED)

    until(look, "home lists the suspensions", pause_s=0.005)
    return [seen[it] for it in RACED]


def races(world: World, count: int) -> int:
    """Cuts the first region off again and again. Returns how many uses have followed a revocation."""
    results, served = list[tuple[Race, tuple[float, float]]](), list[float]()
    with ThreadPoolExecutor(len(RACED) + 1) as pool:
        while len(results) < count:
            callers = list(pool.map(partial(ready_callers, world), RACED))
            probe, cut_at = Caller(world.regions[0], len(served), world.token), time.monotonic() + 3 * ROUND_TRIP_S
            committed, racing = pool.submit(commits, world), pool.map(partial(race, world, cut_at), RACED, callers)
            time.sleep(max(0, cut_at - time.monotonic()))
            served.append(cut(world, probe))
            results.extend(zip(racing, committed.result(), strict=True))
            heal(world, probe)
            list(pool.map(world.admin.resume_key, RACED))
            world.wait_for(PROBED)
    print(f"cut off {len(served)} times amid suspensions, it served for {min(served):.2f} to {max(served):.2f} s")
    late = sum(it.late_uses for it, _ in results)
    # In the other races, the region has confirmed the change before the cut.
    slow = [(it, commit) for it, commit in results if it.acknowledged - it.began > SHORT_LEASE_S / 2]
    print(f"{len(results)} races: {late} later uses succeeded. {len(slow)} waited for the lease, in ms (target {1e3 * WAIT_MAX_S:.0f}):")
    print(f"  call to commit, at most: {spread_ms(after - it.began for it, (_, after) in slow)}")
    for name, waits in (
        ("commit to acknowledgement, at most", [it.acknowledged - max(it.began, before) for it, (before, _) in slow]),
        ("commit to acknowledgement, at least", [it.acknowledged - after for it, (_, after) in slow]),
        ("whole call", [it.acknowledged - it.began for it, _ in slow]),
    ):
        print(f"  {name}: {spread_ms(waits)}; {sum(it > WAIT_MAX_S for it in waits)} over the target")
    return late


def stop(number: int, _: object) -> None:
    """Unwinds the stack. A second signal must not interrupt the removal of the namespaces."""
    for it in STOP_SIGNALS:
        signal.signal(it, signal.SIG_IGN)
    sys.exit(128 + number)


def main() -> bool:
    """Whether a use has followed a revocation."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--rounds", type=int, default=4, help="alternating rounds, for the latency and for the CPU")
    parser.add_argument("--seconds", type=int, default=12, help="how long each round is idle, and how long it is loaded")
    parser.add_argument("--races", type=int, default=1_000, help=f"{len(RACED)} races share one cut of the link")
    arguments = parser.parse_args()
    if min(arguments.rounds, arguments.seconds, arguments.races) < 1:
        parser.error("--rounds, --seconds and --races must be at least 1")
    if os.geteuid() != 0:
        sys.exit("the benchmark makes network namespaces: run it as root")
    for program, package in (("ip", "iproute2"), ("wrk", "wrk")):
        if not shutil.which(program):
            sys.exit(f"`{program}` is missing: apt-get install {package}")
    for it in STOP_SIGNALS:
        signal.signal(it, stop)
    with ExitStack() as stack:
        world = World(stack)
        latency(world, arguments.rounds)
        load(world, arguments.rounds, arguments.seconds)
        revocations(world)
        world.share(PROBED, f"{SHORT_LEASE_S}s")
        outages(world)
        return races(world, arguments.races) > 0


if __name__ == "__main__":
    sys.exit(main())
