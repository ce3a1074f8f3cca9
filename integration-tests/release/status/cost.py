"""Compares the server's CPU time for a status report with that for one list of all pods."""

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from release.status.server import running, status
from testbed.client import Client
from testbed.isolation import run_isolated
from testbed.processes import ApiServer

PODS = "/api/v1/namespaces/default/pods"
WRITERS = 8


def create(server: ApiServer, numbers: range) -> None:
    """Creates small pods, and leaves every 10,000th stuck."""
    client = Client(timeout=60)
    for number in numbers:
        metadata = {"name": f"pod-{number}", "finalizers": ["example.com/hold"]}
        pod = {"metadata": metadata, "spec": {"containers": [{"name": "a", "image": "a"}]}}
        assert client.request(server.endpoint, "POST", PODS, pod).ok
        if number % 10_000 == 0:
            assert client.request(server.endpoint, "DELETE", f"{PODS}/pod-{number}").ok


def compare(server: ApiServer, pods: int) -> bool:
    """Prints three rounds, and returns whether every report cost less than every list."""
    reports, lists = [], []
    for _ in range(3):
        start = server.cpu_seconds()
        report = status(server, "--stuck-after=0s")
        middle = server.cpu_seconds()
        listed = Client(timeout=60, parse=lambda _: {}).request(server.endpoint, "GET", PODS)
        reports.append(middle - start)
        lists.append(server.cpu_seconds() - middle)
        assert report.startswith(f"{len(range(0, pods, 10_000))} problem"), report
        assert listed.content.count(b'"name":"pod-') == pods
        print(f"{pods} pods: report {reports[-1]:.2f} s, list {lists[-1]:.2f} s for {len(listed.content) >> 20} MiB")
    return max(reports) < min(lists)


def main() -> int:
    """Fills a server, and measures it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path)
    parser.add_argument("--pods", type=int, default=150_000)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not given.isolated:
        return run_isolated("release.status.cost", [])
    flags = ["--controllers=", "--disable-admission-plugins=ServiceAccount,DefaultTolerationSeconds"]
    with running(given.server, flags) as server, ThreadPoolExecutor(WRITERS) as writers:
        list(writers.map(lambda first: create(server, range(first, given.pods, WRITERS)), range(WRITERS)))
        # The cache compresses objects within half a minute.
        time.sleep(35)
        return 0 if compare(server, given.pods) else 1


if __name__ == "__main__":
    sys.exit(main())
