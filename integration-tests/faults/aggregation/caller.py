"""A client with one connection, which never retries."""

import asyncio
import itertools
import random
import ssl
from dataclasses import dataclass

from testbed.client import ADMIN_TOKEN, HOST

from .backend import content
from .cluster import PORT
from .wire import BROKEN, Head, Http1, Http2

METHODS = {"get": "GET", "watch": "GET", "upgrade": "GET", "create": "POST", "delete": "DELETE"}
_numbers = itertools.count()


@dataclass
class Outcome:
    """A request and its whole answer. If that broke off, there is no status, and the body is the error."""

    verb: str
    path: str
    status: str = ""
    body: bytes = b""
    has_timed_out: bool = False

    def __str__(self) -> str:
        return f"{self.path}: {self.status or 'broken'}, {len(self.body)} bytes {self.body[:150]!r}"


class Caller:
    """Sends random requests to a group."""

    def __init__(self, rng: random.Random, protocol: str, group: str) -> None:
        self._rng, self._group, self._is_http2 = rng, group, protocol == "h2"
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._tls.set_alpn_protocols([protocol])
        self._connection: Http1 | Http2 | None = None

    async def call(self, timeout: float) -> Outcome:
        """Sends one request, which is small if the timeout is."""
        verb = self._rng.choices(list(METHODS), [3, 1, 0 if self._is_http2 else 1, 5, 2])[0]
        size = self._rng.choices([2, 1000, 70_000, 600_000], [4, 12, 3, 1])[0] if timeout > 1 else 100
        outcome = Outcome(verb, f"/apis/{self._group}/v1/carts?{verb}=true&id={next(_numbers)}&size={size}")
        try:
            outcome.status, outcome.body = await asyncio.wait_for(self._exchange(verb, outcome.path), timeout)
        except BROKEN as error:
            outcome.body, outcome.has_timed_out = repr(error).encode(), isinstance(error, TimeoutError)
            self.close()
        return outcome

    def close(self) -> None:
        """Drops the connection."""
        if self._connection:
            self._connection.writer.transport.abort()
        self._connection = None

    async def _connect(self) -> Http1 | Http2:
        if isinstance(self._connection, Http1) and not self._connection.reuse():
            self.close()
        if self._connection is None:
            reader, writer = await asyncio.open_connection(HOST, PORT, ssl=self._tls)
            if self._is_http2:
                self._connection = Http2(reader, writer, is_client=True)
                self._reading = asyncio.create_task(self._connection.run())
            else:
                self._connection = Http1(reader, writer, is_client=True)
        return self._connection

    async def _exchange(self, verb: str, path: str) -> tuple[str, bytes]:
        connection, body = await self._connect(), content(path) if verb == "create" else b""
        exchange = connection.open() if isinstance(connection, Http2) else connection
        head: Head = {":method": METHODS[verb], ":path": path, "authorization": f"Bearer {ADMIN_TOKEN}"}
        if not body or self._rng.random() < 0.7:
            head["content-length"] = str(len(body))
        exchange.begin(head | ({"connection": "Upgrade", "upgrade": "echo"} if verb == "upgrade" else {}))
        # Like most clients, it reads nothing until it has sent all.
        for piece in filter(None, [body[:500], body[500:]]):
            await asyncio.sleep(self._rng.choice([0, 0, 0.02]))
            await exchange.write(piece)
        exchange.end()
        status = (await exchange.head())[":status"]
        if status != "101":
            return status, await exchange.read()
        connection.writer.write(content(path))
        return "200", await connection.reader.readexactly(len(content(path)))
