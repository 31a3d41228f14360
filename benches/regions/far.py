"""A distant link without netem: a TCP relay that delays all bytes, and can hold them back."""

import asyncio
import contextlib
import threading
import time


class Relay:
    """`addresses`, on `host`, lead to `targets`. Both sides are in the network namespace in which the relay was made."""

    def __init__(self, host: str, targets: list[str], round_trip_s: float) -> None:
        self._delay_s = round_trip_s / 2
        self._is_cut = False
        self._loop = asyncio.new_event_loop()
        self.addresses = [self._loop.run_until_complete(self._listen(host, it)) for it in targets]
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def cut(self) -> None:
        """From now on, no byte arrives, and neither side is told."""
        self._is_cut = True

    def heal(self) -> None:
        """The bytes that were held back arrive late, as after TCP's retransmissions."""
        self._is_cut = False

    async def _listen(self, host: str, target: str) -> str:
        far_host, port = target.rsplit(":", 1)

        async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(ConnectionRefusedError), contextlib.closing(writer):
                far_reader, far_writer = await asyncio.open_connection(far_host, int(port))
                await asyncio.gather(self._carry(reader, far_writer), self._carry(far_reader, writer))

        server = await asyncio.start_server(connect, host, 0)
        return f"{host}:{server.sockets[0].getsockname()[1]}"

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        pieces: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

        async def read() -> None:
            with contextlib.suppress(OSError):
                while piece := await reader.read(65536):
                    pieces.put_nowait((time.monotonic() + self._delay_s, piece))
            pieces.put_nowait((time.monotonic() + self._delay_s, b""))

        async def write() -> None:
            with contextlib.closing(writer):
                while True:
                    due, piece = await pieces.get()
                    await asyncio.sleep(due - time.monotonic())
                    while self._is_cut:
                        await asyncio.sleep(0.05)
                    if not piece or writer.is_closing():
                        return
                    writer.write(piece)

        await asyncio.gather(read(), write())
