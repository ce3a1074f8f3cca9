"""The checks accept correct histories and reject each kind of wrong one."""

import json
import math
import subprocess
import sys
import unittest

from faults.chaos import linearizability
from faults.chaos.convergence import duplicates
from faults.chaos.ledger import Fate, Ledger
from faults.chaos.linearizability import Action, Operation, first_violation
from faults.chaos.watches import Stream, Write, stream_violations

CREATED = Operation(Action.CREATE, 0, 1, "a")


def read(start, value):
    return Operation(Action.READ, start, start + 1, value)


class Linearizability(unittest.TestCase):
    def test_program_fails_only_for_a_lost_acknowledged_put(self) -> None:
        put, absent = {"action": "put", "start": 0, "value": "a"}, {"action": "read", "start": 2, "end": 3}
        for write, status in ((put, 0), (put | {"end": 1}, 1)):
            text = json.dumps({"key": [write, absent]}).encode()
            done = subprocess.run(
                [sys.executable, linearizability.__file__], input=text, capture_output=True, check=False
            )
            self.assertEqual((done.returncode, done.stderr.count(b"no order explains")), (status, status))

    def test_concurrent_write_is_seen_or_not(self):
        write = Operation(Action.WRITE, 2, 9, "b")
        self.assertIsNone(first_violation([CREATED, write, read(3, "a"), read(5, "b")]))

    def test_stale_read(self):
        stale = read(4, "a")
        self.assertEqual(first_violation([CREATED, Operation(Action.WRITE, 2, 3, "b"), stale]), stale)

    def test_false_not_found(self):
        self.assertEqual(first_violation([CREATED, read(2, None)]), read(2, None))

    def test_lost_update(self):
        swaps = [Operation(Action.SWAP, 2, 4, "b", "a"), Operation(Action.SWAP, 2, 5, "c", "a")]
        self.assertEqual(first_violation([CREATED, *swaps]), swaps[1])

    def test_conflict_with_own_write(self):
        self.assertIsNotNone(first_violation([CREATED, Operation(Action.DIFFERS, 2, 3, expected="a")]))

    def test_unknown_write_applies_late_or_never(self):
        history = [CREATED, Operation(Action.WRITE, 2, math.inf, "b"), read(3, "a")]
        self.assertIsNone(first_violation(history))
        self.assertIsNone(first_violation([*history, read(50, "b")]))

    def test_unknown_write_applies_once(self):
        history = [CREATED, Operation(Action.WRITE, 2, math.inf, "b"), read(3, "b"), Operation(Action.WRITE, 5, 6, "c")]
        self.assertEqual(first_violation([*history, read(7, "b")]), read(7, "b"))

    def test_restore_brings_back_the_snapshot(self):
        history = [CREATED, Operation(Action.SNAPSHOT, 2, 3), Operation(Action.WRITE, 4, 5, "b")]
        history.append(Operation(Action.RESTORE, 6, 7))
        self.assertIsNone(first_violation([*history, read(8, "a")]))
        self.assertIsNotNone(first_violation([*history, read(8, "b")]))


class Watches(unittest.TestCase):
    WRITES = (Write(0, 2, "x", "a"), Write(0, 3, "x", "b"), Write(0, 4, "x", None))

    def violations(self, *streams):
        return list(stream_violations(list(streams), self.WRITES[:2]))

    def test_complete(self):
        self.assertEqual(self.violations(Stream("s", 0, 2, 9, list(self.WRITES[1:]))), [])

    def test_gap_before_bookmark(self):
        self.assertIn("lacks", self.violations(Stream("s", 0, 1, 9, [self.WRITES[0]]))[0])

    def test_change_at_the_bookmark_is_due(self) -> None:
        self.assertIn("lacks", self.violations(Stream("s", 0, 1, 3, [self.WRITES[0]]))[0])

    def test_deletion_that_only_another_stream_saw(self):
        found = self.violations(Stream("s", 0, 3, 9), Stream("t", 0, 3, 4, [self.WRITES[2]]))
        self.assertIn("watch on s from 3 lacks", found[0])

    def test_reordered_or_repeated(self):
        for writes in ([1, 0], [0, 0, 1]):
            stream = Stream("s", 0, 1, 3, [self.WRITES[i] for i in writes])
            self.assertIn("out of order", self.violations(stream)[0])


def item(uid, **metadata):
    return {"metadata": {"name": uid, "uid": uid, **metadata}}


class Accounting(unittest.TestCase):
    def setUp(self):
        self.ledger = Ledger()
        self.owner = self.ledger.add("/c", item("owner"))
        self.dependent = self.ledger.add("/c", item("dependent"), self.owner)

    def test_dependent_of_live_owner_disappears(self):
        self.assertEqual(list(self.ledger.disappeared({"owner": item("owner")})), [self.dependent])

    def test_dependent_of_deleted_owner_remains(self):
        self.ledger.cascade(self.owner, Fate.DELETED)
        self.assertEqual(list(self.ledger.disappeared({})), [])
        self.assertEqual(list(self.ledger.remaining({"dependent": item("dependent")})), [self.dependent])

    def test_restore_undoes_deletions(self):
        self.ledger.save()
        self.ledger.cascade(self.owner, Fate.DELETED)
        self.ledger.restore()
        self.assertEqual(len(list(self.ledger.disappeared({}))), 2)

    def test_one_request_makes_two_objects(self):
        items = [item(uid, labels={"request": "r"}) for uid in "ab"]
        self.assertEqual(list(duplicates(items)), ["2 objects have the create request r"])
