"""The log, violations and figures of one run."""

import json
import threading
import time
from collections import Counter
from enum import Enum
from pathlib import Path


class Report:
    """Collects what the threads of a run observe."""

    def __init__(self, directory: Path, log_name: str) -> None:
        self._directory = directory
        self._log = (directory / log_name).open("w", buffering=1)
        self._lock = threading.Lock()
        self.violations: list[tuple[str, str]] = []
        self.counts: Counter[str] = Counter()
        # For each way of losing an etcd member: the seconds from etcd having a leader until a server works again.
        self.recoveries: list[tuple[str, float]] = []

    def log(self, text: str) -> None:
        """Logs a line with the wall clock and the monotonic clock: servers log the first, histories hold the second."""
        now = time.time()
        clock = time.strftime("%H:%M:%S", time.gmtime(now))
        with self._lock:
            self._log.write(f"{clock}.{int(now % 1 * 1000):03} {time.monotonic():.3f} {text}\n")

    def count(self, name: str, amount: int = 1) -> None:
        """Adds to a figure."""
        with self._lock:
            self.counts[name] += amount

    def violation(self, check: Enum, text: str) -> None:
        """Records that a guarantee does not hold."""
        self.log(f"VIOLATION {check.value}: {text}")
        self.violations.append((check.value, text))

    def save(self) -> None:
        """Writes `result.json`."""
        result = {"violations": self.violations, "counts": self.counts, "recoveries": self.recoveries}
        (self._directory / "result.json").write_text(json.dumps(result))
