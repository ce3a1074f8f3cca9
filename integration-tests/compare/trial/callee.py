"""One HTTPS server that is a cluster's webhooks, its identity provider and its kubelet."""

import base64
import contextlib
import json
import ssl
import subprocess
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from testbed.client import HOST, Json


class Callee(ThreadingHTTPServer):
    """Serves on threads of its own, with an RSA key of the given size."""

    request_queue_size = 128

    def __init__(self, directory: Path, bits: int) -> None:
        super().__init__((HOST, 0), _Handler)
        self.certificate, self.key = (directory / f"callee-{self.server_port}.{it}" for it in ("crt", "key"))
        command = f"openssl req -x509 -newkey rsa:{bits} -nodes -subj /CN=callee -addext subjectAltName=IP:{HOST}"
        subprocess.run(
            [*command.split(), "-out", self.certificate, "-keyout", self.key], check=True, capture_output=True
        )
        self.url = f"https://{HOST}:{self.server_port}"
        self.client_config = {"url": self.url, "caBundle": base64.b64encode(self.certificate.read_bytes()).decode()}
        # The paths of all GETs, and the names of the objects in admission reviews that were no dry runs.
        self.paths: list[str] = []
        self.writes: list[str] = []
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.set_ciphers("DEFAULT:@SECLEVEL=0")
        context.load_cert_chain(self.certificate, self.key)
        self.context = context
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def configuration(self, name: str, resources: list[str]) -> Json:
        """Returns a MutatingWebhookConfiguration for core resources."""
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": resources}
        hook = {"name": f"{name}.trial.test", "clientConfig": self.client_config, "rules": [rule]}
        return {
            "metadata": {"name": name},
            "webhooks": [hook | {"sideEffects": "NoneOnDryRun", "admissionReviewVersions": ["v1"]}],
        }

    def admit(self, request: Json) -> Json:
        """Annotates an object with its writer, and with a value that differs on each call."""
        if not request["dryRun"]:
            self.writes.append(request.get("name", ""))
        if request["operation"] not in ("CREATE", "UPDATE"):
            return {"allowed": True}
        annotations = {"writer": request["userInfo"]["username"], "random": str(uuid.uuid4())}
        patch = json.dumps([{"op": "add", "path": "/metadata/annotations", "value": annotations}])
        return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Callee

    def handle(self) -> None:
        # A client may refuse the key, or end without closing.
        with contextlib.suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        self.server.paths.append(self.path)
        self._send({"issuer": self.server.url, "jwks_uri": f"{self.server.url}/keys", "keys": []})

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        if review["kind"] == "ConversionReview":
            objects = [it | {"apiVersion": request["desiredAPIVersion"]} for it in request["objects"]]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        else:
            response = self.server.admit(request)
        self._send(review | {"response": response | {"uid": request["uid"]}})

    def _send(self, document: Json) -> None:
        body = json.dumps(document)
        head = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write((head + body).encode())
