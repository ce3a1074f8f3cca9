"""The conditions that a line of the tables names with `If:`. Each decides whether an input justifies a difference."""

import json
import re
from collections.abc import Callable
from typing import Any

from testbed.difference import Difference, walk

from . import apply_premises, combination_premises, crd_premises
from .edits import NOTHING, at
from .inputs import Input, nodes

Premise = Callable[[Input, Difference], bool]
_LABEL = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
_DOMAIN = rf"(?=[^/]{{1,63}}/){_LABEL}(\.{_LABEL})*/"
_IDENTIFIER = r"[A-Za-z_][A-Za-z0-9_]{0,31}"


def _has_reserved_name(given: Input, _: Difference) -> bool:
    return any(str(at(it, ("metadata", "name"))).endswith(".static.k8s.io") for it in [*given.requested, given.before])


def _adds_other_resources(given: Input, _: Difference) -> bool:
    """A container that had no limits, or no requests, gains one that is neither CPU nor memory."""
    lists = ("containers", "initContainers")
    return any(
        isinstance(amounts := at(new, ("resources", part)), dict) and amounts.keys() - {"cpu", "memory"}
        for old in Input(given.before).items(*lists)
        for new in Input(None, given.requested).items(*lists)
        for part in ("limits", "requests")
        if new.get("name", old["name"]) == old["name"] and at(old, ("resources", part)) in (NOTHING, {})
    )


def _restarts_init_container(given: Input, _: Difference) -> bool:
    plain = (it for it in given.items("initContainers") if it.get("restartPolicy") != "Always")
    return any("RestartContainer" in Input(it.get("resizePolicy")).values("restartPolicy") for it in plain)


def _lacks_restart_policy(given: Input, _: Difference) -> bool:
    return any(it.get("restartPolicyRules") and not it.get("restartPolicy") for it in given.items("initContainers"))


def _repeats_request_name(given: Input, _: Difference) -> bool:
    lists = ([str(it.get("requestName") or "") for it in nodes(items)] for items in given.values("requestMappings"))
    return any(len(set(names)) < len(names) for names in lists)


def _has_named_quotas(given: Input, difference: Difference) -> bool:
    names = re.findall(r"(\S+) \(", difference.ours)
    return any(isinstance(hard, dict) and hard.keys() >= set(names) for hard in given.values("hard"))


def _has_invalid_key(given: Input, difference: Difference) -> bool:
    name = difference.ours.partition(": ")[0].rpartition(".")[2]
    keys = [key for it in given.values(name) if isinstance(it, dict) for key in it]
    return _breaks(_LABEL if name == "counters" else f"({_DOMAIN})?{_IDENTIFIER}", keys)


def _has_named_count(given: Input, difference: Difference) -> bool:
    found = re.search(r"(\w+): Too many: (\d+): must have at most (\d+)", difference.ours)
    if not found or int(found[2]) <= int(found[3]):
        return False
    return any(isinstance(it, list | dict) and len(it) > int(found[3]) for it in given.values(found[1]))


def _has_many_attributes(given: Input, difference: Difference) -> bool:
    limit = int(re.findall(r"must not exceed (\d+)", difference.ours)[0])
    return any(isinstance(it, dict) and len(it) > limit for it in given.values("attributes"))


def _has_named_format(given: Input, difference: Difference) -> bool:
    others = [it for it in nodes(given.requested) if it.get("format") and it.get("type") != "string"]
    known = {"integer": ("int32", "int64"), "number": ("float", "double")}
    odd = [str(it["format"]) for it in others if it["format"] not in known.get(str(it.get("type")), ())]
    return any(re.split(r"[^ -~]|[\"\\]", it)[0][:50] in difference.ours for it in odd)


def _repeats_raw_extension(given: Input, _: Difference) -> bool:
    """The request has the value of a stored raw extension, or leaves it to a patch."""
    old, new = (Input(it).values("data", "parameters") for it in (given.before, given.requested))
    return bool(old) and (not new or any(it in old for it in new))


def _adds_fraction(given: Input, _: Difference) -> bool:
    old, *new = (str(at(it, ("status", "startTime"))) for it in [given.before, *given.requested])
    return any(it != old and re.sub(r"\.\d+Z$", "Z", it) == old for it in new)


def _drops_all_owned_metadata(given: Input, difference: Difference) -> bool:
    """Our managedFields are the stored ones, and the request has none of the metadata that is all they own."""
    stored = Input(given.before).items("managedFields")
    return not any(walk(".managedFields", json.loads(difference.ours), stored)) and all(
        part == "f:metadata" and at(given.requested[0], ("metadata", name[2:])) in (NOTHING, None, {}, [])
        for entry in stored
        for part, names in entry["fieldsV1"].items()
        for name in names or ["."]
    )


def _repeats_metric(given: Input, _: Difference) -> bool:
    """The Go server's answer, which is the last of the requested objects, lists its metrics twice."""
    text = at(given.requested[-1], ("metadata", "annotations", "autoscaling.alpha.kubernetes.io/metrics"))
    return re.search(r"^\[(\{.*\}),.*\1\]$", str(text)) is not None


def _breaks(pattern: str, texts: list[Any]) -> bool:
    return not all(re.fullmatch(pattern, str(it)) for it in texts)


PREMISES: dict[str, Premise] = {
    "the name is reserved": _has_reserved_name,
    "a container gains its first other resource": _adds_other_resources,
    "a plain init container restarts on a resize": _restarts_init_container,
    "an init container has rules but no policy": _lacks_restart_policy,
    "a request name is repeated": _repeats_request_name,
    "the quota has these resources": _has_named_quotas,
    "the map has an invalid key": _has_invalid_key,
    "the field has that many items": _has_named_count,
    "a device has that many attributes": _has_many_attributes,
    "another type has this format": _has_named_format,
    "it has external IPs": lambda given, _: any(given.values("externalIPs")),
    "it prefers close endpoints": lambda given, _: "PreferClose" in given.values("trafficDistribution"),
    "the driver has capitals": lambda given, _: any(str(it) != str(it).lower() for it in given.values("driver")),
    "it has counters and devices": lambda given, _: all(given.values(it) for it in ("sharedCounters", "devices")),
    "a counter set is no label": lambda given, _: _breaks(_LABEL, given.values("counterSet")),
    "an attribute is not fully qualified": lambda given, _: _breaks(
        _DOMAIN + _IDENTIFIER, given.values("matchAttribute", "distinctAttribute")
    ),
    "a number does not fit its type": crd_premises.has_unfit_number,
    "the bound does not fit int32": crd_premises.has_named_bound,
    "the field's schema meets the fault": crd_premises.meets_upstream_fault,
    "the change affects such objects": crd_premises.affects_objects,
    "the object has a value of another type": crd_premises.is_untypable,
    "a raw extension is sent again": _repeats_raw_extension,
    "ours is the stored value, converted directly": crd_premises.is_converted_directly,
    "the owner has another version": crd_premises.has_other_manager,
    "a manager's version has another schema": crd_premises.has_narrower_manager,
    "the managers are the stored ones, of another schema": crd_premises.keeps_managers,
    "ours is the stored value, which the request's version hides": crd_premises.is_hidden_in_unchanged_spec,
    "a validating webhook gets the stored value of a hidden field": crd_premises.is_hidden_from_webhook,
    "a policy tells the stored values of hidden fields": crd_premises.is_hidden_from_policy,
    "the apply names a field that a webhook converts": combination_premises.applies_converted_field,
    "that webhook denies the apply": apply_premises.is_denied_later,
    "pruning leaves a webhook no metadata": apply_premises.prunes_all_metadata,
    "the apply has that embedded metadata": apply_premises.applies_unknown_metadata,
    "that manager owns the converted field": apply_premises.conflicts_over_converted_field,
    "the Go server ignores a change of the spec": apply_premises.is_ignored_by_go,
    "the apply has that status": apply_premises.shows_ignored_status,
    "the storage version lacks the applied status": apply_premises.applies_unstored_status,
    "the apply adds a zero that had these owners": apply_premises.adds_owned_zero,
    "the apply empties metadata that had these owners": apply_premises.empties_owned_metadata,
    "a manager used that version": crd_premises.has_named_manager,
    "the start time only gains a fraction": _adds_fraction,
    "the managers own only metadata that the request lacks": _drops_all_owned_metadata,
    "the status is ignored, and its owner has another version": apply_premises.conflicts_over_ignored_status,
    "the Go server repeats a metric": _repeats_metric,
    "the first patch has no effect": combination_premises.follows_idle_patch,
    "the Go server only converted the stored object": combination_premises.is_round_trip,
    "the trip through v1 changes the stored spec": combination_premises.is_spec_changed_by_round_trip,
    "the Go server leaves the managers as they are, and one has another schema": crd_premises.is_untracked_by_go,
    "the applier gives up a stashed field": combination_premises.prunes_stashed_field,
    "the spec is over 256 KiB": lambda given, _: any(len(json.dumps(it)) > 256 * 1024 for it in given.values("spec")),
}
