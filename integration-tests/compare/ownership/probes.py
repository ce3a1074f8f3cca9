"""One piece of work for each built-in controller. A probe starts it, and returns a function that reads the outcome."""

import base64
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from testbed.client import Json

from .clusters import Cluster
from .scenarios import POD_SPEC

BOXES = "/apis/boxes.test/v1"
Outcome = Callable[[], object]


@dataclass
class Site:
    """A probe's namespace, in which the boxes `a` and `b` were created if the aggregated server has ever run."""

    cluster: Cluster
    name: str

    def path(self, plural: str, root: str = "/api/v1") -> str:
        """Returns a collection in the namespace."""
        return f"{root}/namespaces/{self.name}/{plural}"

    def create(self, collection: str, metadata: Json | None = None, **members: object) -> str:
        """Creates an object, by default with the namespace's name, and returns its path."""
        metadata = {"name": self.name} | (metadata or {})
        answer = self.cluster.call("POST", collection, {"metadata": metadata, **members})
        if not answer.ok:
            raise SystemExit(f"{self.name}: {answer}")
        return f"{collection}/{metadata['name']}"

    def read(self, path: str, *keys: str | int) -> Any:
        """Returns a member of an object, or None."""
        answer = self.cluster.call("GET", path)
        found: Any = answer.body if answer.ok else None
        try:
            for key in keys:
                found = found[key]
        except (LookupError, TypeError):
            return None
        return found

    def owned_by(self, path: str) -> Json:
        """Returns the metadata of an object's dependent."""
        owner = self.read(path)
        reference = {key: owner[key] for key in ("apiVersion", "kind")}
        reference |= {key: owner["metadata"][key] for key in ("name", "uid")}
        return {"ownerReferences": [reference | {"controller": True, "blockOwnerDeletion": True}]}

    def delete(self, path: str, policy: str = "Background") -> Outcome:
        """Deletes an object."""
        self.cluster.call("DELETE", path, {"propagationPolicy": policy})
        return lambda: "stays" if self.read(path) else "gone"


def _collected(site: Site, policy: str) -> Outcome:
    owner = site.create(site.path("configmaps"))
    dependent = site.create(site.path("secrets"), site.owned_by(owner))
    state = site.delete(owner, policy)
    return lambda: (state(), "dependent stays" if site.read(dependent) else "dependent gone")


def background(site: Site) -> Outcome:
    """The garbage collector deletes a dependent."""
    return _collected(site, "Background")


def foreground(site: Site) -> Outcome:
    """The garbage collector deletes a dependent, and then its owner."""
    return _collected(site, "Foreground")


def orphan(site: Site) -> Outcome:
    """The garbage collector releases a dependent."""
    return _collected(site, "Orphan")


def namespace(site: Site) -> Outcome:
    """The namespace controller empties a namespace."""
    content, path = site.create(site.path("configmaps")), f"/api/v1/namespaces/{site.name}"
    state = site.delete(path)

    def failures() -> list[str]:
        return [it["reason"] for it in site.read(path, "status", "conditions") or [] if it["status"] == "True"]

    return lambda: (state(), "content stays" if site.read(content) else "content gone", failures())


def account(site: Site) -> Outcome:
    """A namespace gets its service account and its CA, and a Secret gets its token."""
    metadata = {"annotations": {"kubernetes.io/service-account.name": site.name}}
    site.create(site.path("serviceaccounts"))
    secret = site.create(site.path("secrets"), metadata, type="kubernetes.io/service-account-token")
    paths = [site.path("serviceaccounts/default"), site.path("configmaps/kube-root-ca.crt")]
    return lambda: [*(bool(site.read(path)) for path in paths), bool(site.read(secret, "data", "token"))]


def quota(site: Site) -> Outcome:
    """A quota counts local objects, and the boxes."""
    site.create(site.path("secrets"))
    path = site.create(site.path("resourcequotas"), spec={"hard": {"secrets": "5", "count/boxes.boxes.test": "5"}})
    # The stock controller leaves out what it cannot count.
    return lambda: {name: used for name, used in (site.read(path, "status", "used") or {}).items() if used != "0"}


def endpoints(site: Site) -> Outcome:
    """A Service gets Endpoints and a slice, and the Endpoints of one without a selector are mirrored."""
    ports = [{"port": 80}]
    site.create(site.path("services"), spec={"ports": ports, "selector": {"a": "b"}})
    site.create(site.path("services"), {"name": "plain"}, spec={"ports": ports})
    subset = {"addresses": [{"ip": "192.0.2.1"}], "ports": ports}
    site.create(site.path("endpoints"), {"name": "plain"}, subsets=[subset])
    slices = site.path("endpointslices", "/apis/discovery.k8s.io/v1")
    return lambda: (len(site.read(site.path("endpoints"), "items")), len(site.read(slices, "items")))


def _budget(site: Site, metadata: Json) -> Outcome:
    site.create(site.path("pods"), metadata, spec=POD_SPEC)
    path = site.create(site.path("poddisruptionbudgets", "/apis/policy/v1"), spec={"maxUnavailable": 1, "selector": {}})
    return lambda: (site.read(path, "status", "expectedPods"), site.read(path, "status", "conditions", 0, "reason"))


def budget(site: Site) -> Outcome:
    """A disruption budget expects the replicas of a ReplicationController."""
    template = {"metadata": {"labels": {"a": "b"}}, "spec": POD_SPEC | {"restartPolicy": "Always"}}
    owner = site.create(site.path("replicationcontrollers"), spec={"replicas": 3, "template": template})
    return _budget(site, site.owned_by(owner))


def budget_of_box(site: Site) -> Outcome:
    """A disruption budget expects the replicas of a box."""
    box = site.path("boxes/a", BOXES)
    unknown = {"apiVersion": "boxes.test/v1", "kind": "Box", "name": "a", "uid": "a", "controller": True}
    return _budget(site, site.owned_by(box) if site.read(box) else {"ownerReferences": [unknown]})


def certificate(site: Site) -> Outcome:
    """An administrator's request for a kubelet's certificate is approved and signed."""
    command = "openssl req -new -key tls.key -subj /O=system:nodes/CN=system:node:a"
    request = subprocess.check_output(command.split(), cwd=site.cluster.server.directory)
    spec = {"request": base64.b64encode(request).decode(), "usages": ["digital signature", "client auth"]}
    spec["signerName"] = "kubernetes.io/kube-apiserver-client-kubelet"
    path = site.create("/apis/certificates.k8s.io/v1/certificatesigningrequests", spec=spec)
    return lambda: bool(site.read(path, "status", "certificate"))


def bootstrap_token(site: Site) -> Outcome:
    """An expired bootstrap token is deleted."""
    secrets, data = "/api/v1/namespaces/kube-system/secrets", {"expiration": "2020-01-01T00:00:00Z"}
    path = site.create(secrets, type="bootstrap.kubernetes.io/token", stringData=data)
    return lambda: "stays" if site.read(path) else "gone"


def role(site: Site) -> Outcome:
    """A role gets the rules of those that it selects."""
    roles, labels = "/apis/rbac.authorization.k8s.io/v1/clusterroles", {"probe": "role"}
    site.create(roles, {"name": "part", "labels": labels}, rules=[{"nonResourceURLs": ["/a"], "verbs": ["get"]}])
    path = site.create(roles, aggregationRule={"clusterRoleSelectors": [{"matchLabels": labels}]})
    return lambda: site.read(path, "rules")


def volumes(site: Site) -> Outcome:
    """An unused claim, volume and attributes class lose their protection."""
    modes, size = {"accessModes": ["ReadWriteOnce"]}, {"storage": "1Gi"}
    paths = [
        site.create(site.path("persistentvolumeclaims"), spec=modes | {"resources": {"requests": size}}),
        site.create("/api/v1/persistentvolumes", spec=modes | {"capacity": size, "hostPath": {"path": "/a"}}),
        site.create("/apis/storage.k8s.io/v1/volumeattributesclasses", driverName="a", parameters={"a": "b"}),
    ]
    states = [site.delete(path) for path in paths]
    return lambda: [state() for state in states]


def finished_job(site: Site) -> Outcome:
    """A Job is deleted after its time to live."""
    spec = {"ttlSecondsAfterFinished": 0, "template": {"spec": POD_SPEC}}
    path, time = site.create(site.path("jobs", "/apis/batch/v1"), spec=spec), "2020-01-01T00:00:00Z"
    conditions = [{"type": it, "status": "True", "lastTransitionTime": time} for it in ("FailureTarget", "Failed")]
    site.cluster.call("PATCH", f"{path}/status", {"status": {"startTime": time, "conditions": conditions}})
    return lambda: "stays" if site.read(path) else "gone"


# Each with its outcome beside a healthy server, which shows that it tests something.
PROBES: dict[Callable[[Site], Outcome], object] = {
    background: ("gone", "dependent gone"),
    foreground: ("gone", "dependent gone"),
    orphan: ("gone", "dependent stays"),
    namespace: ("gone", "content gone", []),
    account: [True, True, True],
    quota: {"secrets": "1", "count/boxes.boxes.test": "2"},
    endpoints: (2, 2),
    budget: (3, "InsufficientPods"),
    budget_of_box: (4, "InsufficientPods"),
    certificate: True,
    bootstrap_token: "gone",
    role: [{"nonResourceURLs": ["/a"], "verbs": ["get"]}],
    volumes: ["gone"] * 3,
    finished_job: "gone",
}
