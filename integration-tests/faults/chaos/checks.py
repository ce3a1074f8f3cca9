"""The guarantees that a run checks."""

from enum import Enum


class Check(Enum):
    """A guarantee that a run can violate."""

    LINEARIZABLE = "linearizable"
    ORDER = "order"
    WATCH = "watch"
    DISAPPEARED = "disappeared"
    RETURNED = "returned"
    DUPLICATE = "duplicate"
    FALSE_ANSWER = "false answer"
    STRAY_WRITE = "stray write"
    CONVERGENCE = "convergence"
    CACHE = "cache consistency"
    AVAILABILITY = "availability"
    STATUS = "status"
