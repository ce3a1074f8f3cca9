"""The two clusters. Both have this project's server, and they differ in who runs the two controllers."""

import threading
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from testbed.client import Client, Json, Response
from testbed.processes import BESIDE_STOCK, ApiServer, Process, write_kubeconfig

GROUP = "owners.test"
CONTROLLERS = "garbage-collector-controller,namespace-controller"
MANAGER_FLAGS = ["--secure-port=0", "--leader-elect=false", "--kube-api-qps=1000", "--kube-api-burst=1000"]


@dataclass(frozen=True)
class Kind:
    """A kind of the generated objects."""

    api_version: str
    name: str
    is_namespaced: bool = True

    def path(self, namespace: str = "", name: str = "") -> str:
        """Returns the path of an object, or without a name, of a collection."""
        root = "/apis" if "/" in self.api_version else "/api"
        parts = [root, self.api_version, namespace and f"namespaces/{namespace}", f"{self.name.lower()}s", name]
        return "/".join(filter(None, parts))


CONFIG_MAP, POD, NAMESPACE = Kind("v1", "ConfigMap"), Kind("v1", "Pod"), Kind("v1", "Namespace", is_namespaced=False)
CUSTOM = [Kind(f"{GROUP}/v1", "Widget"), Kind(f"{GROUP}/v1", "Globe", is_namespaced=False)]
# A Job orphans its dependents by default.
KINDS = [CONFIG_MAP, POD, Kind("batch/v1", "Job"), *CUSTOM]
KINDS += [Kind("rbac.authorization.k8s.io/v1", "ClusterRole", is_namespaced=False)]


class Cluster:
    """A server, its controllers, and a copy of its objects that watches keep current."""

    def __init__(self, name: str, directory: Path, binary: Path, peers: Path | None, controllers: str) -> None:
        flags = [f"--data-dir={name}", "--disable-admission-plugins=ServiceAccount", BESIDE_STOCK]
        self.server = ApiServer(name, directory, binary, flags)
        self._processes: list[Process] = [self.server]
        if peers:
            manager = Process(f"{name}-manager", directory)
            kubeconfig = write_kubeconfig(directory, name, self.server.endpoint.port)
            manager.arguments = [str(peers / "kube-controller-manager"), f"--kubeconfig={kubeconfig}", *MANAGER_FLAGS]
            self._processes.append(manager)
        # The process that runs the controllers.
        self.runner = self._processes[-1]
        # Without this flag, a server with the testbed's command line runs no controllers.
        self.runner.arguments.append(f"--controllers={controllers}")
        self._client = Client(timeout=30)
        self._lock = threading.Lock()
        self._objects = defaultdict[str, dict[str, Json]](dict)
        self._watches = [threading.Thread(target=self._follow, args=[it], daemon=True) for it in [*KINDS, NAMESPACE]]
        # The UID that each name had last, and a name for each UID that is the same in both clusters.
        self.uids: dict[str, str] = {}
        self.aliases: dict[str, str] = {}

    def start(self) -> None:
        """Starts the processes and the watches. The stock collector finds a later CRD only after 30 seconds."""
        self.server.start()
        if not self.server.wait_until(self.server.is_ready, 0.05):
            raise SystemExit(f"{self.server.name} did not start: {self.server.log()}")
        for kind in CUSTOM:
            self._define(kind)
        for process in self._processes:
            process.start()
        for watch in self._watches:
            watch.start()

    def _define(self, kind: Kind) -> None:
        plural, schema = f"{kind.name.lower()}s", {"openAPIV3Schema": {"type": "object"}}
        spec = {
            "group": GROUP,
            "names": {"plural": plural, "kind": kind.name},
            "scope": "Namespaced" if kind.is_namespaced else "Cluster",
            "versions": [{"name": f"v{n}", "served": n < 3, "storage": n == 1, "schema": schema} for n in (1, 2, 3)],
        }
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        answer = self.call("POST", path, {"metadata": {"name": f"{plural}.{GROUP}"}, "spec": spec})
        if not answer.ok or not self.server.wait_until(lambda: self.call("GET", kind.path()).ok):
            raise SystemExit(f"{plural} are not served: {answer}")

    def wait_for_collector(self) -> None:
        """Waits until an object without its owner is collected."""
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "absent", "uid": "absent"}
        probe = self.call(
            "POST", CONFIG_MAP.path("default"), {"metadata": {"name": "probe", "ownerReferences": [owner]}}
        )
        path = CONFIG_MAP.path("default", "probe")
        if not probe.ok or not self.runner.wait_until(lambda: self.call("GET", path).status == 404):
            raise SystemExit(f"{self.server.name} collects no garbage: {self.runner.log()}")

    def stop(self) -> None:
        """Kills the processes."""
        for process in reversed(self._processes):
            process.end()

    def call(self, method: str, path: str, body: Json | None = None) -> Response:
        """Sends a request."""
        return self._client.request(self.server.endpoint, method, path, body)

    def _follow(self, kind: Kind) -> None:
        for event in Client(timeout=30).watch(self.server.endpoint, f"{kind.path()}?watch&timeoutSeconds=86400"):
            if event["type"] == "ERROR":
                return
            prefix, _, name = event["object"]["metadata"]["name"].partition("-")
            with self._lock:
                self._objects[prefix][name] = event["object"]
                if event["type"] == "DELETED":
                    del self._objects[prefix][name]

    def view(self, prefix: str) -> dict[str, Json]:
        """Returns what is compared of the objects whose names have a prefix, by the rest of the name."""
        with self._lock:
            return {name: self._compared(item) for name, item in self._objects[prefix].items()}

    def _compared(self, item: Json) -> Json:
        metadata = item["metadata"]
        owners = [it | {"uid": self.aliases.get(it["uid"], it["uid"])} for it in metadata.get("ownerReferences", [])]
        view = {
            "uid": self.aliases.get(metadata["uid"]),
            "state": "terminating" if "deletionTimestamp" in metadata else "live",
            "deletionGracePeriodSeconds": metadata.get("deletionGracePeriodSeconds"),
            "finalizers": sorted(metadata.get("finalizers", [])),
            "ownerReferences": owners,
        }
        if item["kind"] == NAMESPACE.name:
            conditions = {it["type"]: it | {"lastTransitionTime": ""} for it in item["status"].get("conditions", [])}
            view |= {"spec": item["spec"], "phase": item["status"]["phase"], "conditions": conditions}
        return view

    def faults(self) -> list[str]:
        """Returns what makes a comparison with this cluster worthless."""
        faults = [f"{process.name} has exited" for process in self._processes if process.crashed()]
        if not all(watch.is_alive() for watch in self._watches):
            faults.append(f"a watch of {self.server.name} has ended")
        deletions = (self.server.directory / f"{self.server.name}-deletions.log").read_text()
        if ("system:serviceaccount:kube-system:" in deletions) != (len(self._processes) == 1):
            faults.append(f"the audit log of {self.server.name} shows the wrong controllers")
        return faults
