"""One endpoint of an aggregated server, which misbehaves on demand and records the writes that it carries out."""

import asyncio
import contextlib
import itertools
import json
import random
import socket
import ssl
from pathlib import Path

from .cluster import POD_IP
from .wire import BROKEN, CANCEL, INTERNAL_ERROR, NO_ERROR, REFUSED_STREAM, Head, Http1, Http2, Stream

LISTING = json.dumps({"kind": "APIResourceList", "resources": [{"name": "carts", "kind": "Cart", "verbs": ["get"]}]})
REFUSAL = b"refused before the body"
_ports = itertools.count(21000)


def content(path: str) -> bytes:
    """Returns the body of both a request and its answer. The path ends with its size."""
    size = int(path.rpartition("=")[2])
    return (path.encode() * (size // len(path) + 1))[:size]


class Backend:
    """A server. Its `fault` hits a share of the requests."""

    def __init__(self, rng: random.Random, protocol: str, certificate: Path) -> None:
        self._rng, self._protocol, self.port, self.fault = rng, protocol, next(_ports), ""
        self.use(certificate)
        # The path and body of each write.
        self.writes: list[tuple[str, bytes]] = []
        # The paths of the requests that it has left unanswered.
        self.stalled: set[str] = set()
        # What each open connection does with all its requests: "", "drain", "stall" or "retire".
        self._fates: dict[asyncio.StreamWriter, str] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def use(self, certificate: Path) -> None:
        """Gives new connections a certificate."""
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
        self._tls.set_alpn_protocols([self._protocol])
        self._tls.sni_callback = lambda link, *_: setattr(link, "context", self._tls)

    async def listen(self) -> None:
        """Accepts connections."""
        self._listener = await asyncio.start_server(self._serve, POD_IP, self.port, ssl=self._tls)

    def stop_listening(self) -> None:
        """Frees the port. Closing alone does not while another thread starts a program, whose process has a copy."""
        for listening in self._listener.sockets:
            listening.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def doom(self, fate: str) -> None:
        """Sets what the open connections do from now on."""
        self._fates = {writer: before or fate for writer, before in self._fates.items()}

    def cut(self, *fates: str) -> None:
        """Breaks the connections with these fates, or else all."""
        for writer, fate in self._fates.items():
            if not fates or fate in fates:
                writer.transport.abort()

    def _hits(self, fault: str) -> bool:
        return self.fault == fault and self._rng.random() < 0.12

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._fates[writer] = ""
        with contextlib.suppress(*BROKEN, asyncio.CancelledError):
            if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2":
                await Http2(reader, writer, is_client=False).run(self._accept)
            else:
                connection = Http1(reader, writer, is_client=False)
                while connection.reuse():
                    await self._answer(connection, writer)
        del self._fates[writer]
        writer.close()

    def _accept(self, stream: Stream) -> None:
        async def answer() -> None:
            with contextlib.suppress(*BROKEN):
                await self._answer(stream, stream.connection.writer)

        if self._fates[stream.connection.writer] == "drain" or (stream.number > 20 and self._hits("goaway")):
            # This stream is either the last that is served, or the first that is not.
            last = max(0, stream.number - self._rng.choice([0, 2]))
            stream.connection.go_away(last)
            if last < stream.number:
                return
        self._tasks.add(task := asyncio.create_task(answer()))
        task.add_done_callback(self._tasks.discard)

    async def _answer(self, exchange: Http1 | Stream, writer: asyncio.StreamWriter) -> None:
        request = await exchange.head()
        path, fate = request[":path"], self._fates.get(writer)
        more = {"connection": "close"} if fate == "drain" or self._hits("goaway") else {}
        if fate == "stall":
            self.stalled.add(path)
            await writer.wait_closed()
        elif "/carts" not in path or fate == "retire":
            await exchange.read()
            status = "503" if fate == "retire" else "200" if path.endswith("/v1") else "404"
            await _reply(exchange, {":status": status} | more, LISTING.encode())
        elif request[":method"] == "POST" and self._hits("answer early"):
            await _reply(exchange, {":status": "403", "connection": "close"}, REFUSAL)
            exchange.reset(NO_ERROR)
        else:
            body = await exchange.read()
            if isinstance(exchange, Stream) and self._hits("refuse"):
                exchange.reset(REFUSED_STREAM)
                return
            if request[":method"] != "GET":
                self.writes.append((path, body))
            await self._stream(exchange, path, more)

    async def _stream(self, exchange: Http1 | Stream, path: str, more: Head) -> None:
        answer, code = content(path), self._rng.choice([NO_ERROR, INTERNAL_ERROR, CANCEL])
        if self._hits("reset"):
            exchange.reset(code)
        elif isinstance(exchange, Http1) and "upgrade" in path:
            exchange.begin({":status": "101", "connection": "Upgrade", "upgrade": "echo"})
            exchange.writer.write(await exchange.reader.readexactly(len(answer)))
        else:
            length = {"content-length": str(len(answer))} if self._rng.random() < 0.3 else {}
            exchange.begin({":status": "200"} | length | more)
            for piece in answer[: len(answer) // 2], answer[len(answer) // 2 :]:
                await asyncio.sleep(0.05 if "watch" in path else 0)
                if self._hits("reset"):
                    exchange.reset(code)
                    return
                await exchange.write(piece)
            exchange.end()


async def _reply(exchange: Http1 | Stream, head: Head, body: bytes) -> None:
    exchange.begin(head | {"content-length": str(len(body))})
    await exchange.write(body)
    exchange.end()
