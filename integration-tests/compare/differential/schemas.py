"""Generates the schemas of custom resources, and values that mostly fit them."""

import json
import random
import re
from typing import Any

from testbed.client import Json

NAMES = ["a", "b", "c", "name", "x-y", "if", "x.y"]
FORMATS: dict[str, list[str]] = {
    "date-time": ["2020-01-01T00:00:00Z", "2020-01-01T00:00:00.5+01:00", "2020-01-01", "2020-01-01t23:59:60z"],
    "date": ["2020-01-01", "2020-02-30"],
    "duration": ["1h", "1 day", "3w", "P1D", "-1.5s", "0"],
    "byte": ["YQ==", "YQ", ""],
    "uuid": ["123e4567-e89b-12d3-a456-426614174000", "123E4567E89B12D3A456426614174000"],
    "ipv4": ["192.0.2.1", "192.0.2.01", "::ffff:192.0.2.1"],
    "ipv6": ["2001:db8::1", "192.0.2.1"],
    "cidr": ["192.0.2.0/24", "192.0.2.1/24", "2001:db8::/64"],
    "hostname": ["a.example.com", "a_b", "é.example.com"],
    "email": ["a@example.com", "A <a@example.com>", "a"],
    "uri": ["https://a.invalid/b", "/b", "b"],
    "mac": ["00:00:5e:00:53:01", "0000.5e00.5301"],
    "hexcolor": ["#fff", "ffff"],
    "rgbcolor": ["rgb(1,2,3)", "rgb(256,0,0)"],
    "isbn": ["0321751043", "978-0321751041"],
    "k8s-short-name": ["a-b", "a.b"],
    "k8s-long-name": ["a.b", "A"],
    "uuid4": ["123e4567-e89b-42d3-a456-426614174000", "123e4567-e89b-12d3-a456-426614174000"],
    "bsonobjectid": ["507f1f77bcf86cd799439011", "507f"],
    "creditcard": ["4111 1111 1111 1111", "4111111111111112"],
    "ssn": ["111-11-1111", "111111111"],
    "password": ["a"],
    "unknown": ["a"],
}
# For each type, the keywords that constrain its values, with their choices.
BOUNDS: dict[str, dict[str, list[Any]]] = {
    "string": {"minLength": [0, 1, 2], "maxLength": [1, 3, 64], "pattern": ["^[a-z]*$", "b", "(?i)^A", r"^\pL+$"]},
    "integer": {"minimum": [0, 1, -5, 0.5], "maximum": [2, 10, 2**53], "multipleOf": [1, 2, 0.5]},
    "number": {"minimum": [0, 0.5], "maximum": [2.5, 1e10], "multipleOf": [0.5, 0.1]},
    "boolean": {},
    "array": {"minItems": [0, 1, 2], "maxItems": [1, 2, 8]},
    "object": {"minProperties": [0, 1, 2], "maxProperties": [1, 3, 8]},
}
RULES = {
    "string": ["self.size() < 3", "self.startsWith('a')", "self.matches('^[a-c]+$')", "self.lowerAscii() == self"]
    + [
        "self in ['a', 'b']",
        "self.charAt(1) == 'b'",
        "int(self) > 0",
        "isQuantity(self)",
        "self.split('b').size() < 2",
    ],
    "integer": ["self > 0", "self % 2 == 0", "10 / self > 1", "self + 1 > self", "self >= oldSelf"],
    "number": ["self > 0.5", "int(self) < 3", "self >= oldSelf"],
    "boolean": ["self", "self || !oldSelf"],
    "array": ["self.size() < 3", "self[0] == self[0]", "self.all(x, x in oldSelf)", "(self + self).size() < 4"],
    "object": ["has(self.a)", "!has(self.a) || !has(self.b)", "self.a == self.a", "self.?a.hasValue()"]
    + ["has(self.a) == has(oldSelf.a)", "self.a == oldSelf.a"],
    "map": ["'a' in self", "self.all(k, k.size() < 2)", "self['a'] == self['a']"],
    "date-time": ["self > timestamp('2020-01-01T00:00:00Z')", "self.getHours() == 0", "self >= oldSelf"],
    "date": ["self.getFullYear() == 2020"],
    "duration": ["self > duration('1h')", "self + self < duration('3h')"],
    "byte": ["self == b'a'", "size(self) > 0"],
    "resource": ["self.kind == 'Thing'", "self.metadata.name.size() < 2", "has(self.metadata.generateName)"],
    "any": ["self == self"],
    "root": ["self.metadata.name.size() > 3", "has(self.spec)", "has(self.status) || !has(oldSelf.status)"],
    "": ["type(self) == int ? self > 0 : self.endsWith('%')"],
}
RULE_OPTIONS: dict[str, list[Any]] = {
    "message": ["is wrong"],
    "messageExpression": ["'is ' + 'wrong'", "''", "string(1 / 0)", "'is %s'.format([self == self])", "'a\\nb'"],
    "reason": ["FieldValueForbidden", "FieldValueRequired", "FieldValueDuplicate", "FieldValueInvalid"],
}
SCALARS: dict[str, list[Any]] = {
    "string": ["a", "b", "ab", "abc", "", "É"],
    "integer": [0, 1, 2, 4, 10],
    "number": [0.5, 1, 1.5, 2.5],
    "boolean": [True, False],
}
MARKS = {
    "has a set of objects": r'"x-kubernetes-map-type": "atomic"\}, [^{}]*"x-kubernetes-list-type": "set"',
    "has a map list": r'"x-kubernetes-list-type": "map"',
}
STRUCTURE = [
    "type",
    *(f"x-kubernetes-{it}" for it in ("int-or-string", "preserve-unknown-fields", "embedded-resource")),
]


def schema(rng: random.Random, depth: int, sort: str = "", *, has_old_self: bool = True) -> Json:
    """Returns a structural schema, which is valid most of the time."""
    sorts = [*SCALARS, "string", "int-or-string", "any"] + [
        "object",
        "object",
        "array",
        "array",
        "map",
        "resource",
    ] * depth
    sort = sort or rng.choice(sorts)
    node = _bare(rng, depth, sort, has_old_self)
    bounds = BOUNDS.get(node.get("type", ""), {})
    node |= {keyword: rng.choice(choices) for keyword, choices in bounds.items() if rng.random() < 0.15}
    node |= {f"exclusive{it.title()}": True for it in ("minimum", "maximum") if it in node and rng.random() < 0.3}
    if sort in SCALARS and rng.random() < 0.12:
        node["enum"] = [value(rng, node), value(rng, node)]
    if bounds and rng.random() < 0.12:
        parts = [{keyword: rng.choice(bounds[keyword])} for keyword in rng.sample(list(bounds), 2)]
        parts = [{"required": [name]} for name in node.get("properties", ())][:2] or parts
        operator = rng.choice(["allOf", "anyOf", "oneOf", "not"])
        node[operator] = parts[0] if operator == "not" else parts
    if rng.random() < 0.12:
        node["nullable"] = True
    if rng.random() < 0.2 and (sort != "any" or "type" in node):
        sort = node["format"] if node.get("format") in RULES else sort
        node["x-kubernetes-validations"] = [rule(rng, node, sort, has_old_self=has_old_self)]
    if rng.random() < (0.2 if len(node) < 3 else 0.03) and sort != "resource":
        node["default"] = value(rng, node)
    return node


def _bare(rng: random.Random, depth: int, sort: str, has_old_self: bool) -> Json:
    node: Json = {"type": sort}
    match sort:
        case "int-or-string":
            return {"x-kubernetes-int-or-string": True}
        case "any":
            return {"x-kubernetes-preserve-unknown-fields": True} | rng.choice([{}, {"type": "object"}])
        case "resource":
            return {
                "type": "object",
                "x-kubernetes-embedded-resource": True,
                "x-kubernetes-preserve-unknown-fields": True,
            }
        case "array":
            return _array(rng, depth, has_old_self)
        case "map":
            node = {"type": "object", "additionalProperties": schema(rng, depth - 1, has_old_self=has_old_self)}
        case "object":
            names = ["a", *rng.sample(NAMES[1:], rng.randint(1, 2))]
            node["properties"] = {name: schema(rng, max(depth - 1, 0), has_old_self=has_old_self) for name in names}
            node |= {"required": rng.sample(names, 1)} if rng.random() < 0.3 else {}
            node |= {"x-kubernetes-preserve-unknown-fields": True} if rng.random() < 0.1 else {}
        case "string" if rng.random() < 0.35:
            node["format"] = rng.choice(list(FORMATS))
        case "integer" | "number" if rng.random() < 0.3:
            node["format"] = rng.choice(["int32", "int64"] if sort == "integer" else ["float", "double"])
    if node["type"] == "object" and rng.random() < 0.15:
        node["x-kubernetes-map-type"] = rng.choice(["atomic", "granular"])
    return node


def _array(rng: random.Random, depth: int, has_old_self: bool) -> Json:
    list_type = rng.choice(["", "atomic", "set", "map", "map"])
    node: Json = {"type": "array", "maxItems": 8} | ({"x-kubernetes-list-type": list_type} if list_type else {})
    if list_type == "set":
        atomic = {"type": "object", "x-kubernetes-map-type": "atomic", "properties": {"a": {"type": "number"}}}
        return node | {"items": rng.choice([atomic, *({"type": sort} for sort in SCALARS)])}
    if list_type != "map":
        return node | {"items": schema(rng, depth - 1, has_old_self=False)}
    items = _bare(rng, depth - 1, "object", has_old_self)
    keys = {"name": {"type": "string"}} | rng.choice([{}, {"port": {"type": "integer", "default": 1}}])
    items |= {"properties": items["properties"] | keys, "required": ["name"]}
    return node | {"items": items, "x-kubernetes-list-map-keys": list(keys)}


def rule(rng: random.Random, node: Json, sort: str, *, has_old_self: bool = True) -> Json:
    """Returns a validation rule for a node of this sort or format."""
    rules = [*RULES.get(sort, RULES[""]), "self == oldSelf"]
    chosen: Json = {"rule": rng.choice([text for text in rules if has_old_self or "oldSelf" not in text])}
    if chosen["rule"] == "self == oldSelf" and rng.random() < 0.3:
        chosen = {"rule": "oldSelf.hasValue() && self == oldSelf.value()", "optionalOldSelf": True}
    if ("a" in node.get("properties", ()) or "additionalProperties" in node) and rng.random() < 0.3:
        chosen["fieldPath"] = rng.choice([".a", "['a']"])
    return chosen | {name: rng.choice(choices) for name, choices in RULE_OPTIONS.items() if rng.random() < 0.25}


def marks(stored: list[Any]) -> str:
    """Names what changes the errors of a CRD's objects: parts of its last schema in these responses, and its past."""
    definitions = [it for it in stored if isinstance(it, dict) and it.get("kind") == "CustomResourceDefinition"]
    text = json.dumps(definitions[-1].get("spec")) if definitions else ""
    found = [mark for mark, pattern in MARKS.items() if re.search(pattern, text)]
    if len(definitions) > 1:
        found.append("has changed")
    return "".join(f" ({mark})" for mark in found)


def empties_metadata(applied: Any, stored: list[Any]) -> bool:
    """Returns whether the last of these responses lacks metadata that its apply sent, or that the one before it had."""
    *earlier, last = (
        set(it.get("metadata") or ()) if isinstance(it, dict) else set() for it in [applied, *stored[-2:]]
    )
    return any(names - last for names in earlier)


def loosened(rng: random.Random, node: Json) -> Json:
    """Returns an earlier form of a schema: without its constraints and defaults, and here and there of another type."""
    if "properties" not in node and rng.random() < 0.05:
        return {"type": rng.choice(list(SCALARS))}
    result = {name: member for name, member in node.items() if name in STRUCTURE}
    if "properties" in node:
        result["properties"] = {name: loosened(rng, it) for name, it in node["properties"].items()}
        result["properties"] |= {"old": {"type": "string"}} if rng.random() < 0.1 else {}
    return result | {name: loosened(rng, node[name]) for name in ("items", "additionalProperties") if name in node}


def value(rng: random.Random, node: Json) -> Any:
    """Returns a value of a schema's type. It may break the schema's bounds and rules."""
    if node.get("nullable") and rng.random() < 0.2:
        return None
    if "enum" in node:
        return rng.choice(node["enum"])
    if node.get("x-kubernetes-embedded-resource"):
        return {"apiVersion": "v1", "kind": "Thing", "metadata": {"name": "a", "labels": {"a": "b"}}, "spec": {"a": 1}}
    if "properties" in node:
        names = [name for name in node["properties"] if name in node.get("required", ()) or rng.random() < 0.75]
        return {name: value(rng, node["properties"][name]) for name in names}
    if "additionalProperties" in node:
        return {name: value(rng, node["additionalProperties"]) for name in rng.sample(NAMES[:3], rng.randint(1, 2))}
    if "items" in node:
        return [value(rng, node["items"]) for _ in range(rng.randint(1, 2))]
    if node.get("x-kubernetes-int-or-string"):
        return rng.choice([1, 0, "50%", "a"])
    return rng.choice(
        FORMATS.get(node.get("format", "")) or SCALARS.get(node.get("type", ""), [{"a": [1, {"b": None}]}])
    )
