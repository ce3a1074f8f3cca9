"""Finds where two answers differ."""

import heapq
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any

from testbed.difference import ABSENT, Difference, sorted_words, walk

from .answers import Answer


def differences(ours: Answer, go: Answer) -> list[Difference]:
    """Returns the differences, the most telling first."""
    if ours == go:
        return []
    our_causes, go_causes = causes(ours), causes(go)
    # An error that cannot be encoded keeps its status, but has the body of a 500.
    is_unencodable = go.status != 500 and isinstance(go.body, dict) and go.body.get("code") == 500
    if ours.status != go.status or is_unencodable:
        if (ours.ok and go_causes) or (go.ok and our_causes):
            return list(_unmatched("cause", our_causes, go_causes))
        return [Difference("status", outcome(ours), outcome(go))]
    if go.ok and _is_blank(go.body) and not _is_blank(ours.body):
        return [Difference("status", outcome(ours), f"{go.status} with a blank object")]
    found = list(_unmatched("cause", our_causes, go_causes))
    bodies = [ours.body, go.body]
    if our_causes or go_causes:
        # The message repeats the causes.
        bodies = [_without_causes(body, keep_message=not found) for body in bodies]
    found += walk("body", *bodies)
    found += _unmatched("warning", ours.warnings, go.warnings)
    found += walk("review", ours.review, go.review)
    found += _other_calls(ours.calls, go.calls)
    found += walk("stored", ours.stored, go.stored)
    found += _other_events(ours.audit, go.audit)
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


def _other_calls(ours: list[Any], go: list[Any]) -> Iterator[Difference]:
    names = [" ".join(name for name, _ in calls) or ABSENT for calls in (ours, go)]
    if names[0] != names[1]:
        yield Difference("calls", *names)
        return
    for (_, one), (_, other) in zip(ours, go, strict=True):
        yield from walk("review", one, other)


def _other_events(ours: list[Any], go: list[Any]) -> Iterator[Difference]:
    stages = [" ".join(it["stage"] for it in events) or ABSENT for events in (ours, go)]
    if stages[0] != stages[1]:
        yield Difference("stages", *stages)
        return
    for one, other in zip(ours, go, strict=True):
        yield from walk("audit", one, other)


def _is_blank(body: Any) -> bool:
    """Returns whether a body is the zero value of a stored kind."""
    is_stored = isinstance(body, dict) and not str(body.get("kind", "Status")).endswith(("Status", "Review", "List"))
    return is_stored and not any((body.get("metadata") or {}).values())


def _without_causes(body: Any, *, keep_message: bool) -> Any:
    if not isinstance(body, dict):
        return body
    details = {name: value for name, value in (body.get("details") or {}).items() if name != "causes"}
    if not keep_message and "message" in body:
        subject, is_invalid, _ = str(body["message"]).partition("is invalid: ")
        body = body | {"message": subject if is_invalid else ""}
    return body | {"details": details}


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
        words, rivals = set(sorted_words(text)), by_subject[text.partition(": ")[0]]
        return max(((len(words.intersection(sorted_words(it))), it) for it in rivals), default=(0, ABSENT))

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
        given = in_go[text] - only_go[text]
        yield (
            Difference(f"repeated {place}", f"{given} of {in_go[text]}", text)
            if given
            else Difference(place, ABSENT, text)
        )
