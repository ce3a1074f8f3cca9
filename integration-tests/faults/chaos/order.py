"""Checks that all answers about one resource fit the order of its resource versions.

`linearizability` searches for an order of each object's requests. This part ties the objects, lists and watches
together. Each answer gets the earliest revision at which it is true, but none before that of an answer that had
arrived when its request was sent. No duration matters, and what no client saw counts in the server's favor.
"""

import bisect
import heapq
import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from .linearizability import Action, Operation, State, step
from .watches import Stream, Write


@dataclass(frozen=True)
class Answer:
    """A response about one object. Only those that hold the object have a revision."""

    epoch: int
    name: str
    operation: Operation
    revision: int | None = None


@dataclass(frozen=True)
class Listing:
    """A consistent list."""

    epoch: int
    operation: Operation
    revision: int
    items: dict[str, Write] = field(default_factory=dict)


def shown_writes(answers: Iterable[Answer | Listing]) -> Iterator[Write]:
    """Yields the changes whose results the answers hold."""
    for answer in answers:
        if isinstance(answer, Listing):
            yield from answer.items.values()
        elif answer.revision is not None:
            yield Write(answer.epoch, answer.revision, answer.name, answer.operation.value)


def order_violations(answers: list[Answer | Listing], streams: list[Stream]) -> Iterator[str]:
    """Describes each answer that has no place in the order of its epoch."""
    for epoch in sorted({answer.epoch for answer in answers}):
        yield from _violations([it for it in answers if it.epoch == epoch], [it for it in streams if it.epoch == epoch])


def _violations(answers: list[Answer | Listing], streams: list[Stream]) -> Iterator[str]:
    writes = set(shown_writes(answers)).union(*(stream.writes for stream in streams))
    by_revision: dict[int, Write] = {}
    for write in writes:
        if (other := by_revision.setdefault(write.revision, write)) != write:
            yield f"two changes share a revision: {other} and {write}"
    log = _Log(writes, streams)
    # When a client learned that a revision was reached, and from what.
    arrivals = sorted((at, revision, f"a watch on {it.server}") for it in streams for at, revision in it.arrivals)
    floor, witness = 0, ""
    for answer in sorted(answers, key=lambda answer: answer.operation.start):
        while arrivals and arrivals[0][0] < answer.operation.start:
            _, reached, source = heapq.heappop(arrivals)
            if reached > floor:
                floor, witness = reached, source
        revision = log.place_list(answer, floor) if isinstance(answer, Listing) else log.place(answer, floor)
        if revision is None:
            yield f"{answer} fits no revision from {floor} on, which was reached before it, according to {witness}"
        else:
            heapq.heappush(arrivals, (answer.operation.end, revision, str(answer)))


class _Log:
    """The known changes of one epoch. They are complete only where a watch was open."""

    def __init__(self, writes: set[Write], streams: list[Stream]) -> None:
        self._writes: defaultdict[str, list[Write]] = defaultdict(list)
        for write in sorted(writes, key=lambda write: write.revision):
            self._writes[write.name].append(write)
        self._watched: list[tuple[int, int]] = []
        for after, until in sorted((stream.after, stream.until) for stream in streams):
            if self._watched and after <= self._watched[-1][1]:
                self._watched[-1] = (self._watched[-1][0], max(until, self._watched[-1][1]))
            else:
                self._watched.append((after, until))

    def place(self, answer: Answer, floor: int) -> int | None:
        """Returns the earliest revision from `floor` on at which the answer can be true."""
        name, operation = answer.name, answer.operation
        if answer.revision is None:
            if operation.action is Action.WRITE:
                # The response to a deletion has no revision, but the object is absent at a new one.
                return self._earliest(name, replace(operation, action=Action.READ), floor + 1)
            return self._earliest(name, operation, floor)
        if operation.action is not Action.READ:
            return answer.revision if answer.revision > floor else None
        revision = max(floor, answer.revision)
        last = self._last(name, revision)
        return revision if last and last.revision == answer.revision else None

    def place_list(self, listing: Listing, floor: int) -> int | None:
        """Returns a list's revision, if that is recent enough and the list holds exactly its state."""
        for name in self._writes:
            if name in listing.items:
                fits = listing.items[name] == self._last(name, listing.revision)
            else:
                fits = self._is_possible(name, listing.operation, listing.revision)
            if not fits:
                return None
        return listing.revision if listing.revision >= floor else None

    def _earliest(self, name: str, operation: Operation, floor: int) -> int:
        """Anything is possible after the last watch. A place that is too late shows in the answers that follow."""
        return next(revision for revision in itertools.count(floor) if self._is_possible(name, operation, revision))

    def _is_possible(self, name: str, operation: Operation, revision: int) -> bool:
        last = self._last(name, revision)
        if last is None or step(State(last.value), operation) is not None:
            return True
        is_watched = any(after <= last.revision and revision <= until for after, until in self._watched)
        return last.revision < revision and not is_watched

    def _last(self, name: str, revision: int) -> Write | None:
        writes = self._writes[name]
        count = bisect.bisect_right(writes, revision, key=lambda write: write.revision)
        return writes[count - 1] if count else None
