"""HAProxy in front of the nodes, with the configuration that docs/operate/load-balancer.md shows."""

import re
import socket
import textwrap
import unittest
from pathlib import Path

from harness import ROOT, documents, listens, run, split
from world import METRICS_ABOVE_API, World

PAGE = (ROOT / "docs/operate/load-balancer.md").read_text()
DOCUMENTED = textwrap.dedent(re.search(r"(?m)^ +listen conclave\n(?: .*\n)+", PAGE)[0])


class Balancer(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        world = cls.world = cls.enterClassContext(World()).plan().start().hold_ceremony()
        cls.ops, cls.app = world.ops, world.issued("app")
        cls.front, cls.trusted, cls.untrusted, cls.office, cls.elsewhere = (world.host() for _ in range(5))
        cls.ops(f"authority renew --name {cls.front} --name kms.test")
        for node in world.nodes:
            node.config.write_text(f'{node.config.read_text()}[proxy]\ntrusted = ["{cls.trusted}"]\n')
        cls.ops("cluster reload")
        cls.ops(f"access add 'allow app user on demo when source in {cls.office}/32'")

    def haproxy(self, text, address=None):
        """Returns the address that stands for the documented one."""
        machine, address = self.world.person("haproxy"), address or self.world.address(self.front)
        (machine.home / "haproxy.cfg").write_text(
            "global\n    maxconn 100\n    nbthread 1\n" + text.replace("bind :7101", f"bind {address}")
        )
        process = machine.spawn("haproxy -db -f haproxy.cfg")
        self.addCleanup(process.kill)
        process.until(lambda: listens(address), "it listens")
        return address

    def balancer(self, source, header="send-proxy-v2", checks=True):
        """The nodes share one machine, so each has its own port for the health check."""
        text = DOCUMENTED[: DOCUMENTED.index("    server ")].replace("send-proxy-v2", f"{header} source {source}")
        for it in self.world.nodes:
            text += f"    server {it.name} {it.api} port {split(it.api)[1] + METRICS_ABOVE_API}\n"
        return self.haproxy(text if checks else text.replace(" check port 7401", ""))

    def client_at(self, source, target, address=None):
        """Returns an endpoint whose connections reach the target from another address."""
        timeouts = "".join(f"    timeout {it} 1m\n" for it in ("connect", "client", "server"))
        return self.haproxy(f"listen client\n    mode tcp\n    bind :7101\n{timeouts}    server target {target} source {source}\n", address)

    def last_source(self):
        records = [it["record"] for it in documents(self.ops.data("conclave audit list --limit 20 --output json"))]
        return split([it for it in records if it["principal"] == "app"][-1]["source_address"])[0]

    def test_rules_and_the_audit_log_see_the_address_of_the_client(self):
        for header in ("send-proxy", "send-proxy-v2"):
            with self.subTest(header):
                balancer = self.balancer(self.trusted, header)
                self.app.round_trip(f"--endpoint {self.client_at(self.office, balancer)}")
                self.assertEqual(self.last_source(), self.office)
                said = self.app.refused(f"conclave encrypt demo/first --output json --endpoint {self.client_at(self.elsewhere, balancer)}")
                self.assertIn("PERMISSION_DENIED", said)
                self.assertEqual(self.last_source(), self.elsewhere)

    def test_the_header_from_another_address_is_refused(self):
        for header in ("send-proxy", "send-proxy-v2"):
            with self.subTest(header):
                endpoint = self.client_at(self.office, self.balancer(self.untrusted, header, checks=False))
                self.app.refused(f"conclave access whoami --timeout 500ms --endpoint {endpoint}")
        self.assertRegex(
            "".join(it.process.said for it in self.world.nodes), f"{self.untrusted}.*proxy.trusted|proxy.trusted.*{self.untrusted}"
        )

    def test_a_trusted_address_may_leave_the_header_out(self):
        self.ops.round_trip(f"--endpoint {self.balancer(self.trusted, header='')}")

    def test_a_health_check_may_have_the_header_only_from_a_trusted_address(self):
        host, port = split(self.world.nodes[0].api)
        header = b"PROXY TCP4 192.0.2.7 192.0.2.8 258 7401\r\n"
        for source, first, status in (self.trusted, header, b"200"), (self.trusted, b"", b"200"), (self.untrusted, header, b"400"):
            with socket.create_connection((host, port + METRICS_ABOVE_API), source_address=(source, 0)) as check:
                check.sendall(first + b"GET /live HTTP/1.0\r\n\r\n")
                self.assertEqual(check.recv(100).split()[1], status)

    def test_a_name_fails_over_from_its_first_address(self):
        resolver, ciphertext = self.world.folder / "resolver.so", self.ops.data("conclave encrypt demo/first", b"hello")
        run(["cc", "-shared", "-fPIC", "-o", resolver, Path(__file__).with_name("resolver.c"), "-ldl"])
        self.ops("custody seal --node 2")
        self.addCleanup(self.world.unseal)
        self.ops.status_says("kms2 is sealed")
        serving, port = split(self.world.nodes[0].api)
        firsts = {it: self.world.host() for it in ("closed", "silent", "frozen", "sealed")}
        self.enterContext(socket.create_server((firsts["frozen"], port)))
        # A listener whose queue is full answers nothing.
        self.enterContext(socket.create_server((firsts["silent"], port), backlog=0))
        self.enterContext(socket.create_connection((firsts["silent"], port)))
        self.client_at(self.office, self.world.nodes[1].api, f"{firsts['sealed']}:{port}")
        for kind, first in firsts.items():
            with self.subTest(kind):
                names = {"LD_PRELOAD": str(resolver), "FIRST_ADDRESS": first, "SECOND_ADDRESS": serving}
                self.assertEqual(self.ops.data(f"conclave decrypt --timeout 60s --endpoint kms.test:{port}", ciphertext, **names), b"hello")

    def test_a_sealed_node_behind_the_only_endpoint_fails_no_call(self):
        ciphertext = self.ops.data("conclave encrypt demo/first", b"hello")
        self.ops("custody seal --node 2")
        self.addCleanup(self.world.unseal)
        self.ops.status_says("kms2 is sealed")
        for checks in (False, True):
            endpoint = self.balancer(self.trusted, checks=checks)
            for _ in range(15):
                self.assertEqual(self.ops.data(f"conclave decrypt --endpoint {endpoint}", ciphertext), b"hello")
