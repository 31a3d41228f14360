"""Wrong clocks, root's help, old disks and power cuts: nobody is locked out, and nothing stays hidden."""

import os
import shutil
import socket
import unittest

from harness import PATIENCE_S, clock, slow
from world import Case

HOUR_S = 3600
OTHER_USER = 61414


class Credentials(Case):
    def test_a_certificate_is_replaced_only_by_one_that_works(self) -> None:
        world = self.world(1).plan().start()
        (carol,) = world.enrolled("carol")
        working = (carol.profile / "cert.pem").read_text()
        ahead = clock(-9 * HOUR_S)
        world.ops.attempt("conclave authority renew carol", **ahead)
        world.ops.attempt("conclave authority admit")
        self.assertIn("you keep the old one: it begins only at", carol.refused("conclave renew"))
        # Now only the node refuses it.
        self.assertIn("you keep the old one", carol.refused("conclave renew", **ahead))
        self.assertEqual((carol.profile / "cert.pem").read_text(), working)
        carol("whoami")

        world.ops("authority renew carol")
        self.assertTrue(carol("renew")["renewed"])
        carol("whoami")

    @unittest.skipUnless(os.geteuid() == 0, "only root can write into another user's profile")
    def test_root_leaves_a_profile_to_its_owner(self) -> None:
        world = self.world(1).plan().start().hold_ceremony()
        alice, (node,) = world.alice, world.nodes
        for file in [*alice.profile.glob("known-nodes-*"), alice.profile / "followed.txt"]:
            file.unlink()
        alice.run(f"chown --recursive {OTHER_USER} .config")
        world.ops("authority renew alice")
        world.tell_endpoints(alice, world.nodes)
        alice(f"custody unseal --trust-node {node.fingerprint}")
        self.assertEqual(alice.known_nodes(), ["kms1"])
        self.assertEqual([file.name for file in alice.profile.iterdir() if file.stat().st_uid != OTHER_USER], [])


class Nodes(Case):
    def test_a_sealed_node_tells_systemd_and_its_log(self) -> None:
        world = self.world(1).plan().start().hold_ceremony()
        (node,) = world.nodes
        systemd = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        node.variables["NOTIFY_SOCKET"] = str(node.home / "notify")
        systemd.bind(node.variables["NOTIFY_SOCKET"])
        systemd.settimeout(PATIENCE_S)

        def shows(text: str) -> None:
            while not systemd.recv(4096).decode().startswith(f"STATUS={text}"):
                pass

        node.restart()
        shows("this node is sealed, and serves nobody (the node was started)")
        node.process.says("WARN.*this node is sealed.*conclave custody attend")
        world.unseal()
        shows("this node is unsealed, and serves")

    @slow
    def test_status_names_a_node_that_went_back_also_without_its_witness(self) -> None:
        world = self.world().plan().start().hold_ceremony()
        ops, (witness, _, node) = world.ops, world.nodes
        ops("cluster transfer-leader kms1")
        data, image = node.home / "data", node.home / "image"
        node.kill()
        shutil.copytree(data, image)

        def go_back() -> None:
            node.kill()
            shutil.rmtree(data)
            shutil.copytree(image, data)
            node.restart()
            ops.status_says("^Act now: state of kms3: it went back in time.*conclave cluster replace")

        node.restart()
        for number in range(3):
            ops(f"key create demo/key{number}")
            ops(f"--endpoint {node.api} access list")
        go_back()
        # No leader of a later term can notice it, so the witness must remember.
        node.kill()
        witness.restart()
        go_back()

        # The node remembers too.
        ops(f"--endpoint {node.api} access list")
        witness.kill()
        node.restart()
        ops.status_says("state of kms3: it went back in time")
