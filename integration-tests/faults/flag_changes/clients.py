"""What uses a cluster: clients that hold what they once got, and tasks that start from nothing."""

import base64
import contextlib
import functools
import http.client
import itertools
import re
import ssl
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from testbed.client import Json

from . import backends
from .machine import Machine, RefusedError, connect, generated, send, tls

DEFAULT = "/api/v1/namespaces/default"
NAMES = ["first.test", "a.test", "b.test", "kubernetes.default.svc", *(f"192.0.2.{end}" for end in (1, 2, 3, 20, 21))]
FORBIDDEN = "|be forbidden"
NO_CONTROLLER = "|--controllers: "
_serials = itertools.count()


@dataclass(frozen=True)
class Client:
    """Something that may stop working, and a pattern for the lines with which `check` announces that."""

    name: str
    announcement: str
    act: Callable[[], object]

    def failure(self) -> str | None:
        """Tries once."""
        try:
            self.act()
        except (OSError, KeyError, RefusedError, http.client.HTTPException) as error:
            return repr(error)
        return None

    def is_named(self, findings: list[str]) -> bool:
        """Returns whether `check` has said that this would stop."""
        return any(re.search(self.announcement, line) for line in findings)


def populate(machine: Machine) -> None:
    """Creates the objects that the tasks use."""
    token = {"token-id": "abcdef", "token-secret": "0" * 16, "usage-bootstrap-authentication": "true"}
    service = {"namespace": "default", "name": "extension", "port": backends.AGGREGATED_PORT}
    api = {"group": "a.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1, "service": service}
    objects: list[tuple[str, str, Json]] = [
        (f"{DEFAULT}/serviceaccounts", "robot", {}),
        (f"{DEFAULT}/services", "old", {"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 31000}]}}),
        (f"{DEFAULT}/services", "extension", {"spec": {"type": "ExternalName", "externalName": backends.ADDRESS}}),
        ("/apis/apiregistration.k8s.io/v1/apiservices", "v1.a.test", {"spec": {**api, "insecureSkipTLSVerify": True}}),
        ("/apis/resource.k8s.io/v1/deviceclasses", "old", {"spec": {}}),
        ("/api/v1/nodes", "old", {"status": {"addresses": [{"type": "InternalIP", "address": backends.ADDRESS}]}}),
        (
            "/api/v1/namespaces/kube-system/secrets",
            "bootstrap-token-abcdef",
            {"type": "bootstrap.kubernetes.io/token", "stringData": token},
        ),
    ]
    for path, name, fields in objects:
        machine.ask(f"POST {path}", {"metadata": {"name": name}, **fields})


def holders(machine: Machine) -> Iterator[Client]:
    """Yields clients that keep the credentials, CAs and addresses of the running server."""
    yield _kubeconfig("admin.kubeconfig", Path("data/admin.kubeconfig").read_text())
    with contextlib.suppress(RefusedError):
        yield _kubeconfig("a user's kubeconfig", machine.run("kubeconfig", "--user=jane"))
    with contextlib.suppress(RefusedError):
        token = _token(machine)
        yield Client("a pod's token", "service account tokens.* refused" + FORBIDDEN, lambda: _bear(machine, token))
    yield Client("a static token", "static tokens" + FORBIDDEN, lambda: _bear(machine, "static"))
    yield Client("a bootstrap token", "bootstrap tokens", lambda: _bear(machine, "abcdef." + "0" * 16))
    trust = _published_ca(machine, "default")
    address = _service_address(machine)
    yield Client("a running pod", rf"\b{address}\b|pods .* not reach", lambda: _as_pod(machine, trust, address))
    for name in NAMES:
        yield Client(f"a client of {name}", rf" {name}[,;]", functools.partial(_verify, machine, trust, name))
    proxy = tls(identity=generated("front-proxy-client"))
    user = {"X-Remote-User": "jane", "X-Remote-Group": "system:masters"}
    yield Client(
        "a front proxy", "front proxies", lambda: send(connect(machine.address, proxy), f"GET {DEFAULT}", user)
    )
    secret = machine.ask(f"POST {DEFAULT}/secrets", {"metadata": {"generateName": "s"}})["metadata"]["name"]
    yield Client("a Secret", f"{secret}: unreadable", lambda: machine.ask(f"GET {DEFAULT}/secrets/{secret}"))


def tasks(machine: Machine) -> Iterator[Client]:
    """Yields what must be possible with the running server. Each has the same name after every start."""
    name = f"n{next(_serials)}"
    machine.ask("POST /api/v1/namespaces", {"metadata": {"name": name}})
    request = _approved_request(machine, name)

    def new_pod() -> None:
        _as_pod(machine, _published_ca(machine, name), _service_address(machine))

    def signed_certificate() -> None:
        identity = _decode(machine.ask(f"GET {request}")["status"]["certificate"]) + Path("joe.key").read_text()
        send(connect(machine.address, tls(identity=identity)), "GET /api", {})

    def services() -> None:
        machine.ask(f"PATCH {DEFAULT}/services/old", {"metadata": {"labels": {"start": name}}})
        spec = {"type": "NodePort", "ports": [{"port": 80}]}
        machine.ask(f"POST {DEFAULT}/services", {"metadata": {"name": name}, "spec": spec})
        machine.ask(f"DELETE {DEFAULT}/services/{name}")

    yield Client(
        "a new pod", r"--root-ca-file: pods|name .*10\.0\.0\.1,|pods .* not reach" + NO_CONTROLLER + FORBIDDEN, new_pod
    )
    yield Client("a new token", "no valid service account" + FORBIDDEN, lambda: _bear(machine, _token(machine)))
    yield Client("a signing request", "CertificateSigningRequests" + NO_CONTROLLER + FORBIDDEN, signed_certificate)
    yield Client("Services", "new Services", services)
    yield Client("an APIService", "aggregated servers", lambda: machine.ask("GET /apis/a.test/v1/things"))
    yield Client("a kubelet", "kubelets", lambda: machine.ask("GET /api/v1/nodes/old/proxy/pods"))
    yield Client("a recent API", "deviceclasses", lambda: machine.ask("GET /apis/resource.k8s.io/v1/deviceclasses/old"))
    yield Client("a backup", "no backup", lambda: machine.run("backup", "last.tar"))


def _decode(text: str) -> str:
    return base64.b64decode(text).decode()


def _kubeconfig(name: str, text: str) -> Client:
    fields = dict(re.findall(r"([\w-]+): (\S+)", text))
    host, _, port = fields["server"].removeprefix("https://").rpartition(":")
    identity = _decode(fields["client-certificate-data"]) + _decode(fields["client-key-data"])
    context = tls(_decode(fields["certificate-authority-data"]), identity)
    address = (backends.ADDRESS if host.endswith(".test") else host, int(port))
    verified = fields.get("tls-server-name", host)
    announcement = f"kubeconfigs .*(be refused|not reach)| {verified}[,;]" + FORBIDDEN
    return Client(name, announcement, lambda: send(connect(address, context, verified), "GET /api", {}))


def _approved_request(machine: Machine, name: str) -> str:
    path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    request = base64.b64encode(Path("joe.csr").read_bytes()).decode()
    spec = {"request": request, "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]}
    machine.ask(f"POST {path}", {"metadata": {"name": name}, "spec": spec})
    machine.ask(f"PATCH {path}/{name}/approval", {"status": {"conditions": [{"type": "Approved", "status": "True"}]}})
    return f"{path}/{name}"


def _token(machine: Machine) -> str:
    return str(machine.ask(f"POST {DEFAULT}/serviceaccounts/robot/token", {"spec": {}})["status"]["token"])


def _bear(machine: Machine, token: str) -> None:
    send(connect(machine.address, tls()), "GET /api", {"Authorization": f"Bearer {token}"})


def _verify(machine: Machine, trust: ssl.SSLContext, name: str) -> None:
    connect(machine.address, trust, name).close()


def _published_ca(machine: Machine, namespace: str) -> ssl.SSLContext:
    return tls(machine.ask(f"GET /api/v1/namespaces/{namespace}/configmaps/kube-root-ca.crt")["data"]["ca.crt"])


def _service_address(machine: Machine) -> str:
    return str(machine.ask(f"GET {DEFAULT}/services/kubernetes")["spec"]["clusterIP"])


def _as_pod(machine: Machine, trust: ssl.SSLContext, address: str) -> None:
    """Verifies the Service's address at each endpoint to which kube-proxy may send a pod."""
    found = machine.ask("GET /apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes")
    if not found["endpoints"]:
        raise RefusedError(found)
    for endpoint in found["endpoints"]:
        connect((endpoint["addresses"][0], found["ports"][0]["port"]), trust, address).close()
