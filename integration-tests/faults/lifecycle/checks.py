"""Compares the server with the model."""

import re
from collections import defaultdict
from dataclasses import dataclass

from testbed import protobuf
from testbed.client import Json, until

from . import definitions
from .api import TIMEOUT, Key, Resource, Write
from .installation import Installation
from .model import LABEL, comparable
from .violation import Check, Violation, difference, require
from .workload import Workload

TABLE = "application/json;as=Table;g=meta.k8s.io;v=v1"
METADATA = f"{protobuf.MEDIA_TYPE};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
INITIAL_EVENTS = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"


@dataclass
class Listing:
    """What a client that listed a resource knows."""

    version: str
    items: dict[Key, Json]


class Checker:
    """Runs all checks after a step."""

    def __init__(self, installation: Installation, workload: Workload) -> None:
        self._installation, self._workload = installation, workload
        self._api, self._model, self._report = workload.api, workload.model, workload.report
        self._listings: dict[Resource, Listing] = {}
        # The objects that protobuf items were found to equal. Decoding is the most expensive check.
        self._decoded: dict[bytes, tuple[Key, Json]] = {}

    def check(self) -> None:
        """Reads every object in every form, and tries to patch and delete every object."""
        keys: defaultdict[Resource, set[Key]] = defaultdict(set, {key.resource: set() for key in self._model.gone})
        for key in self._model.entries:
            keys[key.resource].add(key)
        for resource in sorted(keys):
            if resource.custom and definitions.key_of(resource) not in self._model.entries:
                self._check_undefined(resource)
            else:
                self._check_resource(resource, keys[resource])
        # A real write would replace the stored form, which later steps are meant to meet.
        for key in self._model.entries:
            for write in (self._workload.touch(key), Write("DELETE", key)):
                response = self._api.send(write, dry_run=True)
                require(response.ok, Check.WRITE, f"a dry run of {write}: {response}")
        self._report.count("objects compared", len(self._model.entries))

    def _check_undefined(self, resource: Resource) -> None:
        self._listings.pop(resource, None)
        is_gone = until(lambda: self._api.request("GET", resource.path()).status == 404, TIMEOUT / 2, 0.01)
        require(is_gone, Check.READ, f"{resource.path()} is served without a definition")

    def _check_resource(self, resource: Resource, keys: set[Key]) -> None:
        path = f"{resource.path()}?labelSelector={LABEL}"
        listed = self._api.get(path).body
        self._compare(resource, keys, listed["items"], "a JSON list")
        listing = Listing(
            listed["metadata"]["resourceVersion"], {Key.of(resource, each): each for each in listed["items"]}
        )
        if resource in self._listings:
            self._check_resumed(resource, path, self._listings[resource], listing)
        self._listings[resource] = listing
        if keys:
            self._check_table(resource, keys, path)
            self._check_protobuf(resource, keys, path)
            self._compare(resource, keys, self._initial_events(path), "a watch")

    def _compare(self, resource: Resource, keys: set[Key], items: list[Json], source: str) -> None:
        found = [Key.of(resource, item) for item in items]
        self._check_presence(keys, found, source)
        for key, item in zip(found, items, strict=True):
            if key in keys:
                self._model.observe(key, item, source)

    def _check_presence(self, keys: set[Key], found: list[Key], source: str) -> None:
        """Other objects can have the label: those of another version of the kind, and those that controllers derive."""
        for key in sorted(keys.difference(found)):
            raise Violation(Check.READ, f"{key} is missing from {source}")
        for key in sorted(self._model.gone.intersection(found)):
            raise Violation(Check.READ, f"{key} is in {source}, but was deleted, refused or undone")
        require(len(set(found)) == len(found), Check.READ, f"{source} has an object twice")

    def _check_table(self, resource: Resource, keys: set[Key], path: str) -> None:
        table = self._api.get(f"{path}&includeObject=Object", TABLE).body
        self._compare(resource, keys, [row["object"] for row in table["rows"]], "a table")
        columns = [column["name"] for column in table["columnDefinitions"]]
        for row in table["rows"]:
            key, cells = Key.of(resource, row["object"]), dict(zip(columns, row["cells"], strict=False))
            # As upstream, some kinds have a cell without a column.
            is_right = len(row["cells"]) >= len(columns) and cells["Name"].startswith(key.name)
            if resource.custom:
                is_right &= cells["Value"] == row["object"]["spec"].get(definitions.COLUMN)
            require(is_right, Check.READ, f"{key} has the cells {row['cells']!r:.300} under {columns}")

    def _check_protobuf(self, resource: Resource, keys: set[Key], path: str) -> None:
        """Of a custom resource, only the metadata has a protobuf form."""
        content, found = self._api.get(path, METADATA if resource.custom else protobuf.MEDIA_TYPE).content, []
        for data in protobuf.list_items(content):
            key, known = self._decoded.get(data, (None, None))
            if key is not None and key in keys and known is self._model.entries[key].item:
                found.append(key)
                continue
            if resource.custom:
                item = {"metadata": protobuf.decode_metadata(data)}
            else:
                item = protobuf.decode(data, resource.api_version, resource.kind)
            found.append(key := Key.of(resource, item))
            if key in keys:
                known = self._model.entries[key].item
                expected = protobuf.without_empty({"metadata": known["metadata"]} if resource.custom else known)
                if expected != (item := protobuf.without_empty(comparable(resource, item))):
                    raise Violation(Check.READ, f"{key} in a protobuf list: {difference(expected, item)}")
                self._decoded[data] = key, known
        self._check_presence(keys, found, "a protobuf list")

    def _initial_events(self, path: str) -> list[Json]:
        items: list[Json] = []
        for event in self._api.watch(f"{path}&{INITIAL_EVENTS}"):
            if event["type"] == "BOOKMARK":
                return items
            require(event["type"] == "ADDED", Check.WATCH, f"a new watch of {path} sends {event!r:.300}")
            items.append(event["object"])
        raise Violation(Check.WATCH, f"a watch of {path} ends during its initial events")

    def _check_resumed(self, resource: Resource, path: str, old: Listing, new: Listing) -> None:
        """A client that listed before the step has to be led to the new list, or be told to list again."""
        known, wanted = ({key: _identity(item) for key, item in each.items.items()} for each in (old, new))
        if known == wanted:
            return
        source = f"a watch from version {old.version}"
        for event in self._api.watch(f"{path}&resourceVersion={old.version}"):
            item = event["object"]
            if event["type"] == "ERROR":
                require(item["code"] == 410, Check.WATCH, f"{source} of {path} fails: {item!r:.400}")
                self._report.count("watch: expired")
                return
            key = Key.of(resource, item)
            require(
                (key in known) == (event["type"] != "ADDED"), Check.WATCH, f"{source} has {event['type']} for {key}"
            )
            if event["type"] == "DELETED":
                del known[key]
            else:
                known[key] = _identity(item)
                if known[key] == wanted.get(key) and key in self._model.entries:
                    self._model.observe(key, item, source)
            if known == wanted:
                self._report.count("watch: resumed")
                return
        missed = next(key for key in sorted(known.keys() | wanted.keys()) if known.get(key) != wanted.get(key))
        raise Violation(Check.WATCH, f"{source} leaves {missed} at {known.get(missed)}, not at {wanted.get(missed)}")

    def run_check(self) -> None:
        """Runs the `check` command, which has to read all objects and find only the losses that the model has."""
        ended = self._installation.attempt("check", *self._installation.server.arguments[1:])
        output = ended.stdout + ended.stderr
        read = re.search(r"^Read (\d+) objects", output, re.MULTILINE)
        findings = re.findall("^(?:error|warning):.*", output, re.MULTILINE)
        is_right = ended.returncode == 0 and all(map(self._is_modelled_loss, findings))
        require(
            is_right and read and int(read[1]) >= len(self._model.entries), Check.CHECK, f"`check` says: {output:.800}"
        )

    def _is_modelled_loss(self, finding: str) -> bool:
        loss = re.match(r"warning: (\S+): at their next write, (\d+) of \d+ objects lose spec\.", finding)
        return loss is not None and int(loss[2]) <= self._model.losing_fields(loss[1])


def _identity(item: Json) -> tuple[str, str]:
    return item["metadata"]["uid"], item["metadata"]["resourceVersion"]
