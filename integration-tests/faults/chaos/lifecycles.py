"""Workloads that make servers and controllers delete and release things: owners, services, CRDs and namespaces."""

from testbed.client import Json

from .ledger import Entry, Fate, Ledger
from .objects import CONFIG_MAPS, DEFINITIONS, GADGETS, NAMESPACES, SERVICES, WIDGETS, Resource
from .workload import Context, Worker


class Lifecycle(Worker):
    """A worker that records its creations and deletions in a ledger."""

    interval = 0.25

    def __init__(self, name: str, context: Context) -> None:
        super().__init__(name, context)
        self.ledger = Ledger()

    def create(self, collection: str, body: Json, parent: Entry | None = None) -> Entry | None:
        """Creates an object with a generated name and a label of its own, and retries if the server invites that."""
        body["metadata"] |= {"generateName": f"{self.name}-", "labels": {"request": self.unique()}}
        for _ in range(3):
            response = self.request("POST", collection, body)
            self.expect_no((401, 403, 404), response, f"a create in {collection}")
            if not response.refused:
                break
        return self.ledger.add(collection, response.body, parent) if response.ok else None

    def delete(self, entry: Entry, policy: str = "Background") -> None:
        """Deletes exactly this object."""
        options = {"propagationPolicy": policy, "preconditions": {"uid": entry.uid}}
        response = self.request("DELETE", entry.path, options)
        if entry.fate is Fate.KEPT:
            self.expect_no((401, 403, 404), response, f"the deletion of {entry.path}")
        if response.ok or response.unknown:
            if policy == "Orphan":
                entry.children = []
            self.ledger.cascade(entry, Fate.DELETED if response.ok else Fate.UNKNOWN)


class Owners(Lifecycle):
    """Creates owners with dependents, across built-in and custom resources, and deletes some in each possible way."""

    def __init__(self, context: Context, *, orphans_safely: bool) -> None:
        """kube-controller-manager orphans the dependents that its watches have seen, and later deletes any others."""
        super().__init__("owner", context)
        self._policies = ["Background", "Foreground", *(["Orphan"] if orphans_safely else [])]

    def step(self) -> None:
        resource = self.random.choice([CONFIG_MAPS, WIDGETS])
        owners = [entry for entry in self.ledger.kept(resource.path()) if entry.children]
        if len(owners) > 3 and self.random.random() < 0.6:
            self.delete(self.random.choice(owners), self.random.choice(self._policies))
            return
        owner = self.create(resource.path(), resource.object({}))
        if owner is None:
            return
        reference = {"apiVersion": resource.api_version, "kind": resource.kind, "name": owner.name, "uid": owner.uid}
        for dependent in (CONFIG_MAPS, WIDGETS):
            metadata = {"ownerReferences": [reference | {"blockOwnerDeletion": True}]}
            self.create(dependent.path(), dependent.object(metadata), owner)


class Services(Lifecycle):
    """Creates and deletes services, which take cluster IPs and node ports from small ranges."""

    def step(self) -> None:
        services = self.ledger.kept(SERVICES.path())
        if len(services) > self.random.randrange(5, 15):
            self.delete(self.random.choice(services))
        else:
            spec = {"type": "NodePort", "selector": {"app": "none"}, "ports": [{"port": 80}]}
            self.create(SERVICES.path(), SERVICES.object({}, spec=spec))


class Churn(Lifecycle):
    """Fills a CRD or a namespace with objects, deletes it, and creates it again under the same name."""

    interval = 0.15

    def __init__(self, name: str, context: Context, collection: str, container: Json, content: Resource) -> None:
        super().__init__(name, context)
        self._collection, self._container, self._content = collection, container, content
        self._name = container["metadata"]["name"]

    @staticmethod
    def of_definition(context: Context) -> "Churn":
        """Returns the worker that churns a CRD."""
        return Churn("definition", context, DEFINITIONS, GADGETS.definition(), GADGETS)

    @staticmethod
    def of_namespace(context: Context) -> "Churn":
        """Returns the worker that churns a namespace."""
        return Churn("namespace", context, NAMESPACES, {"metadata": {"name": "churn"}}, CONFIG_MAPS)

    def step(self) -> None:
        found = self.request("GET", f"{self._collection}/{self._name}")
        if found.status == 404:
            self.request("POST", self._collection, self._container)
        if not found.ok or "deletionTimestamp" in found.body["metadata"] or not _is_usable(found.body):
            return
        container = self.ledger.add(self._collection, found.body)
        if container.fate is not Fate.KEPT or (len(container.children) > 3 and self.random.random() < 0.15):
            self.delete(container)
            return
        path = self._content.path(namespace=self._name) if self._collection == NAMESPACES else self._content.path()
        self.create(path, self._content.object({}), container)


def _is_usable(container: Json) -> bool:
    status = container.get("status", {})
    conditions = [(condition["type"], condition["status"]) for condition in status.get("conditions") or []]
    return status.get("phase") == "Active" or ("Established", "True") in conditions
