"""Reads manifests, makes broken variants of them, and divides both into bundles that one cluster can hold."""

import copy
import json
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

CRD = "CustomResourceDefinition"
# These decide about other objects. Only the last bundle has them, so that they do not hide every other verdict.
GOVERNING = {"LimitRange", "ResourceQuota", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"}
WORKLOADS = {
    ("", "ReplicationController"): "/api/v1/replicationcontrollers",
    ("apps", "DaemonSet"): "/apis/apps/v1/daemonsets",
    ("apps", "Deployment"): "/apis/apps/v1/deployments",
    ("apps", "ReplicaSet"): "/apis/apps/v1/replicasets",
    ("apps", "StatefulSet"): "/apis/apps/v1/statefulsets",
    ("batch", "CronJob"): "/apis/batch/v1/cronjobs",
    ("batch", "Job"): "/apis/batch/v1/jobs",
}
BUNDLES = 4
VALUES: list[Any] = [
    "",
    "Not valid!",
    "a" * 300,
    "1",
    "-1",
    "a.b",
    "*",
    "/a",
    -1,
    0,
    70000,
    2**40,
    1.5,
    True,
    None,
    [],
    {},
]


@dataclass(frozen=True)
class Document:
    """One manifest, with its text as it was found."""

    source: str
    text: str
    value: dict[str, Any]

    @property
    def type(self) -> tuple[str, str]:
        """The group and the kind."""
        return self.value["apiVersion"].rpartition("/")[0], self.value["kind"]

    @property
    def identity(self) -> tuple[str, str]:
        """Equal for two documents that could be one object. Groups and namespaces are left out, to be safe."""
        metadata = self.value.get("metadata")
        key = "generateName" if self.has_generated_name else "name"
        return self.value["kind"], str(metadata.get(key) if isinstance(metadata, dict) else None)

    @property
    def has_generated_name(self) -> bool:
        """Whether it leaves its name to the server."""
        metadata = self.value.get("metadata")
        return isinstance(metadata, dict) and bool(metadata.get("generateName")) and not metadata.get("name")

    @property
    def defines(self) -> tuple[str, str] | None:
        """The group and the kind that it defines, if it is a CRD."""
        spec = self.value.get("spec") if self.type[1] == CRD else None
        return (spec.get("group"), spec.get("names", {}).get("kind")) if spec else None

    @property
    def is_custom(self) -> bool:
        """Whether its group cannot be built in."""
        group = self.type[0]
        return "." in group and (not group.endswith(".k8s.io") or group.startswith(("gateway.", "snapshot.")))


def repeats_key(text: str) -> bool:
    """Returns whether a mapping of a document has one key twice."""
    pending = [yaml.compose(text, yaml.CSafeLoader)]
    while pending:
        node = pending.pop()
        if isinstance(node, yaml.MappingNode):
            keys = [key.value for key, _ in node.value if key.value != "<<"]
            if len(set(keys)) < len(keys):
                return True
            pending += [value for _, value in node.value]
        elif isinstance(node, yaml.SequenceNode):
            pending += node.value
    return False


def read(directory: Path, count: int, rng: random.Random) -> list[Document]:
    """Returns distinct documents from the directory's files, taken in random order until there are enough."""
    files = sorted(file for file in directory.rglob("*.y*ml") if file.is_file())
    rng.shuffle(files)
    found: dict[str, Document] = {}
    for file in files:
        for text in re.split(r"(?m)^---.*\n", file.read_text(errors="replace")):
            try:
                value = json.loads(json.dumps(yaml.load(text, yaml.CSafeLoader), default=str))
            except (yaml.YAMLError, TypeError, ValueError):
                continue
            is_typed = isinstance(value, dict) and all(isinstance(value.get(k), str) for k in ("apiVersion", "kind"))
            if is_typed and "metadata" in value:
                found.setdefault(text, Document(str(file.relative_to(directory.parent)), text, value))
        if len(found) >= count:
            break
    return list(found.values())


def bundles(documents: list[Document]) -> list[list[Document]]:
    """Divides the documents so that no bundle has one object twice. Those that find no place are left out.

    Only the first bundle has CRDs and custom resources, with one sample of each kind that lacks a CRD.
    """
    defined = {document.defines for document in documents}
    places: list[dict[tuple[str, str], Document]] = [{} for _ in range(BUNDLES)]
    for document in documents:
        allowed, key = places, document.identity
        if document.type[1] in GOVERNING:
            allowed = places[-1:]
        elif document.type[1] == CRD or document.is_custom:
            allowed = places[:1]
            key = document.type if document.is_custom and document.type not in defined else key
        for place in allowed:
            if place.setdefault(key, document) is document:
                break
    return [list(place.values()) for place in places]


def broken(document: Document, rng: random.Random) -> Document:
    """Returns the document with one random change, which often makes it invalid."""
    value = copy.deepcopy(document.value)
    body = {key: member for key, member in value.items() if key not in ("apiVersion", "kind", "status")}
    kept = {key: value[key] for key in ("apiVersion", "kind")}
    parent, key = rng.choice(list(_places(body)))
    change = rng.choice(["replace", "replace", "replace", "remove", "remove", "retype", "misspell", "repeat"])
    if change == "remove":
        del parent[key]
    elif change == "misspell" and isinstance(parent, dict):
        parent[key + "s"] = parent.pop(key)
    elif change == "repeat" and isinstance(parent, list):
        parent.append(parent[key])
    else:
        # A value of the same type gets past the decoder.
        parent[key] = rng.choice([each for each in VALUES if type(each) is type(parent[key]) or change == "retype"])
    value = kept | body
    return Document(f"{document.source} ({change} {key})", yaml.dump(value, Dumper=yaml.CSafeDumper), value)


def _places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yields each container with each of its keys."""
    if isinstance(value, dict | list):
        for key in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from _places(value[key])
