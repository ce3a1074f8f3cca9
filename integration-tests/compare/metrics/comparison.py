"""Compares what the two servers have counted, and writes the table of families."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from testbed.accepted import rows

from .exposition import Family, Labels, Scrape

_REQUEST_FAMILY = re.compile("apiserver_(request_(total|(sli_)?duration_seconds)|response_sizes)")


@dataclass
class Scrapes:
    """One server's metrics before the workload, under overload, and afterward."""

    before: Scrape
    busy: Scrape
    after: Scrape

    def values(self, name: str) -> dict[Labels, float]:
        """Returns a counter's increases, or a gauge's values at both later moments. Zeros are left out."""
        before, busy, after = (it.get(name, Family()) for it in (self.before, self.busy, self.after))
        if after.kind == "gauge":
            values = after.values | {(*labels, ("when", "busy")): value for labels, value in busy.values.items()}
        else:
            values = {labels: value - before.values.get(labels, 0) for labels, value in after.values.items()}
        return {labels: value for labels, value in values.items() if value}


def _read(name: str) -> list[list[str]]:
    return [columns for _, columns in rows(name, Path(__file__).with_name(name).read_text())]


_REASONS = _read("reasons.tsv")
_UPSTREAM = {row[0]: row[1] for row in _read("upstream.tsv")}


def _reasons(kind: str, name: str) -> list[list[str]]:
    return [rest for of_kind, family, *rest in _REASONS if of_kind == kind and re.fullmatch(family, name)]


class Comparison:
    """The rows of the table, and the differences that have no reason."""

    def __init__(self, ours: Scrapes, go: Scrapes) -> None:
        self._ours, self._go = ours, go
        self.differences: list[str] = []
        self.equal_series = 0
        names = sorted(name for name in {*ours.after, *go.after, *_UPSTREAM} if not name.startswith("go_"))
        self.rows = ["\t".join([name, *self._columns(name)]) for name in names]

    def _columns(self, name: str) -> list[str]:
        ours, go = self._ours.after.get(name), self._go.after.get(name)
        if reasons := _reasons("varies", name):
            return [_UPSTREAM[name], f"not compared: {reasons[0][0]}"]
        if ours is None:
            return [go.kind if go else _UPSTREAM[name], self._absence(name, is_in_go=go is not None)]
        if _reasons("absent", name):
            self.differences.append(f"{name} is here, but reasons.tsv says that it is absent")
        if go and ours.shape() != go.shape():
            self.differences.append(f"{name}: ours is {ours.shape()}, Go's is {go.shape()}")
        if reasons := _reasons("values", name):
            return [*ours.shape(), f"values not compared: {reasons[0][0]}"]
        if go is None:
            return [*ours.shape(), "values not compared: Go had no series" if name in _UPSTREAM else "only here"]
        self.differences += self._differing_values(name)
        return [*ours.shape(), "; ".join(["equal", *(f"except {why}" for _, why in _reasons("series", name))])]

    def _absence(self, name: str, *, is_in_go: bool) -> str:
        if reasons := _reasons("absent", name):
            return f"not here: {reasons[0][0]}"
        if not is_in_go and (reasons := _reasons("unused", name)):
            return f"not compared: {reasons[0][0]}"
        self.differences.append(f"{name} is missing")
        return "missing"

    def _differing_values(self, name: str) -> Iterator[str]:
        ours, go = self._ours.values(name), self._go.values(name)
        # The Go server is its own client, and counts those requests a second time in this family.
        own = self._go.values("apiserver_selfrequest_total") if _REQUEST_FAMILY.fullmatch(name) else {}
        for labels in sorted({*ours, *go}):
            text = ",".join(f"{label}={value}" for label, value in labels)
            if any(re.search(pattern, text) for pattern, _ in _reasons("series", name)):
                continue
            surplus = go.get(labels, 0) - ours.get(labels, 0)
            if surplus == 0:
                self.equal_series += 1
            elif not 0 < surplus <= sum(count for of_own, count in own.items() if set(of_own) <= set(labels)):
                yield f"{name}{{{text}}}: ours {ours.get(labels, 0):g}, Go {go.get(labels, 0):g}"
