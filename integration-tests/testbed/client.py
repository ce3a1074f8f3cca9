"""An API client that tells a refused request from one with an unknown outcome."""

import contextlib
import http.client
import json
import select
import ssl
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

Json = dict[str, Any]

HOST = "127.0.0.1"
SNAPSHOT_PATH = "/debug/storage/snapshot"
ADMIN_TOKEN = "admin-token"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


@dataclass(frozen=True)
class Endpoint:
    """The address of one API server."""

    name: str
    port: int
    is_go: bool = False


@dataclass
class Response:
    """A response, with the status 0 if there was none."""

    endpoint: Endpoint
    start: float
    end: float
    status: int = 0
    body: Json = field(default_factory=dict)
    # The request was never sent, or the server invited a retry, which promises that it had no effect.
    refused: bool = False
    content: bytes = b""
    # The Warning headers, joined by commas.
    warnings: str = ""

    @property
    def ok(self) -> bool:
        """Whether the request succeeded."""
        return 200 <= self.status < 300

    @property
    def unknown(self) -> bool:
        """Whether a write may or may not take effect."""
        return not self.refused and not 200 <= self.status < 500

    def __str__(self) -> str:
        return f"{self.endpoint.name} answered {self.status} {str(self.body.get('message', ''))[:200]}"


class Client:
    """Keeps one connection for each server. Not thread-safe."""

    def __init__(
        self, token: str = ADMIN_TOKEN, timeout: float = 4, parse: Callable[[bytes], Any] = json.loads
    ) -> None:
        self._parse = parse
        self._headers = {"Authorization": f"Bearer {token}"}
        self._timeout = timeout
        self._connections: dict[Endpoint, http.client.HTTPSConnection] = {}

    def request(
        self,
        endpoint: Endpoint,
        method: str,
        path: str,
        body: Json | bytes | None = None,
        headers: dict[str, str] | None = None,
    ) -> Response:
        """Sends one request, without retries."""
        start = time.monotonic()
        try:
            connection = self._connect(endpoint)
        except OSError as error:
            return Response(endpoint, start, time.monotonic(), body={"message": repr(error)}, refused=True)
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        try:
            connection.request(method, path, data, self._headers | {"Content-Type": media_type} | (headers or {}))
            answer = connection.getresponse()
            content = answer.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return Response(endpoint, start, time.monotonic(), body={"message": repr(error)})
        parsed = self._parse(content) if content[:1] == b"{" else {"message": content[:1000].decode("latin-1")}
        # The Go server also sends Retry-After with timeouts of writes that may still take effect.
        invited = answer.getheader("Retry-After") is not None and not endpoint.is_go
        refused = answer.status == 429 or invited
        warnings = answer.getheader("Warning", "")
        return Response(endpoint, start, time.monotonic(), answer.status, parsed, refused, content, warnings)

    def close(self) -> None:
        """Closes the connections. A later request opens a new one."""
        for connection in self._connections.values():
            connection.close()

    def _connect(self, endpoint: Endpoint) -> http.client.HTTPSConnection:
        if endpoint not in self._connections:
            self._connections[endpoint] = _connection(endpoint, self._timeout)
        connection = self._connections[endpoint]
        # An idle connection becomes readable when the server closes it.
        if connection.sock is not None and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        if connection.sock is None:
            try:
                connection.connect()
            except OSError:
                connection.close()
                raise
        return connection

    def watch(self, endpoint: Endpoint, path: str) -> Iterator[Json]:
        """Yields a watch's events until it ends, without a timeout. A refusal is yielded as an ERROR event."""
        with (
            contextlib.closing(_connection(endpoint, self._timeout)) as connection,
            contextlib.suppress(OSError, http.client.HTTPException),
        ):
            connection.request("GET", path, None, self._headers)
            stream = connection.sock
            answer = connection.getresponse()
            if answer.status != 200:
                yield {"type": "ERROR", "object": {"code": answer.status, "message": answer.read().decode("latin-1")}}
                return
            stream.settimeout(None)
            while (line := answer.readline()).endswith(b"\n"):
                yield self._parse(line)


def _connection(endpoint: Endpoint, timeout: float) -> http.client.HTTPSConnection:
    return http.client.HTTPSConnection(HOST, endpoint.port, timeout=timeout, context=TLS)


def until(condition: Callable[[], object], seconds: float, interval: float = 0.1) -> bool:
    """Polls until the condition holds, and returns whether it did in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(interval)
    return True
