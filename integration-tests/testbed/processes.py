"""The real programs of a control plane."""

import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from .client import ADMIN_TOKEN, HOST, Client, Endpoint, Json, until

# Each run has its own network namespace. These ports are below the range that the kernel assigns.
_ports = itertools.count(20000)
# The time that a healthy process gets to start, on a busy machine.
START_TIMEOUT = 90
# For a server beside the stock programs, which are too old for the release that an empty store gets.
BESIDE_STOCK = "--emulated-version=1.36"
# Shows who deleted an object that disappeared.
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [{"level": "Request", "verbs": ["delete", "deletecollection"]}],
}


class Process:
    """A program that can be killed, stopped and started again. Its output goes to `NAME.log`."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.directory = directory
        self.arguments: list[str] = []
        self._child: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Starts the program, unless it was started and not ended since."""
        if self._child is None:
            with (self.directory / f"{self.name}.log").open("ab") as log:
                self._child = subprocess.Popen(
                    self.arguments, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )

    def send(self, number: signal.Signals) -> None:
        """Sends a signal, if the program runs."""
        if self._child is not None:
            self._child.send_signal(number)

    def end(self, number: signal.Signals = signal.SIGKILL) -> int | None:
        """Sends a signal and waits for the exit. Returns the exit status, if the program was started."""
        if self._child is None:
            return None
        self._child.send_signal(number)
        status = self._child.wait(90)
        self._child = None
        return status

    def wait_until(self, is_up: Callable[[], object], interval: float = 0.2) -> bool:
        """Waits for the started program to come up, and returns whether it did."""
        child = self._child
        assert child is not None
        return until(lambda: child.poll() is not None or is_up(), START_TIMEOUT, interval) and child.poll() is None

    def log(self) -> str:
        """Returns the end of the program's log."""
        return (self.directory / f"{self.name}.log").read_text(errors="replace")[-3000:]

    def cpu_seconds(self) -> float:
        """Returns the CPU time that the started program has used."""
        assert self._child is not None
        # This is the clock that clock_getcpuclockid(3) returns on Linux.
        return time.clock_gettime(~self._child.pid << 3 | 2)

    def crashed(self) -> bool:
        """Returns whether the program exited by itself. It can then be started again."""
        if self._child is None or self._child.poll() is None:
            return False
        self._child = None
        return True


class EtcdMember(Process):
    """An etcd member. Servers and peers reach it through relays; the run itself uses `admin_port` directly."""

    def __init__(self, name: str, directory: Path) -> None:
        super().__init__(name, directory)
        self.client_port, self.peer_port, self.admin_port = next(_ports), next(_ports), next(_ports)
        self.identity: list[str] = []

    def configure(self, peer_urls: dict[str, str], scheme: str) -> None:
        """Sets the command line, given all members' advertised peer URLs. `ETCD` names the program."""
        self.identity = [
            f"--name={self.name}",
            f"--data-dir={self.name}",
            f"--initial-advertise-peer-urls={peer_urls[self.name]}",
            "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in peer_urls.items()),
        ]
        self.arguments = [
            os.environ.get("ETCD", "etcd"),
            *self.identity,
            f"--listen-peer-urls=http://{HOST}:{self.peer_port}",
            f"--listen-client-urls={scheme}://{HOST}:{self.client_port},http://{HOST}:{self.admin_port}",
            f"--advertise-client-urls=http://{HOST}:{self.admin_port}",
        ]
        if scheme == "https":
            self.arguments += ["--cert-file=tls.crt", "--key-file=tls.key", "--trusted-ca-file=tls.crt"]

    def call(self, method: str, body: Json, timeout: float = 0.5) -> Json:
        """Calls etcd's JSON gateway. Returns an empty object on failure."""
        connection = http.client.HTTPConnection(HOST, self.admin_port, timeout=timeout)
        try:
            connection.request("POST", f"/v3/{method}", json.dumps(body))
            answer = connection.getresponse()
            return dict(json.load(answer)) if answer.status == 200 else {}
        except (OSError, ValueError, http.client.HTTPException):
            return {}
        finally:
            connection.close()

    def revision(self) -> int | None:
        """Returns the revision from a quorum read, which succeeds only while this member has a leader."""
        answer = self.call("kv/range", {"key": "eA=="})
        return int(answer["header"]["revision"]) if answer else None

    def leads(self) -> bool:
        """Returns whether this member considers itself the leader."""
        status = self.call("maintenance/status", {})
        return bool(status) and status.get("leader") == status["header"]["member_id"]

    def save(self, file: Path) -> None:
        """Saves a snapshot."""
        self._etcdctl(f"--endpoints=http://{HOST}:{self.admin_port}", "snapshot", "save", str(file))

    def restore(self, file: Path) -> None:
        """Replaces the data directory of the stopped member with a snapshot."""
        shutil.rmtree(self.directory / self.name)
        self._etcdctl("snapshot", "restore", str(file), *self.identity)

    def _etcdctl(self, *arguments: str) -> None:
        subprocess.run(["etcdctl", *arguments], cwd=self.directory, check=True, capture_output=True, timeout=60)


class ApiServer(Process):
    """This project's server or the Go server."""

    def __init__(self, name: str, directory: Path, binary: Path, flags: list[str], *, is_go: bool = False) -> None:
        super().__init__(name, directory)
        self.endpoint = Endpoint(name, next(_ports), is_go)
        self.arguments = [
            str(binary),
            f"--secure-port={self.endpoint.port}",
            f"--bind-address={HOST}",
            f"--advertise-address=192.0.2.{self.endpoint.port % 100 + 1}",
            "--tls-cert-file=tls.crt",
            "--tls-private-key-file=tls.key",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=Node,RBAC",
            "--service-account-issuer=https://issuer.test",
            "--service-account-key-file=tls.crt",
            "--service-account-signing-key-file=tls.key",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--service-node-port-range=30000-30255",
            "--shutdown-delay-duration=2s",
            "--audit-policy-file=audit.json",
            f"--audit-log-path={name}-deletions.log",
            *flags,
        ]
        # The balancer's view, from its last health check.
        self.healthy = False

    def is_ready(self, client: Client | None = None) -> bool:
        """Returns whether `/readyz` passes."""
        return (client or Client()).request(self.endpoint, "GET", "/readyz").ok


def write_server_files(directory: Path) -> None:
    """Writes what an `ApiServer`'s flags name: one certificate and key for every purpose, a token and a policy."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt"
    subject = f"-days 365 -subj /CN=testbed -addext subjectAltName=IP:{HOST}"
    subprocess.run(f"{command} {subject}".split(), cwd=directory, check=True, capture_output=True)
    (directory / "tokens.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
    (directory / "audit.json").write_text(json.dumps(AUDIT_POLICY))


def write_kubeconfig(directory: Path, name: str, port: int) -> Path:
    """Writes an administrator's kubeconfig for a port."""
    cluster = {"server": f"https://{HOST}:{port}", "insecure-skip-tls-verify": True}
    config = {
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": name, "user": {"token": ADMIN_TOKEN}}],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }
    path = directory / f"{name}.kubeconfig"
    path.write_text(json.dumps(config))
    return path
