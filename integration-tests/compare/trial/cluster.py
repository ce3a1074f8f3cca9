"""A Go control plane with an object of every kind, webhooks, an aggregated API and encrypted Secrets."""

import base64
import contextlib
import itertools
import json
import re
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed.client import HOST, Client, Json, until
from testbed.processes import ApiServer, EtcdMember, Process, write_kubeconfig, write_server_files

from .callee import Callee

DEFAULT = "/api/v1/namespaces/default"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
LAMPS = "/apis/sample.test/v1/namespaces/default/lamps"
LAMP: Json = {"apiVersion": "sample.test/v1", "kind": "Lamp", "spec": {"room": "hall", "brightness": 1}}
ALL_APIS = "--runtime-config=api/all=true"
LAMP_PORT = 19001
PASSWORD = "correct-horse-battery"
EVERY_KIND = Path(__file__).parents[2] / "tests/suite/every_kind.yaml"


def named(name: str, **members: object) -> Json:
    """Returns an object."""
    return {"metadata": {"name": name}, **members}


def pod(name: str) -> Json:
    """Returns a pod on the cluster's node."""
    return named(name, spec={"nodeName": "node", "containers": [{"name": "c", "image": "image:1"}]})


def definition(kind: str, conversion: Json) -> Json:
    """Returns a CRD with two versions."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": {"type": "integer", "default": 1}}}}
    versions = [{"name": it, "served": True, "storage": it == "v1", "schema": schema} for it in ("v1", "v2")]
    spec = {"group": "trial.test", "scope": "Cluster", "names": {"kind": kind, "plural": f"{kind.lower()}s"}}
    return named(f"{kind.lower()}s.trial.test", spec=spec | {"versions": versions, "conversion": conversion})


class Cluster:
    """Its etcd has two members. Only our server uses the second, whose counters therefore show what we send.

    At first it is empty, and has all APIs.
    """

    def __init__(self, binary: Path, go: Path, directory: Path) -> None:
        self.binary, self.directory, self.callee = binary, directory, Callee(directory, 2048)
        write_server_files(directory)
        # The store's own files change all the time.
        (running := directory / "running").mkdir()
        self.members = [EtcdMember(name, running) for name in ("theirs", "ours")]
        for member in self.members:
            member.configure({it.name: f"http://{HOST}:{it.peer_port}" for it in self.members}, "http")
            member.arguments += ["--election-timeout=5000"]
            member.start()
        theirs, ours = (f"--etcd-servers=http://{HOST}:{it.client_port}" for it in self.members)
        flags = [self.encryption("a"), "--enable-admission-plugins=NodeRestriction", "--oidc-client-id=trial"]
        flags += [f"--oidc-issuer-url={self.callee.url}", f"--oidc-ca-file={self.callee.certificate}"]
        flags += [
            "--proxy-client-cert-file=tls.crt",
            "--proxy-client-key-file=tls.key",
            "--requestheader-client-ca-file=tls.crt",
        ]
        flags += ["--requestheader-username-headers=X-Remote-User", "--requestheader-group-headers=X-Remote-Group"]
        self.go = ApiServer("go", directory, go, [*flags, theirs], is_go=True)
        self.kubeconfig, self._clients = write_kubeconfig(directory, "go", self.go.endpoint.port), threading.local()
        self._go_arguments = self.go.arguments
        self.restart(ALL_APIS)
        version = self.call("GET", "/version")
        self.minor = int(version["minor"])
        print(f"the Go server is {version['gitVersion']}")
        # What an operator would give our server.
        self.flags = [*self._go_arguments[1:-1], ours, f"--emulated-version=1.{self.minor}"]
        self.flags += ["--kubelet-certificate-authority="]
        self.flags += [f"--version={version['gitVersion']}", "--storage-media-type=application/vnd.kubernetes.protobuf"]

    def restart(self, *flags: str) -> None:
        """Starts the Go server anew, with further flags."""
        self.go.end()
        self.go.arguments = [*self._go_arguments, *flags]
        self.go.start()
        assert self.go.wait_until(self.go.is_ready), self.go.log()

    def populate(self, kubectl: Path) -> None:
        """Goes back to the default APIs, and creates the objects."""
        self.restart()
        running = self.directory / "running"
        self._fill([str(kubectl), f"--kubeconfig={self.kubeconfig}", f"--cache-dir={running}/cache"])
        self._aggregate(running)

    def encryption(self, letter: str) -> str:
        """Returns the flag for one of several keys that have the same name."""
        key = {"name": "key", "secret": base64.b64encode(letter.encode() * 32).decode()}
        resources = [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": [key]}}]}]
        config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
        (self.directory / f"{letter}.json").write_text(json.dumps(config))
        return f"--encryption-provider-config={letter}.json"

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Sends the Go server a request that must succeed."""
        client: Client = vars(self._clients).setdefault("client", Client(timeout=60))
        response = client.request(self.go.endpoint, method, path, body)
        assert response.ok, f"{method} {path}: {response}"
        return response.body

    def writes(self) -> list[int]:
        """Returns the numbers of etcd's writing calls that the Go server and ours have begun."""
        methods = "Put|Txn|DeleteRange|Compact|LeaseGrant|LeaseRevoke|LeaseKeepAlive"
        pattern = rf'grpc_server_started_total.grpc_method="(?:{methods})".* (\S+)'
        counts = []
        for member in self.members:
            with urllib.request.urlopen(f"http://{HOST}:{member.admin_port}/metrics") as page:
                counts.append(int(sum(map(float, re.findall(pattern, page.read().decode())))))
        return counts

    @contextlib.contextmanager
    def churn(self) -> Iterator[None]:
        """Creates, changes and deletes objects meanwhile."""
        is_over = threading.Event()

        def run() -> None:
            for number in itertools.takewhile(lambda _: not is_over.wait(0.02), itertools.count()):
                label = {"metadata": {"labels": {"round": str(number)}}}
                self.call("POST", f"{DEFAULT}/pods", pod(f"brief-{number}"))
                for path in f"{DEFAULT}/pods/web", f"{DEFAULT}/secrets/password", "/apis/trial.test/v2/gears/one":
                    self.call("PATCH", path, label)
                self.call("DELETE", f"{DEFAULT}/pods/brief-{number}?gracePeriodSeconds=0")

        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(run)
            try:
                yield
            finally:
                is_over.set()
            running.result()

    def _await(self, path: str) -> None:
        assert until(lambda: Client().request(self.go.endpoint, "GET", path).ok, 90), path

    def _fill(self, kubectl: list[str]) -> None:
        # The Go server is older than some of the kinds. The file's webhooks lead nowhere.
        documents = [it for it in EVERY_KIND.read_text().split("\n---\n") if "WebhookConfiguration" not in it]
        command = [*kubectl, "create", "--validate=false", "--filename=-"]
        made = subprocess.run(command, input="\n---\n".join(documents), check=False, capture_output=True, text=True)
        assert made.stdout.count(" created") > len(documents) - (10 if self.minor == 33 else 5), made.stderr
        self.call("POST", WEBHOOKS, self.callee.configuration("annotate", ["pods", "configmaps"]))
        webhook = {"clientConfig": self.callee.client_config, "conversionReviewVersions": ["v1"]}
        self.call("POST", CRDS, definition("Gear", {"strategy": "Webhook", "webhook": webhook}))
        self.call("POST", f"{DEFAULT}/secrets", named("password", stringData={"password": PASSWORD}))
        status = {
            "addresses": [{"type": "InternalIP", "address": HOST}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self.callee.server_port}},
        }
        self.call("POST", "/api/v1/nodes", named("node", status=status))
        self.call("POST", f"{DEFAULT}/pods", pod("web"))
        self.call("PATCH", f"{DEFAULT}/pods/web/status", {"status": {"phase": "Running"}})
        self._await("/apis/trial.test/v1/gears")
        self.call("POST", "/apis/trial.test/v1/gears", named("one", apiVersion="trial.test/v1", kind="Gear"))
        # They fill more than a page. In the store, `one-1/` precedes `one/`.
        self.call("POST", "/api/v1/namespaces", named("one-1"))
        for number, namespace in itertools.product(range(130), ["one", "one-1"]):
            self.call("POST", f"/api/v1/namespaces/{namespace}/serviceaccounts", named(f"account-{number}"))

    def _aggregate(self, directory: Path) -> None:
        lamps = Process("lamps", directory)
        lamps.arguments = [str(self.binary.with_name("lamp-apiserver")), f"--secure-port={LAMP_PORT}"]
        lamps.arguments += [f"--{it}kubeconfig={self.kubeconfig}" for it in ("", "authentication-", "authorization-")]
        lamps.start()
        self.call(
            "POST", f"{DEFAULT}/services", named("lamps", spec={"type": "ExternalName", "externalName": "localhost"})
        )
        spec: Json = {"group": "sample.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
        spec |= {"insecureSkipTLSVerify": True, "service": {"namespace": "default", "name": "lamps", "port": LAMP_PORT}}
        self.call("POST", "/apis/apiregistration.k8s.io/v1/apiservices", named("v1.sample.test", spec=spec))
        self._await(LAMPS)
        self.call("POST", LAMPS, named("one", **LAMP))
