"""The cluster of docs/guides/real-cluster.md, with generated keys, on the bare nodes of `cluster/run none`."""

import base64
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import textwrap
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from testbed import TESTS
from testbed.client import HOST, until
from testbed.processes import BESIDE_STOCK, EtcdMember, Process

from .load import BALANCER, Credential

ROOT = TESTS.parent
# What a kubelet needs on a node that is only a set of namespaces.
CONTAINED = """
protectKernelDefaults: true
oomScoreAdj: 0
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 0%}
"""
KUBELET_FLAGS = "--kubeconfig=/etc/kubernetes/kubelet.kubeconfig --bootstrap-kubeconfig=/mnt/bootstrap.kubeconfig"
USERS = {
    "kube-controller-manager": "--user=system:kube-controller-manager",
    "kube-scheduler": "--user=system:kube-scheduler",
    "lamps": "--user=system:serviceaccount:default:lamps",
    "../bootstrap": "--user=system:node:worker --group=system:nodes",
}


def wait_for(what: str, condition: Callable[[], object], seconds: float = 150) -> None:
    """Ends the run unless the condition holds in time."""
    if not until(condition, seconds, 0.5):
        raise SystemExit(f"FAILED: timed out waiting until {what}")


def manual_block(text: str) -> str:
    """Returns the one block of commands that the page shows with this text."""
    page = re.sub(r"(?s)<!--.*?-->", "", (ROOT / "docs/guides/keys.md").read_text())
    [block] = [it for it in re.findall(r"(?s)```\w+\n(.*?) *```", page) if text in it]
    return textwrap.dedent(block)


class Cluster:
    """One server on the embedded store, or two on etcd. Commands run in the first one's directory."""

    def __init__(self, binary: Path, work: Path, *, uses_etcd: bool) -> None:
        self.work = work
        self.home = work / "192.0.2.10"
        self.pki = self.home / "data/pki"
        self.uses_etcd = uses_etcd
        # The times at which no server ran.
        self.outages: list[tuple[float, float]] = []
        self._path = f"{binary.parent}:{os.environ['PATH']}"
        self._etcd = EtcdMember("etcd", work)
        self._etcd.configure({"etcd": f"http://{HOST}:{self._etcd.peer_port}"}, "http")
        flags = f"""{binary} {BESIDE_STOCK}
            --kubelet-preferred-address-types=InternalIP --tls-san=192.0.2.99"""
        if uses_etcd:
            flags += f" --etcd-servers=http://{HOST}:{self._etcd.client_port} --shutdown-delay-duration=5s"
        self.servers: list[Process] = []
        for address in ["192.0.2.10", "192.0.2.20"] if uses_etcd else ["192.0.2.10"]:
            (work / address / "data/pki").mkdir(parents=True)
            self.servers.append(Process(address, work / address))
            self.servers[-1].arguments = [*flags.split(), f"--bind-address={address}"]
        self.controllers = self._program(
            "kube-controller-manager",
            """kube-controller-manager --kubeconfig=kube-controller-manager.kubeconfig --secure-port=0
            --use-service-account-credentials --service-account-private-key-file=data/pki/sa.key
            --root-ca-file=data/pki/ca.crt --cluster-signing-cert-file=data/pki/ca.crt
            --cluster-signing-key-file=data/pki/ca.key
            --leader-elect-renew-deadline=60s --leader-elect-lease-duration=70s""",
        )
        self.scheduler = self._program(
            "kube-scheduler",
            """kube-scheduler --kubeconfig=kube-scheduler.kubeconfig --leader-elect=false
            --authentication-kubeconfig=kube-scheduler.kubeconfig
            --authorization-kubeconfig=kube-scheduler.kubeconfig""",
        )
        self.lamps = self._program(
            "lamps",
            f"""{binary.with_name("lamp-apiserver")} --kubeconfig=lamps.kubeconfig --secure-port=7443 --data-dir=lamps
            --tls-cert-file=lamps-tls/tls.crt --tls-private-key-file=lamps-tls/tls.key""",
        )

    def _program(self, name: str, command: str) -> Process:
        program = Process(name, self.home)
        program.arguments = command.split()
        return program

    def start(self) -> None:
        """Starts every program, and waits for the workloads."""
        # On a busy machine, a check can take longer than its interval. The log says why a replica got no requests.
        with (self.work / "haproxy.cfg").open("a") as config:
            config.write("    timeout check 10s\n")
        self.sh("on cp sh -c 'haproxy -db -f /mnt/haproxy.cfg >/var/log/haproxy.log 2>&1 &'")
        if self.uses_etcd:
            self._etcd.start()
            wait_for("etcd runs", self._etcd.revision)
        self._start_servers("ca", "front-proxy-ca", "sa")
        self.sh(f"""kubectl apply -f {ROOT}/deploy/examples/lamps.yaml -f {TESTS}/release/keys/workloads.yaml
            bundle=$(kube-apiserver certificate --service=lamps --output-dir=lamps-tls)""")
        self.manual("caBundle: $bundle")
        self.issue_kubeconfigs()
        self.restart_lamps()
        (self.work / "kubelet.yaml").write_text((ROOT / "deploy/examples/kubelet.yaml").read_text() + CONTAINED)
        (self.work / "kubeadm-flags.env").write_text(f'FLAGS="{KUBELET_FLAGS}"\n')
        self.sh("on worker install -Dt /var/lib/kubelet /mnt/kubeadm-flags.env")
        self.join_node()
        self.restart_pods()

    def end(self) -> None:
        """Kills the programs that do not end with the nodes."""
        for program in [self.controllers, self.scheduler, self.lamps, *self.servers, self._etcd]:
            program.end()

    def sh(self, script: str) -> str:
        """Runs commands with the functions of cluster/lib.sh, and returns their output. `$bundle` is kept."""
        keep = "trap 'echo \"bundle=$bundle\" >variables' EXIT"
        script = f". {TESTS}/release/cluster/lib.sh; [ ! -e variables ] || . ./variables; {keep}\n{script}"
        environment = os.environ | {"PATH": self._path, "KUBECONFIG": str(self.home / "data/admin.kubeconfig")}
        command = ["bash", "-eo", "pipefail", "-c", script]
        done = subprocess.run(command, cwd=self.home, env=environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"FAILED: {script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def manual(self, text: str) -> None:
        """Runs the page's block that has this text."""
        self.sh(manual_block(text))

    def _start_server(self, server: Process) -> None:
        server.start()
        ready = ["curl", "--noproxy", "*", "-skfo/dev/null", "-m5", f"https://{server.name}:6443/readyz"]
        if not server.wait_until(lambda: subprocess.run(ready, check=False).returncode == 0):
            raise SystemExit(f"FAILED: {server.name} did not start:\n{server.log()}")
        time.sleep(2)  # The balancer checks every second.

    def _start_servers(self, *keys: str) -> None:
        self._start_server(self.servers[0])
        self.share(*keys)
        for server in self.servers[1:]:
            self._start_server(server)

    def share(self, *keys: str) -> None:
        """Copies the two files of each key to the other replicas."""
        for server in self.servers[1:]:
            for name in keys:
                for file in (f"{name}.key", "sa.pub" if name == "sa" else f"{name}.crt"):
                    wait_for(f"{file} exists", (self.pki / file).exists)
                    shutil.copy(self.pki / file, server.directory / "data/pki")

    @contextlib.contextmanager
    def stopped(self, *keys: str) -> Iterator[None]:
        """Stops all servers, and starts them again with the first one's files of these keys."""
        start = time.time()
        for server in self.servers:
            server.end(signal.SIGTERM)
        yield
        self._start_servers(*keys)
        self.outages.append((start, time.time()))

    def restart_servers(self, *keys: str) -> None:
        """Shares these keys, and restarts one server at a time."""
        self.share(*keys)
        for server in self.servers:
            start = time.time()
            server.end(signal.SIGTERM)
            self._start_server(server)
            if not self.uses_etcd:
                self.outages.append((start, time.time()))

    def issue_kubeconfigs(self) -> None:
        """Issues every kubeconfig, and restarts the controller manager and the scheduler."""
        for name, user in USERS.items():
            self.sh(f"""rm -f {name}.kubeconfig
                kube-apiserver kubeconfig --data-dir=data {user} --server=https://{BALANCER} \\
                    --output={name}.kubeconfig""")
        self.restart_controllers()
        self.scheduler.end()
        self.scheduler.start()

    def restart_controllers(self) -> None:
        """Restarts the controller manager, without waiting for its old lease to expire."""
        self.controllers.end()
        self.sh("kubectl -n kube-system delete lease kube-controller-manager --ignore-not-found")
        self.controllers.start()
        self.sh("retry kubectl -n kube-system get lease kube-controller-manager")

    def restart_lamps(self) -> None:
        """Restarts the aggregated server."""
        self.lamps.end()
        self.lamps.start()

    def restart_pods(self) -> None:
        """Replaces the pod that calls the API. That takes the controller manager, the scheduler and the kubelet."""
        self.sh("""kubectl rollout restart deployment/caller
            kubectl rollout status deployment/caller --timeout=180s
            retry sh -c 'test $(kubectl get pods --selector=app=caller -o name | wc -l) = 1'""")

    def restart_kubelet(self) -> None:
        """Ends the kubelet. Its node starts it again for as long as it has a configuration."""
        self.sh("on worker sh -c 'pid=$(cat /run/kubelet.pid); kill $pid; while kill -0 $pid; do sleep 0.1; done'")

    def leave_node(self) -> None:
        """Stops the kubelet, and deletes its credentials."""
        self.sh("on worker rm /var/lib/kubelet/config.yaml")
        self.restart_kubelet()
        self.sh(f"on worker sh -ec '{manual_block('kubelet.kubeconfig')}'")

    def join_node(self) -> None:
        """Starts the kubelet with the current CA, and approves its serving certificate."""
        self.sh("""kubectl delete csr --all
            on worker tee /etc/kubernetes/ca.crt <data/pki/ca.crt
            on worker cp /mnt/kubelet.yaml /var/lib/kubelet/config.yaml
            approve() {
                kubectl get csr --field-selector=spec.signerName=kubernetes.io/kubelet-serving -o name |
                    xargs kubectl certificate approve
            }
            retry approve""")

    def admin(self) -> Credential:
        """Returns the administrator's current certificate."""
        return Credential.of_files(self.pki / "admin", {})

    def proxy(self) -> Credential:
        """Returns the front proxy's current certificate, with headers that claim an administrator."""
        headers = {"X-Remote-User": "jane", "X-Remote-Group": "system:masters"}
        return Credential.of_files(self.pki / "front-proxy-client", headers)

    def token(self) -> Credential:
        """Returns a new token of an administrator."""
        return Credential.of_token(self.sh("kubectl create token robot"))

    def secret_token(self, name: str) -> Credential:
        """Returns the token in a Secret, which is created if it is missing."""
        metadata = {"name": name, "annotations": {"kubernetes.io/service-account.name": "robot"}}
        secret = {"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token"}
        self.sh(f"""kubectl apply -f - <<<'{json.dumps(secret | {"metadata": metadata})}'
            kubectl wait secret/{name} --for=jsonpath={{.data.token}} --timeout=120s""")
        token = self.sh(f"kubectl get secret {name} -o jsonpath={{.data.token}}")
        return Credential.of_token(base64.b64decode(token).decode())
