"""Requests whose answer never changes during a run. A server may refuse them, but not answer them differently."""

from .checks import Check
from .objects import CONFIG_MAPS, FORBIDDEN_NAME, WIDGETS
from .workload import Worker


class Prober(Worker):
    """Asks as a service account whose rights come from a role, often enough to meet a server that is starting."""

    interval = 0.03

    def step(self) -> None:
        match self.random.randrange(4):
            case 0:
                response = self.request("GET", "/apis")
                self.expect_no((401, 403, 404), response, "discovery")
                groups = [group["name"] for group in response.body.get("groups", [])]
                if response.ok and WIDGETS.group not in groups and not response.endpoint.is_go:
                    self.context.report.violation(Check.FALSE_ANSWER, f"discovery lacks {WIDGETS.group}: {response}")
            case 1:
                body = CONFIG_MAPS.object({"name": FORBIDDEN_NAME})
                response = self.request("POST", f"{CONFIG_MAPS.path()}?dryRun=All", body)
                self.expect_no((201, 401, 403, 404), response, "a create that a policy denies")
            case _:
                response = self.request("GET", WIDGETS.path("probe"))
                self.expect_no((401, 403, 404), response, "a custom resource that exists")
