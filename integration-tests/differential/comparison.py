"""Finds where two answers differ, and gives each difference a signature that is the same for the same fault."""

import heapq
import json
import re
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from .answers import Answer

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


def differences(ours: Answer, go: Answer) -> list[Difference]:
    """Returns the differences, the most telling first."""
    if ours == go:
        return []
    our_causes, go_causes = causes(ours), causes(go)
    if ours.status != go.status:
        if (ours.ok and go_causes) or (go.ok and our_causes):
            return list(_unmatched("cause", our_causes, go_causes))
        return [Difference("status", outcome(ours), outcome(go))]
    found = list(_unmatched("cause", our_causes, go_causes))
    bodies = [ours.body, go.body]
    if our_causes or go_causes:
        # The message repeats the causes.
        bodies = [_without_causes(body, keep_message=not found) for body in bodies]
    found += walk("body", *bodies)
    found += _unmatched("warning", ours.warnings, go.warnings)
    found += walk("review", ours.review, go.review)
    if ours.media_type != go.media_type:
        found.append(Difference("type", ours.media_type, go.media_type))
    return sorted(
        found, key=lambda it: "managedFields" in it.place or it.place.endswith(("resourceVersion", "generation"))
    )


def causes(answer: Answer) -> list[str]:
    """Returns the causes of a failure as text."""
    if answer.ok or not isinstance(answer.body, dict):
        return []
    listed = (answer.body.get("details") or {}).get("causes") or []
    return [f"{it.get('field', '')}: {it.get('message', '')} ({it.get('reason', '')})" for it in listed]


def _without_causes(body: Any, *, keep_message: bool) -> Any:
    if not isinstance(body, dict):
        return body
    details = {name: value for name, value in (body.get("details") or {}).items() if name != "causes"}
    return body | {"details": details} | ({} if keep_message else {"message": ""})


def outcome(answer: Answer) -> str:
    """Returns the status, with the message of a failure."""
    if not answer.status:
        return "0   no response"
    message = answer.body.get("message", "") if isinstance(answer.body, dict) else answer.body
    return str(answer.status) if answer.ok else f"{answer.status} {message}"


def _unmatched(place: str, ours: list[str], go: list[str]) -> Iterator[Difference]:
    """Compares texts in any order, as Go finds many by walking a map. Two about the same field make one difference."""
    in_ours, in_go = Counter(ours), Counter(go)
    only_go = in_go - in_ours
    by_subject = defaultdict[str, list[str]](list)
    for text in only_go.elements():
        if text not in in_ours:
            by_subject[text.partition(": ")[0]].append(text)

    def closest(text: str) -> tuple[int, str]:
        words, rivals = set(_words(text)), by_subject[text.partition(": ")[0]]
        return max(((len(words.intersection(_words(it))), it) for it in rivals), default=(0, ABSENT))

    # The text that is most like one of Go's chooses first.
    waiting = sorted((-closest(it)[0], it) for it in (in_ours - in_go).elements())
    while waiting:
        earlier, text = heapq.heappop(waiting)
        likeness, other = closest(text)
        if -likeness > earlier:
            heapq.heappush(waiting, (-likeness, text))  # its first choice is taken
            continue
        if other != ABSENT:
            by_subject[text.partition(": ")[0]].remove(other)
            only_go[other] -= 1
        yield Difference(place, text, other)
    for text in only_go.elements():
        yield Difference(f"repeated {place}" if in_go[text] > only_go[text] else place, ABSENT, text)


def walk(place: str, ours: Any, go: Any) -> Iterator[Difference]:
    """Yields the differences between two values at a place."""
    if ours == go:
        return
    if isinstance(ours, dict) and isinstance(go, dict):
        for name in sorted(ours.keys() | go.keys()):
            yield from walk(f"{place}.{name}", ours.get(name, ...), go.get(name, ...))
    elif isinstance(ours, list) and isinstance(go, list) and len(ours) == len(go):
        if place.endswith(".managedFields"):
            # Servers sort the entries by their time.
            ours, go = (sorted(entries, key=_manager) for entries in (ours, go))
            if list(map(_manager, ours)) != list(map(_manager, go)):
                yield Difference(place, _text(ours), _text(go))
                return
        elif place in UNORDERED:
            ours, go = (sorted(entries, key=_text) for entries in (ours, go))
        for pair in zip(ours, go, strict=True):
            yield from walk(f"{place}[]", *pair)
    elif not (isinstance(ours, str) and isinstance(go, str) and _is_equivalent(place, ours, go)):
        yield Difference(place, _text(ours), _text(go))


def _manager(entry: Any) -> str:
    return str([entry.get(name) for name in ("manager", "operation", "subresource", "apiVersion")] if entry else "")


def _words(text: str) -> list[str]:
    return sorted(re.findall(r"[^\s,;\[\]]+", text))


def _is_equivalent(place: str, ours: str, go: str) -> bool:
    if place == "body.message":
        return (", " in go or "\n" in go) and _words(ours) == _words(go)
    ours, go = (text.replace("$now", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())) for text in (ours, go))
    if place.endswith(DEADLINES) and (first := _CLOCK.fullmatch(ours)) and (second := _CLOCK.fullmatch(go)):
        seconds = [int(it[5] or int(it[2]) * 3600 + int(it[3]) * 60 + int(it[4])) for it in (first, second)]
        return first[1] == second[1] and abs(seconds[0] - seconds[1]) <= TOLERANCE
    return False


def _text(value: Any) -> str:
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
