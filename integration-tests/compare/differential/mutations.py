"""Tests the comparison itself: spoils a response of our server on its way in, and sees whether that is reported."""

import json
import random
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from .answers import Answer, as_json
from .edits import NOTHING, at, put
from .shapes import Path
from .steps import JSON
from .wire import Reply

# The share of the mutations that a run must report.
REQUIRED = 0.98
MAX_MISSES = 1000
BESIDE_ACCEPTED = "beside an accepted difference"
MAX_LEARNED = 50
# What is added, besides what was learned.
CAUSE = {"reason": "FieldValueRequired", "message": "Required value", "field": "spec.invented"}
REFUSAL = {"kind": "Status", "status": "Failure", "message": "is invalid: ", "reason": "Invalid", "code": 422}
WARNING = '299 - "invented"'
NAMES = ["invented", "a", "spec", "status", "resources"]
VALUES: list[Any] = [{}, {}, [], None, "", "a", 0, {"a": 1}]


class Mutations:
    """Chooses the responses to spoil, and counts the results."""

    def __init__(self, share: float) -> None:
        self._share, self._rng = share, random.Random(0)
        self._made, self._reported = Counter[str](), Counter[str]()
        self.misses: list[str] = []
        # For each kind, the errors and the warnings that only our server gave, and that a line accepted.
        self._causes, self._warnings = defaultdict[str, list[Any]](list), defaultdict[str, list[Any]](list)

    def learn(self, kind: str, ours: Answer, go: Answer) -> None:
        """Keeps what a line accepted for one input, to add it to the responses to others."""
        if self._share:
            for kept, own, other in [
                (self._causes[kind], _causes(ours.body), _causes(go.body)),
                (self._warnings[kind], ours.warnings, go.warnings),
            ]:
                kept.extend(it for it in own[:MAX_LEARNED] if it not in other and it not in kept)
                del kept[:-MAX_LEARNED]

    def test(self, title: str, kind: str, reply: Reply, is_reported: Callable[[Reply], bool], *, differs: bool) -> None:
        """Spoils a copy of a response in each way that applies. `differs` says that the tables had to excuse it."""
        if self._rng.random() >= self._share:
            return
        try:
            body = json.loads(as_json(reply))
        except (ValueError, RecursionError):
            return
        # A report must come from the mutation, and not from writing the body again.
        if is_reported(_with_body(reply, body)):
            return
        reply = _with_body(reply, body)
        for way, what, spoiled in [*_spoil(self._rng, reply, body), *self._extend(kind, reply, body)]:
            rows = ["all", way, *[BESIDE_ACCEPTED] * differs]
            self._made.update(rows)
            if is_reported(spoiled):
                self._reported.update(rows)
            elif len(self.misses) < MAX_MISSES:
                self.misses.append(f"{title}: {way}: {str(what)[:300]}")

    def _extend(self, kind: str, reply: Reply, body: Any) -> Iterator[tuple[str, Any, Reply]]:
        """Yields the ways that add something, like `_spoil`."""
        rng, causes = self._rng, _causes(body)
        warning = rng.choice([it for it in self._warnings[kind] if it not in reply.warnings] or [WARNING])
        yield "added warning", warning, replace(reply, warnings=[*reply.warnings, warning])
        if not isinstance(body, dict):
            return
        cause = rng.choice([CAUSE, *(it for it in self._causes[kind] if it not in causes)])
        refusal = put(body if causes else REFUSAL, ("details", "causes"), [*causes, cause])
        yield "added error", cause, _with_body(reply if causes else replace(reply, status=422), refusal)
        parent = rng.choice([(), *(it for it in _fields(body, ()) if isinstance(at(body, it), dict))])
        field = (*parent, rng.choice([it for it in NAMES if it not in at(body, parent)]))
        value = rng.choice(VALUES)
        yield "added field", (field, value), _with_body(reply, put(body, field, value))

    @property
    def passes(self) -> bool:
        """Whether enough were reported, if any were asked for."""
        return not self._share or 0 < REQUIRED * self._made["all"] <= self._reported["all"]

    def summary(self) -> list[str]:
        """Returns a line for each way of spoiling."""
        return [
            f"Reported {self._reported[row]:,} of {made:,} mutations ({self._reported[row] / made:.1%}): {row}."
            for row, made in sorted(self._made.items())
        ]


def _spoil(rng: random.Random, reply: Reply, body: Any) -> Iterator[tuple[str, Any, Reply]]:
    """Yields each way, what it changed, and the result."""
    status = rng.choice([it for it in (200, 201, 400, 403, 404, 409, 422, 500) if it != reply.status])
    yield "changed status", status, replace(reply, status=status)
    if warnings := list(reply.warnings):
        yield "dropped warning", warnings.pop(rng.randrange(len(warnings))), replace(reply, warnings=warnings)
    if fields := list(_fields(body, ())):
        field = rng.choice(fields)
        yield "dropped field", field, _with_body(reply, put(body, field, NOTHING))
    for way, path in [("dropped error", ("details", "causes")), ("dropped manager", ("metadata", "managedFields"))]:
        if isinstance(items := at(body, path), list) and (items := list(items)):
            yield way, items.pop(rng.randrange(len(items))), _with_body(reply, put(body, path, items or NOTHING))
    if isinstance(generation := at(body, ("metadata", "generation")), int):
        change = rng.choice([-1, 1])
        spoiled = put(body, ("metadata", "generation"), generation + change)
        yield "changed generation", change, _with_body(reply, spoiled)


def _causes(body: Any) -> list[Any]:
    causes = at(body, ("details", "causes"))
    return causes if isinstance(causes, list) else []


def _fields(value: Any, path: Path) -> Iterator[Path]:
    if isinstance(value, dict):
        for name, member in value.items():
            yield (*path, name)
            yield from _fields(member, (*path, name))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _fields(item, (*path, index))


def _with_body(reply: Reply, body: Any) -> Reply:
    return replace(reply, media_type=JSON, content=json.dumps(body, separators=(",", ":")).encode())
