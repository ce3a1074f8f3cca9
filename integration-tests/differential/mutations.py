"""Tests the comparison itself: spoils a response of our server on its way in, and sees whether that is reported."""

import json
import random
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from .answers import as_json
from .edits import NOTHING, at, put
from .shapes import Path
from .steps import JSON
from .wire import Reply

# The share of the mutations that a run must report.
REQUIRED = 0.98
MAX_MISSES = 1000
BESIDE_ACCEPTED = "beside an accepted difference"


class Mutations:
    """Chooses the responses to spoil, and counts the results."""

    def __init__(self, share: float) -> None:
        self._share, self._rng = share, random.Random(0)
        self._made, self._reported = Counter[str](), Counter[str]()
        self.misses: list[str] = []

    def test(self, title: str, reply: Reply, is_reported: Callable[[Reply], bool], *, differs: bool) -> None:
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
        for way, what, spoiled in _spoil(self._rng, _with_body(reply, body), body):
            rows = ["all", way, *[BESIDE_ACCEPTED] * differs]
            self._made.update(rows)
            if is_reported(spoiled):
                self._reported.update(rows)
            elif len(self.misses) < MAX_MISSES:
                self.misses.append(f"{title}: {way}: {str(what)[:300]}")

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
