"""Reads the API files that upstream publishes: OpenAPI v3 documents and generated.proto files."""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any

Schema = dict[str, Any]
# A protobuf message: by field name, the number and the type (`string`, `repeated Volume`, `map<string,string>`).
Message = dict[str, tuple[int, str]]

MESSAGE = re.compile(r"^message (\w+) \{(.*?)^\}", re.MULTILINE | re.DOTALL)
FIELD = re.compile(r"^\s*(?:optional |required )?(repeated [\w.]+|map<[^>]+>|[\w.]+) (\w+) = (\d+)", re.MULTILINE)


def files(roots: list[Path], pattern: str) -> list[Path]:
    """Returns the matching files in and below the given paths, except copies and test data."""
    found = [root for root in roots if root.is_file()]
    for root in roots:
        for folder, folders, names in os.walk(root):
            folders[:] = [name for name in folders if name not in ("vendor", "testdata", "_output", ".git")]
            found += [Path(folder, name) for name in names]
    matching = sorted((path for path in found if path.match(pattern)), key=lambda path: (path.name, path))
    if not matching:
        sys.exit(f"no {pattern} in {', '.join(map(str, roots))}")
    return matching


def definitions(roots: list[Path]) -> dict[str, Schema]:
    """Returns the schemas of all OpenAPI v3 documents, by name. The first named group's document wins."""
    found: dict[str, Schema] = {}
    documents = sorted(files(roots, "*_openapi.json"), key=lambda path: not path.name.startswith("apis__"))
    for path in documents:
        for name, schema in json.loads(path.read_text()).get("components", {}).get("schemas", {}).items():
            found.setdefault(name, schema)
    return found


def messages(roots: list[Path]) -> dict[str, Message]:
    """Returns the messages of all generated.proto files, by full name."""
    found: dict[str, Message] = {}
    for path in files(roots, "generated.proto"):
        text = re.sub(r"//.*", "", path.read_text())
        package = re.search(r"^package ([\w.]+);", text, re.MULTILINE)
        if not package:
            sys.exit(f"{path} names no package")
        for name, body in MESSAGE.findall(text):
            found[f"{package[1]}.{name}"] = {
                field: (int(number), kind.replace(", ", ",").replace(" .", " ").removeprefix("."))
                for kind, field, number in FIELD.findall(body)
            }
    return found
