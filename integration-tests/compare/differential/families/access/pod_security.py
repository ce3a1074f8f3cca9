"""Pods and workloads in namespaces with drawn levels and versions of the Pod Security Standards."""

import random
from pathlib import Path

import yaml

from testbed.client import Json

from ...case import DRY_RUN, Case
from ...edits import put
from ...material import Resource, root
from ...steps import MERGE
from . import grants, users
from .users import NAMES
from .world import settle

DATA = yaml.load(Path(__file__).with_name("pod_security.yaml").read_text(), yaml.CSafeLoader)
LABEL = "pod-security.kubernetes.io"
LEVELS = ["privileged", "baseline", "baseline", "restricted", "restricted", "restricted"]
# The releases that changed a check, the ones before them, and one from the future.
VERSIONS = ["latest"] * 8 + [f"v1.{it}" for it in (0, 7, 8, 18, 19, *range(21, 38), 34, 35, 99)]
REQUESTS = 250
TENANT = users.proxied(users.ANN)
PATCHING = TENANT | {"Content-Type": MERGE}


def pod_security(case: Case, resources: list[Resource]) -> None:
    """Stores pods, labels their namespaces, and has a tenant write pods, workloads and other labels."""
    rng = case.rng
    pods = [(space, name) for space in NAMES for name in NAMES]
    _allow_tenant(case)
    for space in NAMES:
        case.set_up("/api/v1/namespaces", {"metadata": {"name": space}})
        case.set_up(f"/api/v1/namespaces/{space}/serviceaccounts", {"metadata": {"name": "default"}})
    settle(case)
    for space, name in pods:
        case.send("POST", f"/api/v1/namespaces/{space}/pods", put(_pod(rng), ("metadata", "name"), name))
    for space in NAMES:
        case.send("PATCH", f"/api/v1/namespaces/{space}", _labels(rng), headers={"Content-Type": MERGE})
    settle(case)
    workloads = [it for it in resources if it.plural in DATA["workloads"]]
    for _ in range(REQUESTS):
        space, name = rng.choice(pods)
        path = f"/api/v1/namespaces/{space}"
        sort = rng.choices(["pod", "workload", "update", "debug", "labels"], [12, 3, 1, 1, 2])[0]
        if sort == "pod":
            pod = put(_pod(rng), ("metadata", "name"), users.NEW)
            case.send("POST", f"{path}/pods", pod, DRY_RUN, headers=TENANT)
        elif sort == "workload":
            resource = rng.choice(workloads)
            collection = f"{root(resource.api_version)}/namespaces/{space}/{resource.plural}"
            case.send("POST", collection, _workload(rng, resource.plural), DRY_RUN, headers=TENANT)
        elif sort == "update":
            case.send("PATCH", f"{path}/pods/{name}", rng.choice(DATA["updates"]), DRY_RUN, headers=PATCHING)
        elif sort == "debug":
            context = _pod(rng)["spec"]["containers"][0].get("securityContext")
            patch = {"spec": {"ephemeralContainers": [{"name": "debug", "image": "a", "securityContext": context}]}}
            case.send("PATCH", f"{path}/pods/{name}/ephemeralcontainers", patch, DRY_RUN, headers=PATCHING)
        else:
            labels = rng.choices([_labels(rng), {"metadata": {"labels": rng.choice(DATA["bad labels"])}}], [6, 1])[0]
            case.send("PATCH", path, labels, DRY_RUN, headers=PATCHING)


def _allow_tenant(case: Case) -> None:
    rule = {"verbs": ["create", "patch"], "apiGroups": ["*"], "resources": ["*"]}
    binding = {"subjects": [{"kind": "User", "name": users.ANN}], "roleRef": {"kind": "ClusterRole", "name": "$name"}}
    case.set_up(f"/apis/{grants.RBAC}/v1/clusterroles", {"metadata": {"name": "$name"}, "rules": [rule]})
    case.set_up(f"/apis/{grants.RBAC}/v1/clusterrolebindings", {"metadata": {"name": "$name"}} | binding)


def _labels(rng: random.Random) -> Json:
    """Returns a merge patch that sets or removes each label."""
    labels = {}
    for mode in ("enforce", "audit", "warn"):
        labels[f"{LABEL}/{mode}"] = rng.choice([*LEVELS, None])
        labels[f"{LABEL}/{mode}-version"] = rng.choice([*VERSIONS, *[None] * 8])
    return {"metadata": {"labels": labels}}


def _pod(rng: random.Random) -> Json:
    """Returns the pod that every standard allows, with up to three changes."""
    pod: Json = DATA["pod"]
    for change in rng.sample(DATA["changes"] + DATA["recent changes"] * 3, rng.choice([0, 1, 1, 1, 2, 2, 3])):
        pod = _merged(pod, change)
    # Merging is simpler with the containers outside their lists.
    spec = pod["spec"] | {"containers": [pod["container"]]}
    if "init" in pod:
        spec["initContainers"] = [_merged(DATA["pod"]["container"], pod["init"] | {"name": "init"})]
    return {"metadata": pod["metadata"], "spec": spec}


def _merged(value: Json, change: Json) -> Json:
    """Applies a JSON merge patch."""
    merged = dict(value)
    for name, member in change.items():
        merged[name] = _merged(value.get(name, {}), member) if isinstance(member, dict) else member
    return {name: member for name, member in merged.items() if member is not None}


def _workload(rng: random.Random, plural: str) -> Json:
    shape = DATA["workloads"][plural]
    path = tuple(shape["template"].split("."))
    template = _merged(_pod(rng), shape.get("pod", {}))
    return dict(put({"metadata": {"name": users.NEW}} | shape.get("members", {}), path, template))
