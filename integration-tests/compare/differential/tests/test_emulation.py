"""Shows that the emulator explains only the answers that it gives too."""

import unittest

from compare.differential import emulation
from compare.differential.answers import Answer
from compare.differential.session import Exchange, Pair, Session
from compare.differential.steps import Step
from compare.differential.tables import Tables

CREATE, READ = Step(1, "POST", "/api/v1/namespaces/a/pods", {}), Step(2, "GET", "/api/v1/namespaces/a/secrets/s")
POD = Answer(201, {"kind": "Pod", "metadata": {"name": "p"}})
ANNOTATED = Answer(201, {"kind": "Pod", "metadata": {"name": "p", "annotations": {"a": "b"}}})
FOUND = Answer(200, {"kind": "Secret", "metadata": {"name": "s"}})
FORBIDDEN, MISSING = Answer(403, {"message": "forbidden"}), Answer(404, {"message": "not found"})


class Canned(Session):
    """Has both servers' answers to each step."""

    def __init__(self, *answers):
        super().__init__(Pair((), None, Tables({}), "go=1.33"), "title", "purpose")
        self.answers = answers

    def send(self, step):
        exchange = Exchange(step, *self.answers[step.number - 1])
        self._judge(exchange)
        self.exchanges.append(exchange)
        return exchange


def judged(*beside_emulator):
    """Returns the number of explained steps, and the findings that count, where the older server forbade a read."""
    first = Canned((POD, POD), (FOUND, FORBIDDEN))
    first.send(CREATE)
    first.send(READ)
    explained, findings = emulation.judge(emulation.Differing(first, "core", True), Canned(*beside_emulator))
    for finding in findings.values():
        finding.confirm(None)
    return len(explained), sum(it.state != "unstable" for it in findings.values())


class Emulation(unittest.TestCase):
    def test_equal_answer_explains(self):
        self.assertEqual(judged((POD, POD), (FOUND, FOUND)), (1, 0))

    def test_answer_of_neither_server_is_a_finding(self):
        self.assertEqual(judged((POD, POD), (FOUND, FORBIDDEN)), (0, 1))

    def test_earlier_difference_hides_no_finding(self):
        self.assertEqual(judged((POD, ANNOTATED), (FOUND, FORBIDDEN)), (0, 1))

    def test_agreement_on_another_answer_explains_nothing(self):
        self.assertEqual(judged((POD, POD), (MISSING, MISSING)), (0, 1))
