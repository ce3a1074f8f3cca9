"""The requests of a scenario. Each trial puts a prefix of its own before every name."""

from collections.abc import Callable
from dataclasses import dataclass

from testbed.client import Json, Response

from .clusters import Cluster, Kind

HOLD = "owners.test/hold"
# What each form changes in a correct reference. Validation accepts them all.
FORMS: dict[str, Callable[[Json], Json]] = {
    "plain": lambda _: {},
    "controller": lambda _: {"controller": True},
    "other UID": lambda it: {"uid": f"not-{it['name']}"},
    "other name": lambda it: {"name": f"{it['name']}x"},
    "upper-case name": lambda it: {"name": it["name"].upper()},
    "name with a subresource": lambda it: {"name": f"{it['name']}/status"},
    "name with a percent sign": lambda it: {"name": f"{it['name']}%20"},
    "name with a query": lambda it: {"name": f"{it['name']}?a b"},
    "name of dots": lambda _: {"name": ".."},
    "other kind": lambda _: {"apiVersion": "v1", "kind": "Secret"},
    "other cluster-scoped kind": lambda _: {"apiVersion": "v1", "kind": "Node"},
    "lower-case kind": lambda it: {"kind": it["kind"].lower()},
    "upper-case kind": lambda it: {"kind": it["kind"].upper()},
    "plural kind": lambda it: {"kind": f"{it['kind'].lower()}s"},
    "list kind": lambda it: {"kind": f"{it['kind']}List"},
    "subresource's kind": lambda _: {"apiVersion": "autoscaling/v1", "kind": "Scale"},
    "unreadable kind": lambda _: {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"},
    "unwatched kind": lambda _: {"apiVersion": "events.k8s.io/v1", "kind": "Event"},
    "second version": lambda it: {"apiVersion": it["apiVersion"].replace("v1", "v2")},
    "unserved version": lambda it: {"apiVersion": it["apiVersion"].replace("v1", "v3")},
    "empty group": lambda _: {"apiVersion": "/v1"},
    "group core": lambda _: {"apiVersion": "core/v1"},
    "upper-case group": lambda it: {"apiVersion": it["apiVersion"].capitalize()},
    "group with a percent sign": lambda _: {"apiVersion": "a%2/v1"},
    "name with a namespace": lambda it: {"name": f"default/{it['name']}"},
}


@dataclass(frozen=True)
class Item:
    """An object of a scenario, which need not exist."""

    kind: Kind
    name: str
    namespace: str = ""

    def collection(self, prefix: str) -> str:
        """Returns the path at which it is created."""
        return self.kind.path(self.namespace and f"{prefix}-{self.namespace}")

    def path(self, prefix: str) -> str:
        """Returns its path."""
        return f"{self.collection(prefix)}/{prefix}-{self.name}"


@dataclass(frozen=True)
class Reference:
    """An owner reference in one of the `FORMS`."""

    owner: Item
    form: str
    blocks: bool | None

    def written(self, cluster: Cluster, prefix: str) -> Json:
        """Returns it with the UID that the owner has, or last had, in a cluster."""
        kind, name = self.owner.kind, f"{prefix}-{self.owner.name}"
        plain = {"apiVersion": kind.api_version, "kind": kind.name, "name": name, "uid": cluster.uids.get(name, name)}
        return plain | FORMS[self.form](plain) | ({} if self.blocks is None else {"blockOwnerDeletion": self.blocks})

    def __repr__(self) -> str:
        return f"{self.owner.name} ({self.form}{', blocking' * bool(self.blocks)})"


@dataclass(frozen=True)
class Step:
    """One write, given a cluster and a trial's prefix."""

    title: str
    run: Callable[[Cluster, str], Response]


def create(item: Item, owners: list[Reference], finalizers: list[str], rest: Json) -> Step:
    """Creates an object, unless it exists."""

    def run(cluster: Cluster, prefix: str) -> Response:
        name, references = f"{prefix}-{item.name}", [it.written(cluster, prefix) for it in owners]
        metadata = {"name": name, "ownerReferences": references, "finalizers": finalizers}
        body = {"apiVersion": item.kind.api_version, "kind": item.kind.name, "metadata": metadata} | rest
        if (answer := cluster.call("POST", item.collection(prefix), body)).ok:
            uid, earlier = answer.body["metadata"]["uid"], cluster.uids.get(name)
            cluster.uids[name], cluster.aliases[uid] = uid, f"{cluster.aliases[earlier]}'" if earlier else item.name
        return answer

    where = (item.namespace and f" in {item.namespace}") + " on a node" * ("nodeName" in rest.get("spec", ()))
    return Step(f"create {item.name}{where}, owners {owners}, finalizers {finalizers}", run)


def delete(item: Item, options: Json) -> Step:
    """Deletes an object."""
    return Step(
        f"delete {item.name} {options}", lambda cluster, prefix: cluster.call("DELETE", item.path(prefix), options)
    )


def _edit(title: str, item: Item, member: str, change: Callable[[Json, Cluster, str], object]) -> Step:
    def run(cluster: Cluster, prefix: str) -> Response:
        if not (found := cluster.call("GET", item.path(prefix))).ok:
            return found
        value = change({member: []} | found.body["metadata"], cluster, prefix)
        return cluster.call("PATCH", item.path(prefix), {"metadata": {member: value}})

    return Step(title, run)


def add_owner(item: Item, owner: Reference) -> Step:
    """Adds a reference, even if there is one to the same owner."""
    title, member = f"give {item.name} the owner {owner}", "ownerReferences"
    return _edit(title, item, member, lambda old, cluster, prefix: [*old[member], owner.written(cluster, prefix)])


def drop_owner(item: Item) -> Step:
    """Removes the last reference."""
    return _edit(
        f"drop the last owner of {item.name}", item, "ownerReferences", lambda old, *_: old["ownerReferences"][:-1]
    )


def unblock(item: Item) -> Step:
    """Lets the owners' deletions go ahead."""
    title, member = f"unblock the owners of {item.name}", "ownerReferences"
    return _edit(title, item, member, lambda old, *_: [it | {"blockOwnerDeletion": False} for it in old[member]])


def release(item: Item) -> Step:
    """Removes the scenario's own finalizer."""
    return _edit(
        f"release {item.name}", item, "finalizers", lambda old, *_: [it for it in old["finalizers"] if it != HOLD]
    )
