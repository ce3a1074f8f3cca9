"""Derives the facts of types.tsv from Go declarations, by the rules of encoding/json and of upstream's OpenAPI."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import golang
from golang import Field, Markers, Type

Facts = dict[str, Any]

SCALARS: dict[str, tuple[Facts, Any]] = {
    "string": ({"type": "string"}, ""),
    "bool": ({"type": "boolean"}, False),
    "int": ({"type": "integer", "format": "int32"}, 0),
    "int32": ({"type": "integer", "format": "int32"}, 0),
    "int64": ({"type": "integer", "format": "int64"}, 0),
    "float64": ({"type": "number", "format": "double"}, 0),
    "[]byte": ({"type": "string", "format": "byte"}, None),
}
META = "apimachinery.pkg.apis.meta.v1."
EXTENSIONS = "apiextensions-apiserver.pkg.apis.apiextensions.v1."
# Structs with a JSON encoding of their own.
SPECIAL: dict[str, Facts] = {
    META + "Time": {"type": "string", "format": "date-time"},
    META + "MicroTime": {"type": "string", "format": "date-time"},
    META + "FieldsV1": {"type": "object"},
    "apimachinery.pkg.runtime.RawExtension": {"type": "object"},
    "apimachinery.pkg.api.resource.Quantity": {},
    "apimachinery.pkg.util.intstr.IntOrString": {},
    EXTENSIONS + "JSON": {},
    EXTENSIONS + "JSONSchemaPropsOrArray": {},
    EXTENSIONS + "JSONSchemaPropsOrBool": {},
    EXTENSIONS + "JSONSchemaPropsOrStringArray": {},
}

# Pointers without omitempty that defaulting always sets, so that no null is written.
NEVER_NIL = {
    ("TokenRequestSpec", "ExpirationSeconds"),
    ("LimitedPriorityLevelConfiguration", "NominalConcurrencyShares"),
}


# Modules that took over another one's types, which keep their names in OpenAPI: the module, and the earlier one.
MOVED = {"apiextensions-api": "apiextensions-apiserver"}


def name_of(declared: Type) -> str:
    module, *path = declared.package.path.split("/")
    return ".".join([MOVED.get(module, module), *path, declared.name]).removeprefix("api.")


def path_of(name: str) -> str:
    """Returns the directory of a definition's package, below k8s.io."""
    path = name.split(".")[:-1]
    path[0] = next((module for module, earlier in MOVED.items() if earlier == path[0]), path[0])
    return "/".join(path if len(path) > 2 else ["api", *path])


def declaration(root: Path, name: str) -> Type | None:
    """Returns the declaration of a definition. An alias is none, since OpenAPI has only its target."""
    declared = golang.package(root, path_of(name)).types.get(name.rsplit(".", 1)[1])
    return None if declared and declared.is_alias else declared


def resolved(owner: Type, go_type: str) -> Type:
    declared = owner.find(go_type.lstrip("*"))
    if declared is None:
        raise SystemExit(f"{name_of(owner)}: no declaration of {go_type} was found")
    return declared


def shape(owner: Type, go_type: str) -> tuple[Facts, Any]:
    """Returns the type of a field, an item or a map's value, and its zero value if OpenAPI states one."""
    if go_type.startswith("*"):
        return shape(owner, go_type[1:])[0], None
    if go_type in SCALARS:
        return dict(SCALARS[go_type][0]), SCALARS[go_type][1]
    if go_type.startswith(("[]", "map[")):
        return {"list" if go_type[0] == "[" else "map": shape(owner, go_type.split("]", 1)[1])[0]}, None
    declared = resolved(owner, go_type)
    if declared.underlying is None:
        return {"ref": name_of(declared)}, None if name_of(declared) in SPECIAL else {}
    facts, zero = shape(declared, declared.underlying)
    if "ref" in facts and not declared.is_alias:
        facts["ref"] = name_of(declared)
    if "enum" in declared.markers or "k8s:enum" in declared.markers:
        facts["enum"] = declared.values()
    return facts, zero


def members(declared: Type) -> Iterator[tuple[str, Type, Field]]:
    """Yields each JSON member of a struct, with the struct that declares it."""
    if declared.underlying:
        yield from members(resolved(declared, declared.underlying))
    for field in declared.fields:
        name = field.tags.get("json", "").split(",")[0]
        if not name and not field.name:
            yield from members(resolved(declared, field.type))
        elif name != "-" and (name or field.name[0].isupper()):
            yield name or field.name, declared, field


def merging(markers: Markers) -> Facts:
    """Returns how patches merge a field or a type."""
    names = {"listType": "listType", "patchStrategy": "patch", "patchMergeKey": "mergeKey"}
    facts: Facts = {ours: markers[theirs][0] for theirs, ours in names.items() if theirs in markers}
    if "listMapKey" in markers:
        facts["keys"] = markers["listMapKey"]
    return facts | dict.fromkeys(markers.get("mapType", []) + markers.get("structType", []), True)


def member(owner: Type, field: Field) -> Facts:
    facts, zero = shape(owner, field.type)
    options = field.tags.get("json", "").split(",")[1:]
    omits, pointer = "omitempty" in options, field.type.startswith("*")
    if stated := field.markers.get("default"):
        constant = re.fullmatch(r"ref\((\w+)\)", stated[0])
        facts["default"] = owner.package.constant(constant[1]) if constant else json.loads(stated[0])
    elif zero == {} or (zero is not None and not omits):
        facts["default"] = zero
    flags = {
        "required": "required" in field.markers or not (omits or "optional" in field.markers),
        "pointer": pointer,
        "keep": "omitzero" not in options and (not omits or ("ref" in facts and not pointer)),
    }
    flags["keep"] &= (owner.name, field.name) not in NEVER_NIL
    return facts | merging(field.markers) | {flag: True for flag, holds in flags.items() if holds}


def unions(declared: Type) -> Iterator[Facts]:
    union: Facts = {"fields-to-discriminateBy": {}}
    for field in declared.fields:
        name = field.tags.get("json", "").split(",")[0]
        if not name:
            yield from unions(resolved(declared, field.type)) if not field.name else ()
        elif "unionDiscriminator" in field.markers:
            union["discriminator"] = name
        elif "union" in declared.markers or "unionDeprecated" in field.markers:
            union["fields-to-discriminateBy"][name] = field.name
    if union["fields-to-discriminateBy"]:
        yield union


def definition(declared: Type) -> Facts:
    """Returns a struct's facts, except for those of protobuf."""
    if name_of(declared) in SPECIAL:
        return dict(SPECIAL[name_of(declared)])
    facts: Facts = {"fields": {name: member(owner, field) for name, owner, field in members(declared)}}
    facts |= {map_type: True for map_type in ("atomic", "granular") if map_type in merging(declared.markers)}
    if found := list(unions(declared)):
        facts["unions"] = found
    return facts
