"""Generates a CRD's change from v1 to v2, with its conversion webhook, objects and writes."""

from dataclasses import dataclass
from enum import Enum
from random import Random
from typing import Any

from faults.lifecycle.versions import LIST, MAP, NUMBER, TEXT, keyed, struct
from testbed.client import Json

# Every string and number that clients store has these digits, unless it is a zero or a key.
MARKER = 4711000
APPLIERS = ["git", "helm"]


class Webhook(Enum):
    """What the conversion webhook does besides moving fields."""

    NONE = "none"
    FAITHFUL = "faithful"
    OMITTING = "omitting zeros"
    EMITTING = "emitting zeros"
    DROPPING = "dropping a field"
    STRICT = "failing on incomplete objects"


@dataclass
class Shape:
    """A field's type."""

    schema: Json
    zero: Any
    default: Any
    # One value for each applier. Those of a granular type can be merged.
    values: list[Any]
    # The same type, with a single owner.
    atomic: Json | None = None


ONE, TWO = f"a{MARKER}", f"b{MARKER}"
ATOMIC = {"x-kubernetes-map-type": "atomic"}
PAIR, PORTS = struct(low=NUMBER, note=TEXT), keyed(port=NUMBER)
SHAPES = [
    Shape(TEXT, "", "default", [ONE, TWO]),
    Shape(NUMBER, 0, 3, [MARKER, -MARKER]),
    Shape({"type": "boolean"}, False, True, [True, False]),
    Shape(MAP, {}, {"d": "default"}, [{"a": ONE, "c": ""}, {"b": TWO}], MAP | ATOMIC),
    Shape(PAIR, {}, {"low": 3}, [{"low": 0}, {"note": TWO}], PAIR | ATOMIC),
    Shape(LIST | {"x-kubernetes-list-type": "set"}, [], ["default"], [[ONE], [TWO]], LIST),
    Shape(
        PORTS,
        [],
        [{"name": "default"}],
        [[{"name": "a", "port": MARKER}], [{"name": "b", "port": 0}]],
        {"type": "array", "items": PORTS["items"]},
    ),
]


class Field:
    """A field of `spec`, with its path and schema in each version that has it."""

    def __init__(self, random: Random, name: str, webhook: Webhook) -> None:
        self.name, self.shape = name, random.choice(SHAPES)
        moves = 0.3 if webhook is Webhook.NONE else 3
        weights = {"kept": 8, "added": 2, "removed": 1.5, "renamed": moves, "nested": moves, "retyped": 0.3}
        self.change = random.choices(list(weights), list(weights.values()))[0]
        moved = {"renamed": [f"{name}New"], "nested": ["nest", name]}
        self.paths = {"v1": [name], "v2": moved.get(self.change, [name])}
        if self.change in ("added", "removed"):
            del self.paths["v1" if self.change == "added" else "v2"]
        self.schemas = {version: self._schema(random) for version in self.paths}
        self.required = [version for version in self.paths if random.random() < 0.08]
        if self.change == "retyped":
            self.shape, self.schemas = SHAPES[0], {"v1": TEXT, "v2": LIST}

    def is_granular(self, version: str) -> bool:
        """Returns whether the field's parts can have different owners."""
        return self.shape.atomic is not None and _without_default(self.schemas[version]) == self.shape.schema

    def _schema(self, random: Random) -> Json:
        schema = self.shape.atomic if self.shape.atomic and random.random() < 0.3 else self.shape.schema
        has_default = random.random() < (0.25 if len(self.paths) == 2 else 0.6)
        default = self.shape.default if random.random() < 0.8 else self.shape.zero
        return schema | {"default": default} if has_default else schema


@dataclass
class Write:
    """An apply or a merge patch."""

    manager: str
    version: str
    body: Json
    force: bool = False


class Case:
    """Everything that follows from one seed."""

    def __init__(self, seed: int) -> None:
        self.seed, self.group = seed, f"seed{seed}.test"
        self._random = random = Random(seed)
        self.webhook = list(Webhook)[seed % len(Webhook)]
        self.fields = [Field(random, f"f{n}", self.webhook) for n in range(random.randint(1, 4))]
        # Defaults that v1 gets only with the change are not stored.
        self._has_late_defaults = random.random() < 0.4
        # Whether a removed field is left for the schema to prune.
        self._passes_unknown = self.webhook is not Webhook.EMITTING and random.random() < 0.6
        self._dropped = self.fields[0] if self.webhook is Webhook.DROPPING else None
        # A loss of zeros shows only if no other value stops the change.
        self._zero_share = random.choice([0, 0.3, 1])
        # For each object, the spec in v1 that each manager has written. The first one creates it.
        self.objects = {f"item-{n}": self._specs() for n in range(4)}

    def _specs(self) -> dict[str, Json]:
        random = self._random
        specs: dict[str, Json] = {"git": {"id": ONE}, "helm": {}, "controller": {}}
        for field in self.fields:
            is_required = "v1" in field.required
            if "v1" not in field.paths or not is_required and random.random() < 0.3:
                continue
            manager = "git" if is_required else random.choice(list(specs))
            is_zero = random.random() < self._zero_share
            specs[manager][field.name] = field.shape.zero if is_zero else field.shape.values[0]
            if manager == "git" and random.random() < 0.5:
                is_split = field.is_granular("v1") and not is_zero
                specs["helm"][field.name] = field.shape.values[1] if is_split else specs["git"][field.name]
        if self.webhook is Webhook.STRICT and random.random() < 0.05:
            specs["git"]["note"] = specs["git"].pop("id")
        if random.random() < 0.2:
            return {"creator": specs["git"]}
        return {manager: spec for manager, spec in specs.items() if spec}

    def schema(self, version: str) -> Json:
        """Returns the schema of `spec` after the change."""
        spec = struct(id=TEXT, note=TEXT)
        for field in self.fields:
            if path := field.paths.get(version):
                parent = spec["properties"].setdefault(path[0], struct()) if path[1:] else spec
                parent["properties"][path[-1]] = field.schemas[version]
                if version in field.required:
                    parent.setdefault("required", []).append(path[-1])
        return spec

    def first_schema(self) -> Json:
        """Returns the schema of `spec` under which the objects are created."""
        spec = self.schema("v1")
        if self._has_late_defaults:
            spec["properties"] = {name: _without_default(each) for name, each in spec["properties"].items()}
        return spec

    def erased(self) -> set[str]:
        """Returns the fields of v1 that do not reach v2, whatever their value."""
        changes = ["removed", "renamed", "nested"] if self.webhook is Webhook.NONE else ["removed"]
        return {field.name for field in self.fields if field.change in changes or field is self._dropped}

    def convert(self, spec: Json, to: str) -> Json:
        """Does the webhook's work. Raises a ValueError that quotes the object if it refuses it."""
        if self.webhook is Webhook.STRICT and "id" not in spec:
            raise ValueError(f"no id in {spec}")
        result = self._moved(spec, to, [field for field in self.fields if field is not self._dropped])
        if self.webhook is Webhook.OMITTING:
            result = _without_zeros(result, self.schema(to))
        for field in self.fields:
            if to not in field.paths:
                if self._passes_unknown and field.name in spec:
                    result[field.name] = spec[field.name]
            elif self.webhook is Webhook.EMITTING and field.shape.atomic is None:
                _set_default(result, field.paths[to], field.shape.zero)
        return result

    @staticmethod
    def _moved(spec: Json, to: str, fields: list[Field]) -> Json:
        result: Json = {name: spec[name] for name in ("id", "note") if name in spec}
        for field in fields:
            if len(field.paths) == 2:
                path = field.paths["v1" if to == "v2" else "v2"]
                parent = (spec.get(path[0]) or {}) if path[1:] else spec
                if path[-1] in parent:
                    _set_default(result, field.paths[to], parent[path[-1]])
        return result

    def write(self, name: str, version: str) -> Write:
        """Returns a write that repeats, changes or withdraws a manager's fields, or sets a label."""
        random, specs = self._random, self.objects[name]
        manager = random.choice([*specs, *APPLIERS, "labeler"])
        if manager == "labeler":
            return Write(manager, version, {"metadata": {"labels": {"seen": str(random.randrange(1000))}}})
        spec = dict(specs.get(manager, {}))
        for field in self.fields:
            if field.name in spec and random.random() < 0.35:
                del spec[field.name]
            elif "v1" in field.paths and random.random() < (0.4 if field.name in spec else 0.3):
                spec[field.name] = random.choice([*field.shape.values, field.shape.zero])
        if version == "v2":
            spec = self._moved(spec, "v2", self.fields)
        return Write(manager, version, {"spec": spec}, force=random.random() < 0.2)


def value_at(spec: Json, path: list[str]) -> Any:
    """Returns a field's value, or None."""
    return (spec.get(path[0], {}) if path[1:] else spec).get(path[-1])


def is_omissible(value: Any, schema: Json) -> bool:
    """Returns whether Go's `omitempty` applies to a value. It does not to a struct."""
    return not value and "properties" not in schema


def _without_zeros(value: Any, schema: Json) -> Any:
    if isinstance(value, list):
        return [_without_zeros(item, schema.get("items", {})) for item in value]
    if not isinstance(value, dict) or "properties" not in schema:
        return value
    members = [(name, member, schema["properties"][name]) for name, member in value.items()]
    return {name: _without_zeros(member, own) for name, member, own in members if not is_omissible(member, own)}


def _without_default(schema: Json) -> Json:
    return {key: value for key, value in schema.items() if key != "default"}


def _set_default(spec: Json, path: list[str], value: Any) -> None:
    parent = spec.setdefault(path[0], {}) if path[1:] else spec
    parent.setdefault(path[-1], value)
