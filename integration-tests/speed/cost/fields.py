"""Finds each field of a kind in the type tables, and a sample that has it or was given it."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from compare.differential import shapes
from compare.differential.edits import NOTHING, at, put
from compare.differential.material import Material, Resource
from compare.differential.shapes import Path, Site
from compare.differential.values import PLAIN
from testbed.client import Json

MATERIAL = Material()


class Field(NamedTuple):
    """A place in a sample, which has a value there."""

    resource: Resource
    sample: Json
    site: Site
    # How many values the sample was given for it.
    added: int

    @property
    def value(self) -> Any:
        """The sample's value."""
        return at(self.sample, self.site.path)

    @property
    def sort(self) -> str:
        """The sort of value, such as `list` or `string`."""
        return shapes.sort_of(self.site.shape, self.value)

    @property
    def subresource(self) -> str:
        """The end of the URL through which the field is written."""
        path = self.site.path
        name = "ephemeralcontainers" if path[:2] == ("spec", "ephemeralContainers") else path[0]
        return f"/{name}" if any(it.plural == name for it in self.resource.subresources) else ""

    def __str__(self) -> str:
        return f"{self.resource} {dotted(self.site.path)}"


def dotted(path: Path) -> str:
    """Returns a path without its indexes."""
    return ".".join(step for step in path if isinstance(step, str))


def of_resource(resource: Resource) -> list[Field]:
    """Returns the fields, each in the sample that needs the fewest additions. Those that need fewer come first."""
    found: dict[tuple[str, str], Field] = {}
    for sample in resource.samples:
        for field in _below(Field(resource, sample, Site((), resource.shape, "", ""), 0), ()):
            key = dotted(field.site.path), field.sort
            if key not in found or field.added < found[key].added:
                found[key] = field
    return sorted(found.values(), key=lambda it: (it.added, bool(it.subresource)))


def _below(parent: Field, above: tuple[str, ...]) -> Iterator[Field]:
    """Yields the fields within a value. A type that contains itself is entered once."""
    path, shape, owner, name = parent.site
    value = parent.value
    if members := shapes.fields(shape):
        if shape["ref"].startswith(above) and "JSONSchemaProps" in shape["ref"] or shape["ref"] in above:
            return
        above = (*above, shape["ref"])
        sites = [Site((*path, key), it, shape["ref"], key) for key, it in members.items()]
    elif isinstance(value, (dict, list)):
        keys = value if isinstance(value, dict) else range(len(value))
        sites = [Site((*path, key), shapes.element(shape), owner, name if shape else f"{name}.{key}") for key in keys]
    else:
        return
    for site in sites:
        field = parent._replace(site=site)
        if field.value is NOTHING or (field.sort in ("list", "map") and site.shape and not field.value):
            field = field._replace(sample=put(field.sample, site.path, _likely(site)), added=field.added + 1)
        yield field
        yield from _below(field, above)


def _likely(site: Site) -> Any:
    """Returns a small value that is probably valid."""
    sort = shapes.sort_of(site.shape)
    inner = site._replace(shape=shapes.element(site.shape))
    if sort == "struct":
        members = shapes.fields(site.shape)
        names = [name for name, it in members.items() if it.get("required")]
        names = names or [name for name in ("name", "type", "operation") if name in members]
        # Validation requires these, though the tables do not.
        names += [name for name in ("image", "values") if name in members and "ref" not in members[name]]
        return {name: _likely(Site((), members[name], site.shape["ref"], name)) for name in names}
    if sort == "list":
        return [_likely(inner)]
    if sort == "map":
        return {MATERIAL.values.get(f"{site.name}.key", ["a"])[0]: _likely(inner)}
    plain = PLAIN.get(sort, [{"a": "b"}])
    listed = MATERIAL.values.get(f"{site.owner.rpartition('.')[2]}.{site.name}") or MATERIAL.values.get(site.name, [])
    choices = site.shape.get("enum") or [it for it in listed if type(it) is type(plain[0])] or plain
    return "In" if "In" in choices else "z" if choices[0] == "a" else choices[0]
