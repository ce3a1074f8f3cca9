"""A CRD with each kind of list, map and restriction, and a sample of its resource."""

from testbed.client import Json

TEXT: Json = {"type": "string"}
FREE: Json = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
_NAME = TEXT | {"pattern": "^[a-z0-9]+$"}
_ITEM: Json = {
    "type": "object",
    "required": ["name"],
    "properties": {"name": _NAME, "port": {"type": "integer", "default": 1}},
}
_WIDE: Json = {"type": "object", "properties": dict.fromkeys("abcdefgh", _NAME)}


def list_of(items: Json, list_type: str = "atomic") -> Json:
    """Returns the schema of a list."""
    return {"type": "array", "items": items, "x-kubernetes-list-type": list_type}


def definition(group: str, part: Json) -> Json:
    """Returns a CRD with this schema for its spec and its status."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": part, "status": part}}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, "schema": schema}
    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    return {"metadata": {"name": f"widgets.{group}"}, "spec": spec}


# The schema and the sample of each member.
_LISTS = {
    "atomic": (list_of(_ITEM), [{"name": "a"}]),
    "set": (list_of(_NAME, "set"), ["a"]),
    "structs": (list_of(_ITEM | {"x-kubernetes-map-type": "atomic"}, "set"), [{"name": "a"}]),
    "keyed": (list_of(_ITEM, "map") | {"x-kubernetes-list-map-keys": ["name", "port"]}, [{"name": "a"}]),
    "enum": (list_of(TEXT | {"enum": ["a", "b"]}), ["a"]),
    "short": (list_of(TEXT | {"maxLength": 1}), ["a"]),
    "numbers": (list_of({"type": "integer", "maximum": 1}), [1]),
    "required": (list_of(_WIDE | {"required": list("abcdefgh")}), [dict.fromkeys("abcdefgh", "a")]),
    "union": (list_of(_WIDE | {"oneOf": [{"required": [it]} for it in "abcdefgh"]}), [{"a": "a"}]),
    "free": (FREE, {"a": "a"}),
    "embedded": (list_of(FREE | {"x-kubernetes-embedded-resource": True}), [{"apiVersion": "v1", "kind": "A"}]),
}
# Each is the value of a map, so that its path can be long.
_MAPS = {name: {"type": "object", "additionalProperties": schema} for name, (schema, _) in _LISTS.items()}
DEFINITION = definition("cost.test", {"type": "object", "properties": _MAPS})
_HEAD: Json = {"apiVersion": "cost.test/v1", "kind": "Widget", "metadata": {"name": "$name"}}
SAMPLES = [_HEAD | {"spec": {name: {"key": value}}} for name, (_, value) in _LISTS.items()]
SAMPLES.append(_HEAD | {"status": {"keyed": {"key": [{"name": "a"}]}}})
