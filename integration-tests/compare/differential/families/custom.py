"""Families for generated CustomResourceDefinitions, and for their objects."""

import contextlib
import random

from testbed.client import Json
from testbed.definitions import UNPROTECTED
from testbed.protobuf import METADATA, SCHEMA

from .. import schemas, shapes
from ..answers import PAST
from ..case import DRY_RUN, MANAGERS, TABLE, Case, Ended, editable
from ..edits import put
from ..material import Resource
from ..steps import APPLY, MERGE
from . import objects
from .sequences import sequence

GROUP = "$name.example.com"
VERBS = ["create", "get", "list", "watch", "update", "patch", "delete", "deletecollection"]
SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
COLUMN_TYPES = ["string", "integer", "number", "boolean", "date"]
COLUMN_PATHS = [".spec.a", ".spec.b", ".spec.a[0]", ".spec.a[*]", ".spec.a[-1:].a", ".spec.a[0,1]", ".status.replicas"]
COLUMN_PATHS += [f".spec.a[?(@{test})].a" for test in (".name=='a'", '.name != "a"', ".name='a'", ".a>1", ".a", "==1")]
COLUMN_PATHS += [".spec['x.y']", r".spec.x\.y", ".spec.a .a", ".spec.a | b", ".status..replicas", ".spec.a 'b'"]
# The Go server takes CPU time for each CRD, so one is used for many objects.
ROUNDS = 8


def definition(rng: random.Random) -> Json:
    """Returns a CRD that is valid most of the time."""
    root: Json = {"type": "object", "properties": {}}
    for name, depth in (("spec", rng.choice([1, 2, 2])), ("status", 0)):
        root["properties"][name] = part = schemas.schema(rng, depth, "object")
        part["properties"]["replicas"] = {"type": "integer"}
    if rng.random() < 0.15:
        root["x-kubernetes-validations"] = [schemas.rule(rng, root, "root")]
    version: Json = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": root}}
    scale = SCALE | rng.choice([{}, {}, {"labelSelectorPath": ".status.a"}])
    version["subresources"] = rng.choice([{}, {"status": {}}, {"status": {}, "scale": scale}, {"scale": scale}])
    version["additionalPrinterColumns"] = [
        {"name": "A", "type": rng.choice(["string", rng.choice(COLUMN_TYPES)]), "jsonPath": path}
        for path in rng.sample(COLUMN_PATHS, rng.choice([0, 3, 8]))
    ]
    versions = [version]
    if rng.random() < 0.3:
        other = {"type": "object", "properties": {"spec": schemas.schema(rng, 1, "object")}}
        second = {"name": "v2", "served": True, "storage": False, "deprecated": rng.random() < 0.3}
        versions.append(second | {"schema": {"openAPIV3Schema": rng.choice([root, other])}})
    elif rng.random() < 0.3:
        version["selectableFields"] = [{"jsonPath": ".spec.replicas"}]
    spec = {"group": GROUP, "names": {"plural": "things", "kind": "Thing"}, "versions": versions}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"things.{GROUP}", "annotations": UNPROTECTED},
        "spec": spec | {"scope": rng.choice(["Namespaced", "Namespaced", "Cluster"])},
    }


def definitions(case: Case, resource: Resource) -> None:
    """Creates generated CRDs and variations of their schemas, as dry runs."""
    for _ in range(4):
        crd = definition(case.rng)
        version = crd["spec"]["versions"][0]
        variations = case.variations(version["schema"]["openAPIV3Schema"], {"ref": SCHEMA})
        versions = [version | {"schema": {"openAPIV3Schema": variations.next()}} for _ in range(5)]
        bodies = [crd, *(put(crd, ("spec", "versions"), [it]) for it in versions)]
        case.write_all(resource, "POST", [(resource.path, body) for body in bodies], DRY_RUN)


def custom(case: Case, resource: Resource) -> None:
    """Installs a generated CRD, and runs the other families on its objects."""
    crd = _accepted(case, resource)
    versions = [_served(case.rng, crd, version) for version in crd["spec"]["versions"]]
    if case.rng.random() < 0.5:
        _tighten(case, resource, crd, versions[0])
    else:
        install(case, resource, crd)
    for served in versions:
        case.send("GET", served.path, until="ThingList", is_setup=True)
        valid = [it for it in served.samples if case.send("POST", served.path, it, DRY_RUN).ok]
        served.samples = valid or served.samples
    for _ in range(ROUNDS):
        served = case.rng.choice(versions)
        with contextlib.suppress(Ended):
            case.rng.choice([objects.creates, objects.updates, _exchange, sequence, sequence])(case, served)
        if case.session.exchanges[-1].diverged:
            return
        for other in versions:
            case.send("GET", other.path)
        case.send("PATCH", f"{served.path}/$name", {"metadata": {"finalizers": None}}, headers={"Content-Type": MERGE})
        case.send("DELETE", served.path)


def _accepted(case: Case, resource: Resource) -> Json:
    """Returns a generated CRD that is valid."""
    for _ in range(5):
        if case.send("POST", resource.path, crd := definition(case.rng), DRY_RUN).ok:
            return crd
    raise Ended


def install(case: Case, resource: Resource, crd: Json) -> None:
    """Creates a CRD, and waits until it is established."""
    objects.store(case, resource, crd)
    # The Go server delays each create by two seconds while the CRD was established less than five seconds ago.
    conditions = [
        {"type": name, "status": "True", "reason": reason, "message": message, "lastTransitionTime": PAST}
        for name, reason, message in (
            ("NamesAccepted", "NoConflicts", "no conflicts found"),
            ("Established", "InitialNamesAccepted", "the initial names have been accepted"),
        )
    ]
    path, patch = f"{objects.object_path(resource, crd)}/status", {"status": {"conditions": conditions}}
    case.send("PATCH", path, patch, headers={"Content-Type": MERGE}, is_setup=True, pause=0.03)


def _tighten(case: Case, resource: Resource, crd: Json, served: Resource) -> None:
    """Stores objects under a looser schema, replaces it with the CRD's own, and then reads and changes them."""
    rng, versions = case.rng, crd["spec"]["versions"]
    strict = versions[0]["schema"]["openAPIV3Schema"]
    loose = schemas.loosened(rng, strict)
    first = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": loose}}
    install(case, resource, put(crd, ("spec", "versions"), [first]))
    case.send("GET", served.path, until="ThingList", is_setup=True)
    names = [f"$name-{number}" for number in range(4)]
    for name in names:
        case.send("POST", served.path, _object(rng, served, loose, name))
    # The column shows when each server uses the new schema.
    columns = [{"name": "Tightened", "type": "string", "jsonPath": ".kind"}, *versions[0]["additionalPrinterColumns"]]
    patch = {"spec": {"versions": put(versions, (0, "additionalPrinterColumns"), columns)}}
    case.send("PATCH", objects.object_path(resource, crd), patch, headers={"Content-Type": MERGE}, is_setup=True)
    case.send("GET", served.path, headers={"Accept": TABLE}, until="Tightened", is_setup=True)
    suffixes = ["", "", *(f"/{it.plural}" for it in served.subresources if it.plural == "status")]
    for name in names:
        path = f"{served.path}/{name}"
        if not (answer := case.send("GET", path)).ok:
            continue
        stored = editable(answer.body)
        case.write(served, "PATCH", path, {"metadata": {"labels": {"a": "b"}}}, DRY_RUN, MERGE)
        variations = case.variations(stored, served.shape, "spec")
        for _ in range(4):
            case.write(served, "PUT", path + rng.choice(suffixes), variations.next(), DRY_RUN)
            part = rng.choice(["spec", "status"])
            members = schemas.value(rng, strict["properties"][part]) or {}
            change = {part: dict(rng.sample(sorted(members.items()), min(len(members), 1)))}
            case.write(served, "PATCH", path + rng.choice(suffixes), change, DRY_RUN, MERGE)
        query = DRY_RUN | {"fieldManager": "alice", "force": "true"}
        case.write(served, "PATCH", path, _object(rng, served, strict, name), query, APPLY)
    case.send("DELETE", served.path)


def _exchange(case: Case, resource: Resource) -> None:
    """Applies the samples to one object as several managers, and reads it as a table."""
    suffixes = ["", "", *(f"/{it.plural}" for it in resource.subresources if it.plural == "status")]
    path = f"{resource.path}/$name"
    for suffix in ["", *case.rng.choices(suffixes, k=5)]:
        query = {"fieldManager": case.rng.choice(MANAGERS), "force": case.rng.choice(["true", "true", "false"])}
        case.write(resource, "PATCH", path + suffix, case.rng.choice(resource.samples), query, APPLY)
        case.send("GET", path, headers={"Accept": TABLE})


def _object(rng: random.Random, resource: Resource, schema: Json, name: str) -> Json:
    identity = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": name}}
    return dict(identity | schemas.value(rng, schema))


def _served(rng: random.Random, crd: Json, version: Json) -> Resource:
    api_version, is_namespaced = f"{GROUP}/{version['name']}", crd["spec"]["scope"] == "Namespaced"
    shape = shapes.declare("Thing", {name: {} for name in ("spec", "status")} | {"metadata": {"ref": METADATA}})
    resource = Resource(api_version, "Thing", "things", is_namespaced, VERBS, shape)
    resource.samples = [_object(rng, resource, version["schema"]["openAPIV3Schema"], "$name") for _ in range(12)]
    verbs = ["get", "update", "patch"]
    if "status" in version.get("subresources", ()):
        resource.subresources.append(Resource(api_version, "Thing", "status", is_namespaced, verbs, shape))
    if "scale" in version.get("subresources", ()):
        scale = Resource("autoscaling/v1", "Scale", "scale", is_namespaced, verbs, {"ref": "autoscaling.v1.Scale"})
        resource.subresources.append(scale)
    return resource
