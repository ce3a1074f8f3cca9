"""Interrupts the manual's swap for a kubeadm node. A server must still answer, and a second run must finish."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from testbed import TESTS
from testbed.isolation import ISOLATE

from . import cases
from .node import Node
from .script import Script

T = TypeVar("T")
INTERRUPTIONS = {case.__name__: case for case in (cases.hung_up, cases.killed, cases.killed_with_server)}
# The lines at which the old server has just been killed, and at which the new manifest has just been installed.
SHORT = [(cases.hung_up, "while kill -0"), (cases.killed, "local good=0")]


def run_case(case: Callable[..., T], script: Script, *line: int) -> T:
    """Runs a case from kubeadm's own manifest."""
    place = "".join(f" at line {number}: {script.lines[number - 1].strip()[:60]}" for number in line)
    print(f"{case.__name__}{place}", flush=True)
    script.node.reset()
    return case(script, *line)


def run_cases(script: Script, arguments: argparse.Namespace) -> None:
    """Runs the undisturbed swaps, and then interrupts them."""
    run_case(cases.wrong_flag, script)
    forward = run_case(cases.there_and_back, script)
    restoring = run_case(cases.missing_image, script) - forward
    if arguments.short:
        for case, text in SHORT:
            run_case(case, script, script.line_of(text))
        return
    run_case(cases.refused_manifest, script)
    for line in sorted(restoring):
        run_case(cases.killed_while_restoring, script, line)
    for name in arguments.interruptions:
        for line in sorted(forward):
            run_case(INTERRUPTIONS[name], script, line)


def main() -> int:
    parser = argparse.ArgumentParser(prog="swap", description=__doc__)
    parser.add_argument("server", type=Path, help="this project's kube-apiserver")
    parser.add_argument("--go", action="store_true", help="start from the stock server instead of SERVER")
    parser.add_argument("--short", action="store_true", help="interrupt only a few lines")
    parser.add_argument("--interruptions", nargs="*", choices=INTERRUPTIONS, default=list(INTERRUPTIONS))
    parser.add_argument("--peers", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.peers is None:
        peers = subprocess.check_output([TESTS.parent / "tools/go-peers"], text=True).strip()
        # The script finds processes through /proc.
        isolate = [ISOLATE[0], "--mount-proc", *ISOLATE[1:]]
        return subprocess.call([*isolate, sys.executable, "-B", "-m", "faults.swap", f"--peers={peers}", *sys.argv[1:]])
    # Under nohup, the script would inherit an ignored SIGHUP, and never be hung up.
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    os.environ["PATH"] += f":{arguments.peers}:/usr/sbin"
    started = time.monotonic()
    ours = arguments.server.resolve()
    old = arguments.peers / "kube-apiserver" if arguments.go else ours
    with tempfile.TemporaryDirectory(prefix="swap-", ignore_cleanup_errors=True) as root:
        try:
            node = Node(Path(root), ours, old, arguments.peers / "kubeadm")
            run_cases(Script(node), arguments)
            node.kubelet.stop()
        except (AssertionError, subprocess.SubprocessError):
            for log in sorted(Path(root).glob("var/log/*.log")):
                print(f"== {log.name}\n{log.read_text(errors='replace')[-1500:]}")
            raise
    print(f"swap: passed in {time.monotonic() - started:.0f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
