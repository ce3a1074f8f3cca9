"""A whole control plane: its store, servers, balancer and controllers."""

import base64
import hashlib
import json
import random
import shutil
import signal
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from testbed.client import HOST, SNAPSHOT_PATH, Client, Endpoint
from testbed.processes import BESIDE_STOCK, ApiServer, EtcdMember, Process, write_kubeconfig, write_server_files

from .network import Network
from .objects import CONFIG_MAPS, WIDGETS


@dataclass(frozen=True)
class Topology:
    """The processes of a run."""

    servers: str  # "etcd": three of ours; "mixed": two of ours and a Go server; "embedded": one, without etcd
    controllers: str  # "kube-controller-manager", "built-in" or "no controllers"
    etcd_scheme: str
    # Whether the registers are encrypted, and their keys and their CRD change during the run.
    is_reconfigured: bool

    @staticmethod
    def of_seed(seed: int, *, only_histories: bool) -> "Topology":
        """Any 24 consecutive seeds cover all combinations."""
        servers = ("etcd", "mixed", "embedded")[seed % 3]
        controllers = "no controllers" if only_histories else ("kube-controller-manager", "built-in")[seed % 2]
        return Topology(servers, controllers, ("http", "https")[seed // 6 % 2], only_histories or seed // 12 % 2 == 1)

    def __str__(self) -> str:
        tls = " (TLS)" if self.etcd_scheme == "https" and self.servers != "embedded" else ""
        return f"{self.servers}{tls}, {self.controllers}{', encrypted' if self.is_reconfigured else ''}"


class Deployment:
    """Starts and holds the processes of one topology."""

    def __init__(self, topology: Topology, directory: Path, binary: Path, peers: Path) -> None:
        self.directory = directory
        self.kubectl = peers / "kubectl"
        self.network = Network()
        self._etcd_scheme = topology.etcd_scheme
        write_server_files(directory)
        self.is_reconfigured = topology.is_reconfigured
        self._keys = [{"name": f"key{n}", "secret": base64.b64encode(b"%032d" % n).decode()} for n in range(3)]
        self.rotate_keys()
        self.members = [] if topology.servers == "embedded" else self._members(topology.etcd_scheme)
        self.servers: list[ApiServer] = []
        for i in range(len(self.members) or 1):
            is_go = topology.servers == "mixed" and i == 2
            name = "go" if is_go else f"server{i}"
            flags = self._storage_flags(name, topology.etcd_scheme)
            if topology.is_reconfigured:
                flags += ["--encryption-provider-config=keys.json", "--encryption-provider-config-automatic-reload"]
            if not is_go:
                flags += [f"--data-dir={name}", *(["--controllers=*"] if topology.controllers == "built-in" else [])]
                flags += ["--watch-cache-check-interval=5s"]
                if topology.servers == "mixed" or topology.controllers == "kube-controller-manager":
                    flags += [BESIDE_STOCK]
            program = peers / "kube-apiserver" if is_go else binary
            self.servers.append(ApiServer(name, directory, program, flags, is_go=is_go))
        self.ours = [server for server in self.servers if not server.endpoint.is_go]
        self.balancer_port = self.network.balancer(self._backends)
        self.managers = [self._manager(peers)] if topology.controllers == "kube-controller-manager" else []
        self.processes: list[Process] = [*self.members, *self.servers, *self.managers]

    def _members(self, scheme: str) -> list[EtcdMember]:
        members = [EtcdMember(f"etcd{i}", self.directory) for i in range(3)]
        names: dict[int, str] = {}
        for member in members:
            names[self.network.peer_link(member.name, member.peer_port, names)] = member.name
        for member in members:
            member.configure({name: f"http://{HOST}:{port}" for port, name in names.items()}, scheme)
        return members

    def _storage_flags(self, name: str, scheme: str) -> list[str]:
        if not self.members:
            return ["--etcd-compaction-interval=5s"]
        ports = [self.network.link(name, member.name, member.client_port) for member in self.members]
        flags = ["--etcd-servers=" + ",".join(f"{scheme}://{HOST}:{port}" for port in ports)]
        if scheme == "https":
            flags += ["--etcd-cafile=tls.crt", "--etcd-certfile=tls.crt", "--etcd-keyfile=tls.key"]
        return flags

    def _manager(self, peers: Path) -> Process:
        """As under kubeadm, the controller manager talks to one server directly, whether that is ready or not."""
        manager = Process("kube-controller-manager", self.directory)
        manager.arguments = [
            str(peers / "kube-controller-manager"),
            f"--kubeconfig={self.kubeconfig('manager', self.servers[0].endpoint.port)}",
            "--service-account-private-key-file=tls.key",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=100",
        ]
        return manager

    def kubeconfig(self, name: str, port: int) -> Path:
        """Writes an administrator's kubeconfig for a port."""
        return write_kubeconfig(self.directory, name, port)

    def rotate_keys(self) -> str:
        """Makes the next key the one that encrypts, and returns the hash by which metrics name the configuration.

        The other keys stay, for snapshots and for servers that reload later.
        """
        self._keys.append(self._keys.pop(0))
        resources = [CONFIG_MAPS.plural, f"{WIDGETS.plural}.{WIDGETS.group}"]
        # This is the slowest cipher, which leaves the caches furthest behind the store.
        rule = {"resources": resources, "providers": [{"secretbox": {"keys": self._keys}}]}
        config = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]}
        draft = self.directory / "keys.draft"
        draft.write_text(json.dumps(config))
        return hashlib.sha256(draft.replace(self.directory / "keys.json").read_bytes()).hexdigest()

    def _backends(self) -> list[int]:
        healthy = [server.endpoint.port for server in self.servers if server.healthy]
        return random.sample(healthy, len(healthy))

    def _check_health(self, server: ApiServer) -> None:
        client = Client(timeout=2)
        while True:
            server.healthy = server.is_ready(client)
            time.sleep(0.4)

    def endpoints(self) -> list[Endpoint]:
        """Returns the servers to send requests to: ours in any state, and the Go server while it is ready."""
        return [server.endpoint for server in self.servers if server.healthy or not server.endpoint.is_go]

    def start(self) -> None:
        """Starts the store and the servers."""
        for server in self.servers:
            threading.Thread(target=self._check_health, args=[server], daemon=True).start()
        for process in [*self.members, *self.servers]:
            process.start()
        if late := self.wait_ready():
            raise RuntimeError(f"not ready after the first start: {late}")

    def heal(self) -> None:
        """Ends every fault."""
        self.network.heal()
        for process in self.processes:
            process.send(signal.SIGCONT)
            process.start()

    def supervise(self) -> None:
        """Restarts the controller manager if it has exited, as it does after a fault during its start."""
        for manager in self.managers:
            if manager.crashed():
                manager.start()

    def wait_ready(self) -> list[str]:
        """Waits for all members and servers, and returns the names of those that do not become ready."""
        late = [member.name for member in self.members if not member.wait_until(member.revision)]
        return late + [server.name for server in self.servers if not self._becomes_ready(server)]

    def _becomes_ready(self, server: ApiServer) -> bool:
        """Waits for a server. The Go server is started again if it exits, as its supervisor would do.

        It exits after a minute if another server creates a Service during its first check of addresses.
        """
        if server in self.ours:
            return server.wait_until(server.is_ready)
        for _ in range(3):
            if server.crashed():
                server.start()
            if server.wait_until(server.is_ready):
                return True
        return False

    def stray(self, member: EtcdMember) -> EtcdMember:
        """Returns an empty cluster of one, which the servers reach at a member's address."""
        stray = EtcdMember("stray", self.directory)
        stray.client_port = member.client_port
        stray.configure({stray.name: f"http://{HOST}:{stray.peer_port}"}, self._etcd_scheme)
        shutil.rmtree(self.directory / stray.name, ignore_errors=True)
        return stray

    def save(self) -> None:
        """Takes a snapshot of the store."""
        file = self.directory / "snapshot"
        if self.members:
            # A member's snapshot holds what it has applied and committed to its database, which it does every 100 ms.
            self.members[0].wait_until(self.members[0].revision)
            time.sleep(0.3)
            self.members[0].save(file)
            return
        response = Client(timeout=60).request(self.servers[0].endpoint, "GET", SNAPSHOT_PATH)
        if not response.ok:
            raise RuntimeError(f"snapshot: {response}")
        file.write_bytes(response.content)

    def restore(self) -> None:
        """Restores the snapshot under our running servers. The Go programs cannot follow that, and are left stopped."""
        file = self.directory / "snapshot"
        for process in self.processes:
            if process not in self.ours:
                process.end()
        for server in self.servers:
            server.healthy &= server in self.ours
        for member in self.members:
            member.restore(file)
        for member in self.members:
            member.start()
        if not self.members:
            # The server would otherwise refuse until the stopped controller manager's lease has expired.
            lease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
            Client(timeout=60).request(self.servers[0].endpoint, "DELETE", lease)
            response = Client(timeout=60).request(self.servers[0].endpoint, "PUT", SNAPSHOT_PATH, file.read_bytes())
            if not response.ok:
                raise RuntimeError(f"restore: {response}")

    def close(self) -> None:
        """Kills all processes."""
        for process in self.processes:
            process.end()
