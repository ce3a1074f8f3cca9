"""The parts of the Python package that need no pytest."""

import os
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from kube_apiserver import ApiError, ControlPlane, ManifestError, eventually, use_kubeconfig
from kubernetes import client, config

EXAMPLE = Path(__file__).parent / "example"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def identity() -> Any:
    """Returns the user as whom a client without arguments acts."""
    return client.AuthenticationV1Api().create_self_subject_review({}).status.user_info


class ControlPlaneTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.plane = cls.enterClassContext(ControlPlane(crds="config", cwd=EXAMPLE))

    def file(self, content: str) -> Path:
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "objects.yaml")
        path.write_text(content)
        return path

    def test_default_version(self) -> None:
        with ControlPlane() as prepared, prepared.fork() as plane:
            self.assertEqual(client.VersionApi(plane.client).get_code().minor, "38")

    def test_version(self) -> None:
        with ControlPlane(version="1.37") as prepared, prepared.fork() as plane:
            self.assertEqual(client.VersionApi(plane.client).get_code().minor, "37")
            api = client.ResourceV1Api(plane.client)
            api.create_device_taint_rule({"metadata": {"name": "r"}, "spec": {"taint": {"key": "k", "effect": "None"}}})
            self.assertEqual([rule.spec.taint.key for rule in api.list_device_taint_rule().items], ["k"])

    def test_crds_skip_other_kinds(self) -> None:
        self.assertEqual(self.plane.get("/apis/example.com/v1/sites")["items"], [])
        with self.assertRaises(ApiError) as raised:
            self.plane.get("/api/v1/namespaces/sites")
        self.assertEqual(raised.exception.status, 404)

    def test_manifests_mean_what_they_do_to_kubectl(self) -> None:
        data = "{time: 12:30, date: 2026-01-01, equals: =, quoted: 'n', tagged: !!str 5, 8080: port, text: \"é😀\\n\"}"
        text = "---\n# Empty.\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {}}}\ndata: {}\n"
        [ours] = self.plane.apply(self.file(text.format("ours", data)))
        command = ["kubectl", "create", "-f", self.file(text.format("theirs", data))]
        with use_kubeconfig(self.plane.kubeconfig):
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        self.assertEqual(ours["data"], self.plane.get(f"{CONFIG_MAPS}/theirs")["data"])

    def test_apply_orders_lists_and_generates_names(self) -> None:
        first = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "a-"}, "data": {"n": "y😀"}}
        second = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "later", "resourceVersion": "1"}}
        made, _ = self.plane.apply({"apiVersion": "v1", "kind": "List", "items": [first, second]}, namespace="later")
        self.assertEqual((made["metadata"]["namespace"], made["data"]), ("later", first["data"]))

    def test_bad_manifests_name_their_file(self) -> None:
        for content, message in {
            "": "no object found",
            "a: [": "while parsing",
            "text": "no apiVersion or no kind",
            "{apiVersion: a.test/v1, kind: B, metadata: {name: c}}": "has no kind B in a.test/v1",
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: B}}": "422.*metadata.name",
        }.items():
            with self.subTest(content), self.assertRaisesRegex(ManifestError, f"objects.yaml: .*{message}"):
                self.plane.apply(self.file(content))

    def test_bad_settings_leave_nothing(self) -> None:
        directory = self.enterContext(tempfile.TemporaryDirectory())
        self.enterContext(mock.patch("tempfile.tempdir", directory))
        for flags, settings, message in (
            (["--no-such-flag"], {}, "unknown flag: --no-such-flag"),
            (["--data-dir", directory], {}, "cannot run with --data-dir"),
            ([], {"crds": "missing"}, "missing: No such file"),
            ([], {"crds": EXAMPLE / "config/rbac.yaml"}, "no CustomResourceDefinition found"),
            ([], {"manifests": {"apiVersion": "v1", "kind": "Nothing"}}, "has no kind Nothing"),
        ):
            with self.subTest(message), self.assertRaisesRegex(Exception, message):
                ControlPlane(*flags, **settings)
            self.assertEqual(os.listdir(directory), [])

    def test_fork_keeps_flags_and_keys_but_no_refusals(self) -> None:
        with ControlPlane("--service-node-port-range=40000-40000") as origin:
            accounts = "/api/v1/namespaces/default/serviceaccounts"
            self.assertTrue(eventually(lambda: origin.get(accounts)["items"]))
            token = origin.request("POST", f"{accounts}/default/token", {"spec": {}})["status"]["token"]
            with use_kubeconfig(origin.user_kubeconfig("alice")), self.assertRaises(client.ApiException):
                client.CoreV1Api().list_node()
            fork = self.enterContext(origin.fork())
            self.assertEqual([(it.user, it.resource) for it in origin.take_refusals()], [("alice", "nodes")])
            self.assertEqual(origin.refusals(), [])
        self.assertEqual(fork.refusals(), [])
        review = fork.request("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": token}})
        self.assertTrue(review["status"].get("authenticated"), review)
        service = {"metadata": {"name": "a"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
        made = fork.request("POST", "/api/v1/namespaces/default/services", service)
        self.assertEqual(made["spec"]["ports"][0]["nodePort"], 40000)

    def test_fork_right_after_the_start_has_the_same_token_key(self) -> None:
        for _ in range(5):
            with ControlPlane() as origin, origin.fork() as fork:
                self.assertEqual(fork.get("/openid/v1/jwks"), origin.get("/openid/v1/jwks"))

    def test_exception_notes_refusals(self) -> None:
        with (
            self.assertRaises(client.ApiException) as raised,
            self.plane.fork() as fork,
            use_kubeconfig(fork.user_kubeconfig("alice")),
        ):
            client.CoreV1Api().list_node()
        self.assertRegex(raised.exception.__notes__[0], "refused these requests:\n.*alice.*list.*nodes")

    def test_kubeconfigs_nest_and_are_undone(self) -> None:
        self.enterContext(mock.patch.dict(os.environ, KUBERNETES_SERVICE_HOST="127.0.0.1", HELM_KUBECONTEXT="own"))
        unused = self.enterContext(socket.socket())
        unused.bind(("127.0.0.1", 0))
        os.environ.update(https_proxy=f"http://127.0.0.1:{unused.getsockname()[1]}", no_proxy="example.com")
        before = dict(os.environ)
        with use_kubeconfig(self.plane.kubeconfig):
            self.assertFalse({"KUBERNETES_SERVICE_HOST", "HELM_KUBECONTEXT"} & set(os.environ))
            with use_kubeconfig(self.plane.user_kubeconfig("alice", "a,b", "c")):
                config.load_kube_config()
                self.assertEqual(identity().username, "alice")
                self.assertCountEqual(identity().groups, ["a,b", "c", "system:authenticated"])
            self.assertEqual(identity().username, "admin")
        self.assertEqual(dict(os.environ), before)
        self.assertNotEqual(client.Configuration.get_default_copy().host, self.plane.url)
