"""Adds a Kubernetes release to apimachinery's tables of built-in types: types.tsv, gated.tsv and go-types.txt.

next_release.py runs this on the Go modules. What the tables say of earlier releases is kept, and what
they say of this one is replaced. What the modules do not say is beside this script, in gates.txt and retired.py.

A line of types.tsv is `name TAB group/version/kind,… TAB JSON`. Definitions come first, sorted by name, which loses
`io.k8s.` and `api.` in front. Then come protobuf messages that are not a definition's, with `message` in the second
column. The JSON has these members:

  of a definition  fields, embedded (protobuf fields that hold inlined structs: name to [number, message]), atomic,
                   granular, unions, varies (it or a part of it differs between releases); type and format if it is not
                   an object
  of a field       type and format, or ref, list or map; required, default, enum, listType, keys, patch, mergeKey,
                   atomic, granular, proto ([number, type]), pointer (zero and absent differ), keep (written when zero)
  of both          since and until: the minor versions that added and removed it. A definition with until 0 is in
                   no release's OpenAPI, and only the codecs know it
                   changed: pairs of a minor version and all facts from then on, except for a definition's fields
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import definitions
import gated
import golang
import protobuf
import releases
from definitions import Facts
from gated import TABLES
from protobuf import Message, message_of
from releases import Definitions
from retired import RETIRED, add_carried, retired


def line(name: str, kinds: str, facts: Facts) -> str:
    return f"{name}\t{kinds}\t{json.dumps(facts, separators=(',', ':'), sort_keys=True)}"


def committed() -> tuple[Definitions, dict[str, str], dict[str, Message]]:
    """Returns the definitions of types.tsv except the retired ones, their kinds, and its messages."""
    rows = [row.split("\t") for row in (TABLES / "types.tsv").read_text().splitlines()]
    return (
        {name: json.loads(text) for name, kinds, text in rows if kinds != "message" and name not in RETIRED},
        {name: kinds for name, kinds, _ in rows},
        {name: json.loads(text) for name, kinds, text in rows if kinds == "message"},
    )


def new_kinds(old: Path, new: Path) -> Iterator[tuple[str, str]]:
    """Yields the definition and the group, version and kind of each kind that only the new release declares."""
    for register in sorted((new / "api").glob("*/v*/register.go")):
        package = golang.package(new, str(register.parent.relative_to(new)))
        for name, declared in package.types.items():
            is_kind = any(field.type.endswith(".TypeMeta") for field in declared.fields)
            if is_kind and name not in golang.package(old, package.path).types:
                yield definitions.name_of(declared), f"{package.constant('GroupName')}/{register.parent.name}/{name}"


def read(root: Path, names: list[str], messages: dict[str, Message]) -> Definitions:
    """Returns those of the named definitions that the modules declare, and all their parts."""
    found: Definitions = {}
    while names:
        if (name := names.pop()) not in found and (declared := definitions.declaration(root, name)):
            facts = found[name] = definitions.definition(declared)
            if "fields" in facts and not name.startswith("apimachinery.pkg.version."):
                protobuf.add_protobuf(facts, message_of(name), messages[message_of(name)])
                names += [part for _, part in gated.parts(facts["fields"])]
    return found


def bare_messages(found: Definitions, listed: dict[str, Message], messages: dict[str, Message]) -> dict[str, Message]:
    """Returns the listed messages with their new fields, and those that are referred to and have no definition."""
    described = {message_of(name) for name, facts in found.items() if facts.get("fields")}
    queue, needed = [*listed, *described], set()
    while queue:
        if (name := queue.pop()) not in needed and name in messages:
            needed.add(name)
            queue += filter(None, (protobuf.referenced(name, kind) for _, kind in messages[name].values()))
    return {name: listed.get(name, {}) | messages.get(name, {}) for name in sorted((needed - described) | {*listed})}


def go_types(root: Path, table: Definitions, minor: int) -> Iterator[str]:
    """Yields the lines of go-types.txt for the release's new fields of named types that are not structs."""
    for name, facts in table.items():
        declared = definitions.declaration(root, name)
        for member, owner, field in definitions.members(declared) if declared and "fields" in facts else ():
            if minor in (facts.get("since"), facts["fields"][member].get("since")):
                words = [(word, owner.find(word)) for word in re.split(r"([\w.]+)", field.type.lstrip("*"))]
                if any(named and named.underlying for _, named in words):
                    shown = (f"{Path(it.package.path).name}.{it.name}" if it else word for word, it in words)
                    yield f"{name} {member} {''.join(shown)}"


def generate(minor: int, old: Path, new: Path) -> None:
    table, kinds, listed = committed()
    newest = max(facts.get("since", 0) for facts in table.values())
    if minor not in (newest, newest + 1):
        raise SystemExit(f"the tables end with 1.{newest}, so MINOR must be {newest} or {newest + 1}")
    if not (old / "api/core/v1").is_dir():
        raise SystemExit(f"{old} lacks the module api")
    table, added, messages = releases.before(table, minor), dict(new_kinds(old, new)), protobuf.messages(new)
    found = read(new, [*table, *added], messages)
    releases.add(table, found, minor)
    add_carried(table)
    frozen = list(retired([line(name, "", facts) for name, facts in table.items()]))
    releases.mark_varying(table)
    kinds |= added
    types = sorted([*(line(name, kinds.get(name, ""), facts) for name, facts in table.items()), *frozen])
    types += [line(name, "message", message) for name, message in bare_messages(found, listed, messages).items()]
    named = sorted({*(TABLES / "go-types.txt").read_text().splitlines(), *go_types(new, table, minor)})
    for name, rows in {"types.tsv": types, "gated.tsv": list(gated.lines(types)), "go-types.txt": named}.items():
        if (text := "".join(f"{row}\n" for row in rows)) != (TABLES / name).read_text():
            (TABLES / name).write_text(text)
