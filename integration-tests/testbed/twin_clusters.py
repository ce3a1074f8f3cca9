"""The command line of the harnesses that play scenarios on a cluster of ours and on one with the stock controllers."""

import argparse
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

from . import TESTS
from .isolation import interrupt, on_interruption, run_isolated
from .seeds import seed_list


def add_arguments(parser: argparse.ArgumentParser, *, seeds: str, steps: int, at_once: int, repeats: int) -> None:
    """Adds the common arguments, with a harness's defaults."""
    add = parser.add_argument
    add("server", type=Path, help="this project's kube-apiserver")
    add("--peers", type=Path, help="the directory of the stock programs (default: that of tools/go-peers)")
    add("--seeds", type=seed_list, default=seeds, help=f"each gives one scenario of every sort (default: {seeds})")
    add("--steps", type=int, default=steps, help=f"the steps of a scenario (default: {steps})")
    add("--at-once", type=int, default=at_once, help=f"the scenarios that share two clusters (default: {at_once})")
    add("--repeats", type=int, default=repeats, help=f"the further runs that must differ too (default: {repeats})")
    add("--stock-against-stock", action="store_true", help="use the stock programs twice, to find this tool's noise")
    add("--out", type=Path, help="keep the logs and stores in this directory")
    add("--isolated", action="store_true", help=argparse.SUPPRESS)


def main(module: str, arguments: argparse.Namespace, agree: Callable[[argparse.Namespace], bool]) -> int:
    """Runs a harness's comparison in namespaces of its own, and returns the exit status."""
    if not arguments.isolated:
        peers = arguments.peers or subprocess.check_output(TESTS.parent / "tools/go-peers", text=True).strip()
        # Go programs spend less CPU time with fewer collections and no idle threads.
        os.environ.update(GOGC="600", GOMAXPROCS="1", PYTHONUNBUFFERED="1")
        return run_isolated(module, [f"--peers={peers}"])
    on_interruption(interrupt)
    if arguments.out:
        arguments.out.mkdir(parents=True, exist_ok=True)
    return 0 if agree(arguments) else 1
