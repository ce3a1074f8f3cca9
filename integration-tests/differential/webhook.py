"""A mutating webhook, which answers with the patch that the current step chose, and keeps each server's last review."""

import base64
import contextlib
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from testbed.client import HOST, Json

# The webhook is called for objects with this label.
LABEL = "differential-webhook"


class Webhook(ThreadingHTTPServer):
    """Serves on threads of its own. Server number N calls the path `/N`."""

    def __init__(self, directory: Path) -> None:
        super().__init__((HOST, 0), _Handler)
        self.patches: dict[int, str] = {}
        self.reviews: dict[int, bytes] = {}
        self._certificate = (directory / "tls.crt").read_bytes()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def configuration(self, server: int) -> Json:
        """Returns a server's MutatingWebhookConfiguration."""
        client = {"url": f"https://{HOST}:{self.server_port}/{server}"}
        hook = {
            "name": "differential.example.com",
            "clientConfig": client | {"caBundle": base64.b64encode(self._certificate).decode()},
            "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}],
            "objectSelector": {"matchExpressions": [{"key": LABEL, "operator": "Exists"}]},
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        return {"metadata": {"name": "differential"}, "webhooks": [hook]}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = 65536
    server: Webhook

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()

    def do_POST(self) -> None:
        review = self.rfile.read(int(self.headers["Content-Length"]))
        request, side = json.loads(review)["request"], int(self.path[1])
        # The Go server asks again between marking an object and removing it.
        if request["operation"] != "DELETE" or side not in self.server.reviews:
            self.server.reviews[side] = review
        response = {"uid": request["uid"], "allowed": True}
        if patch := self.server.patches.get(side):
            response |= {"patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
        body = json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *arguments: Any) -> None:
        pass
