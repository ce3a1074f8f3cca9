"""Takes one generated change through a server with the safeguards, and through a twin without them."""

import json
from collections import Counter

from faults.lifecycle.versions import TEXT, struct
from testbed.client import Client, Endpoint, Json, Response, until
from testbed.definitions import UNPROTECTED

from .generator import APPLIERS, MARKER, Case, Webhook, Write, value_at
from .managers import moved_to_v2
from .readings import changed_fields

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SUCCEEDED = "MigrationSucceeded"
TIMEOUT = 120
LIFTED = {"metadata": {"annotations": UNPROTECTED}}
# The number of writes to one object.
WRITES = 6


class Violation(Exception):
    """A guarantee does not hold."""


class Twins:
    """One case on both servers."""

    def __init__(self, case: Case, guarded: Endpoint, twin: Endpoint, webhook_config: Json) -> None:
        self._case, self._guarded, self._twin, self._webhook_config = case, guarded, twin, webhook_config
        self._client = Client(timeout=TIMEOUT)
        self._definition = f"{CRDS}/ws.{case.group}"
        # The objects as they were before the change.
        self._stored: dict[str, Json] = {}
        self._serves_v1 = True
        self.counts: Counter[str] = Counter()
        # The steps so far, for the report of a violation.
        self.history = [f"webhook: {case.webhook.value}"]

    def run(self) -> None:
        """Raises the first violation."""
        try:
            self._install()
            if self._migrate():
                # Each step writes another object, so that the rest keep the managers that the migration left.
                first, second, third, _ = self._case.objects
                self._compare_writes(first, "v1", [first])
                self._compare_writes(second, "v2", [second])
                self._retire()
                self._compare_writes(third, "v2", [third, self._moved_copy(third)])
                self._remove()
        finally:
            self._client.close()

    def _install(self) -> None:
        case = self._case
        spec: Json = {"group": case.group, "scope": "Cluster", "names": {"plural": "ws", "kind": "W"}}
        spec["versions"] = [_version("v1", case.first_schema(), storage=True)]
        for server in (self._twin, self._guarded):
            self._send(server, "POST", CRDS, {"metadata": {"name": f"ws.{case.group}"}, "spec": spec})
            for name, specs in case.objects.items():
                for manager, own in specs.items():
                    if manager == "creator":
                        path = f"{self._path('v1')}?fieldManager={manager}"
                        response = self._client.request(server, "POST", path, self._head("v1", name) | {"spec": own})
                    else:
                        response = self._write(server, name, Write(manager, "v1", {"spec": own}))
                    _require(response.ok, f"set-up: {response}")
                    self._stored[name] = response.body
        self.history += [f"{version}: {json.dumps(case.schema(version))}" for version in ("v1", "v2")]
        self.history += [f"{name}: {case.objects[name]}, stored as {it['spec']}" for name, it in self._stored.items()]

    def _change(self) -> Json:
        old = _version("v1", self._case.schema("v1"), storage=False) | {"served": self._serves_v1}
        spec: Json = {"versions": [old, _version("v2", self._case.schema("v2"), storage=True)]}
        if self._case.webhook is not Webhook.NONE:
            webhook = {"conversionReviewVersions": ["v1"], "clientConfig": self._webhook_config}
            spec["conversion"] = {"strategy": "Webhook", "webhook": webhook}
        return {"spec": spec}

    def _migrate(self) -> bool:
        """Makes v2 the storage version, and returns whether the migration succeeded."""
        change = self._change()
        is_refused_by_default = self._client.request(self._twin, "PATCH", self._definition, change).status == 403
        self._send(self._twin, "PATCH", self._definition, change | LIFTED)
        losses = [loss for name in self._stored if (loss := self._loss(name))]
        # The safeguards may also stop for a value of the wrong type, and for an erased one that a default restores.
        doubtful = self._case.erased() & {name for item in self._stored.values() for name in item["spec"]}
        is_harmless = not losses and not doubtful and all(field.change != "retyped" for field in self._case.fields)
        _require(not (is_refused_by_default and is_harmless), "the default check refused a harmless change")
        response = self._client.request(self._guarded, "PATCH", self._definition, change)
        self.counts["changes accepted" if response.ok else "changes refused"] += 1
        if response.ok:
            _require(not losses, f"protection accepted a loss: {losses}")
        else:
            _require(response.status == 403 and not is_harmless, f"protection refused a harmless change: {response}")
            self._send(self._guarded, "PATCH", self._definition, LIFTED)
            self._send(self._guarded, "PATCH", self._definition, change)
        condition = self._outcome()
        has_succeeded = bool(condition["reason"] == SUCCEEDED)
        self.counts["migrations succeeded" if has_succeeded else "migrations stopped"] += 1
        if self._case.webhook is Webhook.NONE and any(map(self._becomes_invalid, self._stored)):
            self.counts["changes that make an object invalid"] += 1
            _require(not has_succeeded, "the migration stored an invalid object")
        else:
            _require(has_succeeded or not is_harmless, f"a harmless migration stopped: {condition['message']}")
        # A migration that stops must not have damaged an object either.
        for name in self._stored:
            self._compare_readings(name)
        return has_succeeded

    def _becomes_invalid(self, name: str) -> bool:
        """Returns whether the twin refuses a copy of an object in v2. All objects are valid in v1."""
        copy = self._send(self._twin, "GET", self._path("v2", name)) | {"metadata": {"name": "dry-run"}}
        return self._client.request(self._twin, "POST", f"{self._path('v2')}?dryRun=All", copy).status == 422

    def _loss(self, name: str) -> str | None:
        """Stores a copy of an object in the twin's v2, and says what it has lost there."""
        before = self._send(self._twin, "GET", self._path("v1", name))
        copy = before | {"metadata": {"name": _copy_of(name)}}
        response = self._client.request(self._twin, "POST", self._path("v1"), copy)
        if not response.ok:
            return str(response)
        old, new = before["spec"], response.body["spec"]
        changed = changed_fields(self._case, "v1", self._stored[name]["spec"], old, new)
        return f"{changed} of {name}, which becomes {new}" if changed else None

    def _compare_readings(self, name: str) -> None:
        for version in ("v1", "v2"):
            before = self._client.request(self._twin, "GET", self._path(version, name))
            if before.ok:
                after = self._send(self._guarded, "GET", self._path(version, name))
                old, new = before.body["spec"], after["spec"]
                changed = changed_fields(self._case, version, self._stored[name]["spec"], old, new)
                _require(not changed, f"a reading changed: {changed} of {name} in {version}, from {old} to {new}")
                _require_managers(before.body, after)

    def _moved_copy(self, name: str) -> str:
        """Gives the twin's copy of an object the original's managers, moved to v2. Returns its name."""
        entries = moved_to_v2(self._case, self._send(self._twin, "GET", self._path("v2", name)))
        self._send(self._twin, "PATCH", self._path("v2", _copy_of(name)), {"metadata": {"managedFields": entries}})
        return _copy_of(name)

    def _compare_writes(self, name: str, version: str, models: list[str]) -> None:
        """The object has to behave as one of these objects of the twin does, in all writes."""
        current = self._send(self._guarded, "GET", self._path(version, name))
        for write in [self._case.write(name, version) for _ in range(WRITES)]:
            expected = {model: self._write(self._twin, model, write) for model in models}
            if not any(response.ok for response in expected.values()):
                continue
            self.history += [f"{name} is {current.get('spec')}, owned by {_owners(current)}", f"{name}: {write}"]
            found = self._write(self._guarded, name, write)
            self.counts["writes compared"] += 1
            results = {model: _result(response) for model, response in expected.items()}
            models = [model for model, result in results.items() if result == _result(found)]
            if not models and found.ok and name in expected and not expected[name].ok:
                # It does not work without the migration, so there is no result to keep.
                return
            if not models and any(self._keeps_applied_zeros(write, found, other) for other in expected.values()):
                self.counts["applied zeros that only the twin drops"] += 1
                return
            shown = _result(found) if found.ok else found
            _require(bool(models), f"a write has another result: {shown}, but on the twin {results}")
            if found.status >= 500:
                _require(self._serves_v1, f"a write fails although v1 is not served: {found}")
                self.counts["writes that fail on both servers while managers are in v1"] += 1
            if found.ok:
                current = found.body
                if not all(_owners(expected[model].body) for model in models):
                    # As on the Go server, a field that a manager's version lacks has made the twin erase all managers.
                    return
                _require(bool(_owners(current)), f"a write erased the managers: {name}")

    def _keeps_applied_zeros(self, write: Write, found: Response, expected: Response) -> bool:
        """Returns whether the only difference is that the twin's way through v1 has omitted zeros of this write."""
        if not (found.ok and expected.ok and write.version == "v2" and self._case.webhook is Webhook.OMITTING):
            return False
        ours, theirs, applied = (body.get("spec", {}) for body in (found.body, expected.body, write.body))
        paths = [field.paths["v2"] for field in self._case.fields if "v2" in field.paths]
        differing = [path for path in paths if value_at(ours, path) != value_at(theirs, path)]
        is_as_applied = all(value_at(ours, path) == value_at(applied, path) for path in differing)
        return bool(differing) and is_as_applied and self._case.convert(ours, "v1") == self._case.convert(theirs, "v1")

    def _retire(self) -> None:
        self.history.append("v1 is no longer served")
        self._serves_v1 = False
        self._send(self._twin, "PATCH", self._definition, self._change())
        self._change_harmlessly(self._change())

    def _remove(self) -> None:
        """Removes v1 and adds a default. The twin cannot follow, since it still stores objects in v1."""
        self.history.append("v1 is removed")
        schema = self._case.schema("v2")
        schema["properties"]["tier"] = TEXT | {"default": "low"}
        self._change_harmlessly({"spec": {"versions": [_version("v2", schema, storage=True)], "conversion": None}})
        *_, name = self._stored
        label = Write("labeler", "v2", {"metadata": {"labels": {"seen": "last"}}})
        before = self._send(self._guarded, "GET", self._path("v2", name))
        response = self._write(self._guarded, name, label)
        _require(response.ok, f"a write fails without v1: {response}")
        _require_managers(before, response.body, only_owners=True)
        response = self._write(self._guarded, name, Write("helm", "v2", {"spec": {"id": "other"}}))
        _require(response.status == 409, f"a field has lost its owner: spec.id of {name}: {response}")

    def _change_harmlessly(self, change: Json) -> None:
        before = self._send(self._guarded, "GET", self._path("v2"))["items"]
        self._send(self._guarded, "PATCH", self._definition, change)
        condition = self._outcome()
        _require(condition["reason"] == SUCCEEDED, f"a finished migration stopped: {condition['message']}")
        for old, new in zip(before, self._send(self._guarded, "GET", self._path("v2"))["items"], strict=True):
            new.get("spec", {}).pop("tier", None)
            _require(old.get("spec") == new.get("spec"), f"a reading changed: from {old} to {new}")
            _require_managers(old, new)

    def _outcome(self) -> Json:
        """Waits, as `kubectl wait` does, for a condition that describes the current generation."""
        condition: Json = {}

        def has_ended() -> bool:
            found = self._send(self._guarded, "GET", self._definition)
            status = found["status"]
            _require(str(MARKER) not in json.dumps(status), f"a condition quotes a value: {status['conditions']}")
            condition.update(next((it for it in status["conditions"] if it["type"] == "StorageMigrated"), {}))
            if condition.get("observedGeneration") != found["metadata"]["generation"]:
                return False
            is_trimmed = status["storedVersions"] == ["v2"]
            _require(is_trimmed or condition["reason"] != SUCCEEDED, f"storedVersions is not trimmed: {status}")
            return bool(condition["reason"] != "MigrationRunning")

        _require(until(has_ended, TIMEOUT, 1), f"the migration does not end: {condition}")
        return condition

    def _write(self, server: Endpoint, name: str, write: Write) -> Response:
        path = f"{self._path(write.version, name)}?fieldManager={write.manager}"
        if write.manager not in APPLIERS:
            return self._client.request(server, "PATCH", path, write.body)
        headers = {"Content-Type": "application/apply-patch+yaml"}
        path += "&force=true" if write.force else ""
        return self._client.request(server, "PATCH", path, self._head(write.version, name) | write.body, headers)

    def _head(self, version: str, name: str) -> Json:
        return {"apiVersion": f"{self._case.group}/{version}", "kind": "W", "metadata": {"name": name}}

    def _send(self, server: Endpoint, method: str, path: str, body: Json | None = None) -> Json:
        response = self._client.request(server, method, path, body)
        _require(response.ok, f"a request failed: {method} {path}: {response}")
        return response.body

    def _path(self, version: str, name: str = "") -> str:
        return f"/apis/{self._case.group}/{version}/ws/{name}".rstrip("/")


def _version(name: str, spec: Json, *, storage: bool) -> Json:
    return {"name": name, "served": True, "storage": storage, "schema": {"openAPIV3Schema": struct(spec=spec)}}


def _copy_of(name: str) -> str:
    return f"copy-of-{name}"


def _result(response: Response) -> object:
    return response.body.get("spec") if response.ok else response.status


def _owners(item: Json) -> list[tuple[str, str, Json]]:
    entries = item["metadata"].get("managedFields", [])
    return [(entry["manager"], entry["apiVersion"].rpartition("/")[2], entry.get("fieldsV1", {})) for entry in entries]


def _require_managers(before: Json, after: Json, *, only_owners: bool = False) -> None:
    """With `only_owners`, entries without fields may go, as they do in every client's write."""
    gone = {manager for manager, _, fields in _owners(before) if fields or not only_owners}
    gone -= {manager for manager, _, _ in _owners(after)}
    _require(not gone, f"a manager is gone: {gone} of {after['metadata']['name']}, which had {_owners(before)}")


def _require(holds: bool, text: str) -> None:
    if not holds:
        raise Violation(text)
