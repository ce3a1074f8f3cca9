"""Reads and writes the scenario format of integration-tests/src/scenario.rs."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from os.path import commonprefix
from typing import Any

from testbed.difference import ABSENT

from .answers import Answer
from .session import Exchange
from .steps import WAIT_FOR, Step, Text

# Above the numbers in the variables of a printed scenario.
FIRST_NUMBER = 1000
# The Go server applies a write to its own behavior only after a delay.
SLOW_GROUPS = ("admissionregistration", "apiextensions")
_VARIABLE = re.compile(r"\$(?:uid|rv|list|continue|token|ip|ipv6x|suffix|portH?)\d+x*")
_TIMES = re.compile(r"\$times\((\d+), ([^)]*)\)")
_VARYING = re.compile(r"\$(?:uid|rv|list|continue|token|ip|suffix|port|now|age|number)")


def parse(text: str) -> Iterator[tuple[int, str, list[Step]]]:
    """Yields the line, the title and the steps of each scenario."""
    start, title, steps, block = 0, "", list[Step](), list[str]()
    for number, line in enumerate([*text.split("\n"), "", "# "], 1):
        if line.startswith("# "):
            if steps:
                yield start, title, steps
                steps, title = [], ""
            start, title = (start, title) if title else (number, line[2:])
        elif line.strip():
            block.append(line)
        elif block:
            steps.append(_step(FIRST_NUMBER + len(steps), block))
            block = []


def _step(number: int, block: list[str]) -> Step:
    method, path = block[0].split(" ", 1)
    arrow = next((index for index, line in enumerate(block) if line.startswith("=> ")), len(block))
    rest, headers = block[1:arrow], {}
    while rest and (header := re.fullmatch(r"([A-Za-z0-9-]+): (.*)", rest[0])):
        headers[header[1]], rest = header[2], rest[1:]
    body = Text(_TIMES.sub(_repeated, "\n".join(rest[1:] if rest[:1] == ["|"] else rest)))
    expected = json.loads("\n".join(block[arrow:])[7:] or "null")
    step = Step(number, method, path, body, headers, expected=expected, is_setup=WAIT_FOR in headers)
    return replace(step, pause=1 if any(group in path for group in SLOW_GROUPS) else 0.03) if step.is_stored else step


def _repeated(found: re.Match[str]) -> str:
    return "".join(found[2].replace("#", str(number)) for number in range(int(found[1])))


def write(title: str, exchanges: list[Exchange]) -> str:
    """Returns a scenario that expects the Go server's answers. The lines above its title show the differences."""
    exchanges = [it for it in exchanges if _is_replayed(it.step)]
    lines = [f"# {title}"]
    for difference in exchanges[-1].unexplained[:6]:
        same = len(commonprefix([difference.ours, difference.go]))
        ours, go = (
            _line(f"{it[:150]} … {it[same - 150 :]}" if same > 350 else it) for it in (difference.ours, difference.go)
        )
        lines += [f"#   {_line(difference.place)}", f"#     ours: {ours}", f"#     Go:   {go}"]
    needed = {name for exchange in exchanges for name in _VARIABLE.findall(str(exchange.step))}
    for exchange in exchanges:
        expected = _bindings(exchange.go.body, needed)
        if exchange is exchanges[-1]:
            expected = _expectation(exchange.ours, exchange.go) or expected
        answer = f" {json.dumps(expected, ensure_ascii=False)}" if expected else ""
        lines += [str(exchange.step), f"=> {exchange.go.status}{answer}", ""]
    # A CRD needs a group of its own, because the Go server may still be deleting that of the previous scenario.
    text = "\n".join(lines).replace("$name.example.com", "$ns.example.com")
    return text.replace("$name", "one").encode(errors="backslashreplace").decode()


def _is_replayed(step: Step) -> bool:
    """A replay has pauses in place of the steps that only wait briefly, or save waiting."""
    return not step.is_setup or WAIT_FOR in step.headers or (step.is_stored and not step.pause)


def _line(text: str) -> str:
    return text.replace("\n", "\\n")[:700]


def _bindings(value: Any, needed: set[str]) -> Any:
    """Returns the part of a response that binds variables, and takes those from `needed`."""
    if isinstance(value, dict):
        return {name: part for name, member in value.items() if (part := _bindings(member, needed))}
    if isinstance(value, list):
        parts = [_bindings(item, needed) for item in value]
        return [part or "*" for part in parts] if any(parts) else None
    if isinstance(value, str) and value in needed:
        needed.remove(value)
        return value
    return None


def _expectation(ours: Answer, go: Answer) -> Any:
    if not go.ok and isinstance(go.body, dict):
        return {"message": _loose(go.body.get("message"))}
    return _differing(ours.body, go.body) if ours.ok and ours.body != go.body else None


def _differing(ours: Any, go: Any) -> Any:
    """Returns the parts of the Go server's value that ours lacks, or has otherwise."""
    if isinstance(ours, dict) and isinstance(go, dict):
        names = [name for name in go | ours if ours.get(name, ABSENT) != go.get(name, ABSENT)]
        return {name: _differing(ours.get(name), go[name]) if name in go else "!" for name in names}
    if isinstance(ours, list) and isinstance(go, list) and len(ours) == len(go):
        return ["*" if one == other else _differing(one, other) for one, other in zip(ours, go, strict=True)]
    return _loose(go)


def _loose(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _loose(member) for name, member in value.items()}
    if isinstance(value, list):
        return [_loose(item) for item in value]
    return "*" if isinstance(value, str) and _VARYING.search(value) else value
