#!/usr/bin/env python3
"""Prints the validation rules that a release declares with `+k8s:` markers, and enforces.

Usage: declared.py MODULES [KIND...] > kube-core/src/validation/declared/1.MINOR.txt

MODULES is the `k8s.io` directory that holds the release's `api` module. Kinds restrict the table: 1.36 enforces the
rules of only Workload, PodGroup and ResourcePoolStatusRequest. `table.rs`, beside the output, describes its format.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import golang

TYPES = Path(__file__).parents[2] / "crates/foundation/apimachinery/src/schema/builtin/types.tsv"
MARKER = re.compile(r"\+?k8s:(\w+)(?:\((.*?)\))?(?:=(.*?))?(?: #.*)?")
# The rules that the table spells as their markers do.
VERBATIM = {"forbidden", "format", "immutable", "maxBytes", "maxItems", "maxLength", "maximum", "minimum"}
VERBATIM |= {"maxProperties", "monotonic", "neq", "required", "update"}
# These are read together with other markers. The registry validates names, which is all that `subfield` is used for.
INDIRECT = {"customUnique", "ifMode", "item", "listMapKey", "listType", "modeDiscriminator", "opaqueType", "optional"}
INDIRECT |= {"subfield", "unionDiscriminator", "unionMember", "unique"}
# These relate a field to another one, and so are rules of the struct.
DEPENDENT = ("dependentForbidden", "dependentRequired")


@dataclass
class Marker:
    """A marker, with the table's spelling of those that wrap it."""

    prefix: str
    name: str
    argument: str
    value: str
    is_enforced: bool


@dataclass
class Member:
    """A line of the table."""

    name: str
    shape: str
    of: golang.Type | None
    rules: list[str]


def markers(found: golang.Markers) -> Iterator[Marker]:
    """Yields the validation markers, in the order in which upstream runs them."""
    for key, values in sorted(found.items(), key=lambda item: item[0].partition("(")[0]):
        for text in values:
            rest, prefix, is_enforced = f"{key}={text}", "", True
            while match := MARKER.fullmatch(rest):
                name, argument, rest = match[1], (match[2] or "").replace('"', ""), match[3] or ""
                wrappers = {"alpha": "", "beta": "beta:", "eachKey": "keys:", "eachVal": "items:"}
                wrappers |= {"ifEnabled": f"+{argument}:", "ifDisabled": f"-{argument}:"}
                if name not in wrappers:
                    yield Marker(prefix, name, argument, rest.strip('"'), is_enforced)
                    break
                prefix, is_enforced = prefix + wrappers[name], is_enforced and name != "alpha"


def enforced(found: golang.Markers, *names: str) -> list[Marker]:
    return [it for it in markers(found) if it.is_enforced and (not names or it.name in names)]


def json_name(field: golang.Field) -> str:
    return field.tags.get("json", "").partition(",")[0]


def table_name(of: golang.Type) -> str:
    return f"{of.package.path.removeprefix('api/').replace('/', '.')}.{of.name}"


def list_rules(field: golang.Field) -> Iterator[str]:
    """Yields the rules that compare a list's items."""
    if keys := enforced(field.markers, "listMapKey"):
        yield "key=" + ",".join(it.value for it in keys)
    if items := enforced(field.markers, "item"):
        yield f"{items[0].prefix}exclusive=" + ",".join(it.argument.removeprefix("type: ") for it in items)
    if not enforced(field.markers, "customUnique"):
        yield from (
            f"{it.prefix}unique" for it in enforced(field.markers, "listType", "unique") if it.value != "atomic"
        )


def member(owner: golang.Type, field: golang.Field) -> Member:
    start, name = re.findall(r"^(\*|\[\]|map\[.*?\]|)\*?(.*)", field.type)[0]
    present = {it.name for it in markers(field.markers)}
    of = None if "opaqueType" in present else owner.find(name)
    if not start and of and of.underlying and of.underlying.startswith("map["):
        start = "map"
    shape = "{}" if start.startswith("map") else start or "="
    rules = []
    for marker in enforced(field.markers):
        if marker.name in ("maximum", "minimum") and of and of.name == "Quantity":
            rules.append(f"{marker.prefix}{marker.name}Quantity={marker.value}")
        elif marker.name in VERBATIM:
            rules.append(marker.prefix + marker.name + f"={marker.value}" * bool(marker.value))
        elif marker.name == "customValidation":
            rules.append(f"{marker.prefix}format={owner.name}.{json_name(field)}")
        elif marker.name not in INDIRECT and marker.name not in DEPENDENT:
            sys.exit(f"{table_name(owner)}.{field.name}: unknown marker {marker.name}")
    rules += list_rules(field)
    if of and of.underlying:
        each = "items:" * (shape == "[]")
        rules += [f"{it.prefix}{each}enum={','.join(of.values())}" for it in enforced(of.markers, "enum")]
    if rules and shape == "=" and "optional" in present:
        rules.append("optional")
    return Member(json_name(field), shape, None if not of or of.underlying else of, rules)


def union_rule(of: golang.Type) -> str:
    """Returns the rule of a struct's union. With a discriminator, each member is followed by its value of that."""
    union = [(field, it) for field in of.fields for it in enforced(field.markers, "unionMember")]
    switches = [json_name(field) for field in of.fields if enforced(field.markers, "unionDiscriminator")]
    if switches:
        cases = (f"{json_name(field)},{it.argument.removeprefix('memberName: ') or field.name}" for field, it in union)
        return f"{union[0][1].prefix}unionDiscriminator={switches[0]},{','.join(cases)}"
    return f"{union[0][1].prefix}union=" + ",".join(json_name(field) for field, _ in union)


def members(of: golang.Type) -> Iterator[Member]:
    """Yields the rules of a struct as a whole, and then those of its fields."""
    rules: list[str] = []
    first_of_union = next((field for field in of.fields if enforced(field.markers, "unionMember")), None)
    for field in of.fields:
        for it in enforced(field.markers, *DEPENDENT):
            rules.append(f"{it.prefix}{it.name}={json_name(field)},{it.argument}")
        if field is first_of_union:
            rules.append(union_rule(of))
    for switch in (json_name(field) for field in of.fields if enforced(field.markers, "modeDiscriminator")):
        for field in sorted(of.fields, key=json_name):
            for it in enforced(field.markers, "ifMode"):
                need = it.value.removeprefix("+k8s:")
                rules.append(f"{it.prefix}mode={switch},{it.argument},{json_name(field)},{need}")
    yield Member(".", "=", None, rules)
    for field in of.fields:
        if json_name(field):
            yield member(of, field)
        elif inlined := of.find(field.type):
            yield from members(inlined)


def main(root: Path, only: list[str]) -> None:
    waiting: list[golang.Type | None] = []
    for name, kinds, *_ in (line.split("\t") for line in TYPES.read_text().splitlines()):
        *path, kind = name.split(".")
        if kinds and len(path) == 2 and not kind.endswith("List") and (not only or kind in only):
            waiting.append(golang.package(root, "/".join(["api", *path])).types.get(kind))
    table: dict[str, list[Member]] = {}
    while waiting:
        if (of := waiting.pop()) and table_name(of) not in table:
            table[table_name(of)] = list(members(of))
            waiting += [it.of for it in table[table_name(of)]]

    ruled: set[str] = set()

    def has_rules(it: Member) -> bool:
        return bool(it.rules or (it.of and table_name(it.of) in ruled))

    while more := {name for name, its in table.items() if name not in ruled and any(map(has_rules, its))}:
        ruled |= more
    print("# Generated by tools/builtin-types/declared.py.")
    for name in sorted(ruled):
        print(name)
        for it in filter(has_rules, table[name]):
            print(" ", it.name, it.shape + (table_name(it.of) if it.of else ""), *it.rules)


if __name__ == "__main__":
    if len(sys.argv) < 2 or not Path(sys.argv[1], "api").is_dir():
        sys.exit(__doc__)
    main(Path(sys.argv[1]), sys.argv[2:])
