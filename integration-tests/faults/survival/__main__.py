"""Takes continuous backups through an operator's steps and S3's faults, and compares restores with a model."""

import argparse
import functools
import shlex
import shutil
import sys
import tempfile
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed.isolation import run_isolated
from testbed.seeds import seed_list

from . import bucket, cases, clock, destinations, faults, seed
from .machine import Machine
from .steps import STEPS

Trial = Callable[[Machine], str | None]
CASES = {"all": cases.QUICK + cases.SLOW, "quick": cases.QUICK, "none": []}


def attempt(machine: Machine, trial: Trial) -> bool:
    """Runs a case or a seed, prints its result, and returns whether it passed."""
    try:
        print(f"{machine.prefix}: {trial(machine) or 'passed'}", flush=True)
    except (AssertionError, LookupError, OSError) as error:
        log = machine.server.log() if (machine.directory / "server.log").exists() else ""
        # A seed has its listing in a note.
        listing = "" if hasattr(error, "__notes__") else machine.run("restore", machine.url, "--list")[1]
        print(f"{machine.prefix}: FAILED\n{traceback.format_exc(-3)}{listing}{log}", flush=True)
        return False
    finally:
        machine.server.end()
        machine.proxy.shutdown()
        shutil.rmtree(machine.directory)
    return True


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="survival", description=__doc__)
    parser.add_argument("binary", type=lambda path: Path(path).resolve())
    parser.add_argument("--seeds", type=seed_list, default=[], help="for an operator's steps, such as 1,4-6")
    parser.add_argument("--steps", type=int, default=8, help="how many steps each of those has")
    parser.add_argument("--without", nargs="+", choices=STEPS, default=[], metavar="STEP", help="any of %(choices)s")
    parser.add_argument("--fault-seeds", type=seed_list, default=[], help="for concurrent writers under S3 faults")
    parser.add_argument("--jobs", type=int, default=16, help="how many run side by side; they mostly sleep")
    parser.add_argument("--cases", choices=CASES, default="all", help="the quick ones have no large objects")
    parser.add_argument("--s3", type=shlex.split, help="a command to run in place of MinIO; see bucket.py")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        return run_isolated("faults.survival", [])
    trials: dict[str, Trial] = {case.__name__: case for case in CASES[options.cases]}
    names = [name for name in STEPS if name not in options.without]
    for number in options.seeds:
        trials[f"seed{number}"] = functools.partial(seed.run, seed=number, names=names, count=options.steps)
    for number in options.fault_seeds:
        trials[f"faults{number}"] = functools.partial(faults.run, seed=number)
    directory = Path(tempfile.mkdtemp())
    destinations.isolate_mounts()
    clock.build_library(directory)
    server = bucket.start_server(directory, options.s3)
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = sum(pool.map(lambda name: attempt(Machine(directory / name, options.binary), trials[name]), trials))
    server.end()
    print(f"{passed} of {len(trials)} passed")
    return int(passed < len(trials))


if __name__ == "__main__":
    sys.exit(main())
