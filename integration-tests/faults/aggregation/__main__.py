"""Puts aggregated servers through an operator's mistakes, seeded faults and a rolling restart.

With --network, they share the faults of a network with webhooks and kubelets.
"""

import argparse
import asyncio
import logging
import sys
import tempfile
from collections import Counter
from pathlib import Path

from testbed.isolation import run_isolated
from testbed.seeds import seed_list

from . import mistakes, network, rollout
from .cluster import Cluster
from .seed import Seed

# Seeds mostly wait.
JOBS = 4


async def run_seeds(cluster: Cluster, numbers: list[int], max_recovery: float) -> bool:
    """Runs seeds side by side, and returns whether all passed."""
    slots = asyncio.Semaphore(JOBS)

    async def run(number: int) -> bool:
        async with slots:
            seed = Seed(cluster, number)
            await seed.run()
        fault, seconds = max(seed.recoveries.items(), key=lambda it: it[1])
        print(f"seed {number}: {len(seed.outcomes)} requests; slowest recovery {seconds:.1f} s, from {fault}")
        for kind, count in Counter(it.partition(":")[0] for it in seed.violations).items():
            print(f"  FAILED {count} times: {next(it for it in seed.violations if it.startswith(kind))}")
        return not seed.violations and seconds <= max_recovery

    passed = await asyncio.gather(*map(run, numbers))
    print(f"{sum(passed)} of {len(passed)} seeds passed")
    return all(passed)


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="aggregation", description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--mistakes", action="store_true", help="check what mistakes and a dead API cause")
    parser.add_argument("--seeds", type=seed_list, default=[], help="such as 1,4-6")
    parser.add_argument("--max-recovery", type=float, default=float("inf"), help="in seconds; needs a quiet machine")
    parser.add_argument("--rollout", type=Path, help=f"the path of {' or '.join(rollout.SAMPLES)}")
    parser.add_argument("--requests", type=int, default=10_000, help="for the rollout")
    parser.add_argument("--network", type=seed_list, default=[], help="the seeds for delays and dropped packets")
    parser.add_argument("--go", type=Path, help="the Go server to compare those with; needs a quiet machine")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        return run_isolated("faults.aggregation", [])
    # It warns of each write to a connection that was cut.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    cluster = Cluster(options.binary.resolve(), Path(tempfile.mkdtemp()))
    if options.mistakes:
        mistakes.fail_requests(cluster)
        mistakes.delete_namespaces(cluster)
        mistakes.explain_mistakes(cluster)
        print(f"{len(mistakes.MISTAKES)} mistakes are explained")
    has_passed = not options.seeds or asyncio.run(run_seeds(cluster, options.seeds, options.max_recovery))
    wrong = cluster.verdicts.finish()
    print(f"{len(cluster.verdicts.judged())} verdicts of status while clients failed", *wrong, sep="\n  FAILED: ")
    has_passed &= not wrong
    if options.rollout:
        responses = rollout.roll_out(cluster, options.rollout.resolve(), options.requests)
        failures = [it for it in responses if not it.ok]
        print(f"rollout: {len(failures)} of {len(responses)} requests failed", *failures[:5], sep="\n  ")
        has_passed &= not failures
    if options.network:
        binary, go = options.binary.resolve(), options.go and options.go.resolve()
        for violation in asyncio.run(network.run(binary, go, options.network, cluster.certificate("*"))):
            print(f"  FAILED {violation}")
            has_passed = False
    return int(not has_passed)


if __name__ == "__main__":
    sys.exit(main())
