"""One HTTPS server that is the webhooks, the aggregated API and a pod."""

import base64
import contextlib
import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

from testbed.client import HOST, Json

# The servers refuse to proxy to a loopback address, so the run's network namespace gets this one too.
POD_IP = "192.0.2.200"
GROUP = "remote.test"


class Backend(ThreadingTCPServer):
    """Acts on the name in a review, or the last segment of a path."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, directory: Path) -> None:
        subprocess.run(["sh", "-c", f"PATH=$PATH:/usr/sbin ip address replace {POD_IP} dev lo"], check=True)
        super().__init__(("", 0), _Handler)
        self.port = self.server_address[1]
        authority = base64.b64encode((directory / "tls.crt").read_bytes()).decode()
        self.client_config = {"url": f"https://{HOST}:{self.port}/", "caBundle": authority}
        # A request for the name `hold` is announced, and then waits to be released.
        self.arrived, self.released = threading.Semaphore(0), threading.Event()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    server: Backend
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_: object, **__: object) -> None:
        pass

    def do_GET(self) -> None:
        name = self.path.partition("?")[0].rpartition("/")[2]
        if name == "cut":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nabc")
            self.close_connection = True
        elif name == "tunnel":
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: test\r\n\r\n")
            self.rfile.read()
        elif self.path == "/apis" or self.path.startswith("/openapi"):
            self._send(404, {})
        else:
            self._act(name, {"kind": "APIResourceList", "groupVersion": f"{GROUP}/v1", "resources": []})

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if review["kind"] == "SubjectAccessReview":
            self._act(review["spec"]["user"], review | {"status": {"allowed": False}})
        elif review["kind"] == "TokenReview":
            self._act("", review | {"status": {"authenticated": False}})
        else:
            request = review.pop("request")
            response = {"uid": request["uid"], "allowed": request["name"] != "deny"}
            self._act(request["name"], review | {"response": response})

    def _act(self, name: str, document: Json) -> None:
        if name == "hold":
            self.server.arrived.release()
            self.server.released.wait()
        self._send({"fail": 500, "refuse": 400}.get(name, 200), document)

    def _send(self, code: int, document: Json) -> None:
        body = json.dumps(document).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
