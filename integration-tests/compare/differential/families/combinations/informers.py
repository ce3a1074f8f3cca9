"""Informers that resume across changes of the CRD, and write from their caches.

They run on the first server alone, and their oracle is a fresh list: without its watch cache, the Go server expires no
watch.
"""

import contextlib
import json
import random
from typing import Any

from testbed.client import Json
from testbed.difference import walk

from ...case import Case, Ended, Violation
from ...edits import edited
from ...servers import NO_WATCH_CACHE
from ...steps import APPLY, JSON, MERGE, STORED_AT, Step
from ...wire import Connection, Reply
from . import definition
from .admission import Admission
from .version import Version

OBJECTS = 4
FURTHER_CHANGES = 3
# The watches that an informer may need to catch up after one change.
MAX_WATCHES = 5


class Informer:
    """A cache of all objects in one version. As client-go's, it lists again only after a 410."""

    def __init__(self, case: Case, version: Version, connection: Connection) -> None:
        self._case, self.version, self._connection = case, version, connection
        self._cache, self._revision = self._list()
        self._is_watching = False

    def watch(self) -> None:
        """Opens a watch unless one is open. Its events wait in the connection."""
        if not self._is_watching:
            step = Step(0, "GET", f"{self.version.path}?watch=true&timeoutSeconds=20&resourceVersion={self._revision}")
            self._connection.send(step.encode("", self._case.session.fill))
        self._is_watching = True

    def catch_up(self, newest: str) -> None:
        """Applies events until the cache has the object with this name."""
        for _ in range(MAX_WATCHES):
            self.watch()
            reply, self._is_watching = self._connection.receive(f'"{newest}"'.encode()), False
            for event in map(json.loads, reply.content.splitlines()):
                self._apply(event["type"], event["object"])
            if newest in self._cache:
                return
        raise Violation(f"the informer of {self.version.api_version} never gets {newest}")

    def check(self) -> None:
        """Requires that the cache equals a fresh list."""
        self._require_equal("cache", self._cache, self._list()[0])

    def write(self, name: str, note: str) -> None:
        """Annotates the cached copy of an object. That must store what annotating a fresh copy would."""
        if name not in self._cache:
            return
        path, change = f"{self.version.path}/{name}", {"metadata.annotations.informer": note}
        fresh = json.loads(_call(self._case, "GET", path).content)
        expected = _call(self._case, "PUT", f"{path}?dryRun=All", edited(fresh, change))
        written = _call(self._case, "PUT", f"{path}?dryRun=All", edited(self._cache[name], change))
        self._require_equal("update", *(json.loads(it.content) | {"metadata": {}} for it in (written, expected)))
        _call(self._case, "PUT", path, edited(self._cache[name], change))

    def close(self) -> None:
        """Closes the watch."""
        self._connection.close()

    def _list(self) -> tuple[dict[str, Json], str]:
        listed = json.loads(_call(self._case, "GET", self.version.path).content)
        return {it["metadata"]["name"]: it for it in listed["items"]}, listed["metadata"]["resourceVersion"]

    def _apply(self, kind: str, item: Json) -> None:
        if kind == "ERROR":
            self._require_equal("watch error", item["code"], 410)
            self._cache, self._revision = self._list()
            return
        self._cache[item["metadata"]["name"]], self._revision = item, item["metadata"]["resourceVersion"]
        if kind == "DELETED":
            del self._cache[item["metadata"]["name"]]

    def _require_equal(self, place: str, found: Any, expected: Any) -> None:
        for it in walk(place, found, expected):
            raise Violation(f"the informer of {self.version.api_version} has {it.ours} at {it.place}, not {it.go}")


class Informers:
    """An informer for each version, and objects that no admission rule matches. They have their own random choices."""

    def __init__(self, case: Case, crd: Json) -> None:
        self._case, self._rng = case, random.Random(f"informers of {case.session.title}")
        self._first_crd, self._versions = crd, definition.versions(crd)
        self._all: list[Informer] = []
        self._markers = 0
        self._names = [f"$name-informed-{number}" for number in range(OBJECTS)]
        for name in self._names:
            self._apply(*self._manifest(name))
        self._applied = self._manifest("$name-applied")
        self._apply(*self._applied)
        self._start()

    def follow(self, crd: Json) -> None:
        """Takes the informers across the change that led to this CRD."""
        self._versions = definition.versions(crd)
        served = {it.api_version for it in self._versions}
        informers = [it for it in self._all if it.version.api_version in served]
        self._catch_up(informers)
        for name in map(self._case.session.fill, self._names if informers else []):
            self._rng.choice(informers).write(name, str(self._markers))
        self._catch_up(informers)
        for informer in informers:
            informer.check()
        self.close()

    def apply_again(self) -> None:
        """Repeats an earlier apply twice on both servers, which must agree on whether that changes the object."""
        if any(it.api_version == self._applied[0].api_version for it in self._versions):
            self._apply(*self._applied, times=2)

    def follow_further_changes(self, path: str) -> None:
        """Changes the CRD on the first server alone, so nothing may be compared afterwards."""
        for _ in range(FURTHER_CHANGES):
            self._start()
            crd = definition.changed(self._rng, self._first_crd)
            # A change that lacks a stored version is refused.
            if _call(self._case, "PATCH", path, {"spec": crd["spec"]}, MERGE).status == 200:
                self.follow(crd)

    def close(self) -> None:
        """Stops the informers."""
        while self._all:
            self._all.pop().close()

    def _start(self) -> None:
        """Some informers are connected during the next change, and the others resume after it."""
        self.close()
        if NO_WATCH_CACHE in self._case.session.first_server.arguments:
            return  # --go-against-go
        connections = reversed(self._case.session.first_server.connections)
        self._all = [Informer(self._case, *it) for it in zip(self._versions, connections, strict=False)]
        for informer in self._all:
            if self._rng.random() < 0.5:
                informer.watch()

    def _catch_up(self, informers: list[Informer]) -> None:
        if not informers:
            return
        self._markers += 1
        version, name = self._versions[0], f"marker-{self._markers}"
        if (reply := _call(self._case, "POST", version.path, _unmatched(version.base(name)))).status != 201:
            raise ValueError(f"{name} is refused: {reply.content!r}")
        for informer in informers:
            informer.catch_up(name)

    def _manifest(self, name: str) -> tuple[Version, Json]:
        version = self._rng.choice(self._versions)
        # A field's first value is valid in each of its forms.
        fields = {path: it[0] for path, it in version.fields.items() if path.startswith("spec.")}
        chosen = {path: it for path, it in fields.items() if self._rng.random() < 0.7}
        return version, _unmatched(edited(version.base(name), chosen))

    def _apply(self, version: Version, manifest: Json, times: int = 1) -> None:
        name = manifest["metadata"]["name"]
        headers = {"Content-Type": APPLY, STORED_AT: version.key(name)}
        with contextlib.suppress(Ended):
            for _ in range(times):
                self._case.send("PATCH", f"{version.path}/{name}", manifest, {"fieldManager": "alice"}, headers=headers)


def _unmatched(item: Json) -> Json:
    return edited(item, {"metadata.labels": Admission.probe_labels("informer")})


def _call(case: Case, method: str, path: str, body: Json | None = None, media_type: str = JSON) -> Reply:
    fill = case.session.fill
    return case.session.first_server.call(method, fill(path), json.loads(fill(json.dumps(body))), media_type)
