"""One run: prepares both servers, sends the cases, and reports what differed."""

import argparse
import contextlib
import gc
import json
import random
import time
import traceback
from collections.abc import Iterable

from . import plan, shapes
from .case import Case, Ended, Stalled, Violation
from .families import access
from .material import Material, Resource
from .mutations import Mutations
from .report import Report
from .servers import ACCESS, ATTEMPTS, Servers
from .session import Pair, Session
from .tables import Tables
from .values import Values
from .webhook import LABEL, Webhook

WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
PROGRESS_SECONDS = 60


class Run:
    """The state of a run, on servers that are ready."""

    def __init__(self, arguments: argparse.Namespace, servers: Servers, webhook: Webhook, setting: str) -> None:
        self._arguments, self._servers = arguments, servers
        self._pair = Pair((servers.ours, servers.go), webhook, Tables.load(), setting)
        self._pair.recording, self._pair.mutations = arguments.record, Mutations(arguments.mutate)
        self._pair.store = servers.store
        self._material, self._report = Material(), Report(self._pair.accepted, self._pair.mutations, arguments.only)
        if ACCESS in arguments.families:
            self._material.fixtures += access.FIXTURES
        self._values = Values(self._material.values)
        self._findings, self._reach, self._counts = self._report.findings, self._report.reach, self._report.counts
        self._next_round, self._next_progress = arguments.restart_after, time.monotonic() + PROGRESS_SECONDS

    def replay(self) -> bool:
        """Runs scenario files, prints both servers' answers, and returns whether they agree."""
        self._install()
        for planned in plan.scenario_cases(self._arguments.replay):
            print(f"# {planned.title}")
            for exchange in self._run_case(planned).exchanges:
                print(exchange.step)
                answers = [("both", exchange.go)] if exchange.ours == exchange.go else []
                for name, answer in answers or [("ours", exchange.ours), ("Go", exchange.go)]:
                    extras = [*answer.warnings, *([f"review: {json.dumps(answer.review)}"] if answer.review else [])]
                    extras += [f"{hook}: {json.dumps(request)}" for hook, request in answer.calls]
                    extras += [f"stored: {json.dumps(answer.stored)}"] if answer.stored else []
                    print(f"  {name}: {answer.status} {json.dumps(answer.body)}", *extras, sep="\n    ")
                for difference in exchange.unexplained:
                    print(f"  DIFFERS {difference.place}\n    ours: {difference.ours}\n    Go:   {difference.go}")
                print()
        return not self._findings and not self._counts["errors"]

    def generate(self) -> bool:
        """Runs the selected cases, and returns whether there were no findings. Reports also if it is interrupted."""
        try:
            self._run_seeds()
            self._confirm_and_shrink()
        finally:
            if self._arguments.out:
                self._report.save(self._arguments.out)
            self._report.show(in_full=not self._arguments.out)
        return not self._report.selected() and not self._counts["errors"] and self._report.mutations.passes

    def _run_seeds(self) -> None:
        arguments, resources = self._arguments, self._resources()
        # Cases make many objects, but few cycles.
        gc.freeze()
        gc.set_threshold(100_000)
        fixed = [] if arguments.seeded_only else arguments.families
        self._run_cases(plan.fixed_cases([it for it in fixed if it == "scenarios"], resources))
        self._install()
        self._run_cases(plan.fixed_cases([it for it in fixed if it != "scenarios"], resources))
        for seed in arguments.seeds:
            for resource in resources:
                resource.corpus, resource.reached = [], shapes.Fields()
            share = len(arguments.seeds)
            cases = plan.seeded_cases(seed, arguments.families, resources)
            self._run_cases(cases, arguments.requests / share, arguments.seconds / share)

    def _discover(self) -> list[Resource]:
        return self._material.discover(self._servers.ours, self._servers.go)

    def _resources(self) -> list[Resource]:
        shapes.restrict(self._servers.go.get("/openapi/v2")["definitions"])
        served = self._discover()
        for resource in (it for parent in served for it in (parent, *parent.subresources)):
            for sample in resource.samples:
                self._values.learn(sample, resource.shape)
        groups, kinds = self._arguments.groups, self._arguments.kinds
        selected = [it for it in served if not groups or it.group in groups]
        selected = [it for it in selected if not kinds or {it.plural, it.kind.lower(), str(it)} & set(kinds)]
        if not selected:
            raise SystemExit("no resource is selected")
        for resource in (it for parent in selected for it in (parent, *parent.subresources)):
            shapes.all_fields(resource.shape, self._reach.fields)
        return selected

    def _install(self) -> None:
        """Creates the fixtures and the webhook's configuration, and waits until the webhook is called."""
        webhook, probe = self._pair.webhook, {"metadata": {"name": "probe", "labels": {LABEL: "on"}}}
        webhook.reviews.clear()
        webhook.patches.clear()
        for side, server in enumerate(self._pair.servers):
            for fixture in [*self._material.fixtures, {"path": WEBHOOKS, "body": webhook.configuration(side)}]:
                if (reply := server.call("POST", fixture["path"], fixture["body"])).status not in (201, 409):
                    raise SystemExit(f"{server.name} refuses a fixture: {reply.content.decode()}")
            for _ in range(200):
                reply = server.call("POST", "/api/v1/namespaces/default/configmaps?dryRun=All", probe)
                if side in webhook.reviews:
                    break
                time.sleep(0.05)
            else:
                raise SystemExit(f"{server.name} does not call the webhook: {reply.content.decode()}")

    def _run_cases(self, cases: Iterable[plan.Planned], requests: float = 1e18, seconds: float = 1e18) -> None:
        limit, deadline = self._counts["requests"] + requests, time.monotonic() + seconds
        for planned in cases:
            if self._counts["requests"] >= limit or time.monotonic() > deadline:
                return
            self._run_case(planned)
            if time.monotonic() > self._next_progress:
                self._note_progress()
            if self._next_round <= self._counts["requests"] < limit:
                self._begin_round()

    def _note_progress(self) -> None:
        print(f"{time.strftime('%H:%M:%S')} {self._report.totals()}")
        if self._arguments.out:
            self._report.save(self._arguments.out)
        self._next_progress = time.monotonic() + PROGRESS_SECONDS

    def _begin_round(self) -> None:
        self._next_round += self._arguments.restart_after
        self._servers.stop()
        self._servers.start()
        self._pair.forget_namespaces()
        self._install()

    def _run_case(self, planned: plan.Planned) -> Session:
        # A scenario has fixed names, so it cannot run twice in its namespace.
        for _ in range(0 if planned.group == "scenarios" else ATTEMPTS - 1):
            try:
                return self._attempt(planned, is_last=False)
            except Stalled:
                self._counts["stalls"] += 1
        return self._attempt(planned, is_last=True)

    def _attempt(self, planned: plan.Planned, *, is_last: bool) -> Session:
        session, rng = Session(self._pair, planned.title, planned.purpose), random.Random(planned.title)
        case = Case(rng, session, planned.group, self._values, self._findings, self._reach)
        case.has_webhook, case.is_last_attempt = planned.has_webhook, is_last
        try:
            with contextlib.suppress(Ended):
                planned.run(case)
        except Stalled:
            session.close()
            raise
        except Violation as violation:
            self._counts["errors"] += 1
            print(f"Violation in {planned.title}: {violation}")
        except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
            # A fault of the generator fails the run, but does not cost its findings.
            self._counts["errors"] += 1
            if self._counts["errors"] <= 3:
                print(f"The generator failed in {planned.title}:\n{traceback.format_exc(-4)}")
        session.close()
        self._counts.update(
            cases=1,
            requests=sum(not it.step.is_setup for it in session.exchanges),
            successes=sum(it.go.ok and not it.step.is_setup for it in session.exchanges),
            unexplained=sum(bool(it.unexplained) for it in session.exchanges),
        )
        compared = [it for it in session.exchanges if not it.step.is_setup]
        if self._servers.go.audit:
            self._counts["refusals"] += sum(it.go.status in (401, 403) for it in compared)
            self._counts["audit events"] += sum(len(it.go.audit) for it in compared)
        if self._pair.store:
            self._counts["webhook calls"] += sum(len(it.go.calls) for it in compared)
            self._counts["other stored objects"] += sum(it.stores_differ for it in compared)
        if self._pair.store or self._servers.go.audit:
            self._counts["other verdicts"] += sum(it.ours.ok != it.go.ok for it in compared)
            self._report.divergences.update(
                f"{'stored object' if it.ours.ok == it.go.ok else 'verdict'}: {it.reason or 'unexplained'}"
                for it in compared
                if it.ours.ok != it.go.ok or it.stores_differ
            )
        return session

    def _confirm_and_shrink(self) -> None:
        """Repeats the findings, the smallest first, and then shrinks them, the most frequent first."""
        self._pair.recording, self._pair.mutations = None, Mutations(0)
        seconds = self._arguments.shrink_seconds
        deadline = time.monotonic() + seconds
        for finding in sorted(self._report.selected(), key=lambda it: it.size):
            if time.monotonic() < deadline:
                finding.confirm(self._pair)
        for finding in self._report.selected():
            if finding.group != "scenarios":
                finding.minimize(self._pair, min(deadline, time.monotonic() + seconds / 4))
