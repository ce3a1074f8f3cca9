"""Families for generated CustomResourceDefinitions, and for their objects."""

import contextlib
import random

from chaos.client import Json
from lifecycle.protobuf import METADATA, SCHEMA

from .. import schemas, shapes
from ..answers import PAST
from ..case import DRY_RUN, Case, Ended
from ..material import Resource
from ..steps import MERGE
from . import objects
from .sequences import sequence

GROUP = "$name.example.com"
VERBS = ["create", "get", "list", "watch", "update", "patch", "delete", "deletecollection"]
SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
COLUMN_TYPES = ["string", "integer", "number", "boolean", "date"]
# The Go server takes CPU time for each CRD, so one is used for many objects.
ROUNDS = 8


def definition(rng: random.Random) -> Json:
    """Returns a CRD that is valid most of the time."""
    root: Json = {"type": "object", "properties": {}}
    for name, depth in (("spec", rng.choice([1, 2, 2])), ("status", 0)):
        root["properties"][name] = part = schemas.schema(rng, depth, "object")
        part["properties"]["replicas"] = {"type": "integer"}
    version: Json = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": root}}
    version["subresources"] = rng.choice([{}, {"status": {}}, {"status": {}, "scale": SCALE}, {"scale": SCALE}])
    if rng.random() < 0.5:
        path = rng.choice(
            [".spec.a", ".spec.b", ".spec.a[0]", ".spec.*", ".status.replicas", ".spec.a[?(@.name=='a')].a"]
        )
        version["additionalPrinterColumns"] = [{"name": "A", "type": rng.choice(COLUMN_TYPES), "jsonPath": path}]
    if rng.random() < 0.2:
        version["selectableFields"] = [{"jsonPath": ".spec.replicas"}]
    versions = [version]
    if rng.random() < 0.3:
        other = {"type": "object", "properties": {"spec": schemas.schema(rng, 1, "object")}}
        second = {"name": "v2", "served": True, "storage": False, "deprecated": rng.random() < 0.3}
        versions.append(second | {"schema": {"openAPIV3Schema": rng.choice([root, other])}})
    spec = {"group": GROUP, "names": {"plural": "things", "kind": "Thing"}, "versions": versions}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"things.{GROUP}"},
        "spec": spec | {"scope": rng.choice(["Namespaced", "Namespaced", "Cluster"])},
    }


def definitions(case: Case, resource: Resource) -> None:
    """Creates generated CRDs and variations of their schemas, as dry runs."""
    for _ in range(4):
        crd = definition(case.rng)
        case.write(resource, "POST", resource.path, crd, DRY_RUN)
        version = crd["spec"]["versions"][0]
        variations = case.variations(version["schema"]["openAPIV3Schema"], {"ref": SCHEMA})
        for _ in range(5):
            versions = [version | {"schema": {"openAPIV3Schema": variations.next()}}]
            case.write(resource, "POST", resource.path, crd | {"spec": crd["spec"] | {"versions": versions}}, DRY_RUN)


def custom(case: Case, resource: Resource) -> None:
    """Installs a generated CRD, and runs the other families on its objects."""
    crd = definition(case.rng)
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
    versions = [_served(case.rng, crd, version) for version in crd["spec"]["versions"]]
    for served in versions:
        case.send("GET", served.path, until="ThingList", is_setup=True)
        valid = [it for it in served.samples if case.send("POST", served.path, it, DRY_RUN).ok]
        served.samples = valid or served.samples
    for _ in range(ROUNDS):
        served = case.rng.choice(versions)
        with contextlib.suppress(Ended):
            case.rng.choice([objects.creates, objects.updates, sequence, sequence, sequence])(case, served)
        if case.session.exchanges[-1].diverged:
            return
        for other in versions:
            case.send("GET", other.path)
        case.send("PATCH", f"{served.path}/$name", {"metadata": {"finalizers": None}}, headers={"Content-Type": MERGE})
        case.send("DELETE", served.path)


def _served(rng: random.Random, crd: Json, version: Json) -> Resource:
    api_version, is_namespaced = f"{GROUP}/{version['name']}", crd["spec"]["scope"] == "Namespaced"
    shape = shapes.declare("Thing", {name: {} for name in ("spec", "status")} | {"metadata": {"ref": METADATA}})
    resource = Resource(api_version, "Thing", "things", is_namespaced, VERBS, shape)
    identity = {"apiVersion": api_version, "kind": "Thing", "metadata": {"name": "$name"}}
    resource.samples = [identity | schemas.value(rng, version["schema"]["openAPIV3Schema"]) for _ in range(8)]
    verbs = ["get", "update", "patch"]
    if "status" in version.get("subresources", ()):
        resource.subresources.append(Resource(api_version, "Thing", "status", is_namespaced, verbs, shape))
    if "scale" in version.get("subresources", ()):
        scale = Resource("autoscaling/v1", "Scale", "scale", is_namespaced, verbs, {"ref": "autoscaling.v1.Scale"})
        resource.subresources.append(scale)
    return resource
