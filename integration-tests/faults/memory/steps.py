"""The steps of a run. Each returns what it did."""

import copy
import itertools
import random
import signal
from collections.abc import Callable

from testbed.client import SNAPSHOT_PATH, until

from .cgroup import MIB
from .cluster import TIMEOUT, Cluster, Snapshot, ViolationError
from .objects import DEFINITIONS, GROUP, SHARED_CONTENT, Content, Key, Kind, blob_definition, large_definition

# Each namespace's share of the objects. The smallest can be brought back on a nearly full store.
NAMESPACES = {"large": 0.8, "medium": 0.15, "small": 0.05}
SIZES = [100_000, 300_000, 700_000]


class Steps:
    """Draws the details of each step from a seed."""

    def __init__(self, cluster: Cluster, rng: random.Random) -> None:
        self._cluster = cluster
        self._rng = rng
        # The number of objects varies from run to run, and must not shift the choices of later steps.
        self._object_rng = random.Random(rng.random())
        self._numbers = itertools.count(1)
        self._snapshot: Snapshot | None = None

    def all(self) -> list[Callable[[], str]]:
        """Returns the steps that can follow `begin` in any order."""
        return [self.refill, self.update, self.change_crd, self.restore, self.undelete, self.restart]

    def begin(self) -> str:
        """Starts the server, and fills its store."""
        self._cluster.start()
        for name in NAMESPACES:
            self._cluster.expect("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
        self._cluster.expect("POST", DEFINITIONS, blob_definition({}))
        return self._fill()

    def refill(self) -> str:
        """Deletes objects, which must make room, and fills the store again."""
        cluster = self._cluster
        doomed = self._some_keys(self._rng.choice([0.5, 1]))
        for key in doomed:
            cluster.expect("DELETE", key.path)
            del cluster.model.objects[key]
        while cluster.model.large_kinds:
            cluster.expect("DELETE", f"{DEFINITIONS}/{cluster.model.large_kinds.pop().lower()}s.{GROUP}")
        probe = Key(Kind.CONFIG_MAP, "small", f"probe-{next(self._numbers)}")
        if not until(lambda: cluster.put(probe, Content(next(self._numbers), 100)), TIMEOUT, 0.5):
            raise ViolationError(f"creates are still refused after {len(doomed)} deletions")
        return f"deleted {len(doomed)} objects; {self._fill()}"

    def update(self) -> str:
        """Gives objects distinct contents of the same size, which the cache cannot compress."""
        objects = self._cluster.model.objects
        keys = self._some_keys(self._rng.choice([0.1, 0.6, 1]))
        updated = sum(self._cluster.put(key, Content(next(self._numbers), objects[key].size)) for key in keys)
        return f"updated {updated} of {len(keys)} objects"

    def change_crd(self) -> str:
        """Adds fields to the CRD of the blobs in quick succession, and lists them as an informer then does."""
        cluster = self._cluster
        added = 0
        for _ in range(self._rng.randint(1, 3)):
            # A default changes every object.
            schema = self._rng.choice([{"type": "string"}, {"type": "string", "default": "a"}])
            fields = cluster.model.added_fields | {f"added{next(self._numbers)}": schema}
            if cluster.attempt("PATCH", f"{DEFINITIONS}/blobs.{GROUP}", blob_definition(fields)):
                cluster.model.added_fields = fields
                added += 1
        blobs = cluster.expect("GET", f"{Kind.BLOB.collection()}?resourceVersion=0").content
        return f"added {added} fields to the CRD of {len(blobs) // MIB} MiB of blobs"

    def restore(self) -> str:
        """Restores the snapshot of an earlier restore, or one from just before an update."""
        done = ""
        if self._snapshot is None or self._rng.random() < 0.5:
            self._snapshot = self._cluster.snapshot()
            done = f"{self.update()}; "
        objects = self._cluster.model.objects
        differing = [content for key, content in self._snapshot.model.objects.items() if objects.get(key) != content]
        has_room = self._cluster.attempt("PUT", SNAPSHOT_PATH, self._snapshot.content)
        if has_room:
            self._cluster.model = copy.deepcopy(self._snapshot.model)
        return f"{done}{_outcome(differing, has_room=has_room)}"

    def undelete(self) -> str:
        """Deletes a namespace, and brings it back. If there is no room for that, it is created anew."""
        cluster = self._cluster
        namespace = self._rng.choice(list(NAMESPACES))
        path = f"/api/v1/namespaces/{namespace}"
        cluster.expect("DELETE", path)
        if not until(lambda: cluster.request("GET", path).status != 200, TIMEOUT):
            raise ViolationError(f"the namespace {namespace} is not deleted")

        deleted = {key: content for key, content in cluster.model.objects.items() if key.namespace == namespace}
        has_room = cluster.attempt("POST", f"/debug/storage/undelete?namespace={namespace}")
        if not has_room:
            cluster.model.objects = {key: it for key, it in cluster.model.objects.items() if key not in deleted}
            body = {"metadata": {"name": namespace}}
            if not until(lambda: cluster.attempt("POST", "/api/v1/namespaces", body), TIMEOUT, 0.5):
                raise ViolationError(f"the deletion of the namespace {namespace} has made no room")
        return _outcome(list(deleted.values()), has_room=has_room)

    def restart(self) -> str:
        """Stops or kills the server, starts it, and uses every CRD."""
        number = self._rng.choice([signal.SIGTERM, signal.SIGKILL])
        self._cluster.server.end(number)
        self._cluster.start()
        for kind in self._cluster.model.large_kinds:
            self._use(kind)
        return f"after {number.name}"

    def _fill(self) -> str:
        """Creates large CRDs, and then objects of one kind and size until the store is full."""
        cluster = self._cluster
        for _ in range(self._rng.choice([2, 2, 10, cluster.limit.size // (8 * MIB)])):
            large_kind = f"Large{next(self._numbers)}"
            if cluster.attempt("POST", DEFINITIONS, large_definition(large_kind, self._object_rng)):
                cluster.model.large_kinds.append(large_kind)
                self._use(large_kind)

        kind = self._rng.choice(list(Kind))
        size = self._rng.choice(SIZES)
        share_of_similar = self._rng.choice([0, 0.5, 1, 1])
        created: list[Key] = []
        # A server that counts only compressed memory never refuses similar objects.
        while len(created) * size < 2 * cluster.limit.size:
            number = next(self._numbers)
            namespace = self._object_rng.choices(list(NAMESPACES), list(NAMESPACES.values()))[0]
            key = Key(kind, namespace, f"app-{number:06}-bundle")
            is_similar = self._object_rng.random() < share_of_similar
            if not cluster.put(key, Content(SHARED_CONTENT if is_similar else number, size)):
                break
            created.append(key)

        # Small objects between similar ones keep a start from compressing those. A few deletions make room for them.
        for key in created[-3:]:
            cluster.expect("DELETE", key.path)
            del cluster.model.objects[key]
        for key in created:
            cluster.put(Key(kind, key.namespace, f"{key.name}-settings"), Content(next(self._numbers), 100))
        return (
            f"{len(cluster.model.large_kinds)} large CRDs, and {len(created) * size // MIB} MiB of {kind.value[1]} "
            f"of {size // 1000} kB, {share_of_similar:.0%} similar"
        )

    def _use(self, kind: str) -> None:
        """Makes the server parse a CRD's schema, and start its cache."""
        path = f"/apis/{GROUP}/v1/namespaces/default/{kind.lower()}s"
        body = {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"generateName": "use-"}}
        self._cluster.attempt("POST", path, body)
        self._cluster.expect("GET", path)

    def _some_keys(self, share: float) -> list[Key]:
        """Returns this share of the large objects, and of the small ones."""
        objects = self._cluster.model.objects
        large = [key for key, content in objects.items() if content.size in SIZES]
        small = [key for key, content in objects.items() if content.size not in SIZES]
        return [key for keys in (large, small) for key in self._object_rng.sample(keys, round(share * len(keys)))]


def _outcome(contents: list[Content], *, has_room: bool) -> str:
    return f"{'brought back' if has_room else 'no room for'} {sum(content.size for content in contents) // MIB} MiB"
