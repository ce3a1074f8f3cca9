"""A control plane node with kubeadm's files, in a directory."""

import re
import subprocess
from pathlib import Path

from testbed import TESTS
from testbed.client import until

from .kubelet import Kubelet

ADDRESS = "192.0.2.10"
TIMEOUT = 120


class Node:
    """Has the manual's `old.yaml` and `new.yaml`. Its server refuses anonymous requests."""

    def __init__(self, root: Path, ours: Path, old: Path, kubeadm: Path) -> None:
        release = re.match(r"v(1\.\d+)\.\d+", subprocess.check_output([kubeadm, "version", "-o", "short"], text=True))
        assert release, "kubeadm names no release"
        version, minor = release[0], release[1]
        self.go_image = f"registry.k8s.io/kube-apiserver:{version}"
        self.our_image = f"localhost/kube-apiserver:{version}"
        self.root = root
        self.files = root / "etc/kubernetes"
        self.logs = root / "var/log"
        self.manifest = self.files / "manifests/kube-apiserver.yaml"
        for directory in (self.files / "patches", self.logs, root / "usr/local/bin"):
            directory.mkdir(parents=True)
        (root / "usr/local/bin/kube-apiserver").symlink_to(ours)
        network = f"address add {ADDRESS}/32 dev lo\nroute add default dev lo src {ADDRESS}\n"
        subprocess.run(["ip", "-batch", "-"], input=network, text=True, check=True)
        options = [f"--rootfs={root}", f"--apiserver-advertise-address={ADDRESS}", f"--kubernetes-version={version}"]
        for phase in ("certs all", "kubeconfig admin", "kubeconfig super-admin", "control-plane apiserver"):
            subprocess.run([kubeadm, "init", "phase", *phase.split(), *options], check=True, stdout=subprocess.DEVNULL)
        first = "    - --allow-privileged"
        self.original = self.moved(self.manifest.read_text()).replace(first, f"    - --anonymous-auth=false\n{first}")
        assert "--anonymous-auth=false" in self.original
        self.manifest.write_text(self.original)
        patch = re.sub(r"=1\.\d+", f"={minor}", re.sub(r"v1\.[\d.]+", version, self.block("op: replace")))
        (self.files / "patches/kube-apiserver+json.yaml").write_text(patch)
        self._start_etcd()
        self.kubelet = Kubelet(self.manifest, {self.go_image: old, self.our_image: ours}, self.logs / "pod.log")
        self.await_answer("super-admin.conf")
        binding = "create clusterrolebinding admins --clusterrole=cluster-admin --group=kubeadm:cluster-admins"
        assert self._kubectl("super-admin.conf", binding)

    def block(self, text: str) -> str:
        """Returns the manual's code block that contains a text, with this node's paths."""
        page = (TESTS.parent / "docs/guides/install.md").read_text()
        (block,) = (block for block in re.findall(r"```\w+\n(.*?)```", page, re.DOTALL) if text in block)
        return self.moved(block)

    def moved(self, text: str) -> str:
        """Returns a text with this node's paths."""
        return re.sub("/etc/kubernetes|/usr/local/bin|/var/log", lambda path: f"{self.root}{path[0]}", text)

    def prepare(self) -> None:
        """Makes the two manifests."""
        subprocess.run(["bash", "-ec", self.block("--patch-file")], check=True)

    def reset(self) -> None:
        """Returns to kubeadm's own manifest after a finished swap."""
        if self.manifest.read_text() != self.original:
            self.kubelet.reset(self.original)
        self.prepare()
        self.await_answer()

    def await_answer(self, kubeconfig: str = "admin.conf") -> None:
        """Waits until some server is ready."""
        assert until(lambda: self._kubectl(kubeconfig, "get --raw /readyz"), TIMEOUT, 0.2), "no server answers"

    def listeners(self) -> set[int]:
        """Returns the processes that listen on the server's port."""
        sockets = subprocess.check_output(["ss", "-Hltnp", "sport = 6443"], text=True)
        return set(map(int, re.findall(r"pid=(\d+)", sockets)))

    def is_swapping(self) -> bool:
        """Returns whether a script holds the lock."""
        return subprocess.run(["flock", "--nonblock", self.files, "true"], check=False).returncode != 0

    def check_finished(self, image: str) -> None:
        """Checks that only a pod with this image serves."""
        assert self.kubelet.image == image, f"the pod has the image {self.kubelet.image}"
        assert self.kubelet.pod and self.listeners() == {self.kubelet.pod.pid}, "the pod is not the only listener"
        assert not (self.files / "previous.yaml").exists(), "the swap is marked as unfinished"
        assert f"image: {image}" in self.manifest.read_text(), "the manifest has another image"
        self.await_answer()

    def _kubectl(self, kubeconfig: str, arguments: str) -> bool:
        options = [f"--kubeconfig={self.files / kubeconfig}", f"--cache-dir={self.root}/cache", "--request-timeout=20s"]
        return (
            subprocess.run(["kubectl", *options, *arguments.split()], capture_output=True, check=False).returncode == 0
        )

    def _start_etcd(self) -> None:
        flags = [f"--{name}-client-urls=https://127.0.0.1:2379" for name in ("listen", "advertise")]
        flags += ["--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=ca.crt", "--client-cert-auth"]
        with (self.logs / "etcd.log").open("ab") as log:
            command = ["etcd", f"--data-dir={self.root}/etcd", *flags]
            subprocess.Popen(command, cwd=self.files / "pki/etcd", stdout=log, stderr=log)
