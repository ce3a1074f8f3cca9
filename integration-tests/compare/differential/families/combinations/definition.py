"""Draws a CRD whose versions differ, and a change of it."""

import copy
import random

from testbed.client import Json
from testbed.definitions import UNPROTECTED

from ...conversion import CONVERTERS
from ...edits import NOTHING, at
from ..custom import GROUP, SCALE
from .version import Choices, Version

TEXT, NUMBER = {"type": "string"}, {"type": "integer"}
OPEN = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
IMMUTABLE = {"x-kubernetes-validations": [{"rule": "self == oldSelf", "message": "is immutable"}]}
KEYED = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}


def _object(**properties: Json) -> Json:
    return {"type": "object", "properties": properties}


def _ports(**properties: Json) -> Json:
    return {"type": "array", "items": _object(name=TEXT, **properties) | {"required": ["name"]}}


# The forms that a field may have in a version.
FORMS: dict[str, list[Json]] = {
    "spec.size": [NUMBER, NUMBER | {"default": 1}, NUMBER | {"maximum": 5}, {"x-kubernetes-int-or-string": True}],
    "spec.replicas": [NUMBER, NUMBER | {"default": 1}],
    "spec.colour": [TEXT, TEXT | {"default": "red"}],
    "spec.color": [TEXT, TEXT | IMMUTABLE],
    "spec.onDelete": [TEXT, TEXT | {"default": "Erase"}, TEXT | {"default": "Keep", "enum": ["Keep", "Erase"]}],
    "spec.note": [TEXT, TEXT | {"nullable": True}, TEXT | {"nullable": True, "default": "none"}],
    "spec.limits": [
        _object(cpu=TEXT),
        _object(cpu=TEXT, memory=TEXT | {"default": "1Gi"}),
        _object(cpu=TEXT | {"default": "1"}, memory=TEXT) | {"default": {}},
        _object(cpu=TEXT, memory=TEXT) | {"x-kubernetes-map-type": "atomic"},
        {"type": "object", "additionalProperties": TEXT},
    ],
    "spec.ports": [
        _ports(port=NUMBER),
        _ports(port=NUMBER) | KEYED,
        _ports(port=NUMBER, protocol=TEXT | {"default": "TCP"}) | KEYED,
    ],
    "spec.tags": [{"type": "array", "items": TEXT} | it for it in ({}, {"x-kubernetes-list-type": "set"})],
    "spec.extra": [OPEN, _object(a=NUMBER), OPEN | _object(a=NUMBER | {"default": 1})],
    "spec.template": [OPEN, OPEN | {"x-kubernetes-embedded-resource": True}],
    "status.phase": [TEXT, TEXT | {"default": "New"}],
    "status.replicas": [NUMBER],
    "status.reason": [TEXT, TEXT | {"maxLength": 1}],
}
_TEMPLATE = {"apiVersion": "v1", "kind": "Part", "spec": {"a": 1}}
VALUES: Choices = {
    "spec.size": [2, 1, 3, 4, 9],
    "spec.replicas": [2, 0, 1],
    "spec.colour": ["blue", "red"],
    "spec.color": ["green", "red"],
    "spec.onDelete": ["Keep", "Keep", "Erase", "Orphan"],
    "spec.note": ["a", "", None],
    "spec.limits": [{"cpu": "2"}, {}],
    "spec.limits.cpu": ["3", "1"],
    "spec.limits.memory": ["2Gi"],
    "spec.ports": [[{"name": "a", "port": 1}], [{"name": "b"}, {"name": "a"}], [{"name": "b", "protocol": "UDP"}], []],
    "spec.tags": [["a"], ["b", "a"], ["c"], []],
    "spec.extra": [{"a": 2}, {"b": {"c": [1]}}],
    "spec.template": [_TEMPLATE, _TEMPLATE | {"metadata": {"name": "a", "unknown": 1}}],
    "status.phase": ["Ready", "New"],
    "status.replicas": [1, 2],
    "status.reason": ["a", "b", "long"],
}
ROOT = ("schema", "openAPIV3Schema", "properties")
# Each version has the first of these fields before the change, and the second after it.
MARKERS = ("before", "after")


def draw(rng: random.Random) -> Json:
    """Returns a valid CRD with two or three versions."""
    schema = _object(spec=_object(id=TEXT), status=_object(id=TEXT), **{MARKERS[0]: TEXT})
    first = {"name": "v1", "served": True, "schema": {"openAPIV3Schema": schema}, "subresources": _subresources(rng)}
    listed = [_varied(rng, first, 1)]
    for name in ["v2", "v3"][: rng.randint(1, 2)]:
        listed.append(_varied(rng, listed[-1], rng.choice([0.15, 0.4, 0.8])) | {"name": name})
    spec = {
        "group": GROUP,
        "names": {"plural": "things", "kind": "Thing"},
        "scope": rng.choice(["Namespaced", "Namespaced", "Cluster"]),
        "versions": _with_storage(rng, listed),
        "conversion": _conversion(rng, listed),
    }
    identity = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return identity | {"metadata": {"name": f"things.{GROUP}", "annotations": UNPROTECTED}, "spec": spec}


def changed(rng: random.Random, crd: Json) -> Json:
    """Returns the CRD with other fields, and maybe other versions, another storage version or another conversion."""
    listed = [_varied(rng, it, rng.choice([0, 0.2, 0.5])) for it in crd["spec"]["versions"]]
    for version in listed:
        at(version, ROOT)[MARKERS[1]] = at(version, ROOT).pop(MARKERS[0])
    if rng.random() < 0.25:
        listed.append(_varied(rng, listed[-1], 0.4) | {"name": "v4", "storage": False})
    if rng.random() < 0.15:
        rng.choice(listed)["served"] = False
    spec = {"versions": _with_storage(rng, listed) if rng.random() < 0.7 else listed}
    return crd | {
        "spec": crd["spec"] | spec | {"conversion": _conversion(rng, listed, crd["spec"]["conversion"]["strategy"])}
    }


def marker(crd: Json) -> str:
    """Returns the top-level field by which this form of the CRD is recognized."""
    return next(it for it in MARKERS if it in at(crd["spec"]["versions"][0], ROOT))


def versions(crd: Json) -> list[Version]:
    """Returns the served versions."""
    return [_version(it, crd["spec"]["scope"]) for it in crd["spec"]["versions"] if it["served"]]


def _version(listed: Json, scope: str) -> Version:
    version = Version(f"{GROUP}/{listed['name']}", "Thing", "things", f"{GROUP}/things", {"spec": {"id": "a"}}, {})
    version.subresources, version.is_namespaced = list(listed["subresources"]), scope == "Namespaced"
    version.fields.update({"spec.id": ["b", "a"], "status.id": ["b", "a"]})
    for path, values in VALUES.items():
        is_declared = at(listed, (*ROOT, *path.replace(".", ".properties.").split("."))) is not NOTHING
        (version.fields if is_declared else version.foreign)[path] = values
    return version


def _varied(rng: random.Random, version: Json, share: float) -> Json:
    """Returns a version in which this share of the fields is drawn again."""
    version = copy.deepcopy(version)
    for path, forms in FORMS.items():
        part, name = path.split(".")
        if rng.random() < share:
            properties = at(version, (*ROOT, part, "properties"))
            properties.pop(name, None)
            if rng.random() < 0.65:
                properties[name] = rng.choice(forms)
    for part, keywords in [("spec", OPEN), ("spec", {"required": ["id"]}), ("status", {"default": {}})]:
        if rng.random() < share * 0.12:
            at(version, (*ROOT, part)).update(keywords)
    if rng.random() < share * 0.4:
        version["subresources"] = _subresources(rng)
    return version


def _subresources(rng: random.Random) -> Json:
    return {name: it for name, it in [("status", {}), ("scale", SCALE)] if rng.random() < 0.7}


def _with_storage(rng: random.Random, listed: list[Json]) -> list[Json]:
    stored = rng.choice(listed)
    return [it | {"storage": it is stored} for it in listed]


def _conversion(rng: random.Random, listed: list[Json], earlier: str = "") -> Json:
    if rng.random() < {"": 0.5, "None": 0.85, "Webhook": 0.15}[earlier]:
        return {"strategy": "None", "webhook": None}
    converter = rng.choice(list(CONVERTERS))
    if rng.random() < 0.6:
        converter += "".join(f"/{it['name']}:{','.join(_version(it, '').foreign)}" for it in listed)
    client = {"url": f"$webhook/convert/{converter}", "caBundle": "$authority"}
    reviews = [rng.choice(["v1", "v1", "v1beta1"])]
    return {"strategy": "Webhook", "webhook": {"clientConfig": client, "conversionReviewVersions": reviews}}
