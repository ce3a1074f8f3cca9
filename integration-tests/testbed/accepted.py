"""Tables of accepted differences."""

import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from .difference import ABSENT, Difference

GO = "Go: "


@dataclass(frozen=True)
class Line:
    """One accepted difference. differential/README.md describes the columns."""

    origin: str
    request: re.Pattern[str]
    place: re.Pattern[str]
    ours: re.Pattern[str]
    go: re.Pattern[str]
    # The servers' states may differ afterward, so the case ends if the request stored something.
    ends_case: bool
    # The patterns match the only parts of the texts that may differ.
    is_mask: bool
    reason: str
    # One of our server's causes must match this, if it is given. After `Go: `, it is about the Go server's.
    beside: re.Pattern[str] | None = None


def parse(name: str, text: str) -> list[Line]:
    """Parses a table."""
    lines = []
    for origin, columns in rows(name, text):
        try:
            lines.append(parse_line(origin, columns))
        except ValueError as error:
            raise ValueError(f"{origin}: {error}") from error
    return lines


def rows(name: str, text: str) -> list[tuple[str, list[str]]]:
    """Returns the origin and the columns of each line that is no comment."""
    numbered = enumerate(text.splitlines(), 1)
    return [(f"{name}:{number}", row.split("\t")) for number, row in numbered if row and not row.startswith("#")]


def parse_line(origin: str, columns: list[str]) -> Line:
    """Parses one line."""
    if len(columns) not in (6, 7) or columns[4] not in ("end", "continue", "mask") or not columns[5]:
        raise ValueError("expected request, place, ours, Go, what follows, and a reason")
    special = {"*": ".*", "-": f"^{re.escape(ABSENT)}$"}
    request, place, ours, go = (re.compile(special.get(it, it), re.DOTALL) for it in columns[:4])
    then, reason = columns[4:6]
    beside = re.compile(columns[6], re.DOTALL) if columns[6:] else None
    return Line(origin, request, place, ours, go, then == "end", then == "mask", reason, beside)


def applies_to(
    request: Callable[[], str], our_causes: Sequence[str] = (), go_causes: Sequence[str] = ()
) -> Callable[[Line], bool]:
    """Returns whether a line is about this exchange. It looks once, as there may be thousands of differences."""
    text = functools.cache(request)

    @functools.cache
    def applies(line: Line) -> bool:
        if line.beside:
            causes = (GO + it for it in go_causes) if line.beside.pattern.startswith(GO) else our_causes
            if not any(map(line.beside.search, causes)):
                return False
        return bool(line.request.search(text()))

    return applies


class Accepted:
    """All lines, and how often each was used."""

    def __init__(self, lines: list[Line]) -> None:
        self.lines = lines
        self.uses = Counter[str]()
        self._at = functools.lru_cache(1000)(lambda place: [it for it in self.lines if it.place.fullmatch(place)])

    def find(self, difference: Difference, applies: Callable[[Line], bool]) -> Line | None:
        """Returns the first line that covers a difference, or the last of the masks that cover it together."""
        ours, go, masks = list(difference.ours), list(difference.go), []
        for line in self._at(difference.place):
            if line.ours.search(difference.ours) and line.go.search(difference.go) and applies(line):
                if not line.is_mask:
                    self.uses[line.origin] += 1
                    return line
                _blank(ours, line.ours.finditer(difference.ours))
                _blank(go, line.go.finditer(difference.go))
                masks.append(line.origin)
                if "".join(ours) == "".join(go):
                    self.uses.update(masks)
                    return line
        return None


def _blank(characters: list[str], matches: Iterable[re.Match[str]]) -> None:
    """Keeps the positions, so that the order of the masks does not matter."""
    for found in matches:
        characters[found.start() : found.end()] = [""] * len(found[0])
