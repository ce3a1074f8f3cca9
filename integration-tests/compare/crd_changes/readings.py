"""Compares two readings of an object, by the rules in docs/guides/conversion-webhook.md."""

from typing import Any

from testbed.client import Json

from .generator import Case, Field, Webhook, is_omissible, value_at


def changed_fields(case: Case, version: str, stored: Json, before: Json, after: Json) -> list[str]:
    """Returns the fields that a rewrite has changed for readers of a version. `stored` is the original spec in v1."""
    changed = [name for name in ("id", "note") if before.get(name) != after.get(name)]
    for field in case.fields:
        if version not in field.paths:
            continue
        old, new = (value_at(spec, field.paths[version]) for spec in (before, after))
        may_omit = case.webhook is Webhook.OMITTING and field.name not in case.erased()
        if may_omit and _is_same_but_for_zeros(old, new, field.schemas[version]):
            is_kept = old is None or new is not None or version not in field.required
        elif old is None and new is not None:
            # A lost zero that a default replaces shows in v1.
            is_kept = new in _fillers(case, field)
        elif new is None and field.name not in stored:
            is_kept = old is None or old in _fillers(case, field)
        else:
            is_kept = old == new
        if not is_kept:
            changed.append(field.name)
    return changed


def _fillers(case: Case, field: Field) -> list[Any]:
    """Returns the values that a field can have although no client has set it."""
    defaults = [schema["default"] for schema in field.schemas.values() if "default" in schema]
    return [*defaults, field.shape.zero] if case.webhook is Webhook.EMITTING else defaults


def _is_same_but_for_zeros(old: Any, new: Any, schema: Json) -> bool:
    if new is None:
        return old is None or is_omissible(old, schema) and not schema.get("default")
    if isinstance(old, list) and len(old) == len(new):
        return all(_is_same_but_for_zeros(a, b, schema["items"]) for a, b in zip(old, new, strict=True))
    if isinstance(old, dict) and "properties" in schema:
        members = schema["properties"].items()
        return all(_is_same_but_for_zeros(old.get(name), new.get(name), own) for name, own in members)
    return bool(old == new)
