"""TCP relays in front of the peer ports of one cluster. They cut a node off without root, by dropping its bytes.

`Relays` runs this file as a program, and sends it one command a line.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

HOST = "127.0.0.1"


class Relays:
    """The handle of the program."""

    def __init__(self, children) -> None:
        self._process = children.start([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def listen(self, port: int, caller_port: int | None = None) -> int:
        """Returns a new port that leads to this port. If only one node will call, `caller_port` is its peer port."""
        return self._command("listen", port, caller_port)

    def cut(self, port: int, pid: int) -> None:
        """Drops all bytes to and from the node with this peer port and this process."""
        self._command("cut", port, pid)

    def heal(self) -> None:
        """Ends the cut."""
        self._command("heal")

    def _command(self, *words: str | int | None):
        self._process.stdin.write(json.dumps(words).encode() + b"\n")
        self._process.stdin.flush()
        return json.loads(self._process.stdout.readline())


@dataclass(eq=False)
class _Link:
    port: int
    caller_port: int | None
    caller: asyncio.StreamWriter
    is_cut: bool = False

    def is_from(self, port: int, pid: int) -> bool:
        """OpenBao's nodes share each relay and their IP address, so only the kernel knows which node has called."""
        if self.caller_port is not None:
            return self.caller_port == port
        ports = [f"{self.caller.get_extra_info(end)[1]:04X}" for end in ("peername", "sockname")]
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        sockets = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if str(descriptor.readlink()) in sockets:
                    return True
        return False


class _Network:
    def __init__(self) -> None:
        self._links: set[_Link] = set()
        self._cut: tuple[int, int] | None = None

    async def listen(self, port: int, caller_port: int | None) -> int:
        server = await asyncio.start_server(lambda *ends: self._connect(port, caller_port, *ends), HOST, 0)
        return server.sockets[0].getsockname()[1]

    async def cut(self, port: int, pid: int) -> None:
        self._cut = port, pid
        for link in self._links:
            link.is_cut = self._crosses_cut(link)

    async def heal(self) -> None:
        """A connection that has lost bytes cannot go on."""
        self._cut = None
        for link in self._links:
            if link.is_cut:
                link.caller.close()

    def _crosses_cut(self, link: _Link) -> bool:
        return self._cut is not None and (link.port == self._cut[0] or link.is_from(*self._cut))

    async def _connect(
        self, port: int, caller_port: int | None, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            node_reader, node_writer = await asyncio.open_connection(HOST, port)
        except OSError:
            writer.close()
            return
        link = _Link(port, caller_port, writer)
        link.is_cut = self._crosses_cut(link)
        self._links.add(link)
        await asyncio.gather(self._carry(link, reader, node_writer), self._carry(link, node_reader, writer))
        self._links.remove(link)

    @staticmethod
    async def _carry(link: _Link, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while piece := await reader.read(65536):
                if not link.is_cut:
                    writer.write(piece)
                    await writer.drain()


async def _serve() -> None:
    network = _Network()
    while line := await asyncio.to_thread(sys.stdin.readline):
        name, *arguments = json.loads(line)
        print(json.dumps(await getattr(network, name)(*arguments)), flush=True)


if __name__ == "__main__":
    asyncio.run(_serve())
