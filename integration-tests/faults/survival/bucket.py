"""An S3 server on the loopback interface, and a proxy in front of it."""

import contextlib
import hashlib
import hmac
import http.client
import os
import re
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, quote, urlencode

from testbed.client import HOST
from testbed.processes import Process

PORT = 9000
BUCKET = "backups"
# MinIO also takes the bucket from a host name below this one.
DOMAIN = "s3.test"
# Made up, in the form that Garage requires.
KEY_ID = "GK0123456789abcdef01234567"
SECRET = "5ec2e7" * 10 + "5ec2"
FAULTS = ["error", "reset", "stall", "late", "lost answer", "cut answer"]
# Longer than the server waits.
STALL = 11


def start_server(directory: Path, command: list[str] | None) -> Process:
    """Starts MinIO, or another command that serves S3 with these credentials, and creates the bucket."""
    server = Process("s3", directory)
    os.environ.update(MINIO_ROOT_USER=KEY_ID, MINIO_ROOT_PASSWORD=SECRET, MINIO_UPDATE="off", MINIO_BROWSER="off")
    os.environ.update(MINIO_DOMAIN=DOMAIN)
    server.arguments = command or ["minio", "server", "--certs-dir=certs", f"--address={HOST}:{PORT}", "objects"]
    server.start()
    if not server.wait_until(lambda: request("PUT", "")[0] in (200, 409)):
        raise RuntimeError(f"the S3 server does not start: {server.log()}")
    return server


def request(method: str, path: str, query: str = "") -> tuple[int, bytes]:
    """Sends a signed request without a body to the bucket. The status is 0 if there is no answer."""
    target = f"/{BUCKET}{path}?{query}"
    try:
        answer, body = _send(method, target, _signed_headers(method, target, b""), b"")
    except OSError:
        return 0, b""
    return answer.status, body


def _signed_headers(method: str, target: str, body: bytes) -> dict[str, str]:
    now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
    path, _, query = target.partition("?")
    query = urlencode(sorted(parse_qsl(query, keep_blank_values=True)), quote_via=quote)
    headers = {"host": f"{HOST}:{PORT}", "x-amz-content-sha256": digest, "x-amz-date": now}
    scope, names = f"{now[:8]}/us-east-1/s3/aws4_request", ";".join(headers)
    canonical = "\n".join([method, path, query, *(":".join(pair) for pair in headers.items()), "", names, digest])
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()])
    key = f"AWS4{SECRET}".encode()
    for part in [*scope.split("/"), text]:
        key = hmac.digest(key, part.encode(), "sha256")
    signature = f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
    return headers | {"authorization": signature}


def objects(prefix: str, text: str) -> list[str]:
    """Returns those of the first thousand keys with a prefix that contain a text."""
    status, listing = request("GET", "", f"list-type=2&prefix={prefix}%2F")
    assert status == 200, listing
    return [key for key in re.findall(r"<Key>(.*?)</Key>", listing.decode()) if text in key]


def _send(method: str, path: str, headers: dict[str, str], body: bytes) -> tuple[http.client.HTTPResponse, bytes]:
    with contextlib.closing(http.client.HTTPConnection(HOST, PORT, timeout=60)) as connection:
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        return answer, answer.read()


class Proxy(ThreadingHTTPServer):
    """Records requests as `METHOD PATH`. `fault` gets each, may delay it, and returns one of `FAULTS` or nothing."""

    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__((HOST, 0), _Handler)
        self.requests: list[str] = []
        self.faults = 0
        self.fault: Callable[[str], str | None] = lambda _: None
        # Gets a request and its headers, and may return the status and code of an error.
        self.refusal: Callable[[str, str], tuple[int, str] | None] = lambda _request, _headers: None
        # Whether requests are signed again, with the true time.
        self.signs = False
        # Entries that each listing gets, for keys that MinIO would not store.
        self.strangers = b""
        self.url = f"http://{HOST}:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def handle(self) -> None:
        # The client may have been killed.
        with contextlib.suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        length, line = int(self.headers.get("content-length", 0)), f"{self.command} {self.path}"
        body = self.rfile.read(length)
        self.server.requests.append(line)
        if refusal := self.server.refusal(line, str(self.headers)):
            self._refuse(*refusal)
            return
        fault = self.server.fault(line)
        self.server.faults += fault is not None
        self.close_connection = fault is not None
        time.sleep(STALL if fault in ("stall", "late") else 0)
        if fault == "error":
            self.wfile.write(b"HTTP/1.1 503 Slow Down\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        if fault in ("error", "reset", "stall") or len(body) < length:
            return
        headers = dict(self.headers) | (_signed_headers(self.command, self.path, body) if self.server.signs else {})
        answer, content = _send(self.command, self.path, headers, body)
        content = content.replace(b"</Contents>", b"</Contents>" + self.server.strangers, 1)
        if fault == "lost answer":
            return
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault == "cut answer" else content)

    def _refuse(self, status: int, code: str) -> None:
        content = f"<Error><Code>{code}</Code><Message>The proxy refuses {KEY_ID}.</Message></Error>".encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_PUT(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        self.do_GET()

    def do_DELETE(self) -> None:
        self.do_GET()
