"""The objects that fill the store."""

import base64
import random
from dataclasses import dataclass
from enum import Enum

from testbed.client import Json
from testbed.definitions import UNPROTECTED

GROUP = "memory.test"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
# The label that tells which content an object has.
CONTENT_LABEL = "content"
# Objects with this content resemble each other, so that the cache compresses them.
SHARED_CONTENT = 0


class Kind(Enum):
    """A resource with large objects, by the path of its API and its plural."""

    CONFIG_MAP = ("/api/v1", "configmaps")
    BLOB = (f"/apis/{GROUP}/v1", "blobs")

    def collection(self, namespace: str = "") -> str:
        """Returns the path of the objects in a namespace, or in all."""
        api, plural = self.value
        return f"{api}/namespaces/{namespace}/{plural}" if namespace else f"{api}/{plural}"


@dataclass(frozen=True)
class Key:
    """The identity of an object."""

    kind: Kind
    namespace: str
    name: str

    @property
    def path(self) -> str:
        """The object's path."""
        return f"{self.kind.collection(self.namespace)}/{self.name}"


@dataclass(frozen=True)
class Content:
    """Random text of about `size` bytes, which `seed` determines."""

    seed: int
    size: int

    def body(self, key: Key) -> Json:
        """Returns an object with this content. It also serves as a merge patch."""
        text = base64.b64encode(random.Random(self.seed).randbytes(self.size * 3 // 4)).decode()
        body = {"metadata": {"name": key.name, "labels": {CONTENT_LABEL: str(self.seed)}}, "data": {"text": text}}
        return body | {"apiVersion": f"{GROUP}/v1", "kind": "Blob"} if key.kind is Kind.BLOB else body


def definition(kind: str, properties: Json) -> Json:
    """Returns a namespaced CRD with these top-level fields."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    spec = {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    return {"metadata": {"name": f"{plural}.{GROUP}"}, "spec": spec}


def blob_definition(added: Json) -> Json:
    """Returns the CRD of `Kind.BLOB`, with these further fields."""
    return definition("Blob", {"data": {"type": "object", "additionalProperties": {"type": "string"}}} | added)


def large_definition(kind: str, rng: random.Random) -> Json:
    """Returns a CRD of 500 to 2,000 fields. The shorter their descriptions, the more memory each byte of it takes."""
    field = {"type": "string", "maxLength": 64, "description": "A sentence about this field. " * rng.randrange(6)}
    section = {"type": "object", "properties": {f"field{number}": field for number in range(20)}}
    large = definition(kind, {f"section{number}": section for number in range(rng.randint(25, 100))})
    large["metadata"]["annotations"] = UNPROTECTED
    return large
