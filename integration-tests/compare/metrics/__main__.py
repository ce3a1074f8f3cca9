"""Sends one workload to this server and the Go server, compares their metrics, and checks tests/metrics.tsv."""

import argparse
import difflib
import os
import sys
import tempfile
from pathlib import Path

from testbed import TESTS
from testbed.client import HOST, until
from testbed.isolation import run_isolated
from testbed.processes import BESIDE_STOCK, EtcdMember, write_server_files

from . import setup, workload
from .comparison import Comparison, Scrapes
from .session import USERS, Session

TABLE = TESTS / "tests" / "metrics.tsv"


def compare(ours: Path, go: Path, directory: Path) -> Comparison:
    """Runs the workload. The programs end with the process namespace."""
    write_server_files(directory)
    with (directory / "tokens.csv").open("a") as tokens:
        tokens.writelines(f"{user},{user},{user}\n" for user in USERS)
    # Go programs spend less CPU time with fewer collections.
    os.environ["GOGC"] = "400"
    etcd = EtcdMember("etcd", directory)
    etcd.configure({"etcd": f"http://{HOST}:{etcd.peer_port}"}, "http")
    etcd.start()
    if not etcd.wait_until(etcd.revision):
        raise SystemExit(f"etcd did not start:\n{etcd.log()}")
    flags = [f"--etcd-servers=http://{HOST}:{etcd.client_port}"]
    # With this gate, the Go server cannot count its objects in an old etcd.
    go_flags = [*flags, "--feature-gates=SizeBasedListCostEstimate=false"]
    sessions = [Session("ours", directory, ours, [*flags, BESIDE_STOCK]), Session("go", directory, go, go_flags)]
    scrapes = []
    for session in sessions:
        setup.prepare(session)
        scrapes.append(Scrapes(session.scrape(), workload.run(session), {}))

    def agree() -> bool:
        for session, of_session in zip(sessions, scrapes, strict=True):
            of_session.after = session.scrape()
        return not Comparison(*scrapes).differences

    # A server counts a stream when it notices its end, and its objects every few seconds.
    until(agree, 30, 3)
    # When a client gives up, Go's handler races with its timeout filter. It rarely wins, and then counts an abort.
    if sessions[1].total("apiserver_request_aborts_total", verb="POST"):
        print("The Go server aborted a canceled write, so this run cannot be compared.")
        sys.exit(os.EX_TEMPFAIL)
    return Comparison(*scrapes)


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(prog="metrics", description=__doc__)
    parser.add_argument("server", type=Path, help="this project's binary")
    parser.add_argument("go", type=Path, help="the Go server's binary")
    parser.add_argument("--update", action="store_true", help="write the table instead of checking it")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        status = run_isolated("compare.metrics", [])
        return run_isolated("compare.metrics", []) if status == os.EX_TEMPFAIL else status
    result = compare(options.server.resolve(), options.go.resolve(), Path(tempfile.mkdtemp()))
    summary = f"{len(result.rows)} families, {result.equal_series} equal series, {len(result.differences)} differences"
    print(*result.differences, summary, sep="\n")
    if result.differences:
        return 1
    if options.update:
        TABLE.write_text("".join(f"{row}\n" for row in result.rows))
    if changes := list(difflib.unified_diff(TABLE.read_text().splitlines(), result.rows, n=0, lineterm="")):
        print(*changes, f"{TABLE.name} is out of date. Run `make metrics ARGS=--update`.", sep="\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
