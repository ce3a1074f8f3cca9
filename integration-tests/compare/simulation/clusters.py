"""The two clusters. Both have this project's server and its simulated kubelets."""

import json
import threading
import time
from collections import defaultdict
from pathlib import Path

from testbed.client import Client, Json, Response, until
from testbed.processes import BESIDE_STOCK, START_TIMEOUT, ApiServer, Process, write_kubeconfig

from .views import WAKE_UP, Contents, View

COLLECTIONS = {
    "Deployment": "/apis/apps/v1/deployments",
    "ReplicaSet": "/apis/apps/v1/replicasets",
    "StatefulSet": "/apis/apps/v1/statefulsets",
    "DaemonSet": "/apis/apps/v1/daemonsets",
    "ControllerRevision": "/apis/apps/v1/controllerrevisions",
    "Job": "/apis/batch/v1/jobs",
    "CronJob": "/apis/batch/v1/cronjobs",
    "Pod": "/api/v1/pods",
    "PersistentVolumeClaim": "/api/v1/persistentvolumeclaims",
    "ResourceQuota": "/api/v1/resourcequotas",
    "PodDisruptionBudget": "/apis/policy/v1/poddisruptionbudgets",
    "Node": "/api/v1/nodes",
    "Event": "/api/v1/events",
}
NODES = [f"simulated-node-{number}" for number in range(1, 5)]
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
PROGRAM_FLAGS = [
    "--secure-port=0",
    "--kube-api-qps=1000",
    "--kube-api-burst=1000",
    # A busy machine must not cost them their leases.
    "--leader-elect-lease-duration=120s",
    "--leader-elect-renew-deadline=100s",
]
MANAGER_FLAGS = [
    "--node-monitor-period=300ms",
    "--node-eviction-rate=100",
    "--pvclaimbinder-sync-period=1s",
    # This is the default since 1.35.
    "--feature-gates=DeploymentReplicaSetTerminatingReplicas=true",
]
# The scheduler overlooks some changes. With this, it tries all waiting pods again every 30 seconds.
SCHEDULER_FLAGS = ["--pod-max-in-unschedulable-pods-duration=1s"]
_CONTROLLERS = ["deployment", "replicaset", "statefulset", "daemon-set", "job", "cronjob"]
# Who our workload controllers and our scheduler write as. The stock programs are administrators here.
SIMULATED_USERS = [f"system:serviceaccount:kube-system:{name}-controller" for name in _CONTROLLERS]
SIMULATED_USERS += ["system:kube-scheduler"]
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [{"level": "Metadata", "users": SIMULATED_USERS, "verbs": ["create", "update", "patch", "delete"]}],
}


def path_of(kind: str, namespace: str, name: str = "") -> str:
    """Returns the path of an object, or without a name, of its collection."""
    group, _, resource = COLLECTIONS[kind].rpartition("/")
    return "/".join(filter(None, [group, namespace and f"namespaces/{namespace}", resource, name]))


class Cluster:
    """A server, the stock programs beside it if any, and a copy of its objects that watches keep current."""

    def __init__(self, name: str, directory: Path, binary: Path) -> None:
        self._audit_log = directory / f"{name}-writes.log"
        policy = directory / "writes.json"
        policy.write_text(json.dumps(AUDIT_POLICY))
        flags = [f"--data-dir={name}", f"--simulate-nodes={len(NODES)}", "--controllers=*", BESIDE_STOCK]
        flags += [f"--audit-policy-file={policy}", f"--audit-log-path={self._audit_log}"]
        self.server = ApiServer(name, directory, binary, flags)
        self.programs: list[Process] = []
        self._client = Client(timeout=30)
        self._lock = threading.Lock()
        self._contents = defaultdict[str, Contents](Contents)
        self._watches: list[threading.Thread] = []

    def add_stock_programs(self, peers: Path, manager_flags: list[str]) -> None:
        """Adds the controller manager and the scheduler, for which the server's own must stand down."""
        directory, port = self.server.directory, self.server.endpoint.port
        programs = {"kube-controller-manager": MANAGER_FLAGS + manager_flags, "kube-scheduler": SCHEDULER_FLAGS}
        for program, flags in programs.items():
            process = Process(f"{self.server.name}-{program}", directory)
            kubeconfig = write_kubeconfig(directory, self.server.name, port)
            process.arguments = [str(peers.resolve() / program), f"--kubeconfig={kubeconfig}", *PROGRAM_FLAGS, *flags]
            self.programs.append(process)

    def start(self) -> None:
        """Starts the processes and the watches."""
        self.server.start()
        if not self.server.wait_until(self.server.is_ready, 0.05):
            raise SystemExit(f"{self.server.name} did not start")
        for program in self.programs:
            program.start()
        for kind in COLLECTIONS:
            self._watches.append(threading.Thread(target=self._follow, args=[kind], daemon=True))
            self._watches[-1].start()

    def wait_for_leaders(self) -> None:
        """Waits until the stock programs, if any, hold their leases."""
        for program in self.programs:
            self.wait_for(f"{LEASES}/{Path(program.arguments[0]).name}")

    def hand_over(self, peers: Path) -> None:
        """Ends the stock programs, or starts them if there are none. Returns once their successors have run a pod."""
        if self.programs:
            while self.programs:
                program = self.programs.pop()
                program.end()
                self.call("DELETE", f"{LEASES}/{Path(program.arguments[0]).name}")
        else:
            self.add_stock_programs(peers, [])
            for program in self.programs:
                program.start()
            self.wait_for_leaders()
        labels, spec = {"app": "probe"}, {"containers": [{"name": "app", "image": "probe"}]}
        spec_of_probe = {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
        }
        self.call("POST", path_of("Deployment", "default"), {"metadata": {"name": "probe"}, "spec": spec_of_probe})
        if not until(lambda: any("nodeName" in it["spec"] for it in self.objects("default", "Pod")), START_TIMEOUT):
            raise SystemExit(f"{self.server.name} runs no pods after the hand-over")

    def wait_for(self, path: str) -> None:
        """Waits until an object exists."""
        if not until(lambda: self.call("GET", path).ok, START_TIMEOUT):
            raise SystemExit(f"{self.server.name} has no {path}")

    def stop(self) -> None:
        """Kills the processes."""
        for process in [*self.programs, self.server]:
            process.end()

    def call(self, method: str, path: str, body: Json | list[Json] | None = None) -> Response:
        """Sends a request. A list is a JSON patch."""
        if isinstance(body, list):
            headers = {"Content-Type": "application/json-patch+json"}
            return self._client.request(self.server.endpoint, method, path, json.dumps(body).encode(), headers)
        return self._client.request(self.server.endpoint, method, path, body)

    def _follow(self, kind: str) -> None:
        for event in Client(timeout=30).watch(self.server.endpoint, f"{COLLECTIONS[kind]}?watch&timeoutSeconds=86400"):
            if event["type"] == "ERROR":
                return
            with self._lock:
                self._contents[event["object"]["metadata"].get("namespace", "")].record(event["type"], event["object"])

    def view(self, namespace: str) -> View:
        """Returns what is compared of a namespace. The nodes are in the namespace without a name."""
        with self._lock:
            return self._contents[namespace].view()

    def objects(self, namespace: str, kind: str) -> list[Json]:
        """Returns objects in an order that is the same in both clusters."""
        with self._lock:
            return self._contents[namespace].objects(kind)

    def wake_up(self, namespace: str) -> None:
        """Makes the controllers look at a namespace's objects, without waiting for a backoff or a resync."""
        patch = {"metadata": {"annotations": {WAKE_UP: str(time.time())}}}
        for kind in ("ReplicaSet", "StatefulSet", "DaemonSet", "Job", "PodDisruptionBudget"):
            for item in self.objects(namespace, kind):
                self.call("PATCH", path_of(kind, namespace, item["metadata"]["name"]), patch)

    def faults(self) -> list[str]:
        """Returns what makes a comparison with this cluster worthless."""
        faults = [f"{process.name} has exited" for process in [self.server, *self.programs] if process.crashed()]
        if not all(watch.is_alive() for watch in self._watches):
            faults.append(f"a watch of {self.server.name} has ended")
        lines = self._audit_log.read_text().splitlines() if self._audit_log.exists() else []
        writers = {user for user in SIMULATED_USERS if any(f'"{user}"' in line for line in lines)}
        if self.programs:
            faults += [f"{user} did not stand down" for user in sorted(writers)]
        elif not writers:
            faults.append(f"the audit log of {self.server.name} lacks the writes of the simulated controllers")
        return faults
