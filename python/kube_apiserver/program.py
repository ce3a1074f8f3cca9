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
KEPT_LINES = 1000


class LocalProgram:
    """A program that is ready. It ends with `stop()`, with a `with` block, or with its control plane.

    `root` is the directory with its pod's volumes. What it writes to standard error is passed on.
    """

    root: Path

    def __init__(self, arguments: Sequence[str], cwd: Path, timeout: float) -> None:
        self._lines = collections.deque[str](maxlen=KEPT_LINES)
        self._is_decided = threading.Event()
        self._process = subprocess.Popen(
            [binary(), "run-as", *arguments],
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            errors="replace",
            start_new_session=True,
        )
        threading.Thread(target=self._read, daemon=True).start()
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
        return self._process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
