"""The server under test, with endpoint routing, and the registration of backends."""

import base64
import subprocess
from collections.abc import Sequence
from pathlib import Path

from testbed.client import ADMIN_TOKEN, Client, Endpoint, Json, Response, until
from testbed.processes import Process, write_kubeconfig
from testbed.verdicts import Verdicts

PORT = 19000
# Its user has no role.
USER_TOKEN = "user-token"
# An EndpointSlice may not have a loopback address, so the run's own network namespace gets this one.
POD_IP = "10.9.9.9"
API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


class Cluster:
    """A running server."""

    def __init__(
        self, binary: Path, directory: Path, port: int = PORT, flags: Sequence[str] = ("--authorization-mode=RBAC",)
    ) -> None:
        subprocess.run(f"PATH=$PATH:/usr/sbin ip address replace {POD_IP}/32 dev lo", shell=True, check=True)
        self.directory, self.endpoint, self._client = directory, Endpoint("server", port), Client(timeout=60)
        (directory / "tokens.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n{USER_TOKEN},user,2\n")
        self.kubeconfig, self.server = write_kubeconfig(directory, "admin", port), Process("server", directory)
        self.server.arguments = [str(binary), f"--secure-port={port}", "--token-auth-file=tokens.csv"]
        self.server.arguments += ["--enable-aggregator-routing", "--kubelet-certificate-authority=", *flags]
        self.server.start()
        assert self.server.wait_until(lambda: self.get("/readyz").ok), self.server.log()
        self.verdicts = Verdicts(binary, self.kubeconfig)

    def get(self, path: str) -> Response:
        """Reads a path."""
        return self._client.request(self.endpoint, "GET", path)

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Sends a request that must succeed."""
        response = self._client.request(self.endpoint, method, path, body)
        assert response.ok, f"{method} {path}: {response}"
        return response.body

    def kubectl(self, *arguments: str) -> str:
        """Returns kubectl's output."""
        command = ["kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.directory}/cache", *arguments]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    def certificate(self, service: str) -> Path:
        """Returns a new self-signed certificate for a Service. Its key has the suffix `.key`."""
        file = self.directory / f"{len(list(self.directory.glob('*.crt')))}.crt"
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={file.stem}"
        command += f" -addext subjectAltName=DNS:{service}.default.svc -out {file.name} -keyout {file.stem}.key"
        subprocess.run(command.split(), cwd=self.directory, check=True, capture_output=True)
        return file

    def register(self, name: str, ports: list[int], certificate: Path) -> None:
        """Creates an APIService, and a Service that has the first word of its group as its name."""
        version, group = name.split(".", 1)
        service = group.partition(".")[0]
        listening = {"metadata": {"name": service}, "spec": {"ports": [{"port": 443}]}}
        self.call("POST", "/api/v1/namespaces/default/services", listening)
        for port in ports:
            metadata = {"name": f"port-{port}", "labels": {"kubernetes.io/service-name": service}}
            addresses = {"addressType": "IPv4", "ports": [{"port": port}], "endpoints": [{"addresses": [POD_IP]}]}
            self.call("POST", SLICES, {"metadata": metadata, **addresses})
        spec: Json = {"group": group, "version": version, "groupPriorityMinimum": 1, "versionPriority": 1}
        spec |= {"caBundle": bundle(certificate), "service": {"namespace": "default", "name": service}}
        self.call("POST", API_SERVICES, {"metadata": {"name": name}, "spec": spec})

    def change(self, name: str, **spec: object) -> None:
        """Patches an APIService's spec."""
        self.call("PATCH", f"{API_SERVICES}/{name}", {"spec": spec})

    def set_ready(self, port: int, *, is_ready: bool) -> None:
        """Changes an endpoint's condition."""
        endpoint = {"addresses": [POD_IP], "conditions": {"ready": is_ready}}
        self.call("PATCH", f"{SLICES}/port-{port}", {"endpoints": [endpoint]})

    def await_text(self, path: str, text: str) -> None:
        """Waits until a response has a text."""
        assert until(lambda: text in self.get(path).content.decode(), 90), f"no {text!r} in {self.get(path).body}"


def bundle(*certificates: Path) -> str:
    """Returns a `caBundle`."""
    return base64.b64encode(b"".join(it.read_bytes() for it in certificates)).decode()
