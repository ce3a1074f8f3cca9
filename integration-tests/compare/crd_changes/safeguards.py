"""Checks protection and the migration of custom resources on generated changes, beside a server without them."""

import argparse
import os
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from faults.lifecycle.versions import Webhooks
from testbed.client import Endpoint, Json
from testbed.isolation import run_isolated
from testbed.processes import ApiServer, write_server_files
from testbed.seeds import seed_list

from .generator import Case
from .twins import Twins, Violation

SAFEGUARDS = ["--protect-custom-resources", "--migrate-custom-resources"]


def start(name: str, binary: Path, flags: list[str]) -> Endpoint:
    """Starts a server. Its directory and its process end with the namespace."""
    directory = Path(tempfile.mkdtemp())
    write_server_files(directory)
    server = ApiServer(name, directory, binary.resolve(), flags)
    server.start()
    if not server.wait_until(server.is_ready):
        sys.exit(f"The server did not start:\n{server.log()}")
    return server.endpoint


def convert(cases: dict[str, Case], spec: Json, api_version: str) -> Json:
    """Passes a spec to the webhook of its group."""
    group, _, version = api_version.partition("/")
    return cases[group].convert(spec, version)


def run(guarded: Endpoint, twin: Endpoint, webhook_config: Json, case: Case) -> Counter[str]:
    """Prints a case's violation, if it has one, and returns its counts."""
    twins = Twins(case, guarded, twin, webhook_config)
    try:
        twins.run()
    except Violation as violation:
        print("\n    ".join([f"seed {case.seed}: {violation}", *twins.history]) + "\n", end="", flush=True)
        twins.counts["violations"] += 1
    return twins.counts


def main() -> int:
    """Returns the exit status, which is 1 after a violation."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path)
    parser.add_argument("--seeds", type=seed_list, default="1-300", help="one CRD for each, as in 1,4-6")
    parser.add_argument("--jobs", type=int, default=20, help="the number of CRDs that are changed at once")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:
        return run_isolated("compare.crd_changes.safeguards", [])
    cases = {case.group: case for case in map(Case, arguments.seeds)}
    webhooks = Webhooks(Path(tempfile.mkdtemp()) / "webhooks", partial(convert, cases))
    guarded = start("guarded", arguments.server, SAFEGUARDS)
    twin = start("twin", arguments.server, [])
    with ThreadPoolExecutor(arguments.jobs) as pool:
        counts = sum(pool.map(partial(run, guarded, twin, webhooks.client_config), cases.values()), Counter[str]())
    print(f"{len(cases)} seeds: " + ", ".join(f"{count} {name}" for name, count in sorted(counts.items())))
    return int(counts["violations"] > 0)


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    # The webhook's threads may still be in OpenSSL, whose exit handler would then crash.
    os._exit(status)
