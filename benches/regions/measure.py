"""Measures a home and two regions, and races revocations against a link that is cut. Fails if a use follows a revocation."""

import argparse
import random
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from clusters import BODY, Caller, Cluster, until

ROUND_TRIP_S = 0.15
SHORT_LEASE_S = 2
# `steady` has the default lease, and `short` is for the races.
STEADY = "steady/key"
RACED = [f"short/key-{it}" for it in range(20)]
PROBED = "short/probed"


class World:
    """A home, and two regions that have its keyrings."""

    def __init__(self, stack: ExitStack, binaries: Path) -> None:
        self.folder = Path(stack.enter_context(TemporaryDirectory()))
        self.home, *self.regions = (Cluster(stack, binaries, self.folder / it) for it in ("home", "eu", "us"))
        self.admin = stack.enter_context(self.home.admin())
        self.admin.add_rules("allow bench user on *")
        for key in (STEADY, PROBED, *RACED):
            self.admin.create_key(key)
        self.home.run("access", "credential", "create", "bench", "--for", "*", "--until", "2100-01-01T00:00:00Z", "--out", "token")
        self.token = (self.home.folder / "token").read_text().strip()
        self.links = [self.home.link(it.folder.name, it, ROUND_TRIP_S) for it in self.regions]
        self.share(STEADY, "1m")

    def share(self, key: str, lease: str) -> None:
        """Shares the key's keyring with both regions."""
        for region in self.regions:
            self.home.run("region", "share", key.split("/")[0], region.folder.name, "--lease", lease)
        self.wait_for(key)

    def wait_for(self, key: str) -> None:
        """Waits until each node of each region serves the key."""
        for region in self.regions:
            for node in range(3):
                until(f"a region serves {key}", partial(Caller(region, node, self.token).encrypts, key))


def p50_s(world: World, cluster: Cluster) -> float:
    """One caller, at each node in turn."""
    callers, times = [Caller(cluster, it, world.token) for it in range(3)], []
    for caller in callers * 200:
        began = time.perf_counter()
        if not caller.encrypts(STEADY):
            sys.exit("a use has failed")
        times.append(time.perf_counter() - began)
    return median(times)


def latency(world: World) -> None:
    """Compares a use in a region with one at home, in alternating rounds."""
    rounds = [(p50_s(world, world.regions[0]), p50_s(world, world.home)) for _ in range(5)]
    there, here = (1e3 * median(it) for it in zip(*rounds, strict=True))
    print(f"p50: {there:.2f} ms in a region, {here:.2f} ms at home, ratio {median(a / b for a, b in rounds):.2f}")


def load(world: World, seconds: int = 20) -> None:
    """What a region under full load costs its home."""
    region, script = world.regions[0], world.folder / "load.lua"
    script.write_text(f'wrk.method = "POST"\nwrk.body = [[{BODY}]]\nwrk.headers["X-Vault-Token"] = "{world.token}"\n')
    before = world.home.cpu_s()
    time.sleep(seconds)
    home, own = world.home.cpu_s(), region.cpu_s()
    idle = home - before
    url = f"https://{region.web[0]}/v1/steady/encrypt/key"
    said = subprocess.check_output(["wrk", "-t1", "-c64", f"-d{seconds}", "-s", str(script), url], text=True)
    home, own = world.home.cpu_s() - home, region.cpu_s() - own
    if "Non-2xx" in said:
        sys.exit(f"uses have failed: {said}")
    uses = int(re.findall(r"(\d+) requests in", said)[0])
    print(f"load: {uses / seconds:.0f} uses/s in a region, at {1e6 * own / uses:.0f} µs of its CPU each")
    print(f"home's CPU: {home / seconds:.1%} of a core, {idle / seconds:.1%} without the load; {home / own:.2%} of the region's")


def revocations(world: World) -> None:
    """How long a suspension takes while all links are up."""
    times = []
    for _ in range(20):
        time.sleep(random.uniform(0, 2 * ROUND_TRIP_S))
        began = time.monotonic()
        world.admin.suspend_key(STEADY)
        times.append((time.monotonic() - began) / ROUND_TRIP_S)
        world.admin.resume_key(STEADY)
    print(f"suspension with all links up: median {median(times):.1f} round trips, longest {max(times):.1f}")


def race(world: World, cut_at: float, key: str) -> tuple[float, int]:
    """Suspends the key about when the link is cut. Returns how long this took, and how many later uses succeeded."""
    callers = [Caller(it, random.randrange(3), world.token) for it in world.regions]
    for caller in callers:
        caller.encrypts(key)
    time.sleep(max(0, cut_at + random.uniform(-2 * ROUND_TRIP_S, 3 * ROUND_TRIP_S) - time.monotonic()))
    began = time.monotonic()
    world.admin.suspend_key(key)
    return time.monotonic() - began, sum(it.encrypts(key) for it in callers)


def races(world: World, count: int) -> int:
    """Cuts the first region off again and again. Returns how many uses have followed a revocation."""
    world.share(PROBED, f"{SHORT_LEASE_S}s")
    results, served = list[tuple[float, int]](), list[float]()
    with ThreadPoolExecutor(len(RACED)) as pool:
        while len(results) < count:
            probe, cut_at = Caller(world.regions[0], len(served), world.token), time.monotonic() + 0.8
            racing = pool.map(partial(race, world, cut_at), RACED)
            time.sleep(max(0, cut_at - time.monotonic()))
            world.links[0].cut()
            until("the region stops", partial(lambda it: not it.encrypts(PROBED), probe))
            served.append(time.monotonic() - cut_at)
            results.extend(racing)
            world.links[0].heal()
            list(pool.map(world.admin.resume_key, RACED))
            world.wait_for(PROBED)
    waits, late = [it for it, _ in results], sum(it for _, it in results)
    print(f"cut off with a lease of {SHORT_LEASE_S} s, a region served for {min(served):.2f} to {max(served):.2f} s")
    print(f"{len(results)} races: a suspension took {median(waits):.2f} s, at most {max(waits):.2f} s; {late} later uses succeeded")
    return late


def main() -> bool:
    """Whether a use has followed a revocation."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binaries", type=Path, default=Path("target/release"))
    parser.add_argument("--races", type=int, default=1_000)
    arguments = parser.parse_args()
    with ExitStack() as stack:
        world = World(stack, arguments.binaries.resolve())
        latency(world)
        load(world)
        revocations(world)
        return races(world, arguments.races) > 0


if __name__ == "__main__":
    sys.exit(main())
