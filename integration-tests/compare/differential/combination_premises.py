"""The premises about differences that need several API versions or webhooks."""

import copy
import json
import re
from collections import Counter
from typing import Any

from testbed.client import Json
from testbed.difference import ABSENT, Difference, walk

from .conversion import STASH, STASHED
from .edits import NOTHING, at
from .inputs import Input, nodes
from .webhook import patch_of


def follows_idle_patch(given: Input, difference: Difference) -> bool:
    """The Go server only repeats webhooks from before the first patch, which adds nothing that the type can hold.

    The time of a new managedFields entry loses its nanoseconds in that patch, which the Go server takes for a change.
    """
    names, objects = [name for name, _ in given.calls], [request.get("object") for _, request in given.calls]
    patches = [patch_of(given.replies.get(name, {}), request) for name, request in given.calls]
    first = next((index for index, patch in enumerate(patches[:-1]) if patch), None)
    if first is None or any(it["op"] != "add" for it in patches[first]):
        return False
    is_idle = all(it["value"] is None for it in patches[first]) or objects[first] == objects[first + 1]
    is_tracked = any(it["manager"] == given.manager for it in Input(objects[first]).items("managedFields"))
    repeated = Counter(names) - Counter(difference.ours.split())
    expected = [name for index, name in enumerate(names) if index <= first or name not in repeated]
    return is_idle and is_tracked and repeated.keys() <= set(names[:first]) and difference.ours.split() == expected


def is_round_trip(given: Input, difference: Difference) -> bool:
    """We have the stored autoscaler's text, and the Go server has changed its part only by a trip through v1."""
    if not given.before:
        return False
    root, part = re.findall(r"(.*?)\.(spec|status)\.", difference.place)[0]
    converted = _through_v1(given.before)[part]
    seen = [given.stored_by_go, *(request.get("object") for _, request in given.calls)]
    return any(at(it, (part,)) == converted for it in seen) and difference in walk(
        f"{root}.{part}", given.before[part], converted
    )


def is_spec_changed_by_round_trip(given: Input, _: Difference) -> bool:
    """The Go server has stored the earlier spec after a trip through v1, and that trip changes it."""
    if not given.before:
        return False
    converted = _through_v1(given.before)["spec"]
    return bool(at(given.stored_by_go, ("spec",)) == converted != given.before["spec"])


def prunes_stashed_field(given: Input, difference: Difference) -> bool:
    """Only one server has a field that the applier gives up, and that v1 holds in an annotation.

    Pruning restores the owned fields of each version in turn. If another stashed field is back before the turn of v1,
    that restores the whole annotation. The order is open if two versions follow that of the last apply.
    """
    entries = Input(given.before).items("managedFields")
    applies = (it for it in entries if it["operation"] == "Apply" and "subresource" not in it)
    last = next((it for it in applies if it["manager"] == given.manager), None)
    url = at(given.definition, ("spec", "conversion", "webhook", "clientConfig", "url"))
    if not last or "/convert/stash" not in str(url):
        return False
    others = {it["apiVersion"] for it in [*entries, given.requested[0]]} - {last["apiVersion"]}
    if len(others) < 2 or not any(it.endswith("/v1") for it in others):
        return False
    owned = (it for it in STASHED if at(last, ("fieldsV1", "f:spec", f"f:{it}")) is not NOTHING)
    return any(_is_only_about(it, difference) for it in owned if at(given.requested[0], ("spec", it)) is NOTHING)


def applies_converted_field(given: Input, difference: Difference) -> bool:
    """The difference is only about fields of the apply, which a webhook converts to the version of a manager."""
    entries = Input(given.before).items("managedFields")
    is_applier = any(it["operation"] == "Apply" and it["manager"] == given.manager for it in entries)
    is_converted = at(given.definition, ("spec", "conversion", "strategy")) == "Webhook" and any(
        not it["apiVersion"].endswith(f"/{given.version}") for it in entries
    )
    fields = at(given.requested[0], ("spec",))
    if not (is_applier and is_converted and isinstance(fields, dict)):
        return False
    field, texts = rf"spec\.({'|'.join(fields)})\b", (difference.ours, difference.go)
    if difference.place == "warning":
        return len({re.sub(rf" {field}[^;]*;", "", it) for it in texts}) == 1
    if difference.place.endswith(STASH):
        ours, go = (json.loads(it.replace(ABSENT, "{}")) | dict.fromkeys(fields) for it in texts)
        return bool(ours == go)
    if difference.place == "cause":
        return difference.go == ABSENT and bool(re.match(rf"\.?{field}", difference.ours))
    return bool(re.search(field, difference.place))


def _is_only_about(field: str, difference: Difference) -> bool:
    texts = (difference.ours, difference.go)
    if difference.place == "warning":
        return len({re.sub(rf" spec\.{field}\b[^;]*;", "", it) for it in texts}) == 1
    if difference.place.endswith(STASH):
        ours, go = (json.loads(it.replace(ABSENT, "{}")) for it in texts)
        return (field in ours) != (field in go) and bool(ours | {field: None} == go | {field: None})
    return f".spec.{field}" in difference.place and ABSENT in texts


def _through_v1(autoscaler: Json) -> Json:
    """The CPU target becomes the last metric, and a current percentage gains an average value."""

    def is_cpu_target(metric: Any) -> bool:
        return at(metric, ("resource", "name")) == "cpu" and "averageUtilization" in metric["resource"]["target"]

    converted = copy.deepcopy(autoscaler)
    converted["spec"].get("metrics", []).sort(key=is_cpu_target)
    for current in nodes(converted["status"]):
        if "averageUtilization" in current:
            current.setdefault("averageValue", "0")
    return converted
