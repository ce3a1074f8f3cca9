"""Decides which differences between two answers the tables explain, and keeps pairs of answers for another judgment."""

import functools
import gzip
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.accepted import Line, applies_to
from testbed.difference import Difference

from .answers import Answer
from .comparison import causes, differences
from .inputs import Input
from .tables import Tables

VERSION = "body.metadata.resourceVersion"
# The lines of the class `version` are about this Go server, unless their request starts with another one.
OLDER_GO = "go=1.34 "


@dataclass(frozen=True)
class Answers:
    """Both servers' answers to one step."""

    kind: str
    step_number: int
    # Returns the text in which a line's request is searched.
    request: Callable[[], str]
    ours: Answer
    go: Answer
    given: Callable[[], Input]

    def judge(self, tables: Tables) -> list[tuple[Difference, Line | None]]:
        """Returns each difference, with the line that covers it."""
        is_about_request = applies_to(self.request, causes(self.ours) + self.ours.warnings, causes(self.go))

        def applies(difference: Difference, line: Line) -> bool:
            scope = tables.scopes[line.origin]
            return (
                self.kind in scope.kinds
                and (line.ends_case or self.ours.ok == self.go.ok)
                and (scope.category != "version" or self._is_release_of(line))
                and is_about_request(line)
                and (scope.premise is None or scope.premise(self.given(), difference))
            )

        differing = differences(self.ours, self.go)
        found = [(it, tables.find(self._relative(it), functools.partial(applies, it))) for it in differing]
        # A stored object may differ exactly as the response does.
        lines = {replace(it, place=it.place.replace("body", "stored", 1)): line for it, line in found if line}
        found = [(it, line or lines.get(it)) for it, line in found]
        # Where the objects differ, a write may change only one.
        ending = next((line for _, line in found if line and line.ends_case), None)
        return [(it, line or (ending if _is_other_version(it) else None)) for it, line in found]

    def append_to(self, file: Path) -> None:
        """Adds the answers to a recording."""
        record = [self.kind, self.step_number, self.request(), vars(self.ours), vars(self.go), vars(self.given())]
        with gzip.open(file, "at", compresslevel=1) as out:
            out.write(f"{json.dumps(record)}\n")

    def _is_release_of(self, line: Line) -> bool:
        return line.request.pattern.startswith("^go=") or self.request().startswith(OLDER_GO)

    def _relative(self, difference: Difference) -> Difference:
        """Rewrites versions and generations, so that a line can say which server saw a change."""
        ours, go = difference.ours, difference.go
        if difference.place == VERSION:
            ours, go = (re.sub(rf"^\$rv{self.step_number}x*$", "$new", it) for it in (ours, go))
        elif difference.place.endswith(".metadata.generation") and ours.isdecimal() and go.isdecimal():
            ours, go = {1: ("N", "N+1"), -1: ("N+1", "N")}.get(int(go) - int(ours), (ours, go))
        elif difference.place.endswith(".distinctAttribute"):
            spellings = (go, json.dumps(go), json.dumps(go, ensure_ascii=False))
            go = "$sent" if any(it in self.request() for it in spellings) else go
        return replace(difference, ours=ours, go=go)


def recorded(file: Path) -> Iterator[Answers]:
    """Reads a recording."""
    with gzip.open(file, "rt") as lines:
        for kind, number, request, ours, go, given in map(json.loads, lines):
            both = Answer(**ours), Answer(**go)
            yield Answers(kind, number, functools.partial(str, request), *both, functools.partial(Input, **given))


def judge_again(files: list[Path]) -> bool:
    """Prints a difference of each signature that the tables do not explain, and returns whether there is none."""
    tables, examples = Tables.load(), dict[str, str]()
    for answers in (it for file in files for it in recorded(file)):
        if first := next((it for it, line in answers.judge(tables) if not line), None):
            text = (
                f"{answers.request()[:1000]}\n  {first.place}\n  ours: {first.ours[:700]}\n  Go:   {first.go[:700]}\n"
            )
            examples[first.signature] = min(text, examples.get(first.signature, text), key=len)
    print(*examples.values(), tables.summary(), f"{len(examples)} signatures.", sep="\n")
    return not examples


def _is_other_version(difference: Difference) -> bool:
    is_version = difference.place in (VERSION, "stored.metadata.resourceVersion")
    return is_version and difference.ours.startswith("$rv") and difference.go.startswith("$rv")
