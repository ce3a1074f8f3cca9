"""Reads manifests, and applies them.

They stay YAML nodes and are sent as YAML, so that the server decides what `12:30`, `n` or `=` means, as kubectl would.
"""

import json
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import yaml

from .api import Api, ApiError
from .waiting import eventually

Source = str | os.PathLike[str] | Mapping[str, Any]
CRD = "CustomResourceDefinition"
# Other objects may need these, wherever they stand.
FIRST = (CRD, "Namespace", "ServiceAccount")
LOADER = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
DUMPER = yaml.CSafeDumper if yaml.__with_libyaml__ else yaml.SafeDumper


class ManifestError(RuntimeError):
    """A manifest cannot be read, or the server refuses it. The message names the file."""


@dataclass
class Manifest:
    origin: str
    node: yaml.Node

    def text(self, *path: str) -> str:
        found = child(self.node, *path)
        return found.value if isinstance(found, yaml.ScalarNode) and not found.tag.endswith(":null") else ""


def child(node: yaml.Node | None, *path: str) -> yaml.Node | None:
    for name in path:
        pairs = node.value if isinstance(node, yaml.MappingNode) else []
        node = next((value for key, value in pairs if key.value == name), None)
    return node


def parse(origin: str, content: str | bytes) -> Iterator[Manifest]:
    for document in yaml.compose_all(content, LOADER):
        whole, items = Manifest(origin, document), child(document, "items")
        if whole.text("kind").endswith("List") and isinstance(items, yaml.SequenceNode):
            yield from (Manifest(origin, item) for item in items.value)
        elif not document.tag.endswith(":null"):
            yield whole


def read(source: Source, cwd: Path, kind: str = "") -> list[Manifest]:
    """Reads an object, a file, or a directory's files. It must hold one of that kind, so that a wrong path shows."""
    origin = "object"
    try:
        if isinstance(source, Mapping):
            found = list(parse(origin, json.dumps(dict(source), ensure_ascii=False)))
        else:
            path, found = cwd / source, []
            for file in sorted(filter(is_manifest, path.iterdir())) if path.is_dir() else [path]:
                origin = str(file)
                found += parse(origin, file.read_bytes())
            origin = str(path)
    except (OSError, yaml.YAMLError) as error:
        raise ManifestError(f"{origin}: {getattr(error, 'strerror', error)}") from None
    found = [manifest for manifest in found if not kind or manifest.text("kind") == kind]
    if not found:
        raise ManifestError(f"{origin}: no {kind or 'object'} found")
    return found


def is_manifest(file: Path) -> bool:
    return file.suffix in (".yaml", ".yml", ".json") and file.stem != "kustomization" and file.name[0] != "."


def apply(api: Api, manifests: Iterable[Manifest], namespace: str) -> list[Any]:
    """Returns the stored objects, in the order of the manifests."""
    stored = {}
    for index, manifest in sorted(enumerate(manifests), key=lambda pair: rank(pair[1])):
        try:
            stored[index] = apply_one(api, manifest, namespace)
        except ApiError as error:
            raise ManifestError(f"{manifest.origin}: {error}") from None
    return [stored[index] for index in sorted(stored)]


def rank(manifest: Manifest) -> int:
    return FIRST.index(kind) if (kind := manifest.text("kind")) in FIRST else len(FIRST)


def apply_one(api: Api, manifest: Manifest, namespace: str) -> Any:
    path, name = collection(api, manifest, namespace), manifest.text("metadata", "name")
    # What `kubectl get -o yaml` adds belongs to another server.
    if isinstance(metadata := child(manifest.node, "metadata"), yaml.MappingNode):
        metadata.value = [it for it in metadata.value if it[0].value not in ("uid", "resourceVersion", "managedFields")]
    body = yaml.serialize(manifest.node, Dumper=DUMPER, allow_unicode=True).encode()
    if not name:
        return api.send("POST", f"{path}?fieldManager=control-plane", body, "application/yaml")
    path += f"/{quote(name, safe=':')}"
    stored = api.send("PATCH", f"{path}?fieldManager=control-plane&force=true", body, "application/apply-patch+yaml")
    if manifest.text("kind") == CRD and not eventually(lambda: is_established(manifest, api.send("GET", path))):
        raise ManifestError(f"{manifest.origin}: the CRD {name} was not established in time")
    return stored


def is_established(manifest: Manifest, crd: Any) -> bool:
    conditions = {condition["type"]: condition for condition in crd["status"].get("conditions") or []}
    if conditions.get("NamesAccepted", {}).get("status") == "False":
        raise ManifestError(f"{manifest.origin}: {crd['metadata']['name']}: {conditions['NamesAccepted']['message']}")
    return bool(conditions.get("Established", {}).get("status") == "True")


def collection(api: Api, manifest: Manifest, namespace: str) -> str:
    """Returns the path of the objects of this kind, from discovery."""
    version, kind = manifest.text("apiVersion"), manifest.text("kind")
    if not version or not kind:
        raise ManifestError(f"{manifest.origin}: an object has no apiVersion or no kind")
    path = f"/apis/{quote(version)}" if "/" in version else f"/api/{quote(version)}"
    try:
        resources = api.send("GET", path)["resources"]
    except ApiError as error:
        if error.status != 404:
            raise
        resources = []
    for resource in resources:
        if resource["kind"] == kind and "/" not in resource["name"]:
            if resource["namespaced"]:
                path += f"/namespaces/{quote(manifest.text('metadata', 'namespace') or namespace, safe='')}"
            return f"{path}/{resource['name']}"
    raise ManifestError(f"{manifest.origin}: the server has no kind {kind} in {version}; is its CRD installed?")
