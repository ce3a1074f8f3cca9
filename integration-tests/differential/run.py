"""One run: prepares both servers, sends the cases, and reports what differed."""

import argparse
import contextlib
import json
import random
import re
import time
import traceback
from collections import Counter
from collections.abc import Iterable

from . import plan, shapes
from .accepted import Accepted
from .case import Case, Ended
from .findings import Finding, Findings
from .material import Material, Resource
from .reach import Reach
from .servers import Servers
from .session import Pair, Session
from .values import Values
from .webhook import LABEL, Webhook

WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


class Run:
    """The state of a run, on servers that are ready."""

    def __init__(self, arguments: argparse.Namespace, servers: Servers, webhook: Webhook, setting: str) -> None:
        self._arguments, self._servers = arguments, servers
        self._pair = Pair((servers.ours, servers.go), webhook, Accepted.load(), setting)
        self._material, self._findings, self._reach = Material(), Findings(), Reach()
        self._values = Values(self._material.values)
        self.counts = Counter[str]()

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
                    print(f"  {name}: {answer.status} {json.dumps(answer.body)}", *extras, sep="\n    ")
                for difference in exchange.unexplained:
                    print(f"  DIFFERS {difference.place}\n    ours: {difference.ours}\n    Go:   {difference.go}")
                print()
        return not self._findings and not self.counts["errors"]

    def generate(self) -> bool:
        """Runs the selected cases, prints the findings, and returns whether there were none."""
        arguments, resources = self._arguments, self._resources()
        self._run_cases(plan.fixed_cases([it for it in arguments.families if it == "scenarios"], resources))
        self._install()
        self._run_cases(plan.fixed_cases([it for it in arguments.families if it != "scenarios"], resources))
        for seed in arguments.seeds:
            for resource in resources:
                resource.corpus, resource.reached = [], set()
            share = len(arguments.seeds)
            cases = plan.seeded_cases(seed, arguments.families, resources)
            self._run_cases(cases, arguments.requests / share, arguments.seconds / share)
        return self._report()

    def _resources(self) -> list[Resource]:
        shapes.restrict(self._servers.go.get("/openapi/v2")["definitions"])
        served = self._material.discover(self._servers.ours, self._servers.go)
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
        for side, server in enumerate(self._pair.servers):
            for fixture in [*self._material.fixtures, {"path": WEBHOOKS, "body": webhook.configuration(side)}]:
                if (reply := server.call("POST", fixture["path"], fixture["body"])).status != 201:
                    raise SystemExit(f"{server.name} refuses a fixture: {reply.content.decode()}")
            for _ in range(200):
                reply = server.call("POST", "/api/v1/namespaces/default/configmaps?dryRun=All", probe)
                if side in webhook.reviews:
                    break
                time.sleep(0.05)
            else:
                raise SystemExit(f"{server.name} does not call the webhook: {reply.content.decode()}")

    def _run_cases(self, cases: Iterable[plan.Planned], requests: float = 1e18, seconds: float = 1e18) -> None:
        limit, deadline = self.counts["requests"] + requests, time.monotonic() + seconds
        for planned in cases:
            if self.counts["requests"] >= limit or time.monotonic() > deadline:
                return
            self._run_case(planned)

    def _run_case(self, planned: plan.Planned) -> Session:
        session, rng = Session(self._pair, planned.title, planned.purpose), random.Random(planned.title)
        case = Case(rng, session, planned.group, self._values, self._findings, self._reach, planned.has_webhook)
        try:
            with contextlib.closing(session), contextlib.suppress(Ended):
                planned.run(case)
        except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
            # A fault of the generator fails the run, but does not cost its findings.
            self.counts["errors"] += 1
            if self.counts["errors"] <= 3:
                print(f"The generator failed in {planned.title}:\n{traceback.format_exc(-4)}")
        self.counts.update(
            cases=1,
            requests=sum(not it.step.is_setup for it in session.exchanges),
            successes=sum(it.go.ok and not it.step.is_setup for it in session.exchanges),
            unexplained=sum(bool(it.unexplained) for it in session.exchanges),
        )
        return session

    def _confirmed(self) -> tuple[list[Finding], list[Finding]]:
        """Returns the findings that can be repeated, the most frequent first and shrunk, and the others."""
        deadline = time.monotonic() + self._arguments.shrink_seconds
        findings = sorted(self._findings.values(), key=lambda it: -it.groups.total())
        findings = [it for it in findings if re.search(self._arguments.only, it.signature)]
        generated = [it for it in findings if it.group != "scenarios"]
        unstable = []
        for finding in sorted(generated, key=lambda it: it.size):
            if time.monotonic() < deadline and not finding.confirm(self._pair):
                unstable.append(finding)
        for finding in generated:
            if finding not in unstable:
                finding.minimize(self._pair, min(deadline, time.monotonic() + self._arguments.shrink_seconds / 4))
        return [it for it in findings if it not in unstable], unstable

    def _report(self) -> bool:
        out, accepted = self._arguments.out, self._pair.accepted
        unused = [line for line in accepted.lines if not accepted.uses[line.origin]]
        self.counts["accepted"] = accepted.uses.total()
        findings, unstable = self._confirmed()
        if out:
            out.mkdir(parents=True, exist_ok=True)
            for file in out.glob("*.http"):
                file.unlink()
            self._reach.save(out / "reach.json")
            (out / "missing.txt").write_text("".join(f"{line}\n" for line in self._reach.missing()))
            (out / "unused.txt").write_text("".join(f"{line.origin}: {line.reason}\n" for line in unused))
            (out / "unstable.http").write_text("".join(f"{it.scenario()}\n" for it in unstable))
        for finding in sorted(findings, key=lambda it: it.group):
            if out:
                with (out / f"{finding.group}.http").open("a") as text:
                    print(finding.scenario(), file=text)
            print(f"{finding.groups.total():>6} {finding.group}: {finding.signature}" if out else finding.scenario())
        print(self._reach.summary())
        print(f"{len(unused)} of {len(accepted.lines)} lines of accepted differences were not used.")
        by_group = ", ".join(f"{count} {group}" for group, count in Counter(it.group for it in findings).most_common())
        print(f"{len(findings)} signatures ({by_group or 'none'}), and {len(unstable)} that did not repeat.")
        return not findings and not self.counts["errors"]
