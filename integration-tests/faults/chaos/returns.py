"""Objects that are created and deleted while an etcd leader is paused. None may come back when it wakes."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

from testbed.client import Client, Endpoint, Response, until
from testbed.processes import START_TIMEOUT, EtcdMember
from testbed.report import Report

from .checks import Check
from .objects import CONFIG_MAPS

NAMESPACE = "default"
OBJECTS = 30
# Longer than etcd's own timeout of 7 s, after which a follower reports a failure, and shorter than a request's.
PAUSE = 12
# A create waits for up to 60 s, and a client that gave up earlier would not be protected.
CLIENT_TIMEOUT = 70
# How long the woken member gets to propose what it has held back.
AFTERMATH = 3


def check_paused_leader(leader: EtcdMember, endpoints: list[Endpoint], report: Report) -> None:
    """Pauses the leader while clients create objects, repeat what fails, and delete them."""
    names = [f"brief-{time.monotonic_ns()}-{i}" for i in range(OBJECTS)]
    leader.send(signal.SIGSTOP)
    with ThreadPoolExecutor(OBJECTS) as pool:
        uses = [pool.submit(_use, endpoints[i % len(endpoints)], name) for i, name in enumerate(names)]
        time.sleep(PAUSE)
        woken = time.monotonic()
        leader.send(signal.SIGCONT)
    for create in (create for use in uses for create in use.result()):
        if create.end >= woken:
            report.count("creates that waited for a paused leader")
        elif create.unknown:
            # Whether such a create comes back depends on etcd's version, and on a race in it.
            report.violation(Check.RETURNED, f"a create was given up while {leader.name} could apply it: {create}")
    time.sleep(AFTERMATH)
    client = Client(timeout=START_TIMEOUT)
    for name in names:
        if client.request(endpoints[0], "GET", CONFIG_MAPS.path(name, NAMESPACE)).ok:
            report.violation(Check.RETURNED, f"{name} is back after its deletion")


def _use(endpoint: Endpoint, name: str) -> list[Response]:
    """Creates an object and deletes it. Returns the answers to the creates."""
    client = Client(timeout=CLIENT_TIMEOUT)
    creates: list[Response] = []

    def create() -> bool:
        body = CONFIG_MAPS.object({"name": name})
        creates.append(client.request(endpoint, "POST", CONFIG_MAPS.path(namespace=NAMESPACE), body))
        return creates[-1].status in (201, 409)

    def delete() -> bool:
        return client.request(endpoint, "DELETE", CONFIG_MAPS.path(name, NAMESPACE)).status in (200, 404)

    if not until(create, 2 * CLIENT_TIMEOUT) or not until(delete, CLIENT_TIMEOUT):
        raise RuntimeError(f"{name} cannot be created and deleted: {creates[-1]}")
    return creates
