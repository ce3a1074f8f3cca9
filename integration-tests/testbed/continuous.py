"""The age key of the tests, and how to wait for a continuous backup."""

import re
import time
from collections.abc import Callable

from . import TESTS
from .client import until

IDENTITY = TESTS / "tests/formats/age-identity.txt"
RECIPIENT = re.findall(r"public key: (\S+)", IDENTITY.read_text())[0]


def metric(metrics: bytes, name: str) -> float:
    """Returns the value of `apiserver_backup_NAME`."""
    return float(re.findall(rf"^apiserver_backup_{name} (\S+)$", metrics.decode(), re.MULTILINE)[0])


def is_uploaded(metrics: Callable[[], bytes], timeout: float) -> bool:
    """Waits until a server's destination has every write so far, and returns whether it did in time."""
    since = time.monotonic()
    return until(lambda: time.monotonic() - since > metric(metrics(), "lag_seconds"), timeout, 0.3)
