"""An error makes the comparison incomplete. It is neither a difference nor a reason to pass."""

import socket
import threading

from faults.chaos.network import Network
from testbed.client import HOST, Json
from testbed.processes import write_kubeconfig

from .cluster import Cluster, named
from .comparison import has, report_of
from .proxy import intercepting

RBAC = "rbac.authorization.k8s.io"
BINDINGS = f"/apis/{RBAC}/v1/clusterrolebindings"
# The requests that the Go server fails.
REFUSED = {
    ("GET", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes"): 403,
    ("GET", "/apis/sample.test/v1"): 429,
    ("POST", "/apis/node.k8s.io/v1/runtimeclasses"): 401,
}


def slow_etcd(cluster: Cluster) -> None:
    """Makes etcd stall for some resources in the middle of a comparison, and the Go server fail some requests."""
    network, first_review = Network(), threading.Lock()
    early, late = (f"http://{HOST}:{network.link(it, 'etcd', cluster.members[1].client_port)}" for it in ("a", "b"))
    overrides = f"--etcd-servers-overrides=/pods#{early},apps/deployments#{early},{RBAC}/clusterrolebindings#{late}"
    rule = {"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"]}
    cluster.call("POST", f"/apis/{RBAC}/v1/clusterroles", named("late", rules=[rule]))
    binding = named("late", roleRef={"kind": "ClusterRole", "name": "late"})
    binding["subjects"] = [{"kind": "Group", "name": "system:authenticated"}]
    granted: list[Json] = []

    def fault(method: str, path: str) -> int | None:
        # The pods have been listed by now, and the Deployments have not.
        if path == "/api/v1/services":
            network.cut("a", ["etcd"])
        if path.endswith("/subjectaccessreviews"):
            with first_review:
                if not granted:
                    network.cut("b", ["etcd"])
                    granted.append(cluster.call("POST", BINDINGS, binding))
        return REFUSED.get((method, path))

    with intercepting(cluster, fault) as kubeconfig:
        report = report_of(cluster, kubeconfig, overrides, "--request-timeout=1s", "--dry-runs")
    network.heal()
    cluster.call("DELETE", f"{BINDINGS}/late")
    _expect(
        report,
        ("general", "Service range"),
        ("discovery", "sample.test/v1"),
        ("objects", "apps/v1 deployments"),
        ("access", "cannot read the sample"),
        ("access", "its etcd fails"),
        ("dryRuns", "a get of pods"),
        ("dryRuns", "401"),
    )


def unreachable_parties(cluster: Cluster) -> None:
    """Takes away an authorization webhook, the identity provider, and all of etcd."""
    with socket.socket() as closed:
        closed.bind((HOST, 0))
        port = closed.getsockname()[1]
        webhook = f"--authorization-webhook-config-file={write_kubeconfig(cluster.directory, 'closed', port)}"
        issuer = f"--oidc-issuer-url=https://{HOST}:{port}"
        report = report_of(cluster, "--authorization-mode=Node,RBAC,Webhook", webhook, issuer)
        _expect(report, ("access", "an authorizer of this server"), ("connections", "identity provider"))
        _expect(report_of(cluster, f"--etcd-servers=http://{HOST}:{port}"), ("general", "cannot reach etcd"))


def _expect(report: Json, *failures: tuple[str, str]) -> None:
    missing = [it for it in failures if not has(report["failures"], *it)]
    assert (report["differences"], missing) == ([], []), f"missing: {missing}, in {report}"
    print(f"{len(failures)} planted errors made the comparison incomplete, and none was taken for a difference")
