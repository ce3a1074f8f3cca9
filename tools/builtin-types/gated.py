#!/usr/bin/env python3
"""Makes the table of members behind feature gates (apimachinery's schema/builtin/gated.tsv) of types.tsv and gates.txt.

generate.py writes both tables. After a change to gates.txt alone, this is enough:

    tools/builtin-types/gated.py > crates/foundation/apimachinery/src/schema/builtin/gated.tsv

A line is `type TAB gate TAB path path…`: where the gate's members are in an object of the type's kind. A path's steps
are members, followed by `[]` for their items or `{}` for their values. gates.txt says what may come at the end.
"""

import collections
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TABLES = HERE.parent.parent / "crates/foundation/apimachinery/src/schema/builtin"


def parts(fields: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yields the step to each part that has a type of its own, and that type in the newest release."""
    for name, oldest in sorted(fields.items()):
        facts = oldest["changed"][-1][1] if "changed" in oldest else oldest
        for mark, shape in (("", facts), ("[]", facts.get("list")), ("{}", facts.get("map"))):
            if shape and "ref" in shape:
                yield name + mark, shape["ref"]


def lines(table: list[str]) -> Iterator[str]:
    """Yields the lines of gated.tsv, given those of types.tsv."""
    types, kinds = {}, set()
    for name, gvks, text in (line.split("\t") for line in table):
        if gvks != "message":
            types[name] = json.loads(text).get("fields", {})
            kinds |= {name for gvk in gvks.split(",") if gvk and not gvk.endswith("List")}
    gates = collections.defaultdict(list)  # by type: the gate, the member, and whether only at an object's root
    for line in (HERE / "gates.txt").read_text().splitlines():
        if not line.startswith("#"):
            gate, name, *members = line.split()
            alone, name = name.startswith("="), name.lstrip("=")
            for member in members:
                if re.split(r"[-.!=~+\[]", member)[0] not in types.get(name, {}):
                    sys.exit(f"gates.txt: {name} has no member {member}")
                gates[name].append((gate, member, alone))

    def paths(name: str, above: list[str], seen: set[str]) -> Iterator[tuple[str, str]]:
        for gate, member, alone in gates.get(name, ()):
            if not (alone and above):
                yield gate, ".".join([*above, member])
        for step, inner in parts(types.get(name, {})):
            if inner not in seen:
                yield from paths(inner, [*above, step], seen | {inner})

    for name in sorted(kinds):
        found = collections.defaultdict(list)
        for gate, path in paths(name, [], {name}):
            found[gate].append(path)
        for gate, of_gate in sorted(found.items()):
            yield f"{name}\t{gate}\t{' '.join(of_gate)}"


if __name__ == "__main__":
    print(*lines((TABLES / "types.tsv").read_text().splitlines()), sep="\n")
