"""A memory cgroup (v1) below that of this process, so that the outer limits still apply."""

import contextlib
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from testbed.client import until

MIB = 1 << 20


@contextlib.contextmanager
def temporary_cgroup() -> Iterator[Path]:
    """Creates a cgroup, and removes it once its processes have ended. Exits if it cannot be created."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    own = next((path for _, controllers, path in lines if controllers == "memory"), "")
    try:
        path = Path(tempfile.mkdtemp(prefix="memory-bound-", dir=f"/sys/fs/cgroup/memory{own}"))
    except OSError as error:
        raise SystemExit(f"this harness needs root and cgroup v1: {error}") from error
    try:
        yield path
    finally:
        until(lambda: not (path / "cgroup.procs").read_text(), 30)
        path.rmdir()


class MemoryLimit:
    """Limits a cgroup, and samples the memory that the kernel cannot reclaim from it."""

    def __init__(self, path: Path, size: int) -> None:
        self.size = size
        self._path = path
        self._peak = 0
        (path / "memory.limit_in_bytes").write_text(str(size))
        # Swap would hide an excess.
        (path / "memory.swappiness").write_text("0")
        threading.Thread(target=self._sample, daemon=True).start()

    def wrap(self, command: list[str]) -> list[str]:
        """Returns a command that runs this one in the cgroup."""
        return ["sh", "-c", 'echo 0 >"$0" && exec "$@"', str(self._path / "cgroup.procs"), *command]

    def kills(self) -> int:
        """Returns how many processes the kernel has killed for lack of memory."""
        return self._read("memory.oom_control", "oom_kill")

    def take_peak(self) -> int:
        """Returns the most bytes that were sampled since the last call."""
        peak = self._peak
        self._peak = 0
        return peak

    def _sample(self) -> None:
        while True:
            self._peak = max(self._peak, self._read("memory.stat", "rss"))
            time.sleep(0.02)

    def _read(self, file: str, name: str) -> int:
        return int(dict(line.split() for line in (self._path / file).read_text().splitlines())[name])
