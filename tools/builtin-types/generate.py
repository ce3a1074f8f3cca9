#!/usr/bin/env python3
"""Generates apimachinery's tables of built-in types, types.tsv and gated.tsv, from upstream's published API files.

Each PATH is searched for the OpenAPI v3 documents (api/openapi-spec/v3 in the Kubernetes repository) and for the
generated.proto files of k8s.io/api, apimachinery, apiextensions-apiserver and kube-aggregator. A source tree of a
Kubernetes release has them all.

What those files do not say is beside this script: go-facts.txt (pointers and omitempty), enums.txt (upstream strips
enums from the documents that it publishes), gates.txt and retired.py. audit.py checks the first two.

A line of types.tsv is `name TAB group/version/kind,… TAB JSON`. Definitions come first, sorted by name, which loses
`io.k8s.` and `api.` in front. Then come protobuf messages that are not a definition's, with `message` in the second
column. The JSON has these members:

  of a definition  fields, embedded (protobuf fields that hold inlined structs: name to [number, message]), atomic,
                   unions; type and format if it is not an object
  of a field       type and format, or ref, list or map; required, default, enum, listType, keys, patch, mergeKey,
                   atomic, granular, proto ([number, type]), pointer (zero and absent differ), keep (written when zero)
"""

import argparse
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import gated
import published
from gated import HERE, TABLES
from published import Message, Schema
from retired import retired

Facts = dict[str, Any]

SCALARS = {"string", "bytes", "bool", "int32", "int64", "uint32", "uint64", "double"}
# Structs that are not objects in JSON. OpenAPI marks other structs that Go holds by value with the default {}.
SPECIAL = {
    "apimachinery.pkg.apis.meta.v1.Time",
    "apimachinery.pkg.apis.meta.v1.MicroTime",
    "apimachinery.pkg.api.resource.Quantity",
    "apimachinery.pkg.util.intstr.IntOrString",
    "apimachinery.pkg.runtime.RawExtension",
}
EXTENSIONS = {
    "list-type": "listType",
    "list-map-keys": "keys",
    "patch-strategy": "patch",
    "patch-merge-key": "mergeKey",
}
# Messages that are listed in any case.
MORE_MESSAGES = {
    "k8s.io.api.apidiscovery.v2.APIGroupDiscoveryList",
    "k8s.io.apimachinery.pkg.apis.meta.v1.GroupResource",
}
# Types that are served only in emulated versions, so that the documents lack them. They mirror another version.
# By package: the other version, the types, and the members whose enum values are omitted.
TWINS = {
    "admissionregistration.v1beta1": (
        "admissionregistration.v1",
        "AuditAnnotation|ExpressionWarning|TypeChecking|Validation|ValidatingAdmissionPolicy.*",
        [("ValidatingAdmissionPolicySpec", "failurePolicy")],
    ),
}


def short(name: str) -> str:
    return name.removeprefix("#/components/schemas/").removeprefix("io.k8s.").removeprefix("api.")


def message_of(definition: str) -> str:
    return definition.replace("io.k8s.", "k8s.io.", 1).replace("-", "_")


def rows(file: str) -> list[list[str]]:
    """Returns the tab-separated or, if there is no tab, space-separated lines of a table beside this script."""
    lines = [line for line in (HERE / file).read_text().splitlines() if not line.startswith("#")]
    return [line.split("\t" if "\t" in line else " ") for line in lines]


def line(name: str, kinds: str, facts: Facts) -> str:
    return f"{name}\t{kinds}\t{json.dumps(facts, separators=(',', ':'), sort_keys=True)}"


def shape(schema: Schema) -> Facts:
    """Returns the type and default of a field, an item or a map's value."""
    facts: Facts = {key: schema[key] for key in ("type", "format", "default") if key in schema}
    if ref := schema.get("allOf", [schema])[0].get("$ref"):
        facts["ref"] = short(ref)
    for key, inner in (("list", "items"), ("map", "additionalProperties")):
        if inner in schema:
            del facts["type"]
            facts[key] = shape(schema[inner])
    return facts


def field(schema: Schema, is_required: bool, go: set[str], enum: list[str] | None) -> Facts:
    """Returns a field's facts, except its protobuf field. `go` has the words that go-facts.txt applies to it."""
    facts = shape(schema)
    if enum:
        (facts.get("list") or facts.get("map") or facts)["enum"] = enum
    for theirs, ours in EXTENSIONS.items():
        if f"x-kubernetes-{theirs}" in schema:
            facts[ours] = schema[f"x-kubernetes-{theirs}"]
    if "x-kubernetes-map-type" in schema:
        facts[schema["x-kubernetes-map-type"]] = True  # atomic, or granular
    is_struct = "ref" in facts and facts["ref"] not in SPECIAL
    pointer = ("pointer" in go or (is_struct and facts.get("default") != {})) and "value" not in go
    if pointer or "list" in facts or "map" in facts or facts.get("format") == "byte":
        keep = is_required
    else:
        keep = "ref" in facts or facts.get("default") in ("", 0, False)
    keep = (keep or "keep" in go) and "omit" not in go
    return facts | {
        word: True for word, holds in (("required", is_required), ("pointer", pointer), ("keep", keep)) if holds
    }


def referenced(message: str, kind: str) -> str | None:
    """Returns the full name of the message that a field of `message` holds."""
    kind = re.split("[ ,]", kind.removesuffix(">"))[-1].removeprefix(".")
    if kind in SCALARS:
        return None
    return kind if kind.startswith("k8s.io.") else f"{message.rsplit('.', 1)[0]}.{kind}"


def add_protobuf(facts: Facts, name: str, message: Message) -> None:
    """Matches protobuf fields with members. Their names may differ in case and punctuation; the rest are embedded."""
    members = {re.sub("[-$]", "", member).lower(): member for member in facts["fields"]}
    for proto, (number, kind) in message.items():
        member = proto if proto in facts["fields"] else members.get(proto.lower())
        if member:
            facts["fields"][member]["proto"] = [number, kind]
        elif embedded := referenced(name, kind):
            facts.setdefault("embedded", {})[proto] = [number, embedded]
        else:
            sys.exit(f"{name}: the protobuf field {proto} matches no member")


def definition_lines(definitions: dict[str, Schema], messages: dict[str, Message]) -> Iterator[str]:
    go: dict[tuple[str, str], set[str]] = {}
    for word, name, *members in rows("go-facts.txt"):
        for member in members:
            go.setdefault((name, member), set()).add(word)
    enums = {tuple(at.split(" ")): json.loads(values) for at, values in rows("enums.txt")}
    for full_name, schema in definitions.items():
        name, message = short(full_name), messages.get(message_of(full_name))
        facts: Facts = {key: schema[key] for key in ("type", "format") if key in schema and "type" in schema}
        # Without properties, only an empty struct is an object. The others hold any JSON.
        if "properties" in schema or message == {}:
            required, facts = schema.get("required", []), {"fields": {}}
            for member, x in schema.get("properties", {}).items():
                at = (name, member)
                facts["fields"][member] = field(x, member in required, go.pop(at, set()), enums.pop(at, None))
            if message is None and not name.startswith("apimachinery.pkg.version."):
                sys.exit(f"no generated.proto has the message of {full_name}")
            add_protobuf(facts, message_of(full_name), message or {})
        if schema.get("x-kubernetes-map-type") == "atomic":
            facts["atomic"] = True
        if "x-kubernetes-unions" in schema:
            facts["unions"] = schema["x-kubernetes-unions"]
        kinds = schema.get("x-kubernetes-group-version-kind", [])
        yield line(name, ",".join("{group}/{version}/{kind}".format(**kind) for kind in kinds), facts)
    for name, member in sorted([*go, *enums]):
        print(f"warning: go-facts.txt or enums.txt has {name} {member}, which the documents lack", file=sys.stderr)


def twins(lines: list[str]) -> Iterator[str]:
    for package, (other, types, silent) in TWINS.items():
        version = package.rsplit(".", 1)[1]
        for name, kinds, text in (row.split("\t") for row in lines):
            of, kind = name.rsplit(".", 1)
            if of == other and re.fullmatch(types, kind):
                facts = json.loads(text.replace(f'"{other}.', f'"{package}.'))
                for member in (member for silent_kind, member in silent if silent_kind == kind):
                    del facts["fields"][member]["enum"]
                yield line(f"{package}.{kind}", re.sub("/[^/,]+/", f"/{version}/", kinds), facts)


def message_lines(definitions: dict[str, Schema], messages: dict[str, Message]) -> Iterator[str]:
    """Yields the messages that no definition describes: all of a stable package, and any that is referred to."""
    described = {message_of(name) for name, schema in definitions.items() if "properties" in schema}
    packages = {message_of(name).rsplit(".", 1)[0] for name in definitions}
    stable = {package for package in packages if not re.search("alpha|beta", package)}
    queue = [name for name in messages if name in described or name.rsplit(".", 1)[0] in stable] + [*MORE_MESSAGES]
    needed = set()
    while queue:
        if (name := queue.pop()) not in needed:
            needed.add(name)
            queue += filter(None, (referenced(name, kind) for _, kind in messages[name].values()))
    for name in sorted((needed - described) | MORE_MESSAGES):
        yield line(name, "message", messages[name])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("paths", metavar="PATH", type=Path, nargs="+", help="a directory or file of upstream's")
    parser.add_argument("--output", type=Path, default=TABLES, help="where to write (default: the committed tables)")
    arguments = parser.parse_args()
    definitions, messages = published.definitions(arguments.paths), published.messages(arguments.paths)
    lines = list(definition_lines(definitions, messages))
    types = sorted([*lines, *twins(lines), *retired(lines)]) + list(message_lines(definitions, messages))
    for name, table in {"types.tsv": types, "gated.tsv": list(gated.lines(types))}.items():
        (arguments.output / name).write_text("".join(f"{row}\n" for row in table))


if __name__ == "__main__":
    main()
