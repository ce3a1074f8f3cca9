"""Requests to one server, and kubeconfigs for it. Nothing here reads the user's configuration or proxy settings."""

import base64
import contextlib
import http.client
import json
import ssl
import tempfile
import urllib.parse
from pathlib import Path
from typing import Any

import yaml

REQUEST_TIMEOUT = 90


class ApiError(RuntimeError):
    """A response that is not a success. `status` is its HTTP status code."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status

    def __str__(self) -> str:
        return str(self.args[1])


class Api:
    """The administrator's access. `directory` receives the kubeconfigs and the files that they name."""

    def __init__(self, admin_kubeconfig: Path, directory: Path) -> None:
        self._directory = directory
        given = yaml.safe_load(admin_kubeconfig.read_text())
        self._cluster = self._with_files(given["clusters"][0]["cluster"])
        user = self._with_files(given["users"][0]["user"])
        self.url: str = self._cluster["server"]
        self.kubeconfig = self.write_kubeconfig(user)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.load_verify_locations(self._cluster["certificate-authority"])
        self._tls.load_cert_chain(user["client-certificate"], user["client-key"])
        # With --tls-cert-file, the certificate need not name this address.
        self._tls.check_hostname = "tls-server-name" not in self._cluster

    def _write(self, content: bytes, suffix: str) -> str:
        with tempfile.NamedTemporaryFile(dir=self._directory, suffix=suffix, delete=False) as file:
            file.write(content)
        return file.name

    def _with_files(self, entry: dict[str, str]) -> dict[str, str]:
        """Moves embedded data into files. Clients would otherwise write temporary files, which a kill leaves behind."""
        return {
            key.removesuffix("-data"): self._write(base64.b64decode(value), ".pem") if key.endswith("-data") else value
            for key, value in entry.items()
        }

    def write_kubeconfig(self, user: dict[str, str], namespace: str = "default") -> Path:
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": self._cluster}],
            "users": [{"name": "test", "user": self._with_files(user)}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
            "current-context": "test",
        }
        return Path(self._write(yaml.safe_dump(kubeconfig).encode(), ".kubeconfig"))

    def send(self, method: str, path: str, body: bytes | None = None, content_type: str = "application/json") -> Any:
        """Returns the response's JSON, or its text if it has another type."""
        address = urllib.parse.urlsplit(self.url).netloc
        connection = http.client.HTTPSConnection(address, timeout=REQUEST_TIMEOUT, context=self._tls)
        with contextlib.closing(connection):
            connection.request(method, path, body, {"Content-Type": content_type} if body else {})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        answer = json.loads(text) if text and response.headers.get_content_type() == "application/json" else text
        if response.status >= 300:
            message = answer.get("message", text) if isinstance(answer, dict) else text.strip()
            raise ApiError(response.status, f"{method} {path}: {response.status}: {message}")
        return answer
