"""Counts the fields and the validation messages that runs have reached."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

from chaos.seeds import TESTS

from .answers import Answer

SOURCES = ["kube-core/src", "apiextensions/src"]
_TOKEN = re.compile(r"""//[^\n]*|'(?:\\.|[^'\\])'|r(#+)"(.*?)"\1|"((?:[^"\\]|\\.)*)\"""", re.DOTALL)
# What precedes a string that is not a validation message.
_OTHER = re.compile(
    r"(expect|panic!|unreachable!|assert\w*!|warn!|info!|debug!|error!|[Cc]olumn\w*(::\w+)?)\([^;]*$|reason = $"
)
_SETS = ("fields", "sent", "returned", "messages")


def source_messages() -> Iterator[tuple[str, str]]:
    """Yields `FILE:LINE` and the text of each sentence in the files that report field errors."""
    for file in sorted(file for source in SOURCES for file in (TESTS.parent / source).rglob("*.rs")):
        name = str(file.relative_to(TESTS.parent))
        code = re.split(r"#\[cfg\(test\)\]\s*mod \w+ \{", file.read_text())[0]
        if "test" in name or not re.search(r"\b(Errors|FieldError)\b", code):
            continue
        for token in _TOKEN.finditer(code):
            text = token[2] or re.sub(r"\\(.)", r"\1", re.sub(r"\\\n\s*", "", token[3] or "").replace("\\n", "\n"))
            is_sentence = re.search(r"[a-z]{2} [a-z`'\"]", " ".join(_pieces(text))) and not text.endswith("\n")
            if is_sentence and not _OTHER.search(code[max(0, token.start() - 120) : token.start()]):
                yield f"{name}:{code.count(chr(10), 0, token.start()) + 1}", text


def _pieces(message: str) -> list[str]:
    """Returns the texts between a message's placeholders."""
    return [piece.replace("{{", "{").replace("}}", "}") for piece in re.split(r"(?<!\{)\{[\w:?#.]*\}", message)]


class Reach:
    """`fields` is what could be reached. `messages` has those of our source that our server answered with."""

    def __init__(self) -> None:
        self.fields, self.sent, self.returned, self.messages = set[str](), set[str](), set[str](), set[str]()
        self._source = list(source_messages())
        self._texts = set[str]()

    def note(self, ours: Answer) -> None:
        """Notes the messages of an answer."""
        self._texts.update(warning.replace('\\"', '"') for warning in ours.warnings)
        if not ours.ok and isinstance(ours.body, dict):
            causes = (ours.body.get("details") or {}).get("causes") or [ours.body]
            self._texts.update(str(cause.get("message", ""))[-600:] for cause in causes)
        if len(self._texts) > 5000:
            self._match()

    def save(self, file: Path) -> None:
        """Writes a file for `merge`."""
        self._match()
        file.write_text(json.dumps({name: sorted(getattr(self, name)) for name in _SETS}))

    def merge(self, file: Path) -> None:
        """Adds what another run reached."""
        for name, members in json.loads(file.read_text()).items():
            getattr(self, name).update(members)

    def summary(self) -> str:
        """Returns the totals."""
        self._match()
        texts = {text for _, text in self._source}
        return (
            f"Of {len(self.fields)} fields, {len(self.sent & self.fields)} were sent, and "
            f"{len(self.returned & self.fields)} returned by a write. Of {len(texts)} validation messages, "
            f"{len(texts & self.messages)} were seen ({len(texts & self.messages) / len(texts):.0%})."
        )

    def missing(self) -> Iterator[str]:
        """Yields a line for each field and message that was not reached."""
        for name in sorted(self.fields - (self.returned & self.sent)):
            yield f"{name}: never {'returned' if name in self.sent else 'sent'}"
        yield from (f"{origin}: {text!r}" for origin, text in self._source if text not in self.messages)

    def _match(self) -> None:
        seen = "\0".join(self._texts)
        self._texts.clear()
        for text in {text for _, text in self._source} - self.messages:
            pieces = [piece for piece in _pieces(text) if piece]
            if all(piece in seen for piece in pieces) and re.search("[^\0]*?".join(map(re.escape, pieces)), seen):
                self.messages.add(text)
