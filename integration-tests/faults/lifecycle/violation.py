"""What a run can find, and how it is described."""

from enum import Enum
from typing import Any


class Check(Enum):
    """A guarantee that a run can violate."""

    START = "start"
    COMMAND = "command"
    CHECK = "check"
    WRITE = "write"
    LIMIT = "limit"
    READ = "read"
    WATCH = "watch"
    MIGRATION = "migration"


class Violation(Exception):
    """Ends a run, since the model no longer describes the server."""

    def __init__(self, check: Check, text: str) -> None:
        super().__init__(text)
        self.check = check


def require(condition: object, check: Check, text: str) -> None:
    """Raises a violation unless the condition holds."""
    if not condition:
        raise Violation(check, text)


def difference(expected: Any, found: Any, path: str = "") -> str:
    """Describes the first place where two unequal values differ."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for name in sorted(expected.keys() | found.keys()):
            if name not in found:
                return f"{path}.{name} is missing, and should be {expected[name]!r:.200}"
            if name not in expected:
                return f"{path}.{name} is {found[name]!r:.200}, and should be absent"
            if expected[name] != found[name]:
                return difference(expected[name], found[name], f"{path}.{name}")
    if isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, (one, other) in enumerate(zip(expected, found, strict=True)):
            if one != other:
                return difference(one, other, f"{path}[{index}]")
    return f"{path[-200:]} is {found!r:.200}, and should be {expected!r:.200}"
