"""`conclave authority import` takes over a cluster that was set up by hand (docs/operate/certificates.md)."""

import re

from by_hand import ByHand
from harness import slow
from world import Case


class Import(Case):
    def test_an_ecdsa_authority(self):
        self.adopt(self.start(3, "EC -pkeyopt ec_paramgen_curve:P-256"))

    @slow
    def test_an_rsa_authority(self):
        self.adopt(self.start(1, "RSA -pkeyopt rsa_keygen_bits:2048"))

    def start(self, size, algorithm):
        cluster = ByHand(self.world(size), algorithm)
        cluster.start()
        return cluster

    def adopt(self, cluster):
        world, app, former = cluster.world, cluster.app, cluster.former
        ops, nodes, people = world.ops, world.nodes, [world.ops, *world.custodians]
        ciphertext = ops.data("conclave encrypt demo/first", b"hello")

        self.assertIn("belongs to none of the cluster's authorities", ops.refused("conclave authority import --key key.pem"))
        certificates = " ".join(f"--certificate {it.home}/cert.pem" for it in (*world.custodians, app))
        self.assertEqual(len(ops(f"authority import --key ca.key {certificates}")["nodes_not_ready"]), len(nodes))
        self.assertIn("managed = true", ops.refused("conclave authority admit"))
        for node in nodes:
            node.config.write_text(node.config.read_text() + "managed = true\n")
        ops("cluster reload")
        ops("authority admit")
        self.assertTrue(all(former.is_locked_out(it) and not app.is_locked_out(it) for it in nodes))

        self.assertIn("it ignores tls.crl", ops.status())
        for node in nodes:
            node.config.write_text(re.sub(r"crl = .*\n", "", node.config.read_text()))
        ops("cluster reload")

        old = [it.shown() for it in nodes] + [(it.home / "cert.pem").read_bytes() for it in people]
        ops("authority renew --all")
        for who in people:
            who("renew")
        self.assertTrue(set(old).isdisjoint([it.shown() for it in nodes] + [(it.home / "cert.pem").read_bytes() for it in people]))

        ops("authority revoke app")
        self.assertTrue(all(former.is_locked_out(it) and app.is_locked_out(it) for it in nodes))

        ops("authority replace --yes")
        self.assertTrue(all(former.is_locked_out(it) and app.is_locked_out(it) for it in nodes))
        self.assertIn("alice (custodian)", ops.refused("conclave authority replace --finish"))
        for who in people:
            who("renew")
        ops("authority replace --finish")
        for who in people:
            who("renew")
            self.assertNotIn((ops.home / "ca.pem").read_text(), (who.home / "trusted.pem").read_text())

        nodes[0].restart()
        cluster.with_shares("unseal")
        ops.all_gets_right()
        self.assertEqual(ops.data(f"conclave decrypt --endpoint {nodes[0].api}", ciphertext), b"hello")
