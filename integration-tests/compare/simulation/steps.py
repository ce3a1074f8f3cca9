"""What a user does to a namespace, or to the nodes."""

import json
from collections.abc import Callable
from dataclasses import dataclass

from testbed.client import Json, until

from .clusters import NODES, Cluster, path_of
from .views import FREE_POOL, POOL

ANNOTATION = "simulation.test/"
# One of this pool's two nodes is always cordoned, so both schedulers have one choice.
FIXED_POOL = "fixed"


@dataclass(frozen=True)
class Step:
    """An action on a cluster and a namespace. It returns the statuses of the requests that the server refused."""

    title: str
    run: Callable[[Cluster, str], list[int]]

    def then(self, other: "Step") -> "Step":
        """Returns a step that does both, without waiting in between."""
        return Step(f"{self.title}; {other.title}", lambda *where: self.run(*where) + other.run(*where))


def _wake_up(cluster: Cluster, namespace: str) -> list[int]:
    cluster.wake_up(namespace)
    return []


WAKE_UP = Step("wake the controllers", _wake_up)


def send(cluster: Cluster, method: str, path: str, body: Json | list[Json] | None) -> list[int]:
    """Sends a request, and returns its status if the server refused it."""
    response = cluster.call(method, path, body)
    if response.status in (0, 400, 415, 422):
        raise SystemExit(f"{method} {path} {json.dumps(body)}: {response}")
    return [] if response.ok else [response.status]


def request(method: str, kind: str, name: str, body: Json | list[Json] | None = None) -> Step:
    """Returns a step of one request. Without a name, it is for the collection."""
    title = f"{method} {kind} {name} {json.dumps(body) if body else ''}".replace("  ", " ").strip()
    return Step(title, lambda cluster, namespace: send(cluster, method, path_of(kind, namespace, name), body))


def for_some(method: str, kind: str, which: slice, body: Json | None = None) -> Step:
    """Returns a step that sends a request for some objects of a kind."""

    def run(cluster: Cluster, namespace: str) -> list[int]:
        for item in cluster.objects(namespace, kind)[which]:
            # The requests before this one may have removed the object.
            send(cluster, method, path_of(kind, namespace, item["metadata"]["name"]), body)
        return []

    return Step(f"{method} {kind}s[{which.start or ''}:{which.stop or ''}] {json.dumps(body) if body else ''}", run)


def annotations(values: dict[str, str | None]) -> Json:
    """Returns an object or a patch with annotations for the simulated kubelets."""
    return {"metadata": {"annotations": {ANNOTATION + name: value for name, value in values.items()}}}


def delete_first_pod() -> Step:
    """Returns a step that deletes a pod. In a quota it keeps its place, for which its replacement would race."""

    def run(cluster: Cluster, namespace: str) -> list[int]:
        is_contested = any(it["spec"]["hard"]["pods"] != "0" for it in cluster.objects(namespace, "ResourceQuota"))
        for pod in cluster.objects(namespace, "Pod")[:1]:
            path = path_of("Pod", namespace, pod["metadata"]["name"])
            if is_contested:
                send(cluster, "PATCH", path, annotations({"stop-delay": "1h"}))
            send(cluster, "DELETE", path, {"gracePeriodSeconds": 3600} if is_contested else None)
        return []

    return Step("DELETE Pods[:1]", run)


def pod_security(level: str) -> Step:
    """Returns a step that enforces a level of Pod Security."""
    body = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}}
    return Step(f"enforce {level}", lambda cluster, name: send(cluster, "PATCH", f"/api/v1/namespaces/{name}", body))


def config_map(name: str) -> Step:
    """Returns a step that creates a ConfigMap."""
    path, body = "/api/v1/namespaces/{}/configmaps", {"metadata": {"name": name}}
    return Step(f"POST ConfigMap {name}", lambda cluster, space: send(cluster, "POST", path.format(space), body))


def _patch_node(cluster: Cluster, node: str, body: Json) -> list[int]:
    return send(cluster, "PATCH", path_of("Node", "", node), body)


def prepare_nodes(cluster: Cluster) -> None:
    """Divides the nodes into their pools."""
    for node, pool in zip(NODES, [FIXED_POOL, FIXED_POOL, FREE_POOL, FREE_POOL], strict=True):
        cluster.wait_for(path_of("Node", "", node))
        _patch_node(cluster, node, {"metadata": {"labels": {POOL: pool}}, "spec": {"unschedulable": node == NODES[1]}})


def node_readiness(node: str, *, is_ready: bool) -> Step:
    """Returns a step that makes a node fail or recover."""
    body = annotations({"ready": None if is_ready else "false"})
    return Step(f"{node} is {'' if is_ready else 'not '}ready", lambda cluster, _: _patch_node(cluster, node, body))


def _tainted(cluster: Cluster) -> set[str]:
    return {it["metadata"]["name"] for it in cluster.objects("", "Node") if "taints" in it["spec"]}


def drain(node: str, spare: str) -> Step:
    """Returns a step that opens a spare node, and drains another as kubectl does, but with one try for each pod."""

    def run(cluster: Cluster, _: str) -> list[int]:
        _patch_node(cluster, node, {"spec": {"unschedulable": True}})
        _patch_node(cluster, spare, {"spec": {"unschedulable": False}})
        # A scheduler's message names the cordon or its taint.
        until(lambda: _tainted(cluster) & set(NODES) == {node}, 5)
        for pod in cluster.call("GET", f"/api/v1/pods?fieldSelector=spec.nodeName={node}").body["items"]:
            metadata = pod["metadata"]
            if all(owner["kind"] != "DaemonSet" for owner in metadata.get("ownerReferences", [])):
                path = path_of("Pod", metadata["namespace"], metadata["name"])
                send(cluster, "POST", f"{path}/eviction", {"metadata": {"name": metadata["name"]}})
        return []

    return Step(f"uncordon {spare}, drain {node}", run)
