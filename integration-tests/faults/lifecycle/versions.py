"""Generates kinds with two versions, their objects, and the webhooks of their operator."""

import base64
import contextlib
import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random
from typing import Any

from testbed.client import HOST, Json
from testbed.processes import write_server_files

# Converts a spec to an apiVersion, or raises a ValueError.
Conversion = Callable[[Json, str], Json]

GROUP = "versions.test"
TEXT: Json = {"type": "string"}
NUMBER: Json = {"type": "integer"}


def struct(**fields: Json) -> Json:
    """Returns the schema of an object with these fields."""
    return {"type": "object", "properties": fields}


def keyed(**fields: Json) -> Json:
    """Returns the schema of a list whose items are owned by name."""
    items = struct(name=TEXT, **fields) | {"required": ["name"]}
    return {"type": "array", "items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}


def _same(value: Any) -> Any:
    return value


def _renaming(old: str, new: str) -> Callable[[list[Json]], list[Json]]:
    return lambda items: [{new if name == old else name: value for name, value in item.items()} for item in items]


@dataclass
class Field:
    """A field of `spec`, with its name and schema in v1 and in v2."""

    names: tuple[str, str]
    schemas: tuple[Json, Json]
    # Values in v1, each of which can have another manager.
    parts: list[Any]
    up: Callable[[Any], Any] = _same
    down: Callable[[Any], Any] = _same


MAP: Json = {"type": "object", "additionalProperties": TEXT}
LIST: Json = {"type": "array", "items": TEXT}
PORTS = [[{"name": name, "port": 80}] for name in "abc"]
# The fields that need no webhook.
COMMON = [
    Field(("size", "size"), (TEXT, TEXT), ["big"]),
    Field(("hold", "hold"), (TEXT, TEXT), ["90s"]),
    Field(("paused", "paused"), ({"type": "boolean"}, {"type": "boolean"}), [False]),
    Field(("hosts", "hosts"), (keyed(port=NUMBER), keyed(port=NUMBER)), PORTS),
    Field(("zones", "zones"), (LIST, LIST | {"x-kubernetes-list-type": "set"}), [["east", "west"]]),
]
CONVERTED = [
    Field(("colour", "color"), (TEXT, TEXT), ["red"]),
    Field(("left", "right"), (TEXT, TEXT), ["one"]),
    Field(("right", "left"), (TEXT, TEXT), ["other"]),
    Field(("limits", "bounds"), (struct(low=NUMBER, high=NUMBER),) * 2, [{"low": 1}, {"high": 1}]),
    Field(
        ("image", "image"),
        (TEXT, struct(name=TEXT, tag=TEXT)),
        ["web:1"],
        lambda text: dict(zip(("name", "tag"), text.split(":"), strict=False)),
        lambda image: f"{image.get('name', '')}:{image.get('tag', '')}",
    ),
    Field(
        ("ports", "listeners"),
        (keyed(port=NUMBER), keyed(number=NUMBER)),
        PORTS,
        _renaming("port", "number"),
        _renaming("number", "port"),
    ),
    Field(
        ("env", "env"),
        (MAP, keyed(value=TEXT)),
        [{"a": "1"}, {"b": "1"}],
        lambda members: [{"name": name, "value": value} for name, value in members.items()],
        lambda items: {item["name"]: item.get("value", "") for item in items},
    ),
]


@dataclass
class Kind:
    """A kind that moves from v1 to v2. Its `spec.count` is for a controller."""

    plural: str
    has_webhook: bool
    # Whether v2 has a new field with a default.
    has_default: bool

    @property
    def fields(self) -> list[Field]:
        """The fields that appliers set."""
        return COMMON + CONVERTED if self.has_webhook else COMMON

    def path(self, version: str, name: str = "") -> str:
        """Returns the path of an object, or of all."""
        return f"/apis/{GROUP}/{version}/{self.plural}/{name}".rstrip("/")

    def version(self, name: str, *, storage: bool, served: bool = True, **more: Json) -> Json:
        """Returns an item of the definition's versions, with further fields."""
        fields = {field.names[name == "v2"]: field.schemas[name == "v2"] for field in self.fields}
        if name == "v2" and self.has_default:
            fields["mode"] = TEXT | {"default": "safe"}
        schema = struct(spec=struct(count=NUMBER, **fields, **more))
        return {"name": name, "served": served, "storage": storage, "schema": {"openAPIV3Schema": schema}}

    def specs(self, random: Random, managers: list[str]) -> dict[str, Json]:
        """Returns the spec in v1 that each manager applies to one object. No two have the same part of a field."""
        specs: dict[str, Json] = {}
        for field in random.sample(self.fields, len(self.fields) - 2):
            for part in field.parts:
                manager = random.choice(managers)
                specs[manager] = merged([specs.get(manager, {}), {field.names[0]: part}])
        return specs


def merged(specs: list[Json]) -> Json:
    """Returns the spec that has all their parts, with its lists in a fixed order."""
    result: Json = {}
    for name, value in (member for spec in specs for member in spec.items()):
        if isinstance(value, list):
            result[name] = sorted(result.get(name, []) + value, key=lambda item: json.dumps(item, sort_keys=True))
        else:
            result[name] = result.get(name, {}) | value if isinstance(value, dict) else value
    return result


def typed(spec: Json) -> Json:
    """Does what Go's types do: omits zeros, and respells durations."""
    return {name: "1m30s" if value == "90s" else value for name, value in spec.items() if value}


def convert(spec: Json, to: str) -> Json:
    """Converts a spec from the other version."""
    result = {"count": spec["count"]} if "count" in spec else {}
    for field in COMMON + CONVERTED:
        (old, new), change = (field.names, field.up) if to == "v2" else (field.names[::-1], field.down)
        if old in spec:
            result[new] = change(spec[old])
    return result


def _convert_typed(spec: Json, api_version: str) -> Json:
    return convert(typed(spec), api_version.rpartition("/")[2])


class Webhooks(ThreadingHTTPServer):
    """Converts objects. As an admission webhook, it spoils each write that the server itself sends."""

    request_queue_size = 128

    def __init__(self, directory: Path, conversion: Conversion = _convert_typed) -> None:
        super().__init__((HOST, 0), _Handler)
        self.conversion = conversion
        directory.mkdir()
        write_server_files(directory)
        authority = base64.b64encode((directory / "tls.crt").read_bytes()).decode()
        self.client_config = {"url": f"https://{HOST}:{self.server_port}", "caBundle": authority}
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()


class _Handler(BaseHTTPRequestHandler):
    server: Webhooks
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # The server may be killed in the middle of a review.
        with contextlib.suppress(OSError, json.JSONDecodeError):
            super().handle()

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        request = review.pop("request")
        is_conversion = review["kind"] == "ConversionReview"
        response = _converted(request, self.server.conversion) if is_conversion else _admitted(request)
        body = json.dumps(review | {"response": response | {"uid": request["uid"]}})
        head = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write((head + body).encode())


def _converted(request: Json, conversion: Conversion) -> Json:
    to = request["desiredAPIVersion"]
    try:
        objects = [it | {"apiVersion": to, "spec": conversion(it.get("spec") or {}, to)} for it in request["objects"]]
    except ValueError as error:
        return {"result": {"status": "Failure", "message": str(error)}}
    return {"result": {"status": "Success"}, "convertedObjects": objects}


def _admitted(request: Json) -> Json:
    if request["userInfo"]["username"] != "system:apiserver":
        return {"allowed": True}
    patch = json.dumps([{"op": "add", "path": "/spec/size", "value": "mutated"}])
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
