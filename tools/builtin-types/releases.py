"""Merges the definitions of several releases into one table, and takes one release's out of it."""

import sys

from definitions import Facts
from gated import parts

Definitions = dict[str, Facts]
MARKS = ("since", "until", "changed", "varies")


def exists(facts: Facts, minor: int) -> bool:
    return bool(facts.get("since", 0) <= minor < facts.get("until", minor + 1))


def as_of(facts: Facts, minor: int) -> Facts:
    """Returns the facts of a definition or a field in one release."""
    fields = {"fields": release(facts["fields"], minor)} if "fields" in facts else {}
    for since, changed in facts.get("changed", []):
        facts = changed if since <= minor else facts
    return {key: value for key, value in facts.items() if key not in MARKS} | fields


def release(table: Definitions, minor: int) -> Definitions:
    return {name: as_of(facts, minor) for name, facts in table.items() if exists(facts, minor)}


def before(table: Definitions, minor: int) -> Definitions:
    """Returns the table as it was before a release was added."""
    found = {name: dict(facts) for name, facts in table.items() if facts.get("since", 0) < minor}
    for facts in found.values():
        facts.pop("varies", None)
        if facts.get("until", 0) >= minor:
            del facts["until"]
        if changed := [change for change in facts.pop("changed", []) if change[0] < minor]:
            facts["changed"] = changed
        if "fields" in facts:
            facts["fields"] = before(facts["fields"], minor)
    return found


def add(table: Definitions, new: Definitions, minor: int) -> None:
    """Adds a release's definitions to those of the earlier ones, or its fields to theirs."""
    for name in table.keys() - new.keys():
        table[name].setdefault("until", minor)
    for name, facts in new.items():
        if name not in table:
            table[name] = facts | {"since": minor}
            continue
        if "fields" in facts:
            add(table[name]["fields"], facts["fields"], minor)
            numbers = [field["proto"][0] for field in table[name]["fields"].values() if "proto" in field]
            if len(set(numbers)) < len(numbers):
                sys.exit(f"{name} reuses a protobuf number")
        if as_of(table[name], minor) != facts:
            own = {key: value for key, value in facts.items() if key != "fields"}
            table[name].setdefault("changed", []).append([minor, own])


def mark_varying(table: Definitions) -> None:
    """Marks the definitions that differ between releases, at any depth."""
    fields = {name: facts.get("fields", {}) for name, facts in table.items()}
    found = {name for name in table if any(mark in field for field in fields[name].values() for mark in MARKS)}
    found |= {name for name, facts in table.items() if "changed" in facts}
    while more := {name for name in table.keys() - found if any(part in found for _, part in parts(fields[name]))}:
        found |= more
    for name in found:
        table[name]["varies"] = True
