"""The type tables. A shape is a field's entry there, and `{}` is that of a value with no known type."""

import functools
import json
from collections.abc import Iterator
from typing import Any, NamedTuple

from testbed.client import Json
from testbed.protobuf import SCHEMA, TYPES

Shape = Json
Path = tuple[str | int, ...]

# The fields of each type in the Go server's OpenAPI document. Others are not generated.
_served: dict[str, set[str]] = {}


class Site(NamedTuple):
    """A place in an object. An item or a map's value has the name and the owning type of its list or map."""

    path: Path
    shape: Shape
    owner: str
    name: str


def use_release(minor: int) -> None:
    """Gives each field the facts that it has in the release 1.MINOR, such as the values of its enum."""
    for name, text in TYPES.items():
        if '"changed"' in text and "fields" in (definition := json.loads(text)):
            definition["fields"] = {field: in_release(shape, minor) for field, shape in definition["fields"].items()}
            TYPES[name] = json.dumps(definition)
    _fields.cache_clear()
    _children.cache_clear()


def in_release(shape: Shape, minor: int) -> Shape:
    """Returns a field's shape in the release 1.MINOR."""
    changes = [facts for since, facts in shape.get("changed", ()) if since <= minor]
    return changes[-1] if changes else shape


def restrict(definitions: Json) -> None:
    """Keeps only the fields that the definitions of an OpenAPI v2 document have."""
    for name, definition in definitions.items():
        _served[name.removeprefix("io.k8s.").removeprefix("api.")] = set(definition.get("properties", ()))
    _fields.cache_clear()
    _children.cache_clear()


def declare(name: str, members: dict[str, Shape]) -> Shape:
    """Returns the shape of a struct that the tables lack."""
    TYPES.setdefault(name, json.dumps({"fields": members}))
    return {"ref": name}


def fields(shape: Shape) -> dict[str, Shape]:
    """Returns the fields of a struct, and none for any other shape."""
    return _fields(shape["ref"]) if "ref" in shape else {}


@functools.cache
def _fields(name: str) -> dict[str, Shape]:
    name = SCHEMA if name.startswith(SCHEMA) else name
    declared = json.loads(TYPES[name]).get("fields", {})
    served = _served.get(name, {field for field, shape in declared.items() if "since" not in shape})
    return {field: shape for field, shape in declared.items() if field in served}


def sort_of(shape: Shape, value: Any = None) -> str:
    """Returns `list`, `map`, `struct`, a scalar's type or format, or the name of a type such as `Quantity`."""
    if "ref" in shape:
        return "struct" if fields(shape) else str(shape["ref"].rpartition(".")[2])
    if shape:
        return "list" if "list" in shape else "map" if "map" in shape else str(shape.get("format") or shape.get("type"))
    sorts = {dict: "map", list: "list", str: "string", bool: "boolean", int: "int64", float: "double"}
    return sorts.get(type(value), "JSON")


def element(shape: Shape) -> Shape:
    """Returns the shape of a list's items or a map's values."""
    return dict(shape.get("list") or shape.get("map") or {})


def sites(value: Any, site: Site, present: list[Site], absent: list[Site]) -> None:
    """Collects the places below a value that it has, and the fields that it lacks."""
    if isinstance(value, dict) and "ref" in site.shape and (children := _children(site.path, site.shape["ref"])):
        for name, child in children:
            if name not in value:
                absent.append(child)
                continue
            present.append(child)
            if isinstance(value[name], (dict, list)):
                sites(value[name], child, present, absent)
    elif isinstance(value, (dict, list)):
        shape = element(site.shape)
        for key in list(value if isinstance(value, dict) else range(len(value)))[:12]:
            present.append(child := Site((*site.path, key), shape, site.owner, site.name if site.shape else str(key)))
            sites(value[key], child, present, absent)


@functools.lru_cache(20_000)
def _children(path: Path, owner: str) -> list[tuple[str, Site]]:
    return [(name, Site((*path, name), shape, owner, name)) for name, shape in _fields(owner).items()]


def struct(shape: Shape) -> Shape:
    """Returns the shape itself, or that of its innermost items or values."""
    while "list" in shape or "map" in shape:
        shape = shape.get("list") or shape["map"]
    return shape


def field_paths(shape: Shape, above: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yields the names that lead to each field. A type that contains itself is entered once."""
    shape = struct(shape)
    name = SCHEMA if shape.get("ref", "").startswith(SCHEMA) else shape.get("ref", "")
    if name not in above:
        for field, member in fields(shape).items():
            yield (field,)
            yield from ((field, *rest) for rest in field_paths(member, (*above, name)))


class Fields(set[str]):
    """A set of `TYPE.FIELD`."""

    _last: tuple[Shape, Any] = ({}, None)

    def collect(self, value: Any, shape: Shape) -> None:
        """Adds each field that a value has. It is mostly like the last one, whose parts need no second visit."""
        self._visit(value, shape, self._last[1] if self._last[0] == shape else None)
        self._last = shape, value

    def _visit(self, value: Any, shape: Shape, known: Any) -> None:
        if isinstance(value, list):
            known = known if isinstance(known, list) else []
            for item, other in zip(value if "list" in shape else (), known + [None] * len(value), strict=False):
                if item != other:
                    self._visit(item, shape["list"], other)
        elif "map" in shape and isinstance(value, dict):
            for item in value.values():
                self._visit(item, shape["map"], None)
        elif isinstance(value, dict) and (members := fields(shape)):
            owner = SCHEMA if shape["ref"].startswith(SCHEMA) else shape["ref"]
            known = known if isinstance(known, dict) else {}
            for name, member in value.items():
                if name in members and (other := known.get(name, ...)) != member:
                    self.add(f"{owner}.{name}")
                    if isinstance(member, (dict, list)):
                        self._visit(member, members[name], other)


def all_fields(shape: Shape, found: set[str]) -> None:
    """Adds `TYPE.FIELD` for each field that a value could have."""
    shape = struct(shape)
    for name, member in fields(shape).items():
        key = f"{SCHEMA if shape['ref'].startswith(SCHEMA) else shape['ref']}.{name}"
        if key not in found:
            found.add(key)
            all_fields(member, found)


def pruned(value: Any, shape: Shape) -> Any:
    """Returns a value without the fields that the Go server lacks."""
    if isinstance(value, list):
        return [pruned(item, element(shape)) for item in value]
    if isinstance(value, dict) and "map" in shape:
        return {name: pruned(member, element(shape)) for name, member in value.items()}
    if isinstance(value, dict) and (members := fields(shape)):
        return {name: pruned(member, members[name]) for name, member in value.items() if name in members}
    return value
