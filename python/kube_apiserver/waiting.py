"""Waits for what controllers do in the background."""

import time
from collections.abc import Callable


def eventually(condition: Callable[[], object], timeout: float = 120) -> bool:
    """Polls until `condition()` is true, and returns whether it became so within `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True
