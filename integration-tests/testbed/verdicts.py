"""Compares the verdicts of `kube-apiserver status` with what a server's clients see."""

import subprocess
import threading
import time
from pathlib import Path

from .client import until

# The seconds over which `status` is asked to judge. Faults in tests are short.
WINDOW = 4
# The seconds before and after a verdict in which clients must fail for it to be judged.
MARGIN = 1.5
RECOVERY_TIMEOUT = 90


class Verdicts:
    """Asks one server for its status whenever its clients fail."""

    def __init__(self, binary: Path, kubeconfig: Path) -> None:
        self._command = [str(binary), "status", f"--kubeconfig={kubeconfig}", f"--window={WINDOW}s"]
        # When each request ended, and whether it failed.
        self._requests: list[tuple[float, bool]] = []
        self._asked: list[tuple[float, float, subprocess.CompletedProcess[str]]] = []
        self._finished = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def saw(self, *, has_failed: bool) -> None:
        """Records a request that reached the server, and has just ended. A 5xx and a timeout are failures."""
        self._requests.append((time.monotonic(), has_failed))

    def judged(self) -> list[subprocess.CompletedProcess[str]]:
        """Returns the runs of `status` before, during and after which clients failed."""
        return [
            run
            for start, end, run in self._asked
            if self._fail(start - WINDOW - 1, end, 0.2) and self._fail(end, end + MARGIN, 0.5)
        ]

    def finish(self) -> list[str]:
        """Returns the wrong verdicts. Every fault must have ended."""
        self._finished.set()
        self._thread.join()
        missed = [it for it in self.judged() if it.returncode != 1]
        wrong = [f"exited {it.returncode} while clients failed: {it.stdout}" for it in missed]
        if not until(lambda: self._ask().returncode == 0, RECOVERY_TIMEOUT, 1):
            last = self._ask()
            wrong.append(f"does not exit 0 after the recovery: {last.stdout}{last.stderr}")
        return [f"status {it}" for it in wrong]

    def _follow(self) -> None:
        while not self._finished.wait(0.5):
            start = time.monotonic()
            if self._fail(start - MARGIN, start, 0.5):
                run = self._ask()
                self._asked.append((start, time.monotonic(), run))

    def _ask(self) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self._command, check=False, capture_output=True, text=True)

    def _fail(self, start: float, end: float, share: float) -> bool:
        """The shares are far above the server's threshold, because it has other clients too."""
        failed = [has_failed for at, has_failed in self._requests if start <= at <= end]
        return sum(failed) >= max(4, share * len(failed))
