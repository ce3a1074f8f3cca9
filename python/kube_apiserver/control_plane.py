"""A control plane for a test: one process and one temporary directory."""

import functools
import json
import os
import shlex
import subprocess
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import quote

import yaml

from .api import Api
from .manifests import CRD, Source, apply, read
from .process import Server, binary
from .program import LocalProgram
from .waiting import eventually

if TYPE_CHECKING:
    from kubernetes.client import ApiClient

# The control plane keeps its own state, and signs its own users' certificates.
UNSUPPORTED_FLAGS = ("--data-dir", "--etcd-servers", "--client-ca-file")
FLAGS_VARIABLE = "KUBE_APISERVER_TEST_FLAGS"
TOKEN_SECONDS = 24 * 3600


@dataclass(frozen=True)
class Refusal:
    """A request that the authorizer refused `count` times. `path` is set instead of `resource` for other URLs."""

    user: str
    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str
    name: str
    path: str
    reason: str
    count: int
    message: str

    def __repr__(self) -> str:
        return f"<{self.message}>"


class ControlPlane:
    """A ready server with RBAC and the built-in controllers, on a free port of 127.0.0.1.

    `flags` are further arguments of the binary. `crds` and `manifests` are files, directories or objects; other kinds
    in `crds` are skipped. `nodes` is the number of simulated nodes, and `version` is that of Kubernetes, such as
    "1.37". Relative paths start at `cwd`. The server and its files are gone after `close()` or a `with` block, and also
    if the interpreter is killed.
    """

    def __init__(
        self,
        *flags: str,
        crds: Source | Iterable[Source] = (),
        manifests: Source | Iterable[Source] = (),
        nodes: int = 0,
        version: str = "",
        cwd: str | os.PathLike[str] = ".",
    ) -> None:
        self._cwd = Path(cwd).absolute()
        objects = [found for source in several(crds) for found in read(source, self._cwd, CRD)]
        objects += [found for source in several(manifests) for found in read(source, self._cwd)]
        settings = {"simulate-nodes": nodes, "emulated-version": version}
        self._start([*(f"--{name}={value}" for name, value in settings.items() if value), *flags])
        try:
            apply(self._api, objects, "default")
        except BaseException:
            self.close()
            raise

    def _start(self, flags: list[str], *own: str, keys: Path | None = None) -> None:
        names, added = flag_names(flags), flag_names(shlex.split(os.environ.get(FLAGS_VARIABLE, "")))
        for given, origin in (names, ""), (added, f", which {FLAGS_VARIABLE} has"):
            if unsupported := given.intersection(UNSUPPORTED_FLAGS):
                raise ValueError(f"a ControlPlane cannot run with {min(unsupported)}{origin}")
        defaults = ["--bind-address=127.0.0.1", "--secure-port=0", "--record-refusals", "--record-activity"]
        self._flags = flags
        self._programs: list[LocalProgram] = []
        self._server = Server([*defaults, *flags, *own], self._cwd, keys)
        try:
            self._api = Api(self._server.data / "admin.kubeconfig", self._server.directory)
        except BaseException:
            self._server.stop()
            raise

    @property
    def url(self) -> str:
        return self._api.url

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig."""
        return self._api.kubeconfig

    @functools.cached_property
    def client(self) -> "ApiClient":
        """The administrator's client. It needs the package `kubernetes`."""
        from kubernetes import client, config

        configuration = client.Configuration()
        config.load_kube_config(str(self.kubeconfig), client_configuration=configuration)  # type: ignore[no-untyped-call]
        configuration.proxy = None
        return client.ApiClient(configuration)

    def fork(self, *flags: str) -> Self:
        """Starts another control plane with this one's current state, keys and flags, and with further flags."""
        saved = self.request("POST", "/debug/storage/fork")
        fork = object.__new__(type(self))
        fork._cwd = self._cwd
        try:
            own = ("--secure-port=0", f"--from-snapshot={saved['path']}")
            fork._start([*self._flags, *flags], *own, keys=self._server.data / "pki")
        finally:
            self.request("DELETE", f"/debug/storage/fork/{saved['name']}")
        return fork

    def apply(self, *sources: Source, namespace: str = "default") -> list[Any]:
        """Applies files, directories or objects on the server's side, and returns the stored objects.

        CRDs, namespaces and service accounts go first. `namespace` is for objects that name none.
        """
        return apply(self._api, [found for source in sources for found in read(source, self._cwd)], namespace)

    def get(self, path: str) -> Any:
        """Reads a path, such as `/api/v1/nodes`."""
        return self.request("GET", path)

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Returns the answer to the administrator's request, or raises `ApiError`. A PATCH is a merge patch."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        return self._api.send(method, path, None if body is None else json.dumps(body).encode(), content_type)

    def user_kubeconfig(self, name: str, *groups: str) -> Path:
        """Returns the kubeconfig of a user, who may do only what is bound to that name or those groups."""
        command = [str(binary()), "kubeconfig", f"--data-dir={self._server.data}", f"--user={name}"]
        command += [f"--group={group}" for group in groups]
        issued = subprocess.run(command, cwd=self._cwd, capture_output=True, text=True, check=False)
        if issued.returncode != 0:
            raise RuntimeError(issued.stderr.strip())
        return self._api.write_kubeconfig(yaml.safe_load(issued.stdout)["users"][0]["user"])

    def service_account_kubeconfig(self, namespace: str, name: str) -> Path:
        """Returns the kubeconfig of an existing service account, with its namespace as the default."""
        accounts = f"/api/v1/namespaces/{quote(namespace, safe='')}/serviceaccounts"
        if name == "default":
            # A controller creates it shortly after its namespace.
            eventually(lambda: self.get(f"{accounts}?fieldSelector=metadata.name=default")["items"], timeout=10)
        issued = self.request(
            "POST", f"{accounts}/{quote(name, safe='')}/token", {"spec": {"expirationSeconds": TOKEN_SECONDS}}
        )
        return self._api.write_kubeconfig({"token": issued["status"]["token"]}, namespace)

    def run_as(
        self,
        workload: str,
        *command: str | os.PathLike[str],
        namespace: str = "default",
        container: str | None = None,
        ports: Mapping[int, int] | None = None,
        mount: bool = False,
        host_volumes: Iterable[str] = (),
        debugger: bool = False,
        timeout: float = 120,
    ) -> LocalProgram:
        """Runs a program in the place of a workload, such as `deployment/operator`, and waits until it is ready.

        `ports` has the local ports that it listens on instead of the container's. With `mount`, it sees the pod's
        volumes at their real paths. At those of `host_volumes`, it has this machine's own files. With `debugger`, no
        probe ends it.
        """
        flags = [f"--kubeconfig={self.kubeconfig}", f"--namespace={namespace}", f"--mount={str(mount).lower()}"]
        flags += [f"--container={container}"] if container else []
        flags += [f"--local-port={port}={local}" for port, local in (ports or {}).items()]
        flags += [f"--host-volume={name}" for name in several(host_volumes)]
        flags += ["--debugger"] if debugger else []
        program = LocalProgram([workload, *flags, "--", *(os.fspath(word) for word in command)], self._cwd, timeout)
        self._programs.append(program)
        return program

    def check_programs(self) -> None:
        """Raises `AssertionError` if a program of `run_as` has ended without being asked to. So does `close()`."""
        __tracebackhide__ = True
        for program in self._programs:
            program.check()

    def activity(self, user: str) -> dict[str, Any]:
        """Returns a user's entry in `/debug/activity`. Raises `LookupError` if it has made no request."""
        for client in self.get(f"/debug/activity?user={quote(user, safe='')}")["clients"]:
            return dict(client)
        raise LookupError(f"{user} has made no request")

    def activity_report(self, user: str | None = None) -> str:
        """Returns the report on one user or on all, as text."""
        return str(self.get("/debug/activity?format=text" + (f"&user={quote(user, safe='')}" if user else "")))

    def assert_at_rest(self, user: str, quiet: float = 2, timeout: float = 30) -> None:
        """Waits until a user has written nothing for `quiet` seconds. Leases and reviews do not count.

        Fails with the user's report if no such time begins within `timeout` seconds.
        """
        deadline = time.monotonic() + timeout
        if not eventually(lambda: self.activity_report(user).startswith(user), timeout):
            raise AssertionError(f"{user} has made no request")

        def writes_again() -> bool:
            before = self.activity(user)["writes"]
            return eventually(lambda: self.activity(user)["writes"] != before, quiet)

        while writes_again():
            if time.monotonic() > deadline:
                last, report = self.activity(user)["lastWrite"], self.activity_report(user)
                raise AssertionError(f"not at rest after {timeout} s; the last write was {last}\n{report}")

    def refusals(self) -> list[Refusal]:
        """Returns the requests that were refused, oldest first. A fork starts with none."""
        return self._refusals("GET")

    def take_refusals(self) -> list[Refusal]:
        """Returns them, and empties the record."""
        return self._refusals("DELETE")

    def _refusals(self, method: str) -> list[Refusal]:
        items = self.request(method, "/debug/refusals")["items"]
        return [Refusal(**{field.name: item[field.name] for field in fields(Refusal)}) for item in items]

    def log(self) -> str:
        """Returns what the server has logged so far."""
        return self._server.log()

    def diagnosis(self) -> str:
        """Returns what may explain a failed test: the refused requests, or the log if the server does not answer."""
        try:
            refused = self.get("/debug/refusals?format=text")
        except Exception as error:  # noqa: BLE001 - The test's own failure must not be hidden.
            return "\n".join(
                [f"kube-apiserver did not list the refused requests: {error}", *self.log().splitlines()[-20:]]
            )
        return f"kube-apiserver refused these requests:\n{refused.rstrip()}" if refused else ""

    def close(self) -> None:
        for program in self._programs:
            program.stop()
        self._server.stop()
        self.check_programs()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            if error and (note := self.diagnosis()):
                error.add_note(note)
        finally:
            self.close()

    def __repr__(self) -> str:
        return f"<ControlPlane {self.url}>"


def flag_names(flags: Iterable[str]) -> set[str]:
    return {flag.partition("=")[0].replace("_", "-") for flag in flags}


def several(sources: Any) -> Iterable[Source]:
    return [sources] if isinstance(sources, str | os.PathLike | dict) else sources
