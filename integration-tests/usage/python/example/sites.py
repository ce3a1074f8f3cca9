"""An operator written with kopf. It runs a Deployment for each Site."""

from typing import Any

import kopf
from kubernetes import client


@kopf.on.create("sites")
def create(spec: kopf.Spec, name: str, namespace: str | None, **_: Any) -> None:
    assert namespace
    labels = {"site": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}}
    deployment: Any = {"spec": {"replicas": spec["replicas"], "selector": {"matchLabels": labels}, "template": pod}}
    kopf.adopt(deployment, strict=True)
    client.AppsV1Api().create_namespaced_deployment(namespace, deployment)
    # The operator's role lacks this permission, for a test that shows what then happens.
    if "password" in spec:
        secret: Any = {"metadata": {"name": name}, "stringData": {"password": spec["password"]}}
        client.CoreV1Api().create_namespaced_secret(namespace, secret)
