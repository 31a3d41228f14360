"""A cluster whose certificates and revocation list come from OpenSSL, as the manual of release 0.1.0 describes it."""

import secrets

from harness import until
from world import Machine, Person, World

SIGNING = "[ca]\ndefault_ca = ours\n[ours]\ndatabase = index\ncrlnumber = number\ndefault_md = sha256\ndefault_crl_days = 30\n"


class ByHand:
    """The authority's files are in the home of `ops`. `former` is on the revocation list."""

    def __init__(self, world: World, algorithm: str) -> None:
        self.world, self.cluster, ops = world, secrets.token_hex(16), world.ops
        ops.openssl_key("ca.key", algorithm)
        ops.run("openssl req -x509 -key ca.key -subj /CN=ours -days 3650 -addext keyUsage=critical,keyCertSign,cRLSign -out ca.pem")
        self.app, self.former = Person(world, "app"), Person(world, "former")
        for who in (ops, *world.custodians, self.app, self.former):
            self.certify(who, f"principal/{who.name}", "clientAuth")
            who.variables |= world.settings(who.home / "trusted.pem", who.home / "cert.pem", who.home / "key.pem")
        for name, text in [("ca.cnf", SIGNING), ("index", ""), ("number", "1000\n")]:
            (ops.home / name).write_text(text)
        for action in (f"-revoke {self.former.home}/cert.pem", "-gencrl -out crl.pem"):
            ops.run(f"openssl ca -config ca.cnf -cert ca.pem -keyfile ca.key {action}")
        tls = f'[tls]\nca = "trusted.pem"\ncert = "cert.pem"\nkey = "key.pem"\ncrl = ["{ops.home}/crl.pem"]\n'
        members = "".join(
            f'[[cluster.members]]\nid = {number}\nname = "{node.name}"\napi = "{node.api}"\npeer = "{node.peer}"\n'
            for number, node in enumerate(world.nodes, 1)
        )
        for number, node in enumerate(world.nodes, 1):
            self.certify(node, f"node/{number},IP:{node.host}", "serverAuth,clientAuth")
            own = f'[node]\nid = {number}\ndata_dir = "data"\n[hsm]\nkind = "software"\n'
            node.config.write_text(f'[cluster]\nid = "{self.cluster}"\nadmins = ["ops"]\n{members}{own}{tls}')

    def certify(self, owner: Machine, names: str, usages: str) -> None:
        ca = self.world.ops.home
        owner.openssl_key("key.pem")
        (owner.home / "trusted.pem").write_bytes((ca / "ca.pem").read_bytes())
        extensions = [f"subjectAltName=URI:conclave://{self.cluster}/{names}", f"extendedKeyUsage={usages}", "basicConstraints=CA:FALSE"]
        options = " ".join(f"-addext {it}" for it in extensions)
        owner.run(
            f"openssl req -x509 -days 365 -CA {ca}/ca.pem -CAkey {ca}/ca.key -key key.pem -subj /CN={owner.name} -out cert.pem {options}"
        )

    def start(self) -> None:
        world = self.world
        for node in world.nodes:
            node.run("conclaved format --config node.toml")
            node.start()
        for who in world.custodians:
            who("custody keygen --out identity.txt")
            who("custody join --identity identity.txt")
        world.ops("custody init --threshold 2 --custodian alice --custodian bob --out shares")
        self.with_shares("confirm")
        # A node that lags knows no set of shares yet, and so gets no share.
        until(lambda: all(node.get("state") in ("sealed", "unsealed") for node in world.ops("custody status")["nodes"]))
        self.with_shares("unseal")
        world.first_key()

    def with_shares(self, command: str) -> None:
        for who in self.world.custodians:
            who(f"custody {command} --identity identity.txt --share {self.world.ops.home}/shares/{who.name}/share.age")
