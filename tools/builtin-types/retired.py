"""Definitions of versions that are no longer served but may still be stored, where their protobuf differs from v1's.

Each is a v1 definition with some members removed (None) or replaced. They belong to no kind, so nothing serves them.
"""

import json
from collections.abc import Iterator
from typing import Any

Facts = dict[str, Any]


def one(number: int, ref: str, **more: bool) -> Facts:
    return {"proto": [number, f"k8s.io.api.{ref}"], "ref": ref, **more}


def many(number: int, ref: str) -> Facts:
    return {"proto": [number, f"repeated k8s.io.api.{ref}"], "list": {"ref": ref}}


def text(number: int) -> Facts:
    return {"proto": [number, "string"], "type": "string"}


def texts(number: int) -> Facts:
    return {"proto": [number, "repeated string"], "list": {"type": "string"}}


def int64(number: int) -> Facts:
    return {"proto": [number, "int64"], "type": "integer", "format": "int64"}


EXT = "extensions.v1beta1."
PORT = "apimachinery.pkg.util.intstr.IntOrString"
DEPLOYMENT = ("apps.v1.Deployment", {"spec": one(2, EXT + "DeploymentSpec", keep=True)})
INGRESS = ("networking.v1.Ingress", {"spec": one(2, EXT + "IngressSpec", keep=True)})
RULES = {"rules": many(2, "rbac.v1alpha1.PolicyRule")}

# By name: the v1 definition it derives from, if any, and the members that differ.
RETIRED: dict[str, tuple[str | None, dict[str, Any]]] = {
    "apps.v1beta1.Deployment": DEPLOYMENT,
    "discovery.v1beta1.EndpointSlice": (
        "discovery.v1.EndpointSlice",
        {"endpoints": many(2, "discovery.v1beta1.Endpoint")},
    ),
    "discovery.v1beta1.Endpoint": (
        "discovery.v1.Endpoint",
        {
            "deprecatedTopology": None,
            "zone": None,
            "topology": {"proto": [5, "map<string,string>"], "map": {"type": "string"}},
            "hints": one(7, "discovery.v1.EndpointHints", pointer=True),
        },
    ),
    EXT + "DaemonSet": ("apps.v1.DaemonSet", {"spec": one(2, EXT + "DaemonSetSpec", keep=True)}),
    EXT + "DaemonSetSpec": ("apps.v1.DaemonSetSpec", {"templateGeneration": int64(5)}),
    EXT + "Deployment": DEPLOYMENT,
    EXT + "DeploymentSpec": ("apps.v1.DeploymentSpec", {"rollbackTo": one(8, EXT + "RollbackConfig", pointer=True)}),
    EXT + "Ingress": INGRESS,
    EXT + "IngressSpec": (
        "networking.v1.IngressSpec",
        {
            "defaultBackend": None,
            "backend": one(1, EXT + "IngressBackend", pointer=True),
            "rules": many(3, EXT + "IngressRule"),
        },
    ),
    EXT + "IngressRule": (
        "networking.v1.IngressRule",
        {"http": {"pointer": True, "ref": EXT + "HTTPIngressRuleValue"}},
    ),
    EXT + "HTTPIngressRuleValue": (None, {"paths": many(1, EXT + "HTTPIngressPath")}),
    EXT + "HTTPIngressPath": ("networking.v1.HTTPIngressPath", {"backend": one(2, EXT + "IngressBackend", keep=True)}),
    EXT + "IngressBackend": (
        "networking.v1.IngressBackend",
        {"service": None, "serviceName": text(1), "servicePort": {"proto": [2, f"k8s.io.{PORT}"], "ref": PORT}},
    ),
    "networking.v1beta1.Ingress": INGRESS,
    "node.v1alpha1.RuntimeClass": (
        "node.v1.RuntimeClass",
        {
            "handler": None,
            "overhead": None,
            "scheduling": None,
            "spec": one(2, "node.v1alpha1.RuntimeClassSpec", keep=True),
        },
    ),
    "node.v1alpha1.RuntimeClassSpec": (
        None,
        {
            "runtimeHandler": text(1),
            "overhead": one(2, "node.v1.Overhead", pointer=True),
            "scheduling": one(3, "node.v1.Scheduling", pointer=True),
        },
    ),
    "rbac.v1alpha1.ClusterRole": ("rbac.v1.ClusterRole", RULES),
    "rbac.v1alpha1.Role": ("rbac.v1.Role", RULES),
    "rbac.v1alpha1.PolicyRule": (
        "rbac.v1.PolicyRule",
        {"apiGroups": texts(3), "resources": texts(4), "resourceNames": texts(5), "nonResourceURLs": texts(6)},
    ),
    "rbac.v1alpha1.ClusterRoleBinding": ("rbac.v1.ClusterRoleBinding", {"subjects": many(2, "rbac.v1alpha1.Subject")}),
    "rbac.v1alpha1.RoleBinding": ("rbac.v1.RoleBinding", {"subjects": many(2, "rbac.v1alpha1.Subject")}),
    "rbac.v1alpha1.Subject": ("rbac.v1.Subject", {"apiGroup": None, "apiVersion": text(2)}),
}

# Fields of scheduling/v1beta1 that v1alpha2 lacks. Only storage has them there, so that 1.36 keeps what 1.37 wrote.
# Their numbers are this server's own.
CARRIED: dict[str, dict[str, Facts]] = {
    "scheduling.v1alpha2.PodGroupSpec": {"parentCompositePodGroupName": text(100), "preemptionPolicy": text(101)},
    "scheduling.v1alpha2.PodGroupTemplate": {"preemptionPolicy": text(101)},
    "scheduling.v1alpha2.WorkloadSpec": {
        "compositePodGroupTemplates": many(100, "scheduling.v1beta1.CompositePodGroupTemplate")
    },
}


def add_carried(table: dict[str, Facts]) -> None:
    """Adds those fields as of the release that removed their definition, so that no release shows them."""
    for name, members in CARRIED.items():
        for member, facts in members.items():
            optional = {} if "list" in facts else {"pointer": True}
            table[name]["fields"][member] = facts | optional | {"since": table[name]["until"]}


def retired(lines: list[str]) -> Iterator[str]:
    """Yields the table's lines for the retired definitions, given those of the served ones."""
    served = {name: facts for name, _, facts in (line.split("\t") for line in lines)}
    for name, (base, members) in RETIRED.items():
        facts = json.loads(served[base]) if base else {"fields": {}}
        facts["fields"] = {member: x for member, x in {**facts["fields"], **members}.items() if x is not None}
        yield f"{name}\t\t{json.dumps(facts, separators=(',', ':'), sort_keys=True)}"
