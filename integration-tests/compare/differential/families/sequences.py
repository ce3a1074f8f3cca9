"""The family that takes one object through every verb, patch type and subresource."""

from typing import Any

from testbed.client import Json

from .. import boundaries, edits, shapes
from ..answers import Answer
from ..case import DRY_RUN, MANAGERS, TABLE, Case, Ended, editable
from ..edits import NOTHING, at, put
from ..material import Resource
from ..steps import APPLY, JSON, JSON_PATCH, MERGE, PROTOBUF, STRATEGIC
from .objects import object_path, store

DELETE_OPTIONS = {"ref": "apimachinery.pkg.apis.meta.v1.DeleteOptions"}
METADATA = "application/json;as=PartialObjectMetadata{};g=meta.k8s.io;v=v1"
SELECTORS = [
    "a",
    "!a",
    "app=one",
    "app!=one",
    "app in (one,two)",
    "app notin (one)",
    "a>1",
    "a<b",
    "app in ()",
    "a b",
    "=",
    "a=é",
]
LIST_OPTIONS: dict[str, list[Any]] = {
    "limit": [1, 1, 1, 2, 0, -1, "a", 2**63],
    "resourceVersionMatch": ["Exact", "NotOlderThan", "a"],
    "continue": ["a", "e30"],
    "includeObject": ["None", "Object", "Metadata", "a"],
    "sendInitialEvents": ["true"],
    "pretty": ["true"],
}
ACTIONS = {"update": 3, "merge": 4, "strategic": 4, "json": 3, "apply": 6, "post": 2, "get": 2, "list": 2, "delete": 2}


def sequence(case: Case, resource: Resource) -> None:
    """Creates an object, acts on it at random, deletes it, and reads its history from a watch."""
    Sequence(case, resource).run()


class Sequence:
    """The state of one sequence."""

    def __init__(self, case: Case, resource: Resource) -> None:
        self._case, self._rng, self._resource = case, case.rng, resource
        self._sample = case.start(resource, only_samples=resource.is_influential)
        self._path = object_path(resource, self._sample)
        self._stored: Json = {}
        self._query = DRY_RUN if resource.is_influential else {}

    def run(self) -> None:
        """Runs the steps."""
        if self._rng.random() < 0.3 and not self._resource.is_influential:
            query = {"fieldManager": self._rng.choice(MANAGERS)}
            self._case.send("PATCH", self._path, self._sample, query, headers={"Content-Type": APPLY})
            self._refresh()
        else:
            self._stored = store(self._case, self._resource, self._sample)
        if not self._stored:
            raise Ended
        first = self._stored["metadata"]["resourceVersion"]
        for action in self._rng.choices(list(ACTIONS), list(ACTIONS.values()), k=self._rng.randint(4, 14)):
            if self._stored:
                getattr(self, f"_{action}" if action in ("post", "get", "list", "delete") else "_change")(action)
        if not self._resource.is_influential:
            self._finish(first)

    def _refresh(self) -> None:
        answer = self._case.send("GET", self._path)
        self._stored = editable(answer.body) if answer.ok else {}

    def _note(self, answer: Answer) -> None:
        """Follows the stored object after a write."""
        if answer.ok and self._case.session.exchanges[-1].step.is_stored:
            is_whole = "json" in answer.media_type and at(answer.body, ("kind",)) == self._resource.kind
            if is_whole and "deletionTimestamp" not in answer.body["metadata"]:
                self._stored = editable(answer.body)
            else:
                self._refresh()

    def _change(self, action: str) -> None:
        rng, resource, path, base, below = self._rng, self._resource, self._path, self._stored, ""
        choices = [it for it in resource.subresources if "update" in it.verbs]
        if choices and rng.random() < 0.35:
            subresource = rng.choice(choices)
            path, below = f"{path}/{subresource.plural}", "status" if subresource.plural == "status" else ""
            if subresource.kind != resource.kind:
                if not (answer := self._case.send("GET", path)).ok:
                    return
                resource, base = subresource, editable(answer.body)
        query = self._query or (DRY_RUN if rng.random() < 0.1 else {})
        if action == "apply":
            query = query | {"fieldManager": rng.choice(MANAGERS)} | ({"force": "true"} if rng.random() < 0.5 else {})
            base = self._intent(resource, base)
        variations = self._case.variations(base, resource.shape, below)
        new = base if rng.random() < (0.4 if action == "apply" else 0.05) else variations.next()
        match action:
            case "update":
                media_type, body = "", new
            case "apply":
                media_type, body = APPLY, new
            case "merge":
                media_type, body = MERGE, edits.merge_patch(base, new)
            case "strategic":
                media_type, body = STRATEGIC, edits.strategic_patch(rng, base, new, resource.shape)
            case _:
                media_type, body = JSON_PATCH, edits.json_patch(base, new)
                if rng.random() < 0.3:
                    body.append(self._operation(base, variations.place().path, variations.place().path))
        self._note(self._case.write(resource, "PATCH" if media_type else "PUT", path, body, query, media_type))

    def _intent(self, resource: Resource, stored: Json) -> Json:
        """Returns what a manager applies: a sample or the stored object, or a part of one."""
        whole = stored
        if resource is self._resource and self._rng.random() < 0.8:
            whole = self._sample if self._rng.random() < 0.7 else self._case.start(resource)
        for _ in range(self._rng.choice([0, 0, 1, 3, 8])):
            path = self._case.variations(whole, resource.shape).place().path
            whole = put(whole, path[: self._rng.randint(2, 6)], NOTHING) or whole
        whole = put(put(whole, ("metadata", "resourceVersion"), NOTHING), ("metadata", "uid"), NOTHING)
        identity = {"apiVersion": resource.api_version, "kind": resource.kind}
        return dict(put(whole | identity, ("metadata", "name"), self._sample["metadata"]["name"]))

    def _operation(self, base: Json, path: shapes.Path, source: shapes.Path) -> Json:
        pointer = edits.json_pointer(path) + self._rng.choice(
            ["", "", "", "", "/-", "/0", "/-1", "/01", "/9", "/a/b", "/"]
        )
        operation = {"op": self._rng.choice(["test", "test", "copy", "move", "add", "remove", "replace", "other"])}
        value = self._rng.choice([at(base, path), at(base, path), None, *self._rng.sample(boundaries.ANYTHING, 1)])
        members = operation | {"path": pointer, "from": edits.json_pointer(source), "value": value}
        return {name: member for name, member in members.items() if self._rng.random() < 0.95}

    def _post(self, _: str) -> None:
        choices = [it for it in self._resource.subresources if "create" in it.verbs and it.samples]
        if not choices:
            self._case.write(self._resource, "POST", self._resource.path, self._sample, DRY_RUN)
            return
        subresource = self._rng.choice(choices)
        body = self._rng.choice(subresource.samples)
        body = self._case.variations(body, subresource.shape).next() if self._rng.random() < 0.7 else body
        answer = self._case.write(subresource, "POST", f"{self._path}/{subresource.plural}", body, self._query)
        if answer.ok:
            self._refresh()
        elif subresource.plural == "eviction" and answer.status in (409, 422):
            # The Go server marks the pod before it refuses the options (differential/README.md).
            raise Ended

    def _headers(self, suffix: str) -> dict[str, str]:
        if self._rng.random() < 0.5:
            return {"Accept": self._rng.choice([TABLE, TABLE, TABLE, METADATA.format(suffix)])}
        return self._case.accept(0.8)

    def _get(self, _: str) -> None:
        suffixes = ["", "", *(f"/{it.plural}" for it in self._resource.subresources if "get" in it.verbs)]
        self._case.send("GET", self._path + self._rng.choice(suffixes), headers=self._headers(""))

    def _list(self, _: str) -> None:
        rng, resource = self._rng, self._resource
        query = {"labelSelector": "case=$name" + (f",{rng.choice(SELECTORS)}" if rng.random() < 0.3 else "")}
        if rng.random() < 0.4:
            path = self._case.variations(self._stored, resource.shape).place().path
            name = rng.choice([".".join(map(str, path))] * 2 + ["metadata.name", "metadata.namespace", "status.phase"])
            value = at(self._stored, tuple(name.split(".")))
            text = str(value).lower() if isinstance(value, int) else value if isinstance(value, str) else ""
            query["fieldSelector"] = f"{name}{rng.choice(['=', '==', '!='])}{text[:100]}"
        query |= {name: rng.choice(values) for name, values in LIST_OPTIONS.items() if rng.random() < 0.06}
        # Other objects would decide whether a page has a successor.
        if not resource.is_namespaced or resource.plural == "serviceaccounts":
            query.pop("limit", None)
        elif rng.random() < 0.3 and not resource.is_influential:
            self._case.send("POST", resource.path, put(self._sample, ("metadata", "name"), "$name-b"))
            query["limit"] = "1"
        answer = self._case.send("GET", resource.path, None, query, headers=self._headers("List"))
        if isinstance(token := at(answer.body, ("metadata", "continue")), str) and token:
            self._case.send("GET", resource.path, None, query | {"continue": token})

    def _delete(self, _: str) -> None:
        rng, metadata = self._rng, self._stored["metadata"]
        options: Json = {"apiVersion": "v1", "kind": "DeleteOptions"}
        if rng.random() < 0.2:
            options["preconditions"] = {name: metadata[name] for name in ("uid", "resourceVersion")}
        for name, shape in shapes.fields(DELETE_OPTIONS).items():
            site = shapes.Site((name,), shape, DELETE_OPTIONS["ref"], name)
            if name not in options and rng.random() < (0.5 if shape.get("type") == "integer" else 0.12):
                is_odd = rng.random() < (0.7 if shape.get("type") == "integer" else 0.2)
                options[name] = (
                    self._case.values.odd(rng, site, None) if is_odd else self._case.values.likely(rng, site)
                )
        if rng.random() < 0.2:
            options = self._case.variations(options, DELETE_OPTIONS).next()
        path, query = self._path, dict[str, Any](self._query)
        if rng.random() < 0.2 and "deletecollection" in self._resource.verbs:
            path, query = self._resource.path, query | {"labelSelector": "case=$name"}
        headers = self._case.accept(0.2)
        if rng.random() < 0.25 or self._query:
            # The server reads the parameters only if there is no body.
            scalars = {name: it for name, it in options.items() if isinstance(it, str | int) and name.isalpha()}
            query, options = (
                {name: it for name, it in scalars.items() if name not in ("apiVersion", "kind")} | query,
                {},
            )
        elif rng.random() < 0.1:
            headers["Content-Type"] = PROTOBUF
        if self._case.send("DELETE", path, options or None, query, headers=headers).ok:
            self._refresh()
            if self._stored:
                for accept in (f"{PROTOBUF}, {JSON}", TABLE):
                    selector = {"labelSelector": "case=$name"}
                    self._case.send("GET", self._resource.path, None, selector, headers={"Accept": accept})

    def _finish(self, first: str) -> None:
        if self._stored:
            self._case.send("DELETE", self._path, None, {"gracePeriodSeconds": 0})
            self._refresh()
        if self._stored:
            self._case.send("PATCH", self._path, {"metadata": {"finalizers": None}}, headers={"Content-Type": MERGE})
            self._refresh()
        if not self._stored and self._rng.random() < 0.5:
            selector = f"metadata.name={self._sample['metadata']['name']}"
            query = {"watch": "true", "resourceVersion": first, "fieldSelector": selector, "timeoutSeconds": 1}
            self._case.send("GET", self._resource.path, None, query, until='{"type":"DELETED"')
