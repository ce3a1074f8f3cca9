"""Takes one object through every verb and subresource, each time in another version."""

import contextlib
import json
import random
from collections.abc import Iterator
from typing import Any

from testbed.client import Json

from ...answers import Answer
from ...case import DRY_RUN, MANAGERS, TABLE, Case, Ended, editable
from ...edits import NOTHING, edited, json_patch
from ...steps import APPLY, JSON_PATCH, MERGE, STORED_AT, STRATEGIC, WEBHOOK_REPLIES
from ..sequences import METADATA
from .admission import Admission
from .version import Version

SCALE = {"apiVersion": "autoscaling/v1", "kind": "Scale"}


class History:
    """One object. It has random choices of its own, so that no other object's requests depend on its answers."""

    def __init__(self, case: Case, admission: Admission, name: str) -> None:
        self._case, self._admission, self._name = case, admission, name
        self._rng = random.Random(case.rng.random())
        self._exists = False
        self._by_name = {"fieldSelector": f"metadata.name={name}"}

    def begin(self, versions: list[Version]) -> None:
        """Creates the object, and acts on it."""
        with self._until_diverged():
            self._exists = any(self._create(self._rng.choice(versions)) for _ in range(4))
            self._act(versions)

    def finish(self, versions: list[Version]) -> None:
        """Acts on the object again, deletes it, and reads those changes from a watch."""
        if not self._exists:
            return
        with self._until_diverged():
            watched = self._rng.choice(versions)
            listed = self._send(watched, "GET", watched.path, None, self._by_name)
            self._act(versions)
            if self._exists:
                self._delete(self._rng.choice(versions))
            if self._exists:
                version = self._rng.choice(versions)
                self._write(version, "PATCH", "", {"metadata": {"finalizers": None}}, MERGE)
            if listed.ok and not self._exists:
                start = {"watch": "true", "resourceVersion": listed.body["metadata"]["resourceVersion"]}
                query = self._by_name | start | {"timeoutSeconds": 20}
                headers = {STORED_AT: watched.key(self._name)}
                self._case.send("GET", watched.path, None, query, headers=headers, until='{"type":"DELETED"')

    @contextlib.contextmanager
    def _until_diverged(self) -> Iterator[None]:
        try:
            yield
        except Ended:
            self._exists = False

    def _act(self, versions: list[Version]) -> None:
        actions = {self._replace: 4, self._merge: 5, self._apply: 6, self._read: 3, self._post: 1}
        for action in self._rng.choices(list(actions), list(actions.values()), k=self._rng.randint(2, 9)):
            version = self._rng.choice(versions)
            subresource = self._rng.choice(version.subresources or [""]) if self._rng.random() < 0.35 else ""
            if self._exists:
                action(version, subresource)

    def _create(self, version: Version) -> bool:
        body = edited(version.base(self._name), version.changes(self._rng, self._rng.randint(0, 7)))
        if self._rng.random() < 0.3:
            return self._write(version, "PATCH", "", body, APPLY).stored is not None
        return self._write(version, "POST", "", body).stored is not None

    def _replace(self, version: Version, subresource: str) -> None:
        """Reads the object, and sends it back changed, whole or as a JSON patch."""
        if not (answer := self._send(version, "GET", self._path(version, subresource))).ok:
            return
        old = json.loads(json.dumps(editable(answer.body), sort_keys=True))
        new = edited(old, version.changes(self._rng, self._rng.randint(0, 3), subresource))
        if self._rng.random() < 0.65:
            self._write(version, "PUT", subresource, new)
        else:
            self._write(version, "PATCH", subresource, json_patch(old, new), JSON_PATCH)

    def _merge(self, version: Version, subresource: str) -> None:
        changes = version.changes(self._rng, self._rng.randint(0, 3), subresource)
        patch = edited({}, {path: None if it is NOTHING else it for path, it in changes.items()})
        is_strategic = self._rng.random() < (0.02 if version.is_custom else 0.5)
        self._write(version, "PATCH", subresource, patch, STRATEGIC if is_strategic else MERGE)

    def _apply(self, version: Version, subresource: str) -> None:
        # The Go server cannot apply to the Scale of a custom resource.
        if subresource == "scale" and version.is_custom:
            self._merge(version, subresource)
            return
        base = version.identity(self._name) if subresource else version.base(self._name)
        changes = version.changes(self._rng, self._rng.randint(0, 4), subresource)
        body = edited(base | (SCALE if subresource == "scale" else {}), changes)
        self._write(version, "PATCH", subresource, body, APPLY)

    def _post(self, version: Version, _: str) -> None:
        if version.posts:
            subresource, body = self._rng.choice(list(version.posts.items()))
            self._write(version, "POST", subresource, version.identity(self._name) | body)
        elif self._rng.random() < 0.6:
            self._create(version)
        else:
            self._delete(version)

    def _read(self, version: Version, subresource: str) -> None:
        by_label = {"labelSelector": f"object={self._name}"}
        query = self._rng.choices([{}, self._by_name, by_label], [5, 3, 1])[0]
        path = version.path if query else self._path(version, subresource)
        headers = {}
        if self._rng.random() < 0.2 and not subresource:
            # The cells of a built-in kind show ages, which depend on the clock.
            forms = [METADATA.format("List" if query else ""), *[TABLE] * version.is_custom]
            headers["Accept"], query = self._rng.choice(forms), query | {"includeObject": "Object"}
        self._send(version, "GET", path, None, query, headers)

    def _delete(self, version: Version) -> None:
        rng, query = self._rng, dict[str, Any](gracePeriodSeconds=0)
        query |= rng.choices([{}, DRY_RUN, {"propagationPolicy": "Foreground"}], [8, 1, 2])[0]
        path = self._path(version, "")
        if rng.random() < 0.25:
            path, query = version.path, query | self._by_name
        self._send(version, "DELETE", path, None, query, self._replies("", may_patch=False))

    def _write(self, version: Version, method: str, subresource: str, body: Any, media_type: str = "") -> Answer:
        rng, query = self._rng, {"fieldManager": self._rng.choice(MANAGERS)}
        if media_type == APPLY and rng.random() < 0.7:
            query["force"] = "true"
        if rng.random() < 0.1:
            query["fieldValidation"] = rng.choice(["Strict", "Ignore"])
        if rng.random() < 0.07:
            query |= DRY_RUN
        headers = self._replies(subresource, may_patch=True) | ({"Content-Type": media_type} if media_type else {})
        path = version.path if method == "POST" and not subresource else self._path(version, subresource)
        return self._send(version, method, path, body, query, headers)

    def _replies(self, subresource: str, *, may_patch: bool) -> Json:
        replies = self._admission.replies(self._rng, subresource, may_patch=may_patch)
        return {WEBHOOK_REPLIES: json.dumps(replies)} if replies else {}

    def _path(self, version: Version, subresource: str) -> str:
        return f"{version.path}/{self._name}/{subresource}".removesuffix("/")

    def _send(
        self,
        version: Version,
        method: str,
        path: str,
        body: Any = None,
        query: Json | None = None,
        headers: Json | None = None,
    ) -> Answer:
        answer = self._case.send(
            method, path, body, query, headers={STORED_AT: version.key(self._name)} | (headers or {})
        )
        if method != "GET":
            self._exists = answer.stored is not None
        return answer
