"""A node on an HSM keeps its TLS key where its operator chooses."""

from world import Case


class TlsKey(Case):
    def test_enrol_can_keep_the_key_in_a_file(self):
        world = self.world(1)
        (node,) = world.plan("--hsm softhsm").nodes
        node.make_token("conclave")
        in_file = f"{node.enrolment()} --tls-key-in-file"

        node.config.write_text(node.run(f"{node.enrolment()} --print config"))
        self.assertIn("keeps the TLS key in the HSM", node.refused(in_file))
        node.config.unlink()

        node.run(in_file)
        self.assertTrue((node.tls / "key.pem").exists())
        self.assertIn('kind = "pkcs11"', node.config.read_text())
        world.admit_nodes()
