"""Measures one cluster whose nodes are in several sites: its latency, and how long uses stop when the leader's site falls silent."""

import argparse
import time
from contextlib import ExitStack, suppress
from statistics import median
from typing import NamedTuple

from far import Relay
from harness import Node, documents, until
from programs import Failure, Grpc, latency
from sites import KEYRING, Site, scratch


class Layout(NamedTuple):
    name: str
    # A letter for the site of each node. The leader is in A.
    sites: str
    has_tiebreaker: bool = False


LAYOUTS = Layout("one site", "AAA"), Layout("three sites", "ABC"), Layout("two sites and a tiebreaker", "AABBC", has_tiebreaker=True)


def spread(cluster: Site, layout: Layout, round_trip_s: float) -> None:
    """Each node gets a relay's address for the nodes of the other sites."""
    far = Relay("127.0.0.1", [it.peer for it in cluster.nodes], round_trip_s).addresses
    for node, site in zip(cluster.nodes, layout.sites, strict=True):
        text = node.config.read_text()
        if layout.has_tiebreaker:
            last = f'peer = "{cluster.nodes[-1].peer}"'
            text = text.replace(last, f"{last}\ntiebreaker = true")
            if node is cluster.nodes[-1]:
                text = text.partition("[hsm]")[0] + "[hsm]\nkind = 'none'\n"
        for other, other_site, address in zip(cluster.nodes, layout.sites, far, strict=True):
            if other_site != site:
                text = text.replace(other.peer, address)
        node.config.write_text(text)


def lead_from_a(cluster: Site) -> None:
    def is_led_by_first() -> bool:
        cluster.cluster.attempt("cluster transfer-leader node1")
        return all(it.get("leader_id") == 1 for it in documents(cluster.cluster.attempt("status --output json").stdout)[-1]["nodes"])

    until(is_led_by_first, "node1 leads")


def outage_s(cluster: Site, layout: Layout, survivor: Grpc) -> float:
    """Stops the processes of site A, whose ports so stay open and silent. Returns the time until a use succeeds in site B."""
    lead_from_a(cluster)
    lost = [node.process for node, site in zip(cluster.nodes, layout.sites, strict=True) if site == "A"]
    for it in lost:
        it.pause()
    began = time.monotonic()

    def serves() -> bool:
        with suppress(Failure):
            return bool(survivor.encrypt("software"))
        return False

    until(serves, "site B serves", pause_s=0.01)
    took_s = time.monotonic() - began
    for it in lost:
        it.resume()
    return took_s


def measure(layout: Layout, round_trip_s: float, outages: int) -> None:
    with ExitStack() as stack:
        cluster = Site(stack, scratch(stack) / "all", len(layout.sites))
        spread(cluster, layout, round_trip_s)
        if layout.has_tiebreaker:
            # No caller and no custodian talks to a tiebreaker.
            stack.callback((tiebreaker := cluster.nodes.pop()).kill)
            Node.start(tiebreaker)
            layout = layout._replace(sites=layout.sites[:-1])
        cluster.open()
        cluster.admit_programs()
        for key in "software", "idle":
            cluster(f"key create {KEYRING}/{key}")
        lead_from_a(cluster)
        print(f"{layout.name}:\n  at the leader: {latency(Grpc(cluster, cluster, 0))}")
        if "B" in layout.sites:
            survivor = Grpc(cluster, cluster, layout.sites.index("B"))
            print(f"  in another site: {latency(survivor)}")
            times_s = [outage_s(cluster, layout, survivor) for _ in range(outages)]
            print(f"  the leader's site falls silent: uses stop for {median(times_s):.1f} s, and at most {max(times_s):.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--round-trip-ms", type=float, default=50, help="between any two sites")
    parser.add_argument("--outages", type=int, default=5, help="how often the leader's site falls silent")
    arguments = parser.parse_args()
    if arguments.outages < 1:
        parser.error("--outages must be at least 1")
    for layout in LAYOUTS:
        measure(layout, arguments.round_trip_ms / 1e3, arguments.outages)


if __name__ == "__main__":
    main()
