"""A thief who has a replaced audit key goes on signing. A restore does not believe the thief."""

import shutil

from harness import until
from test_succession import CEREMONY, NEW, replace_secrets
from world import Case, Node


class StolenAuditKey(Case):
    def test_a_restore_refuses_a_checkpoint_beyond_the_last_record_of_its_key(self):
        world = self.world(1).plan().start().hold_ceremony()
        ops, node = world.ops, world.nodes[0]
        ops("backup take --to repository")
        early = ops("audit root")
        (ops.home / "early").write_text(early["checkpoint"])
        node.kill()
        shutil.copytree(node.home / "data", node.home / "stolen")
        node.restart()
        world.unseal()
        replace_secrets(world)
        for who in world.custodians:
            who(f"custody unseal {NEW}")
        until(lambda: not ops("custody status")["nodes"][0]["renewal"], "the end of the rotation")
        ops("backup take --to repository")
        records = ops("audit root")["size"]

        # The copy of the disk still has the old key.
        node.kill()
        shutil.rmtree(node.home / "data")
        (node.home / "stolen").rename(node.home / "data")
        node.restart()
        world.unseal()
        while (root := ops("audit root"))["size"] <= records:
            ops.round_trip()
        (ops.home / "late").write_text(root["checkpoint"])
        node.kill()

        new = Node(world, "new")
        cluster = node.config.read_text().partition("admins")[0]
        own = "[node]\ndata_dir = 'data'\n[hsm]\nkind = 'software'\n[tls]\nca = 'ca.pem'\ncert = 'cert.pem'\nkey = 'key.pem'\n"
        new.config.write_text(f"{cluster}may_be_alone = true\n{own}")
        restore = f"conclaved restore --config {new.config} --name new --api {new.api} --peer {new.peer} --file repository {CEREMONY}"
        self.assertIn("was retired after", ops.refused(f"{restore} --accept-loss --checkpoint late"))
        # This takes the first backup. Only the later files say that its key was replaced.
        restore += f" --accept-loss --until {early['size']}"
        self.assertIn("was retired after", ops.refused(f"{restore} --checkpoint late"))
        ops.run(f"{restore} --checkpoint early")
