"""One seed: starts a server, and alternates writes, steps and checks.

`python3 -m faults.lifecycle.run SEED DIRECTORY SERVER STEPS SHARES WITHOUT` expects a network namespace of its own.
"""

import os
import sys
from pathlib import Path
from random import Random

from testbed.protobuf import MEDIA_TYPE
from testbed.report import Report

from . import limits, races, steps
from .api import DEFINITIONS, NAMESPACES
from .checks import Checker
from .installation import Installation
from .kinds import Kinds
from .violation import Violation
from .workload import Workload

LOG = "lifecycle.log"
# Flags that a seed's server has with some probability, by the name that leaves them out.
OPTIONS = {
    "protobuf-storage": ("storage-media-type", MEDIA_TYPE, 0.3),
    "key-reload": ("encryption-provider-config-automatic-reload", "true", 0.5),
    "embedded-flags": ("history", "100ms", 0.2),
    "all-controllers": ("controllers", "*", 0.5),
}
WRITES_PER_ROUND = 12


def run(
    seed: int, installation: Installation, report: Report, names: list[str], shares: int, without: set[str]
) -> None:
    """Takes the named steps, with one of `shares` parts of the built-in kinds."""
    random = Random(f"{seed} options")
    installation.set_flag("controllers", "*,-ttl-after-finished-controller")
    for name, (flag, value, probability) in OPTIONS.items():
        if random.random() < probability and name not in without:
            report.log(f"- --{flag}={value}")
            report.count(f"option {name}")
            installation.set_flag(flag, value)
    installation.start()
    kinds = Kinds(installation.api, installation.directory / "tls.key")
    workload = Workload(installation.api, kinds, report)
    resources = sorted({NAMESPACES, DEFINITIONS, *kinds.resources[seed % shares :: shares]})

    sizes = Random(f"{seed} limits")

    def write() -> None:
        workload.churn(resources, WRITES_PER_ROUND)
        if workload.random.random() < 0.5 and "schema-change" not in without:
            races.change_schema(workload, concurrently=False)
        limit, size = limits.pick(sizes)
        # As with the Go server, a CRD at etcd's own limit has no room for its status, and is never served.
        is_too_tight = limit.name == "definition-size" and bool(installation.flag("etcd-servers"))
        if (is_too_tight or "last-bytes" in without) and abs(size - limits.MAX_STORED) <= limit.margin:
            size = limit.value - limit.margin - 1
        if limit.name not in without:
            limits.approach(workload, limit, size)

    def check() -> None:
        checker.check()
        if "check" not in without:
            checker.run_check()
        report.log(f"checked {len(workload.model.entries)} objects")

    workload.random = Random(f"{seed} first objects")
    workload.prepare()
    for resource in [NAMESPACES, *resources, *workload.custom_resources() * 3]:
        workload.create(resource)
    checker, operator = Checker(installation, workload), steps.Steps(installation, workload, write)
    for number, name in enumerate(names):
        # Timing can change how many numbers a round draws. That must not change the later rounds.
        workload.random = Random(f"{seed} round {number}")
        write()
        report.log(f"* {name}")
        operator.take(name)
        if "embedded-flags" in without:
            installation.set_flag("from-snapshot", None)
        check()
        report.count(f"step {name}")
    report.log("* patch and delete everything")
    _empty(workload)
    installation.kill()
    installation.start()
    check()
    installation.stop()


def _empty(workload: Workload) -> None:
    entries = workload.model.entries
    for key in list(entries):
        workload.apply(workload.touch(key))
    # The newest go first, so that each object is deleted before what it depends on.
    for key in reversed(list(entries)):
        while key in entries and key not in workload.stuck:
            workload.delete(key)


def main() -> None:
    """Writes the outcome to `result.json` in the directory."""
    seed, directory, server, count, shares, left_out = sys.argv[1:]
    # Schemas nest up to their limit.
    sys.setrecursionlimit(10_000)
    random, without = Random(f"{seed} steps"), set(left_out.split(","))
    names = steps.plan(random, int(count), without) if count.isdigit() else count.split(",")
    report = Report(Path(directory), LOG)
    installation = Installation(Path(directory), Path(server), random.choice(["aesgcm", "aescbc", "secretbox"]))
    try:
        run(int(seed), installation, report, names, int(shares), without)
    except Violation as violation:
        report.violation(violation.check, str(violation))
    finally:
        installation.close()
        times = os.times()
        report.count("CPU ms in the driver", int(1000 * (times.user + times.system)))
        report.count(
            "CPU ms in the server, its commands and etcd", int(1000 * (times.children_user + times.children_system))
        )
        report.save()


if __name__ == "__main__":
    main()
