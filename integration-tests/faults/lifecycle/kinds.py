"""Generates objects of every built-in kind, from the samples of the suite's `every_kind.yaml`."""

import base64
import copy
import subprocess
from pathlib import Path
from random import Random
from typing import Any

import yaml

from testbed import TESTS
from testbed.client import Json

from .api import Api, Resource
from .model import merged
from .schemas import TEXTS

SAMPLES = TESTS / "tests/suite/every_kind.yaml"
INT32, INT64 = 2**31 - 1, 2**63 - 1
TIMES = [
    "0001-01-01T00:00:01",
    "1969-12-31T23:59:59",
    "1970-01-01T00:00:00",
    "2262-04-12T00:00:00",
    "9999-12-31T23:59:59",
]
BYTES = [base64.b64encode(data).decode() for data in (b"", b"\0", bytes(range(256)), b"k8s\0")]
QUANTITIES = ["1", "1m", "1Ei", "9223372036854775807", "1e30"]
# Valid values at the edges of a field's type, by kind and path.
EXTREMES: dict[str, dict[str, list[Any]]] = {
    "ConfigMap": {"data.text": TEXTS, "binaryData.bytes": BYTES, "immutable": [False, True]},
    "Secret": {"data.bytes": BYTES},
    "ControllerRevision": {"revision": [0, INT64], "data.text": TEXTS, "data.number": [-INT64, 0.1, None]},
    "Deployment": {"spec.replicas": [0, INT32], "spec.revisionHistoryLimit": [0, INT32]},
    "StatefulSet": {"spec.replicas": [0, INT32], "spec.ordinals.start": [0, INT32]},
    "ReplicationController": {"spec.replicas": [0, INT32]},
    "Job": {"spec.activeDeadlineSeconds": [1, INT64], "spec.backoffLimit": [0, INT32]},
    "CronJob": {"spec.startingDeadlineSeconds": [0, INT64], "spec.suspend": [False, True]},
    "Pod": {"spec.terminationGracePeriodSeconds": [0, INT64], "spec.securityContext.runAsUser": [0, INT32]},
    "Lease": {"spec.renewTime": [f"{time}.999999Z" for time in TIMES], "spec.leaseTransitions": [0, INT32]},
    "HorizontalPodAutoscaler": {"spec.maxReplicas": [1, INT32]},
    "PodDisruptionBudget": {"spec.minAvailable": [0, INT32, "100%"]},
    "PriorityClass": {"value": [-INT32 - 1, 0, 10**9], "description": TEXTS[1:]},
    "CSIStorageCapacity": {"capacity": QUANTITIES},
    "PersistentVolume": {"spec.capacity.storage": QUANTITIES},
    "ResourceSlice": {"spec.pool.generation": [0, INT64]},
}


class Kinds:
    """The resources that the server stores, each with a sample."""

    def __init__(self, api: Api, key_file: Path) -> None:
        documents = yaml.load_all(SAMPLES.read_text(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        samples = {(item["apiVersion"], item["kind"]): item for item in [*documents, _signing_request(key_file)]}
        self.resources = _stored_resources(api)
        if missing := [each.path() for each in self.resources if (each.api_version, each.kind) not in samples]:
            raise RuntimeError(f"{SAMPLES.name} has no sample for {', '.join(missing)}")
        self._samples = {each: samples[each.api_version, each.kind] for each in self.resources}

    def named(self, kind: str) -> Resource:
        """Returns the first resource of a kind."""
        return next(resource for resource in self.resources if resource.kind == kind)

    def generate(self, random: Random, resource: Resource, number: int, namespace: str) -> Json:
        """Returns an object. Its name depends only on its resource and the number, which is below 65,536."""
        sample = copy.deepcopy(self._samples[resource])
        # The versions of a kind share their objects.
        sample["metadata"] = {"name": f"{resource.kind.lower()}-{self.resources.index(resource)}-{number}"}
        item: Json = merged(sample, _adaptation(resource, number, namespace))
        for path, values in EXTREMES.get(resource.kind, {}).items():
            if random.random() < 0.7:
                *parents, last = path.split(".")
                place = item
                for parent in parents:
                    place = place.setdefault(parent, {})
                place[last] = random.choice(values)
        return item


def _adaptation(resource: Resource, number: int, namespace: str) -> Json:
    """Returns a patch that makes a sample fit its number and namespace."""
    match resource.kind:
        case "Secret":
            return {"stringData": None}
        case "Event":
            return {"regarding" if resource.group else "involvedObject": {"namespace": namespace}}
        case "Endpoints":
            # At its start, the endpoints controller deletes others that have no Service, as upstream.
            return {"metadata": {"annotations": {"control-plane.alpha.kubernetes.io/leader": "{}"}}}
        case "IPAddress":
            return {"metadata": {"name": f"10.78.{number // 256}.{number % 256}"}}
        case "APIService":
            # One whose server is down would hold up the deletion of namespaces, as upstream.
            spec = {"group": f"none{number}.example.com", "service": None, "insecureSkipTLSVerify": None}
            return {"metadata": {"name": f"v1.{spec['group']}"}, "spec": spec}
    return {}


def _stored_resources(api: Api) -> list[Resource]:
    versions = [each["groupVersion"] for group in api.get("/apis").body["groups"] for each in group["versions"]]
    return sorted(
        Resource(version, each["name"], each["kind"], each["namespaced"])
        for version in ["v1", *versions]
        for each in api.get("/api/v1" if version == "v1" else f"/apis/{version}").body["resources"]
        if "/" not in each["name"] and {"create", "list"} <= set(each["verbs"])
    )


def _signing_request(key_file: Path) -> Json:
    pem = subprocess.check_output(["openssl", "req", "-new", "-key", key_file, "-subj", "/CN=lifecycle"])
    spec = {"request": base64.b64encode(pem).decode(), "signerName": "example.com/signer", "usages": ["client auth"]}
    return {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "spec": spec}
