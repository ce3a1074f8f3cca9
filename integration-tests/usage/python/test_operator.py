"""An operator's suite with the official Python client: the CRD is installed once, and every case gets a fork."""

import unittest

from kubernetes import client, watch

from kube_apiserver import ControlPlane, eventually

WIDGETS = {"group": "example.com", "version": "v1", "namespace": "team", "plural": "widgets"}
SPEC = {"type": "object", "default": {}, "properties": {"size": {"type": "integer", "default": 1}}}
CRD = {
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": SPEC}}},
        }],
    },
}


def names(listed):
    return [item.metadata.name for item in listed.items]


class OperatorTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.prepared = ControlPlane()
        cls.addClassCleanup(cls.prepared.close)
        client.ApiextensionsV1Api(cls.prepared.client).create_custom_resource_definition(CRD)
        client.CoreV1Api(cls.prepared.client).create_namespace({"metadata": {"name": "team"}})

    def setUp(self):
        plane = self.prepared.fork()
        self.addCleanup(plane.close)
        self.core = client.CoreV1Api(plane.client)
        self.custom = client.CustomObjectsApi(plane.client)
        widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}
        self.widget = self.custom.create_namespaced_custom_object(**WIDGETS, body=widget)

    def test_a_fork_does_not_change_its_origin(self):
        origin = client.CustomObjectsApi(self.prepared.client)
        self.assertEqual(origin.list_namespaced_custom_object(**WIDGETS)["items"], [])

    def test_a_watch_delivers_defaulted_objects(self):
        event = next(watch.Watch().stream(self.custom.list_namespaced_custom_object, **WIDGETS))
        self.assertEqual((event["type"], event["object"]["spec"]), ("ADDED", {"size": 1}))

    def test_a_namespace_gets_its_service_account_and_root_certificate(self):
        self.assertTrue(eventually(lambda: names(self.core.list_namespaced_service_account("team")) == ["default"]))
        self.assertTrue(eventually(lambda: names(self.core.list_namespaced_config_map("team")) == ["kube-root-ca.crt"]))

    def test_dependents_are_deleted_with_their_owner(self):
        owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "one", "uid": self.widget["metadata"]["uid"]}
        self.core.create_namespaced_secret("team", {"metadata": {"name": "owned", "ownerReferences": [owner]}})
        self.core.create_namespaced_secret("team", {"metadata": {"name": "unowned"}})
        self.custom.delete_namespaced_custom_object(**WIDGETS, name="one")
        self.assertTrue(eventually(lambda: names(self.core.list_namespaced_secret("team")) == ["unowned"]))

    def test_a_namespace_is_deleted_with_its_custom_resources(self):
        self.core.delete_namespace("team")
        self.assertTrue(eventually(lambda: "team" not in names(self.core.list_namespace())))
        self.assertEqual(self.custom.list_namespaced_custom_object(**WIDGETS)["items"], [])
