"""Tries `--read-only` and `check --compare` beside the stock Go server. lamp-apiserver must be beside the binary."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from testbed.isolation import run_isolated

from . import comparison, errors, read_only, unserved
from .cluster import Cluster


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="trial", description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument(
        "--peers", type=Path, help="the directory of the stock programs (default: that of tools/go-peers)"
    )
    parser.add_argument("--go", type=Path, help="a Go kube-apiserver to use instead of the one in --peers")
    parser.add_argument("--runs", type=int, default=1, help="the comparisons that must find nothing")
    parser.add_argument("--one-by-one", action="store_true", help="plant each difference in a run of its own")
    parser.add_argument("--pods", type=int, help="measure the CPU time with so many pods, and with ten times as many")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        peers = (
            options.peers or subprocess.check_output(Path(__file__).parents[3] / "tools/go-peers", text=True).strip()
        )
        return run_isolated("compare.trial", [f"--peers={peers}"])
    go = options.go or options.peers / "kube-apiserver"
    cluster = Cluster(options.binary.resolve(), go.resolve(), Path(tempfile.mkdtemp()))
    unserved.check(cluster)
    cluster.populate(options.peers / "kubectl")
    read_only.check(cluster)
    comparison.find_nothing(cluster, options.runs)
    comparison.find_mistakes(cluster, one_by_one=options.one_by_one)
    errors.slow_etcd(cluster)
    if options.one_by_one:
        errors.unreachable_parties(cluster)
    if options.pods:
        comparison.measure(cluster, options.pods)
    theirs, ours = cluster.writes()
    print(f"etcd got {theirs} writes from the Go server, and {ours} from ours")
    return int(ours > 0 or theirs == 0)


if __name__ == "__main__":
    sys.exit(main())
