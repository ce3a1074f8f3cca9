"""The family in which versions, conversion, webhooks, policies, verbs and a change of the schema meet."""

import contextlib
import random

from testbed.client import Json

from ...case import Case, Ended
from ...material import Resource
from ...steps import MERGE
from .. import custom
from . import built_in, definition
from .admission import Admission
from .history import History
from .informers import Informers
from .version import Version

# The Go server needs seconds to load policies and schemas, so one configuration serves many objects.
OBJECTS = 16
BUILT_IN_SHARE = 0.3


def choose(rng: random.Random, resources: list[Resource]) -> Resource:
    """Returns the resource of a case. That of CRDs stands for a generated custom resource."""
    others = [it for it in resources if it.plural in built_in.KINDS]
    crds = [it for it in resources if it not in others]
    return rng.choice(others if not crds or (others and rng.random() < BUILT_IN_SHARE) else crds)


def covers(resource: Resource) -> bool:
    """Returns whether the family has cases for a resource."""
    return resource.plural in (*built_in.KINDS, "customresourcedefinitions")


def combination(case: Case, resource: Resource) -> None:
    """Configures admission for a kind, and takes objects through all of its versions."""
    if resource.plural in built_in.KINDS:
        versions = built_in.versions(resource.plural)
        for history in _begin(case, Admission(case, versions), versions):
            history.finish(versions)
    else:
        _custom(case, resource)


def _custom(case: Case, resource: Resource) -> None:
    crd = definition.draw(case.rng)
    custom.install(case, resource, crd)
    versions = definition.versions(crd)
    admission = Admission(case, versions)
    _await_schema(case, admission, crd)
    histories = _begin(case, admission, versions)
    with contextlib.closing(Informers(case, crd)) as informers:
        crd = definition.changed(case.rng, crd)
        path, patch = f"{resource.path}/{crd['metadata']['name']}", {"spec": crd["spec"]}
        if not case.send("PATCH", path, patch, headers={"Content-Type": MERGE}).ok:
            raise Ended
        _await_schema(case, admission, crd)
        informers.follow(crd)
        informers.apply_again()
        versions = definition.versions(crd)
        for history in histories:
            history.finish(versions)
        informers.follow_further_changes(path)


def _begin(case: Case, admission: Admission, versions: list[Version]) -> list[History]:
    histories = [History(case, admission, f"$name-{number}") for number in range(OBJECTS)]
    for history in histories:
        history.begin(versions)
    return histories


def _await_schema(case: Case, admission: Admission, crd: Json) -> None:
    """Waits until both servers, and their mutating policies, know the field that only this form of the CRD has."""
    marker = definition.marker(crd)
    for version in definition.versions(crd):
        probe: Json = version.base("probe") | {marker: "known"}
        probe["metadata"]["labels"] = admission.probe_labels("schema")
        case.wait_for(f'"{marker}":"known"', version.path, probe)
