"""Shows that the flags, the kinds and the shapes follow the release that is compared."""

import unittest

from compare.differential import shapes, tables
from compare.differential.servers import PROFILES, profile_flags

LACKING = "--feature-gates=APIServerWebhookAuthenticationToken=false"


class Releases(unittest.TestCase):
    def test_unimplemented_gate_stays_off(self):
        self.assertIn(LACKING, profile_flags("all", 37))
        self.assertEqual(profile_flags("all", 36), PROFILES["all"])
        self.assertEqual(profile_flags("default", 37), PROFILES["default"])

    def test_newer_kinds_are_built_in(self):
        for group, plural in [("lifecycle.k8s.io", "evictions"), ("scheduling.k8s.io", "compositepodgroups")]:
            self.assertEqual(tables.kind_of(f"/apis/{group}/v1alpha1/namespaces/a/{plural}/b"), plural)

    def test_field_has_its_latest_change(self):
        shape = {"enum": ["a"], "changed": [[37, {"enum": ["b"]}], [38, {"enum": ["c"]}]]}
        enums = [shapes.in_release(shape, minor)["enum"] for minor in (36, 37, 38, 39)]
        self.assertEqual(enums, [["a"], ["b"], ["c"], ["c"]])
