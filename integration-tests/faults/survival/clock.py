"""A wall clock that only one seed's programs see. The machine's own is never set."""

import math
import subprocess
import sys
import time
import uuid
from pathlib import Path


def build_library(directory: Path) -> None:
    """Compiles the library for the clocks of the machines in a directory."""
    source = Path(__file__).with_suffix(".c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", directory / "clock.so", source], check=True)


class Clock:
    """Programs follow it if they get `environment`. An instant is a value of `time.monotonic()`."""

    def __init__(self, directory: Path) -> None:
        self._file = directory / "clock-shift"
        self._file.write_bytes(bytes(8))
        self._epoch = time.time() - time.monotonic()
        self._shifts = [(time.monotonic(), 0)]
        self.environment = {
            "LD_PRELOAD": str(directory.parent / "clock.so"),
            "CLOCK_SHIFT": str(self._file),
            "BOOT_ID": str(directory / "boot-id"),
        }
        self.reboot()

    def reboot(self) -> None:
        """Tells the programs that start from now on that their uptime cannot be compared with an earlier one."""
        Path(self.environment["BOOT_ID"]).write_text(str(uuid.uuid4()))

    @property
    def shift(self) -> int:
        """The seconds that it is ahead."""
        return self._shifts[-1][1]

    def step(self, seconds: int) -> None:
        """Sets it forward or back."""
        self._shifts.append((time.monotonic(), self.shift + seconds))
        with self._file.open("r+b") as file:
            file.write(self.shift.to_bytes(8, sys.byteorder, signed=True))

    def now(self) -> float:
        """Returns the time that it shows."""
        return time.time() + self.shift

    def instants(self, shown: float) -> list[float]:
        """Returns each instant at which it has shown a time."""
        ends = [start for start, _ in self._shifts[1:]] + [math.inf]
        spans = [
            (start, shown - self._epoch - shift, end) for (start, shift), end in zip(self._shifts, ends, strict=True)
        ]
        return [instant for start, instant, end in spans if start <= instant < end]
