"""Compares the simulated controllers and scheduler with the stock ones. README.md explains the method."""

import argparse
import sys
from collections import defaultdict
from pathlib import Path

from testbed import accepted, twin_clusters
from testbed.difference import Difference

from .placement import KINDS as PLACEMENTS
from .run import Run, Trial
from .scenarios import KINDS as WORKLOADS

KINDS = WORKLOADS | PLACEMENTS
TABLE = Path(__file__).with_name("accepted.tsv")


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(prog="simulation", description=__doc__)
    twin_clusters.add_arguments(parser, seeds="1-20", steps=12, at_once=30, repeats=3)
    add = parser.add_argument
    add("--kinds", type=lambda text: text.lower().split(","), default=list(KINDS), help=f"of {','.join(KINDS)}")
    add("--hand-over", action="store_true", help="at the end, swap the simulated and the stock controllers")
    add("--manager-flag", action="append", default=[], help="such as --manager-flag=--controllers=*,-job")
    arguments = parser.parse_args()
    if unknown := set(arguments.kinds) - set(KINDS):
        parser.error(f"no such kind: {', '.join(unknown)}")
    return arguments


def play(arguments: argparse.Namespace, table: accepted.Accepted, scenarios: list[str]) -> list[Trial]:
    """Runs scenarios, which are named KIND-SEED, and returns their trials and those of the nodes."""
    played = []
    for first in range(0, len(scenarios), arguments.at_once):
        trials = [Trial("nodes", "", [])]
        for number, name in enumerate(scenarios[first : first + arguments.at_once]):
            scenario = KINDS[name.partition("-")[0]](name)
            trials.append(Trial(name, f"scenario{number}", scenario.steps(arguments.steps), scenario.setup()))
        run = Run(arguments, table)
        played += trials
        try:
            run.play(trials)
        except SystemExit:
            report(played)
            raise
        steps, apart = sum(len(it.history) for it in trials[1:]), sum(bool(it.found) for it in trials)
        print(f"{len(trials) - 1} scenarios, {steps} steps, {run.objects} objects, {run.events} events: {apart} differ")
    return played


def confirm(trials: list[Trial], again: list[Trial]) -> None:
    """Drops the differences that another trial of the same scenario lacks, as controllers race and choose by chance."""
    for trial in trials:
        others = [{it.place for it in other.found} for other in again if other.scenario == trial.scenario]
        for difference in [it for it in trial.found if not all(it.place in places for places in others)]:
            print(f"not repeated: {trial.scenario}, step {trial.found.pop(difference)[1]}: {difference.place}")
            print(f"  ours:  {difference.ours}\n  stock: {difference.go}")


def report(trials: list[Trial]) -> None:
    """Prints the earliest difference at each place, and then the steps that led to them."""
    places = defaultdict[str, list[tuple[int, str, str, Difference]]](list)
    for trial in trials:
        for difference, (name, step) in trial.found.items():
            places[difference.place].append((step, trial.scenario, name, difference))
    shown = defaultdict[str, int](int)
    for place, findings in sorted(places.items()):
        step, scenario, name, difference = min(findings, key=lambda it: it[:3])
        shown[scenario] = max(shown[scenario], step)
        print(f"\n{place} ({len(findings)} times), of {name} in {scenario} after step {step}")
        print(f"  ours:  {difference.ours}\n  stock: {difference.go}")
    for scenario, history in {it.scenario: it.history for it in trials if it.scenario in shown and it.found}.items():
        print(f"\n{scenario}", *(f"{i + 1:3}. {title}" for i, title in enumerate(history[: shown[scenario]])), sep="\n")


def compare(arguments: argparse.Namespace) -> bool:
    """Returns whether the clusters agree."""
    table = accepted.Accepted(accepted.parse(TABLE.name, TABLE.read_text()))
    scenarios = [f"{kind}-{seed}" for seed in arguments.seeds for kind in arguments.kinds]
    trials = play(arguments, table, scenarios)
    # The nodes take part in every run.
    suspects = [scenarios[0] if it.scenario == "nodes" else it.scenario for it in trials if it.found]
    confirm(trials, play(arguments, table, sorted(set(suspects)) * arguments.repeats))
    report(trials)
    return not any(trial.found for trial in trials)


if __name__ == "__main__":
    sys.exit(twin_clusters.main("compare.simulation", parse_arguments(), compare))
