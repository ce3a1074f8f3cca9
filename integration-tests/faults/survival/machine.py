"""A server that generates its own keys, and backs up to its own prefix through its own proxy."""

import copy
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Self

from testbed import continuous
from testbed.client import ADMIN_TOKEN, HOST, Client, Json, Response
from testbed.processes import ApiServer

from .bucket import BUCKET, KEY_ID, SECRET, Proxy

MAPS = "/api/v1/namespaces/default/configmaps"
TIMEOUT = 120


class Machine:
    """Its programs get no environment but `environment`."""

    def __init__(self, directory: Path, binary: Path) -> None:
        directory.mkdir()
        self.directory, self._binary, self.prefix = directory, binary, directory.name
        self.url, self.proxy, self.client = f"s3://{BUCKET}/{self.prefix}", Proxy(), Client(timeout=TIMEOUT)
        self.server = ApiServer("server", directory, binary, [])
        (directory / "tokens.csv").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
        self.environment = {
            "AWS_ENDPOINT_URL": self.proxy.url,
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "TMPDIR": str(directory),
        }
        self.flags = [
            "--data-dir=data",
            f"--bind-address={HOST}",
            "--advertise-address=192.0.2.1",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            f"--backup-url={self.url}",
            f"--backup-recipient={continuous.RECIPIENT}",
        ]

    def spare(self) -> Self:
        """Returns an empty machine with the same destination."""
        other = copy.copy(self)
        other.directory, other.environment = self.directory / "spare", dict(self.environment)
        other.directory.mkdir()
        other.server = ApiServer("server", other.directory, self._binary, [])
        return other

    def _command(self, *arguments: str, **environment: str) -> list[str]:
        variables = ["=".join(pair) for pair in (self.environment | environment).items()]
        return ["env", "-i", *variables, str(self._binary), *arguments]

    def start(self, *flags: str) -> None:
        """Starts the server, and waits until it is ready."""
        self.server.arguments = self._command(*self.flags, *flags, f"--secure-port={self.server.endpoint.port}")
        self.server.start()
        assert self.server.wait_until(lambda: self.server.is_ready(self.client)), f"no start: {self.server.log()}"

    def run(self, *arguments: str, **environment: str) -> tuple[bool, str]:
        """Runs a subcommand, and returns whether it succeeded and what it printed."""
        command = self._command(*arguments, **environment)
        ended = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, timeout=600, check=False)
        assert ended.returncode in (0, 1), ended.stderr
        return ended.returncode == 0, ended.stdout + ended.stderr

    def request(self, method: str, path: str, body: Json | bytes | None = None) -> Response:
        """Sends a request that has to succeed."""
        response = self.client.request(self.server.endpoint, method, path, body)
        assert response.ok, f"{method} {path}: {response}"
        return response

    def write(self, value: str = "") -> None:
        """Creates a ConfigMap."""
        self.request("POST", MAPS, {"metadata": {"generateName": "a"}, "data": {"value": value}})

    def values(self, path: str = MAPS) -> dict[str, str]:
        """Returns the ConfigMaps or Secrets that have a value."""
        items = self.request("GET", path).body["items"]
        return {item["metadata"]["name"]: item["data"]["value"] for item in items if "value" in item["data"]}

    def metric(self, name: str) -> float:
        """Returns the value of `apiserver_backup_NAME`."""
        return continuous.metric(self.request("GET", "/metrics").content, name)

    def wait_for_upload(self) -> None:
        """Waits until the bucket has every write so far."""
        assert continuous.is_uploaded(lambda: self.request("GET", "/metrics").content, TIMEOUT), "it stays behind"

    def lose(self) -> None:
        """Kills the server, and removes its files."""
        self.server.end()
        shutil.rmtree(self.directory / "data")
        (self.directory / "tokens.csv").unlink(missing_ok=True)

    def restore(self, *flags: str, **environment: str) -> tuple[bool, str]:
        """Runs `restore`."""
        identity = f"--identity={continuous.IDENTITY}"
        return self.run("restore", self.url, identity, "--data-dir=data", *flags, **environment)

    def start_restored(self, outcome: tuple[bool, str]) -> None:
        """Runs the command that `restore` has printed, without further backups."""
        assert outcome[0], outcome[1]
        self.flags = printed_flags(outcome[1])
        self.start()


def printed_flags(output: str) -> list[str]:
    """Returns the flags of the first command that `restore` has printed, with the continuous backup turned off."""
    return [*shlex.split(re.findall(r"^\s*kube-apiserver (--.*)$", output, re.MULTILINE)[0]), "--backup-url="]
