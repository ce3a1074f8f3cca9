"""A linearizability checker for the history of one object.

The search is Lowe's just-in-time linearization: walk the history in time order, and keep every state that some order
of the operations so far can reach.

As a program, it checks the histories on its standard input: a JSON object with a list of operations for each name. An
operation without an `end` has an unknown outcome. The tests of the `etcd` binary use it that way.
"""

import json
import math
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple


class Action(Enum):
    """What an operation's response says about the object."""

    READ = "read"  # It has `value`, or is absent if that is None.
    PRESENT = "present"  # It exists: 409 AlreadyExists.
    DIFFERS = "differs"  # It does not have the value `expected`: 409 Conflict.
    CREATE = "create"  # It was absent, and now has `value`.
    WRITE = "write"  # It existed, and now has `value`, or is deleted if that is None.
    PUT = "put"  # It now has `value`, whether it existed or not.
    SWAP = "swap"  # It had the value `expected`, and now has `value`.
    SNAPSHOT = "snapshot"  # The store was saved.
    RESTORE = "restore"  # The store went back to the last snapshot.


READ_ONLY = (Action.READ, Action.PRESENT, Action.DIFFERS)


@dataclass(frozen=True)
class Operation:
    """One request. `end` is infinite if its outcome is unknown: it may take effect at any later time, or never."""

    action: Action
    start: float
    end: float
    value: str | None = None
    expected: str | None = None
    server: str = ""


class State(NamedTuple):
    """The object's value in the store, and in the last snapshot."""

    value: str | None = None
    saved: str | None = None


# A state, and the pending operations that have already taken effect in it.
Configuration = tuple[State, frozenset[int]]


def step(state: State, operation: Operation) -> State | None:
    """Returns the state after the operation, or None if its response is impossible in this state."""
    written = state._replace(value=operation.value)
    match operation.action:
        case Action.READ:
            return state if state.value == operation.value else None
        case Action.PRESENT:
            return state if state.value is not None else None
        case Action.DIFFERS:
            return state if state.value != operation.expected else None
        case Action.CREATE:
            return written if state.value is None else None
        case Action.WRITE:
            return written if state.value is not None else None
        case Action.PUT:
            return written
        case Action.SWAP:
            return written if state.value == operation.expected else None
        case Action.SNAPSHOT:
            return state._replace(saved=state.value)
        case Action.RESTORE:
            return state._replace(value=state.saved)


def first_violation(history: Iterable[Operation]) -> Operation | None:
    """Returns the first operation to end that no order of the history can explain, or None if it is linearizable."""
    operations = list(history)
    events = [(operation.start, False, i) for i, operation in enumerate(operations)]
    events += [(operation.end, True, i) for i, operation in enumerate(operations) if operation.end != math.inf]
    pending: dict[int, Operation] = {}
    configurations: set[Configuration] = {(State(), frozenset())}
    for _, is_end, i in sorted(events):
        if not is_end:
            pending[i] = operations[i]
            continue
        configurations = _linearize(configurations, pending, i)
        if not configurations:
            return operations[i]
        del pending[i]
    return None


def _linearize(configurations: set[Configuration], pending: dict[int, Operation], ending: int) -> set[Configuration]:
    """Returns the configurations in which the operation `ending` has taken effect."""
    reached: set[Configuration] = set()
    seen, stack = set(configurations), list(configurations)
    reads = [(i, operation) for i, operation in pending.items() if operation.action in READ_ONLY]
    while stack:
        state, done = stack.pop()
        # Taking a read as soon as it fits rules out no order, and spares the search every subset of the reads.
        done |= {i for i, read in reads if i not in done and step(state, read) is not None}
        if ending in done:
            reached.add((state, done - {ending}))
            continue
        for i, operation in pending.items():
            after = None if i in done else step(state, operation)
            if after is not None and (following := (after, done | {i})) not in seen:
                seen.add(following)
                stack.append(following)
    return reached


def main() -> None:
    """Fails with the first history that is not linearizable."""
    for name, entries in json.load(sys.stdin).items():
        history = [Operation(**{"end": math.inf, **entry, "action": Action(entry["action"])}) for entry in entries]
        if violation := first_violation(history):
            sys.exit("\n".join([f"no order explains {violation} in the history of {name}:", *map(str, history)]))


if __name__ == "__main__":
    main()
