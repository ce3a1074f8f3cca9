"""Tells the differences from an older Go server that upstream's own emulation of that release has too."""

import argparse
import contextlib
import time
from dataclasses import dataclass

from . import plan
from .comparison import differences
from .findings import DIFFERS_FROM_BOTH, UNCHECKED, Findings
from .run import Run
from .servers import ATTEMPTS, Servers
from .session import Exchange, NotReady, Session
from .webhook import Webhook

# Without these, an emulator never becomes ready if the profile has mutating policies.
MUTATING_POLICY_FLAGS = [
    "--runtime-config-emulation-forward-compatible=true",
    "--runtime-config=admissionregistration.k8s.io/v1/mutatingadmissionpolicies=true",
    "--runtime-config=admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings=true",
]


@dataclass(frozen=True)
class Emulator:
    """A newer Go server, as the arguments that replace the older one's program, and the setting for the tables."""

    command: list[str]
    setting: str


@dataclass(frozen=True)
class Differing:
    """A case in which the older server gave another answer."""

    session: Session
    group: str
    # The fixtures and the webhook of all cases existed.
    has_fixtures: bool


class EmulationRun(Run):
    """Repeats its differing cases beside the emulator. A finding is an answer that neither Go server gives."""

    def __init__(
        self, arguments: argparse.Namespace, servers: Servers, webhook: Webhook, setting: str, emulator: Emulator
    ) -> None:
        super().__init__(arguments, servers, webhook, setting)
        self._emulator, self._has_fixtures = emulator, False
        self._differing: list[Differing] = []

    def _install(self) -> None:
        super()._install()
        self._has_fixtures = True

    def _run_case(self, planned: plan.Planned) -> Session:
        session = super()._run_case(planned)
        if any(it.unexplained for it in session.exchanges):
            self._differing.append(Differing(session, planned.group, self._has_fixtures))
        return session

    def _confirm_and_shrink(self) -> None:
        print(f"{time.strftime('%H:%M:%S')} {len(self._differing):,} cases differ, and run again beside the emulator.")
        self._servers.stop()
        self._servers.go.arguments[:1] = self._emulator.command
        self._servers.start()
        self._pair.forget_namespaces()
        self._pair.setting, self._has_fixtures = self._emulator.setting, False
        self._findings.clear()
        self._report.divergences.clear()
        for case in self._differing:
            if case.has_fixtures and not self._has_fixtures:
                self._install()
            self._repeat(case)
        super()._confirm_and_shrink()

    def _repeat(self, case: Differing) -> None:
        """Notes the findings and the counts of the first attempt that has no findings, or did not stall."""
        # A scenario has fixed names, so it cannot run twice in its namespace.
        for _ in range(1 if case.group == "scenarios" else ATTEMPTS):
            with contextlib.closing(Session(self._pair, case.session.title, case.session.purpose)) as session:
                explained, findings = judge(case, session)
            if not (findings and session.has_stalled):
                break
        self._findings.merge(findings)
        self._counts["unexplained"] -= len(explained)
        self._counts["as upstream's emulation"] += len(explained)
        verdicts = sum(it.ours.ok != it.go.ok for it in explained)
        self._counts["verdicts as upstream's emulation"] += verdicts


def judge(case: Differing, session: Session) -> tuple[list[Exchange], Findings]:
    """Repeats a case in a session with the emulator. Returns the exchanges that it explains, and the others."""
    earlier = case.session.exchanges
    last = max(index for index, it in enumerate(earlier) if it.unexplained)
    explained, findings = [], Findings()
    for index, first in enumerate(earlier[: last + 1]):
        step = first.step
        if "dryRun=All" in step.path and not (step.is_setup or first.unexplained):
            continue
        try:
            again = session.send(step)
        except NotReady:
            for later in range(index, last + 1):
                _keep(findings, case, later)
            break
        if not first.unexplained:
            continue
        if again.unexplained:
            findings.add(session, case.group, state=DIFFERS_FROM_BOTH)
        elif not set(first.unexplained) <= set(differences(again.ours, first.go)):
            # The case took another course, so the emulator's agreement is not about the answer in question.
            _keep(findings, case, index)
        else:
            explained.append(first)
    return explained, findings


def _keep(findings: Findings, case: Differing, index: int) -> None:
    """Keeps a difference from the older server as a finding."""
    if case.session.exchanges[index].unexplained:
        findings.add(case.session, case.group, index + 1, UNCHECKED)
