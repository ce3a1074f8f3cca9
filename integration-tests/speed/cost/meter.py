"""Sends the requests of a case, and measures what each costs the server."""

import itertools
import json
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from compare.differential.edits import NOTHING, at, put
from compare.differential.material import Resource
from compare.differential.servers import PROFILES, Server
from compare.differential.steps import APPLY, JSON, JSON_PATCH, MERGE, STRATEGIC, Step
from compare.differential.wire import Reply
from testbed.client import Json
from testbed.processes import write_server_files

PATCHES = {"merge": MERGE, "strategic": STRATEGIC, "json": JSON_PATCH, "apply": APPLY}
# "create" is the first write of a value. For a subresource, that is an update of the sample.
VERBS = ("create", "update", *PATCHES)


@dataclass(frozen=True)
class Case:
    """An object that can be made in any size. The length of its JSON is linear in that size."""

    name: str
    resource: Resource
    # A valid object. It is stored in the place of one that the server refuses.
    sample: Json
    make: Callable[[int], Json]
    # Makes what updates and patches send, if that differs.
    change: Callable[[int], Json] | None = None
    verbs: Sequence[str] = ("create",)
    subresource: str = ""


class Cost(NamedTuple):
    """The result of one request. The CPU time is only shown, and never judged."""

    status: int
    sent: int
    allocated: int
    seconds: float


class Meter:
    """A server that counts its allocations, with every API and feature enabled."""

    def __init__(self, command: list[str], directory: Path) -> None:
        write_server_files(directory)
        self._socket = str(directory / "allocations")
        self._numbers = itertools.count()
        flags = ["--data-dir=data", "--disable-admission-plugins=ServiceAccount", *PROFILES["all"]]
        # The profile and the generated objects are those of this release.
        flags += ["--emulated-version=1.36"]
        command = ["env", f"ALLOCATIONS_SOCKET={self._socket}", *command, *flags]
        self.server = Server("server", directory, 20001, command, is_access=False)
        self.server.start()
        self.server.wait_until_ready()

    def run(self, case: Case, size: int, verbs: Sequence[str]) -> dict[str, Cost]:
        """Writes an object of this size, and then changes it in a dry run with each of the other verbs."""
        name = f"o{next(self._numbers)}"

        def send(method: str, path: str, body: Any = None, media_type: str = JSON) -> tuple[Reply, Cost]:
            step = Step(0, method, path, body, {"Content-Type": media_type})
            text = "" if body is None else json.dumps(body, separators=(",", ":"))
            namespace = case.resource.plural
            return self._measure(step.encode(text, lambda it: it.replace("$name", name).replace("$ns", namespace)))

        collection = case.resource.path
        changes = [verb for verb in verbs if verb != "create" and "update" in case.resource.verbs]
        if not changes and not case.subresource:
            return {"create": send("POST", f"{collection}?dryRun=All", case.make(size))[1]}

        costs = {}
        path = f"{collection}/{case.sample['metadata']['name']}"
        stored = Reply()
        if not case.subresource:
            stored, costs["create"] = send("POST", collection, case.make(size))
        if stored.status != 201:
            send("POST", collection, _creatable(case.sample))

        def update(body: Json, query: str) -> Cost:
            current = json.loads(send("GET", path)[0].content)
            body = put(body, ("metadata", "resourceVersion"), at(current, ("metadata", "resourceVersion")))
            return send("PUT", path + case.subresource + query, body)[1]

        if case.subresource:
            costs["create"] = update(case.make(size), "" if changes else "?dryRun=All")
        changed = (case.change or case.make)(size) if changes else {}
        for verb in changes:
            query = "?dryRun=All&fieldManager=other" + ("&force=true" if verb == "apply" else "")
            if verb == "update":
                costs[verb] = update(changed, query)
            else:
                body = _operations(changed) if verb == "json" else changed
                costs[verb] = send("PATCH", path + case.subresource + query, body, PATCHES[verb])[1]
        send("DELETE", f"{path}?gracePeriodSeconds=0")
        return costs

    def accepts(self, resource: Resource, sample: Json, value: Json, subresource: str = "") -> bool:
        """Returns whether a variation of a sample is valid."""
        case = Case("", resource, sample, lambda _: value, subresource=subresource)
        return self.run(case, 0, case.verbs)["create"].status in (200, 201)

    def _measure(self, request: bytes) -> tuple[Reply, Cost]:
        allocated = self._allocated()
        seconds = self.server.cpu_seconds()
        self.server.connection.send(request)
        reply = self.server.connection.receive()
        seconds = self.server.cpu_seconds() - seconds
        return reply, Cost(reply.status, len(request), self._allocated() - allocated, seconds)

    def _allocated(self) -> int:
        with socket.socket(socket.AF_UNIX) as stream:
            stream.connect(self._socket)
            return int(stream.makefile().read().split()[1])


def _creatable(sample: Json) -> Json:
    path = ("spec", "ephemeralContainers")
    return sample if at(sample, path) is NOTHING else dict(put(sample, path, NOTHING))


def _operations(value: Json) -> list[Json]:
    """Returns a JSON patch that sets an object's members, and leaves the metadata that the server has added."""
    members = {name: it for name, it in value.items() if name != "metadata"}
    members |= {f"metadata/{name}": it for name, it in value["metadata"].items()}
    return [{"op": "add", "path": f"/{name}", "value": it} for name, it in members.items()]
