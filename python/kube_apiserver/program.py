"""A local program in a workload's place, which `kube-apiserver run-as` supervises."""

import collections
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from .process import binary

READY = "run-as: ready, with its volumes in "
ENDED = "run-as: ended: "
KEPT_LINES = 1000


class LocalProgram:
    """A program that is ready. It ends with `stop()`, with a `with` block, or with its control plane.

    `root` is the directory with its pod's volumes. What it writes to standard error is passed on.

    If it exits by itself, or a probe ends it, the test fails: the end of the `with` block or of the control plane
    raises `AssertionError`. A test that expects the exit calls `wait()`.
    """

    root: Path

    def __init__(self, arguments: Sequence[str], cwd: Path, timeout: float) -> None:
        self._lines = collections.deque[str](maxlen=KEPT_LINES)
        self._is_decided = threading.Event()
        self._has_ended = self._is_reported = False
        self._process = subprocess.Popen(
            [binary(), "run-as", *arguments],
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            errors="replace",
            start_new_session=True,
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        try:
            if not self._is_decided.wait(timeout):
                raise TimeoutError(f"the program was not ready after {timeout} s:\n{self.log()}")
            if not hasattr(self, "root"):
                raise RuntimeError(f"run-as exited with status {self._process.wait()}:\n{self.log()}")
        except BaseException:
            self.stop()
            raise

    def _read(self) -> None:
        assert self._process.stderr
        with self._process.stderr as output:
            for line in output:
                self._lines.append(line)
                self._has_ended |= ENDED in line
                if READY in line:
                    self.root = Path(line.partition(READY)[2].removesuffix("\n"))
                    self._is_decided.set()
                sys.stderr.write(line)
        self._is_decided.set()

    def log(self) -> str:
        """Returns the last lines of its standard error."""
        return "".join(self._lines.copy())

    def stop(self) -> int:
        """Ends it. Returns its exit status if it had ended by itself, and otherwise 0."""
        self._process.terminate()
        status = self._process.wait()
        # With `debugger`, a process that has escaped may keep the pipe open.
        self._reader.join(timeout=5)
        return status

    def wait(self, timeout: float = 120) -> int:
        """Waits for an exit that the test expects, and returns its status. That exit does not fail the test."""
        self._process.wait(timeout)
        self._is_reported = True
        return self.stop()

    def check(self) -> None:
        """Raises `AssertionError`, once, if it has ended without being asked to."""
        __tracebackhide__ = True
        if not self._is_reported and (self._has_ended or self._process.poll()):
            self._is_reported = True
            raise AssertionError(f"the program ended by itself, with status {self.stop()}:\n{self.log()}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.check()
