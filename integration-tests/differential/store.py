"""Reads what both servers have stored in their etcd."""

import base64
import http.client
import json

from testbed import protobuf
from testbed.client import HOST

from .wire import TIMEOUT

PORT = 20010
# Ours, and the Go server's.
PREFIXES = ("/second", "/registry")


class Store:
    """A connection to etcd's JSON gateway."""

    def __init__(self) -> None:
        self._connection = http.client.HTTPConnection(HOST, PORT, timeout=TIMEOUT)

    def read(self, key: str) -> list[str]:
        """Returns each server's object as JSON, which is `null` if there is none."""
        keys = (base64.b64encode(f"{prefix}/{key}".encode()).decode() for prefix in PREFIXES)
        reads = [{"request_range": {"key": it, "serializable": True}} for it in keys]
        self._connection.request("POST", "/v3/kv/txn", json.dumps({"success": reads}).encode())
        found = (it["response_range"].get("kvs") for it in json.load(self._connection.getresponse())["responses"])
        return [_as_json(base64.b64decode(it[0]["value"])) if it else "null" for it in found]

    def close(self) -> None:
        """Closes the connection. The next read opens another."""
        self._connection.close()


def _as_json(value: bytes) -> str:
    return json.dumps(protobuf.decode_body(value)) if value.startswith(b"k8s\0") else value.decode()
