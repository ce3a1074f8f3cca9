"""The premises about an apply to a custom resource whose managers are in several versions."""

import re

from testbed.client import Json
from testbed.difference import ABSENT, Difference, as_text

from .combination_premises import applies_converted_field, prunes_stashed_field
from .crd_premises import has_narrower_manager
from .edits import NOTHING, at
from .inputs import Input

ZEROS = ('""', "0", "false", "[]", "{}")


def is_denied_later(given: Input, difference: Difference) -> bool:
    """A manager's version has another schema, and the webhook that we name was to deny the request."""
    name = re.findall(r'admission webhook "(\w+)\.', difference.ours)[0]
    return "deny" in given.replies.get(name, {}) and has_narrower_manager(given, difference)


def prunes_all_metadata(given: Input, difference: Difference) -> bool:
    """The applier's last entry owns metadata, which pruning takes whole, and the conversion webhook adds none."""
    url = at(given.definition, ("spec", "conversion", "webhook", "clientConfig", "url"))
    is_untyped = bool(re.search(r"/convert/\w+$", str(url)))
    return is_untyped and _owns(_last_apply(given), "metadata") and has_narrower_manager(given, difference)


def applies_unknown_metadata(given: Input, difference: Difference) -> bool:
    """The apply has the metadata that we name, where the version of a manager has an embedded resource."""
    name, key = re.findall(r"\.spec\.(\w+)\.metadata\.(\w+): ", difference.ours)[0]
    used = {it["apiVersion"].rpartition("/")[2] for it in _others(given)}
    return at(given.requested[0], ("spec", name, "metadata", key)) is not NOTHING and any(
        at(_spec_schema(it, name), ("x-kubernetes-embedded-resource",)) is True
        for it in given.definition["spec"]["versions"]
        if it["name"] in used
    )


def conflicts_over_converted_field(given: Input, difference: Difference) -> bool:
    """The apply adds a field that a webhook converts, and the manager that we name owns it."""
    name, manager, api_version = re.findall(r'\.spec\.(\w+): conflict with "(.*)" using (\S+)', difference.ours)[0]
    entries = (it for it in _entries(given) if (it["manager"], it["apiVersion"]) == (manager, api_version))
    is_new = at(given.before, ("spec", name)) is NOTHING
    return is_new and any(_owns(it, "spec", name) for it in entries) and applies_converted_field(given, difference)


def is_ignored_by_go(given: Input, _: Difference) -> bool:
    """The Go server's answer lacks a storable field that the apply adds, or has a stashed one that it gives up."""
    sent, returned = (at(given.requested[index], ("spec",)) for index in (0, -1))
    if not (isinstance(sent, dict) and isinstance(returned, dict)):
        return False
    storage = next(it for it in given.definition["spec"]["versions"] if it["storage"])
    new = (it for it in sent.keys() - returned.keys() if at(given.before, ("spec", it)) is NOTHING)
    lost = (Difference(f"body.spec.{it}", "", ABSENT) for it in new if _spec_schema(storage, it) is not NOTHING)
    left = (Difference(f"body.spec.{it}", ABSENT, "") for it in returned)
    return any(applies_converted_field(given, it) for it in lost) or any(prunes_stashed_field(given, it) for it in left)


def shows_ignored_status(given: Input, difference: Difference) -> bool:
    """Our text is in the status of the apply, whose manager has owned some status through another version."""
    sent = at(given.requested[0], tuple(difference.place.split(".")[2:]))
    last = _last_apply(given)
    return difference.ours == as_text(sent) and last in _others(given) and _owns(last, "status")


def conflicts_over_ignored_status(given: Input, difference: Difference) -> bool:
    """The apply's version has a status subresource, and the manager that the Go server names has another version."""
    versions = {it["name"]: it for it in given.definition["spec"]["versions"]}
    is_ignored = at(versions[given.version], ("subresources", "status")) is not NOTHING
    api_version = re.findall(r" using (\S+)", difference.go)[0]
    return is_ignored and any(it["apiVersion"] == api_version and _owns(it, "status") for it in _others(given))


def applies_unstored_status(given: Input, _: Difference) -> bool:
    """A webhook converts between the managers, and the storage version lacks each field of the applied status."""
    sent = at(given.requested[0], ("status",))
    if at(given.definition, ("spec", "conversion", "strategy")) != "Webhook" or not (isinstance(sent, dict) and sent):
        return False
    storage = next(it for it in given.definition["spec"]["versions"] if it["storage"])
    declared = ("schema", "openAPIV3Schema", "properties", "status", "properties")
    is_unstored = all(at(storage, (*declared, it)) is NOTHING for it in sent)
    return is_unstored and bool(_others(given)) and _owns(_last_apply(given, "status"), "status")


def adds_owned_zero(given: Input, difference: Difference) -> bool:
    """The apply adds a zero, and each owner that only we name has owned that field in the request's version."""
    path = tuple(difference.place.partition(":.")[2].split("."))
    is_new_zero = as_text(at(given.requested[0], path)) in ZEROS and at(given.before, path) is NOTHING
    return is_new_zero and _were_owners(given, difference, path)


def empties_owned_metadata(given: Input, difference: Difference) -> bool:
    """The apply empties a map or list, which each owner that only we name has owned in the request's version."""
    path = tuple(difference.place.partition(":.")[2].split("."))
    is_withdrawn = _owns(_last_apply(given), *path) and at(given.requested[0], path) is NOTHING
    is_emptied = is_withdrawn and at(given.requested[-1], path) is NOTHING
    return is_emptied and bool(_others(given)) and _were_owners(given, difference, path)


def _entries(given: Input) -> list[Json]:
    entries = at(given.before, ("metadata", "managedFields"))
    return entries if isinstance(entries, list) else []


def _others(given: Input) -> list[Json]:
    """Returns the stored entries of other versions than the request's."""
    return [it for it in _entries(given) if not it["apiVersion"].endswith(f"/{given.version}")]


def _last_apply(given: Input, subresource: str = "") -> Json:
    applies = (it for it in _entries(given) if it["operation"] == "Apply" and it["manager"] == given.manager)
    return next((it for it in applies if it.get("subresource", "") == subresource), {})


def _owns(entry: Json, *path: str) -> bool:
    """Returns whether an entry has a field, or anything below it."""
    return at(entry, ("fieldsV1", *(f"f:{it}" for it in path))) is not NOTHING


def _were_owners(given: Input, difference: Difference, path: tuple[str, ...]) -> bool:
    here = (it for it in _entries(given) if it not in _others(given) and it != _last_apply(given))
    owners = {f"{it['operation']} {it['manager']} {it['apiVersion']}" for it in here if _owns(it, *path)}
    return set(difference.ours.split(", ")) <= owners


def _spec_schema(version: Json, name: str) -> object:
    return at(version, ("schema", "openAPIV3Schema", "properties", "spec", "properties", name))
