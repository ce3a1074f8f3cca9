"""Concurrent writers, during a change of a schema or a kill."""

import copy
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from testbed.client import Json, Response, until
from testbed.definitions import UNPROTECTED

from . import definitions, schemas
from .api import CONFIG_MAPS, SECRETS, TIMEOUT, Api, Key, Resource, Write
from .model import LABEL
from .violation import Check, require
from .workload import WRITERS, Workload

THREADS = 4
WRITES_PER_THREAD = 6


def change_schema(workload: Workload, *, concurrently: bool) -> None:
    """Changes the schema of a custom resource, and perhaps its storage version."""
    random, model = workload.random, workload.model
    resource = random.choice(workload.custom_resources())
    key, old = definitions.key_of(resource), model.schema(resource)
    new, changes = schemas.changed(random, old)
    versions, edition = copy.deepcopy(model.entries[key].item["spec"]["versions"]), workload.number()
    storage = random.choice(versions)
    for version in versions:
        definitions.fields_of(version).update(spec=new, edition=definitions.edition(edition))
        version["storage"] = version is storage
    change = workload.touch(key)
    change.body["metadata"]["annotations"] = dict(UNPROTECTED)
    change.body["spec"] = {"versions": versions}
    probe = workload.creation(resource, {"metadata": {"name": "probe"}, "edition": edition}, WRITERS)
    workload.report.log(f"- schema of {resource.plural}: {', '.join(changes)}")
    for name in changes:
        workload.report.count(f"schema: {name}")
    answers: list[Response] = []

    def send_change() -> None:
        answers.append(workload.api.send(change))
        require(answers[0].ok, Check.WRITE, f"{change}: {answers[0]}")

        def is_served() -> bool:
            answers.append(workload.api.send(probe, dry_run=True))
            return answers[-1].ok

        require(until(is_served, TIMEOUT, 0.005), Check.WRITE, f"{key} keeps its old schema: {answers[-1]}")

    outcomes = _during(workload, [resource] if concurrently else [], send_change, retry_for=TIMEOUT)
    workload.acknowledge(change, answers[0])
    for write, response in outcomes:
        require(response.ok, Check.WRITE, f"{write}, during a change of the schema: {response}")
        possible = [old] * (response.start < answers[-1].end) + [new] * (response.end > answers[0].start)
        workload.report.count("write during a change of its schema", len(possible) - 1)
        model.record(write, response.body, possible)


def kill_writers(workload: Workload, kill: Callable[[], None], start: Callable[[], None]) -> None:
    """Kills the server during writes. Each that was not acknowledged has to take effect wholly or not at all."""
    resources = [CONFIG_MAPS, SECRETS, workload.random.choice(workload.custom_resources())]
    outcomes = _during(workload, resources, kill, retry_for=0)
    start()
    for write, response in outcomes:
        require(response.ok or response.refused or not response.status, Check.WRITE, f"{write}: {response}")
        if not response.ok:
            now = workload.api.request("GET", write.key.path)
            if write.method == "DELETE":
                applied = now.status == 404
            else:
                applied = now.ok and _label(now.body) == _label(write.body)
            require(not (applied and response.refused), Check.WRITE, f"{write} was refused, and took effect")
            workload.report.count(f"write in flight: {'applied' if applied else 'not applied'}", not response.refused)
            if not applied:
                continue
            response = now
        workload.model.record(write, response.body)


def _label(item: Json) -> str:
    return str(item["metadata"]["labels"][LABEL])


def _during(
    workload: Workload, resources: list[Resource], event: Callable[[], None], retry_for: float
) -> list[tuple[Write, Response]]:
    """Calls `event` while threads write. Each thread has its own objects, and stops at its first failure."""
    # What earlier writers left has been through a step by now.
    for key in [key for key in workload.model.entries if key.namespace == WRITERS][: -THREADS * 2]:
        workload.delete(key)
    plans = [_plan(workload, resources) for _ in range(THREADS if resources else 0)]
    head_start = workload.random.randint(1, THREADS * 2) if plans else 0
    connected, answered = threading.Barrier(len(plans) + 1, timeout=TIMEOUT), threading.Semaphore(0)

    def send(plan: list[Write]) -> list[tuple[Write, Response]]:
        api, outcomes = Api(workload.api.endpoint, retry_for), []
        api.request("GET", "/version")
        connected.wait()
        for write in plan:
            outcomes.append((write, api.send(write)))
            answered.release()
            if not outcomes[-1][1].ok:
                break
        return outcomes

    with ThreadPoolExecutor(THREADS) as pool:
        threads = [pool.submit(send, plan) for plan in plans]
        connected.wait()
        all(answered.acquire(timeout=TIMEOUT) for _ in range(head_start))
        event()
        return [outcome for thread in threads for outcome in thread.result()]


def _plan(workload: Workload, resources: list[Resource]) -> list[Write]:
    random, plan = workload.random, []
    keys: list[Key] = []
    for _ in range(WRITES_PER_THREAD):
        action = random.random()
        if action < 0.6 or not keys:
            resource = random.choice(resources)
            item: Json = {"metadata": {"name": f"item-{workload.number()}"}}
            item |= (
                {"spec": schemas.value(random)}
                if resource.custom
                else {"data": {"a": "abcd" * 4 ** random.randrange(8)}}
            )
            plan.append(workload.creation(resource, item, WRITERS))
            keys.append(plan[-1].key)
        elif action < 0.9:
            plan.append(workload.edit(random.choice(keys)))
        else:
            plan.append(Write("DELETE", keys.pop(random.randrange(len(keys)))))
    return plan
