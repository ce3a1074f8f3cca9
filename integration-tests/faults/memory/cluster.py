"""One server under a memory limit, and a model of what it has accepted."""

import copy
import time
from dataclasses import dataclass, field
from pathlib import Path

from testbed.client import SNAPSHOT_PATH, Client, Json, Response
from testbed.processes import ApiServer, write_server_files

from .cgroup import MemoryLimit
from .objects import CONTENT_LABEL, DEFINITIONS, GROUP, Content, Key, Kind

# The time that any one thing may take on a busy machine, in seconds.
TIMEOUT = 120
# What a refusal for lack of memory must tell the user to do.
ADVICE = ("delete objects", "give the server more memory")
ONLY_METADATA = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}


class ViolationError(Exception):
    """The server has broken its promise."""


@dataclass
class Model:
    """What the store must hold."""

    objects: dict[Key, Content] = field(default_factory=dict)
    # The fields that were added to the CRD of the blobs.
    added_fields: Json = field(default_factory=dict)
    # The kinds of the large CRDs.
    large_kinds: list[str] = field(default_factory=list)


@dataclass
class Snapshot:
    """A snapshot of the store, and its model."""

    content: bytes
    model: Model


class Cluster:
    """Sends requests, and fails unless each one passes or is refused with advice."""

    def __init__(self, directory: Path, binary: Path, limit: MemoryLimit) -> None:
        write_server_files(directory)
        self.limit = limit
        self.server = ApiServer("server", directory, binary, ["--data-dir=data", "--controllers=*"])
        self.server.arguments = limit.wrap([*self.server.arguments, "--shutdown-delay-duration=0s"])
        self.model = Model()
        self.refusals = 0
        self._client = Client(timeout=TIMEOUT)

    def start(self) -> None:
        """Starts the server, and waits until it is ready."""
        self.server.start()
        if not self.server.wait_until(self.server.is_ready):
            raise ViolationError("the server does not start")

    def request(self, method: str, path: str, body: Json | bytes | None = None) -> Response:
        """Sends a request, and repeats it while it gets 429, as client-go does."""
        headers = ONLY_METADATA if path.endswith("?metadata") else None
        deadline = time.monotonic() + TIMEOUT
        while True:
            response = self._client.request(self.server.endpoint, method, path, body, headers)
            if response.status != 429 or time.monotonic() > deadline:
                return response
            time.sleep(0.5)

    def expect(self, method: str, path: str, body: Json | None = None) -> Response:
        """Sends a request that must pass, even on a full store."""
        response = self.request(method, path, body)
        if not response.ok:
            raise ViolationError(f"{method} {path}: {response}")
        return response

    def attempt(self, method: str, path: str, body: Json | bytes | None = None) -> bool:
        """Sends a write, and returns whether there was room for it."""
        response = self.request(method, path, body)
        if response.ok:
            return True
        if response.status != 503 or not all(advice in response.body["message"] for advice in ADVICE):
            raise ViolationError(f"{method} {path}: {response}")
        self.refusals += 1
        return False

    def put(self, key: Key, content: Content) -> bool:
        """Creates or updates an object, and returns whether there was room for it."""
        if key in self.model.objects:
            has_room = self.attempt("PATCH", key.path, content.body(key))
        else:
            has_room = self.attempt("POST", key.kind.collection(key.namespace), content.body(key))
        if has_room:
            self.model.objects[key] = content
        return has_room

    def snapshot(self) -> Snapshot:
        """Downloads a snapshot."""
        return Snapshot(self.expect("GET", SNAPSHOT_PATH).content, copy.deepcopy(self.model))

    def check(self) -> None:
        """Compares the server with the model. That also loads every cache."""
        found = {}
        for kind in Kind:
            for item in self.expect("GET", f"{kind.collection()}?metadata").body["items"] or []:
                metadata = item["metadata"]
                if seed := metadata.get("labels", {}).get(CONTENT_LABEL):
                    found[Key(kind, metadata["namespace"], metadata["name"])] = int(seed)
        expected = {key: content.seed for key, content in self.model.objects.items()}
        if differing := found.items() ^ expected.items():
            raise ViolationError(f"{len(differing)} objects differ from the model, such as {differing.pop()}")

        names = {item["metadata"]["name"] for item in self.expect("GET", f"{DEFINITIONS}?metadata").body["items"]}
        if names != {f"{kind.lower()}s.{GROUP}" for kind in ["Blob", *self.model.large_kinds]}:
            raise ViolationError(f"the CRDs differ from the model: {sorted(names)}")
