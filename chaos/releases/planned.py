"""A cluster of one node from `conclave cluster plan`. The tour runs it, and a release stores it.

Its folder has the authority, open invitations, enrolled profiles with their shares, and a node with managed certificates.
"""

import json
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness import PATIENCE_S, Cluster, Done, Failed, Process, clock
from probes import difference

PASSPHRASE = "one of everything"
CUSTODIANS = ("alice", "bob")
MESSAGE = b"from a planned cluster\n"
WAIT = f"--wait {PATIENCE_S // 2}s"


def loopback_host() -> str:
    """A random host, so that two runs on one machine can have the same ports."""
    return ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))])


class Planned:
    def __init__(self, folder: Path, behind_s: int = 0) -> None:
        self.folder, self.behind_s = folder, behind_s
        self.people: list[Cluster] = []
        self.ops = self.person("ops")

    def make(self) -> list[Done]:
        """Returns the calls of `conclave`. `carry_on` of each later version must work with what this leaves."""
        self.folder.mkdir()
        ops, custodians = self.ops, ",".join(CUSTODIANS)
        ops.write("passphrase", PASSPHRASE)
        ops(f"cluster plan --node kms1={loopback_host()}:7661:7662 --admin ops --custodian {custodians} --hsm software")
        ops.run("conclaved enrol invitations/kms1.invitation --config node.toml --data-dir data")
        # The command writes whole paths, and the folder will be unpacked elsewhere.
        ops.write("node.toml", ops.read("node.toml").decode().replace(f"{self.folder.resolve()}/", ""))
        ops("enrol invitations/ops.invitation")
        with self.running():
            with ThreadPoolExecutor() as pool:
                attending = pool.map(self.attend, CUSTODIANS)
                ops(f"custody ceremony --yes {WAIT}")
                list(attending)
            ops("access add 'allow ops user on demo'")
            ops("key create demo/first")
            ops.write("ciphertext", ops.data("encrypt demo/first", MESSAGE))
            ops("authority invite thief")
            ops("authority issue --principal thief --key-out thief.key --out thief.pem")
            ops("authority revoke thief")
        ops.write("list.json", ops.data("authority list"))
        return self.calls()

    def carry_on(self) -> list[Done]:
        """Uses each stored file, and then changes the certificates and the address. Returns the calls of `conclave`."""
        ops, custodians = self.ops, [self.person(it) for it in CUSTODIANS]
        if problem := difference(ops("authority list"), json.loads(ops.read("list.json"))):
            raise Failed(f"`conclave authority list`: {problem}")
        ops.run("conclaved enrol invitations/kms1.invitation --config node.toml")
        invitation = ops.run("conclaved enrol invitations/kms1.invitation --config node.toml --print backup-invitation")
        with self.running():
            ops.wait_for("status", lambda it: it["nodes"][0].get("seal") == "sealed")
            for custodian in custodians:
                custodian("custody unseal")
            if ops.data("decrypt --in ciphertext") != MESSAGE:
                raise Failed("the ciphertext gives another message")
            if self.is_let_in("--cert thief.pem --cert-key thief.key"):
                raise Failed("the node has lost its revocation list")
            backup = self.person("backup")
            with ThreadPoolExecutor() as pool:
                enrolling = pool.submit(backup, f"enrol - {WAIT}", invitation)
                ops(f"authority admit {WAIT}")
                enrolling.result()
            ops("authority renew --all --name localhost")
            ops("authority replace --yes")
            for person in (ops, backup, *custodians):
                person("renew")
            ops("authority replace --finish")
            ops("cluster reload")
            ops(f"cluster move kms1={loopback_host()}")
            ops("access whoami")
        return self.calls()

    def person(self, name: str) -> Cluster:
        """Each has their own home directory, and their own list of calls, because some run at the same time."""
        variables = clock(self.behind_s) | {"HOME": str(self.folder / name), "CONCLAVE_PASSPHRASE_FILE": "passphrase"}
        self.people.append(person := Cluster(self.folder, variables, self.behind_s))
        return person

    def calls(self) -> list[Done]:
        return [call for person in self.people for call in person.calls]

    def attend(self, name: str) -> None:
        custodian = self.person(name)
        custodian(f"enrol invitations/{name}.invitation {WAIT}")
        custodian(f"custody attend --yes {WAIT}")

    def is_let_in(self, options: str) -> bool:
        done = self.ops.attempt(f"access whoami {options} --timeout 1s")
        # The reason of a refused handshake depends on timing, so it must not become a promise.
        self.ops.calls.pop()
        return done.returncode == 0

    @contextmanager
    def running(self) -> Iterator[None]:
        with Process("conclaved --config node.toml", self.folder / "conclaved.log", clock(self.behind_s)) as node:
            yield
        node.log.unlink()
