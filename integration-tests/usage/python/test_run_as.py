"""A program in its Deployment's place, and the report on what it does."""

import contextlib
import io
import os
import pty
import socket
import subprocess
import sys
import termios
import unittest
from pathlib import Path
from unittest import mock

from kube_apiserver import ControlPlane, eventually
from kube_apiserver.process import binary
from kubernetes import client, stream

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

    def test_crash_fails_unless_expected(self) -> None:
        def crashed(code: int):
            script = f"until [ -e $POD_ROOT/crash ]; do sleep 0.1; done; echo last words >&2; exit {code}"
            program = self.plane.run_as("deployment/operator", "sh", "-c", script, namespace="sites")
            (program.root / "crash").touch()
            self.assertTrue(eventually(lambda: not program.root.exists()))
            return program

        with self.assertRaisesRegex(AssertionError, "(?s)status 0.*last words"), crashed(0):
            pass
        with crashed(2) as program:
            self.assertEqual(program.wait(), 2)
        self.assertEqual(crashed(3).stop(), 3)
        with self.assertRaisesRegex(AssertionError, "status 3"):
            self.plane.close()

    def test_client_forwards_known_ports(self) -> None:
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        port, core = listener.getsockname()[1], client.CoreV1Api(self.plane.client)
        self.plane.run_as("deployment/operator", "sleep", "600", namespace="sites", ports={80: port})
        pod = core.list_namespaced_pod("sites").items[0].metadata.name
        forward = stream.portforward(core.connect_get_namespaced_pod_portforward, pod, "sites", ports=f"80,{port}")
        self.addCleanup(forward.close)
        forward.socket(80).sendall(b"a")
        with listener.accept()[0] as program:
            program.sendall(program.recv(1).upper())
            self.assertEqual(forward.socket(80).recv(1), b"A")
        self.assertIn("leads to no local port", forward.error(port))

    def test_context_and_terminal(self) -> None:
        config = f"--kubeconfig={self.plane.kubeconfig}"
        switch = ["kubectl", config, "config", "set-context", "--current", "--namespace=sites"]
        subprocess.run(switch, check=True, capture_output=True)
        _, terminal = (self.enterContext(os.fdopen(end)) for end in pty.openpty())
        before = termios.tcgetattr(terminal)
        command = [binary(), "run-as", config, "deploy/operator", "--", "sh", "-c", "stty raw -echo && kill -9 $$"]
        ended = subprocess.run(command, stdin=terminal, capture_output=True, text=True, check=False)
        self.assertEqual((ended.returncode, termios.tcgetattr(terminal)), (137, before))
        self.assertIn("pass --mount", ended.stderr)

    def test_mistakes_are_named(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "no deployment/operator in the namespace default"):
            self.plane.run_as("deployment/operator", "true")
        with self.assertRaisesRegex(RuntimeError, 'has no volume "data"'):
            self.plane.run_as("deployment/operator", "true", namespace="sites", host_volumes=["data"])
        with self.assertRaisesRegex(AssertionError, "nobody has made no request"):
            self.plane.assert_at_rest("nobody", quiet=0, timeout=0)
        with (
            mock.patch.dict(os.environ, KUBE_APISERVER_TEST_FLAGS="--v=1 --data-dir elsewhere"),
            self.assertRaisesRegex(ValueError, "--data-dir, which KUBE_APISERVER_TEST_FLAGS has"),
        ):
            ControlPlane()
