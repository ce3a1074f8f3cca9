"""Compares the garbage collector and the namespace controller with the stock ones. README.md explains the method."""

import argparse
import sys
import tempfile
from pathlib import Path

from testbed import accepted, twin_clusters
from testbed.processes import write_server_files
from testbed.seeds import seed_list

from . import aggregated, moves
from .clusters import CONTROLLERS, Cluster
from .run import Run, Trial
from .scenarios import FAMILIES, Scenario

TABLE = Path(__file__).with_name("accepted.tsv")
# The parts of --aggregated.
PARTS = {"probes": aggregated.compare, "moves": moves.compare}


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(prog="ownership", description=__doc__)
    twin_clusters.add_arguments(parser, seeds="1-48", steps=10, at_once=150, repeats=5)
    add = parser.add_argument
    add("--families", type=lambda text: text.split(","), default=FAMILIES, help=f"of {','.join(FAMILIES)}")
    add("--controllers", default=CONTROLLERS, help="those of our cluster; without one, the run must fail")
    add("--aggregated", nargs="*", choices=PARTS, help="instead, run these parts beside aggregated APIs, or both")
    add("--move-seeds", type=seed_list, default="1-14", help="each gives one group that moves (default: 1-14)")
    add("--moves", type=int, default=3, help="how often each of those groups moves (default: 3)")
    arguments = parser.parse_args()
    if unknown := set(arguments.families) - set(FAMILIES):
        parser.error(f"no such family: {', '.join(unknown)}")
    return arguments


def play(arguments: argparse.Namespace, names: list[str]) -> list[Trial]:
    """Runs scenarios, which are named FAMILY-SEED."""
    table = accepted.Accepted(accepted.parse(TABLE.name, TABLE.read_text()))
    trials = [Trial(name, f"t{number}", Scenario(name, arguments.steps)) for number, name in enumerate(names)]
    server, peers = arguments.server.resolve(), arguments.peers.resolve()
    for first in range(0, len(trials), arguments.at_once):
        directory = Path(tempfile.mkdtemp(dir=arguments.out)).resolve()
        write_server_files(directory)
        ours = Cluster(
            "ours", directory, server, peers if arguments.stock_against_stock else None, arguments.controllers
        )
        batch = trials[first : first + arguments.at_once]
        Run([ours, Cluster("stock", directory, server, peers, CONTROLLERS)], table).play(batch)
        steps, apart = sum(it.steps_taken for it in batch), sum(bool(it.found) for it in batch)
        ended = sum(it.has_diverged for it in batch) - apart
        print(f"{len(batch)} scenarios, {steps} steps: {apart} differ, {ended} end in an accepted difference")
    return trials


def report(trial: Trial) -> None:
    """Prints a trial's steps and differences."""
    print(f"\n{trial.name}", *(f"     {step.title}" for step in trial.scenario.setup), sep="\n")
    for number, step in enumerate(trial.scenario.steps[: trial.steps_taken], 1):
        print(f"{number:3}. {step.title}")
    for name, difference in trial.found:
        print(f"  {difference.place} of {name}\n    ours:  {difference.ours}\n    stock: {difference.go}")


def compare(arguments: argparse.Namespace) -> bool:
    """Returns whether the clusters agree. Controllers race, so a scenario must differ every time."""
    names = [f"{family}-{seed}" for family in arguments.families for seed in arguments.seeds]
    suspects = [trial for trial in play(arguments, names) if trial.found]
    again = play(arguments, [trial.name for trial in suspects] * arguments.repeats)
    if cleared := {trial.name for trial in again if not trial.found}:
        print("not repeated:", *sorted(cleared))
    confirmed = [trial for trial in suspects if trial.name not in cleared]
    for trial in confirmed:
        report(trial)
    return not confirmed


def compare_aggregated(arguments: argparse.Namespace) -> bool:
    """Runs the chosen parts of --aggregated, and returns whether all pass."""
    verdicts = [PARTS[name](arguments) for name in arguments.aggregated or PARTS]
    return all(verdicts)


if __name__ == "__main__":
    options = parse_arguments()
    sys.exit(
        twin_clusters.main("compare.ownership", options, compare if options.aggregated is None else compare_aggregated)
    )
