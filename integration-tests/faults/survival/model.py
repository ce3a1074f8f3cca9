"""What a cluster has held, and what its backup must still have."""

import math
import time
from dataclasses import dataclass, field

# The values of the ConfigMaps and Secrets, by their paths.
State = dict[str, str]


@dataclass
class Write:
    """A request from one instant to another, and the state after it."""

    start: float
    end: float
    state: State


@dataclass
class Moment:
    """A moment between two writes."""

    # By the server's clock, and by `Model.elapsed`.
    shown: float
    elapsed: float
    state: State
    # Where a restore has found it. From then on, it has to stay for the retention.
    generation: str = ""
    revision: str = ""


@dataclass
class Model:
    """The history of one cluster. Its copies have no part in it."""

    retention: int
    writes: list[Write] = field(default_factory=lambda: [Write(-math.inf, -math.inf, {})])
    moments: list[Moment] = field(default_factory=list)
    # For each base and segment, a value of `elapsed` at which it did not exist yet.
    objects: dict[str, float] = field(default_factory=dict)
    listed: float = field(default_factory=time.monotonic)
    # The seconds for which the machine was asleep or off, as far as it can tell.
    skipped: int = 0

    @property
    def state(self) -> State:
        """The present state."""
        return self.writes[-1].state

    def elapsed(self) -> float:
        """Returns the time by which things age. Setting a running machine's clock does not change it."""
        return time.monotonic() + self.skipped

    def is_retained(self, elapsed: float) -> bool:
        """Returns whether a time is within the retention."""
        return self.elapsed() - elapsed < self.retention

    def states(self, start: float, end: float) -> list[State]:
        """Returns the states that the cluster may have had between two instants."""
        replaced = [write.end for write in self.writes[1:]] + [math.inf]
        return [
            write.state
            for write, until in zip(self.writes, replaced, strict=True)
            if write.start <= end and until >= start
        ]

    def release(self) -> None:
        """Stops expecting what was uploaded so far, because somebody else has deleted a part of it."""
        self.objects = dict.fromkeys(self.objects, -math.inf)
        self.listed = -math.inf
        for moment in self.moments:
            moment.generation = ""
