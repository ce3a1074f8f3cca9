"""Runs deploy/kubeadm-swap, and stops it before one of its lines."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

from testbed import TESTS
from testbed.client import until

from .node import TIMEOUT, Node

# Bash reads this first. At the line in EXPIRE_AT, it moves the script's clock past the deadline, once.
HOOK = """
at_line() {
    echo "$1" >>"$RUN/trace"
    if [ "$1" = "$EXPIRE_AT" ] && mkdir "$RUN/expired" 2>/dev/null; then SECONDS=$((SECONDS + 3600)); fi
    if [ "$1" = "$STOP_AT" ] && mkdir "$RUN/stopped" 2>/dev/null; then
        until [ -e "$RUN/resumed" ]; do sleep 0.05; done
    fi
}
set -o functrace
trap 'at_line $LINENO' DEBUG
"""
# The stand-in's pods stay up once they run, so they need not be watched for half a minute.
SHORTENED = {"probes=30": "probes=2", "sleep 1\n": "sleep 0.2\n"}


class Script:
    """The script's file."""

    def __init__(self, node: Node) -> None:
        self.node = node
        text = node.moved((TESTS.parent / "deploy/kubeadm-swap").read_text())
        for long, short in SHORTENED.items():
            assert text.count(long) == 1, long
            text = text.replace(long, short)
        self.lines = text.splitlines()
        self.path = node.root / "kubeadm-swap"
        self.path.write_text(text)
        self.hook = node.root / "hook.sh"
        self.hook.write_text(HOOK)

    def line_of(self, text: str) -> int:
        """Returns the number of the one line that contains a text."""
        (number,) = (number for number, line in enumerate(self.lines, 1) if text in line)
        return number


class Run:
    """One run of the script, in a session of its own, as under sshd."""

    def __init__(self, script: Script, manifest: str = "new.yaml", *, stop_at: int = 0, expires: bool = False) -> None:
        self._directory = Path(tempfile.mkdtemp(dir=script.node.root))
        (self._directory / "trace").touch()
        environment = os.environ | {
            "BASH_ENV": str(script.hook),
            "RUN": str(self._directory),
            "STOP_AT": str(stop_at),
            "EXPIRE_AT": str(script.line_of("sleep 0.2") if expires else 0),
        }
        with (script.node.logs / "terminal.log").open("ab") as log:
            self._shell = subprocess.Popen(
                ["bash", script.path, manifest], env=environment, stdout=log, stderr=log, start_new_session=True
            )

    def status(self) -> int:
        """Waits for the script's exit status."""
        return self._shell.wait(3 * TIMEOUT)

    def trace(self) -> set[int]:
        """Returns the lines that have run."""
        return set(map(int, (self._directory / "trace").read_text().split()))

    def is_stopped(self) -> bool:
        """Returns whether the script has reached the line `stop_at`."""
        return (self._directory / "stopped").exists()

    def await_stop(self) -> None:
        """Waits until the script stops."""
        until(lambda: self.is_stopped() or self._shell.poll() is not None, 3 * TIMEOUT)
        assert self.is_stopped(), "the script did not reach the line"

    def hang_up(self) -> None:
        """Signals the foreground, as a closed terminal does, and resumes what is left."""
        os.killpg(self._shell.pid, signal.SIGHUP)
        self.status()
        (self._directory / "resumed").touch()

    def kill(self, *names: str) -> None:
        """Kills the session's processes that have these names."""
        listing = ["pgrep", f"--session={self._shell.pid}", "--exact", "|".join(names)]
        for pid in subprocess.run(listing, capture_output=True, check=False).stdout.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        self.status()
