"""A node in its own process, for tests that need their own configuration, or kill single nodes."""

from collections.abc import Sequence
from pathlib import Path

from .ports import free_address, listens
from .process import Process


class Node:
    """Its log is beside `config`. Kill it when the test ends."""

    process: Process

    def __init__(self, name: str, config: Path, variables: dict[str, str]) -> None:
        self.name, self.config, self.variables = name, config, variables
        self.api, self.peer = self.new_address(), self.new_address()
        self.log = config.with_suffix(".log")

    def new_address(self) -> str:
        return free_address()

    def configure(self, cluster_id: str, admin: str, members: Sequence["Node"], data_dir: str, sections: str) -> None:
        """Writes the configuration. The members have the ids from 1 on. `sections` must have [tls] and [hsm]."""
        text = f'[cluster]\nid = "{cluster_id}"\nadmins = ["{admin}"]\n'
        for number, node in enumerate(members, 1):
            text += f'[[cluster.members]]\nid = {number}\nname = "{node.name}"\napi = "{node.api}"\npeer = "{node.peer}"\n'
        self.config.write_text(f'{text}[node]\nid = {members.index(self) + 1}\ndata_dir = "{data_dir}"\n{sections}')

    def start(self) -> Process:
        """Returns when the node listens."""
        self.process = Process(f"conclaved --config {self.config.name}", self.log, self.variables)
        return self.process.until(lambda: listens(self.api), "it listens")

    def kill(self) -> None:
        """Does nothing if the node does not run."""
        if hasattr(self, "process"):
            self.process.kill()
