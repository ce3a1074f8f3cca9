"""Ordinary writes, one at a time, and their record in the model."""

import itertools
from random import Random

from testbed.client import Json, Response, until
from testbed.report import Report

from . import definitions, schemas
from .api import DEFINITIONS, NAMESPACES, TIMEOUT, Api, Key, Resource, Write
from .kinds import Kinds
from .model import FINALIZER, LABEL, RECONCILED, Model, merged
from .violation import Check, Violation, require

# The namespace of concurrent writers. What it holds depends on timing, so no random choice is made among its objects.
WRITERS = "writers"
BLOB_DEFINITION = definitions.definition("blobs", {"type": "object", "x-kubernetes-preserve-unknown-fields": True})
BLOBS = definitions.resource_of(BLOB_DEFINITION)
# Objects that stay until the end.
PERMANENT = {Key(NAMESPACES, "", WRITERS), definitions.key_of(BLOBS)}
# The kinds to which controllers add a finalizer of their own.
PROTECTED = {"PersistentVolume", "PersistentVolumeClaim", "VolumeAttributesClass"}
# The number of names for each kind. There are few, so that new objects take the names of deleted ones.
NAMES = 3


class Workload:
    """Generates writes, and keeps the model up to date."""

    def __init__(self, api: Api, kinds: Kinds, report: Report) -> None:
        self.api, self.kinds, self.report = api, kinds, report
        self.model = Model()
        self.random = Random(0)
        # The objects that are close to a limit. They get only writes that keep their size.
        self.full: set[Key] = set()
        # Those of them that etcd has refused to mark for deletion.
        self.stuck: set[Key] = set()
        self._numbers = itertools.count(NAMES)
        self._labels = itertools.count()

    def number(self) -> int:
        """Returns a number for a name that was never used."""
        return next(self._numbers)

    def creation(self, resource: Resource, item: Json, namespace: str = "default") -> Write:
        """Completes an object, and returns the write that creates it."""
        metadata = self._label() | ({"namespace": namespace} if resource.namespaced else {})
        item = item | {"apiVersion": resource.api_version, "kind": resource.kind}
        item["metadata"] = merged(item["metadata"], metadata)
        return Write("POST", Key.of(resource, item), item)

    def touch(self, key: Key) -> Write:
        """Returns a patch that changes an object but not its size."""
        return Write("PATCH", key, {"metadata": self._label()})

    def edit(self, key: Key) -> Write:
        """Returns a patch of the annotations, and of a custom resource's `spec`."""
        write = self.touch(key)
        if key not in self.full:
            write.body["metadata"]["annotations"] = {"text": self.random.choice(schemas.TEXTS)}
            if key.resource.custom:
                write.body["spec"] = {self.random.choice(["s0", "i0", "object"]): None} | schemas.value(self.random)
        return write

    def apply(self, write: Write) -> None:
        """Sends a write that has to succeed."""
        response = self.api.send(write)
        require(response.ok, Check.WRITE, f"{write}: {response}")
        self.acknowledge(write, response)

    def acknowledge(self, write: Write, response: Response) -> None:
        """Records a write that succeeded, and waits for what the controllers do about it."""
        self.report.count(f"write {write.method}")
        for key in self.model.record(write, response.body):
            self._await(key.path, 404, f"{key} still exists after {write}")
        if write.method == "POST" and write.key.resource == NAMESPACES:
            account = f"{write.key.path}/serviceaccounts/default"
            self._await(account, 200, f"{write.key} gets no service account")
        if write.method == "POST" and write.key.resource == DEFINITIONS:
            self._await(definitions.resource_of(write.body).path(), 200, f"{write.key} is not served")

    def prepare(self) -> None:
        """Creates the permanent objects."""
        self.apply(self.creation(NAMESPACES, {"metadata": {"name": WRITERS}}))
        self.apply(self.creation(DEFINITIONS, BLOB_DEFINITION))

    def create(self, resource: Resource) -> None:
        """Creates an object, unless the name that it picks is taken."""
        random, number = self.random, self.random.randrange(NAMES)
        namespace = random.choice(["default", *(key.name for key in self.choices() if key.resource == NAMESPACES)])
        item: Json
        if resource == DEFINITIONS:
            item = definitions.definition(f"widgets{number}", schemas.generate(random), versions=random.randint(1, 2))
        elif resource.custom:
            item = {"metadata": {"name": f"item-{number}"}, "spec": schemas.value(random)}
        else:
            item = self.kinds.generate(random, resource, number, namespace)
        write = self.creation(resource, item, namespace)
        if write.key not in self.model.entries:
            metadata = {"annotations": {"text": random.choice(schemas.TEXTS)}} | self._ties(write.key)
            write.body = merged(write.body, {"metadata": metadata})
            self.report.count(f"kind {'custom' if resource.custom else f'{resource.api_version} {resource.kind}'}")
            self.apply(write)

    def delete(self, key: Key) -> None:
        """Deletes an object. One with a finalizer takes two calls."""
        if "deletionTimestamp" in self.model.entries[key].item["metadata"]:
            self.apply(Write("PATCH", key, {"metadata": {"finalizers": None}}))
            return
        write = Write("DELETE", key)
        response = self.api.send(write)
        # As with the Go server, etcd has no room to mark an object at its limit. The embedded store has.
        if key in self.full and response.status == 500 and b"etcdserver: request is too large" in response.content:
            self.report.count("deletion refused by etcd for an object at its limit")
            self.stuck.add(key)
            return
        require(response.ok, Check.WRITE, f"{write}: {response}")
        self.acknowledge(write, response)

    def churn(self, resources: list[Resource], count: int) -> None:
        """Creates, patches and deletes objects of these built-in resources and of all custom ones."""
        for _ in range(count):
            action, keys = self.random.random(), self.choices()
            if action < 0.2 or not keys:
                self.create(self.random.choice(resources))
            elif action < 0.4:
                self.create(self.random.choice(self.custom_resources()))
            elif action < 0.75:
                self.apply(self.edit(self.random.choice(keys)))
            else:
                self.delete(self.random.choice(keys))

    def choices(self) -> list[Key]:
        """Returns the objects that may be picked for a write."""
        return sorted(key for key in self.model.entries if key not in PERMANENT and key.namespace != WRITERS)

    def custom_resources(self) -> list[Resource]:
        """Returns the resources with generated schemas, after defining one if there is none."""
        while not (keys := [key for key in self.choices() if key.resource == DEFINITIONS and key not in self.full]):
            self.create(DEFINITIONS)
        return [definitions.resource_of(self.model.entries[key].item) for key in keys]

    def _label(self) -> Json:
        return {"labels": {LABEL: f"{next(self._labels):06}"}}

    def _ties(self, key: Key) -> Json:
        """Sometimes returns an owner or a finalizer for a new object."""
        chance, resource = self.random.random(), key.resource
        # The garbage collector ignores events.
        if resource.kind in RECONCILED | {"Event", "Namespace"}:
            return {}
        if chance < 0.1 and key.namespace in ("", "default") and not resource.custom:
            return {} if resource.kind in PROTECTED else {"finalizers": [FINALIZER]}
        owners = [
            each for each in self.choices() if each.namespace in ("", key.namespace) and each.resource.kind != "Event"
        ]
        if chance < 0.8 or not owners:
            return {}
        owner = self.random.choice(owners)
        reference = {"apiVersion": owner.resource.api_version, "kind": owner.resource.kind, "name": owner.name}
        return {"ownerReferences": [reference | {"uid": self.model.entries[owner].item["metadata"]["uid"]}]}

    def _await(self, path: str, status: int, complaint: str) -> None:
        if not until(lambda: self.api.request("GET", path).status == status, TIMEOUT, 0.02):
            raise Violation(Check.WRITE, f"{complaint}: {self.api.request('GET', path).content[-400:]!r}")
