"""A cluster whose nodes are processes, each with its own SoftHSM. The drill and the comparison of layouts use it."""

import signal
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from harness import documents, free_address

from chaos.e2e.hsm.cluster import CUSTODIANS, NEW_KEY, Cluster
from chaos.e2e.hsm.tokens import SoftHsm

KEYRING = "app"


class Site:
    """Its nodes are enrolled, and do not run yet. `site("key list")` runs a command as its administrator, and returns the JSON."""

    def __init__(self, stack: ExitStack, folder: Path, nodes: int) -> None:
        folder.mkdir()
        self.name, self.folder = folder.name, folder / "cluster"
        self.cluster = stack.enter_context(Cluster(self.folder, [SoftHsm(folder / f"token{it}") for it in range(nodes)]))
        self.nodes, self.ca = self.cluster.nodes, self.folder / "ca.pem"
        self.web, self.kmip = ([free_address() for _ in self.nodes] for _ in range(2))
        for node, web, kmip in zip(self.nodes, self.web, self.kmip, strict=True):
            node.add_settings(f"[web]\nlisten = '{web}'\ndoors = ['vault']\n[kmip]\nlisten = '{kmip}'\nallow_tls_1_2 = true")
        self.cluster.certify("app", f"URI:conclave://{self.cluster.id}/principal/app", f"{NEW_KEY} -keyout app.key")

    def __call__(self, line: str, who: str = "admin") -> Any:
        return next(reversed(documents(self.cluster(f"{line} --output json", who=who))), None)

    def vote(self, line: str) -> None:
        """Each custodian runs the command once."""
        for who in CUSTODIANS:
            self(f"{line} --share shares/{who}/share.age --identity {who}.id", who)

    def open(self) -> None:
        """Starts the nodes for the first time, and unseals them."""
        self.cluster.start()
        self.cluster.hold_ceremony()

    def admit_programs(self) -> None:
        """Lets `app` use and change its keyring, with its certificate and with the credential in `app.token`."""
        self(f"access add 'allow app admin,user,change-data-key on {KEYRING}'")
        self(f"access credential create app --for {KEYRING} --until 2100-01-01T00:00:00Z --out app.token")

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()


def scratch(stack: ExitStack) -> Path:
    """A temporary folder. From now on, SIGTERM also unwinds the stack, and so stops the nodes."""
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    return Path(stack.enter_context(TemporaryDirectory(prefix="conclave-")))
