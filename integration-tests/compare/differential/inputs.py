"""What a request worked on. None of it comes from our answer to it, so a fault cannot justify itself."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import yaml

from .edits import NOTHING, at, put
from .steps import WEBHOOK_PATCH, Step


@dataclass
class Input:
    """The input of one step. Its documents may have any shape."""

    # The object in our store if the case reads that, or else as the Go server last returned it from a write.
    before: Any = None
    # The object that the step asks for: as sent, after the webhook's patch, and as the Go server returned it.
    requested: list[Any] = field(default_factory=list)
    # The case's CRD before the step.
    definition: Any = None
    # The case's custom resources before the step, from etcd if the case reads it.
    objects: list[Any] = field(default_factory=list)
    # The version in the request's path, if that names a group.
    version: str = ""
    # The request's `fieldManager`, or else this tool's user agent.
    manager: str = ""
    # The replies of the case's own webhooks, and the Go server's calls of them.
    replies: dict[str, Any] = field(default_factory=dict)
    calls: list[Any] = field(default_factory=list)
    # The object in the Go server's store after the step, if the case reads that.
    stored_by_go: Any = None

    def values(self, *names: str) -> list[Any]:
        """Returns the members with these names, at any depth of the requested and the earlier object."""
        return [it[name] for it in nodes([self.requested, self.before]) for name in names if it.get(name) is not None]

    def items(self, *names: str) -> list[dict[str, Any]]:
        """Returns the objects in the lists with these names."""
        return [it for items in self.values(*names) if isinstance(items, list) for it in items if isinstance(it, dict)]


def nodes(value: Any) -> Iterator[dict[str, Any]]:
    """Yields the objects at any depth."""
    pending = [value]
    while pending:
        if isinstance(value := pending.pop(), dict):
            yield value
            pending += value.values()
        elif isinstance(value, list):
            pending += value


def requested(step: Step, before: Any) -> list[Any]:
    """Returns the object of a request before and after the webhook's patch. A merge patch stands for its result."""
    sent, text = None, step.body_text()
    with contextlib.suppress(ValueError, TypeError, RecursionError, yaml.YAMLError):
        # YAML's dates become strings.
        text = text if text.startswith(("{", "[")) else json.dumps(yaml.load(text, yaml.CSafeLoader), default=str)
        sent = json.loads(text)
    sent = _patched(before, sent) if isinstance(sent, list) else sent
    with contextlib.suppress(KeyError, ValueError):
        return [sent, _patched(sent, json.loads(step.headers[WEBHOOK_PATCH]))]
    return [sent]


def _patched(value: Any, operations: list[Any]) -> Any:
    """Puts the values of a JSON patch at their places, also where a server would refuse that."""
    for operation in operations:
        with contextlib.suppress(LookupError, TypeError, AttributeError):
            if operation["op"] != "test":
                is_copy = operation["op"] in ("copy", "move")
                new = at(value, _path(operation["from"])) if is_copy else operation.get("value", NOTHING)
                value = put(value, _path(operation["path"]), new)
    return None if value is NOTHING else value


def _path(pointer: str) -> tuple[str | int, ...]:
    keys = (it.replace("~1", "/").replace("~0", "~") for it in pointer.split("/")[1:])
    return tuple(2**31 if it == "-" else int(it) if it.isdecimal() else it for it in keys)
