"""Seeded pods with scheduling rules and claims, on three nodes of a scenario's own.

Each pod selects one node, so that both schedulers have the same choice: to put it there, to preempt, or to refuse.
"""

import json
from typing import Any

from testbed.client import Json, until

from .clusters import Cluster, path_of
from .scenarios import Move, Scenario
from .steps import Step, annotations, request, send
from .views import WAKE_UP

# Stands for the scenario's namespace, in the names of what has none.
OWN = "$own"
# Each node's rack. The last has none.
RACKS = {"a": "left", "b": "left", "c": None}
HOST = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
CLAIM = "PersistentVolumeClaim"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"


def own(method: str, path: str, body: Json | list[Json]) -> Step:
    """Returns a step of one request, in which `OWN` is replaced."""
    text = json.dumps(body)
    return Step(
        f"{method} {path} {text}",
        lambda cluster, name: send(cluster, method, path.replace(OWN, name), json.loads(text.replace(OWN, name))),
    )


def _await_nodes(cluster: Cluster, namespace: str) -> list[int]:
    def taints() -> list[int]:
        nodes = [it for it in cluster.objects("", "Node") if it["metadata"]["labels"].get("owner") == namespace]
        return [len(node["spec"]["taints"]) for node in nodes if node["status"]["Ready"] == "True"]

    if not until(lambda: taints() == [1] * len(RACKS), 120):
        raise SystemExit(f"the nodes of {namespace} did not become ready")
    return []


class Placement(Scenario):
    """What the scenarios of this module share."""

    def __init__(self, seed: str) -> None:
        super().__init__(seed)
        self.pods: list[str] = []

    def setup(self) -> list[Step]:
        made = []
        for name, rack in RACKS.items():
            labels = {"simulation.test/node": "true", "owner": OWN, "topology.kubernetes.io/region": OWN}
            node = {
                "metadata": {"name": f"{OWN}-{name}", "labels": labels | ({"rack": f"{OWN}-{rack}"} if rack else {})},
                # Whatever happens to the node, other scenarios' pods are refused for the same reason.
                "spec": {"taints": [{"key": OWN, "effect": "NoSchedule"}]},
                "status": {"capacity": {"cpu": "4"}},
            }
            made.append(own("POST", "/api/v1/nodes", node))
        return [*made, Step("wait for the nodes", _await_nodes)]

    def pod(self, nodes: str = "aabc", container: Json | None = None, **spec: Any) -> Step:
        """Creates a pod for one of these nodes."""
        self.pods.append(f"pod{next(self._counter)}")
        spec["containers"] = [{"name": "app", "image": "app"} | (container or {})]
        spec["nodeSelector"] = {HOST: f"{OWN}-{self.pick(*nodes)}"}
        spec["tolerations"] = [{"key": OWN, "operator": "Exists"}, *spec.get("tolerations", [])]
        metadata = {"name": self.pods[-1], "labels": {"app": self.pick("red", "red", "blue")}}
        return own("POST", f"/api/v1/namespaces/{OWN}/pods", {"metadata": metadata, "spec": spec})

    def create(self) -> Step:
        return self.moves()[0]()

    def delete_pod(self) -> Step:
        return request("DELETE", "Pod", self.pods.pop(0)) if self.pods else self.create()


class Affinity(Placement):
    def moves(self) -> list[Move]:
        return [*[self.with_affinity] * 3, self.with_spread, self.with_spread, self.with_port, self.delete_pod]

    def delete_pod(self) -> Step:
        """Leaves one pod waiting. Several may exclude each other, and the stock scheduler retries them in any order."""

        def thin_out(cluster: Cluster, namespace: str) -> list[int]:
            for pod in [it for it in cluster.objects(namespace, "Pod") if "nodeName" not in it["spec"]][:-1]:
                send(cluster, "DELETE", path_of("Pod", namespace, pod["metadata"]["name"]), None)
            return []

        return Step("DELETE all waiting pods but one", thin_out).then(super().delete_pod())

    def term(self) -> Json:
        selector = self.pick(*[{"matchLabels": {"app": app}} for app in ("red", "red", "blue")], {})
        return {"labelSelector": selector, "topologyKey": self.pick(HOST, HOST, "rack")}

    def with_affinity(self) -> Step:
        selected = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": OWN}}}
        terms = [self.term() | self.pick({}, {}, selected, {"namespaces": ["none"]}) for _ in range(self.pick(1, 1, 2))]
        return self.pod(affinity={self.pick("podAffinity", "podAntiAffinity"): {REQUIRED: terms}})

    def with_spread(self) -> Step:
        constraint = self.term() | {
            "maxSkew": self.pick(1, 1, 2),
            "whenUnsatisfiable": "DoNotSchedule",
            "minDomains": self.pick(None, None, 2),
            "nodeAffinityPolicy": self.pick("Ignore", "Ignore", None),
            "nodeTaintsPolicy": self.pick("Honor", None),
        }
        return self.pod(topologySpreadConstraints=[constraint])

    def with_port(self) -> Step:
        port = {"containerPort": 80, "hostPort": 80} | self.pick({}, {}, {"protocol": "UDP"}, {"hostIP": "127.0.0.2"})
        return self.pod("a", {"ports": [port]})


class Preemption(Placement):
    PRIORITIES = range(12)

    def __init__(self, seed: str) -> None:
        super().__init__(seed)
        # Among waiting pods of one priority, the stock scheduler's order depends on their last attempts.
        self._priorities = self.random.sample(self.PRIORITIES, len(self.PRIORITIES))

    def setup(self) -> list[Step]:
        path = "/apis/scheduling.k8s.io/v1/priorityclasses"
        classes = [
            {"metadata": {"name": f"{OWN}-{it}"}, "value": it, "preemptionPolicy": "Never" if it % 5 == 2 else None}
            for it in self.PRIORITIES
        ]
        return [own("POST", path, it) for it in classes] + super().setup()

    def moves(self) -> list[Move]:
        return [*[self.with_priority] * 5, self.delete_pod]

    def with_priority(self) -> Step:
        self._priorities.append(self._priorities.pop(0))
        resources = {"resources": {"requests": {"cpu": self.pick("1", "2", "2", "3")}}}
        return self.pod("a", resources, priorityClassName=f"{OWN}-{self._priorities[-1]}")


class Conditions(Placement):
    def moves(self) -> list[Move]:
        return [self.tolerant, self.tolerant, self.pressure, self.outage, self.delete_pod]

    def tolerant(self) -> Step:
        key = "node.kubernetes.io/" + self.pick("memory-pressure", "disk-pressure", "pid-pressure")
        return self.pod("a", tolerations=[{"key": key, "operator": "Exists"}])

    def pressure(self) -> Step:
        path = f"/status/conditions/{self.pick(0, 1, 2)}/status"
        begin, end = (
            own("PATCH", f"/api/v1/nodes/{OWN}-a/status", [{"op": "replace", "path": path, "value": value}])
            for value in ("True", "False")
        )
        self._queue += [self.tolerant(), end]
        return begin

    def outage(self) -> Step:
        begin, end = (own("PATCH", f"/api/v1/nodes/{OWN}-a", annotations({"unreachable": it})) for it in ("true", None))
        self._queue += [self.delete_pod(), self.tolerant(), end]
        return begin


class Volumes(Placement):
    def __init__(self, seed: str) -> None:
        super().__init__(seed)
        self.claims: list[str] = []

    def setup(self) -> list[Step]:
        ours = {"provisioner": "simulation.test/volumes", "allowVolumeExpansion": True}
        late = {"volumeBindingMode": "WaitForFirstConsumer"}
        rack = {"key": "rack", "values": [f"{OWN}-left"]}
        classes: dict[str, Json] = {
            "now": ours,
            "late": {**ours, **late, "allowedTopologies": [{"matchLabelExpressions": [rack]}]},
            "local": {"provisioner": "kubernetes.io/no-provisioner", **late},
        }
        made = [own("POST", CLASSES, {"metadata": {"name": f"{OWN}-{name}"}} | it) for name, it in classes.items()]
        for size, node in enumerate("aab", 1):
            term = {"matchExpressions": [{"key": HOST, "operator": "In", "values": [f"{OWN}-{node}"]}]}
            spec = {
                "storageClassName": f"{OWN}-local",
                "accessModes": ["ReadWriteOnce"],
                "capacity": {"storage": f"{size}Gi"},
                "local": {"path": "/disk"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }
            made.append(own("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"{OWN}-{size}"}, "spec": spec}))
        hard = {f"{OWN}-barred.storageclass.storage.k8s.io/persistentvolumeclaims": "0"}
        quota = {"metadata": {"name": "claims"}, "spec": {"hard": hard}}
        return [*made, own("POST", f"/api/v1/namespaces/{OWN}/resourcequotas", quota), *super().setup()]

    def moves(self) -> list[Move]:
        return [self.claim, self.consumer, self.consumer, self.ephemeral, self.expand, self.delete_pod]

    def claim_spec(self, *classes: str) -> Json:
        return {
            "storageClassName": f"{OWN}-{self.pick(*classes)}",
            "accessModes": [self.pick("ReadWriteOnce", "ReadWriteOnce", "ReadWriteOncePod")],
            "resources": {"requests": {"storage": self.pick("1Gi", "2Gi")}},
        }

    def claim(self) -> Step:
        step = self.create()
        self._queue.insert(0, self.consumer())
        return step

    def create(self) -> Step:
        self.claims.append(f"claim{next(self._counter)}")
        body = {"metadata": {"name": self.claims[-1]}, "spec": self.claim_spec("now", "late", "local")}
        return own("POST", f"/api/v1/namespaces/{OWN}/persistentvolumeclaims", body)

    def consumer(self) -> Step:
        return self.with_volume({"persistentVolumeClaim": {"claimName": self.claims[-1]}})

    def ephemeral(self) -> Step:
        template = {"metadata": {"labels": {"kind": "scratch"}}, "spec": self.claim_spec("now", "now", "barred")}
        return self.with_volume({"ephemeral": {"volumeClaimTemplate": template}})

    def with_volume(self, source: Json) -> Step:
        """Gates the pod for one step, so that the scheduler does not race with the controllers of its claim."""
        step = self.pod(volumes=[{"name": "disk"} | source], schedulingGates=[{"name": "example.com/gate"}])
        self._queue.append(request("PATCH", "Pod", self.pods[-1], {"spec": {"schedulingGates": None}}))
        return step

    def expand(self) -> Step:
        body = {"spec": {"resources": {"requests": {"storage": f"{2 + next(self._counter)}Gi"}}}}
        step, name = request("PATCH", CLAIM, self.claims[-1], body), self.claims[-1]

        def if_bound(cluster: Cluster, namespace: str) -> list[int]:
            claim = cluster.call("GET", path_of(CLAIM, namespace, name)).body
            if claim["status"]["phase"] != "Bound":
                return []
            # The stock controller announces only an expansion that is still due, so the provisioner is held back.
            volume = f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}"
            provisioner = cluster.call("GET", volume).body["metadata"]["annotations"].get(PROVISIONED_BY)
            send(cluster, "PATCH", volume, {"metadata": {"annotations": {PROVISIONED_BY: "example.com/none"}}})
            refused = step.run(cluster, namespace)
            events = f"{path_of('Event', namespace)}?fieldSelector=reason=ExternalExpanding,involvedObject.name={name}"
            until(lambda: bool(refused or cluster.call("GET", events).body["items"]), 5)
            send(cluster, "PATCH", volume, {"metadata": {"annotations": {PROVISIONED_BY: provisioner}}})
            wake_up = {"metadata": {"annotations": {WAKE_UP: claim["metadata"]["resourceVersion"]}}}
            return refused + send(cluster, "PATCH", path_of(CLAIM, namespace, name), wake_up)

        return Step(step.title, if_bound)


KINDS: dict[str, type[Scenario]] = {it.__name__.lower(): it for it in (Affinity, Preemption, Conditions, Volumes)}
