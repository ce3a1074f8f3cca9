"""Compares the built-in controllers with the stock ones, beside an aggregated API in each of its states."""

import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed.client import HOST, until
from testbed.processes import write_server_files

from .clusters import Cluster
from .probes import BOXES, PROBES, Site

STATES = ["healthy", "dead", "never-started"]
# Those that have a probe.
CONTROLLERS = """
    namespace serviceaccount serviceaccount-token root-ca-certificate-publisher garbage-collector resourcequota
    endpoints endpointslice endpointslice-mirroring disruption certificatesigningrequest-approving
    certificatesigningrequest-signing token-cleaner clusterrole-aggregation persistentvolumeclaim-protection
    persistentvolume-protection volumeattributesclass-protection ttl-after-finished
"""
# The seconds in which a stock controller has repeated its discovery.
DISCOVERY = 35
# By state and probe: our outcome, and the reason.
ACCEPTED: dict[tuple[str, str], tuple[object, str]] = {
    ("dead", "quota"): ({"secrets": "1"}, "the stock one counts the boxes of a new quota in its outdated cache"),
}
SIGNING = ["--cluster-signing-cert-file=tls.crt", "--cluster-signing-key-file=tls.key"]
BOX = {"apiVersion": "boxes.test/v1", "kind": "Box", "spec": {"replicas": 4}}
SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"


def _start_boxes(boxes: Cluster) -> None:
    """Starts another of this project's servers, which serves boxes by a CRD."""
    flags = boxes.server.arguments
    flags += ["--requestheader-client-ca-file=tls.crt", "--requestheader-username-headers=X-Remote-User"]
    flags += ["--authorization-mode=AlwaysAllow", "--disable-admission-plugins=NamespaceLifecycle"]
    flags.remove("--authorization-mode=Node,RBAC")
    boxes.start()
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"scale": scale}}
    spec = {"group": "boxes.test", "names": {"plural": "boxes", "kind": "Box"}, "scope": "Namespaced"}
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    Site(boxes, "boxes.boxes.test").create(definitions, spec=spec | {"versions": [version]})


def _wait_for_availability(site: Site, status: str) -> None:
    def holds() -> bool:
        site.read(BOXES)
        return bool(site.read(f"{SERVICES}/v1.boxes.test", "status", "conditions", 0, "status") == status)

    if not until(holds, 60, 0.3):
        raise SystemExit(f"{site.cluster.server.name}: the APIService's condition is not {status}")


def _outcomes(cluster: Cluster, boxes: Cluster, state: str) -> dict[str, object]:
    cluster.start()
    cluster.wait_for_collector()
    if state != "never-started":
        _start_boxes(boxes)
    home = Site(cluster, "default")
    home.create(home.path("services"), spec={"type": "ExternalName", "externalName": HOST})
    spec = {"group": "boxes.test", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1}
    spec["service"] = {"namespace": "default", "name": "default", "port": boxes.server.endpoint.port}
    home.create(SERVICES, {"name": "v1.boxes.test"}, spec=spec | {"insecureSkipTLSVerify": True})
    _wait_for_availability(home, "False" if state == "never-started" else "True")
    sites = {probe: Site(cluster, probe.__name__.replace("_", "-")) for probe in PROBES}
    for site in sites.values():
        site.create("/api/v1/namespaces")
        for name in "ab" if state != "never-started" else "":
            site.create(site.path("boxes", BOXES), {"name": name}, **BOX)
    time.sleep(DISCOVERY)
    if state == "dead":
        boxes.stop()
        _wait_for_availability(home, "False")
        time.sleep(DISCOVERY)
    outcomes = {probe: probe(site) for probe, site in sites.items()}
    until(lambda: all(outcomes[probe]() == healthy for probe, healthy in PROBES.items()), DISCOVERY, 2)
    return {probe.__name__: outcome() for probe, outcome in outcomes.items()}


def _play(arguments: argparse.Namespace, state: str, side: str) -> dict[str, object]:
    directory = Path(tempfile.mkdtemp(prefix=f"{state}-{side}-", dir=arguments.out)).resolve()
    write_server_files(directory)
    server, controllers = arguments.server.resolve(), ",".join(f"{name}-controller" for name in CONTROLLERS.split())
    is_stock = side == "stock" or arguments.stock_against_stock
    cluster = Cluster(side, directory, server, arguments.peers.resolve() if is_stock else None, controllers)
    cluster.server.arguments += ["--proxy-client-cert-file=tls.crt", "--proxy-client-key-file=tls.key"]
    cluster.runner.arguments += SIGNING
    if is_stock:
        cluster.runner.arguments += ["--root-ca-file=tls.crt", "--service-account-private-key-file=tls.key"]
    boxes = Cluster("boxes", directory, server, None, "")
    try:
        return _outcomes(cluster, boxes, state)
    finally:
        cluster.stop()
        boxes.stop()


def compare(arguments: argparse.Namespace) -> bool:
    """Prints each probe's outcomes, and returns whether the clusters agree."""
    with ThreadPoolExecutor(2 * len(STATES)) as pool:
        runs = {state: [pool.submit(_play, arguments, state, side) for side in ("ours", "stock")] for state in STATES}
    agree = True
    for state, both in runs.items():
        for probe, healthy in PROBES.items():
            ours, stock = (run.result()[probe.__name__] for run in both)
            meant, reason = ACCEPTED.get((state, probe.__name__), (healthy if state == "healthy" else stock, ""))
            passes = ours == meant and (ours == stock or bool(reason))
            agree &= passes
            shown = f"{ours}" if ours == stock else f"ours {ours}, stock {stock}; {reason}"
            print(f"{'ok' if passes else 'FAILED':7}{state:15}{probe.__name__:17}{shown}")
    return agree
