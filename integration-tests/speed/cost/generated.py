"""The ways in which a field grows: by itself, beside long strings, and together with another list."""

import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from compare.differential import shapes
from compare.differential.edits import NOTHING, at, put
from compare.differential.shapes import Path, Site
from testbed.client import Json

from .fields import Field, dotted
from .meter import VERBS, Case, Meter

# The bytes of a long string, and of all in one object, for each unit of size. The largest object can still be stored.
LENGTH = 120
TOTAL_LENGTH = 400
# Returns the item with this number. That of a map is a pair.
Items = Callable[[int], Any]


class Growth:
    """The cases of one field. It asks the server which values are valid."""

    def __init__(self, meter: Meter, field: Field) -> None:
        self._meter = meter
        self.field = field
        self._path = field.site.path

    def valid(self, verbs: Sequence[str]) -> Case:
        """Returns the case that gets furthest: distinct items, beside the strings that may be long."""
        return self._beside("distinct items, long strings", self._distinct, self._unlimited_strings, verbs)

    def others(self) -> Iterator[Case]:
        """Yields the cases that are likely to get a warning or an error for each item."""
        yield self._beside("distinct items", self._distinct, [], ("create", "update"))
        yield self._beside("equal items, long strings", self._equal, self._unlimited_strings, VERBS)
        for name, items in {"distinct": self._distinct, "equal": self._equal, "invalid": self._invalid}.items():
            yield self._beside(f"{name} items, too long strings", items, self._near_strings, ("create",))
        yield self._beside("empty items", self._empty, [], ("create",))
        for end in range(1, len(self._path) + 1):
            if self._path[: end - 1] in self._maps:
                yield self._below_long_key("distinct", self._distinct, end)
                yield self._below_long_key("invalid", self._invalid, end)

    def together(self, other: "Growth") -> Iterator[Case]:
        """Yields cases that also grow another list or map, if that holds this one or lies beside it or its parents."""
        path = other.field.site.path
        is_sibling = path[:-1] == self._path[:-1] and dotted(path) < dotted(self._path)
        is_above = len(path) < len(self._path) and path[:-1] == self._path[: len(path) - 1]
        is_present = at(self.field.sample, path) is not NOTHING
        if not (is_sibling or is_above and is_present) or other.field.subresource != self.field.subresource:
            return

        def make(items: Items, size: int) -> Json:
            inner = _grown(self.field.sample, self._path, self._distinct, range(size))
            return _grown(inner, path, items, range(size))

        yield self._case(f"with {dotted(path)}", functools.partial(make, other._distinct))

    def repetitions(self) -> Iterator[Case]:
        """Yields the cases of a string, which may be parsed as a path, a name or a list."""

        def make(unit: str, size: int) -> Json:
            return dict(put(self.field.sample, self._path, unit * 8 * size + "a"))

        for unit in "a/", "A/", "a.", "a,":
            yield self._case(f"repeating {unit}", functools.partial(make, unit))

    def _case(
        self,
        title: str,
        make: Callable[[int], Json],
        change: Callable[[int], Json] | None = None,
        verbs: Sequence[str] = ("create",),
    ) -> Case:
        field = self.field
        return Case(f"{field}: {title}", field.resource, field.sample, make, change, verbs, field.subresource)

    def _beside(self, title: str, items: Items, strings: list[Path], verbs: Sequence[str]) -> Case:
        def make(numbers: range) -> Json:
            value = self.field.sample
            for path in strings:
                value = put(
                    value, path, at(value, path) + "a" * min(LENGTH, TOTAL_LENGTH // len(strings)) * len(numbers)
                )
            return _grown(value, self._path, items, numbers)

        # A change reverses the items, and replaces half of them.
        return self._case(title, lambda n: make(range(n)), lambda n: make(range(n + n // 2, n // 2, -1)), verbs)

    def _below_long_key(self, name: str, items: Items, end: int) -> Case:
        path = self._path[:end]

        def make(size: int) -> Json:
            value = _grown(self.field.sample, self._path, items, range(size))
            return dict(put(value, path[:-1], {"a" * LENGTH * size: at(value, path)}))

        return self._case(f"{name} items, long key for {path[-1]}", make, verbs=VERBS)

    def _accepts(self, path: Path, value: Any) -> bool:
        field = self.field
        return self._meter.accepts(field.resource, field.sample, put(field.sample, path, value), field.subresource)

    @functools.cached_property
    def _sorts(self) -> dict[Path, str]:
        present: list[Site] = []
        shapes.sites(self.field.sample, Site((), self.field.resource.shape, "", ""), present, [])
        return {it.path: shapes.sort_of(it.shape, at(self.field.sample, it.path)) for it in present}

    @property
    def _maps(self) -> list[Path]:
        return [path for path, sort in self._sorts.items() if sort == "map" and len(path) > 1]

    @functools.cached_property
    def _near_strings(self) -> list[Path]:
        """The strings in the metadata, in the first item, and in or just below whatever holds the field."""

        def is_near(path: Path) -> bool:
            if path[0] == "metadata":
                return not self.field.subresource
            holders = [path[:-up] for up in (1, 2) if len(path) >= up and isinstance(path[-up], str)]
            return any((*self._path, 0)[: len(it)] == it for it in holders)

        strings = [path for path, sort in self._sorts.items() if sort == "string" and path != ("apiVersion",)]
        # Capitals mark the values of an enumeration, which select the rules that apply.
        return [path for path in strings if is_near(path) and at(self.field.sample, path).islower()]

    @functools.cached_property
    def _unlimited_strings(self) -> list[Path]:
        strings = [path for path in self._near_strings if path != ("metadata", "name")]
        return [path for path in strings if self._accepts(path, at(self.field.sample, path) + "a" * 5000)]

    @functools.cached_property
    def _item(self) -> Any:
        value = self.field.value
        return next(iter(value.items())) if isinstance(value, dict) else min(value, key=lambda it: len(str(it)))

    @functools.cached_property
    def _variable(self) -> list[Path]:
        """The places in an item that may differ between items."""
        others = [it for it in self.field.value if it != self._item]
        return [
            path
            for path, value in _leaves(self._item)
            if path in ((), ("name",))
            or self._accepts(self._path, [*others, put(self._item, path, _numbered(value, 999))])
        ]

    def _distinct(self, number: int) -> Any:
        item = self._item
        if isinstance(item, tuple):
            return _numbered(item[0], number), item[1]
        for path in self._variable:
            item = put(item, path, _numbered(at(item, path), number))
        return item

    def _equal(self, _: int) -> Any:
        return self._item

    def _invalid(self, number: int) -> Any:
        item = self._item
        if isinstance(item, tuple):
            return f"!{number}", item[1]
        for path, value in _leaves(item):
            # A malformed time or quantity would end the request before validation.
            if isinstance(value, str) and not value[:1].isdigit():
                item = put(item, path, f"!{number}")
        return item

    def _empty(self, number: int) -> Any:
        return (f"n{number}", None) if isinstance(self._item, tuple) else type(self._item)()


def _grown(sample: Json, path: Path, items: Items, numbers: range) -> Json:
    more = [items(number) for number in numbers]
    old = () if at(sample, path) is NOTHING else at(sample, path)
    return dict(put(sample, path, dict(old) | dict(more) if isinstance(more[0], tuple) else [*old, *more]))


def _leaves(value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    if isinstance(value, (dict, list)):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield from _leaves(value[key], (*path, key))
    else:
        yield path, value


def _numbered(value: Any, number: int) -> Any:
    """Returns a distinct value of the same form. Plain names all get the same, so that lists refer to each other."""
    if not isinstance(value, str):
        return 1000 + number if type(value) is int else value
    if value.startswith(("192.", "10.")):
        return f"10.{number >> 8}.{number & 255}." + ("0/24" if "/" in value else "1")
    if value in ("cpu", "storage", "pods"):
        return f"example.com/n{number:04}"
    return f"{'n' if value.isalpha() else value}{number:04}"
