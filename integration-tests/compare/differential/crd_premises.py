"""The premises that read the schemas of a CRD."""

import copy
import json
import re
from collections.abc import Iterator
from typing import Any

from testbed.client import Json
from testbed.difference import ABSENT, Difference, as_text

from .conversion import convert
from .edits import NOTHING, at
from .inputs import Input, nodes

BOUNDS = {"Minimum": "minimum", "Maximum": "maximum", "MultipleOf": "multipleOf"}
TYPES: dict[str, tuple[type, ...]] = {
    "object": (dict,),
    "array": (list,),
    "string": (str,),
    "integer": (int, float),
    "number": (int, float),
    "boolean": (bool,),
    "int-or-string": (int, float, str),
}
_EFFECT = re.compile(r": (?P<count>\d+) of (?P<total>\d+) objects? (?P<what>.*?) \(such as (?:\S+/)?(?P<name>[^:)]+)")
_TOLD = re.compile(r'(?P<start>.*: (?P<variable>object|oldObject): apiVersion=\S+/(?P<version>\w+);)(?P<fields>.*)"')


def has_unfit_number(given: Input, difference: Difference) -> bool:
    """The bound that the error names, or else a value, is no number of the type and format that it names."""
    found = re.search(r"(\w+)(?: boundary)? value must be of type (\w+) (?:with format (\w+))?", difference.ours)
    if not found:
        return False
    documents = [given.requested, given.before, given.definition]
    values = (it.get(BOUNDS[found[1]]) for it in nodes(documents)) if found[1] in BOUNDS else _scalars(documents)
    limit = {"int32": 2**31, "float": 3.4e38}.get(found[3], 2**63 - 1024)
    numbers = (it for it in values if isinstance(it, int | float))
    return any(not -limit <= it < limit or (found[2] == "integer" and it % 1) for it in numbers)


def has_named_bound(given: Input, difference: Difference) -> bool:
    """An int32 has the keyword that the warning names, with a number that is no int32."""
    keyword = re.findall(r": (\w+) \S+ does not fit", difference.ours)[0]
    schemas = [it for it in nodes([given.requested, given.before]) if it.get("format") == "int32"]
    bounds = (it.get(keyword) for it in nodes(schemas))
    return any(isinstance(it, int | float) and (not -(2**31) <= it < 2**31 or it % 1) for it in bounds)


def meets_upstream_fault(given: Input, difference: Difference) -> bool:
    """The schema of the field that the Go server refuses has what one of its faults needs (README.md)."""
    field, _, message = difference.go.partition(": ")
    if junctor := re.search(r'"([^"]*)" must (not )?validate ', message):
        field = junctor[1]
    chains = [_schemas_along(it, field) for it in _schemas(given.definition).values()]
    if junctor or "must be positive: 0" in message:
        return any(0 < it.get("multipleOf", 0) < 1 for it in nodes([chain[-1] for chain in chains]))
    return any(
        rule.get("optionalOldSelf") or (_has_odd_set(node) and re.search(r"==|\+| in ", rule["rule"]))
        for chain in chains
        for node in chain
        for rule in node.get("x-kubernetes-validations", ())
        if node is chain[-1] or "fieldPath" in rule
    )


def is_untypable(given: Input, _: Difference) -> bool:
    """The old or the new object has a kind or a value that field management cannot read by the CRD."""
    kind = at(given.definition, ("spec", "names", "kind"))
    if any(at(it, ("kind",)) not in (kind, NOTHING) for it in given.requested):
        return True
    schemas = _schemas(given.definition).values()
    return any(_misfits(root, it) for root in schemas for it in [given.before, *given.requested])


def is_converted_directly(given: Input, difference: Difference) -> bool:
    """The request has a third version, and our text is that of the earlier object without the detour through it."""
    schemas, stored, asked = _schemas(given.definition), _version(given.before), given.version
    storage = _storage(given.definition)
    if asked in (stored, storage):
        return False
    read = _converted(given.definition, _as_read(schemas[stored], given.before), storage)
    if difference.place.startswith("body"):
        read = _converted(given.definition, _as_read(schemas[storage], read), asked)
    place = difference.place.partition(".")[2].removeprefix("items[].")
    if (key := place.removeprefix("metadata.annotations.")) != place:
        return difference.ours == as_text(at(read, ("metadata", "annotations", key)))
    parent, _, name = place.replace("[]", "[*]").rpartition(".")
    return difference.ours in ([as_text(it.get(name, NOTHING)) for it in _holds([read], parent)] or [ABSENT])


def has_other_manager(given: Input, difference: Difference) -> bool:
    """Each owner that only we name is a stored manager, of another version than the request's."""
    others = [it for it in Input(given.before).items("managedFields") if _version(it) != given.version]
    names = [f"{it['operation']} {it['manager']} {it['apiVersion']} {it.get('subresource', '')}" for it in others]
    return set(difference.ours.split(", ")) <= {it.strip() for it in names}


def has_narrower_manager(given: Input, _: Difference) -> bool:
    """A stored manager has another version, which may not fit: its schema differs, or a webhook fills it."""
    schemas = _schemas(given.definition)
    used = {_version(it) for it in Input(given.before).items("managedFields")} - {given.version}
    return any(_has_webhook(given) or schemas.get(it) != other for it in used for other in schemas.values())


def keeps_managers(given: Input, difference: Difference) -> bool:
    """Our managers are the writer and those of the earlier object, and one of their versions has another schema."""
    known = {it.get("manager") for it in Input(given.before).items("managedFields")} | {given.manager}
    return {it.get("manager") for it in json.loads(difference.ours)} <= known and has_narrower_manager(
        given, difference
    )


def is_untracked_by_go(given: Input, difference: Difference) -> bool:
    """The Go server keeps the earlier managers, of which one has another schema, and we add only the writer."""
    writer = f"Update {given.manager} {at(given.definition, ('spec', 'group'))}/{given.version}"
    if difference.place.endswith("managedFields"):
        if difference.ours != ABSENT and not keeps_managers(given, difference):
            return False
    elif difference.ours not in (ABSENT, writer, f"{writer} status", f"{writer} scale"):
        return False

    path = ("metadata", "managedFields")
    is_review = difference.place.startswith("review.")
    seen = [request.get("object") for _, request in given.calls] if is_review else given.requested[-1:]
    return any(at(it, path) == at(given.before, path) for it in seen) and has_narrower_manager(given, difference)


def is_hidden_in_unchanged_spec(given: Input, difference: Difference) -> bool:
    """No webhook converts, the write's version shows the same spec as before, and our text is the stored one."""
    if not _keeps_spec(given, given.stored_by_go):
        return False
    parent, _, name = difference.place.partition(".")[2].replace("[]", "[*]").rpartition(".")
    return difference.ours in [as_text(it.get(name, NOTHING)) for it in _holds([_kept(given, "object")], parent)]


def is_hidden_from_webhook(given: Input, difference: Difference) -> bool:
    """A validating webhook of another version gets the stored value of a field that an unchanged spec hides."""
    variable, _, field = difference.place.removeprefix("review.").replace("[]", "[*]").partition(".")
    if all(_version(it) == given.version for it in _validated(given)) or not _hides(given, field):
        return False
    parent, _, name = field.rpartition(".")
    return difference.ours in [as_text(it.get(name, NOTHING)) for it in _holds([_kept(given, variable)], parent)]


def is_hidden_from_policy(given: Input, difference: Difference) -> bool:
    """A policy of another version differs only in telling the stored values of what an unchanged spec hides."""
    ours, go = (_TOLD.fullmatch(it) for it in (difference.ours, difference.go))
    if not (ours and go) or ours["start"] != go["start"] or ours["version"] == given.version:
        return False
    ours_told, go_told = ({it.partition("=")[0]: it for it in told["fields"].split(";")} for told in (ours, go))
    fields = [it.strip() for it in ours_told | go_told if ours_told.get(it) != go_told.get(it)]
    if not all(_hides(given, it) and (ours["variable"] == "oldObject" or it.startswith("spec.")) for it in fields):
        return False
    kept = _kept(given, ours["variable"])
    return all(ours_told.get(f" {it}") == _told(kept, it) for it in fields)


def _told(value: Json, field: str) -> str | None:
    """Returns what the policy that tells what it sees says about a field."""
    found = at(value, tuple(field.split(".")))
    if found is NOTHING or found is None:
        return None
    return f" {field}" if isinstance(found, dict | list) else f" {field}={found}"


def _storage(crd: Json) -> str:
    return str(next(it["name"] for it in crd["spec"]["versions"] if it["storage"]))


def _kept(given: Input, variable: str) -> Json:
    """Returns the stored object as it is read, and for the new `object` only what the storage version has of it."""
    read: Json = _as_read(_schemas(given.definition)[_version(given.before)], given.before)
    return _converted(given.definition, read, _storage(given.definition)) if variable == "object" else read


def _keeps_spec(given: Input, written: Any) -> bool:
    """No webhook converts, and the request's version shows the same spec of `written` as of the stored object."""
    schemas, storage = _schemas(given.definition), _storage(given.definition)
    if not (given.before and written) or _has_webhook(given) or given.version == storage:
        return False
    # The request's version adds its defaults to both.
    old, new = (
        _as_read(schemas[given.version], _converted(given.definition, it, given.version)).get("spec", {})
        for it in (_kept(given, "oldObject"), written)
    )
    # Those that the storage version lacks are not stored.
    return bool(_as_read(_below(schemas[storage], "spec"), old) == _as_read(_below(schemas[storage], "spec"), new))


def _validated(given: Input) -> list[Json]:
    """Returns the new objects that the Go server sent to validating webhooks."""
    return [it["object"] for name, it in given.calls if name.startswith("validating") and it.get("object")]


def _hides(given: Input, field: str) -> bool:
    """The request's version lacks a field, and the Go server admits an object in which it shows the same spec."""
    if not (given.before and _prunes(_schemas(given.definition)[given.version], field, [given.before])):
        return False
    # The Go server's answer comes last. If that is a refusal, only the request is left, which may be a part.
    written = (_validated(given) or given.requested)[-1]
    if at(written, ("metadata", "uid")) is NOTHING:
        written = _merged(_kept(given, "oldObject"), written)
    return _keeps_spec(given, written)


def _merged(value: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    members = value if isinstance(value, dict) else {}
    merged = members | {name: _merged(members.get(name), it) for name, it in patch.items()}
    return {name: it for name, it in merged.items() if patch.get(name, NOTHING) is not None}


def _has_webhook(given: Input) -> bool:
    return bool(at(given.definition, ("spec", "conversion", "strategy")) == "Webhook")


def has_named_manager(given: Input, difference: Difference) -> bool:
    """A manager used the version that the warning names."""
    api_version = re.findall(r"the schema of (\S+),", difference.ours)[0]
    return any(it.get("apiVersion") == api_version for it in Input(given.before).items("managedFields"))


def affects_objects(given: Input, difference: Difference) -> bool:
    """A warning about a change of a CRD counts its objects, names one of them, and fits the two schemas."""
    found, new = _EFFECT.search(difference.ours), given.requested[-1]
    if not found or not 0 < int(found["count"]) <= int(found["total"]) == len(given.objects):
        return False
    if found["name"] not in [it["metadata"]["name"] for it in given.objects]:
        return False
    before, after = _schemas(given.definition), _schemas(new)
    what, _, through = found["what"].partition(" when written through ")
    if what.startswith("were not checked"):
        return any(at(it, ("spec", "conversion", "strategy")) == "Webhook" for it in (new, given.definition))
    if failing := re.fullmatch(r"would fail validation in (\S+) at .*", what):
        return failing[1] in after and any(it != after[failing[1]] for it in before.values())
    if not (listed := re.fullmatch(r"(lose|gain a default for|no longer get a default for) (.*?)( and .*)?", what)):
        return False
    fields = listed[2].split(", ")
    if listed[1] != "lose":
        return all(_is_defaulted(after if what.startswith("gain") else before, it) for it in fields)
    pruning = [after[through]] if through in after else list(after.values())
    return all(
        (_holds(given.objects, field) or _is_defaulted(before, field))
        and any(_prunes(root, field, given.objects) for root in pruning)
        for field in fields
    )


def _schemas(crd: Any) -> dict[str, Json]:
    versions = at(crd, ("spec", "versions"))
    return {it["name"]: at(it, ("schema", "openAPIV3Schema")) for it in ([] if versions is NOTHING else versions)}


def _version(value: Json) -> str:
    return str(value["apiVersion"]).rpartition("/")[2]


def _converted(crd: Json, value: Json, version: str) -> Json:
    if _version(value) != version:
        api_version = f"{crd['spec']['group']}/{version}"
        url = at(crd, ("spec", "conversion", "webhook", "clientConfig", "url"))
        if url is not NOTHING:
            value = convert(url.partition("/convert/")[2], copy.deepcopy(value), api_version)
        schema = copy.deepcopy(_schemas(crd)[version])
        for node in nodes(schema):
            node.pop("default", None)
        value = _as_read(schema, value | {"apiVersion": api_version})
    return value


def _as_read(schema: Json, value: Any) -> Any:
    """Prunes and defaults a value. Its metadata stays as it is, but an embedded resource's loses `unknown`."""
    if isinstance(value, list):
        return [_as_read(_below(schema, "*"), it) for it in value]
    if not (schema and isinstance(value, dict)):
        return value
    read = {name: it["default"] for name, it in schema.get("properties", {}).items() if "default" in it}
    for name, member in value.items():
        if below := _below(schema, name):
            is_kept = member is not None or below.get("nullable")
        else:
            is_kept = name in ("apiVersion", "kind", "metadata") or schema.get("x-kubernetes-preserve-unknown-fields")
        if is_kept:
            read[name] = member
    if schema.get("x-kubernetes-embedded-resource") and isinstance(read.get("metadata"), dict):
        read["metadata"] = {name: it for name, it in read["metadata"].items() if name != "unknown"}
    return {name: _as_read(_below(schema, name), it) for name, it in read.items()}


def _misfits(schema: Json, value: Any) -> bool:
    if value is None:
        return False
    sort = "int-or-string" if schema.get("x-kubernetes-int-or-string") else schema.get("type", "")
    if sort in TYPES and type(value) not in TYPES[sort]:
        return True
    if isinstance(value, dict):
        return any(_misfits(_below(schema, name), it) for name, it in value.items())
    if not isinstance(value, list):
        return False
    keys = schema.get("x-kubernetes-list-map-keys", ())
    if schema.get("x-kubernetes-list-type") == "set" and any(it is None or isinstance(it, dict | list) for it in value):
        return True
    return any(_misfits(_below(schema, "*"), it) or any(at(it, (key,)) is NOTHING for key in keys) for it in value)


def _below(schema: Json, name: str) -> Json:
    below = schema.get("properties", {}).get(name) or schema.get("items") or schema.get("additionalProperties")
    return below if isinstance(below, dict) else {}


def _steps(field: str) -> list[str]:
    """Splits a field's path. The one generated name with a dot is `x.y`."""
    return re.findall(r"x\.y|[^.\[\]\"\\]+", field.removeprefix("<nil>"))


def _schemas_along(root: Json, field: str) -> list[Json]:
    """Returns the schemas from the root to a field, with `{}` for each undeclared step."""
    chain = [root]
    for step in _steps(field):
        chain.append(_below(chain[-1], step))
    return chain


def _holds(values: list[Any], field: str) -> list[Any]:
    for step in _steps(field):
        if step == "*":
            lists = (list(it.values()) if isinstance(it, dict) else it for it in values)
            values = [item for it in lists if isinstance(it, list) for item in it]
        else:
            values = [it[step] for it in values if isinstance(it, dict) and step in it]
    return values


def _prunes(root: Json, field: str, objects: list[Any]) -> bool:
    chain = _schemas_along(root, field)
    if chain[-1]:
        return not chain[-1].get("nullable") and None in _holds(objects, field)
    parent = chain[chain.index({}) - 1]
    is_metadata = parent.get("x-kubernetes-embedded-resource") and ".metadata." in field
    return bool(is_metadata) or not parent.get("x-kubernetes-preserve-unknown-fields")


def _is_defaulted(schemas: dict[str, Json], field: str) -> bool:
    return any("default" in it for root in schemas.values() for it in _schemas_along(root, field))


def _has_odd_set(schema: Json) -> bool:
    sets = (it for it in nodes(schema) if it.get("x-kubernetes-list-type") == "set")
    return any(it["items"].get("type") in ("object", "array", "number") for it in sets)


def _scalars(value: Any) -> Iterator[Any]:
    if isinstance(value, dict | list):
        for it in value.values() if isinstance(value, dict) else value:
            yield from _scalars(it)
    else:
        yield value
