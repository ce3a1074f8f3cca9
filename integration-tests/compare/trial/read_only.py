"""A server with `--read-only` and the Go server's flags serves what it should, and changes nothing."""

import signal
from collections.abc import Iterator
from pathlib import Path

from testbed.client import Client, Endpoint, Json, Response, until
from testbed.processes import Process

from .cluster import CRDS, DEFAULT, LAMP, LAMPS, Cluster, definition, named, pod

OURS = Endpoint("ours", 19002)
# Each would write to etcd or to a file, sooner than by default.
HAZARDS = [
    "--etcd-compaction-interval=1s",
    "--controllers=*",
    "--migrate-custom-resources",
    "--debug-socket-path=socket",
]
LABEL = {"metadata": {"labels": {"changed": "yes"}}}
Call = tuple[str, str, Json | None]

SERVED: list[Call] = [
    ("GET", f"{DEFAULT}/secrets/password", None),
    ("GET", f"{DEFAULT}/pods/web/log", None),
    ("GET", "/apis/trial.test/v2/gears/one", None),
    ("GET", f"{LAMPS}/one", None),
    ("GET", "/openapi/v3", None),
    ("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "any"}}),
    ("POST", "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", {"spec": {"namespace": "default"}}),
    ("POST", f"{DEFAULT}/pods?dryRun=All", pod("new")),
    ("POST", f"{DEFAULT}/services?dryRun=All", named("new", spec={"type": "NodePort", "ports": [{"port": 80}]})),
    ("POST", f"{CRDS}?dryRun=All", definition("New", {"strategy": "None"})),
    ("POST", f"{DEFAULT}/pods/web/eviction?dryRun=All", named("web", apiVersion="policy/v1", kind="Eviction")),
    ("PATCH", f"{DEFAULT}/pods/web?dryRun=All", LABEL),
    ("DELETE", f"{DEFAULT}/pods/web", {"dryRun": ["All"]}),
]
REFUSED: list[Call] = [
    ("POST", f"{DEFAULT}/pods", pod("new")),
    ("POST", f"{DEFAULT}/services", named("new", spec={"type": "NodePort", "ports": [{"port": 80}]})),
    ("PATCH", f"{DEFAULT}/pods/web/status", {"status": {"phase": "Failed"}}),
    ("PATCH", "/apis/apps/v1/namespaces/default/deployments/one/scale", {"spec": {"replicas": 7}}),
    ("DELETE", f"{DEFAULT}/pods", None),
    # Options in the body replace those in the query.
    ("DELETE", f"{DEFAULT}/pods/web?dryRun=All", {"gracePeriodSeconds": 0}),
    ("POST", f"{DEFAULT}/pods/web/eviction", named("web", apiVersion="policy/v1", kind="Eviction")),
    ("POST", f"{DEFAULT}/pods/one/binding", named("one", target={"name": "node"})),
    ("POST", f"{DEFAULT}/serviceaccounts/one/token", {"spec": {}}),
    ("POST", f"{DEFAULT}/serviceaccounts/one/token?dryRun=All", {"spec": {}}),
    *(
        (method, f"{DEFAULT}/pods/web/{it}", None)
        for it in ("exec", "attach", "portforward", "proxy/")
        for method in ("GET", "POST")
    ),
    ("GET", "/api/v1/nodes/node/proxy/pods", None),
    ("GET", f"{DEFAULT}/services/one/proxy/", None),
    ("POST", LAMPS, named("new", **LAMP)),
    ("DELETE", f"{LAMPS}/one?dryRun=All", None),
    ("GET", f"{LAMPS}/one/proxy/", None),
]


def check(cluster: Cluster) -> None:
    """Raises an AssertionError at the first fault."""
    server, client = Process("ours", cluster.directory), Client(timeout=60)
    server.arguments = [str(cluster.binary), *cluster.flags, *HAZARDS, "--read-only", f"--secure-port={OURS.port}"]
    files, writes = _files(cluster.directory), len(cluster.callee.writes)
    server.start()
    assert server.wait_until(lambda: client.request(OURS, "GET", "/readyz").ok), server.log()

    def send(method: str, path: str, body: Json | None = None) -> Response:
        return client.request(OURS, method, path, body)

    for call in SERVED:
        assert (response := send(*call)).ok, f"{call}: {response}"
    refused = [*REFUSED, *_writes_of_every_resource(client)]
    for call in refused:
        response = send(*call)
        assert (response.status, "--read-only" in str(response.body)) == (403, True), f"{call}: {response}"
    assert not cluster.callee.writes[writes:], "a webhook was told of a real write"
    assert not [it for it in cluster.callee.paths if it.startswith(("/exec", "/attach", "/portForward", "/pods"))]
    assert _files(cluster.directory) == files, set(_files(cluster.directory).items()) - set(files.items())

    # It follows the life of a CRD without taking part in it.
    cluster.call("POST", CRDS, definition("Bolt", {"strategy": "None"}))
    bolts = "/apis/trial.test/v1/bolts"
    assert until(lambda: send("GET", bolts).ok and client.request(cluster.go.endpoint, "GET", bolts).ok, 60)
    version = send("GET", bolts).body["metadata"]["resourceVersion"]
    cluster.call("POST", bolts, named("one", apiVersion="trial.test/v1", kind="Bolt"))
    assert next(client.watch(OURS, f"{bolts}?watch=1&timeoutSeconds=60&resourceVersion={version}"))["type"] == "ADDED"
    cluster.call("DELETE", f"{CRDS}/bolts.trial.test")
    assert until(lambda: send("GET", bolts).status == 404, 60)

    assert server.end(signal.SIGTERM) == 0
    lines = (cluster.directory / "ours.log").read_text().splitlines()
    assert any('"auditID"' in it for it in lines), "nothing was audited"
    own_writes = [
        it for it in lines if ("opened read-only" in it or "runs with --read-only" in it) and "auditID" not in it
    ]
    assert not own_writes, own_writes
    print(f"--read-only served {len(SERVED)} requests, and refused {len(refused)}")


def _writes_of_every_resource(client: Client) -> Iterator[Call]:
    """Yields an update, a patch and a deletion of one object of each resource in discovery."""
    groups = client.request(OURS, "GET", "/apis").body["groups"]
    for root in ["/api/v1", *(f"/apis/{it['groupVersion']}" for group in groups for it in group["versions"])]:
        for resource in client.request(OURS, "GET", root).body.get("resources", []):
            if "watch" in resource["verbs"]:
                items = client.request(OURS, "GET", f"{root}/{resource['name']}").body["items"]
                for item in sorted(items, key=lambda it: it["metadata"]["name"] != "one")[:1]:
                    scope = f"/namespaces/{item['metadata']['namespace']}" if resource["namespaced"] else ""
                    path = f"{root}{scope}/{resource['name']}/{item['metadata']['name']}"
                    yield from [("PUT", path, item), ("PATCH", path, LABEL), ("DELETE", path, None)]


def _files(directory: Path) -> dict[str, int]:
    """Returns when each entry of the servers' directory was changed. The Go server's audit log is one of them."""
    return {
        it.name: it.stat().st_mtime_ns for it in directory.iterdir() if it.name not in ("go.log", "ours.log", "running")
    }
