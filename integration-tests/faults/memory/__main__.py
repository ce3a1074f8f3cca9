"""Fills a server under a memory limit, and takes it through steps in any order. It must never be killed."""

import argparse
import math
import random
import sys
import tempfile
import time
from pathlib import Path

from testbed.isolation import run_isolated
from testbed.seeds import seed_list

from .cgroup import MIB, MemoryLimit, temporary_cgroup
from .cluster import Cluster, ViolationError
from .steps import Steps


def run_seed(cluster: Cluster, seed: int, count: int) -> bool:
    """Runs a seed, prints each step, and returns whether it passed."""
    rng = random.Random(seed)
    steps = Steps(cluster, random.Random(rng.random()))
    # Each step comes about equally often.
    order = rng.sample(steps.all() * math.ceil(count / len(steps.all())), count)
    kills = cluster.limit.kills()
    step = steps.begin
    try:
        for step in [steps.begin, *order]:
            begun = time.monotonic()
            done = step()
            cluster.check()
            figures = f"{time.monotonic() - begun:.0f} s, peak {cluster.limit.take_peak() // MIB} MiB"
            print(f"seed {seed}: {step.__name__}: {done} ({figures})", flush=True)
        # A kill just before a restart would go unnoticed.
        if cluster.limit.kills() > kills:
            raise ViolationError("the server was killed")
        if not cluster.refusals:
            raise ViolationError("the store was never full")
    except ViolationError as violation:
        print(f"seed {seed}: {step.__name__}: FAILED: {violation}\n{cluster.server.log()}")
        print(f"kills for lack of memory: {cluster.limit.kills() - kills}", flush=True)
        return False
    finally:
        cluster.server.end()
    return True


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="memory", description=__doc__)
    parser.add_argument("binary", type=lambda path: Path(path).resolve())
    parser.add_argument("--directory", type=Path, required=True, help="for the store; files on a tmpfs take memory")
    parser.add_argument("--seeds", type=seed_list, default=[1], help="such as 1,4-6")
    parser.add_argument("--steps", type=int, default=24, help="how many follow the first fill")
    parser.add_argument("--limit", type=int, default=256, help="the memory limit in MiB")
    parser.add_argument("--cgroup", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        with temporary_cgroup() as cgroup:
            return run_isolated("faults.memory", [f"--cgroup={cgroup}"])

    limit = MemoryLimit(options.cgroup, options.limit * MIB)
    options.directory.mkdir(parents=True, exist_ok=True)
    passed = 0
    for seed in options.seeds:
        with tempfile.TemporaryDirectory(dir=options.directory.resolve()) as directory:
            passed += run_seed(Cluster(Path(directory), options.binary, limit), seed, options.steps)
    print(f"{passed} of {len(options.seeds)} passed")
    return int(passed < len(options.seeds))


if __name__ == "__main__":
    sys.exit(main())
