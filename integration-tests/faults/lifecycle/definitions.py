"""CustomResourceDefinitions."""

from testbed.client import Json

from .api import DEFINITIONS, Key, Resource

GROUP = "lifecycle.test"
# A group that needs approval, for which the server writes one more condition.
PROTECTED_GROUP = "lifecycle.k8s.io"
# The field of `spec` that tables show.
COLUMN = "i0"


def definition(plural: str, spec: Json, *, group: str = GROUP, namespaced: bool = True, versions: int = 1) -> Json:
    """Returns a definition, given the schema of `spec`. Its versions have the same schema."""
    approval = {"api-approved.kubernetes.io": "unapproved, a test"} if group == PROTECTED_GROUP else {}
    root = {"type": "object", "properties": {"spec": spec, "edition": edition(0)}}
    version = {
        "served": True,
        "schema": {"openAPIV3Schema": root},
        "additionalPrinterColumns": [{"name": "Value", "type": "integer", "jsonPath": f".spec.{COLUMN}"}],
    }
    return {
        "apiVersion": DEFINITIONS.api_version,
        "kind": DEFINITIONS.kind,
        "metadata": {"name": f"{plural}.{group}", "annotations": approval},
        "spec": {
            "group": group,
            "scope": "Namespaced" if namespaced else "Cluster",
            "names": {"plural": plural, "kind": plural.capitalize() + "Item"},
            "versions": [version | {"name": f"v{n + 1}", "storage": n == 0} for n in range(versions)],
        },
    }


def edition(number: int) -> Json:
    """Returns the schema of a field that takes only this number. A dry run with it tells which schema is in use."""
    return {"type": "integer", "enum": [number]}


def fields_of(version: Json) -> Json:
    """Returns the schemas of the top-level fields in one of a definition's versions."""
    fields: Json = version["schema"]["openAPIV3Schema"]["properties"]
    return fields


def resource_of(item: Json) -> Resource:
    """Returns the resource that a definition defines."""
    spec, names = item["spec"], item["spec"]["names"]
    return Resource(f"{spec['group']}/v1", names["plural"], names["kind"], spec["scope"] == "Namespaced", custom=True)


def key_of(resource: Resource) -> Key:
    """Returns the address of a custom resource's definition."""
    return Key(DEFINITIONS, "", f"{resource.plural}.{resource.group}")
