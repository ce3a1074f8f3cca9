"""A proxy in front of the Go server, which lets a fault begin at a chosen request of the comparison."""

import contextlib
import ssl
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testbed.client import HOST, Client
from testbed.processes import write_kubeconfig

from .cluster import Cluster


@contextlib.contextmanager
def intercepting(cluster: Cluster, fault: Callable[[str, str], int | None]) -> Iterator[str]:
    """Yields the flag for a kubeconfig. `fault` gets each method and path, and may return an error code."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            self.upstream = Client(timeout=60)
            with contextlib.closing(self.upstream), contextlib.suppress(OSError):
                super().handle()

        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, content = fault(self.command, self.path.partition("?")[0]), b"planted"
            if status is None:
                response = self.upstream.request(cluster.go.endpoint, self.command, self.path, body or None)
                status, content = response.status, response.content
            self.wfile.write(f"HTTP/1.1 {status} -\r\nContent-Length: {len(content)}\r\n\r\n".encode() + content)

        def do_POST(self) -> None:
            self.do_GET()

        def do_PATCH(self) -> None:
            self.do_GET()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cluster.directory / "tls.crt", cluster.directory / "tls.key")
    with ThreadingHTTPServer((HOST, 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"--kubeconfig={write_kubeconfig(cluster.directory, 'proxy', server.server_port)}"
        server.shutdown()
