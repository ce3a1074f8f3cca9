"""The addresses of objects, and requests for them."""

import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from testbed import nesting
from testbed.client import Client, Endpoint, Json, Response

from .violation import Check, Violation

# The seconds that anything may take which should be immediate, in a debug build on a busy machine.
TIMEOUT = 60


class Resource(NamedTuple):
    """A resource in one version."""

    api_version: str
    plural: str
    kind: str
    namespaced: bool
    custom: bool = False

    @property
    def group(self) -> str:
        """The API group."""
        return self.api_version.rpartition("/")[0]

    def path(self, namespace: str = "") -> str:
        """Returns the path of the collection, in one namespace or in all."""
        scope = f"/namespaces/{namespace}" if namespace else ""
        return f"/{'apis' if self.group else 'api'}/{self.api_version}{scope}/{self.plural}"


NAMESPACES = Resource("v1", "namespaces", "Namespace", False)
CONFIG_MAPS = Resource("v1", "configmaps", "ConfigMap", True)
SECRETS = Resource("v1", "secrets", "Secret", True)
DEFINITIONS = Resource("apiextensions.k8s.io/v1", "customresourcedefinitions", "CustomResourceDefinition", False)


class Key(NamedTuple):
    """The address of an object."""

    resource: Resource
    namespace: str
    name: str

    @staticmethod
    def of(resource: Resource, item: Json) -> "Key":
        """Returns the address of an object of this resource."""
        return Key(resource, item["metadata"].get("namespace", ""), item["metadata"]["name"])

    @property
    def path(self) -> str:
        """The object's path."""
        return f"{self.resource.path(self.namespace)}/{self.name}"

    def __str__(self) -> str:
        return f"{self.path:.160}"


@dataclass
class Write:
    """A POST, a PUT, a merge PATCH or a DELETE."""

    method: str
    key: Key
    body: Json = field(default_factory=dict)
    # Bytes with the same meaning as the body, to send in its place.
    raw: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.method} {self.key}"


class Api:
    """One connection to the server. Not thread-safe."""

    def __init__(self, endpoint: Endpoint, retry_for: float = TIMEOUT) -> None:
        self.endpoint = endpoint
        self._client = Client(timeout=TIMEOUT, parse=nesting.parse)
        self._retry_for = retry_for

    def request(
        self, method: str, path: str, body: bytes | None = None, headers: dict[str, str] | None = None
    ) -> Response:
        """Sends a request, and repeats it while the server invites that."""
        deadline = time.monotonic() + self._retry_for
        while True:
            response = self._client.request(self.endpoint, method, path, body, headers)
            if not (response.refused and response.status) or time.monotonic() > deadline:
                return response
            time.sleep(0.02)

    def get(self, path: str, accept: str = "application/json") -> Response:
        """Reads what has to exist."""
        response = self.request("GET", path, headers={"Accept": accept})
        if not response.ok:
            raise Violation(Check.READ, f"GET {path:.200} as {accept}: {response}")
        return response

    def send(self, write: Write, *, dry_run: bool = False) -> Response:
        """Sends a write."""
        key = write.key
        path = key.resource.path(key.namespace) if write.method == "POST" else key.path
        query = "propagationPolicy=Background" if write.method == "DELETE" else "fieldManager=lifecycle"
        body = None if write.method == "DELETE" else write.raw or nesting.encode(write.body)
        return self.request(write.method, f"{path}?{query}{'&dryRun=All' if dry_run else ''}", body, write.headers)

    def close(self) -> None:
        """Closes the connection until the next request."""
        self._client.close()

    def watch(self, path: str) -> Iterator[Json]:
        """Yields the events of a watch, given a path with a query."""
        return self._client.watch(self.endpoint, f"{path}&watch=true&timeoutSeconds={TIMEOUT // 2}")
