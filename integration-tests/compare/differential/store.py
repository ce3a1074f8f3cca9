"""Reads what both servers have stored in their etcd."""

import base64
import json
from typing import Any

from testbed import protobuf
from testbed.client import Json

from .wire import Connection

PORT = 20010
# Ours, and the Go server's.
PREFIXES = ("/second", "/registry")


class Store:
    """A connection to etcd's JSON gateway."""

    def __init__(self) -> None:
        self._connection = Connection(PORT, tls=None)

    def read(self, key: str) -> list[str]:
        """Returns each server's object as JSON with its revision, or `null` if there is none."""
        keys = (base64.b64encode(f"{prefix}/{key}".encode()).decode() for prefix in PREFIXES)
        reads = [{"request_range": {"key": it, "serializable": True}} for it in keys]
        body = json.dumps({"success": reads})
        self._connection.send(
            f"POST /v3/kv/txn HTTP/1.1\r\nHost: etcd\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        found = (it["response_range"].get("kvs") for it in json.loads(self._connection.receive().content)["responses"])
        return [_as_json(it[0]) if it else "null" for it in found]

    def close(self) -> None:
        """Closes the connection. The next read opens another."""
        self._connection.close()


def _as_json(entry: Json) -> str:
    content = base64.b64decode(entry["value"])
    value = protobuf.decode_body(content) if content.startswith(b"k8s\0") else json.loads(content)
    value["metadata"].setdefault("resourceVersion", entry["mod_revision"])
    return json.dumps(value if ".example.com/" in value["apiVersion"] else _without_nulls(value))


def _without_nulls(value: Any) -> Any:
    """The Go server stores built-in kinds as protobuf, which has no nulls."""
    if isinstance(value, dict):
        return {name: _without_nulls(member) for name, member in value.items() if member is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value
