"""Both ends of HTTP/1.1 and HTTP/2, with control over every frame. Heads use HTTP/2's pseudo-headers in both."""

import asyncio
import contextlib
import struct
from collections.abc import Callable

import h11
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import H2Error

Head = dict[str, str]
# The ways in which an exchange can end without its answer.
BROKEN = (OSError, EOFError, H2Error, h11.ProtocolError)
NO_ERROR, INTERNAL_ERROR, REFUSED_STREAM, CANCEL = 0, 2, 7, 8


class Http1:
    """A connection, which is also its current exchange."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_client: bool) -> None:
        self.reader, self.writer = reader, writer
        self._state = h11.Connection(h11.CLIENT if is_client else h11.SERVER)

    def reuse(self) -> bool:
        """Prepares for the next exchange, and returns whether there can be one."""
        if self._state.our_state is self._state.their_state is h11.DONE:
            self._state.start_next_cycle()
        return self._state.our_state is self._state.their_state is h11.IDLE

    async def head(self) -> Head:
        """Receives the peer's head."""
        event = await self._next()
        if isinstance(event, h11.Request):
            return {":method": event.method.decode(), ":path": event.target.decode()}
        assert isinstance(event, h11.Response | h11.InformationalResponse), event
        return {":status": str(event.status_code)}

    async def read(self) -> bytes:
        """Receives the peer's whole body."""
        pieces = []
        while isinstance(event := await self._next(), h11.Data):
            pieces.append(event.data)
        return b"".join(pieces)

    def begin(self, head: Head) -> None:
        """Sends a head."""
        headers = [(name, value) for name, value in head.items() if not name.startswith(":")]
        if ":path" in head:
            headers += [("host", "server"), *[("transfer-encoding", "chunked")] * ("content-length" not in head)]
            self._send(h11.Request(method=head[":method"], target=head[":path"], headers=headers))
        else:
            kind = h11.InformationalResponse if head[":status"] == "101" else h11.Response
            self._send(kind(status_code=int(head[":status"]), headers=headers))

    async def write(self, data: bytes) -> None:
        """Sends a part of the body."""
        self._send(h11.Data(data))
        await self.writer.drain()

    def end(self) -> None:
        """Ends the body."""
        self._send(h11.EndOfMessage())

    def reset(self, _: int) -> None:
        """Breaks the exchange off."""
        self.writer.transport.abort()

    def _send(self, event: h11.Event) -> None:
        self.writer.write(self._state.send(event) or b"")

    async def _next(self) -> object:
        while (event := self._state.next_event()) is h11.NEED_DATA:
            self._state.receive_data(await self.reader.read(1 << 16))
        if event == h11.ConnectionClosed():
            raise EOFError
        return event


class Http2:
    """A connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_client: bool) -> None:
        self.reader, self.writer, self.has_news = reader, writer, asyncio.Event()
        self.state = H2Connection(H2Configuration(client_side=is_client, header_encoding="ascii"))
        self.state.initiate_connection()
        self.streams: dict[int, Stream] = {}
        self._last_stream: int | None = None

    def open(self) -> "Stream":
        """Returns a new stream, whose head must be sent at once."""
        return Stream(self, self.state.get_next_available_stream_id())

    def go_away(self, last_stream: int) -> None:
        """Refuses all later streams. The library's own GOAWAY would also end the earlier ones."""
        if self._last_stream is None:
            self._last_stream = last_stream
            self.flush()
            self.writer.write(struct.pack(">IBBIII", 8, 7, 0, 0, last_stream, NO_ERROR)[1:])

    def flush(self) -> None:
        """Sends the frames that are due."""
        self.writer.write(self.state.data_to_send())

    async def run(self, accept: Callable[["Stream"], None] = lambda _: None) -> None:
        """Reads frames until the connection ends."""
        with contextlib.suppress(*BROKEN):
            while data := await self.reader.read(1 << 16):
                for event in self.state.receive_data(data):
                    if isinstance(event, events.RequestReceived) and self._last_stream is None:
                        accept(Stream(self, event.stream_id))
                    if isinstance(event, events.DataReceived):
                        self.state.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    if stream := self.streams.get(getattr(event, "stream_id", 0)):
                        stream.receive(event)
                self.flush()
                self.has_news.set()
        for stream in self.streams.values():
            stream.receive(events.ConnectionTerminated())
        self.has_news.set()


class Stream:
    """An exchange over HTTP/2, with the methods of `Http1`."""

    def __init__(self, connection: Http2, number: int) -> None:
        self.connection, self.number, self._is_reset = connection, number, False
        self._events = asyncio.Queue[events.Event]()
        connection.streams[number] = self

    def receive(self, event: events.Event) -> None:
        """Takes an event from the connection."""
        self._is_reset |= isinstance(event, events.StreamReset | events.ConnectionTerminated)
        if not isinstance(event, events.WindowUpdated):
            self._events.put_nowait(event)

    async def head(self) -> Head:
        """Receives the peer's head."""
        if not isinstance(event := await self._events.get(), events.RequestReceived | events.ResponseReceived):
            raise ConnectionResetError(event)
        return {str(name): str(value) for name, value in event.headers}

    async def read(self) -> bytes:
        """Receives the peer's whole body."""
        pieces = []
        while isinstance(event := await self._events.get(), events.DataReceived):
            pieces.append(event.data)
        if not isinstance(event, events.StreamEnded):
            raise ConnectionResetError(event)
        return b"".join(pieces)

    def begin(self, head: Head) -> None:
        """Sends a head."""
        target = {":scheme": "https", ":authority": "server"} if ":path" in head else {}
        self.connection.state.send_headers(self.number, list((target | head).items()))
        self.connection.flush()

    async def write(self, data: bytes) -> None:
        """Sends a part of the body, unless the peer wants no more."""
        connection = self.connection
        while data and not self._is_reset:
            if size := min(connection.state.local_flow_control_window(self.number), 1 << 14):
                connection.state.send_data(self.number, data[:size])
                connection.flush()
                data = data[size:]
            else:
                connection.has_news.clear()
                await connection.has_news.wait()

    def end(self) -> None:
        """Ends the body."""
        if not self._is_reset:
            self.connection.state.end_stream(self.number)
            self.connection.flush()

    def reset(self, code: int) -> None:
        """Breaks the exchange off."""
        self.connection.state.reset_stream(self.number, code)
        self.connection.flush()
