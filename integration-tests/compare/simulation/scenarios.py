"""Seeded sequences of steps on a workload of each kind."""

import itertools
import random
import time
from collections.abc import Callable, Iterator
from typing import Any

from testbed.client import Json

from . import steps
from .clusters import NODES
from .steps import FIXED_POOL, Step, annotations, for_some, request
from .views import FREE_POOL, POOL

Move = Callable[[], Step]
FIRST, ALL = slice(1), slice(None)
# What a template's pods suffer from: their annotations, and members of their spec or of their container.
FAULTS: list[tuple[dict[str, str | None], Json, Json]] = [
    ({"ready": "false"}, {}, {}),
    ({"crash-loop": "true"}, {}, {}),
    ({"image-pull-error": "true"}, {}, {}),
    ({"start-delay": "1h"}, {}, {}),
    ({"stop-delay": "1h"}, {"terminationGracePeriodSeconds": 3600}, {}),
    ({}, {"schedulingGates": [{"name": "example.com/gate"}]}, {}),
    ({}, {"nodeSelector": {POOL: "none"}}, {}),
    ({}, {}, {"resources": {"requests": {"cpu": "1000"}}}),
    ({}, {}, {"resources": {"requests": {"memory": "9Ti"}, "limits": {"example.com/gpu": "1"}}}),
    ({}, {"volumes": [{"name": "missing", "persistentVolumeClaim": {"claimName": "missing"}}]}, {}),
    ({}, {}, {"envFrom": [{"configMapRef": {"name": "settings"}}]}),
]
CURED = annotations(dict.fromkeys(["ready", "crash-loop", "image-pull-error", "start-delay", "stop-delay"]))
# Half a day ago, so that no CronJob is due by the clock.
_PAST = time.gmtime(time.time() - 12 * 3600)


class Scenario:
    """Chooses the steps for one workload. It knows only what it has sent, so a seed always gives the same steps."""

    kind = ""

    def __init__(self, seed: str) -> None:
        self.random = random.Random(seed)
        self.name = "app"
        self.templates: list[Json] = []
        self._counter = itertools.count(1)
        # Steps that must come next.
        self._queue: list[Step] = []
        self._deck: list[Move] = []
        self._undoings: list[Step] = []

    def spec(self) -> Json:
        """Returns the spec of a new workload."""
        raise NotImplementedError

    def setup(self) -> list[Step]:
        """Returns what must be done before any scenario begins, because all of them can see it."""
        return []

    def moves(self) -> list[Move]:
        """Returns what can happen next. A move that is listed twice happens twice as often."""
        return [self.delete, self.delete_pod, self.release_pod, self.cure, self.restrict, self.lift, self.protect]

    def steps(self, count: int) -> list[Step]:
        """Returns the first steps."""
        self._queue.insert(0, self.create())
        chosen = []
        for _ in range(count):
            if not self._deck:
                self._deck = self.random.sample(self.moves(), len(self.moves()))
            chosen.append(self._queue.pop(0) if self._queue else self._deck.pop()())
        return chosen

    def pick(self, *choices: Any) -> Any:
        """Returns one of its arguments."""
        return self.random.choice(choices)

    def template(self, fault_rate: float) -> Json:
        """Returns a new template, with an image of its own."""
        marks, spec, container = self.pick(*FAULTS) if self.random.random() < fault_rate else ({}, {}, {})
        container = {"name": "app", "image": f"v{len(self.templates) + 1}"} | container
        spec = {"nodeSelector": {POOL: self.pick(FIXED_POOL, FIXED_POOL, FREE_POOL)}, "containers": [container]} | spec
        self.templates.append({"metadata": annotations(marks)["metadata"] | {"labels": {"app": "app"}}, "spec": spec})
        return self.templates[-1]

    def patch(self, **spec: Any) -> Step:
        """Changes members of the spec."""
        return request("PATCH", self.kind, self.name, {"spec": spec})

    def create(self) -> Step:
        return request("POST", self.kind, "", {"metadata": {"name": self.name}, "spec": self.spec()})

    def delete(self) -> Step:
        policy = self.pick("Background", "Foreground", "Orphan")
        self._queue.insert(0, self.create())
        return request("DELETE", self.kind, self.name, {"propagationPolicy": policy})

    def delete_pod(self) -> Step:
        return steps.delete_first_pod()

    def release_pod(self) -> Step:
        return for_some("PATCH", "Pod", FIRST, {"metadata": {"labels": {"app": "released"}}})

    def cure(self) -> Step:
        return for_some("PATCH", "Pod", ALL, CURED).then(steps.config_map("settings"))

    def restrict(self) -> Step:
        """Makes admission refuse further pods, and then needs one."""
        if self.pick(True, False):
            step, undoing = steps.pod_security("restricted"), steps.pod_security("privileged")
        else:
            quota = {"metadata": {"name": "pods"}, "spec": {"hard": {"pods": str(self.pick(0, 2))}}}
            step, undoing = request("POST", "ResourceQuota", "", quota), request("DELETE", "ResourceQuota", "pods")
        self._undoings.append(undoing)
        self._queue += [self.need_pods(), self.lift()][: self.pick(1, 2)]
        return step

    def need_pods(self) -> Step:
        return self.delete_pod()

    def lift(self) -> Step:
        if not self._undoings:
            return self.need_pods()
        return self._undoings.pop().then(steps.WAKE_UP)

    def protect(self) -> Step:
        spec = {"minAvailable": 9, "selector": {"matchLabels": {"app": "app"}}}
        return request("POST", "PodDisruptionBudget", "", {"metadata": {"name": "app"}, "spec": spec})


class LongRunning(Scenario):
    """A workload whose pods keep running, and whose template can change."""

    def spec(self) -> Json:
        # The template of an earlier workload lets the new one adopt what that left.
        template = self.templates[-1] if self.templates and self.pick(True, False) else self.template(0.25)
        return {"selector": {"matchLabels": {"app": "app"}}, "template": template} | self.options()

    def options(self) -> Json:
        """Returns the kind's own members of a spec."""
        return {"replicas": self.pick(1, 2, 3)}

    def moves(self) -> list[Move]:
        return [*super().moves(), self.update, self.update, self.update, self.undo, self.fail_pod]

    def _set_template(self, template: Json) -> Step:
        return request("PATCH", self.kind, self.name, [{"op": "replace", "path": "/spec/template", "value": template}])

    def update(self) -> Step:
        return self._set_template(self.template(0.5))

    def undo(self) -> Step:
        return self._set_template(self.pick(*self.templates[:-1])) if len(self.templates) > 1 else self.update()

    def fail_pod(self) -> Step:
        return for_some("PATCH", "Pod", FIRST, annotations({"ready": "false"}))

    def scale(self) -> Step:
        return self.patch(replicas=self.pick(0, 1, 2, 4, 5))


class ReplicaSet(LongRunning):
    kind = "ReplicaSet"

    def moves(self) -> list[Move]:
        return [*super().moves(), self.scale, self.scale, self.scale, self.add_pod]

    def add_pod(self) -> Step:
        pod = self.template(0.5)
        return request("POST", "Pod", "", pod | {"metadata": pod["metadata"] | {"name": f"stray{next(self._counter)}"}})


class Deployment(LongRunning):
    kind = "Deployment"

    def options(self) -> Json:
        limits = [{"maxSurge": 0, "maxUnavailable": 1}, {"maxSurge": "50%", "maxUnavailable": "50%"}, {"maxSurge": 2}]
        strategy = self.pick({}, {"type": "Recreate"}, *({"rollingUpdate": it} for it in limits))
        return super().options() | {"strategy": strategy, "revisionHistoryLimit": self.pick(0, 1, 10, 10)}

    def moves(self) -> list[Move]:
        return [*super().moves(), self.scale, self.scale, self.pause, self.explain, self.delete_set, self.hurry]

    def pause(self) -> Step:
        self._queue += [self.pick(self.update, self.scale)(), self.patch(paused=False)]
        return self.patch(paused=True)

    def explain(self) -> Step:
        cause = {"kubernetes.io/change-cause": f"change {next(self._counter)}"}
        return request("PATCH", self.kind, self.name, {"metadata": {"annotations": cause}})

    def delete_set(self) -> Step:
        return for_some("DELETE", "ReplicaSet", slice(-1, None))

    def hurry(self) -> Step:
        self._queue.append(self.patch(progressDeadlineSeconds=600))
        return self.patch(progressDeadlineSeconds=1)


class StatefulSet(LongRunning):
    kind = "StatefulSet"

    def options(self) -> Json:
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        retention = {when: self.pick("Retain", "Delete") for when in ("whenDeleted", "whenScaled")}
        if retention["whenDeleted"] == "Delete":
            # The stock controller reports a new pod as failed if taking over its claim conflicts with the binder.
            self._queue.append(self.patch(persistentVolumeClaimRetentionPolicy=retention))
        return super().options() | {
            "serviceName": "app",
            "podManagementPolicy": self.pick("OrderedReady", "Parallel"),
            "updateStrategy": self.pick({}, {}, {"type": "OnDelete"}, {"rollingUpdate": {"partition": 1}}),
            "volumeClaimTemplates": self.pick([], [{"metadata": {"name": "data"}, "spec": claim}]),
            "persistentVolumeClaimRetentionPolicy": retention | {"whenDeleted": "Retain"},
            "revisionHistoryLimit": self.pick(0, 1, 10),
        }

    def moves(self) -> list[Move]:
        return [*super().moves(), self.scale, self.scale, self.partition, self.shift]

    def partition(self) -> Step:
        return self.patch(updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"partition": self.pick(0, 2)}})

    def shift(self) -> Step:
        return self.patch(ordinals={"start": self.pick(1, 2)})


class DaemonSet(LongRunning):
    kind = "DaemonSet"

    def template(self, fault_rate: float) -> Json:
        template = super().template(fault_rate)
        if self.pick(True, False):
            del template["spec"]["nodeSelector"]
        return template

    def options(self) -> Json:
        limits = [{"maxUnavailable": "50%"}, {"maxSurge": 1, "maxUnavailable": 0}]
        strategy = self.pick({}, {"type": "OnDelete"}, *({"rollingUpdate": it} for it in limits))
        return {"updateStrategy": strategy, "revisionHistoryLimit": self.pick(0, 1, 10)}


class Job(Scenario):
    kind = "Job"

    def spec(self) -> Json:
        template = self.template(0.15)
        marks = self.pick({}, {"exit-code": "3"}, {"run-for": "forever"}, {"run-for": "forever"})
        template["metadata"]["annotations"] |= annotations(marks)["metadata"]["annotations"]
        template["spec"]["restartPolicy"] = "Never"
        # Pods that fail at the same time race with the end of their Job.
        parallelism = 1 if "exit-code" in marks else self.pick(1, 2, 3)
        indexed = {"completionMode": "Indexed", "completions": 3}
        rule = {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [3]}}
        options = self.pick(
            {},
            {"completions": 3},
            {"completions": 2, "suspend": True},
            {"completions": 2, "ttlSecondsAfterFinished": 0},
            {"completions": 2, "backoffLimit": 1},
            {"backoffLimit": 6, "podFailurePolicy": {"rules": [rule]}},
            indexed,
            indexed | {"backoffLimit": 9, "backoffLimitPerIndex": 0, "maxFailedIndexes": self.pick(1, 3)},
            indexed | {"parallelism": 1, "successPolicy": {"rules": [{"succeededCount": 2}]}},
        )
        return dict({"template": template, "parallelism": parallelism, "backoffLimit": 0} | options)

    def moves(self) -> list[Move]:
        return [*super().moves(), *[self.another] * 5, self.finish, self.finish, self.fail, self.suspend, self.adjust]

    def another(self) -> Step:
        self.name = f"app{next(self._counter)}"
        return self.create()

    def need_pods(self) -> Step:
        return self.another()

    def finish(self) -> Step:
        return for_some("PATCH", "Pod", ALL, annotations({"run-for": None}))

    def fail(self) -> Step:
        return for_some("PATCH", "Pod", slice(-1, None), annotations({"run-for": None, "exit-code": "3"}))

    def suspend(self) -> Step:
        self._queue.append(self.patch(suspend=False))
        return self.patch(suspend=True)

    def adjust(self) -> Step:
        return self.patch(**self.pick({"parallelism": 0}, {"parallelism": 4}, {"activeDeadlineSeconds": 1}))


class CronJob(Job):
    kind = "CronJob"

    def spec(self) -> Json:
        return {
            "schedule": f"0 {_PAST.tm_hour} * * *",
            "timeZone": "UTC",
            "concurrencyPolicy": self.pick("Allow", "Forbid", "Replace"),
            "successfulJobsHistoryLimit": self.pick(0, 1, 3),
            "startingDeadlineSeconds": self.pick(None, None, None, 86_400, 60),
            "jobTemplate": {"metadata": {"labels": {"app": "app"}}, "spec": super().spec()},
        }

    def create(self) -> Step:
        status = {"status": {"lastScheduleTime": time.strftime("%Y-%m-%dT%H:00:00Z", _PAST)}}
        return super().create().then(request("PATCH", self.kind, f"{self.name}/status", status)).then(self.another())

    def _make_overdue(self) -> Step:
        """Suspends the CronJob, and moves its schedule to a later minute of the past."""
        return self.patch(suspend=True, schedule=f"{next(self._counter) % 60} {_PAST.tm_hour} * * *")

    def another(self) -> Step:
        return self._make_overdue().then(self.patch(suspend=False))

    def suspend(self) -> Step:
        self._queue.append(self.patch(suspend=False))
        return self._make_overdue()

    def adjust(self) -> Step:
        return for_some("DELETE", "Job", slice(-1, None), {"propagationPolicy": "Background"})


KINDS = {scenario.kind.lower(): scenario for scenario in (Deployment, StatefulSet, DaemonSet, Job, CronJob, ReplicaSet)}


def node_steps() -> Iterator[Step]:
    """Yields what happens to the nodes, which all scenarios see."""
    for node, spare in itertools.cycle([NODES[:2], NODES[1::-1]]):
        yield steps.drain(node, spare)
        yield steps.node_readiness(spare, is_ready=False)
        yield steps.node_readiness(spare, is_ready=True)
