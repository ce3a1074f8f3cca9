"""Tables of accepted differences."""

import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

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
    for number, row in enumerate(text.splitlines(), 1):
        if row and not row.startswith("#"):
            columns = row.split("\t")
            if len(columns) not in (6, 7) or columns[4] not in ("end", "continue", "mask") or not columns[5]:
                raise ValueError(f"{name}:{number}: expected request, place, ours, Go, what follows, and a reason")
            special = {"*": ".*", "-": f"^{re.escape(ABSENT)}$"}
            request, place, ours, go = (re.compile(special.get(it, it), re.DOTALL) for it in columns[:4])
            then, reason = columns[4:6]
            origin, beside = f"{name}:{number}", re.compile(columns[6], re.DOTALL) if columns[6:] else None
            lines.append(Line(origin, request, place, ours, go, then == "end", then == "mask", reason, beside))
    return lines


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

    @classmethod
    def load(cls, directory: Path) -> "Accepted":
        """Reads every table in a directory."""
        return cls([line for file in sorted(directory.glob("*.tsv")) for line in parse(file.name, file.read_text())])

    def find(self, difference: Difference, applies: Callable[[Line], bool]) -> Line | None:
        """Returns the first line that covers a difference, or the last of the masks that cover it together."""
        ours, go, masks = list(difference.ours), list(difference.go), []
        for line in self.lines:
            if (
                line.place.fullmatch(difference.place)
                and line.ours.search(difference.ours)
                and line.go.search(difference.go)
                and applies(line)
            ):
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
