"""The servers' own checks: they compare their watch caches with etcd, and must find no difference."""

import re
from collections import Counter

from testbed.client import Client, until
from testbed.processes import START_TIMEOUT, ApiServer
from testbed.report import Report

from .checks import Check
from .objects import CONFIG_MAPS, WIDGETS

SERIES = re.compile(r'(?m)^apiserver_storage_consistency_checks_total\{.*resource="(.*)",status="(.*)"\} (\d+)$')
# The Rust suite's test of a lost event demands this text.
ALARM = "differs from etcd"


def check_consistency(server: ApiServer, report: Report) -> None:
    """Demands that a server on etcd has compared the busiest caches, and that no comparison has ever failed."""
    busiest = [(resource.plural, "success") for resource in (CONFIG_MAPS, WIDGETS)]
    if not until(lambda: _checks(server).keys() >= set(busiest), START_TIMEOUT, 1):
        report.violation(Check.CACHE, f"{server.name} has not compared its caches with etcd")
    for (resource, status), count in _checks(server).items():
        report.count(f"cache checks since the last start: {status}", count)
        if status == "failure":
            report.violation(Check.CACHE, f"{server.name} counts {count} failed checks of {resource}")
    # Unlike the metrics, the log outlasts restarts.
    for line in (server.directory / f"{server.name}.log").read_text(errors="replace").splitlines():
        if ALARM in line:
            report.violation(Check.CACHE, f"{server.name}: {line}")


def _checks(server: ApiServer) -> Counter[tuple[str, str]]:
    metrics = Client(timeout=START_TIMEOUT).request(server.endpoint, "GET", "/metrics").content.decode()
    counts: Counter[tuple[str, str]] = Counter()
    for resource, status, count in SERIES.findall(metrics):
        counts[resource, status] += int(count)
    return counts
