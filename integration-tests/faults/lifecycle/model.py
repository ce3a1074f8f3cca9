"""What the server has to hold, given the writes that it acknowledged.

The model takes the server's word for what a create adds to a built-in object. It computes the result of every later
write itself, and the `spec` of a custom resource always.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any

from testbed.client import Json

from . import definitions
from .api import DEFINITIONS, NAMESPACES, Key, Resource, Write
from .schemas import loses_field, served
from .violation import Check, Violation, difference, require

# Every object has this label. Each write gives it a new value of the same length.
LABEL = "lifecycle"
FINALIZER = "lifecycle.test/hold"
LOST_OWNER = "kube-apiserver/lost-owner"
# The kinds whose status and finalizers the server writes by itself.
RECONCILED = {
    "APIService",
    "CustomResourceDefinition",
    "FlowSchema",
    "PodDisruptionBudget",
    "ResourceQuota",
    "ServiceCIDR",
    "ValidatingAdmissionPolicy",
}


@dataclass(frozen=True)
class Entry:
    """An object that has to exist."""

    item: Json
    # The resourceVersion, unless a step may have changed it.
    version: str | None
    # For a custom resource, the `spec` in the store. A write that overlaps a change of the schema leaves several.
    stored: tuple[Any, ...] = ()

    @property
    def held(self) -> bool:
        """Whether the object outlives a deletion, until its finalizer is removed."""
        return FINALIZER in self.item["metadata"].get("finalizers", [])


class Model:
    """The objects that exist, and the addresses at which there is none."""

    def __init__(self) -> None:
        self.entries: dict[Key, Entry] = {}
        self.gone: set[Key] = set()

    def schema(self, resource: Resource) -> Json:
        """Returns the current schema of a custom resource's `spec`."""
        version = self.entries[definitions.key_of(resource)].item["spec"]["versions"][0]
        schema: Json = definitions.fields_of(version)["spec"]
        return schema

    def expected(self, key: Key) -> list[Json]:
        """Returns what a read may return, in the form of `comparable`."""
        entry = self.entries[key]
        if not key.resource.custom:
            return [entry.item]
        return [entry.item | {"spec": served(spec, self.schema(key.resource))} for spec in entry.stored]

    def losing_fields(self, definition: str) -> int:
        """Returns how many objects of a CRD may be stored with a field that its schema has lost."""
        return sum(
            any(loses_field(spec, served(spec, self.schema(key.resource))) for spec in entry.stored)
            for key, entry in self.entries.items()
            if key.resource.custom and definitions.key_of(key.resource).name == definition
        )

    def observe(self, key: Key, item: Json, source: str) -> None:
        """Checks an object that was read. What was open about it is settled by that."""
        entry, found, expected = self.entries[key], comparable(key.resource, item), self.expected(key)
        if found not in expected:
            raise Violation(Check.READ, f"{key} in {source}: {difference(expected[0], found)}")
        version = _version(key, item)
        if entry.version not in (None, version):
            raise Violation(Check.READ, f"{key} in {source} has resourceVersion {version}, not {entry.version}")
        stored = tuple(spec for spec, each in zip(entry.stored, expected, strict=False) if each == found)
        self.entries[key] = Entry(entry.item, version, stored)

    def record(self, write: Write, answer: Json, schemas: list[Json] | None = None) -> list[Key]:
        """Checks and applies an acknowledged write, and returns the objects that have to disappear.

        `schemas` are those that were in force during the write, if that is not just the current one.
        """
        key, old = write.key, self.entries.get(write.key)
        if old and (not old.held if write.method == "DELETE" else _releases(old, write)):
            return self.remove(key)
        found = comparable(key.resource, answer)
        sent = comparable(key.resource, write.body) if write.method in ("POST", "PUT") else write.body
        if old is None:
            expected = _filled(sent, found)
        elif write.method == "DELETE":
            require("deletionTimestamp" in found["metadata"], Check.WRITE, f"{write} did not mark the object")
            expected = _taking(old.item, found, "generation", "deletionTimestamp", "deletionGracePeriodSeconds")
        else:
            result = merged(old.item, sent) if write.method == "PATCH" else sent
            expected = _taking(result, found, "generation", "managedFields")
        specs: tuple[Any, ...] = ()
        if key.resource.custom:
            schemas = schemas or [self.schema(key.resource)]
            specs = _stored_after(write, old, schemas)
            answers = [served(spec, schema) for spec in specs for schema in schemas]
            expected = expected | {"spec": found.get("spec") if found.get("spec") in answers else answers[0]}
        if expected != found:
            raise Violation(Check.WRITE, f"in the answer to {write}: {difference(expected, found)}")
        self.entries[key] = Entry(found, _version(key, answer), specs)
        self.gone.discard(key)
        return []

    def remove(self, key: Key) -> list[Key]:
        """Removes an object and all that depends on it, and returns their addresses."""
        uid = self.entries.pop(key).item["metadata"]["uid"]
        self.gone.add(key)
        removed = [key]
        for other, entry in list(self.entries.items()):
            depends = (
                (key.resource == NAMESPACES and other.namespace == key.name)
                or (key.resource == DEFINITIONS and other.resource.custom and definitions.key_of(other.resource) == key)
                or any(owner["uid"] == uid for owner in entry.item["metadata"].get("ownerReferences", []))
            )
            if depends and other in self.entries:
                removed += self.remove(other)
        return removed

    def mark_lost_owners(self) -> list[Key]:
        """Notes a repair that cannot tell what was lost. Returns what it labels: Endpoints without a Service."""
        services = {(key.namespace, key.name) for key in self.entries if key.resource.kind == "Service"}
        marked = {
            key: Entry(merged(entry.item, {"metadata": {"labels": {LOST_OWNER: "true"}}}), None)
            for key, entry in self.entries.items()
            if key.resource.kind == "Endpoints"
            and (key.namespace, key.name) not in services
            and "deletionTimestamp" not in entry.item["metadata"]
        }
        self.entries |= marked
        return list(marked)

    def note_migration(self, key: Key, item: Json) -> None:
        """Notes that a migration may have moved an object's managers and stored its defaults, but erased no field."""
        entry, schema = self.entries[key], self.schema(key.resource)
        if entry.version == _version(key, item):
            return
        old, new = ({it["manager"] for it in each["metadata"].get("managedFields", [])} for each in (entry.item, item))
        require(new == old, Check.MIGRATION, f"{key} has the managers {new}, not {old}")
        defaulted = [served(spec, schema) for spec in entry.stored if not loses_field(spec, served(spec, schema))]
        self.entries[key] = Entry(_taking(entry.item, item, "managedFields"), None, (*entry.stored, *defaulted))

    def save(self) -> dict[Key, Entry]:
        """Returns the state, for `restore`."""
        return dict(self.entries)

    def restore(self, saved: dict[Key, Entry]) -> None:
        """Goes back to an earlier state."""
        self.gone = (self.gone | self.entries.keys()) - saved.keys()
        self.entries = dict(saved)

    def forget_versions(self) -> None:
        """Notes that the objects may have got new resource versions."""
        self.entries = {key: replace(entry, version=None) for key, entry in self.entries.items()}


def comparable(resource: Resource, item: Json) -> Json:
    """Returns an object without the parts that depend on where it was read, or that the server changes by itself."""
    reconciled = resource.kind in RECONCILED
    ignored = ["resourceVersion", *(["managedFields", "finalizers"] if reconciled else [])]
    result = _without(item, [*([] if resource.custom else ["apiVersion", "kind"]), *(["status"] if reconciled else [])])
    return result | {"metadata": _without(item["metadata"], ignored)}


def merged(target: Any, patch: Any) -> Any:
    """Applies a JSON merge patch (RFC 7386)."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value)
    return result


def _stored_after(write: Write, old: Entry | None, schemas: list[Json]) -> tuple[Any, ...]:
    """Returns each `spec` that a write can store. Its stages can see different schemas."""
    if old is None or write.method == "PUT":
        specs = [served(write.body["spec"], schema) for schema in schemas]
    else:
        patch = write.body.get("spec", {})
        specs = [merged(served(spec, schema), patch) for spec in old.stored for schema in schemas]
    distinct = []
    for spec in (served(spec, schema) for spec in specs for schema in schemas):
        if spec not in distinct:
            distinct.append(spec)
    return tuple(distinct)


def _releases(old: Entry, write: Write) -> bool:
    return "deletionTimestamp" in old.item["metadata"] and write.body["metadata"].get("finalizers", []) is None


def _version(key: Key, item: Json) -> str | None:
    return None if key.resource.kind in RECONCILED else str(item["metadata"]["resourceVersion"])


def _filled(sent: Any, found: Any) -> Any:
    """Returns what was sent, plus what the server added to it, and without the zero values that it left out."""
    if isinstance(sent, dict) and isinstance(found, dict):
        return found | {name: _filled(value, found.get(name)) for name, value in sent.items() if value or name in found}
    if isinstance(sent, list) and isinstance(found, list) and len(sent) <= len(found):
        if sent == found:
            return sent
        return [*(_filled(one, other) for one, other in zip(sent, found, strict=False)), *found[len(sent) :]]
    return sent


def _taking(item: Json, source: Json, *names: str) -> Json:
    """Returns an object with some fields of another one's metadata in place of its own."""
    taken = {name: source["metadata"][name] for name in names if name in source["metadata"]}
    return item | {"metadata": _without(item["metadata"], names) | taken}


def _without(members: Json, names: Iterable[str]) -> Json:
    return {name: value for name, value in members.items() if name not in names}
