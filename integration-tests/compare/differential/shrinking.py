"""Shrinks a sequence of steps while it still shows a difference."""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from .steps import APPLY, JSON_PATCH, MERGE, STORED_AT, STRATEGIC, WAIT_FOR, WEBHOOK_PATCH, WEBHOOK_REPLIES, Step

PATCH_TYPES = (APPLY, JSON_PATCH, MERGE, STRATEGIC)


def shrink(steps: list[Step], shows: Callable[[list[Step]], bool]) -> list[Step]:
    """Returns fewer and smaller steps for which `shows` holds. It bounds the work by returning false."""
    steps = _fewer(steps, shows)
    for index in reversed(range(len(steps))):
        if not _is_fixed(steps[index], steps):
            steps[index] = _smaller_step(steps, index, shows)
    return _fewer(steps, shows)


def _is_fixed(step: Step, steps: list[Step]) -> bool:
    """Returns whether a step sets the case up. Without the configuration that it awaits, a wait would time out."""
    return step.is_setup or (STORED_AT not in step.headers and any(WAIT_FOR in it.headers for it in steps))


def _fewer(steps: list[Step], shows: Callable[[list[Step]], bool]) -> list[Step]:
    if len(steps) > 1 and shows(steps[-1:]):
        return steps[-1:]
    groups = [[step for step in steps[:-1] if not _is_fixed(step, steps)]]
    while groups:
        group = groups.pop()
        rest = [step for step in steps if all(step is not other for other in group)]
        if group and shows(rest):
            steps = rest
        elif len(group) > 1:
            groups += [group[: len(group) // 2], group[len(group) // 2 :]]
    return list(steps)


def _smaller_step(steps: list[Step], index: int, shows: Callable[[list[Step]], bool]) -> Step:
    def holds(candidate: Step) -> bool:
        return shows([*steps[:index], candidate, *steps[index + 1 :]])

    step = steps[index]
    while plainer := next(filter(holds, _plainer(step)), None):
        step = plainer
    for header in step.headers.keys() & {WEBHOOK_PATCH, WEBHOOK_REPLIES}:

        def with_patch(patch: Any, step: Step = step, header: str = header) -> Step:
            return replace(step, headers=step.headers | {header: json.dumps(patch)})

        step = with_patch(smaller(json.loads(step.headers[header]), lambda patch: holds(with_patch(patch))))
    return replace(step, body=smaller(step.body, lambda body: holds(replace(step, body=body))))


def _plainer(step: Step) -> Iterator[Step]:
    """Yields the step without one header or parameter. A dry run stays one, since its object may be harmful."""
    for name, value in step.headers.items():
        if value not in PATCH_TYPES and name != STORED_AT:
            yield replace(step, headers={other: text for other, text in step.headers.items() if other != name})
    path, _, query = step.path.partition("?")
    parameters = query.split("&") if query else []
    for parameter in parameters:
        if not parameter.startswith(
            ("dryRun=All", "watch=", "timeoutSeconds=", "labelSelector=case", "fieldSelector=")
        ):
            rest = "&".join(other for other in parameters if other != parameter)
            yield replace(step, path=f"{path}?{rest}" if rest else path)


def smaller(value: Any, holds: Callable[[Any], bool]) -> Any:
    """Removes members and items at every depth, many at once where that works."""
    if not isinstance(value, dict | list):
        return value
    parts = dict(value) if isinstance(value, dict) else dict(enumerate(value))

    def whole(kept: dict[Any, Any]) -> Any:
        return kept if isinstance(value, dict) else list(kept.values())

    groups = [[key for key in parts if key not in ("apiVersion", "kind")]]
    while groups:
        group = groups.pop()
        rest = {key: part for key, part in parts.items() if key not in group}
        if group and holds(whole(rest)):
            parts = rest
        elif len(group) > 1:
            groups += [group[: len(group) // 2], group[len(group) // 2 :]]
    for key in parts:

        def holds_with(part: Any, key: Any = key) -> bool:
            return holds(whole(parts | {key: part}))

        parts[key] = smaller(parts[key], holds_with)
    return whole(parts)
