"""An operator and the custodians type docs/operate/intrusion.md, after somebody was on a node of the README's cluster."""

import http.client
import re
import ssl
from pathlib import Path

from harness import PATIENCE_S, split, until
from world import Case, Node

PAGE = Path(__file__).parents[3] / "docs/operate/intrusion.md"
FOR_EVER = "--until 2099-01-01T00:00:00Z"


class Runbook:
    def __init__(self, world, new):
        self.world, self.new = world, new
        self.values = {"START": lambda: "0", "DIGEST": lambda: self.custody()["handover"]["digest"]}
        self.addresses = {f"{it.name}.example.net:7101": it.api for it in (*world.nodes, new)} | {"kms4.example.net:7201": new.peer}
        sections = re.findall(r"^## (\d+)\. .*?\n(.*?)(?=^## |\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
        self.left = {int(number): re.findall(r"^    (\w+)\$ +(.*)", text, re.MULTILINE) for number, text in sections}

    def custody(self):
        return self.world.ops("custody status")["nodes"][0]

    def step(self, number):
        for who, written in self.left.pop(number):
            line = re.sub(r"kms\d\.example\.net:\d+", lambda it: self.addresses[it[0]], written)
            line = re.sub(r"\b(START|DIGEST)\b", lambda it: self.values[it[0]](), line)
            if who == "kms4":
                # The package's script does the same, and starts the node with systemd.
                assert line == "sudo conclaved-setup enrol kms4.invitation", line
                self.new.run(self.new.enrolment())
                self.new.start()
                continue
            for person in self.world.custodians if who == "each" else [self.world.ops]:
                self.type(person, line)

    def type(self, person, line):
        if "custody unseal" in line:
            code, screen = person.types(line, ("[y/N]", "y"))
            assert code == 0 and self.new.fingerprint in screen, screen
            return
        command, _, file = line.partition(" > ")
        output = person.data(command)
        if file:
            (person.home / file).write_bytes(output)


def open_door(world, node):
    """Returns the address of the node's API for Vault."""
    address = node.new_address()
    node.config.write_text(f'{node.config.read_text()}\n[web]\nlisten = "{address}"\ndoors = ["vault"]\n')
    world.ops("cluster reload")
    return address


def encrypts(world, door, secret):
    context = ssl.create_default_context(cafile=world.ops.authority / "ca.pem")
    connection = http.client.HTTPSConnection(*split(door), context=context, timeout=PATIENCE_S)
    try:
        token = (world.ops.home / secret).read_text().strip()
        connection.request("POST", "/v1/demo/encrypt/first", '{"plaintext": "eA=="}', {"X-Vault-Token": token})
        return {200: True, 403: False}[connection.getresponse().status]
    finally:
        connection.close()


class Intrusion(Case):
    def test_afterwards_the_old_secrets_are_worthless_and_old_data_and_proofs_work(self):
        world = self.world().plan().start().hold_ceremony()
        ops, new = world.ops, Node(world, "kms4")
        runbook = Runbook(world, new)
        ops("access add 'allow shop user on demo'")
        ops(f"access credential create shop --for demo {FOR_EVER} --out old.secret")
        door = open_door(world, world.nodes[0])
        self.assertTrue(encrypts(world, door, "old.secret"))
        ciphertext = ops.data("conclave encrypt demo/first", b"canary")
        first_key = ops("audit root")["verifier_key"]
        ops("audit prove 3 --out old.proof")

        runbook.step(1)
        world.nodes[2].kill()
        runbook.step(2)
        ops.status_says(r"(?m)\A(?![\s\S]*^kms3 )[\s\S]*^kms4 +\d+ +(follower|leader) +sealed")
        for number in 3, 4, 5:
            runbook.step(number)

        for address in door, open_door(world, new):
            self.assertFalse(encrypts(world, address, "old.secret"))
            self.assertTrue(encrypts(world, address, "shop.secret"))
        for node in *world.nodes[:2], new:
            self.assertEqual(ops.data(f"conclave decrypt --endpoint {node.api}", ciphertext), b"canary")
        self.assertNotEqual(ops("audit root")["verifier_key"], first_key)
        ops("audit prove 3 --out new.proof")
        for proof, is_old in ("old.proof", True), ("new.proof", False):
            self.assertEqual(ops(f"audit verify {proof} --verifier-key succession.txt")["rests_on_retired_key"], is_old)
        for who in world.custodians:
            self.assertEqual(sorted(who.known_nodes()), ["kms1", "kms2", "kms4"])

        until(lambda: runbook.custody()["renewal"] is None)
        runbook.step(6)
        runbook.step(7)
        self.assertEqual(runbook.left, {})
        ops.round_trip()
