"""Shows that the normalization hides chance, and nothing that a controller decides."""

import copy
import time
import unittest
import uuid

from compare.simulation.scenarios import KINDS
from compare.simulation.views import EVENT_BURST, Contents, differences


def rollout(digest, suffix):
    """Returns a ReplicaSet, its pod and its event, with new UIDs."""
    uid, name, now = str(uuid.uuid4()), f"app-{digest}", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time()))
    labels, spec = {"pod-template-hash": digest}, {"containers": [{"image": "v1"}], "nodeName": "simulated-node-1"}
    replica_set = {
        "kind": "ReplicaSet",
        "metadata": {"name": name, "uid": uid, "labels": labels, "generation": 2, "creationTimestamp": now},
        "spec": {"template": {"spec": spec}},
        "status": {"observedGeneration": 2, "replicas": 1},
    }
    metadata = {"name": f"{name}-{suffix}", "uid": str(uuid.uuid4()), "ownerReferences": [{"uid": uid}]}
    event = {
        "kind": "Event",
        "involvedObject": {"kind": "ReplicaSet", "name": name},
        "reason": "SuccessfulCreate",
        "type": "Normal",
        "message": f"Created pod: {name}-{suffix}",
    }
    return [replica_set, {"kind": "Pod", "metadata": metadata, "spec": spec}, event]


def places(ours, stock):
    views = []
    for items in ours, stock:
        contents = Contents()
        for item in items:
            contents.record("ADDED", copy.deepcopy(item))
        views.append(contents.view())
    return [difference.place for difference in differences(*views)]


class Views(unittest.TestCase):
    def setUp(self):
        self.ours, self.stock = rollout("5d4f8c7b9d", "x7k2p"), rollout("66b6c48dd5", "qq9zt")

    def test_chance_is_hidden(self):
        self.assertEqual(places(self.ours, self.stock), [])

    def test_decisions_show(self):
        edits = {
            "ReplicaSet.status.replicas": lambda items: items[0]["status"].update(replicas=2),
            "ReplicaSet.status.observedGeneration": lambda items: items[0]["status"].update(observedGeneration=1),
            "Pod.metadata.ownerReferences[].uid": lambda items: items[1]["metadata"]["ownerReferences"][0].update(
                uid=str(uuid.uuid4())
            ),
            "Pod.spec.nodeName": lambda items: items[1]["spec"].update(nodeName="simulated-node-2"),
            "Pod count": lambda items: items.append(rollout("5d4f8c7b9d", "bbbbb")[1]),
            "ReplicaSet event SuccessfulCreate": lambda items: items[2].update(message="Made a pod"),
        }
        for place, edit in edits.items():
            ours = copy.deepcopy(self.ours)
            edit(ours)
            self.assertIn(place, places(ours, self.stock))

    def test_dropped_events_are_ignored(self):
        self.ours.append(self.ours[2] | {"reason": "SuccessfulDelete"})
        self.assertEqual(places(self.ours, self.stock), ["ReplicaSet event SuccessfulDelete"])
        self.assertEqual(places(self.ours, self.stock + self.stock[2:] * EVENT_BURST), [])


class Scenarios(unittest.TestCase):
    def test_seed_decides_steps(self):
        for scenario in KINDS.values():
            first, again, other = ([step.title for step in scenario(seed).steps(40)] for seed in "aab")
            self.assertEqual(first, again)
            self.assertNotEqual(first, other)
