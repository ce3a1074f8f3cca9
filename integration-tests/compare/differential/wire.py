"""A lean HTTP/1.1 client. Sending and receiving are separate, so that two servers work at the same time."""

import contextlib
import io
import socket
import ssl
import time
from dataclasses import dataclass, field

from testbed.client import HOST, TLS

TIMEOUT = 30


@dataclass
class Reply:
    """A response as it arrived, with the status 0 if there was none."""

    status: int = 0
    media_type: str = ""
    warnings: list[str] = field(default_factory=list)
    content: bytes = b""
    audit_id: str = ""


class Connection:
    """A persistent connection, which is opened again after a failure."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = TLS) -> None:
        self._port, self._tls, self._used = port, tls, 0.0
        self._open: tuple[socket.socket, io.BufferedIOBase] | None = None

    def send(self, request: bytes) -> None:
        """Sends a request. A failure shows in `receive`."""
        # A server closes a connection that was idle for long.
        if time.monotonic() - self._used > TIMEOUT:
            self.close()
        self._used = time.monotonic()
        with contextlib.suppress(OSError):
            if self._open is None:
                plain = socket.create_connection((HOST, self._port), TIMEOUT)
                plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                stream = self._tls.wrap_socket(plain) if self._tls else plain
                self._open = stream, stream.makefile("rb")
            self._open[0].sendall(request)

    def receive(self, last_line: bytes = b"") -> Reply:
        """Reads a response. A stream is cut off after the first line that contains `last_line`."""
        try:
            return self._read(self._open[1], last_line) if self._open else Reply()
        except (OSError, ValueError):
            self.close()
            return Reply()

    def close(self) -> None:
        """Closes the connection."""
        for part in self._open or ():
            part.close()
        self._open = None

    def _read(self, reader: io.BufferedIOBase, last_line: bytes) -> Reply:
        reply, headers = Reply(int(reader.readline()[9:12])), {}
        while line := reader.readline().rstrip():
            name, _, value = line.partition(b": ")
            if (name := name.lower()) == b"warning":
                reply.warnings.append(value.decode(errors="replace"))
            headers[name] = value
        reply.media_type = headers.get(b"content-type", b"").decode()
        reply.audit_id = headers.get(b"audit-id", b"").decode()
        if b"transfer-encoding" in headers:
            while size := int(reader.readline(), 16):
                reply.content += reader.read(size + 2)[:-2]
                if last_line and (end := _end_of_line(reply.content, last_line)):
                    reply.content = reply.content[:end]
                    self.close()
                    return reply
            reader.readline()
        else:
            reply.content = reader.read(int(headers.get(b"content-length", 0)))
        if headers.get(b"connection") == b"close":
            self.close()
        return reply


class ProxyConnection(Connection):
    """Presents a front proxy's certificate for the requests that name a user, and none for the others."""

    def __init__(self, port: int, proxy_tls: ssl.SSLContext) -> None:
        super().__init__(port)
        self._proxy, self._is_proxied = Connection(port, proxy_tls), False

    def send(self, request: bytes) -> None:
        """Sends a request on one of the two connections."""
        self._is_proxied = b"\r\nX-Remote-User: " in request
        (self._proxy.send if self._is_proxied else super().send)(request)

    def receive(self, last_line: bytes = b"") -> Reply:
        """Reads the response to the last request."""
        return (self._proxy.receive if self._is_proxied else super().receive)(last_line)

    def close(self) -> None:
        """Closes both connections."""
        self._proxy.close()
        super().close()


def _end_of_line(content: bytes, text: bytes) -> int:
    """Returns the end of the first whole line that contains the text, or 0."""
    start = content.find(text)
    return content.find(b"\n", start) + 1 if start >= 0 else 0
