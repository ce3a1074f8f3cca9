"""What the conversion webhook does. A result keeps all of its input, so that a wrong input shows."""

import json
from collections.abc import Callable

from testbed.client import Json

STASH = "example.com/stash"
STASHED = ("onDelete", "limits")


def convert(converter: str, value: Json, api_version: str) -> Json:
    """Converts an object in place. It may be invalid, or only a manager's part of one."""
    was_first, is_first = (it.endswith("/v1") for it in (value["apiVersion"], api_version))
    if was_first != is_first and isinstance(value.get("spec"), dict):
        upward, downward = CONVERTERS[converter]
        (downward if is_first else upward)(value)
    return value | {"apiVersion": api_version}


def _rename(value: Json) -> None:
    names = {"colour": "color", "color": "colour"}
    value["spec"] = {names.get(name, name): it for name, it in value["spec"].items()}


def _stash(value: Json) -> None:
    """Moves fields into an annotation, as projects do whose older version has no place for them."""
    if "metadata" in value and (moved := {it: value["spec"].pop(it) for it in STASHED if it in value["spec"]}):
        annotations = value["metadata"].get("annotations") or {}
        value["metadata"]["annotations"] = annotations | {STASH: json.dumps(moved, sort_keys=True)}


def _restore(value: Json) -> None:
    annotations = value.get("metadata", {}).get("annotations") or {}
    if STASH in annotations:
        value["spec"] = json.loads(annotations.pop(STASH)) | value["spec"]
        if not annotations:
            del value["metadata"]["annotations"]


# The functions from v1 to any other version, and back.
CONVERTERS: dict[str, tuple[Callable[[Json], None], Callable[[Json], None]]] = {
    "rename": (_rename, _rename),
    "stash": (_restore, _stash),
}
