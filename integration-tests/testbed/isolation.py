"""Runs a harness in network, host name and process namespaces of its own."""

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable

# Whatever a run starts ends with its process namespace, and can reach nothing but its own loopback interface.
ISOLATE = ["unshare", "--map-root-user", "--net", "--uts", "--pid", "--fork", "--kill-child"]
ISOLATE += ["sh", "-c", 'PATH=$PATH:/usr/sbin ip link set lo up && exec "$@"', "-"]


def run_isolated(module: str, options: list[str]) -> int:
    """Runs this program again in namespaces of its own, with `--isolated`, and passes interruptions on to it."""
    # A store in memory needs no time to sync.
    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None) as directory:
        command = [*ISOLATE, sys.executable, "-B", "-m", module, *options, "--isolated", *sys.argv[1:]]
        child = subprocess.Popen(command, env=os.environ | {"TMPDIR": directory})

        def pass_on(*_: object) -> None:
            # `unshare` ignores these signals.
            subprocess.run(["pkill", "-INT", "-P", str(child.pid)], check=False)

        on_interruption(pass_on)
        return child.wait()


def on_interruption(handler: Callable[..., None] | signal.Handlers) -> None:
    """Sets the handler of the signals that end a run."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, handler)


def interrupt(*_: object) -> None:
    """Ends the run, and lets it write its report."""
    on_interruption(signal.SIG_IGN)
    raise SystemExit("interrupted")
