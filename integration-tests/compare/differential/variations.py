"""Varies an object at one place or several."""

import random
from typing import Any

from . import boundaries, shapes
from .edits import NOTHING, at, put
from .shapes import Shape, Site
from .steps import AGAIN
from .values import Values

EMPTY = {"list": [], "map": {}, "struct": {}, "boolean": False, "int32": 0, "int64": 0, "double": 0}
# How often each variation is tried on a place that has a value, and on a field that has none.
PRESENT = {"remove": 14, "likely": 20, "odd": 26, "empty": 8, "null": 5, "sibling": 5, "items": 16, "type": 2, "key": 3}
ABSENT = {"likely": 65, "odd": 25, "empty": 7, "null": 2, "type": 1}
# Most types have these, so they would take most of the variations.
COMMON = ("apiVersion", "kind", "metadata")
# The errors about these lists grow with the square of their length, and with 256 items they stall a run.
# deviations.http has long ones.
QUADRATIC = ("ownerReferences", "allowedTopologies")


class Variations:
    """The variations of one object."""

    def __init__(self, rng: random.Random, values: Values, base: Any, shape: Shape, below: str = "") -> None:
        self._rng, self._values, self._base = rng, values, base
        present: list[Site] = []
        absent: list[Site] = []
        shapes.sites(base, Site((), shape, "", ""), present, absent)
        if below:
            present, absent = ([it for it in sites if it.path[0] == below] or sites for sites in (present, absent))
        self._present, self._absent = present or absent, absent

    def next(self) -> Any:
        """Returns a varied copy. Several variations are mostly close together, since rules relate neighbors."""
        value, near = self._base, None
        for _ in range(count := self._rng.choice([1, 1, 1, 1, 2, 2, 3, 5])):
            is_absent = self._absent and (not self._present or self._rng.random() < 0.4)
            near = self._site(self._absent if is_absent else self._present, near)
            ways = ABSENT if is_absent else PRESENT
            value = self._vary(value, near, self._rng.choices(list(ways), list(ways.values()))[0])
        # Of several decoding errors in a patch, the Go server reports the first in the text, and ours the first by key.
        return value if count == 1 else _in_key_order(value, self._base)

    def place(self) -> Site:
        """Returns one of the object's places."""
        return self._site(self._present, None)

    def _site(self, sites: list[Site], near: Site | None) -> Site:
        if near and self._rng.random() < 0.7:
            parent = near.path[:-1]
            sites = [site for site in sites if site.path[: len(parent)] == parent] or sites
        for _ in range(3):
            site = self._rng.choice(sites)
            if site.path[0] not in COMMON and "metadata" not in site.path[:-1]:
                break
        return site

    def _vary(self, value: Any, site: Site, way: str) -> Any:
        rng, current = self._rng, at(value, site.path)
        if way == "key":
            return self._vary_key(value, site, current)
        if way == "items":
            lists = [
                site.path[:end] for end in range(len(site.path) + 1) if isinstance(at(value, site.path[:end]), list)
            ]
            if lists:
                owner = next((it for it in self._present if it.path == lists[-1]), site)
                return put(value, lists[-1], self._vary_items(at(value, lists[-1]), owner))
        match way:
            case "remove" | "null":
                new = NOTHING if way == "remove" else None
            case "empty":
                new = EMPTY.get(shapes.sort_of(site.shape, current), "")
            case "type":
                new = rng.choice(boundaries.ANYTHING)
            case "odd":
                new = self._values.odd(rng, site, current)
            case "sibling":
                alike = [it for it in self._present if it.name == site.name and it.path != site.path]
                alike = alike or [it for it in self._present if type(at(self._base, it.path)) is type(current)]
                # Each server has its own version, which is recognized only in its place.
                alike = [it for it in alike if it.name != "resourceVersion"]
                new = at(self._base, rng.choice(alike or [site]).path)
            case _:
                new = self._values.likely(rng, site) if site.shape else self._values.odd(rng, site, current)
                if "map" in site.shape and isinstance(current, dict):
                    new = current | new
        return put(value, site.path, new)

    def _vary_key(self, value: Any, site: Site, current: Any) -> Any:
        *parent, key = site.path
        if not isinstance(key, str) or current is NOTHING:
            return value
        match self._rng.randrange(4):
            case 0:
                other = self._values.likely(self._rng, site)
                return put(value, (*parent, key + AGAIN), self._rng.choice([current, other]))
            case 1:
                return put(put(value, site.path, NOTHING), (*parent, key[:1].swapcase() + key[1:]), current)
        return put(value, (*parent, "unknown"), self._rng.choice(boundaries.ANYTHING))

    def _vary_items(self, items: list[Any], site: Site) -> list[Any]:
        rng, inner = self._rng, site._replace(shape=shapes.element(site.shape))
        index, choice = rng.randrange(len(items) + 1), rng.random()
        if choice < 0.15:
            return rng.sample(items, len(items))
        if choice < 0.35:
            added = [None]
        elif choice < 0.65 or not items:
            added = [self._values.likely(rng, inner)]
        elif choice < 0.94 or len(str(items)) > 300:
            added = [rng.choice(items)]
        else:
            count = rng.choice([4, 8, 16, 32, 64, 128, 256])
            added = [
                _numbered(items[0], number) for number in range(min(count, 32) if site.name in QUADRATIC else count)
            ]
        return [*items[:index], *added, *items[index:]]


def _in_key_order(value: Any, base: Any) -> Any:
    """Sorts the keys in the parts that a value does not share with its base."""
    if value is base:
        return value
    if isinstance(value, dict):
        return {key: _in_key_order(value[key], at(base, (key,))) for key in sorted(value, key=_spelling)}
    return [_in_key_order(it, at(base, (n,))) for n, it in enumerate(value)] if isinstance(value, list) else value


def _spelling(key: Any) -> str:
    return str(key).removesuffix(AGAIN)


def _numbered(item: Any, number: int) -> Any:
    """Returns a copy of an item that differs from the others."""
    if isinstance(item, dict):
        return item | {key: f"{item[key]}{number}" for key in ("name", "type", "key") if key in item}
    return f"{item}{number}" if isinstance(item, str) else item
