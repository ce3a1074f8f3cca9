"""Measures the server's CPU time for the warnings on a CRD change, at two numbers of objects."""

import argparse
import statistics
import sys
import tempfile
from pathlib import Path

from testbed.client import Client, Json
from testbed.definitions import UNPROTECTED
from testbed.isolation import run_isolated
from testbed.processes import ApiServer, write_server_files

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
# By how much the cost of one object may grow with their number.
TOLERANCE = 1.2


def definition(field: str) -> Json:
    """Returns a CRD with this field, a CEL rule and a list."""
    text = {"type": "string"}
    parts = {"type": "array", "items": {"type": "object", "properties": {"name": text, "value": text}}}
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}
    spec = {"type": "object", "properties": {field: text, "size": size, "parts": parts}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    return {
        "metadata": {"name": "ws.cost.test", "annotations": UNPROTECTED},
        "spec": {
            "group": "cost.test",
            "scope": "Cluster",
            "names": {"plural": "ws", "kind": "W"},
            "versions": versions,
        },
    }


def populate(client: Client, server: ApiServer, numbers: range) -> None:
    """Creates objects that take about 1 kB each."""
    parts = [{"name": f"part-{i}", "value": "x" * 30} for i in range(10)]
    for i in numbers:
        spec = {"colour": "red", "size": i, "parts": parts}
        body = {"apiVersion": "cost.test/v1", "kind": "W", "metadata": {"name": f"w{i}"}, "spec": spec}
        answer = client.request(server.endpoint, "POST", "/apis/cost.test/v1/ws", body)
        if not answer.ok:
            sys.exit(str(answer))


def measure(client: Client, server: ApiServer, field: str, expected: str) -> float:
    """Returns the median CPU time of a dry run, whose warnings must have the expected text."""
    samples = []
    for _ in range(9):
        before = server.cpu_seconds()
        answer = client.request(server.endpoint, "PATCH", f"{CRDS}/ws.cost.test?dryRun=All", definition(field))
        samples.append(server.cpu_seconds() - before)
        if not answer.ok or expected not in answer.warnings:
            sys.exit(f"{answer} {answer.warnings}")
    return statistics.median(samples)


def main() -> int:
    """Returns the exit status, which is 1 if the cost grows faster than the number of objects."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", type=Path)
    parser.add_argument("--objects", type=int, nargs=2, default=[10_000, 100_000])
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not arguments.isolated:
        return run_isolated("compare.crd_changes.cost", [])
    # The directory and the process end with the namespace.
    directory = Path(tempfile.mkdtemp())
    write_server_files(directory)
    server, client = ApiServer("ours", directory, arguments.server.resolve(), []), Client(timeout=60)
    server.start()
    if not server.wait_until(server.is_ready):
        sys.exit(f"The server did not start:\n{server.log()}")
    client.request(server.endpoint, "POST", CRDS, definition("colour"))
    (few, many), costs = sorted(arguments.objects), []
    for start, count in ((0, few), (few, many)):
        populate(client, server, range(start, count))
        costs.append(measure(client, server, "color", f"{count} of {count} objects lose spec.colour"))
        unchanged = measure(client, server, "colour", "")
        print(f"{count} objects: {costs[-1] * 1000:.1f} ms for a rename, {unchanged * 1000:.1f} ms for no change")
    print(f"{costs[1] / costs[0]:.1f} times the CPU for {many / few:.1f} times the objects")
    return int(costs[1] / costs[0] > TOLERANCE * many / few)


if __name__ == "__main__":
    sys.exit(main())
