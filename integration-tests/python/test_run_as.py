"""A program in its Deployment's place, and the report on what it does."""

import contextlib
import io
import os
import sys
import unittest
from pathlib import Path
from unittest import mock

from kube_apiserver import ControlPlane, eventually

EXAMPLE = Path(__file__).parent / "example"
KOPF = Path.home() / ".cache/kube-apiserver-tests/clients/kopf"
USER = "system:serviceaccount:sites:operator"
LABELS = {"app": "operator"}
POD = {"serviceAccountName": "operator", "containers": [{"name": "operator", "image": "none"}]}
DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "operator", "namespace": "sites"},
    "spec": {"selector": {"matchLabels": LABELS}, "template": {"metadata": {"labels": LABELS}, "spec": POD}},
}
SITE = {"apiVersion": "example.com/v1", "kind": "Site", "metadata": {"name": "a"}, "spec": {"replicas": 1}}
# It knows only the real path of its token.
HOT_LOOP = """
import time
from kubernetes import client, config
config.load_incluster_config()
while True:
    patch = {"metadata": {"annotations": {"seen": str(time.time())}}}
    client.CustomObjectsApi().patch_namespaced_custom_object("example.com", "v1", "default", "sites", "a", patch)
    time.sleep(0.05)
"""


class RunAsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        self.plane = self.enterContext(ControlPlane(manifests=["config", DEPLOYMENT], nodes=1, cwd=EXAMPLE))
        self.plane.apply(SITE)

    def test_operator_comes_to_rest(self) -> None:
        self.enterContext(mock.patch.dict(os.environ, PYTHONPATH=os.pathsep.join([*sys.path, str(KOPF)])))
        kopf = [sys.executable, "-B", "-m", "kopf", "run", "--all-namespaces", "--standalone", "sites.py"]
        with self.plane.run_as("deployment/operator", *kopf, namespace="sites") as operator:
            self.assertTrue(eventually(lambda: self.plane.get("/api/v1/namespaces/default/pods")["items"]))
            self.plane.assert_at_rest(USER, quiet=0.3)
        self.assertFalse(operator.root.exists())
        self.assertIn('"resources":["deployments"]', self.plane.activity(USER)["sufficientRoles"])

    def test_hot_loop_is_named(self) -> None:
        self.plane.run_as("deployment/operator", sys.executable, "-c", HOT_LOOP, namespace="sites", mount=True)
        self.assertTrue(eventually(lambda: ".seen" in self.plane.activity_report()))
        with self.assertRaisesRegex(
            AssertionError, r"sites.example.com default/a \(\d+\)\s+.metadata.annotations.seen"
        ):
            self.plane.assert_at_rest(USER, quiet=60, timeout=0.2)

    def test_mistakes_are_named(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "no deployment/operator in the namespace default"):
            self.plane.run_as("deployment/operator", "true")
        with self.assertRaisesRegex(AssertionError, "nobody has made no request"):
            self.plane.assert_at_rest("nobody", quiet=0, timeout=0)
        with (
            mock.patch.dict(os.environ, KUBE_APISERVER_TEST_FLAGS="--v=1 --data-dir elsewhere"),
            self.assertRaisesRegex(ValueError, "--data-dir, which KUBE_APISERVER_TEST_FLAGS has"),
        ):
            ControlPlane()
