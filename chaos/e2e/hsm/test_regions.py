"""Keys of protection HSM in several sites, each node with its own SoftHSM and with auto-unseal."""

import re
from contextlib import ExitStack
from functools import partial
from typing import Any

from harness import Failed, documents, free_address, run, slow, until

from .case import Case
from .cluster import CUSTODIANS, MESSAGE, NEW_KEY, Cluster, Node
from .tokens import Imitation, SoftHsm, Token

SIGNING = "shared/signing"


class Site:
    """A running cluster. `site("key list")` runs a command as its administrator, and returns the JSON."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.nodes = cluster, cluster.nodes
        addresses = [free_address() for _ in self.nodes]
        self.web = ",".join(addresses)
        for node, address in zip(self.nodes, addresses, strict=True):
            node.add_settings(f"[web]\nlisten = '{address}'")
        cluster.start()
        cluster.hold_ceremony()

    def __call__(self, line: str, who: str = "admin") -> Any:
        return next(reversed(documents(self.cluster(f"{line} --output json", who=who))), None)

    def vote(self, line: str) -> None:
        for who in CUSTODIANS:
            self(f"{line} --share shares/{who}/share.age --identity {who}.id", who)

    def link(self, name: str, region: "Site") -> None:
        followed = region(f"region follow {self.cluster.id} --web {self.web} --home-ca {self.cluster.folder}/ca.pem")
        (self.cluster.folder / "offer").write_text(followed["offer"])
        self(f"region add {name} offer")
        self.vote(f"region approve {name} {followed['fingerprint']}")

    def give(self, receiver: "Site") -> None:
        self.vote(f"region hsm give {receiver('region hsm status')['fingerprint']}")
        receiver.vote(f"region hsm take {self('region hsm status')['fingerprint']}")

    def pair(self, other: "Site") -> None:
        self(f"region pair --web {self.web} --other-name north")
        until(lambda: all(it.pair_status().get("decision") for it in (self, other)), "both sites have the proposal")
        fingerprints = [it.pair_status()["fingerprint"] for it in (other, self)]
        for site, fingerprint in zip((self, other), fingerprints, strict=True):
            site.vote(f"region approve-pair {fingerprint}")
        until(lambda: all(it.pair_status().get("state") == "paired" for it in (self, other)), "the pair")

    def pair_status(self) -> dict[str, Any]:
        return self("region status").get("pair") or {}


class Sites(Case):
    """The administrator of north is the caller of the shared keyring in all sites."""

    def setUp(self) -> None:
        super().setUp()
        self.stack = self.enterContext(ExitStack())
        self.north = self.site(self.token(SoftHsm))
        self.north("key create shared/old --protection hsm")
        self.north(f"key create {SIGNING} --protection hsm --algorithm ecdsa-p256")
        self.ciphertexts = [self.north.nodes[0].encrypt("shared/old")]

    def site(self, *tokens: Token) -> Site:
        return Site(self.stack.enter_context(self.cluster(*tokens)))

    def use(self, node: Node, line: str, stdin: bytes) -> bytes:
        """Empty if the node refuses."""
        there = f"--endpoint {node.api} --ca {node.cluster.folder}/ca.pem"
        variables = self.north.cluster.variables() | ({} if node.cluster is self.north.cluster else {"CONCLAVE_REGION": node.cluster.id})
        return run(f"conclave {line} {there}", folder=self.north.cluster.folder, variables=variables, stdin=stdin, check=False).stdout

    def encrypt(self, site: Site, key: str) -> None:
        self.ciphertexts.append(until(partial(self.use, site.nodes[0], f"encrypt {key}", MESSAGE), f"the site has {key}"))

    def wait_until_all_open(self, *nodes: Node) -> None:
        def opens(node: Node, ciphertext: bytes) -> bool:
            return self.use(node, "decrypt", ciphertext) == MESSAGE

        for node in nodes:
            for number, ciphertext in enumerate(self.ciphertexts):
                until(partial(opens, node, ciphertext), f"{node.name} opens ciphertext {number}")

    def assert_refused(self, site: Site, line: str, key: str) -> None:
        self.assertIn(f"key {key} has protection HSM", site.cluster.attempt(line).stderr.decode())

    def test_a_region_uses_the_keys_also_after_a_restart(self) -> None:
        south = self.site(self.token(SoftHsm))
        self.north.link("south", south)
        self.assert_refused(self.north, "region share shared south", "shared/old")
        self.north.give(south)
        self.north("region share shared south")
        node = south.nodes[0]
        node.restart()
        self.wait_until_all_open(node)
        signature = until(partial(self.use, node, f"sign {SIGNING}", MESSAGE), "the region signs")
        (self.north.cluster.folder / "signature").write_bytes(signature)
        self.north.cluster(f"verify {SIGNING} --signature-file signature", MESSAGE)

    @slow
    def test_a_node_that_was_down_loads_the_kek_later(self) -> None:
        south = self.site(*(self.token(SoftHsm) for _ in range(3)))
        self.north.link("south", south)
        late = south.nodes[2]
        late.process.stop()
        self.north.give(south)
        self.north("region share shared south")
        self.wait_until_all_open(*south.nodes[:2])
        late.start()
        until(lambda: south("region hsm status")["lacking_nodes"] == [late.name], "status names the node")
        south.vote("region hsm load")
        self.wait_until_all_open(late)

    @slow
    def test_a_device_that_cannot_keep_keys_gets_none(self) -> None:
        south = self.site(self.token(Imitation, "nethsm"))
        self.north.link("south", south)
        self.north.vote(f"region hsm give {south('region hsm status')['fingerprint']}")
        with self.assertRaisesRegex(Failed, "does not offer keys of protection HSM"):
            south.vote(f"region hsm take {self.north('region hsm status')['fingerprint']}")
        self.assertIn("aes-256-gcm", self.north("region hsm status")["sites"][0]["lacking_algorithms"])
        self.assert_refused(self.north, "region share shared south", "shared/old")

    @slow
    def test_keys_of_the_second_site_reach_the_first_and_a_third(self) -> None:
        north, south, west = self.north, self.site(self.token(SoftHsm)), self.site(self.token(SoftHsm))
        for name, region in ("south", south), ("west", west):
            north.link(name, region)
            north.give(region)
            north(f"region share shared {name}")
        south("key create own/key --protection hsm")
        south.pair(north)
        north("region switch-over south")
        south("key rotate shared/old")
        south("key create shared/new --protection hsm")
        for key in "shared/old", "shared/new":
            self.encrypt(south, key)
        self.wait_until_all_open(*north.nodes, *west.nodes)

        self.assert_refused(south, "region share own north", "own/key")
        south.give(north)
        south("region share own north")
        self.encrypt(south, "own/key")
        self.wait_until_all_open(*north.nodes)

    @slow
    def test_keys_from_after_a_takeover_reach_the_old_home(self) -> None:
        north, south = self.north, self.site(self.token(SoftHsm))
        north.link("south", south)
        north.give(south)
        north("region share shared south")
        self.wait_until_all_open(*south.nodes)
        north.nodes[0].kill()
        until(lambda: south("region status")["home"]["problem"], "south misses north")
        south.vote("region take-over")
        self.use(south.nodes[0], "key create shared/new --protection hsm", b"")
        self.encrypt(south, "shared/new")
        north.cluster.start()
        north.nodes[0].wait_until_unsealed()
        south.pair(north)
        self.wait_until_all_open(*north.nodes)
        south("region switch-over north")

    @slow
    def test_a_restored_region_has_the_kek_on_a_new_device(self) -> None:
        south = self.site(self.token(SoftHsm))
        self.north.link("south", south)
        self.north.give(south)
        self.north("region share shared south")
        self.wait_until_all_open(*south.nodes)
        fingerprint = south("region hsm status")["fingerprint"]
        south("backup take --out backup")
        verifier_key = south("audit root")["verifier_key"]
        for site in self.north, south:
            site.nodes[0].kill()

        # By hand, as the manual says for a restore without a plan.
        node = Node(south.cluster, 2, self.token(SoftHsm))
        hsm = south.nodes[0].config.read_text().partition("[hsm]")[2]
        south.nodes[0] = node
        own = "[node]\ndata_dir = 'node2'\n[tls]\nca = 'ca.pem'\ncert = 'node2.pem'\nkey = 'node2.key'"
        node.config.write_text(f"[cluster]\nid = '{south.cluster.id}'\nmay_be_alone = true\n{own}\n[hsm]{hsm}")
        node.change_settings(node.token_settings)
        place = f"--name node2 --api {node.api} --peer {node.peer}"
        restored = node.conclaved(f"restore {place} --file backup --verifier-key {verifier_key} --accept-loss", check=True)
        node.number = int(re.findall(r"\b\d{11,}\b", restored.stderr.decode())[-1])
        south.cluster.certify("node2", node.names, f"{NEW_KEY} -keyout node2.key")
        node.start()
        south.vote("custody unseal")
        self.assertEqual(south("region hsm status")["fingerprint"], fingerprint)
        south.vote("region take-over")
        self.wait_until_all_open(node)
