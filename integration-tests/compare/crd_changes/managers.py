"""Moves managedFields to v2 from the generator's knowledge of each field, as an operator would by hand."""

import json
from typing import Any

from testbed.client import Json

from .generator import Case, value_at


def moved_to_v2(case: Case, item: Json) -> list[Json]:
    """Returns the entries of an object that is read in v2, and whose managers have only written its spec in v1."""
    entries = []
    for entry in item["metadata"]["managedFields"]:
        owned = dict(entry["fieldsV1"]["f:spec"])
        for field in case.fields:
            below = owned.pop(f"f:{field.name}", None)
            if below is None or "v2" not in field.paths:
                continue
            path = field.paths["v2"]
            if not (field.is_granular("v1") and field.is_granular("v2")):
                below = _parts(value_at(item["spec"], path) or {}) if field.is_granular("v2") else {}
            parent = owned.setdefault(f"f:{path[0]}", {}) if path[1:] else owned
            parent[f"f:{path[-1]}"] = below
        entries.append(entry | {"apiVersion": item["apiVersion"], "fieldsV1": {"f:spec": owned}})
    return entries


def _parts(value: Any) -> Json:
    """Returns the fields of a granular map, set or keyed list."""
    if isinstance(value, dict):
        return {f"f:{name}": {} for name in value}
    if isinstance(value[0], str):
        return {f"v:{json.dumps(item)}": {} for item in value}
    return {f'k:{{"name":"{item["name"]}"}}': {".": {}} | _parts(item) for item in value}
