"""The family that starts from requests at the edge of a rule, which variations of valid objects seldom reach."""

import functools
from collections import defaultdict
from pathlib import Path
from typing import Any

import yaml

from testbed.client import Json

from .. import shapes
from ..case import DRY_RUN, TABLE, Case
from ..material import Resource
from ..steps import STRATEGIC
from .objects import SETTLED

DIRECTORY = Path(__file__).parent.parent / "edges"
VARIATIONS = 24


def of(resource: Resource) -> list[list[Json]]:
    """Returns a resource's edges. Each is an object, followed by changes to it."""
    version = resource.api_version.rpartition("/")[2]
    return _load()[f"{resource.group}/{version}/{resource.kind}"] or _load()[f"{resource.group}/{resource.kind}"]


def varied(case: Case, resource: Resource) -> None:
    """Sends one edge, with variations of each of its requests."""
    edge = case.rng.choice(of(resource))
    play(case, resource, edge, max(2, VARIATIONS // len(edge)))


def play(case: Case, resource: Resource, edge: list[Json], variations: int = 0) -> None:
    """Sends an edge's object and its changes."""
    first, *changes = edge
    value = _whole(resource, first, "$name")
    name = value["metadata"]["name"]
    is_dry = "list" in resource.verbs and not changes
    if not changes:
        _vary(case, resource, ("POST", resource.path, ""), value, variations)
    if not _send(case, resource, ("POST", resource.path, ""), value, DRY_RUN if is_dry else {}):
        return
    if changes and resource.plural in SETTLED:
        case.send("GET", f"{resource.path}/{name}", until=SETTLED[resource.plural], is_setup=True)
    for change in changes:
        target = next((it for it in resource.subresources if it.plural == change.get("$on")), resource)
        path = f"{resource.path}/{name}" + f"/{target.plural}" * (target is not resource)
        body = {key: member for key, member in change.items() if key not in ("$on", "$keep")}
        if "patch" in target.verbs:
            method, media_type, body = "PATCH", STRATEGIC, shapes.pruned(body, target.shape)
        else:
            method, media_type, body = "POST", "", _whole(target, body, name)
        _vary(case, target, (method, path, media_type), body, variations)
        _send(case, target, (method, path, media_type), body, {} if change.get("$keep") else DRY_RUN)
        if change.get("$keep"):
            case.send("GET", f"{resource.path}/{name}", headers={"Accept": TABLE})


def _send(case: Case, resource: Resource, request: tuple[str, str, str], body: Json, query: Json) -> bool:
    """Sends a request without random options, which could hide its rule. Returns whether it succeeded."""
    method, path, media_type = request
    answer = case.send(method, path, body, query, headers={"Content-Type": media_type} if media_type else {})
    case.reach.sent.collect(body, resource.shape)
    if answer.ok:
        case.reach.returned.collect(answer.body, resource.shape)
    return answer.ok


def _vary(case: Case, resource: Resource, request: tuple[str, str, str], body: Json, count: int) -> None:
    method, path, media_type = request
    if count:
        variations = case.variations(body, resource.shape, "status" if "status" in body else "spec")
        case.write_all(resource, method, [(path, variations.next()) for _ in range(count)], DRY_RUN, media_type)


def _whole(resource: Resource, written: Json, name: str) -> Json:
    identity = {"apiVersion": resource.api_version, "kind": resource.kind}
    return dict(
        shapes.pruned(identity | written | {"metadata": {"name": name} | written.get("metadata", {})}, resource.shape)
    )


@functools.cache
def _load() -> dict[str, list[list[Json]]]:
    found: dict[str, list[list[Json]]] = defaultdict(list)
    for file in sorted(DIRECTORY.glob("*.yaml")):
        content = yaml.load(file.read_text(), yaml.CSafeLoader)
        content.pop("anchors", None)
        for kind, edges in _expanded(content).items():
            found[f"{file.stem.partition('-')[0]}/{kind}"] += [it if isinstance(it, list) else [it] for it in edges]
    return found


def _expanded(value: Any) -> Any:
    """Replaces `{$times: [N, X]}` with N times the string or list X."""
    if isinstance(value, list):
        return [_expanded(item) for item in value]
    if isinstance(value, dict) and "$times" in value:
        count, repeated = _expanded(value["$times"])
        return repeated * count
    return {key: _expanded(member) for key, member in value.items()} if isinstance(value, dict) else value
