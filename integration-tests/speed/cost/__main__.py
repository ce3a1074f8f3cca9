"""Fails if the bytes that a request allocates grow faster than the request."""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from testbed.isolation import run_isolated

from . import plan
from .judgment import Judge
from .meter import VERBS, Meter


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="cost", description=__doc__)
    parser.add_argument("--long", action="store_true", help="run every case")
    parser.add_argument("--only", default="", metavar="REGEX", help="select fields, as in 'v1/pods.spec.volumes'")
    parser.add_argument(
        "--table",
        type=Path,
        default=os.devnull,
        help="a file for each request's case, verb, size, status, bytes sent, bytes allocated and CPU seconds",
    )
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("command", nargs=argparse.REMAINDER, help="starts a server that counts its allocations")
    options = parser.parse_args()
    if not options.isolated:
        return run_isolated("speed.cost", [])

    # The server ends with the process namespace.
    meter = Meter(options.command, Path(tempfile.mkdtemp()))
    cases = faults = 0
    with options.table.open("w") as table:
        judge = Judge(meter, table)
        for case in (plan.long if options.long else plan.short)(meter, plan.prepare(meter), options.only):
            cases += 1
            for fault in judge.faults(case):
                faults += 1
                print(fault, flush=True)
    seconds = time.process_time() + meter.server.cpu_seconds()
    print(f"{cases} cases, {faults} faults, {seconds:.0f} CPU seconds. Accepted requests: {dict(judge.accepted)}")
    # Requests that are all refused at once would be linear too.
    is_complete = cases > 0 if options.only else all(judge.accepted[verb] >= 50 for verb in VERBS)
    return 0 if is_complete and not faults else 1


if __name__ == "__main__":
    sys.exit(main())
