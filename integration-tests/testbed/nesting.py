"""JSON that is nested more deeply than Python can parse or compare.

In memory, a deep value is a string such as `nested map 9000`. It is expanded in requests and folded in responses.
"""

import json
import re
from typing import Any

# For each shape: the pattern of one level's start, and the innermost value. `fields` is a map's managedFields.
SHAPES = {
    b"map": (rb'\{"a":', b'"leaf"'),
    b"list": (rb"\[", b'"leaf"'),
    b"fields": (rb'\{(?:"\.":\{\},)?"f:a":', b"{}"),
}
MIN_LEVELS = 1000
PLACEHOLDER = re.compile(rb'"nested (map|list) (\d+)"')


def nested(shape: str, levels: int) -> str:
    """Returns what stands for `levels` maps or lists within each other."""
    assert levels >= MIN_LEVELS
    return f"nested {shape} {levels}"


def encode(value: Any) -> bytes:
    """Returns compact JSON."""

    def expand(match: re.Match[bytes]) -> bytes:
        start, end = (b'{"a":', b"}") if match[1] == b"map" else (b"[", b"]")
        return start * int(match[2]) + b'"leaf"' + end * int(match[2])

    return PLACEHOLDER.sub(expand, json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode())


def parse(text: bytes) -> Any:
    """Parses compact JSON."""
    if b"}" * MIN_LEVELS in text or b"]" * MIN_LEVELS in text:
        for shape, (start, leaf) in SHAPES.items():
            text = _fold(text, shape, start, leaf)
    return json.loads(text)


def _fold(text: bytes, shape: bytes, start: bytes, leaf: bytes) -> bytes:
    parts, position = [], 0
    for match in re.finditer(b"((?:%s){%d,})%s" % (start, MIN_LEVELS, re.escape(leaf)), text):
        levels = len(re.findall(start, match[1]))
        parts += [text[position : match.start()], b'"nested %s %d"' % (shape, levels)]
        position = match.end() + levels
    return b"".join([*parts, text[position:]])
