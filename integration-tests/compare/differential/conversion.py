"""What the conversion webhook does."""

import json
from collections.abc import Callable

from testbed.client import Json

from .edits import NOTHING, edited

STASH = "example.com/stash"
STASHED = ("onDelete", "limits")


def convert(converter: str, value: Json, api_version: str) -> Json:
    """Converts an object in place. It may be invalid, or only a manager's part of one.

    The converter is one of `CONVERTERS`. With `/VERSION:PATH,PATH` for each version, it acts like a typed program,
    which drops the fields that a version lacks and always writes metadata.
    """
    name, *typed = converter.split("/")
    source, target = (it.rpartition("/")[2] for it in (value["apiVersion"], api_version))
    if "v1" in (source, target) and isinstance(value.get("spec"), dict):
        upward, downward = CONVERTERS[name]
        (downward if target == "v1" else upward)(value)
    if typed:
        lacking = dict(it.split(":") for it in typed)[target].split(",")
        value = {"metadata": {}} | edited(value, dict.fromkeys(lacking, NOTHING))
    return value | {"apiVersion": api_version}


def _rename(value: Json) -> None:
    names = {"colour": "color", "color": "colour"}
    value["spec"] = {names.get(name, name): it for name, it in value["spec"].items()}


def _stash(value: Json) -> None:
    """Moves fields into an annotation, as projects do whose older version has no place for them."""
    has_metadata = value.get("metadata") is not None
    if has_metadata and (moved := {it: value["spec"].pop(it) for it in STASHED if it in value["spec"]}):
        annotations = value["metadata"].get("annotations") or {}
        value["metadata"]["annotations"] = annotations | {STASH: json.dumps(moved, sort_keys=True)}


def _restore(value: Json) -> None:
    annotations = (value.get("metadata") or {}).get("annotations") or {}
    if STASH in annotations:
        value["spec"] = json.loads(annotations.pop(STASH)) | value["spec"]
        if not annotations:
            del value["metadata"]["annotations"]


# The functions from v1 to any other version, and back.
CONVERTERS: dict[str, tuple[Callable[[Json], None], Callable[[Json], None]]] = {
    "rename": (_rename, _rename),
    "stash": (_restore, _stash),
}
