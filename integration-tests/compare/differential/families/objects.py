"""Families that test the rules for one kind, mostly with dry runs."""

from collections.abc import Iterator
from typing import Any

from testbed.client import Json

from .. import shapes
from ..case import DRY_RUN, Case, Ended, editable
from ..edits import NOTHING, at, put
from ..material import Resource
from ..shapes import Shape, Site
from ..steps import MERGE

VARIATIONS = 25
FIELDS_PER_CASE = 12
# The server's own controllers write these texts into a new object's status.
SETTLED = {"customresourcedefinitions": "InitialNamesAccepted", "apiservices": '"Available"'}


def object_path(resource: Resource, value: Json) -> str:
    """Returns the path of an object."""
    return f"{resource.path}/{value['metadata']['name']}"


def store(case: Case, resource: Resource, sample: Json) -> Json:
    """Creates an object, writes its status if it has one, and returns the result."""
    answer = case.send("POST", resource.path, sample)
    if not answer.ok:
        raise Ended
    path = object_path(resource, sample)
    if resource.plural in SETTLED:
        answer = case.send("GET", path, until=SETTLED[resource.plural], is_setup=True)
    elif "status" in sample and any(it.plural == "status" for it in resource.subresources) and case.rng.random() < 0.7:
        updated = case.send("PATCH", f"{path}/status", {"status": sample["status"]}, headers={"Content-Type": MERGE})
        answer = updated if updated.ok else answer
    return editable(answer.body)


def samples(case: Case, resource: Resource) -> None:
    """Sends each sample as it is, and says so if the Go server refuses it."""
    if not resource.samples:
        print(f"No sample for {resource}")
    for number, sample in enumerate(resource.samples, 1):
        answer = case.send("POST", resource.path, sample, DRY_RUN if "list" in resource.verbs else {})
        case.reach.sent.collect(sample, resource.shape)
        if answer.ok:
            resource.reached.collect(answer.body, resource.shape)
            case.reach.returned |= resource.reached
        elif resource.kind != "Binding":
            print(f"The Go server refuses sample {number} of {resource}: {str(at(answer.body, ('message',)))[:400]}")


def creates(case: Case, resource: Resource) -> None:
    """Creates variations of one object, as dry runs."""
    variations = case.variations(put(case.start(resource), ("status",), NOTHING), resource.shape)
    _create_all(case, resource, [variations.next() for _ in range(VARIATIONS)], DRY_RUN)


def updates(case: Case, resource: Resource) -> None:
    """Stores an object, and updates it and its subresources to variations, as dry runs."""
    sample = case.start(resource, only_samples=resource.is_influential)
    stored, path = store(case, resource, sample), object_path(resource, sample)
    targets = [("", case.variations(stored, resource.shape, case.rng.choice(["spec", "spec", ""])))] * 2
    for name in _updatable(resource):
        below = "status" if name in ("status", "approval") else "spec"
        base = stored | {"status": sample["status"]} if below == "status" and "status" in sample else stored
        targets += [(f"/{name}", case.variations(base, resource.shape, below))] * (2 if name == "status" else 1)
    writes = [(path + suffix, variations.next()) for suffix, variations in case.rng.choices(targets, k=VARIATIONS)]
    case.write_all(resource, "PUT", writes, DRY_RUN)


def field_groups(resource: Resource) -> Iterator[list[tuple[str, ...]]]:
    """Divides a resource's fields into cases."""
    paths = list(shapes.field_paths(resource.shape))
    return (paths[start : start + FIELDS_PER_CASE] for start in range(0, len(paths), FIELDS_PER_CASE))


def fields(case: Case, resource: Resource, paths: list[tuple[str, ...]]) -> None:
    """Sets each field alone: in a create, and in an update of the resource and of each subresource."""
    # A sample that already has the fields' parents is the likeliest to stay valid.
    candidates = case.rng.sample(resource.samples, len(resource.samples))
    sample = max(candidates, key=lambda it: sum(_depth(it, path) for path in paths))
    changed = [_with_field(case, sample, resource.shape, names) for names in paths]
    for body in changed:
        case.reach.sent.collect(body, resource.shape)
    _create_all(case, resource, changed, DRY_RUN if "list" in resource.verbs else {})
    if "update" in resource.verbs:
        stored, path = store(case, resource, sample), object_path(resource, sample)
        changed = [_with_field(case, stored, resource.shape, names) for names in paths]
        for target in [path, *(f"{path}/{name}" for name in _updatable(resource))]:
            case.write_all(resource, "PUT", [(target, body) for body in changed], DRY_RUN)


def _create_all(case: Case, resource: Resource, bodies: list[Json], query: Json) -> None:
    answers = case.write_all(resource, "POST", [(resource.path, body) for body in bodies], query)
    for body, answer in zip(bodies, answers, strict=True):
        case.keep(resource, body, answer)


def _updatable(resource: Resource) -> list[str]:
    return [it.plural for it in resource.subresources if it.kind == resource.kind]


def _depth(value: Any, names: tuple[str, ...]) -> int:
    """Returns how many of the names lead to a value."""
    if isinstance(value, list):
        return max((_depth(item, names) for item in value), default=0)
    return 1 + _depth(value[names[0]], names[1:]) if names and isinstance(value, dict) and names[0] in value else 0


def _with_field(case: Case, value: Any, shape: Shape, names: tuple[str, ...], site: Site | None = None) -> Any:
    """Returns a value in which the named field has a new, likely value. Missing parents are made."""
    site = (site or Site((), shape, "", ""))._replace(shape=shape)
    if not names:
        candidates = (case.values.likely(case.rng, site) for _ in range(6))
        return next((new for new in candidates if new != value and new not in (0, "", [], {})), None)
    if "list" in shape or "map" in shape:
        items = value if isinstance(value, list | dict) else []
        keys = list(items if isinstance(items, dict) else range(len(items)))
        key = max(keys, key=lambda it: _depth(items[it], names), default=None)
        if key is None:
            key = 0 if "list" in shape else case.values.key(case.rng, site)
        return put(items, (key,), _with_field(case, at(items, (key,)), shapes.element(shape), names, site))
    if not isinstance(value, dict):
        value = max((case.values.likely(case.rng, site, 3) for _ in range(6)), key=lambda it: _depth(it, names))
        value = value if isinstance(value, dict) else {}
    member = Site((), shapes.fields(shape)[names[0]], shape["ref"], names[0])
    return value | {names[0]: _with_field(case, value.get(names[0]), member.shape, names[1:], member)}
