"""Starts the two servers with equal flags."""

import json
import os
import re
import resource
import shutil
import ssl
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from testbed import TESTS
from testbed.client import HOST
from testbed.processes import Process, write_server_files

from . import audit, store
from .steps import JSON, Step
from .wire import Connection, ProxyConnection, Reply

FLAGS = [
    f"--bind-address={HOST}",
    "--advertise-address=192.0.2.1",
    "--endpoint-reconciler-type=none",
    "--tls-cert-file=tls.crt",
    "--tls-private-key-file=tls.key",
    "--token-auth-file=tokens.csv",
    # With an issuer, this server runs no controllers.
    "--service-account-issuer=https://issuer.test",
    "--service-account-key-file=tls.crt",
    "--service-account-signing-key-file=tls.key",
    "--enable-priority-and-fairness=false",
    "--profiling=false",
]
# For a Service without a name, the Go server tries every address of the first range.
_GENEROUS = ["--service-cluster-ip-range=10.96.0.0/24,fd00:96::/112", "--allow-privileged"]
# The profile of the family with this name.
COMBINATIONS = "combinations"
PROFILES = {
    "default": _GENEROUS,
    "all": [*_GENEROUS, "--runtime-config=api/all=true", "--feature-gates=AllAlpha=true,AllBeta=true"],
    "least": ["--service-cluster-ip-range=10.96.0.0/24", "--feature-gates=AllBeta=false"],
    COMBINATIONS: [
        *_GENEROUS,
        "--runtime-config=admissionregistration.k8s.io/v1alpha1=true,admissionregistration.k8s.io/v1beta1=true",
        "--feature-gates=MutatingAdmissionPolicy=true",
    ],
}
# The family that adds these flags to any profile. As a front proxy, this tool can give each case users of its own.
ACCESS = "access"
ACCESS_FLAGS = [
    "--authorization-mode=Node,RBAC",
    "--enable-admission-plugins=NodeRestriction,OwnerReferencesPermissionEnforcement",
    # With this alpha gate, the Go server audits a watch as complete before it begins.
    "--feature-gates=APIServingWithRoutine=false",
    "--requestheader-client-ca-file=tls.crt",
    "--requestheader-allowed-names=testbed",
    "--requestheader-username-headers=X-Remote-User",
    "--requestheader-group-headers=X-Remote-Group",
    "--requestheader-extra-headers-prefix=X-Remote-Extra-",
]
NO_WATCH_CACHE = "--watch-cache=false"
ETCD_URL = f"http://{HOST}:{store.PORT}"
GODEBUG = "madvdontneed=0,asyncpreemptoff=1,gcshrinkstackoff=1"
# For requests that are sent together.
CONNECTIONS = 25
# No timeout of a server or a step is shorter, so a failure that takes less time is not caused by a busy machine.
STALL_SECONDS = 0.9
ATTEMPTS = 4
GATES = TESTS.parent / "crates/framework/registry/src/features/gates.rs"


def profile_flags(profile: str, minor: int) -> list[str]:
    """Returns a profile's flags for the release 1.MINOR."""
    if profile != "all":
        return PROFILES[profile]

    # `AllAlpha` and `AllBeta` would turn these gates on in the Go server alone.
    table = GATES.read_text().partition("static UNIMPLEMENTED")[2].partition("];")[0]
    lacking = [gate for gate, since in re.findall(r"\(FeatureGate::(\w+), (\d+)\)", table) if int(since) <= minor]
    return [*PROFILES[profile], *(f"--feature-gates={gate}=false" for gate in lacking)]


class Server(Process):
    """A server, and the connection to it."""

    def __init__(self, name: str, directory: Path, port: int, command: list[str], *, is_access: bool) -> None:
        super().__init__(name, directory)
        self.audit = audit.Log(directory, name) if is_access else None
        flags = [*ACCESS_FLAGS, *self.audit.flags] if self.audit else ["--authorization-mode=RBAC"]
        self.arguments = [*command, f"--secure-port={port}", *FLAGS, *flags]
        proxy = _front_proxy(directory) if is_access else None
        self.connections = [ProxyConnection(port, proxy) if proxy else Connection(port) for _ in range(CONNECTIONS)]
        self.connection = self.connections[0]
        self.ready_paths = ["/readyz", "/api/v1/namespaces/default/services/kubernetes"]

    def call(self, method: str, path: str, body: Any = None, media_type: str = JSON) -> Reply:
        """Sends a request that is not compared, and sends it again if it may have timed out."""
        step = Step(0, method, path, body, {"Content-Type": media_type})
        for _ in range(ATTEMPTS):
            start = time.monotonic()
            self.connection.send(step.encode(step.body_text(), str))
            reply = self.connection.receive()
            if 0 < reply.status < 500 or time.monotonic() - start < STALL_SECONDS:
                break
        return reply

    def get(self, path: str) -> Any:
        """Returns a document, or an empty object."""
        reply = self.call("GET", path)
        return json.loads(reply.content) if reply.status == 200 else {}

    def wait_until_ready(self) -> None:
        """Waits until the server has made its own objects."""

        def is_ready() -> bool:
            return all(self.call("GET", path).status == 200 for path in self.ready_paths)

        if not any(self.wait_until(is_ready, 0.5) for _ in range(ATTEMPTS)):
            raise SystemExit(f"{self.name} did not start:\n{self.log()}")


class Servers:
    """Our server, or without one a second Go server, and the Go server with its etcd."""

    def __init__(
        self, directory: Path, ours: list[str] | None, go: list[str], profile: str, *, is_access: bool
    ) -> None:
        write_server_files(directory)
        # Go programs spend less CPU time with fewer collections and no idle threads.
        os.environ.update(GOGC="600", GOMEMLIMIT="1500MiB", GOMAXPROCS="1", GODEBUG=GODEBUG)
        self._directory, self._seconds = directory, defaultdict[str, float](float)
        self._etcd = Process("etcd", directory)
        self._etcd.arguments = [os.environ.get("ETCD", "etcd"), "--data-dir=etcd", "--unsafe-no-fsync"]
        self._etcd.arguments += [f"--listen-client-urls={ETCD_URL}", f"--advertise-client-urls={ETCD_URL}"]
        self._etcd.arguments += ["--snapshot-count=5000", "--backend-batch-interval=2s"]
        go = [*go, f"--etcd-servers={ETCD_URL}"]
        prefix, self.store = f"--etcd-prefix={store.PREFIXES[0]}", None
        if profile == COMBINATIONS:
            self.store = store.Store()
            # With a cache that lags, the Go server admits a write twice, first against an older object.
            go.append(NO_WATCH_CACHE)
            ours = ours and [*ours, f"--etcd-servers={ETCD_URL}", prefix]
        first = [*ours, "--data-dir=data"] if ours else [*go, prefix]
        self.ours = Server("ours", directory, 20001, first, is_access=is_access)
        self.go = Server("Go", directory, 20002, go, is_access=is_access)

    def start(self) -> None:
        """Starts all, and waits for them."""
        for process in (self._etcd, self.go, self.ours):
            process.start()
        self.ours.wait_until_ready()
        self.go.wait_until_ready()

    def stop(self) -> None:
        """Kills all, and removes their stores and logs."""
        for process in (self.ours, self.go, self._etcd):
            before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
            process.end()
            self._seconds[process.name] += sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
            (self._directory / f"{process.name}.log").unlink(missing_ok=True)
        for connection in self.ours.connections + self.go.connections:
            connection.close()
        for log in filter(None, (self.ours.audit, self.go.audit)):
            log.remove()
        if self.store:
            self.store.close()
        for name in ("data", "etcd"):
            shutil.rmtree(self._directory / name, ignore_errors=True)

    def cpu_seconds(self) -> dict[str, float]:
        """Returns the time of this program, and of the others up to the last stop."""
        return {"generator": time.process_time()} | self._seconds


def _front_proxy(directory: Path) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(directory / "tls.crt")
    tls.check_hostname = False
    tls.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    return tls
