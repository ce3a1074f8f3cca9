"""Takes scenarios through two clusters, one step of each in a round, and compares the clusters at rest."""

import argparse
import tempfile
import time
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path

from testbed.accepted import Accepted, applies_to
from testbed.difference import Difference
from testbed.processes import write_server_files

from .clusters import Cluster
from .scenarios import node_steps
from .steps import Step, prepare_nodes
from .views import View, differences

# The seconds without a change after which the clusters are at rest. The stock Job controller waits one second.
REST = 1.3
# The same while they differ, and while the stock programs may be waiting to replace up to three failed pods of a
# Job, or to try a pod again.
REST_APART, REST_IN_BACKOFF = 3.0, 45.0
ROUND_TIMEOUT = 120
# The nodes change after this many steps of each scenario.
NODE_PERIOD = 3


@dataclass
class Trial:
    """One run of a scenario, in a namespace of its own."""

    scenario: str
    namespace: str
    steps: list[Step]
    setup: list[Step] = field(default_factory=list)
    history: list[str] = field(default_factory=list)
    # For each difference, its object and the number of steps before it.
    found: dict[Difference, tuple[str, int]] = field(default_factory=dict)
    # The clusters no longer have the same objects, so further differences would only follow from that.
    has_diverged: bool = False


class Run:
    """Two new clusters."""

    def __init__(self, arguments: argparse.Namespace, accepted: Accepted) -> None:
        directory = Path(tempfile.mkdtemp(dir=arguments.out)).resolve()
        write_server_files(directory)
        self._accepted, self._arguments = accepted, arguments
        self._clusters = [Cluster(name, directory, arguments.server.resolve()) for name in ("ours", "stock")]
        self._clusters[1].add_stock_programs(arguments.peers, arguments.manager_flag)
        if arguments.stock_against_stock:
            self._clusters[0].add_stock_programs(arguments.peers, [])
        self.objects = self.events = 0

    def play(self, trials: list[Trial]) -> None:
        """Runs the trials, and adds their differences to them. The first is for the nodes, and has no steps."""
        try:
            self._start(trials)
            changes = node_steps()
            for number in range(len(trials[-1].steps)):
                self._round(trials, [(trial, trial.steps[number]) for trial in trials[1:]])
                if number % NODE_PERIOD == NODE_PERIOD - 1:
                    step = next(changes)
                    for trial in trials[1:]:
                        trial.history.append(step.title)
                    self._round(trials, [(trials[0], step)])
            if faults := [fault for cluster in self._clusters for fault in cluster.faults()]:
                raise SystemExit("\n".join(faults))
            if self._arguments.hand_over:
                self._hand_over([trial for trial in trials if not trial.has_diverged])
        finally:
            for cluster in self._clusters:
                cluster.stop()

    def _start(self, trials: list[Trial]) -> None:
        for cluster in reversed(self._clusters):
            cluster.start()
        for cluster in self._clusters:
            prepare_nodes(cluster)
            cluster.wait_for_leaders()
            for trial in trials[1:]:
                cluster.call("POST", "/api/v1/namespaces", {"metadata": {"name": trial.namespace}})
                for step in trial.setup:
                    step.run(cluster, trial.namespace)
        for cluster in self._clusters:
            for trial in trials[1:]:
                cluster.wait_for(f"/api/v1/namespaces/{trial.namespace}/serviceaccounts/default")
                cluster.wait_for(f"/api/v1/namespaces/{trial.namespace}/configmaps/kube-root-ca.crt")

    def _round(self, trials: list[Trial], steps: list[tuple[Trial, Step]]) -> None:
        for trial, step in steps:
            if not trial.has_diverged:
                trial.history.append(step.title)
                ours, stock = (str(step.run(cluster, trial.namespace)) for cluster in self._clusters)
                if ours != stock:
                    trial.found[Difference("refused requests", ours, stock)] = "", len(trial.history)
        trials = [trial for trial in trials if not trial.has_diverged]
        for trial, views in zip(trials, self._rest(trials), strict=True):
            for difference, name in self._new_differences(trial, views).items():
                trial.found[difference] = name, len(trial.history)
                trial.has_diverged |= difference.place.endswith(" count")
            self.objects += sum(map(len, views[1].objects.values()))
            self.events += sum(map(len, views[1].events.values()))

    def _hand_over(self, trials: list[Trial]) -> None:
        """Lets each cluster's controllers give way to the other kind, which must replace no pod and no revision."""

        def identities(cluster: Cluster, trial: Trial, kind: str) -> list[str]:
            return sorted(item["metadata"]["uid"] for item in cluster.objects(trial.namespace, kind))

        cases = list(product(self._clusters, trials, ["Pod", "ReplicaSet", "ControllerRevision", "Job"]))
        before = [identities(*case) for case in cases]
        for cluster in self._clusters:
            cluster.hand_over(self._arguments.peers)
        self._rest(trials)
        for (cluster, trial, kind), earlier in zip(cases, before, strict=True):
            if (now := identities(cluster, trial, kind)) != earlier:
                difference = Difference(f"{kind}s after {cluster.server.name} handed over", str(now), str(earlier))
                trial.found[difference] = "", len(trial.history)

    def _rest(self, trials: list[Trial]) -> list[list[View]]:
        """Waits until neither cluster changes, and returns both views of each trial."""
        begun = changed = time.monotonic()
        last: list[list[View]] = []
        rest, apart, woken = REST, list[Trial](), set[str]()
        while (now := time.monotonic()) < min(changed + rest, begun + ROUND_TIMEOUT):
            time.sleep(0.2)
            views = [[cluster.view(trial.namespace) for cluster in self._clusters] for trial in trials]
            if views != last:
                last, changed = views, now
                apart = [trial for trial, both in zip(trials, views, strict=True) if self._new_differences(trial, both)]
                rest = max(map(self._patience, apart), default=REST)
            elif now > changed + REST:
                # The stock controllers overlook some changes until their next resync. Ours get no such help.
                for namespace in {trial.namespace for trial in apart} - woken:
                    woken.add(namespace)
                    self._clusters[1].wake_up(namespace)
        return last

    def _patience(self, trial: Trial) -> float:
        """Returns for how long the stock cluster may still catch up."""
        jobs, pods = (self._clusters[1].objects(trial.namespace, kind) for kind in ("Job", "Pod"))
        for job in jobs:
            own = [pod for pod in pods if pod["metadata"].get("labels", {}).get("job-name") == job["metadata"]["name"]]
            has_failures = job["status"].get("failed") or any(pod["status"]["phase"] == "Failed" for pod in own)
            if has_failures and not job["status"].get("conditions", {}).keys() & {"Complete", "Failed"}:
                return REST_IN_BACKOFF
        bound = {
            it["metadata"]["name"]
            for it in self._clusters[0].objects(trial.namespace, "Pod")
            if "nodeName" in it["spec"]
        }
        is_overlooked = any("nodeName" not in it["spec"] and it["metadata"]["name"] in bound for it in pods)
        return REST_IN_BACKOFF if is_overlooked else REST_APART

    def _new_differences(self, trial: Trial, views: list[View]) -> dict[Difference, str]:
        applies = applies_to(lambda: "\n".join(trial.history))
        return {
            difference: name
            for difference, name in differences(*views).items()
            if difference not in trial.found and not self._accepted.find(difference, applies)
        }
