"""Decides whether the bytes that a case allocates are linear in its size."""

from collections import Counter
from collections.abc import Sequence
from typing import TextIO

from .meter import Case, Cost, Meter

# Most cases are linear at the small sizes. A bounded product, such as a list of errors, is so only at the large ones.
SMALL = 16, 128
LARGE = 512, 2048
# How much dearer an item may be at the larger size. A product makes it four or eight times as dear.
TOLERANCE = 1.6
# Allowances in bytes: for background work, and at the large sizes for a response that is full of errors.
SMALL_SLACK = 256 << 10
LARGE_SLACK = 48 << 20
# The most that one request may allocate, even if it is linear.
CEILING = 300 << 20


class Judge:
    """Runs cases, and writes each measurement to a table."""

    def __init__(self, meter: Meter, table: TextIO) -> None:
        self._meter = meter
        self._table = table
        self.accepted: Counter[str] = Counter()

    def faults(self, case: Case) -> list[str]:
        """Returns a line for each verb that costs too much."""
        base = self._meter.run(case, 1, case.verbs)
        suspects = dict.fromkeys(base, "")
        # The server's background work counts too, so a fault must show twice.
        for sizes, slack in (SMALL, SMALL_SLACK), (LARGE, LARGE_SLACK), (LARGE, LARGE_SLACK):
            small, large = (self._run(case, size, list(suspects)) for size in sizes)
            suspects = {
                verb: f"{case.name}, {verb}: {_shown(small[verb])}, but {_shown(large[verb])}"
                for verb in suspects
                if not _is_linear(base[verb], small[verb], large[verb], sizes[1] / sizes[0], slack)
            }
            if not suspects:
                break
        return list(suspects.values())

    def _run(self, case: Case, size: int, verbs: Sequence[str]) -> dict[str, Cost]:
        costs = self._meter.run(case, size, verbs)
        for verb, cost in costs.items():
            print(case.name, verb, size, *cost, sep="\t", file=self._table, flush=True)
            self.accepted[verb] += cost.status in (200, 201)
        return costs


def _is_linear(base: Cost, small: Cost, large: Cost, factor: float, slack: int) -> bool:
    allowed = base.allocated + TOLERANCE * factor * max(small.allocated - base.allocated, 0) + slack
    return large.status != 0 and large.allocated <= min(allowed, CEILING)


def _shown(cost: Cost) -> str:
    return f"{cost.sent >> 10} KiB allocate {cost.allocated >> 20} MiB (status {cost.status})"
