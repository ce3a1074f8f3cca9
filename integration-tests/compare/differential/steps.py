"""A request, before one server's own values are put in, and its encodings."""

import contextlib
import functools
import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from testbed import protobuf
from testbed.client import ADMIN_TOKEN

JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = protobuf.MEDIA_TYPE
MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY = "application/apply-patch+yaml"
# These headers are for this tool, and are not sent. README.md describes them.
WEBHOOK_PATCH = "Webhook-Patch"
WEBHOOK_REPLIES = "Webhook-Replies"
STORED_AT = "Stored-At"
WAIT_FOR = "Wait-For"
_UNSENT = (WEBHOOK_PATCH, WEBHOOK_REPLIES, STORED_AT, WAIT_FOR)
# As the value of a header, this leaves it out, even if it has a default.
OMITTED = "(none)"
# What Python's values cannot express: a key that ends in AGAIN repeats a key, and a string after RAW is not quoted.
AGAIN = "<again>"
RAW = "<raw>"
_UNQUOTED = re.compile(r'"<raw>([^"]*)"|"(\$port\w+)"')
_PLAIN = re.compile(r"[A-Za-z][\w./-]*")


class Text(str):
    """A body that is sent as it is."""


@dataclass(frozen=True)
class Step:
    """A request. It may hold variables, such as `$name`, or `$uid3` for the UID that step 3 first returned."""

    number: int
    method: str
    path: str
    body: Any = None
    headers: dict[str, str] = field(default_factory=dict)
    # A watch is read up to the event with this text. Any other request is repeated until its response has it.
    until: str = ""
    # The step only brings the Go server into a steady state. It is not compared or shrunk.
    is_setup: bool = False
    # A scenario's expectation, which binds its variables.
    expected: Any = None
    # Seconds that the Go server's informers get after the step has succeeded.
    pause: float = 0

    @property
    def is_stored(self) -> bool:
        """Whether the step changes the server's state if it succeeds."""
        return self.method != "GET" and "dryRun=All" not in self.path

    def bears_on(self, later: "Step") -> bool:
        """Returns whether the step may matter to a later one, which it does not if they name different objects."""
        keys = self.headers.get(STORED_AT), later.headers.get(STORED_AT)
        return None in keys or keys[0] == keys[1]

    def body_text(self) -> str:
        """Returns the body as text. That of a protobuf request is JSON."""
        if self.body is None or isinstance(self.body, Text):
            return self.body or ""
        if self.headers.get("Content-Type") == YAML:
            text = _yaml(self.body, "").lstrip()
        else:
            text = json.dumps(self.body, ensure_ascii=False)
        if "<" in text or "$port" in text:
            return _UNQUOTED.sub(lambda found: found[1] or found[2], text.replace(AGAIN, ""))
        return text

    def repeats_key(self) -> bool:
        """Returns whether the body is JSON in which an object has a key twice."""
        repeats = []

        def collect(pairs: list[tuple[str, Any]]) -> None:
            repeats.append(len(dict(pairs)) < len(pairs))

        with contextlib.suppress(ValueError, RecursionError):
            json.loads(self.body_text(), object_pairs_hook=collect)
        return any(repeats)

    def encode(self, body: str, fill: Callable[[str], str]) -> bytes:
        """Returns the request for one server. Raises `ValueError` if the body has no protobuf form."""
        headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "User-Agent": "differential"}
        headers |= {"Content-Type": JSON} if body else {}
        headers |= self.headers
        if body and headers["Content-Type"] == PROTOBUF and body[0] == "{":
            content = _as_protobuf(fill(body))
        else:
            content = fill(body).encode(errors="surrogatepass")
        sent = [(name, value) for name, value in headers.items() if name not in _UNSENT and value != OMITTED]
        lines = "".join(f"{name}: {value}\r\n" for name, value in sent)
        head = f"{self.method} {self.path} HTTP/1.1\r\nHost: server\r\n{lines}Content-Length: {len(content)}\r\n\r\n"
        return fill(head).encode() + content

    def __str__(self) -> str:
        lines = [f"{self.method} {self.path}", *(f"{name}: {value}" for name, value in self.headers.items())]
        if body := self.body_text():
            lines += [body] if body[0] in "{[" else ["|", body]
        return "\n".join(lines)


@functools.lru_cache(1)
def _as_protobuf(text: str) -> bytes:
    """Both servers often get the same text."""
    return protobuf.encode_body(json.loads(text))


def _yaml(value: Any, indent: str) -> str:
    """Writes block style, and leaves words unquoted, even those that YAML reads as something else."""
    if isinstance(value, dict) and value:
        return "".join(f"\n{indent}{_yaml(key, '')[1:]}:{_yaml(item, indent + '  ')}" for key, item in value.items())
    if isinstance(value, list) and value:
        return "".join(f"\n{indent}-{_yaml(item, indent + '  ')}" for item in value)
    return " " + (
        value if isinstance(value, str) and _PLAIN.fullmatch(value) else json.dumps(value, ensure_ascii=False)
    )
