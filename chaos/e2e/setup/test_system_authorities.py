"""On a system without certificate authorities, such as a small container, only `https://` fails, and the error says what to install."""

from harness import ROOT, free_address, listens, split
from world import Case, Machine

ADVICE = "install the package ca-certificates"


def without_authorities(machine: Machine, endpoint: str) -> None:
    (machine.home / "empty").mkdir()
    machine.variables |= {"SSL_CERT_DIR": str(machine.home / "empty"), "AWS_ENDPOINT": endpoint, "AWS_ALLOW_HTTP": "true"}
    machine.variables |= {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy", "AWS_REGION": "eu-west-1"}


class SystemAuthorities(Case):
    def test_only_tls_needs_them(self) -> None:
        world, store = self.world(1).plan(), free_address()
        ops, (node,), plain, secure = world.ops, world.nodes, f"http://{store}", f"https://{store}"
        ops.spawn(f"python3 {ROOT}/chaos/e2e/tests/s3.py {split(store)[1]} .").until(lambda: listens(store), "it listens")
        without_authorities(ops, plain)
        without_authorities(node, secure)
        node.run(node.enrolment())
        node.config.write_text(node.config.read_text() + '[archive]\nplace = "s3://bucket/audit"\nkeep_personal_data_days = 30\n')
        world.admit_nodes().hold_ceremony()

        for line in ("cluster backup --to s3://bucket/kms", "audit archive --to s3://bucket/audit"):
            ops(line)
            self.assertIn(ADVICE, ops.refused(f"conclave {line}", AWS_ENDPOINT=secure))

        (ops.home / "list").touch()
        migrate = "conclave migrate demo/first --in list --out new"
        self.assertIn(ADVICE, ops.refused(migrate, AWS_ENDPOINT_URL=secure))
        ops.run(migrate, AWS_ENDPOINT_URL=secure, AWS_CA_BUNDLE=str(ops.authority / "ca.pem"))

        vault = "conclave key import-vault-mount transit --timeout 60s"
        self.assertIn(ADVICE, ops.refused(vault, VAULT_TOKEN="dummy", VAULT_ADDR=secure))
        self.assertIn("404", ops.refused(vault, VAULT_TOKEN="dummy", VAULT_ADDR=plain))

        ops(f"access add 'issuer {secure}'")
        self.assertIn(ADVICE, ops.refused("conclave access issuer refresh"))
