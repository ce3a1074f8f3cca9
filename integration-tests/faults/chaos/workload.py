"""What the workloads of a run have in common."""

import contextlib
import random
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from testbed.client import Client, Endpoint, Json, Response
from testbed.report import Report
from testbed.verdicts import Verdicts

from .checks import Check


@dataclass
class Context:
    """The state that all workers share."""

    seed: int
    report: Report
    endpoints: Callable[[], list[Endpoint]]
    revisions_survive_restore: bool
    # Odd during a restore, and larger after each one.
    epoch: int = 0
    finished: threading.Event = field(default_factory=threading.Event)
    failures: list[str] = field(default_factory=list)
    verdicts: dict[Endpoint, Verdicts] = field(default_factory=dict)

    def revision_epoch(self) -> int:
        """Returns the epoch within which resource versions are comparable, if it is even."""
        return 0 if self.revisions_survive_restore else self.epoch


class Worker(threading.Thread):
    """Repeats a step until the run finishes."""

    interval = 0.1

    def __init__(self, name: str, context: Context, client: Client | None = None) -> None:
        super().__init__(name=name, daemon=True)
        self.context = context
        self.random = random.Random(f"{context.seed}/{name}")
        self.client = client or Client()
        self._turn = threading.Lock()
        self._names = 0

    def step(self) -> None:
        """Sends a few requests."""
        raise NotImplementedError

    def is_done(self) -> bool:
        """Returns whether to stop."""
        return self.context.finished.is_set()

    def run(self) -> None:
        try:
            while not self.is_done():
                with self._turn:
                    self.step()
                time.sleep(self.random.uniform(0.5, 1.5) * self.interval)
        except Exception:
            self.context.failures.append(traceback.format_exc())
            raise

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Holds the worker between two steps."""
        with self._turn:
            yield

    def unique(self) -> str:
        """Returns a name that the run has not used."""
        self._names += 1
        return f"{self.name}-{self._names}"

    def request(self, method: str, path: str, body: Json | None = None) -> Response:
        """Sends a request to a random server."""
        response = self.client.request(self.random.choice(self.context.endpoints()), method, path, body)
        self.context.report.count("requests")
        if (verdicts := self.context.verdicts.get(response.endpoint)) and (response.status or not response.refused):
            verdicts.saw(has_failed=not 0 < response.status < 500)
        if method != "GET" and response.unknown:
            self.context.report.count("writes with unknown outcome")
        if method != "GET" or not response.ok:
            metadata = response.body.get("metadata", {})
            outcome = f"{response} {metadata.get('name', '')} {metadata.get('resourceVersion', '')}"
            self.context.report.log(f"{self.name} {response.start:.3f} {method} {path}: {outcome} to {body}")
        return response

    def expect_no(self, statuses: tuple[int, ...], response: Response, what: str) -> None:
        """Reports a false answer if one of our servers gave one of these statuses."""
        if response.status in statuses and not response.endpoint.is_go:
            self.context.report.violation(Check.FALSE_ANSWER, f"{what}: {response}")
