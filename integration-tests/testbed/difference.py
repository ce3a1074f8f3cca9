"""Finds where two values differ, and gives each difference a signature that is the same for the same fault."""

import json
import re
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

ABSENT = "(absent)"
# These are the current time plus a period, so they differ by as much as the servers' work does.
DEADLINES = (".deletionTimestamp", ".expirationTimestamp")
TOLERANCE = 5
# Go collects these from a map.
UNORDERED = ("body.status.resourceRules", "body.status.nonResourceRules")
_CLOCK = re.compile(r"(.*)T(\d\d):(\d\d):(\d\d)Z|(-?\d+) s after 1970")
_PARTICULARS = [
    (re.compile(r"(Invalid|Unsupported|Duplicate) value: [\[{].*[\]}](?=: |$)", re.DOTALL), r"\1 value: _"),
    (re.compile(r'"(?:[^"\\]|\\.)*"'), "_"),
    (re.compile(r"(Invalid|Unsupported|Duplicate) value: [^ ]+(?=: |$)"), r"\1 value: _"),
    (re.compile(r"^\w+ in version _ cannot be handled as a \w+"), "KIND cannot be handled"),
    (re.compile(r"cannot unmarshal .* into Go (struct field|value) .*"), r"cannot unmarshal into \1"),
    (re.compile(r"map\[.*\]|\{.*\}", re.DOTALL), "_"),
    (re.compile(r"\[[^\] ]*\]"), ""),
    (re.compile(r"[\w$/-]*(?:\.[\w$/-]+)+"), "PATH"),
    (re.compile(r"-?\d+"), "N"),
]


@dataclass(frozen=True)
class Difference:
    """A place, and each server's text there, or `ABSENT`.

    The place is `status`, `cause`, `warning`, `type`, or a path in the `body` or the webhook's `review`. A
    `repeated cause` is one that the Go server gives more often than ours.
    """

    place: str
    ours: str
    go: str

    @property
    def signature(self) -> str:
        """The difference without names, numbers and values."""
        part = self.place.removeprefix("repeated ")
        if part in ("status", "cause", "warning", "type") or part.endswith(".message"):
            ours, go = (_general(part, text) for text in (self.ours, self.go))
            return f"{self.place}: ours {ours} | Go {go}"
        place = re.sub(r"[kv]:(\{.*?\}|\".*?\")", "ITEM", self.place)
        place = re.sub(r"(abels|nnotations|\bdata|Selector|limits|requests)\.(?!match).*", r"\1.KEY", place)
        root, *rest = place.split(".")
        where = f"{root}{' managedFields' * ('managedFields' in place)} {'.'.join(rest[-2:])}"
        return f"{where}: ours {_sort_of(self.ours)} | Go {_sort_of(self.go)}"


def walk(place: str, ours: Any, go: Any) -> Iterator[Difference]:
    """Yields the differences between two values at a place."""
    if ours == go:
        return
    if isinstance(ours, dict) and isinstance(go, dict):
        for name in sorted(ours.keys() | go.keys()):
            yield from walk(f"{place}.{name}", ours.get(name, ...), go.get(name, ...))
    elif place.endswith(".managedFields") and (found := _other_owners(place, ours, go)):
        yield from found
    elif isinstance(ours, list) and isinstance(go, list) and len(ours) == len(go):
        if place.endswith(".managedFields"):
            # Servers sort the entries by their time.
            ours, go = (sorted(entries, key=_manager) for entries in (ours, go))
            if list(map(_manager, ours)) != list(map(_manager, go)):
                yield Difference(place, as_text(ours), as_text(go))
                return
        elif place in UNORDERED:
            ours, go = (sorted(entries, key=as_text) for entries in (ours, go))
        for pair in zip(ours, go, strict=True):
            yield from walk(f"{place}[]", *pair)
    elif not (isinstance(ours, str) and isinstance(go, str) and _is_equivalent(place, ours, go)):
        yield Difference(place, as_text(ours), as_text(go))


def _other_owners(place: str, ours: Any, go: Any) -> list[Difference]:
    """Compares managedFields field by field. Returns nothing if the owners are equal, or an entry is malformed."""
    sides = [_by_owner(entries) for entries in (ours, go)]
    if not all(sides):
        return []
    owners = defaultdict[tuple[str, ...], tuple[set[str], set[str]]](lambda: (set(), set()))
    for side, entries in enumerate(sides):
        for owner, entry in entries.items():
            for path in _leaves(entry.get("fieldsV1")):
                owners[path][side].add(owner)
    found = []
    for path, (in_ours, in_go) in sorted(owners.items()):
        if in_ours != in_go:
            field = "".join(f".{key[2:]}" if key.startswith("f:") else "[]" for key in path)
            texts = (", ".join(sorted(only)) or ABSENT for only in (in_ours - in_go, in_go - in_ours))
            found.append(Difference(f"{place}:{field}", *texts))
    for owner in sorted(sides[0].keys() & sides[1].keys()) if found else ():
        found += walk(f"{place}[]", *(entries[owner] | {"fieldsV1": None} for entries in sides))
    return found


def _by_owner(entries: Any) -> dict[str, Any]:
    if not isinstance(entries, list) or not all(isinstance(it, dict) for it in entries):
        return {}
    names = ("operation", "manager", "apiVersion", "subresource")
    found = {" ".join(str(entry[name]) for name in names if name in entry): entry for entry in entries}
    return found if len(found) == len(entries) else {}


def _leaves(fields: Any) -> list[tuple[str, ...]]:
    if not fields or not isinstance(fields, dict):
        return [()]
    return [path if key == "." else (key, *path) for key, below in fields.items() for path in _leaves(below)]


def _manager(entry: Any) -> str:
    return str([entry.get(name) for name in ("manager", "operation", "subresource", "apiVersion")] if entry else "")


def sorted_words(text: str) -> list[str]:
    """Returns a message's words, without the punctuation of lists."""
    return sorted(re.findall(r"[^\s,;\[\]]+", text))


def _is_equivalent(place: str, ours: str, go: str) -> bool:
    if place == "body.message":
        return (", " in go or "\n" in go) and sorted_words(ours) == sorted_words(go)
    ours, go = (text.replace("$now", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())) for text in (ours, go))
    if place.endswith(DEADLINES) and (first := _CLOCK.fullmatch(ours)) and (second := _CLOCK.fullmatch(go)):
        seconds = [int(it[5] or int(it[2]) * 3600 + int(it[3]) * 60 + int(it[4])) for it in (first, second)]
        return first[1] == second[1] and abs(seconds[0] - seconds[1]) <= TOLERANCE
    return False


def as_text(value: Any) -> str:
    """Returns a value as a difference shows it."""
    if value is ...:
        return ABSENT
    return value if isinstance(value, str) and value else json.dumps(value, ensure_ascii=False, sort_keys=True)


def _sort_of(text: str) -> str:
    if text in (ABSENT, "null", "{}", "[]", '""', "true", "false", "0"):
        return text
    return {"{": "object", "[": "list"}.get(text[0], "value")


def _general(place: str, text: str) -> str:
    prefix = ""
    if place == "cause" and text != ABSENT:
        field, _, text = text.partition(": ")
        prefix = re.sub(r"\[.*\]$|\[.*?\]", "", field).rpartition(".")[2] + ": "
        text = text.rpartition(" (")[0]
    elif place == "status":
        prefix, text = text[:4], text[4:]
    elif place == "warning":
        text = text.removeprefix('299 - "').removesuffix('"').replace('\\"', '"')
    for pattern, replacement in _PARTICULARS:
        text = pattern.sub(replacement, text[:5000])
    # A long message tells its rule without the field.
    return ("" if place == "cause" and len(text) > 50 else prefix) + " ".join(text.split())[:110]
