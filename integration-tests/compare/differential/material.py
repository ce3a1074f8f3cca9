"""The resources that both servers serve, with their samples from `samples/*.yaml`."""

from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from testbed.client import Json
from testbed.protobuf import type_name

from . import shapes
from .edits import put
from .servers import Server
from .shapes import Fields, Shape

DIRECTORY = Path(__file__).parent / "samples"
# Stored objects of these resources change how the server treats others, so their variations are only dry runs.
INFLUENTIAL = {"apiservices", "customresourcedefinitions", "servicecidrs", "ipaddresses", "priorityclasses"}
INFLUENTIAL |= {"storageclasses", "ingressclasses", "storageversions"}
# The subresources that take an object, rather than a connection.
SUBRESOURCES = {
    "status",
    "scale",
    "resize",
    "ephemeralcontainers",
    "approval",
    "finalize",
    "binding",
    "eviction",
    "token",
}


@dataclass
class Resource:
    """A resource in one version, or a subresource, whose `plural` is its own name."""

    api_version: str
    kind: str
    plural: str
    is_namespaced: bool
    verbs: list[str]
    shape: Shape
    samples: list[Json] = field(default_factory=list)
    subresources: list["Resource"] = field(default_factory=list)
    # Accepted variations that reached new fields.
    corpus: list[Json] = field(default_factory=list)
    reached: Fields = field(default_factory=Fields)

    @property
    def group(self) -> str:
        """The first word of the API group, as in the names of the data files."""
        return self.api_version.partition("/")[0].partition(".")[0] if "/" in self.api_version else "core"

    @property
    def path(self) -> str:
        """The collection's path."""
        return f"{root(self.api_version)}{'/namespaces/$ns' * self.is_namespaced}/{self.plural}"

    @property
    def is_influential(self) -> bool:
        """Whether only samples may be stored."""
        return self.plural in INFLUENTIAL or self.group == "admissionregistration"

    def __str__(self) -> str:
        return f"{self.api_version}/{self.plural}"


def root(api_version: str) -> str:
    """Returns the path of an API version."""
    return f"/apis/{api_version}" if "/" in api_version else "/api/v1"


class Material:
    """The contents of the sample files. README.md describes them."""

    def __init__(self) -> None:
        self.fixtures: list[Json] = []
        self.values: dict[str, list[Any]] = defaultdict(list)
        self._samples: dict[str, list[Json]] = defaultdict(list)
        for file in sorted(DIRECTORY.glob("*.yaml")):
            content = yaml.load(file.read_text(), yaml.CSafeLoader)
            content.pop("anchors", None)
            self.fixtures += content.pop("fixtures", [])
            for names, values in content.pop("values", {}).items():
                for name in names.split():
                    self.values[name] += values
            for kinds, samples in content.items():
                for kind in kinds.split():
                    self._samples[f"{file.stem}/{kind}"] += samples

    def discover(self, ours: Server, go: Server, only: list[str] | None = None) -> list[Resource]:
        """Returns the resources that both servers serve and that can be created, in all versions or `only` these."""
        groups = [] if only else go.get("/apis")["groups"]
        versions = only or ["v1"] + [it["groupVersion"] for group in groups for it in group["versions"]]
        resources = {}
        for version in versions:
            served = {entry["name"] for entry in ours.get(root(version)).get("resources", [])}
            for entry in sorted(go.get(root(version))["resources"], key=lambda entry: str(entry["name"])):
                parent, _, name = entry["name"].partition("/")
                if entry["name"] not in served:
                    print(f"Only the Go server serves {version}/{entry['name']}")
                elif not name and "create" in entry["verbs"]:
                    resources[version, parent] = self._resource(version, parent, entry)
                elif name in SUBRESOURCES:
                    own = f"{entry['group']}/{entry['version']}" if entry.get("group") else version
                    resources[version, parent].subresources.append(self._resource(own, name, entry))
        return list(resources.values())

    def _resource(self, api_version: str, plural: str, entry: Json) -> Resource:
        kind = entry["kind"]
        try:
            shape = {"ref": type_name(api_version, kind)}
        except KeyError:
            # This version is no longer in the type tables.
            shape = {}
        resource = Resource(api_version, kind, plural, entry["namespaced"], entry["verbs"], shape)
        version = api_version.rpartition("/")[2]
        samples = self._samples.get(f"{resource.group}/{version}/{kind}") or self._samples[f"{resource.group}/{kind}"]
        for expanded in (it for written in samples for it in self._with_pod_specs(written)):
            sample = shapes.pruned({"apiVersion": api_version, "kind": kind} | expanded, shape)
            if "get" in resource.verbs or "metadata" in sample:
                sample = put(sample, ("metadata", "name"), sample.get("metadata", {}).get("name", "$name"))
            resource.samples.append(sample)
        return resource

    def _with_pod_specs(self, value: Any) -> list[Any]:
        """Returns the value once for each shared pod spec, if it has `$pod: true` somewhere."""
        if not isinstance(value, dict):
            return [value]
        if "$pod" in value:
            own = {name: member for name, member in value.items() if name != "$pod"}
            return [spec | own for spec in self._samples["pod-specs/PodSpec"]]
        for name, member in value.items():
            if len(variants := self._with_pod_specs(member)) > 1:
                return [value | {name: variant} for variant in variants]
        return [value]
