"""Chooses the cases of a run."""

import dataclasses
import re
from collections.abc import Iterator

from compare.differential import shapes
from compare.differential.edits import put
from compare.differential.material import Resource
from testbed.client import until
from testbed.protobuf import METADATA

from . import custom, fields, written
from .fields import MATERIAL, Field
from .generated import Growth
from .meter import VERBS, Case, Meter

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
# Cases of the long run that have found faults, and that the short run therefore has too.
REGRESSIONS = (
    "v1/pods spec.volumes.projected.sources.secret.items: equal items, long strings",
    "cost.test/v1/widgets spec.union.key: invalid items, long key for key",
    "cost.test/v1/widgets spec.short.key: invalid items, long key for key",
)


def prepare(meter: Meter) -> list[Resource]:
    """Returns the resources that can be created, each with a namespace. Those that own shared types come first."""
    server = meter.server
    shapes.restrict(server.get("/openapi/v2")["definitions"])
    for fixture in *MATERIAL.fixtures, {"path": DEFINITIONS, "body": custom.DEFINITION}:
        reply = server.call("POST", fixture["path"], fixture["body"])
        assert reply.status == 201, reply.content
    assert until(lambda: any(it["name"] == "cost.test" for it in server.get("/apis")["groups"]), 120)
    resources = MATERIAL.discover(server, server)
    for resource in resources:
        server.call("POST", "/api/v1/namespaces", {"metadata": {"name": resource.plural}})
        if resource.kind == "Widget":
            resource.samples = custom.SAMPLES
            resource.shape = shapes.declare("Widget", {"metadata": {"ref": METADATA}, "spec": {}, "status": {}})
        if resource.kind == "Pod":
            # The plugin that would set this is off, since no controller makes the account.
            resource.samples = [put(it, ("spec", "serviceAccountName"), "default") for it in resource.samples]
        assert resource.samples, f"{resource} needs a sample in differential/samples"
        for sample in resource.samples:
            # A binding's pod does not exist.
            assert resource.kind == "Binding" or meter.accepts(resource, sample, sample), f"refused: {sample}"
    return sorted(
        resources, key=lambda it: (it.kind not in ("ConfigMap", "Pod"), not re.search(r"v\d$", it.api_version))
    )


def short(meter: Meter, resources: list[Resource], only: str) -> Iterator[Case]:
    """Yields a valid case for each list and map of the samples. The first of each kind is sent with every verb."""
    seen: set[tuple[str, ...]] = set()
    kinds = set()
    for resource in resources:
        if (resource.group, resource.kind) not in kinds:
            kinds.add((resource.group, resource.kind))
            found = [it for it in fields.of_resource(resource) if _is_collection(it)]
            new = [it for it in found if not it.added and _is_new(it, seen)] or found[:1]
            for field in new:
                if re.search(only, str(field)):
                    yield Growth(meter, field).valid(VERBS if field is new[0] else ["create"])
                    yield from _regressions(Growth(meter, field))
    yield from _written(resources, only)


def long(meter: Meter, resources: list[Resource], only: str) -> Iterator[Case]:
    """Yields every case of every list, map and string."""
    yield from _written(resources, only)
    seen: set[tuple[str, ...]] = set()
    for resource in resources:
        growths = [Growth(meter, field) for field in fields.of_resource(resource)]
        collections = [it for it in growths if _is_collection(it.field)]
        for growth in growths:
            if not _is_new(growth.field, seen) or not re.search(only, str(growth.field)):
                continue
            if growth.field.sort == "string" and "enum" not in growth.field.site.shape:
                yield from growth.repetitions()
            elif growth in collections:
                yield growth.valid(VERBS)
                yield from growth.others()
                for other in collections:
                    yield from growth.together(other)


def _regressions(growth: Growth) -> Iterator[Case]:
    for name in REGRESSIONS:
        if name.startswith(f"{growth.field}:"):
            [case] = (it for it in growth.others() if it.name == name)
            yield dataclasses.replace(case, verbs=["create"])


def _written(resources: list[Resource], only: str) -> list[Case]:
    return [it for it in written.cases({it.kind: it for it in resources}) if re.search(only, it.name)]


def _is_collection(field: Field) -> bool:
    return isinstance(field.value, (list, dict)) and bool(field.value) and field.sort != "struct"


def _is_new(field: Field, seen: set[tuple[str, ...]]) -> bool:
    """A type's field is grown once in each API group, and those of pod templates and metadata once in all."""
    path, _, owner, name = field.site
    is_shared = "template" in path[:-1] or ("metadata" in path and field.resource.kind != "Widget")
    group = "core" if is_shared else field.resource.group
    key = group, re.sub(r"\.v\d\w*\.", ".", owner), name, field.sort
    is_new = key not in seen
    seen.add(key)
    return is_new
