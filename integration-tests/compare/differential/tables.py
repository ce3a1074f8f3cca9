"""Reads the tables in `accepted`, and refuses a line that could hide other faults than its own."""

import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from testbed import TESTS, accepted
from testbed.difference import ABSENT

from .premises import PREMISES, Premise

IF = "If: "
DIRECTORY = Path(__file__).with_name("accepted")
CLASSES = {
    "version": "changes between versions",
    "own": "deviations of our own",
    "random": "random answers",
    "setup": "effects of the setup",
}
_DISCOVERY = (TESTS.parent / "kube-core/tests/discovery.tsv").read_text().splitlines()
_BUILT_IN = {it.split("\t")[1].partition("/")[0] for it in _DISCOVERY if "\t" in it and not it.startswith("#")}
_BUILT_IN |= {"apiservices", "customresourcedefinitions"}
# That file has only the resources of the default release.
_BUILT_IN |= {"compositepodgroups", "evictionrequests", "evictions"}
_WORKLOADS = {"cronjobs", "daemonsets", "deployments", "jobs", "replicasets", "replicationcontrollers", "statefulsets"}
_CLAIMS = {"resourceclaims", "resourceclaimtemplates"}
SETS = {
    "@built-in": _BUILT_IN,
    "@pod-specs": _WORKLOADS | {"pods", "podtemplates"},
    "@claims": _CLAIMS,
    "@devices": _CLAIMS | {"deviceclasses", "devicetaintrules", "resourceslices"},
}
_RESOURCE = re.compile(r"/(?:api|apis/[^/]+)/[^/]+/(?:watch/)?(?:namespaces/[^/]+/(?!status$|finalize$))?([^/]+)")
# No server says these things or has these places, so a pattern that matches one matches too much.
_NO_TEXTS = ("zq", "Zq 7: zq (zq)", "599 zq", '{"zq": 1}', '[{"zq": 1}]')
_NO_PLACES = ("zq", "body.zq", "body.metadata.zq", "body.metadata.managedFields:.zq", "review.zq", "review.object.zq")
# Each kind has its own rules for these.
_PER_KIND = ("body.metadata.generation", "body.metadata.resourceVersion")


@dataclass(frozen=True)
class Scope:
    """The kinds that a line is about, the class of its reason, and what its input must be like."""

    kinds: frozenset[str]
    category: str
    premise: Premise | None


class Tables(accepted.Accepted):
    """The lines of some tables, given by name and text. README.md describes the columns."""

    def __init__(self, texts: dict[str, str]) -> None:
        super().__init__([])
        self.scopes: dict[str, Scope] = {}
        faults = []
        for name, text in texts.items():
            for origin, columns in accepted.rows(name, text):
                try:
                    self._add(origin, columns)
                except (ValueError, re.error) as error:
                    faults.append(f"{origin}: {error}")
        if faults:
            raise ValueError("\n".join(faults))

    @classmethod
    def load(cls) -> "Tables":
        """Reads the project's tables."""
        return cls({file.name: file.read_text() for file in sorted(DIRECTORY.glob("*.tsv"))})

    def summary(self) -> str:
        """Returns the number of lines in each class, as a sentence."""
        total = Counter(it.category for it in self.scopes.values())
        unused = Counter(it.category for origin, it in self.scopes.items() if not self.uses[origin])
        parts = (f"{total[name]} {words} ({unused[name]} unused)" for name, words in CLASSES.items())
        return f"{len(self.lines)} lines of accepted differences: {', '.join(parts)}."

    def _add(self, origin: str, columns: list[str]) -> None:
        if len(columns) not in (8, 9) or columns[6] not in CLASSES:
            raise ValueError("expected kinds, request, place, ours, Go, what follows, a class, and a reason")
        names = columns[0].split(" ")
        kinds = frozenset(kind for name in names for kind in SETS.get(name, [name]))
        if unknown := sorted(it for it in kinds - _BUILT_IN - {"custom"} if not it.startswith("/")):
            raise ValueError(f"no such kind: {', '.join(unknown)}")
        premise = None
        if columns[8:] and columns[8].startswith(IF) and not (premise := PREMISES.get(columns[8].removeprefix(IF))):
            raise ValueError("no such premise")
        line = accepted.parse_line(origin, columns[1:6] + columns[7 : 8 if premise else 9])
        if any(map(line.place.fullmatch, _NO_PLACES)):
            raise ValueError("the place matches any field")
        if "@built-in" in names and any(map(line.place.fullmatch, _PER_KIND)):
            raise ValueError("a line about a generation or a version must list its kinds")
        for side, pattern in (("our", line.ours), ("the Go server's", line.go)):
            if not premise and any(
                pattern.sub("", it) != it if line.is_mask else pattern.search(it) for it in _NO_TEXTS
            ):
                raise ValueError(f"{side} answer matches any text")
        if not (line.is_mask or premise) and line.ours.search(ABSENT) and line.go.search(ABSENT):
            raise ValueError("the line does not say which server lacks the text")
        if not line.is_mask and line.go.search(ABSENT) and line.request.search("") and not columns[8:]:
            raise ValueError("the line accepts a text that only our server has, whatever the input")
        self.lines.append(line)
        self.scopes[origin] = Scope(kinds, columns[6], premise)


def kind_of(path: str) -> str:
    """Returns a request's kind as the tables name it: a built-in resource, `custom`, or else the path."""
    path = path.partition("?")[0]
    if not (found := _RESOURCE.match(path)):
        return path
    return found[1] if found[1] in _BUILT_IN else "custom"
