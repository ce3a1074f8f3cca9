"""An aggregated server in this process. It keeps namespaced bulbs for many groups, each with its own quirks."""

import json
import random
import ssl
import threading
import time
import uuid
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from testbed.client import HOST, Json

# README.md describes them.
QUIRKS = ["json-only", "bare-404", "no-watch", "failing-watch", "shared-kind", "old-replica", "slow"]
# The seconds that a slow group takes to answer, and that each watch lasts.
DELAY, WATCH = 0.2, 5.0
Answer = tuple[int, Json]


def _failure(code: int, reason: str, **members: object) -> Answer:
    return code, {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": code} | members


@dataclass
class Group:
    """The version v1 of one API group."""

    name: str
    quirks: list[str]
    # By namespace and name.
    objects: dict[tuple[str, str], Json] = field(default_factory=dict)
    # The watch events. The resourceVersion is their number.
    events: list[Json] = field(default_factory=list)
    lock: threading.RLock = field(default_factory=threading.RLock)

    def discovery(self) -> Json:
        """Returns its APIResourceList."""
        verbs = {"previewbulbs": ["create"]} if "shared-kind" in self.quirks else {}
        verbs["storedbulbs"] = ["create", "delete", "get", "list"] + ([] if "no-watch" in self.quirks else ["watch"])
        common = {"singularName": "", "kind": "Bulb", "namespaced": True}
        resources = [common | {"name": plural, "verbs": its} for plural, its in verbs.items()]
        return {
            "kind": "APIResourceList",
            "apiVersion": "v1",
            "groupVersion": f"{self.name}/v1",
            "resources": resources,
        }

    def create(self, namespace: str, name: str) -> Json:
        """Stores a bulb."""
        with self.lock:
            metadata = {"namespace": namespace, "name": name, "uid": str(uuid.uuid4())}
            self.objects[namespace, name] = self._record("ADDED", metadata)
            return self.objects[namespace, name]

    def _record(self, event: str, metadata: Json) -> Json:
        metadata = metadata | {"resourceVersion": str(len(self.events) + 1)}
        bulb = {"apiVersion": f"{self.name}/v1", "kind": "Bulb", "metadata": metadata}
        self.events.append({"type": event, "object": bulb})
        return bulb

    def act(self, method: str, namespace: str, name: str, body: Json) -> Answer:
        """Answers a request for a bulb, or without a name, for a collection."""
        with self.lock:
            if method == "POST":
                return 201, self.create(namespace, body["metadata"]["name"])
            if not name and method == "GET":
                items = [bulb for (home, _), bulb in self.objects.items() if namespace in ("", home)]
                metadata = {"resourceVersion": str(len(self.events))}
                return 200, {"apiVersion": f"{self.name}/v1", "kind": "BulbList", "metadata": metadata, "items": items}
            if not name:
                return _failure(405, "MethodNotAllowed")
            if (namespace, name) not in self.objects:
                details = {} if "bare-404" in self.quirks else {"name": name, "kind": "storedbulbs"}
                return _failure(404, "NotFound", details=details)
            if method == "DELETE":
                return 200, self._record("DELETED", self.objects.pop((namespace, name))["metadata"])
            return 200, self.objects[namespace, name]


class BulbServer(ThreadingHTTPServer):
    """Serves groups on a port of its own, until `shutdown`."""

    request_queue_size = 128

    def __init__(self, directory: Path, groups: list[Group]) -> None:
        super().__init__((HOST, 0), _Handler)
        self.groups = {group.name: group for group in groups}
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: BulbServer

    def handle(self) -> None:
        try:
            super().handle()
        except OSError:  # The client has left.
            return

    def log_message(self, *_: object) -> None:
        pass

    def _serve(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        url = urlsplit(self.path)
        match url.path.split("/")[1:]:
            case ["apis", name, "v1", *rest] if name in self.server.groups:
                answer = self._answer(self.server.groups[name], rest, parse_qs(url.query), body)
            case _:
                answer = _failure(404, "NotFound")
        if answer:
            data = json.dumps(answer[1]).encode()
            self._begin(answer[0], "Content-Length", str(len(data)))
            self.wfile.write(data)

    do_GET = do_POST = do_DELETE = _serve

    def _begin(self, code: int, header: str, value: str) -> None:
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header(header, value)
        self.end_headers()

    def _answer(self, group: Group, path: list[str], query: dict[str, list[str]], body: Json) -> Answer | None:
        """Returns the answer to a request below a group version, or None if a watch has been served."""
        accepted = {media.strip() for media in self.headers.get("Accept", "*/*").split(",")}
        if "json-only" in group.quirks and not accepted & {"application/json", "*/*"}:
            return _failure(406, "NotAcceptable")
        if "slow" in group.quirks:
            time.sleep(DELAY)
        if not path:
            return 200, group.discovery()

        namespace = path[1] if path[0] == "namespaces" else ""
        plural, *names = path[2:] if namespace else path
        # The harness's own requests always reach the newer replica.
        is_controller = self.headers.get("User-Agent", "").startswith("kube-controller-manager")
        is_old_replica = "old-replica" in group.quirks and is_controller and random.random() < 1 / 3
        if plural != "storedbulbs" or is_old_replica:
            return _failure(404, "NotFound", details={})
        if "watch" not in query:
            return group.act(self.command, namespace, "".join(names), body)
        if "failing-watch" in group.quirks or "sendInitialEvents" in query:
            return _failure(500, "InternalError")
        self._watch(group, int(query.get("resourceVersion", ["0"])[0]))
        return None

    def _watch(self, group: Group, version: int) -> None:
        self._begin(200, "Connection", "close")
        deadline = time.monotonic() + WATCH
        while time.monotonic() < deadline:
            for event in group.events[version:]:
                self.wfile.write(json.dumps(event).encode() + b"\n")
                version += 1
            time.sleep(0.2)
