"""Asks the Go server about the pods and claims of workloads.

The real controllers would race for a quota, and create nothing for a CronJob or without nodes.
"""

from collections.abc import Iterator
from pathlib import Path

from testbed.client import Client, Endpoint, Json

from .corpus import WORKLOADS, Document

# A broken variant may ask for 70,000 replicas.
MAX_REPLICAS = 200


def refusals(files: dict[Path, Document], server: Endpoint) -> dict[str, str]:
    """Returns the first refusal of a pod or a claim for each of the applied files, by the file's name."""
    client, errors = Client(timeout=60), {}

    def items(path: str) -> list[Json]:
        return list(client.request(server, "GET", path).body["items"])

    stored = {
        (kind, each["metadata"].get(key)): each
        for (_, kind), path in WORKLOADS.items()
        for each in items(path)
        for key in ("generateName", "name")
    }
    with_quota = {each["metadata"]["namespace"] for each in items("/api/v1/resourcequotas")}
    for file, document in files.items():
        if document.type not in WORKLOADS:
            continue
        kind, workload = document.type[1], stored[document.identity]
        spec, namespace = workload["spec"], workload["metadata"]["namespace"]
        if spec.get("suspend") or 0 in (spec.get("replicas"), spec.get("parallelism")):
            continue
        for path, body in _references(_template(workload)["spec"], namespace):
            client.request(server, "POST", path, body)
        # The pods of a job end, and so give their quota back.
        is_charged = namespace in with_quota and kind not in ("Job", "CronJob")
        count, query = (min(spec.get("replicas", 1), MAX_REPLICAS), "") if is_charged else (1, "?dryRun=All")
        for resource, body in (each for index in range(count) for each in _replica(kind, workload, index)):
            response = client.request(server, "POST", f"/api/v1/namespaces/{namespace}/{resource}{query}", body)
            if response.refused or response.unknown:
                raise SystemExit(f"{file}: {response}")
            # A controller adopts what exists already.
            if not response.ok and response.body["reason"] != "AlreadyExists":
                errors[file.name] = f"its {resource}: {response.body['message'][:1000]}"
                break
    return errors


def _template(workload: Json) -> Json:
    return dict(workload["spec"].get("jobTemplate", workload)["spec"]["template"])


def _references(spec: Json, namespace: str) -> Iterator[tuple[str, Json]]:
    """Yields the objects that a workload's pod names, which `validate` assumes that the cluster may have."""
    if name := spec.get("serviceAccountName"):
        yield f"/api/v1/namespaces/{namespace}/serviceaccounts", {"metadata": {"name": name}}
    if name := spec.get("priorityClassName"):
        yield "/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": name}}
    if name := spec.get("runtimeClassName"):
        yield "/apis/node.k8s.io/v1/runtimeclasses", {"metadata": {"name": name}, "handler": "runc"}


def _replica(kind: str, workload: Json, index: int) -> Iterator[tuple[str, Json]]:
    """Yields the claims and the pod of one replica, each with its resource."""
    template, name = _template(workload), workload["metadata"]["name"]
    metadata = {key: template["metadata"].get(key) for key in ("labels", "annotations", "finalizers")}
    if kind != "StatefulSet":
        yield "pods", {"metadata": metadata | {"generateName": f"{name}-"}, "spec": template["spec"]}
        return
    pod = f"{name}-{index}"
    claims = {each["metadata"].get("name", ""): each for each in workload["spec"].get("volumeClaimTemplates", [])}
    volumes = [each for each in template["spec"].get("volumes", []) if each["name"] not in claims]
    for volume, claim in claims.items():
        named = claim["metadata"] | {"name": f"{volume}-{pod}", "namespace": workload["metadata"]["namespace"]}
        volumes.append({"name": volume, "persistentVolumeClaim": {"claimName": named["name"]}})
        yield "persistentvolumeclaims", {"metadata": named, "spec": claim["spec"]}
    spec = template["spec"] | {"volumes": volumes, "hostname": pod, "subdomain": workload["spec"].get("serviceName")}
    yield "pods", {"metadata": metadata | {"name": pod}, "spec": spec}
