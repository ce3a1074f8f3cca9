"""What is compared of a namespace: its objects and events, without what differs between two runs of one cluster."""

import json
import re
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import zip_longest

from testbed.client import Json
from testbed.difference import ABSENT, Difference, walk

# The stock programs drop an object's further events after this many.
EVENT_BURST = 25
# A pod that selects this pool can go to either of two nodes.
POOL, FREE_POOL = "pool", "free"
# An annotation that makes a controller look at an object again.
WAKE_UP = "wake-up"
_STARTED = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
_TIME = re.compile(r"20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z")
_UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_SUFFIX = re.compile(r"-[b-df-hj-np-tv-xz24-9]{5}\b")
_NODE = re.compile(r"simulated-node-\d+")
_ZONE = re.compile(r"simulated-[abc]\b")
# A quota counts a pod a moment after it has come or gone.
_USAGE = re.compile(r"used: pods=\d+")
# The scheduler may see a pod before its new claim is bound.
_WAITS_FOR_CLAIM = re.compile(r'unbound immediate|"data-[^"]*" not found')
# The steps of a rollout depend on the order in which its pods become ready.
_SCALING = re.compile(r"from [1-9]\d* to \d+$")
_POD_STATUS = ("phase", "conditions", "reason", "message", "nominatedNodeName")


@dataclass
class View:
    """The normalized objects as JSON, and the texts of the events, by the kind and name of their object."""

    objects: dict[tuple[str, str], list[str]] = field(default_factory=dict)
    events: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    # Objects that may have lost events.
    throttled: set[tuple[str, str]] = field(default_factory=set)


class Contents:
    """The objects of one namespace, and all events that it has had."""

    def __init__(self) -> None:
        self._objects: dict[str, Json] = {}
        self._events: dict[tuple[str, str], set[str]] = defaultdict(set)
        self._event_counts = Counter[tuple[str, str]]()
        # These outlive their objects, as events mention them.
        self._names: dict[str, str] = {}
        self._hashes: dict[str, str] = {}
        self._first_refusals: dict[tuple[str, str], str] = {}
        self._view: View | None = None

    def record(self, change: str, item: Json) -> None:
        """Takes in a watch event."""
        self._view = None
        if item["kind"] == "Event":
            self._record_event(item)
            return
        uid = item["metadata"]["uid"]
        self._names[uid] = f"{item['kind']}/{item['metadata']['name']}"
        self._learn_hash(item)
        self._objects[uid] = self._pruned(item)
        if change == "DELETED":
            del self._objects[uid]

    def _record_event(self, event: Json) -> None:
        about, source = event["involvedObject"], event.get("source", {}).get("component")
        source = source or event.get("reportingComponent")
        if source == "kubelet":
            return
        message = event.get("message", "").removeprefix("(combined from similar events): ")
        if event["reason"] == "FailedScheduling":
            if _WAITS_FOR_CLAIM.search(message):
                return
            message = self._first_refusals.setdefault(("event", about["uid"]), message)
        message = _NODE.sub("$node", _SCALING.sub("from $some to $some", message))
        if event["reason"] == "WaitForPodScheduled":
            message = " ".join(",".join(sorted(word.split(","))) for word in message.split())
        subject = about["kind"], about["name"]
        self._events[subject].add(f"{event['reason']}: {event['type']} from {source}: {message}")
        self._event_counts[subject] += 1

    def _learn_hash(self, item: Json) -> None:
        """A hash covers a Go struct, and so changes with the release. Each template of a scenario has its own image."""
        labels = item["metadata"].get("labels", {})
        if item["kind"] == "ReplicaSet" and "pod-template-hash" in labels:
            self._hashes[labels["pod-template-hash"]] = _image(item)
        elif item["kind"] == "ControllerRevision":
            self._hashes[item["metadata"]["name"].rpartition("-")[2]] = _image(item["data"])

    def _pruned(self, item: Json) -> Json:
        metadata, status = item["metadata"], item.setdefault("status", {})
        for name in ("managedFields", "resourceVersion"):
            metadata.pop(name, None)
        if metadata.get("annotations", {}).pop(WAKE_UP, None) and not metadata["annotations"]:
            del metadata["annotations"]
        if "conditions" in status:
            status["conditions"] = {condition.pop("type"): condition for condition in status["conditions"]}
        if item["kind"] == "ReplicaSet" and metadata["generation"] == status.get("observedGeneration"):
            metadata["generation"] = status["observedGeneration"] = "$current"
        elif item["kind"] == "CronJob":
            for reference in status.get("active", []):
                reference["resourceVersion"] = bool(reference.get("resourceVersion"))
        elif item["kind"] == "Node":
            item["status"] = {"Ready": status.get("conditions", {}).get("Ready", {}).get("status")}
        elif item["kind"] == "Pod":
            # The rest is written by the kubelets, which both clusters share.
            item["status"] = {name: status[name] for name in _POD_STATUS if name in status}
            scheduled = status.get("conditions", {}).get("PodScheduled", {})
            if scheduled.get("reason") == "Unschedulable" and not _WAITS_FOR_CLAIM.search(scheduled["message"]):
                # A scheduler need not try again after a change that cannot help.
                key = "condition", metadata["uid"]
                scheduled["message"] = self._first_refusals.setdefault(key, scheduled["message"])
        return item

    def _normalized(self, text: str) -> str:
        text = _UID.sub(lambda found: f"$uid({self._names.get(found[0], '?')})", text)
        for value, image in self._hashes.items():
            text = text.replace(value, f"$hash({image})")
        text = _TIME.sub(lambda found: "$time" if found[0] >= _STARTED else found[0], text)
        return _SUFFIX.sub("-$random", _USAGE.sub("used: $some", text))

    def _text(self, item: Json) -> str:
        text = self._normalized(json.dumps(item, sort_keys=True))
        return _ZONE.sub("$zone", _NODE.sub("$node", text)) if item["kind"] == "Pod" and _has_any_node(item) else text

    def objects(self, kind: str) -> list[Json]:
        """Returns the objects of a kind, in the order of their normalized forms."""
        found = [item for item in self._objects.values() if item["kind"] == kind]
        return sorted(
            found, key=lambda it: (self._normalized(it["metadata"]["name"]), self._text(it), _daemon_node(it))
        )

    def view(self) -> View:
        """Returns the normalized contents."""
        if self._view is None:
            view = self._view = View()
            for item in self._objects.values():
                name = self._normalized(item["metadata"]["name"])
                view.objects.setdefault((item["kind"], name), []).append(self._text(item))
            for texts in view.objects.values():
                texts.sort()
            if nodes := {_daemon_node(item) for item in self._objects.values()} - {""}:
                view.objects["DaemonSet", "(the nodes of its pods)"] = [json.dumps({"nodes": sorted(nodes)})]
            for (kind, name), events in self._events.items():
                subject = kind, self._normalized(name)
                view.events.setdefault(subject, set()).update(map(self._normalized, events))
                if self._event_counts[kind, name] >= EVENT_BURST:
                    view.throttled.add(subject)
        return self._view


def _image(workload: Json) -> str:
    return str(workload["spec"]["template"]["spec"]["containers"][0]["image"])


def _daemon_node(item: Json) -> str:
    is_daemon = item["kind"] == "Pod" and "pod-template-generation" in item["metadata"].get("labels", {})
    found = _NODE.search(json.dumps(item["spec"])) if is_daemon else None
    return found[0] if found else ""


def _has_any_node(pod: Json) -> bool:
    """Whether chance decides a pod's node. A DaemonSet takes its nodes in any order."""
    return pod["spec"].get("nodeSelector", {}).get(POOL) == FREE_POOL or bool(_daemon_node(pod))


def differences(ours: View, stock: View) -> dict[Difference, str]:
    """Returns each difference, with the name of an object that has it."""
    found = {}
    for subject in sorted(ours.objects.keys() | stock.objects.keys()):
        for difference in _of_objects(subject[0], ours.objects.get(subject, []), stock.objects.get(subject, [])):
            found[difference] = subject[1]
    for subject in sorted((ours.events.keys() | stock.events.keys()) - ours.throttled - stock.throttled):
        for difference in _of_events(subject[0], ours.events.get(subject, set()), stock.events.get(subject, set())):
            found[difference] = subject[1]
    return found


def _of_objects(kind: str, ours: list[str], stock: list[str]) -> Iterator[Difference]:
    """Compares objects whose names differ only by chance."""
    if len(ours) != len(stock):
        yield Difference(f"{kind} count", str(len(ours)), str(len(stock)))
        return
    only_ours, only_stock = Counter(ours) - Counter(stock), Counter(stock) - Counter(ours)
    for first, second in zip(only_ours.elements(), only_stock.elements(), strict=True):
        yield from walk(kind, json.loads(first), json.loads(second))


def _of_events(kind: str, ours: set[str], stock: set[str]) -> Iterator[Difference]:
    for reason in sorted({text.partition(":")[0] for text in ours ^ stock}):
        start = f"{reason}: "
        only = [
            [it.removeprefix(start) for it in sorted(side) if it.startswith(start)]
            for side in (ours - stock, stock - ours)
        ]
        for first, second in zip_longest(*only, fillvalue=ABSENT):
            yield Difference(f"{kind} event {reason}", first, second)
