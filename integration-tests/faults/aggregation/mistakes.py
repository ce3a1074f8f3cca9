"""Makes an operator's mistakes, and reads what `kubectl describe apiservice` says about them."""

import http.server
import json
import socketserver
import ssl
import threading
from dataclasses import dataclass, field

from testbed.client import Json, until

from .backend import LISTING
from .cluster import API_SERVICES, POD_IP, Cluster

FAILED = "FailedDiscoveryCheck"
NO_ROLE = json.dumps({"kind": "Status", "status": "Failure", "message": "subjectaccessreviews is forbidden"})
NO_GROUP = json.dumps({"kind": "APIGroupDiscoveryList", "items": []})


@dataclass
class Mistake:
    """What the description must have, and how the backend and its APIService differ from working ones."""

    reason: str
    cause: str
    remedy: str
    # The status and body for the paths that end in each key.
    pages: dict[str, tuple[int, str]] = field(default_factory=dict)
    spec: Json = field(default_factory=dict)


MISTAKES = {
    "service": Mistake("ServiceNotFound", "is not present", "correct spec.service", spec={"service": {"name": "x"}}),
    "port": Mistake("ServicePortError", "on port 1", "set spec.service.port", spec={"service": {"port": 1}}),
    "unready": Mistake("MissingEndpoints", "have no addresses", "pods that are ready"),
    "closed": Mistake(FAILED, "connection refused", "targetPort"),
    "plain": Mistake(FAILED, "HTTP response to HTTPS client", "does not speak TLS"),
    "authority": Mistake(FAILED, "signed by unknown authority", "spec.caBundle"),
    "bundle": Mistake(FAILED, "root certificates", "set spec.caBundle", spec={"caBundle": "YQ=="}),
    "name": Mistake(FAILED, "valid for other.default.svc", "name name.default.svc"),
    "distrust": Mistake(FAILED, "unknown certificate authority", "refused this server's client certificate"),
    "anonymous": Mistake(FAILED, ": 403;", "authentication-reader", {"/v1": (403, "who?\n")}),
    "group": Mistake(FAILED, ": 404", "serves spec.group", {"/v1": (404, "")}),
    "flood": Mistake(FAILED, ": 502;", "backend's log", {"/v1": (502, "a\x1b[2J\n" * 100_000)}),
    "roles": Mistake("Passed", ": 500;", "system:auth-delegator", {"/v2": (500, NO_ROLE)}),
    "discovery": Mistake("Passed", "its discovery is unusable", "upgrade", {"/v1": (200, '{"resources": 1}')}),
    "unlisted": Mistake("Passed", "lists no resources", "the right backend", {"/apis": (200, NO_GROUP)}),
    "openapi": Mistake("Passed", "its OpenAPI v3 is unusable", "upgrade", {"/v3": (200, "<html>")}),
}


def explain_mistakes(cluster: Cluster) -> None:
    """Each mistake's description has its cause and its remedy, and a corrected document clears it."""
    for name, mistake in MISTAKES.items():
        _install(cluster, name, mistake.pages)
        cluster.change(f"v1.{name}.test", **mistake.spec)
    for name, mistake in MISTAKES.items():
        cluster.await_text(f"{API_SERVICES}/v1.{name}.test", mistake.cause)
        described = cluster.kubectl("describe", "apiservice", f"v1.{name}.test")
        assert all(it in described for it in (mistake.reason, mistake.cause, mistake.remedy)), described
        assert len(described) < 4000, described
    for name, mistake in MISTAKES.items():
        if name in ("discovery", "flood"):
            mistake.pages.clear()
            cluster.await_text(f"{API_SERVICES}/v1.{name}.test", "all checks passed")
        cluster.call("DELETE", f"{API_SERVICES}/v1.{name}.test")


def delete_namespaces(cluster: Cluster) -> None:
    """A dead API with nothing to delete holds no namespace, until its APIService changes."""
    port, registration = _install(cluster, "metrics", {}), f"{API_SERVICES}/v1.metrics.test"
    cluster.await_text(registration, "all checks passed")
    cluster.set_ready(port, is_ready=False)
    cluster.await_text(registration, "MissingEndpoints")
    for name, outcome in ("free", '"NotFound"'), ("held", "stale GroupVersion discovery"):
        cluster.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        cluster.call("DELETE", f"/api/v1/namespaces/{name}")
        cluster.await_text(f"/api/v1/namespaces/{name}", outcome)
        cluster.change("v1.metrics.test", versionPriority=2)
    cluster.call("DELETE", registration)


def fail_requests(cluster: Cluster) -> None:
    """Fails every request to an API that stays available, until `status` has given a verdict."""
    _install(cluster, "failing", {"/carts": (500, "")})
    cluster.await_text(f"{API_SERVICES}/v1.failing.test", "all checks passed")

    def is_judged() -> bool:
        cluster.verdicts.saw(has_failed=cluster.get("/apis/failing.test/v1/carts").status >= 500)
        return bool(cluster.verdicts.judged())

    assert until(is_judged, 90)
    cluster.call("DELETE", f"{API_SERVICES}/v1.failing.test")


def _install(cluster: Cluster, name: str, pages: dict[str, tuple[int, str]]) -> int:
    """Starts and registers a backend, with the mistake that its name stands for. Returns its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def handle(self) -> None:
            if name != "plain":
                super().handle()
                return
            self.request.recv(1 << 16)
            self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        def do_GET(self) -> None:
            status, text = ({"/v1": (200, LISTING)} | pages).get(self.path[self.path.rindex("/") :], (404, ""))
            self.wfile.write(f"HTTP/1.0 {status} -\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())

    certificate = cluster.certificate("other" if name == "name" else name)
    server, tls = _Server((POD_IP, 0), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
    if name == "distrust":
        tls.verify_mode = ssl.CERT_REQUIRED
        tls.set_alpn_protocols(["h2"])
    if name != "plain":
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    port = 1 if name == "closed" else server.server_address[1]
    cluster.register(f"v1.{name}.test", [port], cluster.certificate(name) if name == "authority" else certificate)
    cluster.set_ready(port, is_ready=name != "unready")
    return port


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def handle_error(self, *_: object) -> None:
        """The aggregator hangs up on what it does not need."""
