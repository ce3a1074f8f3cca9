"""Runs seeds, each in network and process namespaces of its own, and prints their outcomes and figures."""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed import TESTS
from testbed.client import Json
from testbed.seeds import clean_up, run_isolated_seed, seed_list

from . import kine
from .deployment import Topology


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(prog="python3 -m faults.chaos", description=__doc__)
    parser.add_argument("server", type=Path, help="the kube-apiserver binary to test")
    parser.add_argument("--seeds", type=seed_list, default="1-6", help="such as 7 or 1-100; a seed fixes the topology")
    parser.add_argument("--faults", default="4", help="the number of faults per seed, or their names, with commas")
    parser.add_argument("--jobs", type=int, default=1, help="the number of seeds that run at once")
    parser.add_argument("--max-recovery", type=float, help="fail if a server takes more seconds to survive a member")
    parser.add_argument(
        "--histories", type=int, default=0, metavar="N", help="check only histories, with N busy clients per resource"
    )
    parser.add_argument("--kine", type=Path, help="check only histories, on this kine and beside the Go server")
    return parser.parse_args()


def run_seed(seed: int, arguments: argparse.Namespace, peers: str) -> Json:
    """Runs a seed, and keeps its logs if it fails."""
    directory, start = Path(tempfile.mkdtemp(prefix=f"chaos-{seed}-")), time.monotonic()
    options = [str(arguments.server.resolve()), peers, arguments.faults, str(arguments.histories)]
    result = run_isolated_seed("faults.chaos.run", seed, directory, options)
    violations = result["violations"]
    for how, seconds in result["recoveries"]:
        if arguments.max_recovery is not None and seconds > arguments.max_recovery:
            violations.append(("availability", f"recovery took {seconds:.1f} s: {how}"))
    outcome = f"FAILED, logs in {directory}" if violations else "ok"
    topology = Topology.of_seed(seed, only_histories=arguments.histories > 0)
    lines = [f"seed {seed} ({topology}), {time.monotonic() - start:.0f} s: {outcome}"]
    for check, count in Counter(check for check, _ in violations).items():
        lines.append(f"    {check} ({count}): {next(text for known, text in violations if known == check)}")
    print("\n".join(lines), flush=True)
    clean_up(directory, result)
    return result


def print_figures(results: list[Json]) -> None:
    """Prints what the seeds did in total, and the recovery times."""
    counts: Counter[str] = Counter()
    recoveries: defaultdict[str, list[float]] = defaultdict(list)
    for result in results:
        counts.update(result["counts"])
        for how, seconds in result["recoveries"]:
            recoveries[how].append(seconds)
    for name, count in sorted(counts.items()):
        print(f"{count:>9,} {name}")
    for how, times in sorted(recoveries.items()):
        print(f"recovery ({how}): median {statistics.median(times):.1f} s, max {max(times):.1f} s, of {len(times)}")


def main() -> int:
    """Returns the exit status."""
    arguments = parse_arguments()
    if arguments.kine:
        return kine.compare(arguments.server, arguments.kine, arguments.seeds)
    peers = subprocess.check_output([TESTS.parent / "tools/go-peers"], text=True).strip()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(pool.map(lambda seed: run_seed(seed, arguments, peers), arguments.seeds))
    print_figures(results)
    failed = sum(bool(result["violations"]) for result in results)
    print(f"chaos: {len(results) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
