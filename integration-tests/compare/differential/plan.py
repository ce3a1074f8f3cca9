"""Chooses the cases of a seed."""

import functools
import itertools
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from testbed import TESTS

from . import scenarios, shapes
from .case import Case
from .families import access, combinations, custom, edges, objects, sequences
from .material import Resource
from .servers import ACCESS, COMBINATIONS
from .steps import Step

# The families that are mixed, with their shares of the cases. `fields` is left out once it has tried every field.
SHARES = {"creates": 24, "updates": 18, "fields": 10, "edges": 12, "sequences": 44, "definitions": 3, "custom": 1}
FAMILIES = ["scenarios", "deviations", "samples", *SHARES]
RANDOM: dict[str, Callable[[Case, Resource], None]] = {
    "creates": objects.creates,
    "updates": objects.updates,
    "edges": edges.varied,
    "sequences": sequences.sequence,
    "definitions": custom.definitions,
    "custom": custom.custom,
}
WEBHOOK_SHARE = 0.12


@dataclass(frozen=True)
class Planned:
    """A case. Its title seeds its choices, and its purpose selects its namespace."""

    title: str
    group: str
    purpose: str
    run: Callable[[Case], None]
    has_webhook: bool = False


def scenario_cases(files: list[Path]) -> Iterator[Planned]:
    """Yields a case for each scenario in the files."""
    for file in files:
        for line, title, steps in scenarios.parse(file.read_text()):
            play = functools.partial(_play, steps=steps)
            yield Planned(f"{file.name}:{line}: {title}", "scenarios", f"{file}:{line}", play)


def fixed_cases(families: list[str], resources: list[Resource]) -> Iterator[Planned]:
    """Yields the cases that no seed changes."""
    if "scenarios" in families:
        yield from scenario_cases(sorted((TESTS / "scenarios").glob("*.http")))
    if "deviations" in families:
        yield from scenario_cases([Path(__file__).with_name(name) for name in ("agreements.http", "deviations.http")])
    run: Callable[[Case], None]
    for resource in resources if "samples" in families else ():
        run = functools.partial(objects.samples, resource=resource)
        yield Planned(f"samples {resource}", resource.group, resource.plural, run)
    for resource in resources if "edges" in families else ():
        for number, edge in enumerate(edges.of(resource), 1):
            run = functools.partial(edges.play, resource=resource, edge=edge)
            yield Planned(f"edge {number} of {resource}", resource.group, resource.plural, run)


def seeded_cases(seed: int, families: list[str], resources: list[Resource]) -> Iterator[Planned]:
    """Yields cases without end, unless `fields` is the only family."""
    if families == [COMBINATIONS]:
        yield from _combinations(seed, [it for it in resources if combinations.covers(it)])
    if families == [ACCESS]:
        yield from _access(seed, resources)
    rng = random.Random(seed)
    resources = [resource for resource in resources if resource.samples]
    stored = [resource for resource in resources if "update" in resource.verbs]
    crds = [resource for resource in resources if resource.kind == "CustomResourceDefinition"]
    targets = {"creates": resources, "updates": stored, "sequences": stored, "definitions": crds, "custom": crds}
    targets["edges"] = [resource for resource in resources if edges.of(resource)]
    sweep = [(it, paths) for it in resources for paths in objects.field_groups(it)] if "fields" in families else []
    rng.shuffle(sweep)
    weights = {str(resource): _weight(resource) for resource in resources}
    for number in itertools.count(1):
        open_families = [name for name in SHARES if name in families and (sweep if name == "fields" else targets[name])]
        if not open_families:
            return
        family = rng.choices(open_families, [SHARES[name] for name in open_families])[0]
        run: Callable[[Case], None]
        if family == "fields":
            resource, paths = sweep.pop()
            run = functools.partial(objects.fields, resource=resource, paths=paths)
        else:
            resource = rng.choices(targets[family], [weights[str(it)] for it in targets[family]])[0]
            run = functools.partial(RANDOM[family], resource=resource)  # type: ignore[call-arg]
        has_webhook = family in ("creates", "updates", "sequences") and rng.random() < WEBHOOK_SHARE
        title = f"{family} {resource}, seed {seed}, case {number}"
        yield Planned(title, resource.group, resource.plural, run, has_webhook and not resource.is_influential)


def _combinations(seed: int, resources: list[Resource]) -> Iterator[Planned]:
    """Yields cases with a namespace each, to which their webhooks and policies keep."""
    if not resources:
        raise SystemExit(f"the family {COMBINATIONS} has no case for the selected resources")
    rng = random.Random(seed)
    for number in itertools.count(1):
        resource = combinations.choose(rng, resources)
        title = f"{COMBINATIONS} {resource.plural}, seed {seed}, case {number}"
        yield Planned(title, resource.group, title, functools.partial(combinations.combination, resource=resource))


def _access(seed: int, resources: list[Resource]) -> Iterator[Planned]:
    """Yields the family's sorts of cases in turn."""
    for number, (sort, run) in enumerate(itertools.cycle(access.CASES.items()), 1):
        title = f"{ACCESS} {sort}, seed {seed}, case {number}"
        yield Planned(title, ACCESS, ACCESS, functools.partial(run, resources=resources))


def _weight(resource: Resource) -> float:
    """Larger types get more cases. Pods get the most, since the kinds with a template share their rules."""
    found: set[str] = set()
    shapes.all_fields(resource.shape, found)
    return float(max(len(found), 1) ** 0.4 * (4 if resource.kind == "Pod" else 1))


def _play(case: Case, steps: list[Step]) -> None:
    for step in steps:
        # Each server gets another URL for a case's own webhooks.
        case.run(replace(step, is_setup=True) if "$webhook/$side/" in step.body_text() else step)
        if case.session.exchanges[-1].diverged:
            return
