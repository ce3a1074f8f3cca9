"""The server with its command line and files, and the etcd that it can move to."""

import base64
import itertools
import json
import signal
import subprocess
from pathlib import Path

from testbed.client import HOST
from testbed.processes import ApiServer, EtcdMember, write_server_files

from .api import TIMEOUT, Api
from .definitions import GROUP
from .violation import Check, Violation, require

ENCRYPTED = ["secrets", "configmaps", f"*.{GROUP}"]


class Installation:
    """One server, as an operator would handle it."""

    def __init__(self, directory: Path, binary: Path, provider: str) -> None:
        self.directory = directory
        self._provider = provider
        self._numbers = itertools.count()
        (directory / "files").mkdir()
        write_server_files(directory)
        # The samples of every kind are those of this release.
        self.server = ApiServer("server", directory, binary, ["--emulated-version=1.36"])
        self.api = Api(self.server.endpoint)
        self.etcd = EtcdMember("etcd", directory)
        self.etcd.configure({"etcd": f"http://{HOST}:{self.etcd.peer_port}"}, "http")
        self.etcd.arguments += ["--heartbeat-interval=20", "--election-timeout=100"]
        self.set_flag("shutdown-delay-duration", None)
        self.set_flag("data-dir", str(self.new_path("data")))
        self.set_flag("encryption-provider-config", "encryption.json")
        self.keys = [0]
        self.write_keys()

    def new_path(self, name: str) -> Path:
        """Returns an unused path for a file or directory that is not kept after the run."""
        return self.directory / "files" / f"{name}{next(self._numbers)}"

    def flag(self, name: str) -> str | None:
        """Returns the value of one of the server's flags."""
        return next((each.partition("=")[2] for each in self.server.arguments if each.startswith(f"--{name}=")), None)

    def set_flag(self, name: str, value: str | None) -> None:
        """Sets or removes a flag, for the next start."""
        others = [each for each in self.server.arguments if each.partition("=")[0] != f"--{name}"]
        self.server.arguments = others if value is None else [*others, f"--{name}={value}"]

    @property
    def data(self) -> Path:
        """The data directory."""
        return self.directory / str(self.flag("data-dir"))

    def write_keys(self) -> None:
        """Replaces the encryption configuration with one that has `keys`. All keys have names of one length."""
        keys = [{"name": f"key{n:03}", "secret": base64.b64encode(b"%032d" % n).decode()} for n in self.keys]
        rule = {"resources": ENCRYPTED, "providers": [{self._provider: {"keys": keys}}]}
        config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]}
        draft = self.new_path("keys")
        draft.write_text(json.dumps(config))
        draft.replace(self.directory / str(self.flag("encryption-provider-config")))

    def start(self) -> None:
        """Starts the server, and waits until it is ready."""
        if self.flag("etcd-servers"):
            # As if they had expired. Otherwise the controllers wait 15 seconds for the previous process.
            for lease in ("controllers", "custom-resource-migrator"):
                self.delete_from_etcd(f"/registry/leases/kube-system/kube-apiserver-{lease}")
        self.server.start()
        probe = Api(self.server.endpoint, retry_for=0)
        if not self.server.wait_until(lambda: probe.request("GET", "/readyz").ok, interval=0.02):
            raise Violation(Check.START, f"the server does not become ready: {self._log_end()}")

    def stop(self) -> None:
        """Stops the server gracefully."""
        # The server would wait for an idle connection's next request.
        self.api.close()
        status = self.server.end(signal.SIGTERM)
        require(status == 0, Check.START, f"the server stops with status {status}: {self._log_end()}")

    def kill(self) -> None:
        """Kills the server, which has to be running."""
        status = self.server.end()
        require(status == -signal.SIGKILL, Check.START, f"the server had exited with {status}: {self._log_end()}")

    def start_etcd(self) -> None:
        """Starts etcd, unless it runs."""
        self.etcd.start()
        if not self.etcd.wait_until(self.etcd.revision, interval=0.02):
            raise RuntimeError("etcd does not start")

    def delete_from_etcd(self, prefix: str) -> None:
        """Does what `etcdctl del --prefix` does."""
        bounds = {"key": prefix, "range_end": prefix[:-1] + chr(ord(prefix[-1]) + 1)}
        request = {name: base64.b64encode(key.encode()).decode() for name, key in bounds.items()}
        if not self.etcd.call("kv/deleterange", request, TIMEOUT):
            raise RuntimeError(f"etcd does not delete {prefix}")

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a subcommand."""
        command = [self.server.arguments[0], *arguments]
        ended = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, timeout=300, check=False)
        with (self.directory / "commands.log").open("a") as log:
            log.write(f"$ {' '.join(command)}\n{ended.stdout}{ended.stderr}")
        return ended

    def run(self, *arguments: str) -> str:
        """Runs a subcommand that has to succeed, and returns what it prints."""
        ended = self.attempt(*arguments)
        require(ended.returncode == 0, Check.COMMAND, f"`{arguments[0]}` failed: {ended.stderr[-600:]}")
        return ended.stdout

    def close(self) -> None:
        """Kills all processes."""
        self.server.end()
        self.etcd.end()

    def _log_end(self) -> str:
        return " | ".join((self.directory / "server.log").read_text(errors="replace").splitlines()[-2:])[-600:]
