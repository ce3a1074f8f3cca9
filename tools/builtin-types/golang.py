"""Reads the API types of Go modules: structs with their tags and comment markers, named types and their constants."""

import functools
import re
from dataclasses import dataclass, field
from pathlib import Path

Markers = dict[str, list[str]]

COMMENTS = r"((?:^[ \t]*//.*\n)*)"
TYPE = re.compile(r"^type (\w+) (= )?(?:struct ?\{\}|struct \{.*\n((?:.*\n)*?)\}|(\S+))", re.MULTILINE)
FIELD = re.compile(COMMENTS + r"^\t(?:(\w+)[ \t]+)?([\w*\[\].]+)(?:[ \t]+`([^`]*)`)?[ \t]*(?://.*)?$", re.MULTILINE)
CONSTANT = re.compile(r'^(?:\t|const )(\w+)(?: +([\w.]+))? += (?:([\w.]+)\()?("[^"]*"|[\w.]+)', re.MULTILINE)
IMPORT = re.compile(r'^(?:\t|import )(?:(\w+) )?"k8s\.io/([^"]+)"', re.MULTILINE)
MARKER = re.compile(r"^\s*//\s*\+((?:[^=\s(]|\(.*?\))+)(?:=(.*?))?\s*$", re.MULTILINE)


@dataclass
class Field:
    """A struct's field. An embedded one has no name."""

    name: str
    type: str
    tags: dict[str, str]
    markers: Markers


@dataclass
class Type:
    """A declared type: a struct, or another name for `underlying`."""

    package: "Package"
    name: str
    underlying: str | None
    is_alias: bool
    fields: list[Field]
    markers: Markers
    imports: dict[str, str]

    def find(self, name: str) -> "Type | None":
        """Resolves a name as this type's file does. An alias of a struct resolves to that struct."""
        alias, _, name = name.rpartition(".")
        if alias and alias not in self.imports:
            return None
        found = (package(self.package.root, self.imports[alias]) if alias else self.package).types.get(name)
        target = found.find(found.underlying) if found and found.is_alias and found.underlying else None
        return target if target and not target.underlying else found

    def values(self) -> list[str]:
        """Returns the values of the constants of this type."""
        constants = self.package.constants
        return sorted({self.package.constant(name) for name, (of, *_) in constants.items() if of == self.name})


@dataclass
class Package:
    """The package `k8s.io/PATH`."""

    root: Path
    path: str
    types: dict[str, Type] = field(default_factory=dict)
    constants: dict[str, tuple[str, str, dict[str, str]]] = field(default_factory=dict)

    def constant(self, name: str) -> str:
        _, value, imports = self.constants[name]
        if value.startswith('"'):
            return value.strip('"')
        alias, _, other = value.rpartition(".")
        return (package(self.root, imports[alias]) if alias else self).constant(other)


def markers(comments: str) -> Markers:
    found: Markers = {}
    for name, value in MARKER.findall(comments):
        found.setdefault(name, []).append(value)
    return found


def comment_before(text: str, end: int) -> str:
    start = end
    while start and text.startswith("//", previous := text.rfind("\n", 0, start - 1) + 1):
        start = previous
    return text[start:end]


@functools.cache
def package(root: Path, path: str) -> Package:
    found = Package(root, path)
    for file in sorted((root / path).glob("*.go")):
        if file.name.endswith("_test.go") or "generated" in file.name:
            continue
        text = file.read_text()
        imports = {alias or other.rsplit("/", 1)[-1]: other for alias, other in IMPORT.findall(text)}
        for match in TYPE.finditer(text):
            fields = [
                Field(name, of, dict(re.findall(r'(\w+):"([^"]*)"', tags)), markers(comments))
                for comments, name, of, tags in FIELD.findall(match[3] or "")
            ]
            marked = markers(comment_before(text, match.start()))
            found.types[match[1]] = Type(found, match[1], match[4], bool(match[2]), fields, marked, imports)
        found.constants |= {name: (of or cast, value, imports) for name, of, cast, value in CONSTANT.findall(text)}
    return found
