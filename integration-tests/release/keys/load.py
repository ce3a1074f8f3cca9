"""Clients that keep calling the server, the aggregated server, the scheduler and the kubelet."""

import contextlib
import http.client
import json
import ssl
import threading
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from testbed.client import TLS, Json

BALANCER = "192.0.2.99:6443"
ROBOT = "/api/v1/namespaces/default/serviceaccounts/robot"
LAMPS = "/apis/sample.test/v1/lamps"
# An address and a path of each program that authenticates clients. The scheduler stands for a Go aggregated server.
PARTIES = {
    "server": (BALANCER, "/api"),
    "aggregated server": ("127.0.0.1:7443", LAMPS),
    "scheduler": ("127.0.0.1:10259", "/configz"),
    "kubelet": ("192.0.2.11:10250", "/healthz"),
}
TARGETS = PARTIES | {
    "aggregated API": (BALANCER, LAMPS),
    "pod's log": (BALANCER, "/api/v1/namespaces/default/pods/idle-0/log"),
}
# The targets to which the load presents each credential.
CALLS = {
    "admin": ["write", "new token", "aggregated API", "pod's log"],
    "token": list(PARTIES),
    "proxy": ["server", "aggregated server", "scheduler"],
}


@dataclass
class Credential:
    """A client certificate or a token. It stays usable when its files are replaced."""

    tls: ssl.SSLContext = TLS
    headers: dict[str, str] = field(default_factory=dict)

    @staticmethod
    def of_files(stem: Path, headers: dict[str, str]) -> "Credential":
        """Loads `STEM.crt` and `STEM.key`."""
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
        tls.load_cert_chain(f"{stem}.crt", f"{stem}.key")
        return Credential(tls, headers)

    @staticmethod
    def of_token(token: str) -> "Credential":
        """Wraps a bearer token."""
        return Credential(headers={"Authorization": f"Bearer {token.strip()}"})

    def ask(self, target: str) -> int:
        """Returns the status of a request to a target, or 0 if there was no answer."""
        if target == "write":
            return self._send("PATCH", BALANCER, ROBOT, {"metadata": {"annotations": {"at": str(time.time())}}})[0]
        if target == "new token":
            # Another replica than the one that signs it may get it.
            status, body = self._send("POST", BALANCER, f"{ROBOT}/token", {"spec": {}})
            return Credential.of_token(json.loads(body)["status"]["token"]).ask("server") if status == 201 else status
        return self._send("GET", *TARGETS[target], None)[0]

    def _send(self, method: str, address: str, path: str, body: Json | None) -> tuple[int, bytes]:
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = self.headers | {"Content-Type": media_type}
        # Each request has a new connection, so that certificates are verified again.
        with contextlib.closing(http.client.HTTPSConnection(address, timeout=20, context=self.tls)) as connection:
            try:
                connection.request(method, path, json.dumps(body) if body else None, headers)
                answer = connection.getresponse()
                return answer.status, answer.read()
            except (OSError, http.client.HTTPException):
                return 0, b""


@dataclass
class Call:
    """One request of the load, with Unix times."""

    client: str
    start: float
    end: float
    status: int


class Load:
    """Calls every target in `CALLS` with the current `credentials`, and reads the pod's own record."""

    def __init__(self, credentials: dict[str, Credential], pod_log: Path) -> None:
        self.credentials = credentials
        self._pod_log = pod_log
        self._calls: list[Call] = []
        self._clients = {"pod"}
        for name, targets in CALLS.items():
            for target in targets:
                self._clients.add(f"{name} at {target}")
                threading.Thread(target=self._repeat, args=(name, target), daemon=True).start()

    def _repeat(self, name: str, target: str) -> None:
        while True:
            start = time.time()
            status = self.credentials[name].ask(target)
            self._calls.append(Call(f"{name} at {target}", start, time.time(), status))
            time.sleep(0.2)

    def calls(self, since: float, outages: list[tuple[float, float]]) -> list[Call]:
        """Returns the requests since a time, except those that met an outage."""
        lines = [line.split() for line in self._pod_log.read_text().split("\n")[:-1]]
        # The pod's clock has whole seconds.
        calls = self._calls + [Call("pod", int(start), int(end) + 1, int(status)) for start, end, status in lines]
        return [it for it in calls if it.start >= since and not any(it.start < b and a < it.end for a, b in outages)]

    def failures(self, since: float, outages: list[tuple[float, float]]) -> Counter[str]:
        """Counts the failed ones among those requests."""
        return Counter(f"{it.client}: {it.status}" for it in self.calls(since, outages) if it.status != 200)

    def ailing(self) -> set[str]:
        """Returns the clients that have had a failure or no answer in the last five seconds."""
        calls = self.calls(time.time() - 5, [])
        return {it.client for it in calls if it.status != 200} | (self._clients - {it.client for it in calls})
