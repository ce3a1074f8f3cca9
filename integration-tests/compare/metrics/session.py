"""A server under the workload."""

import http.client
import json
from collections.abc import Callable
from pathlib import Path

from testbed.client import ADMIN_TOKEN, HOST, TLS, Client, Json, Response, until
from testbed.processes import ApiServer

from .backend import Backend
from .exposition import Family, Scrape, parse

TIMEOUT = 120
# Each user's token is their name. The authorization webhook fails for the last one.
USERS = ["rejected", "queued", "nobody", "refuse"]


def bearer(user: str) -> dict[str, str]:
    """Returns the header of one of the users."""
    return {"Authorization": f"Bearer {user}"}


class Session:
    """Starts a server as a cluster runs it: on etcd, and without controllers."""

    def __init__(self, name: str, directory: Path, binary: Path, flags: list[str]) -> None:
        self.backend = Backend(directory)
        self._client = Client(timeout=TIMEOUT)
        cluster = {"server": self.backend.client_config["url"], "certificate-authority": "tls.crt"}
        kubeconfig = {
            "clusters": [{"name": "a", "cluster": cluster}],
            "users": [{"name": "a", "user": {}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "current-context": "a",
        }
        (directory / f"{name}-webhook.json").write_text(json.dumps(kubeconfig))
        flags = [
            *flags,
            f"--etcd-prefix=/{name}",
            "--etcd-count-metric-poll-period=3s",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/29",
            "--service-node-port-range=30000-30002",
            "--authorization-mode=Webhook",
            f"--authorization-webhook-config-file={name}-webhook.json",
            f"--authentication-token-webhook-config-file={name}-webhook.json",
            "--disabled-metrics=apiserver_rerouted_request_total",
            # One share is then one seat.
            "--max-requests-inflight=10",
            # A request waits in a queue for a quarter of this.
            "--request-timeout=4m",
        ]
        self.server = ApiServer(name, directory, binary, flags)
        self.server.start()

    def ask(self, request: str, body: Json | None = None, headers: dict[str, str] | None = None) -> Response:
        """Sends a request, such as `GET /api`."""
        method, path = request.split()
        return self._client.request(self.server.endpoint, method, path, body, headers)

    def expect(self, code: int, request: str, body: Json | None = None, headers: dict[str, str] | None = None) -> None:
        """Sends a request, and ends the run if it gets another status."""
        response = self.ask(request, body, headers)
        if response.status != code:
            raise SystemExit(f"{request}: expected {code}, but {response}")

    def begin(
        self, request: str, body: Json | None = None, headers: dict[str, str] | None = None
    ) -> http.client.HTTPSConnection:
        """Sends a request on a connection of its own, and does not wait for the response."""
        method, path = request.split()
        connection = http.client.HTTPSConnection(HOST, self.server.endpoint.port, timeout=TIMEOUT, context=TLS)
        headers = bearer(ADMIN_TOKEN) | {"Content-Type": "application/json"} | (headers or {})
        connection.request(method, path, json.dumps(body) if body else None, headers)
        return connection

    def wait(self, what: str, holds: Callable[[], object]) -> None:
        """Polls until a condition holds, and ends the run if it never does."""
        if not until(lambda: self._check_alive() and holds(), TIMEOUT, 0.3):
            raise SystemExit(f"{self.server.name}: timed out waiting for {what}\n{self.server.log()}")

    def _check_alive(self) -> bool:
        if self.server.crashed():
            raise SystemExit(f"{self.server.name} has exited:\n{self.server.log()}")
        return True

    def scrape(self) -> Scrape:
        """Returns the current metrics."""
        return parse(self.ask("GET /metrics").content.decode())

    def total(self, family: str, **labels: str) -> float:
        """Returns the sum of a family's series that have these labels."""
        values = self.scrape().get(family, Family()).values
        return sum(value for series, value in values.items() if labels.items() <= set(series))
