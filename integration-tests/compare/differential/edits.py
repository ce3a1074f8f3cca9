"""Changes JSON values without modifying them, and expresses a change as a patch."""

import random
from typing import Any

from testbed.client import Json

from .shapes import Path, Shape, element, fields

# The value of a place that does not exist. To put it is to remove the place.
NOTHING: Any = ...


def at(value: Any, path: Path) -> Any:
    """Returns the value at a path."""
    try:
        for key in path:
            value = NOTHING if isinstance(value, str) else value[key]
    except (KeyError, IndexError, TypeError):
        return NOTHING
    return value


def put(value: Any, path: Path, new: Any) -> Any:
    """Returns a copy with another value at a path. Objects on the way are made."""
    if not path:
        return new
    key = path[0]
    if isinstance(key, int):
        items = value if isinstance(value, list) else []
        item = put(items[key] if key < len(items) else None, path[1:], new)
        return [*items[:key], *([] if item is NOTHING else [item]), *items[key + 1 :]]
    members = dict(value) if isinstance(value, dict) else {}
    members[key] = put(members.get(key), path[1:], new)
    if members[key] is NOTHING:
        del members[key]
    return members


def edited(value: Json, changes: Json) -> Json:
    """Returns a copy with other values at dotted paths."""
    for dotted, new in changes.items():
        path = tuple(dotted.split("."))
        if new is not NOTHING or at(value, path) is not NOTHING:
            value = put(value, path, new)
    return value


def merge_patch(old: Any, new: Any) -> Any:
    """Returns the JSON merge patch from one value to another."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    changed = {name: merge_patch(old.get(name), it) for name, it in new.items() if old.get(name, NOTHING) != it}
    return {name: None for name in old if name not in new} | changed


def json_patch(old: Any, new: Any, pointer: str = "") -> list[Json]:
    """Returns the JSON patch from one value to another."""
    if old == new:
        return []
    if old is NOTHING or new is NOTHING:
        return [{"op": "remove", "path": pointer} if new is NOTHING else {"op": "add", "path": pointer, "value": new}]
    if isinstance(old, list) and isinstance(new, list) and new[: len(old)] == old:
        return [{"op": "add", "path": f"{pointer}/-", "value": item} for item in new[len(old) :]]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        old, new = dict(enumerate(old)), dict(enumerate(new))
    if isinstance(old, dict) and isinstance(new, dict):
        pairs = ((key, old.get(key, NOTHING), new.get(key, NOTHING)) for key in old | new)
        return [it for key, one, other in pairs for it in json_patch(one, other, pointer + json_pointer((key,)))]
    return [{"op": "replace", "path": pointer, "value": new}]


def json_pointer(path: Path) -> str:
    """Returns a path as a JSON pointer."""
    return "".join("/" + str(key).replace("~", "~0").replace("/", "~1") for key in path)


def strategic_patch(rng: random.Random, old: Any, new: Any, shape: Shape) -> Any:
    """Returns a strategic merge patch from one value toward another, with directives that may not fit."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    patch: Json = {name: None for name in old if name not in new}
    for name, member in new.items():
        before, inner = old.get(name, NOTHING), fields(shape).get(name, element(shape))
        if before != member and isinstance(before, list) and isinstance(member, list):
            patch |= _list_patch(rng, name, before, member, inner)
        elif before != member:
            patch[name] = strategic_patch(rng, before, member, inner)
    if rng.random() < 0.04:
        patch["$patch"] = rng.choice(["replace", "delete", "merge", "other", None])
    if rng.random() < 0.04:
        patch["$retainKeys"] = [name for name in new if rng.random() < 0.9]
    return patch


def _list_patch(rng: random.Random, name: str, old: list[Any], new: list[Any], shape: Shape) -> Json:
    key, patch = shape.get("mergeKey"), dict[str, Any]()
    if key and all(isinstance(item, dict) and key in item for item in old + new):
        items = []
        for item in (item for item in new if item not in old):
            before = next((other for other in old if other[key] == item[key]), None)
            items.append(strategic_patch(rng, before, item, element(shape)) | {key: item[key]})
        kept = [item[key] for item in new]
        patch[name] = items + [{key: item[key], "$patch": "delete"} for item in old if item[key] not in kept]
        order = [{key: value} for value in kept]
    else:
        patch[name], order = new, new
        if rng.random() < (0.6 if "patch" in shape else 0.05):
            patch[f"$deleteFromPrimitiveList/{name}"] = [item for item in old if item not in new]
    if rng.random() < (0.4 if "patch" in shape else 0.05):
        patch[f"$setElementOrder/{name}"] = rng.sample(order, len(order)) if rng.random() < 0.3 else order
    if rng.random() < 0.08:
        patch[name] = [*patch[name], {"$patch": rng.choice(["replace", "replace", "delete", "merge"])}]
    return patch
