#!/usr/bin/env python3
"""Adds a Kubernetes release to the tables of types, gates and declared validation, and lists what is left to port.

OLD and NEW hold the Go modules of the previous release and of this one, each under its name without `k8s.io/`.
CONTRIBUTING.md names them. Running it again changes nothing.
"""

import argparse
import re
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

import definitions
import feature_gates
import generate
import releases
from gated import HERE

CHECKOUT = HERE.parents[1]
LIFECYCLE = re.compile(r"\(in \*(\w+)(?<!List)\) APILifecycle(Deprecated|Removed)\(.*\n\treturn 1, (\d+)")


def kinds(minor: int, new: Path) -> Iterator[str]:
    table, gvks, _ = generate.committed()
    for name, facts in table.items():
        if gvks[name] and not name.endswith("List"):
            yield from (f"{gvks[name]}: {mark}({minor})" for mark in ("since", "until") if facts.get(mark) == minor)
    for file in sorted((new / "api").glob("*/*/zz_generated.prerelease-lifecycle.go")):
        for kind, event, when in LIFECYCLE.findall(file.read_text()):
            if int(when) == minor and (gvk := gvks.get(".".join([*file.parts[-3:-1], kind]))):
                yield f"{gvk}: {'until' if event == 'Removed' else 'deprecated_since'}({minor})"


def fields(minor: int, new: Path) -> Iterator[str]:
    rows = [line.split() for line in (HERE / "gates.txt").read_text().splitlines()]
    listed = {(row[1].lstrip("="), member) for row in rows for member in re.findall(r"\w+", " ".join(row[2:]))}
    for name, facts in generate.committed()[0].items():
        if "fields" not in facts or not (declared := definitions.declaration(new, name)):
            continue
        gates = {member: field.markers.get("featureGate") for member, _, field in definitions.members(declared)}
        for member, field in facts["fields"].items():
            before, after = releases.as_of(field, minor - 1), releases.as_of(field, minor)
            gate = gates.get(member) if (name, member) not in listed else None
            if field.get("since") == minor or (gate and facts.get("since") == minor):
                yield f"{name} {member}: new" + (f", and gates.txt lacks its gate {gate[0]}" if gate else "")
            elif field.get("until") == minor:
                yield f"{name} {member}: removed"
            elif changed := [key for key in before | after if key != "required" and before.get(key) != after.get(key)]:
                yield f"{name} {member}: changed {', '.join(changed)}"


def unused_gates(minor: int) -> Iterator[str]:
    new = sorted(gate for gate, phases in feature_gates.ours().items() if phases[-1][0] == minor)
    search = ["git", "grep", "-howF", *(f"-e{gate}" for gate in new), "--", "*.rs", "*/gates.txt", "*/policy.json"]
    found = subprocess.run([*search, ":!*/src/features/*"], cwd=CHECKOUT, capture_output=True, text=True, check=False)
    yield from (gate for gate in new if gate not in found.stdout.split())


def section(title: str, lines: Iterable[str]) -> None:
    print(f"# {title}", *lines, "", sep="\n")


def main(minor: int, old: Path, new: Path) -> None:
    generate.generate(minor, old, new)
    feature_gates.add_phases(minor, new)
    declared = subprocess.check_output([HERE / "declared.py", new], text=True)
    table = CHECKOUT / f"kube-core/src/validation/declared/1.{minor}.txt"
    if not table.exists() or table.read_text() != declared:
        table.write_text(declared)
    section("Gates to edit by hand, in crates/framework/registry/src/features", feature_gates.differences(minor, new))
    section("New or promoted gates that no code asks for", unused_gates(minor))
    section("Rows", kinds(minor, new))
    section("Fields", fields(minor, new))
    section("Rules", subprocess.check_output([CHECKOUT / "tools/upstream-rules", old, new], text=True).splitlines())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("minor", metavar="MINOR", type=int, help="the release's minor version, such as 38")
    parser.add_argument("old", metavar="OLD", type=Path)
    parser.add_argument("new", metavar="NEW", type=Path)
    try:
        main(**vars(parser.parse_args()))
    except FileNotFoundError as error:
        parser.error(f"{error.filename} is missing")
