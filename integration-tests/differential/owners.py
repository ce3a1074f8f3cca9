"""Reads managedFields, to tell what an apply does to the fields that its manager owned."""

import contextlib
import json
from typing import Any
from urllib.parse import parse_qs, urlsplit

import yaml

from .steps import APPLY, Step


def empties_object(step: Step, earlier: list[Any]) -> bool:
    """Returns whether a step applies `{}` where its manager had applied fields. `earlier` has the stored objects."""
    if step.headers.get("Content-Type") != APPLY:
        return False
    manager = parse_qs(urlsplit(step.path).query).get("fieldManager", [""])[0]
    # The body may have any shape.
    with contextlib.suppress(ValueError, LookupError, TypeError, yaml.YAMLError):
        text = step.body_text()
        applied = json.loads(text) if text.startswith("{") else yaml.load(text, yaml.CSafeLoader)
        states = (it.get("metadata") for it in reversed(earlier) if isinstance(it, dict))
        tracked = (it["managedFields"] for it in states if it and "managedFields" in it and _is_at(it, step))
        entries: list[Any] = next(tracked, [])
        own = (it for it in entries if (it.get("manager"), it["operation"]) == (manager, "Apply"))
        return any(_empties(applied, it["fieldsV1"]) for it in own)
    return False


def _is_at(metadata: Any, step: Step) -> bool:
    return metadata.get("name") in urlsplit(step.path).path.split("/")


def _empties(applied: Any, owned: dict[str, Any]) -> bool:
    if applied == {}:
        return bool(owned.keys() - {"."})
    if isinstance(applied, dict):
        return any(_empties(it, owned.get(f"f:{name}", {})) for name, it in applied.items())
    if not isinstance(applied, list):
        return False
    items = [(json.loads(key[2:]), fields) for key, fields in owned.items() if key.startswith("k:")]
    return any(
        _empties(item, fields)
        for item in applied
        for key, fields in items
        # A key that the item lacks has its default.
        if item and isinstance(item, dict) and all(item.get(name, it) == it for name, it in key.items())
    )
