"""The admission and conversion webhooks. They answer as the current step chose, and keep each server's reviews."""

import base64
import contextlib
import json
import ssl
import threading
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer

from testbed.client import HOST, Json

from .conversion import convert
from .edits import NOTHING, edited, json_patch

# The webhook is called for objects with this label.
LABEL = "differential-webhook"


class Webhook(ThreadingTCPServer):
    """Serves on threads of its own. Server number N calls `/N`, or `/N/NAME` for a case's own webhook."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, directory: Path) -> None:
        super().__init__((HOST, 0), _Handler)
        self.patches: dict[int, str] = {}
        self.reviews: dict[int, bytes] = {}
        self.replies: Json = {}
        # The names of the webhooks that each server called, with the requests.
        self.calls: tuple[list[tuple[str, Json]], ...] = ([], [])
        self._url = f"https://{HOST}:{self.server_address[1]}"
        self._authority = base64.b64encode((directory / "tls.crt").read_bytes()).decode()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def configuration(self, server: int) -> Json:
        """Returns a server's MutatingWebhookConfiguration."""
        hook = {
            "name": "differential.example.com",
            "clientConfig": {"url": f"{self._url}/{server}", "caBundle": self._authority},
            "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}],
            "objectSelector": {"matchExpressions": [{"key": LABEL, "operator": "Exists"}]},
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        return {"metadata": {"name": "differential"}, "webhooks": [hook]}

    def variables(self, server: int) -> dict[str, str]:
        """Returns the variables with which a case configures webhooks of its own."""
        return {"webhook": self._url, "side": str(server), "authority": self._authority}

    def forget(self) -> None:
        """Drops the requests that it has received."""
        self.reviews, self.calls = {}, ([], [])

    def patch(self, server: int, review: bytes, request: Json) -> Json:
        """Answers as the webhook that all cases share."""
        # The Go server asks again between marking an object and removing it.
        if request["operation"] != "DELETE" or server not in self.reviews:
            self.reviews[server] = review
        return _allowed(self.patches.get(server, ""))

    def reply(self, server: int, name: str, request: Json) -> Json:
        """Answers as one of a case's own webhooks."""
        if request["operation"] != "DELETE" or name not in dict(self.calls[server]):
            self.calls[server].append((name, request))
        reply = self.replies.get(name, {})
        if "deny" in reply:
            return {"allowed": False, "status": {"message": reply["deny"]}}
        patch = patch_of(reply, request)
        return _allowed(json.dumps(patch) if patch else "") | ({"warnings": [reply["warn"]]} if "warn" in reply else {})


def patch_of(reply: Json, request: Json) -> list[Json]:
    """Returns the JSON patch with which one of a case's own webhooks answers a request."""
    changes = reply.get("set", {}) | dict.fromkeys(reply.get("remove", ()), NOTHING)
    return json_patch(request["object"], edited(request["object"], changes)) if request.get("object") else []


def _allowed(patch: str) -> Json:
    if not patch:
        return {"allowed": True}
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}


class _Handler(StreamRequestHandler):
    """Reads HTTP itself, because the standard library's parser costs more than all the rest of a call."""

    disable_nagle_algorithm = True
    server: Webhook

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            while first := self.rfile.readline():
                length = 0
                while line := self.rfile.readline().rstrip().lower():
                    if line.startswith(b"content-length:"):
                        length = int(line.partition(b":")[2])
                body = self._answer(first.split()[1].decode(), self.rfile.read(length))
                head = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
                self.wfile.write((head + body).encode())

    def _answer(self, path: str, review: bytes) -> str:
        asked = json.loads(review)
        request = asked.pop("request")
        first, _, name = path[1:].partition("?")[0].partition("/")
        if first == "convert":
            objects = [convert(name, it, request["desiredAPIVersion"]) for it in request["objects"]]
            response = {"result": {"status": "Success"}, "convertedObjects": objects}
        elif name:
            response = self.server.reply(int(first), name, request)
        else:
            response = self.server.patch(int(first), review, request)
        return json.dumps(asked | {"response": response | {"uid": request["uid"]}})
