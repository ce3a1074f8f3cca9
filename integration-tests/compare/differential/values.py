"""Makes a likely valid value, or an odd one, for any field."""

import random
from collections import defaultdict
from typing import Any

from . import boundaries, shapes
from .edits import at
from .shapes import Shape, Site

PLAIN: dict[str, list[Any]] = {
    "string": ["a", "b", "other"],
    "boolean": [True, True, False],
    "int32": [1, 2, 3, 30],
    "int64": [1, 2, 30, 3600],
    "double": [1, 2.5, 10],
    "byte": ["YQ==", "Yg=="],
    "Quantity": ["1", "2", "500m", "1Gi"],
    "Time": ["2020-01-01T00:00:00Z", "2020-06-01T12:00:00Z"],
    "MicroTime": ["2020-01-01T00:00:00.000001Z", "2020-06-01T12:00:00.500000Z"],
    "IntOrString": [1, 80, "http", "25%"],
    "FieldsV1": [{"f:metadata": {"f:labels": {"f:a": {}}}}, {}],
}
OBJECTS = [{}, {"a": "b"}, {"apiVersion": "example.com/v1", "kind": "Thing", "b": [1, {"c": None}], "a": 1.5}]
KEYS = ["a", "b", "example.com/c"]


class Values:
    """Draws on the samples' values for the same field, then on the dictionary, then on the field's type."""

    def __init__(self, dictionary: dict[str, list[Any]]) -> None:
        self._dictionary = dictionary
        self._seen: dict[tuple[str, str, str], list[Any]] = defaultdict(list)

    def learn(self, value: Any, shape: Shape) -> None:
        """Remembers the values of a valid object."""
        present: list[Site] = []
        shapes.sites(value, Site((), shape, "", ""), present, [])
        for site in present:
            known = self._seen[_key(site)]
            if site.shape and len(known) < 30 and (member := at(value, site.path)) not in known:
                known.append(member)

    def likely(self, rng: random.Random, site: Site, depth: int = 0) -> Any:
        """Returns a value that is probably valid."""
        shape, sort = site.shape, shapes.sort_of(site.shape)
        if "enum" in shape and rng.random() < 0.9:
            return rng.choice(shape["enum"])
        seen = self._seen.get(_key(site))
        listed = self._listed(site, "") if sort not in ("list", "map", "struct") else []
        listed = [
            value for value in listed if sort[0].isupper() or isinstance(value, str) == (sort in ("string", "byte"))
        ]
        if seen and rng.random() < (0.4 if listed else 0.7):
            return rng.choice(seen)
        if listed:
            return rng.choice(listed)
        inner = site._replace(shape=shapes.element(shape))
        if sort == "list":
            return [self.likely(rng, inner, depth + 1) for _ in range(rng.choice([1, 1, 1, 2]))]
        if sort == "map":
            return {self.key(rng, site): self.likely(rng, inner, depth + 1)}
        if sort == "struct":
            members = shapes.fields(shape)
            chance = min(0.5, 2 / len(members)) if depth < 3 else 0
            chosen = [name for name, member in members.items() if member.get("required") or rng.random() < chance]
            return {it: self.likely(rng, Site((), members[it], shape["ref"], it), depth + 1) for it in chosen}
        return rng.choice(PLAIN.get(sort, OBJECTS))

    def key(self, rng: random.Random, site: Site) -> str:
        """Returns a likely key for a map."""
        return str(rng.choice(self._listed(site, ".key") or KEYS))

    def odd(self, rng: random.Random, site: Site, current: Any) -> Any:
        """Returns a value of the right type that is probably at an edge."""
        sort = shapes.sort_of(site.shape, current)
        inner = site._replace(shape=shapes.element(site.shape))
        if sort == "list":
            return [self.odd(rng, inner, None)]
        if sort == "map":
            members = current if isinstance(current, dict) else {}
            if rng.random() < 0.5:
                return members | {rng.choice(boundaries.NAMES): self.likely(rng, inner)}
            return members | {self.key(rng, site): self.odd(rng, inner, None)}
        if sort == "struct":
            name, member = rng.choice(list(shapes.fields(site.shape).items()))
            return self.likely(rng, site) | {name: self.odd(rng, Site((), member, site.shape["ref"], name), None)}
        forms = [texts for word, texts in boundaries.BY_WORD.items() if word in site.name.lower()]
        if sort == "string" and forms and rng.random() < 0.7:
            return rng.choice(rng.choice(forms))
        if sort == "string" and isinstance(current, str) and "$rv" not in current and rng.random() < 0.2:
            return rng.choice(
                [current.upper(), current.lower(), f"{current} ", current[:-1], f"{current}/a", current * 2]
            )
        if type(current) is int and rng.random() < 0.2:
            return current + rng.choice([-1, 1])
        return rng.choice(boundaries.BY_SORT.get(sort, boundaries.ANYTHING))

    def _listed(self, site: Site, suffix: str) -> list[Any]:
        own = self._dictionary.get(f"{site.owner.rpartition('.')[2]}.{site.name}{suffix}")
        return own or self._dictionary.get(site.name + suffix, [])


def _key(site: Site) -> tuple[str, str, str]:
    """A struct is taken from any field of its type."""
    sort = shapes.sort_of(site.shape)
    return (site.shape["ref"], "", "") if sort == "struct" else (site.owner, site.name, sort)
