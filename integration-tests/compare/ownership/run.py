"""Takes scenarios through two clusters, one step of each in a round, and compares the clusters at rest."""

import json
import time
from dataclasses import dataclass, field

from testbed.accepted import Accepted, applies_to
from testbed.client import Json
from testbed.difference import ABSENT, Difference, walk

from .clusters import Cluster
from .scenarios import HOME, Scenario

View = dict[str, Json]
# The seconds without a change after which the clusters are at rest, and the same while they differ.
REST, REST_APART = 0.6, 3.0
# The same while a namespace may still change. Both controllers wait five seconds before they look at it.
REST_TERMINATING = 12.0
ROUND_TIMEOUT = 120


@dataclass
class Trial:
    """One run of a scenario."""

    name: str
    prefix: str
    scenario: Scenario
    steps_taken: int = 0
    # The objects' names and their differences.
    found: list[tuple[str, Difference]] = field(default_factory=list)
    # Further differences would only follow from an earlier one.
    has_diverged: bool = False


def differences(ours: View, stock: View) -> list[tuple[str, Difference]]:
    """Compares the objects of a trial."""
    found = []
    for name in sorted(ours.keys() | stock.keys()):
        states = [view[name]["state"] if name in view else ABSENT for view in (ours, stock)]
        if states[0] != states[1]:
            found.append((name, Difference("object.state", *states)))
        else:
            found += [(name, it) for it in walk("object", ours[name], stock[name])]
    return found


def _is_waiting(item: Json) -> bool:
    return item["state"] == "terminating" and "foregroundDeletion" in item["finalizers"]


def _blocks_itself(view: View, name: str) -> bool:
    """Returns whether an object is on a cycle of foreground deletions that wait for each other."""
    waiting = {
        it["uid"]: {owner["uid"] for owner in it["ownerReferences"] if owner.get("blockOwnerDeletion")}
        for it in filter(_is_waiting, view.values())
    }
    uid = view.get(name, {}).get("uid")
    reached = waiting.get(uid, set())
    for _ in waiting:
        reached = reached.union(*(waiting.get(it, ()) for it in reached))
    return uid in reached


def context(name: str, ours: View, stock: View) -> str:
    """Returns the text in which the table's first column is searched."""
    references = [view.get(name, {}).get("ownerReferences", []) for view in (ours, stock)]
    our_uids, stock_uids = ([it["uid"] for it in owners] for owners in references)
    live = {it["uid"] for it in stock.values() if it["state"] == "live"}
    waiting = {it["uid"] for it in filter(_is_waiting, stock.values())}
    is_live = stock.get(name, {}).get("uid") in live
    marks = {
        "blocks itself": _blocks_itself(stock, name),
        "overlooked": is_live and waiting.intersection(stock_uids),
        "lost all owners": not is_live and not live.intersection(our_uids + stock_uids),
        "repeats an owner": any(our_uids.count(it) > 1 for it in live.difference(stock_uids)),
    }
    return "".join(f"({mark}) " for mark, holds in marks.items() if holds) + json.dumps(references[0], sort_keys=True)


class Run:
    """Two new clusters: ours, and the stock one."""

    def __init__(self, clusters: list[Cluster], accepted: Accepted) -> None:
        self._clusters, self._accepted = clusters, accepted

    def play(self, trials: list[Trial]) -> None:
        """Runs the trials, and adds their differences to them."""
        try:
            for cluster in reversed(self._clusters):
                cluster.start()
            for cluster in self._clusters:
                for trial in trials:
                    for step in trial.scenario.setup:
                        if not (answer := step.run(cluster, trial.prefix)).ok:
                            raise SystemExit(f"{trial.name}: {step.title}: {answer}")
                cluster.wait_for_collector()
            self._rest(trials)
            for _ in trials[0].scenario.steps:
                self._round([trial for trial in trials if not trial.has_diverged])
            if faults := [fault for cluster in self._clusters for fault in cluster.faults()]:
                raise SystemExit("\n".join(faults))
        finally:
            for cluster in self._clusters:
                cluster.stop()

    def _round(self, trials: list[Trial]) -> None:
        for trial in trials:
            step = trial.scenario.steps[trial.steps_taken]
            trial.steps_taken += 1
            statuses = [str(step.run(cluster, trial.prefix).status) for cluster in self._clusters]
            if statuses[0] != statuses[1]:
                trial.found.append(("the request", Difference("status", *statuses)))
        for trial, (ours, stock) in zip(trials, self._rest(trials), strict=True):
            trial.found += self._unexplained(ours, stock)
            trial.has_diverged = ours != stock or bool(trial.found)

    def _unexplained(self, ours: View, stock: View) -> list[tuple[str, Difference]]:
        """Returns the differences, unless one is accepted. The others may then follow from it."""

        def is_accepted(name: str, difference: Difference) -> bool:
            return bool(self._accepted.find(difference, applies_to(lambda: context(name, ours, stock))))

        found = differences(ours, stock)
        return [] if any(is_accepted(*it) for it in found) else found

    def _rest(self, trials: list[Trial]) -> list[list[View]]:
        """Waits until neither cluster changes, and returns both views of each trial."""
        begun = changed = time.monotonic()
        last: list[list[View]] = []
        rests, woken = list[float](), set[str]()
        while (now := time.monotonic()) < min(changed + max(rests, default=REST), begun + ROUND_TIMEOUT):
            time.sleep(0.2)
            views = [[cluster.view(trial.prefix) for cluster in self._clusters] for trial in trials]
            if views != last:
                last, changed, rests = views, time.monotonic(), [self._timeout(*both) for both in views]
                woken.clear()
            elif now > changed + REST:
                # The stock namespace controller backs off for up to a minute. Ours gets no such help.
                patch = {"metadata": {"annotations": {"owners.test/wake-up": str(now)}}}
                for trial, rest in zip(trials, rests, strict=True):
                    if rest == REST_TERMINATING and trial.prefix not in woken:
                        woken.add(trial.prefix)
                        self._clusters[1].call("PATCH", HOME.path(trial.prefix), patch)
        return last

    def _timeout(self, ours: View, stock: View) -> float:
        """Returns for how long a trial may still change."""
        homes = [it[HOME.name] for it in (ours, stock) if it.get(HOME.name, {}).get("state") == "terminating"]
        is_apart = bool(self._unexplained(ours, stock))
        if any(is_apart or not home["conditions"] for home in homes):
            return REST_TERMINATING
        return REST_APART if is_apart else REST
