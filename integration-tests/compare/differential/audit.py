"""Reads a server's audit log, request by request."""

import json
from collections import defaultdict
from pathlib import Path
from typing import Any

from testbed.client import Json, until

# It uses each level, and each way to select requests. Every request of a case has an event, so a reader can await it.
POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "rules": [
        {"level": "None", "users": ["system:apiserver"]},
        {"level": "Metadata", "users": ["admin"], "omitStages": ["RequestReceived"]},
        {"level": "Metadata", "resources": [{"resources": ["secrets", "*/token"]}]},
        {"level": "Metadata", "nonResourceURLs": ["/healthz*"], "omitStages": ["RequestReceived"]},
        {"level": "Metadata", "namespaces": ["kube-node-lease"], "userGroups": ["system:nodes"]},
        {"level": "Request", "verbs": ["list", "watch", "deletecollection"]},
        {"level": "Request", "resources": [{"group": "rbac.authorization.k8s.io"}], "omitManagedFields": True},
        {"level": "RequestResponse"},
    ],
}
WAIT = 5
# A server adds these annotations to slow requests.
LATENCY = "apiserver.latency.k8s.io/"
AS_IN_BODY = "$body"


class Log:
    """The log of one server."""

    def __init__(self, directory: Path, name: str) -> None:
        policy = directory / "audit-policy.json"
        policy.write_text(json.dumps(POLICY))
        self._path, self._position = directory / f"{name}.audit", 0
        self._events = defaultdict[str, list[Json]](list)
        self.flags = [f"--audit-policy-file={policy}", f"--audit-log-path={self._path}", "--audit-log-maxsize=100000"]

    def events(self, audit_id: str) -> list[Json]:
        """Returns the events of a request, and waits for the last one, which may be written after the response."""
        if audit_id:
            until(lambda: self._is_complete(audit_id), WAIT, 0.002)
        return self._events.pop(audit_id, [])

    def skip(self) -> None:
        """Forgets the events so far."""
        self._read()
        self._events.clear()

    def remove(self) -> None:
        """Deletes the log of a server that has ended."""
        self._path.unlink(missing_ok=True)
        self._position = 0

    def _is_complete(self, audit_id: str) -> bool:
        self._read()
        # A failed authentication has only the stage ResponseStarted.
        return any(it["stage"] in ("ResponseComplete", "Panic") or not it["user"] for it in self._events[audit_id])

    def _read(self) -> None:
        with self._path.open("rb") as file:
            file.seek(self._position)
            *lines, _unfinished = file.read().split(b"\n")
        for line in lines:
            self._position += len(line) + 1
            event = json.loads(line)
            notes = event.pop("annotations", {})
            event["annotations"] = {key: text for key, text in notes.items() if not key.startswith(LATENCY)}
            self._events[event.pop("auditID")].append(event)


def without_copies(event: Json, body: Any) -> Json:
    """Marks the parts of an event that repeat the response, so that a difference there is reported once."""
    if event.get("responseObject", ...) == body:
        event = event | {"responseObject": AS_IN_BODY}
    status = event.get("responseStatus", {})
    if event["level"] != "RequestResponse" and status.get("code", 0) >= 400:
        # At these levels, this server leaves out what may quote an object.
        event = event | {"responseStatus": {"code": status["code"]}}
    elif isinstance(body, dict) and status:
        copies = [name for name in ("message", "details") if name in status and status[name] == body.get(name)]
        event = event | {"responseStatus": status | dict.fromkeys(copies, AS_IN_BODY)}
    return event
