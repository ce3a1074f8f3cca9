"""Finds this server's validation messages in its source, and those among them that no comparison can show."""

import functools
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from testbed import TESTS

# The code that validates objects and options. Other field errors are about configuration and webhooks' replies.
SOURCES = [
    "aggregator/src/rules.rs",
    "apiextensions/src/definition",
    "crates/foundation/apimachinery/src/meta",
    "crates/foundation/apimachinery/src/schema/embedded.rs",
    "crates/foundation/apimachinery/src/schema/structural",
    "crates/foundation/apimachinery/src/schema/validate",
    "crates/framework/registry/src/options.rs",
    "generic-server/src/custom",
    "generic-server/src/handlers/list_options.rs",
    "kube-core/src/groups",
    "kube-core/src/service_accounts/request.rs",
    "kube-core/src/subresources/connect/log.rs",
    "kube-core/src/validation",
]
_TOKEN = re.compile(r"""//[^\n]*|'(?:\\.|[^'\\])'|r(#*)"(.*?)"\1|"((?:[^"\\]|\\.)*)\"""", re.DOTALL)
_ITEM = re.compile(
    r"^(?: {4})?(?:pub\S* )?(?:async |const )?(?:fn|struct|enum) (\w+)|^(?:pub\S* )?const (\w+)", re.MULTILINE
)
_TEST = re.compile(r"^#\[cfg\(test\)\]\n.*\{\n(?:.*\n)*?\}", re.MULTILINE)
_REPORTS = re.compile(r"FieldError::|&mut Errors\b|\binvalid_each\(|fn \w*name\w*\([^{]*-> Vec<String>")
# A function that returns none of these cannot pass a message on.
_GIVES_TEXT = re.compile(r"[^{]*(->[^{]*(String|str)\b|: &(?:'static )?str =)")
_NAME = re.compile(r"(?<![.\w])[a-z_]\w*(?=\()|\b[A-Z_]{3,}\b|(?<=, )[a-z_]\w*(?=[,)])")
# What precedes a string that no client sees as a field error.
_OTHER = re.compile(r"(\.expect|(panic|unreachable|assert\w*|warn|info|debug|error)!|Status::\w+)\([^;\"]*$|reason = $")


class Item(NamedTuple):
    """A function, constant or type. `code` is its text without comments."""

    file: str
    line: int
    name: str
    code: str


@functools.cache
def in_source() -> dict[str, str]:
    """Returns each sentence in the functions that make field errors or in those that they use, and its place."""
    items = [item for source in SOURCES for item in _items(TESTS.parent / source)]
    helpers: dict[str, list[Item]] = {}
    for item in (it for it in items if _GIVES_TEXT.match(it.code)):
        helpers.setdefault(item.name, []).append(item)
    pending = [item for item in items if _REPORTS.search(item.code)]
    used = set(pending)
    while pending:
        item = pending.pop()
        for named in (helpers.get(name, []) for name in _NAME.findall(item.code)):
            meant = [it for it in named if it.file == item.file] or named[: len(named) == 1]
            pending += set(meant) - used
            used.update(meant)
    return {text: origin for item in items if item in used for text, origin in _sentences(item)}


def pieces(message: str) -> list[str]:
    """Returns the texts between a message's placeholders."""
    parts = re.split(r"(?<!\{)\{[\w:?#.]*\}", message)
    return [part.replace("{{", "{").replace("}}", "}") for part in parts if part]


def why_unreachable(line: str) -> str:
    """Returns the reason that `unreachable.tsv` gives for a message and its place, if it has one."""
    return next((reason for pattern, reason in _unreachable() if re.search(pattern, line)), "")


@functools.cache
def _unreachable() -> list[list[str]]:
    rows = Path(__file__).with_name("unreachable.tsv").read_text().splitlines()
    return [row.split("\t") for row in rows if not row.startswith("#")]


def _items(source: Path) -> Iterator[Item]:
    for file in sorted(source.rglob("*.rs")) if source.is_dir() else [source]:
        if "test" not in (name := str(file.relative_to(TESTS.parent))):
            code = _TEST.sub(lambda found: "\n" * found[0].count("\n"), file.read_text())
            code = _TOKEN.sub(lambda found: "" if found[0].startswith("//") else found[0], code)
            starts = list(_ITEM.finditer(code))
            for found, end in zip(starts, [it.start() for it in starts[1:]] + [len(code)], strict=False):
                line = code.count("\n", 0, found.start()) + 1
                yield Item(name, line, found[1] or found[2], code[found.start() : end])


def _sentences(item: Item) -> Iterator[tuple[str, str]]:
    for token in _TOKEN.finditer(item.code):
        text = token[2] or re.sub(r"\\(.)", r"\1", re.sub(r"\\\n\s*", "", token[3] or "").replace("\\n", "\n"))
        before = item.code[: token.start()]
        if re.search(r"[a-z]{2} [a-z`'\"]", " ".join(pieces(text))) and not _OTHER.search(before[-120:]):
            yield text, f"{item.file}:{item.line + before.count(chr(10))}"
