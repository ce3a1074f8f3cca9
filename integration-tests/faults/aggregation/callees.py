"""The kinds of servers that an API server calls: how each is registered, and a request that needs its answer."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from testbed.client import ADMIN_TOKEN, Json

from .cluster import API_SERVICES, SLICES, USER_TOKEN, bundle
from .router import VIRTUAL

NAMESPACE = "/api/v1/namespaces/default"


@dataclass
class Site:
    """Where a server listens, and the seconds that a call to it may take."""

    name: str
    port: int
    addresses: tuple[str, ...]
    certificate: Path
    timeout: int

    def client_config(self) -> Json:
        """Returns a reference to its Service."""
        return {"caBundle": bundle(self.certificate), "service": {"namespace": "default", "name": self.name}}


@dataclass
class Request:
    """A request to the API server, and the status that it should get."""

    method: str
    path: str
    status: str = "200"
    body: Json | None = None
    token: str = ADMIN_TOKEN


@dataclass
class Callee:
    """The objects that register a server, by their collections' paths, and the request with each number."""

    objects: dict[str, Json]
    request: Callable[[int], Request]


def aggregated(site: Site) -> Callee:
    """Every other request is a write."""
    group = f"{site.name}.test"
    spec = {"group": group, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1} | site.client_config()

    def request(number: int) -> Request:
        path = f"/apis/{group}/v1/carts?id={number}"
        return Request("POST", path, body={"kind": "Cart"}) if number % 2 else Request("GET", path)

    return Callee(_service(site) | {API_SERVICES: _named(f"v1.{group}", spec=spec)}, request)


def admission(site: Site) -> Callee:
    """The webhook refuses everything, which shows that it was heard."""
    labels = {"site": site.name}
    webhook = {
        "name": f"{site.name}.webhook.test",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": site.timeout,
        "objectSelector": {"matchLabels": labels},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}],
        "clientConfig": site.client_config(),
    }
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    request = Request(
        "POST", f"{NAMESPACE}/configmaps?dryRun=All", "418", {"metadata": {"name": "a", "labels": labels}}
    )
    return Callee(_service(site) | {path: _named(site.name, webhooks=[webhook])}, lambda _: request)


def conversion(site: Site) -> Callee:
    """A create in a version that is not stored."""
    group, schema = f"{site.name}.test", {"openAPIV3Schema": {"type": "object"}}
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": site.client_config()}
    spec = {
        "group": group,
        "scope": "Cluster",
        "names": {"plural": "carts", "kind": "Cart"},
        "versions": [{"name": it, "served": True, "storage": it == "v1", "schema": schema} for it in ("v1", "v2")],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    cart = _named("a", apiVersion=f"{group}/v2", kind="Cart")
    request = Request("POST", f"/apis/{group}/v2/carts?dryRun=All", "201", cart)
    return Callee(_service(site) | {path: _named(f"carts.{group}", spec=spec)}, lambda _: request)


def authorization(site: Site) -> Callee:
    """Its `authorizer` registers it. Each request has another name, so that no decision is cached."""
    path = f"/api/v1/namespaces/{site.name}/configmaps"
    return Callee({}, lambda number: Request("GET", f"{path}/{number}", "404", token=USER_TOKEN))


def authorizer(site: Site) -> Json:
    """Returns an entry of an AuthorizationConfiguration, for the namespace with the site's name."""
    cluster = {"server": f"https://{VIRTUAL}:{site.port}", "insecure-skip-tls-verify": True}
    config = {
        "clusters": [{"name": "a", "cluster": cluster}],
        "users": [{"name": "a", "user": {}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "current-context": "a",
    }
    file = site.certificate.with_name(f"{site.name}.kubeconfig")
    file.write_text(json.dumps(config))
    condition = f"has(request.resourceAttributes) && request.resourceAttributes.namespace == '{site.name}'"
    webhook = {
        "timeout": f"{site.timeout}s",
        "failurePolicy": "Deny",
        "subjectAccessReviewVersion": "v1",
        "matchConditionSubjectAccessReviewVersion": "v1",
        "matchConditions": [{"expression": condition}],
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": str(file)},
    }
    return {"type": "Webhook", "name": site.name, "webhook": webhook}


def kubelet(site: Site) -> Callee:
    """A pod's log."""
    status = {
        "addresses": [{"type": "InternalIP", "address": VIRTUAL}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": site.port}},
    }
    pod = _named(site.name, spec={"nodeName": site.name, "containers": [{"name": "a", "image": "a"}]})
    objects = {"/api/v1/nodes": _named(site.name, status=status), f"{NAMESPACE}/pods": pod}
    return Callee(objects, lambda _: Request("GET", f"{NAMESPACE}/pods/{site.name}/log"))


KINDS = {it.__name__: it for it in (aggregated, admission, conversion, authorization, kubelet)}


def _service(site: Site) -> dict[str, Json]:
    endpoints = {
        "metadata": {"name": site.name, "labels": {"kubernetes.io/service-name": site.name}},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": site.port}],
        "endpoints": [{"addresses": [it]} for it in site.addresses],
    }
    return {f"{NAMESPACE}/services": _named(site.name, spec={"ports": [{"port": 443}]}), SLICES: endpoints}


def _named(name: str, **fields: object) -> Json:
    return {"metadata": {"name": name}, **fields}
