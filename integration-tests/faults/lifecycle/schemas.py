"""Generates the schemas of custom resources, changes to them and values for them, and says how a value is served.

A field's first letter fixes its type, so any value is valid under any schema. Only pruning and defaults differ.
"""

import copy
from random import Random
from typing import Any

from testbed.client import Json

TEXTS = [
    "",
    "plain",
    'quote " backslash \\ slash /',
    "<html> & \u2028\u2029",
    "\0\x01\t\r\n\x7f",
    "é 世界 😀 \ufffd \uffff \U0010ffff",
    ',"resourceVersion":"1"}',
    "k8s:enc:aesgcm:v1:",
    " trailing space ",
]
SCALARS: dict[str, tuple[str, list[Any]]] = {
    "s": ("string", TEXTS),
    "i": ("integer", [0, 3, -1, 2**31, 2**53 + 1, 2**63 - 1, -(2**63)]),
    "n": ("number", [0.5, -2.25, 7, 1e-7, 1.7976931348623157e308, 5e-324]),
    "b": ("boolean", [False, True]),
}
# Fields that hold an object, a list of objects and a map of objects.
CONTAINERS = ["object", "list", "map"]
MAX_DEPTH = 2


def served(value: Any, schema: Json) -> Any:
    """Returns a value without the fields that the schema lacks, and with the schema's defaults."""
    if value is None or schema.get("x-kubernetes-preserve-unknown-fields"):
        return value
    if "items" in schema:
        return [served(item, schema["items"]) for item in value]
    if "additionalProperties" in schema:
        return {name: served(member, schema["additionalProperties"]) for name, member in value.items()}
    if schema["type"] != "object":
        return value
    fields = schema.get("properties", {})
    defaults = {name: field["default"] for name, field in fields.items() if "default" in field}
    known = {name: member for name, member in value.items() if name in fields and member is not None}
    return {name: served(member, fields[name]) for name, member in (defaults | known).items()}


def loses_field(stored: Any, read: Any) -> bool:
    """Returns whether a stored value has a field that is missing from what is served for it."""
    if isinstance(stored, dict):
        return any(name not in read or loses_field(member, read[name]) for name, member in stored.items())
    return isinstance(stored, list) and any(map(loses_field, stored, read))


def generate(random: Random, depth: int = 0) -> Json:
    """Returns the schema of an object."""
    names = random.sample(_names(depth), 4 - depth)
    return {"type": "object", "properties": {name: _field(random, name, depth) for name in names}}


def value(random: Random, depth: int = 0) -> Json:
    """Returns an object with fields that a schema may or may not have."""
    result: Json = {}
    for name in random.sample(_names(depth), random.randrange(6 - depth)):
        if name in CONTAINERS:
            inner = value(random, depth + 1)
            result[name] = {"object": inner, "list": [inner, None, {}], "map": {"key": inner}}[name]
        else:
            result[name] = random.choice(SCALARS[name[0]][1])
    return result


def changed(random: Random, schema: Json) -> tuple[Json, list[str]]:
    """Returns a schema with a few changes, and what they are."""
    schema, changes = copy.deepcopy(schema), []
    for _ in range(random.randint(2, 4)):
        fields, depth = schema["properties"], 0
        while (inner := sorted(fields.keys() & CONTAINERS)) and random.random() < 0.3:
            field = fields[random.choice(inner)]
            fields = field.get("items", field.get("additionalProperties", field)).setdefault("properties", {})
            depth += 1
        name = random.choice(_names(depth))
        if name not in fields:
            fields[name] = _field(random, name, depth)
            changes.append("field added with a default" if "default" in fields[name] else "field added")
        # The last field stays, because the server omits empty `properties`, as the Go server does.
        elif random.random() < 0.5 and len(fields) > 1:
            del fields[name]
            changes.append("field removed")
        elif "default" in fields[name] and random.random() < 0.5:
            del fields[name]["default"]
            changes.append("default removed")
        else:
            changes.append("default replaced" if "default" in fields[name] else "default added")
            fields[name]["default"] = _default(random, name)
    return schema, changes


def _names(depth: int) -> list[str]:
    return ["s0", "s1", "i0", "n0", "b0", *(CONTAINERS if depth < MAX_DEPTH else [])]


def _default(random: Random, name: str) -> Any:
    empty: Json = {"object": {}, "list": [{}], "map": {"default": {}}}
    return empty[name] if name in CONTAINERS else random.choice(SCALARS[name[0]][1])


def _field(random: Random, name: str, depth: int) -> Json:
    field: Json
    if name in CONTAINERS:
        inner = generate(random, depth + 1)
        lists = {"type": "array", "items": inner | {"nullable": True}}
        maps = {"type": "object", "additionalProperties": inner}
        field = {"object": inner, "list": lists, "map": maps}[name]
    else:
        field = {"type": SCALARS[name[0]][0]}
    return field | {"default": _default(random, name)} if random.random() < 0.5 else field
