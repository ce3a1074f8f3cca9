"""The servers that the API server calls with its own certificates."""

import contextlib
import http.client
import http.server
import json
import ssl
import threading
from collections.abc import Callable
from pathlib import Path

from testbed.client import Json

from .machine import Machine, RefusedError

ADDRESS = "192.0.2.21"
AGGREGATED_PORT = 8443
KUBELET_PORT = 10250


def start(machine: Machine) -> None:
    """Starts an aggregated server, which trusts what is published, and a kubelet, which trusts the first CA."""
    published = "GET /api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    first_ca = Path("data/pki/ca.crt").read_text()

    def front_proxies() -> tuple[str, list[str]]:
        data = machine.ask(published)["data"]
        return data["requestheader-client-ca-file"], json.loads(data["requestheader-allowed-names"])

    _serve(AGGREGATED_PORT, front_proxies)
    _serve(KUBELET_PORT, lambda: (first_ca, []))


def _serve(port: int, trusted: Callable[[], tuple[str, list[str]]]) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError, RefusedError, http.client.HTTPException):
                authorities, names = trusted()
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain("a.crt", "a.key")
                context.load_verify_locations(cadata=authorities)
                context.verify_mode = ssl.CERT_REQUIRED
                with context.wrap_socket(self.request, server_side=True) as self.request:
                    peer: Json = self.request.getpeercert() or {}
                    if not names or dict(part[0] for part in peer["subject"])["commonName"] in names:
                        self.setup()
                        super().handle()

        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")

    server = http.server.ThreadingHTTPServer((ADDRESS, port), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
