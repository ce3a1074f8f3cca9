"""An operator's tests, as its author would write them. ../test_wheel.py runs them in a fresh virtual environment."""

from collections.abc import Iterator
from typing import Any

import pytest
import sites  # noqa: F401 - Registers the handlers.
from kopf.testing import KopfRunner
from kube_apiserver import ControlPlane, eventually, use_kubeconfig

PODS = "/api/v1/namespaces/default/pods"
SITES = "/apis/example.com/v1/namespaces/default/sites"


@pytest.fixture
def operator(kube_cluster: ControlPlane) -> Iterator[None]:
    """Runs the operator under its own role."""
    kubeconfig = kube_cluster.service_account_kubeconfig("sites", "operator")
    with use_kubeconfig(kubeconfig), KopfRunner(["run", "--all-namespaces", "--standalone"]):
        yield


def site(**spec: Any) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Site", "metadata": {"name": "shop"}, "spec": spec}


def test_site_runs_until_deleted(kube_cluster: ControlPlane, operator: None) -> None:
    assert kube_cluster.get(SITES)["items"] == []
    kube_cluster.apply(site(replicas=2))
    assert eventually(lambda: [pod["status"]["phase"] for pod in kube_cluster.get(PODS)["items"]] == ["Running"] * 2)
    kube_cluster.request("DELETE", f"{SITES}/shop")
    assert eventually(lambda: kube_cluster.get(PODS)["items"] == [])
    assert kube_cluster.refusals() == []


def test_role_lacks_secrets(kube_cluster: ControlPlane, operator: None) -> None:
    assert kube_cluster.get(SITES)["items"] == []
    kube_cluster.apply(site(password="secret"))
    assert eventually(kube_cluster.refusals)
    [refusal] = kube_cluster.refusals()
    assert (refusal.user, refusal.verb, refusal.resource) == (
        "system:serviceaccount:sites:operator",
        "create",
        "secrets",
    )
