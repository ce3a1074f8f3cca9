"""The family in which others than the administrator send the requests, and audit events are compared."""

from ...case import Case
from ...material import Resource
from . import pod_security
from .requests import Requests
from .world import DATA, World

FIXTURES = DATA["fixtures"]
REQUESTS = 400
REQUESTS_AFTER_CHANGE = 100


def authorization(case: Case, resources: list[Resource]) -> None:
    """Draws a world and sends its users' requests. Then withdraws some of its grants, and sends more."""
    world = World(case, resources)
    world.build()
    requests = Requests(case, world)
    for _ in range(REQUESTS):
        requests.send(may_impersonate=True)
    world.change()
    # The Go server caches constrained impersonation for ten seconds.
    for _ in range(REQUESTS_AFTER_CHANGE):
        requests.send(may_impersonate=False)


CASES = {"authorization": authorization, "pod security": pod_security.pod_security}
