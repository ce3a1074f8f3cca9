#!/usr/bin/env python3
"""audit.py KUBERNETES: checks types.tsv against the Go declarations in a source tree of a Kubernetes release.

Prints the lines that go-facts.txt and enums.txt lack or have wrong, and exits with 1 if there are any. After editing
those files, run generate.py again.
"""

import functools
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from gated import TABLES
from generate import TWINS, rows
from retired import RETIRED

STRUCT = re.compile(r"^type (\w+) struct \{\n(.*?)^\}", re.MULTILINE | re.DOTALL)
ALIAS = re.compile(r"^type (\w+) (?:= )?(\w+\.\w+)$", re.MULTILINE)
FIELD = re.compile(r'^\t(?:\w+\s+)?([\w*\[\].]+)\s+`[^`]*json:"([^"]*)"', re.MULTILINE)
IMPORT = re.compile(r'^(?:\t|import )(?:(\w+) )?"k8s\.io/([^"]+)"', re.MULTILINE)


@functools.cache
def package(root: Path, path: str) -> tuple[dict[str, str], dict[str, str], dict[str, str]]:
    """Returns a package's struct bodies, its names for other packages' types, and its imports."""
    files = sorted((root / "staging/src/k8s.io" / path).glob("*.go"), key=lambda file: "types" in file.name)
    text = "".join(file.read_text() for file in files if not file.name.endswith(("_test.go", ".pb.go")))
    imports = {alias or other.rsplit("/", 1)[-1]: other for alias, other in IMPORT.findall(text)}
    return dict(STRUCT.findall(text)), dict(ALIAS.findall(text)), imports


def members(root: Path, path: str, name: str) -> Iterator[tuple[str, tuple[str, list[str]]]]:
    """Yields each JSON member of a struct, with its Go type and the options of its tag."""
    structs, aliases, imports = package(root, path)
    if "." in (name := aliases.get(name, name)):
        other, name = name.split(".")
        yield from members(root, imports[other], name)
        return
    for go_type, tag in FIELD.findall(structs.get(name, "")):
        member, *options = tag.split(",")
        yield from [(member, (go_type, options))] if member else members(root, path, go_type)


def enums(root: Path) -> Iterator[tuple[tuple[str, ...], list[str]]]:
    """Yields the values of each enum field, by the last two parts of the package, the type and the member."""
    text = (root / "pkg/generated/openapi/zz_generated.openapi.go").read_text()
    for function in text.split("\nfunc schema_")[1:]:
        name = function[: function.index("(")].split("_")[-3:]
        for member in function.split('\n\t\t\t\t\t"')[1:]:
            if values := re.search(r"Enum: +\[\]interface\{\}\{(.*)\},", member):
                yield (*name, member[: member.index('"')]), json.loads(f"[{values[1]}]")


def findings(root: Path) -> Iterator[str]:
    values = dict(enums(root))
    omitted = {(name, member) for word, name, *more in rows("go-facts.txt") if word == "omit" for member in more}
    for name, kinds, text in (line.split("\t") for line in (TABLES / "types.tsv").read_text().splitlines()):
        if kinds == "message" or name in RETIRED:
            continue
        *path, kind = name.split(".")
        declared = dict(members(root, "/".join(path if len(path) > 2 else ["api", *path]), kind))
        for member, facts in json.loads(text).get("fields", {}).items():
            if member not in declared:
                yield f"no Go declaration was found for {name} {member}"
                continue
            go_type, options = declared[member]
            pointer = go_type.startswith("*")
            keep = "omitzero" not in options and ("omitempty" not in options or ("ref" in facts and not pointer))
            if pointer != ("pointer" in facts):
                yield f"go-facts.txt: {'pointer' if pointer else 'value'} {name} {member}"
            elif keep != ("keep" in facts) and not (pointer and (name, member) in omitted):
                yield f"go-facts.txt: {'keep' if keep else 'omit'} {name} {member}"
            enum = values.get((*path[-2:], kind, member))
            is_twin = ".".join(path) in TWINS and re.fullmatch(TWINS[".".join(path)][1], kind)
            if enum != facts.get("list", facts.get("map", facts)).get("enum") and not is_twin:
                yield f"enums.txt: {name} {member}\t{json.dumps(enum)}"


if __name__ == "__main__":
    if len(sys.argv) != 2 or not Path(sys.argv[1]).is_dir():
        sys.exit(__doc__)
    sys.exit("\n".join(findings(Path(sys.argv[1]))) or None)
