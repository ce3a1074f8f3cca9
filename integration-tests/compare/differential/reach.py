"""Counts the fields and the validation messages that runs have reached."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

from . import messages
from .answers import Answer
from .shapes import Fields

_SETS = ("fields", "sent", "returned", "messages")


class Reach:
    """`fields` is what could be reached. `messages` has those of our source that our server answered with."""

    def __init__(self) -> None:
        self.fields, self.sent, self.returned, self.messages = set[str](), Fields(), Fields(), set[str]()
        self._texts = set[str]()

    def note(self, ours: Answer) -> None:
        """Notes the messages of an answer."""
        self._texts.update(warning.replace('\\"', '"') for warning in ours.warnings)
        if not ours.ok and isinstance(ours.body, dict):
            causes = (ours.body.get("details") or {}).get("causes") or [ours.body]
            self._texts.update(str(cause.get("message", ""))[-600:] for cause in causes)
        if len(self._texts) > 5000:
            self._match()

    def json(self) -> str:
        """Returns the text of a file for `merge`."""
        self._match()
        return json.dumps({name: sorted(getattr(self, name)) for name in _SETS})

    def merge(self, file: Path) -> None:
        """Adds what another run reached."""
        for name, members in json.loads(file.read_text()).items():
            getattr(self, name).update(members)

    def summary(self) -> str:
        """Returns the totals."""
        total, unseen = len(messages.in_source()), self._unseen()
        seen, apart = total - len(unseen), sum(bool(messages.why_unreachable(line)) for line in unseen)
        return (
            f"Of {len(self.fields)} fields, {len(self.sent & self.fields)} were sent, and "
            f"{len(self.returned & self.fields)} returned by a write. Of {total} validation messages, "
            f"{seen} were seen ({seen / total:.1%}, or {seen / (total - apart):.1%} without {apart} unreachable ones)."
        )

    def missing(self) -> Iterator[str]:
        """Yields a line for each field and message that was not reached."""
        for name in sorted(self.fields - (self.returned & self.sent)):
            yield f"{name}: never {'returned' if name in self.sent else 'sent'}"
        for line in self._unseen():
            yield f"{line} (unreachable: {why})" if (why := messages.why_unreachable(line)) else line

    def _unseen(self) -> list[str]:
        self._match()
        return [f"{place}: {text!r}" for text, place in messages.in_source().items() if text not in self.messages]

    def _match(self) -> None:
        seen = "\0".join(self._texts)
        self._texts.clear()
        for text in messages.in_source().keys() - self.messages:
            pieces = messages.pieces(text)
            if all(piece in seen for piece in pieces) and re.search("[^\0]*?".join(map(re.escape, pieces)), seen):
                self.messages.add(text)
