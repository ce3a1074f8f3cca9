"""TCP relays between the processes, which can delay or hold back their traffic, and a TCP balancer."""

import asyncio
import contextlib
import re
import socket
import struct
import threading
import time
from collections.abc import Awaitable, Callable

from testbed.client import HOST

Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Network:
    """Relays connections between named processes. A cut link holds its bytes until it heals, as TCP would."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._cut: set[frozenset[str]] = set()
        self._delays: dict[frozenset[str], float] = {}
        self._tasks: set[asyncio.Future[None]] = set()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def cut(self, name: str, others: list[str]) -> None:
        """Stops all traffic between a process and the others."""
        self._cut |= {frozenset((name, other)) for other in others}

    def delay(self, name: str, others: list[str], seconds: float) -> None:
        """Delays each direction between a process and the others."""
        self._delays |= {frozenset((name, other)): seconds for other in others}

    def heal(self) -> None:
        """Ends all cuts and delays."""
        self._cut, self._delays = set(), {}

    def link(self, source: str, target: str, port: int) -> int:
        """Returns a port through which `source` reaches the port of `target`."""

        async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await self._relay(reader, writer, frozenset((source, target)), [port])

        return self._listen(handle)

    def peer_link(self, target: str, port: int, names: dict[int, str]) -> int:
        """Returns the port that an etcd member advertises to its peers. `names` maps such ports to members.

        All peers use the same address, so the source is taken from the header in which a peer gives its own.
        """

        async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            head = await reader.readuntil(b"\r\n\r\n")
            given = re.search(rb"(?i)x-peerurls: http://[\d.]+:(\d+)", head)
            source = names[int(given[1])] if given else "unknown"
            await self._relay(reader, writer, frozenset((source, target)), [port], head)

        return self._listen(handle)

    def balancer(self, backends: Callable[[], list[int]]) -> int:
        """Returns a port that passes each connection to the first of `backends()` that accepts it."""

        async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await self._relay(reader, writer, frozenset(), backends())

        return self._listen(handle)

    def _listen(self, handle: Handler) -> int:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
                await handle(reader, writer)

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.ensure_future(serve(reader, writer))
            self._tasks.add(task)  # The loop holds tasks weakly.
            task.add_done_callback(self._tasks.discard)

        listener = socket.create_server((HOST, 0))
        asyncio.run_coroutine_threadsafe(asyncio.start_server(accept, sock=listener), self._loop).result()
        return int(listener.getsockname()[1])

    async def _relay(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        link: frozenset[str],
        ports: list[int],
        head: bytes = b"",
    ) -> None:
        await self._open(link)
        for port in ports:
            try:
                far_reader, far_writer = await asyncio.open_connection(HOST, port)
            except OSError:
                continue
            with contextlib.closing(far_writer):
                far_writer.write(head)
                pumps = [self._pump(reader, far_writer, link), self._pump(far_reader, writer, link)]
                tasks = [asyncio.ensure_future(pump) for pump in pumps]
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for task in tasks:
                    task.cancel()
            return
        # A reset is the closest that an accepted connection gets to being refused.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    async def _pump(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, link: frozenset[str]) -> None:
        """Copies until the source ends. Reading runs ahead of writing, so that a delay does not limit throughput."""
        queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(1024)

        async def read() -> None:
            with contextlib.suppress(OSError):
                while data := await reader.read(65536):
                    await queue.put((time.monotonic(), data))
            await queue.put((time.monotonic(), b""))

        reading = asyncio.ensure_future(read())
        try:
            while True:
                received, data = await queue.get()
                if (wait := received + self._delays.get(link, 0) - time.monotonic()) > 0:
                    await asyncio.sleep(wait)
                await self._open(link)
                if not data:
                    return
                writer.write(data)
                await writer.drain()
        except OSError:
            return
        finally:
            reading.cancel()

    async def _open(self, link: frozenset[str]) -> None:
        while link in self._cut:
            await asyncio.sleep(0.1)
