"""One version of a kind, as far as this family writes it."""

import random
from dataclasses import dataclass, field
from typing import Any

from testbed.client import Json

from ...edits import NOTHING, edited
from ...material import root

# Values by dotted path.
Choices = dict[str, list[Any]]
METADATA: Choices = {
    "metadata.labels.team": ["a", "b"],
    "metadata.annotations.note": ["a", "b"],
    "metadata.finalizers": [["example.com/a"]],
}


@dataclass
class Version:
    """A served version."""

    api_version: str
    kind: str
    plural: str
    # The directory of the objects in etcd.
    directory: str
    # The least that a valid object has.
    required: Json
    fields: Choices
    # Fields that other versions may have.
    foreign: Choices = field(default_factory=dict)
    subresources: list[str] = field(default_factory=list)
    # The bodies for subresources that take a create.
    posts: dict[str, Json] = field(default_factory=dict)
    is_namespaced: bool = True
    # Whether mutating webhooks and policies may name it.
    is_mutable: bool = True

    @property
    def is_custom(self) -> bool:
        """Whether a CRD defines it."""
        return self.plural == "things"

    @property
    def path(self) -> str:
        """The collection's path."""
        return f"{root(self.api_version)}{'/namespaces/$ns' * self.is_namespaced}/{self.plural}"

    def key(self, name: str) -> str:
        """Returns an object's key in etcd, without the server's prefix."""
        return f"{self.directory}{'/$ns' * self.is_namespaced}/{name}"

    def identity(self, name: str) -> Json:
        """Returns an object without content."""
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": {"name": name}}

    def base(self, name: str) -> Json:
        """Returns the smallest valid object, with the label that selects it."""
        return edited(self.identity(name) | self.required, {"metadata.labels.object": name})

    def changes(self, rng: random.Random, count: int, subresource: str = "") -> Json:
        """Returns new values by dotted path. A few are absent, null, of a wrong type, or from another version."""
        if subresource == "scale":
            return {"spec.replicas": rng.choice([0, 1, 2, 3, 4, -1])}
        changes = {}
        for _ in range(count):
            choices = self.foreign if self.foreign and rng.random() < 0.06 else self.fields
            choices = choices | METADATA
            fitting = [it for it in choices if it.startswith("status.") == (subresource == "status")]
            # In 1.34, a write of a custom status changes the owners of the other fields, which it sends in vain.
            may_stray = not (self.is_custom and subresource) and rng.random() < 0.1
            if not (paths := list(choices) if may_stray else fitting):
                continue
            path = rng.choice(paths)
            value = rng.choices([rng.choice(choices[path]), NOTHING, None, True], [85, 11, 3, 1])[0]
            # The Go server may store a custom resource's metadata undecoded (differential/README.md).
            is_malformed = self.is_custom and path in METADATA and value in (None, True)
            changes[path] = NOTHING if is_malformed else value
        return changes
