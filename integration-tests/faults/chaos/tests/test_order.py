"""The order check accepts whatever a correct server can answer, and rejects each kind of misplaced answer."""

import random
import unittest

from faults.chaos.linearizability import Action, Operation, first_violation
from faults.chaos.order import Answer, Listing, order_violations
from faults.chaos.watches import Stream, Write

X1, Y2, X3, Y4 = Write(0, 1, "x", "a"), Write(0, 2, "y", "b"), Write(0, 3, "x", "c"), Write(0, 4, "y", None)


def answer(start: float, write: Write, action: Action = Action.READ) -> Answer:
    revision = None if write.value is None else write.revision
    return Answer(0, write.name, Operation(action, start, start + 1, write.value), revision)


def listing(start: float, revision: int, *items: Write) -> Listing:
    return Listing(0, Operation(Action.READ, start, start + 1), revision, {item.name: item for item in items})


def fits(*answers: Answer | Listing, arrivals: tuple[tuple[float, int], ...] = ()) -> bool:
    return not list(order_violations(list(answers), [Stream("s", 0, 0, 9, [X1, Y2, X3, Y4], list(arrivals))]))


class Examples(unittest.TestCase):
    def test_list_behind_get(self) -> None:
        self.assertTrue(fits(answer(0, X3), listing(0.5, 2, X1, Y2)))
        self.assertFalse(fits(answer(0, X3), listing(2, 2, X1, Y2)))

    def test_list_is_the_state_at_its_revision(self) -> None:
        self.assertTrue(fits(listing(0, 3, X3, Y2)))
        for wrong in (listing(0, 3, X1, Y2), listing(0, 2, X3, Y2), listing(0, 3, X3), listing(0, 4, X3, Y2)):
            self.assertFalse(fits(wrong), wrong)

    def test_get_behind_event_or_bookmark(self) -> None:
        self.assertTrue(fits(answer(2, X1), arrivals=((1, 2), (2.5, 3))))
        self.assertFalse(fits(answer(2, X1), arrivals=((1, 3),)))

    def test_write_below_bookmark(self) -> None:
        self.assertFalse(fits(answer(2, X3, Action.WRITE), arrivals=((1, 3),)))

    def test_absence_orders_other_objects(self) -> None:
        for action in (Action.READ, Action.WRITE):
            self.assertTrue(fits(answer(0, Y2), answer(2, Y4, action), answer(4, X3)))
            self.assertFalse(fits(answer(0, Y2), answer(2, Y4, action), answer(4, X1)))

    def test_conflict_before_its_cause(self) -> None:
        conflict = Answer(0, "x", Operation(Action.DIFFERS, 2, 3, expected="a"))
        self.assertTrue(fits(answer(0, X1), conflict, answer(2.5, X3, Action.WRITE)))
        self.assertFalse(fits(answer(0, X1), conflict, answer(4, X3, Action.WRITE)))

    def test_shared_revision(self) -> None:
        self.assertFalse(fits(answer(0, X3._replace(name="z"))))


def simulate(seed: int, list_lag: int) -> tuple[list[Answer | Listing], list[Stream]]:
    """Serves one request at each instant, with arbitrary delays around it. Lists are `list_lag` revisions behind."""
    rng = random.Random(seed)
    answers: list[Answer | Listing] = []
    log: list[tuple[int, Write]] = []
    states: list[dict[str, Write]] = [{}]
    for now in range(200):
        times, name = (now - rng.expovariate(1), now + rng.expovariate(1)), rng.choice("xy")
        found = states[-1].get(name)
        match rng.choice(["get", "list", "create", "conflict", "put", "delete"]):
            case "list":
                revision = max(0, len(log) - list_lag)
                answers.append(Listing(0, Operation(Action.READ, *times), revision, states[revision]))
            case "get" if found:
                answers.append(Answer(0, name, Operation(Action.READ, *times, found.value), found.revision))
            case "create" if found:
                answers.append(Answer(0, name, Operation(Action.PRESENT, *times)))
            case "conflict" if found:
                answers.append(Answer(0, name, Operation(Action.DIFFERS, *times, expected=str(found.revision - 1))))
            case verb if found or verb == "create":
                write = Write(0, len(log) + 1, name, None if verb == "delete" else str(len(log) + 1))
                log.append((now, write))
                states.append({key: it for key, it in (states[-1] | {name: write}).items() if it.value})
                operation = Operation(Action.WRITE if found else Action.CREATE, *times, write.value)
                answers.append(Answer(0, name, operation, write.revision if write.value else None))
            case _:
                answers.append(Answer(0, name, Operation(Action.READ, *times)))
    streams = []
    for _ in range(rng.randrange(4)):
        after, until = sorted(rng.sample(range(len(log)), 2))
        arrivals = [(now + rng.expovariate(1), write.revision) for now, write in log[after:until]]
        streams.append(Stream("s", 0, after, until, [write for _, write in log[after:until]], arrivals))
    return answers, streams


class Generated(unittest.TestCase):
    def test_delays_and_lost_answers_raise_no_alarm(self) -> None:
        for seed in range(100):
            answers, streams = simulate(seed, list_lag=0)
            self.assertIsNone(first_violation(it.operation for it in answers if getattr(it, "name", "") == "x"), seed)
            for received in (answers, answers[::2]):
                self.assertEqual(list(order_violations(received, streams)), [], seed)

    def test_lagging_lists_are_found(self) -> None:
        for seed in range(100):
            self.assertTrue(any(order_violations(*simulate(seed, list_lag=1))), seed)
