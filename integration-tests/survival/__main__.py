"""Loses servers under load and S3 faults, and checks that each restore is a prefix of the acknowledged writes."""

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

from . import bucket, cases, seed
from .machine import Machine

Trial = Callable[[Machine], str | None]


def attempt(machine: Machine, trial: Trial) -> bool:
    """Runs a case or a seed, prints its result, and returns whether it passed."""
    try:
        print(f"{machine.prefix}: {trial(machine) or 'passed'}", flush=True)
    except AssertionError:
        log = machine.server.log() if (machine.directory / "server.log").exists() else ""
        listing = machine.run("restore", machine.url, "--list")[1]
        print(f"{machine.prefix}: FAILED\n{traceback.format_exc()[-3000:]}{listing}{log}", flush=True)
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
    parser.add_argument("--seeds", type=seed_list, default=[], help="such as 1,4-6")
    parser.add_argument("--jobs", type=int, default=16, help="how many run side by side; they mostly sleep")
    parser.add_argument("--quick", action="store_true", help="leave out the cases with large objects")
    parser.add_argument("--s3", type=shlex.split, help="a command to run in place of MinIO; see bucket.py")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        return run_isolated("survival", [])
    trials: dict[str, Trial] = {case.__name__: case for case in cases.QUICK + ([] if options.quick else cases.SLOW)}
    trials |= {f"seed{number}": functools.partial(seed.run, seed=number) for number in options.seeds}
    directory = Path(tempfile.mkdtemp())
    server = bucket.start_server(directory, options.s3)
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = sum(pool.map(lambda name: attempt(Machine(directory / name, options.binary), trials[name]), trials))
    server.end()
    print(f"{passed} of {len(trials)} passed")
    return int(passed < len(trials))


if __name__ == "__main__":
    sys.exit(main())
