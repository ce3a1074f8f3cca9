"""Runs seeds, each in network and process namespaces of its own, and prints their outcomes and what they reached.

A seed fixes the server's flags, the steps and the writes. Only the timing of concurrent writers varies.
"""

import argparse
import os
import shlex
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed.client import Json
from testbed.seeds import clean_up, run_isolated_seed, seed_list

from .limits import LIMITS
from .run import LOG, OPTIONS
from .steps import STEPS

OPTIONAL = [*STEPS, *(limit.name for limit in LIMITS), *OPTIONS, "schema-change", "last-bytes", "check"]


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(prog="python3 -m faults.lifecycle", description=__doc__)
    parser.add_argument("server", type=Path, help="the kube-apiserver binary to test")
    parser.add_argument("--seeds", type=seed_list, default="1-10", help="such as 7 or 1-200")
    parser.add_argument("--jobs", type=int, default=1, help="the number of seeds that run at once")
    parser.add_argument("--steps", default="5", help="the number of steps per seed, or their names, with commas")
    parser.add_argument("--shares", type=int, default=4, help="the number of consecutive seeds that cover all kinds")
    parser.add_argument("--without", default="", help=f"what to leave out, with commas: {', '.join(OPTIONAL)}")
    parser.add_argument("--every-step", action="store_true", help="fail unless the seeds reach every kind of step")
    arguments = parser.parse_args()
    unknown = set(arguments.without.split(",")) - {"", *OPTIONAL}
    unknown |= set() if arguments.steps.isdigit() else set(arguments.steps.split(",")) - set(STEPS)
    if unknown:
        parser.error(f"unknown names: {', '.join(sorted(unknown))}")
    return arguments


def run_seed(seed: int, arguments: argparse.Namespace) -> Json:
    """Runs a seed. If it fails, prints its steps and keeps its logs."""
    directory, start = Path(tempfile.mkdtemp(prefix=f"lifecycle-{seed}-")).resolve(), time.monotonic()
    server = str(arguments.server.resolve())
    options = {name: str(getattr(arguments, name)) for name in ("steps", "shares", "without")}
    result = run_isolated_seed("faults.lifecycle.run", seed, directory, [server, *options.values()])
    outcome = f"FAILED, logs in {directory}" if result["violations"] else "ok"
    lines = [f"seed {seed}, {time.monotonic() - start:.0f} s: {outcome}"]
    if result["violations"]:
        log = (directory / LOG).read_text().splitlines() if (directory / LOG).exists() else []
        events = [line.split(" ", 2)[-1] for line in log]
        lines += [
            f"{'    ' if event[0] == '*' else '      '}{event[2:]}" for event in events if event[:2] in ("* ", "- ")
        ]
        lines += [f"    {check.upper()}: {text}" for check, text in result["violations"]]
        command = [f"PYTHONPATH={os.environ.get('PYTHONPATH', '')}", "python3", "-B", "-m", "faults.lifecycle", server]
        command += [f"--seeds={seed}", *(f"--{name}={value}" for name, value in options.items() if value)]
        lines.append(f"    To repeat: {shlex.join(command)}")
    print("\n".join(lines), flush=True)
    clean_up(directory, result)
    return result


def print_figures(counts: Counter[str]) -> None:
    """Prints how often each step and limit was reached, also if that is never."""
    for name in STEPS:
        print(f"{counts.pop(f'step {name}', 0):>9,} step {name}")
    for limit in LIMITS:
        accepted, refused = (counts.pop(f"limit {limit.name}: {outcome}", 0) for outcome in ("accepted", "refused"))
        print(f"{accepted + refused:>9,} limit {limit.name}: {accepted} accepted, {refused} refused")
    kinds = [counts.pop(name) for name in list(counts) if name.startswith("kind ")]
    print(f"{sum(kinds):>9,} objects of {len(kinds)} kinds")
    for name, count in sorted(counts.items()):
        print(f"{count:>9,} {name}")


def main() -> int:
    """Returns the exit status."""
    arguments = parse_arguments()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(pool.map(lambda seed: run_seed(seed, arguments), arguments.seeds))
    counts = sum((Counter(result["counts"]) for result in results), Counter[str]())
    missed = [name for name in STEPS if arguments.every_step and not counts[f"step {name}"]]
    print_figures(counts)
    failed = [str(seed) for seed, result in zip(arguments.seeds, results, strict=True) if result["violations"]]
    print(
        f"lifecycle: {len(results) - len(failed)} passed, {len(failed)} failed{': ' * bool(failed)}{','.join(failed)}"
    )
    if missed:
        print(f"lifecycle: no seed reached {', '.join(missed)}")
    return 1 if failed or missed else 0


if __name__ == "__main__":
    sys.exit(main())
