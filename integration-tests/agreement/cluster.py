"""Applies a bundle to a new stock control plane with kubectl, in the order that a careful user would choose."""

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

from chaos.client import ADMIN_TOKEN
from chaos.network import HOST
from chaos.processes import Process, write_server_files
from differential.servers import Server

from .corpus import CRD, GOVERNING, Document

PORT = 20002
ETCD_URL = f"http://{HOST}:20010"
FLAGS = ["--service-cluster-ip-range=10.96.0.0/12", "--allow-privileged"]
# Those on which admission depends. The others would create pods.
CONTROLLERS = "serviceaccount-controller,resourcequota-controller,clusterrole-aggregation-controller"
PHASES = (
    dict.fromkeys(["Namespace", CRD], 0)
    | dict.fromkeys([*GOVERNING, "ServiceAccount", "PriorityClass", "RuntimeClass", "StorageClass"], 1)
    # Nothing serves these, so they would fail the requests that follow.
    | dict.fromkeys(["APIService", "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"], 3)
)
# The server does not tell when a policy or a quota has taken effect.
SETTLE_SECONDS = 10


def refusals(files: dict[Path, Document], peers: Path) -> dict[str, str]:
    """Returns kubectl's message for each file that was not applied, by the file's name."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_server_files(directory)
        kubeconfig = _write_kubeconfig(directory)
        etcd, manager = Process("etcd", directory), Process("manager", directory)
        etcd.arguments = ["etcd", "--unsafe-no-fsync", f"--listen-client-urls={ETCD_URL}"]
        etcd.arguments += [f"--advertise-client-urls={ETCD_URL}"]
        server = Server("Go", directory, PORT, [str(peers / "kube-apiserver"), f"--etcd-servers={ETCD_URL}", *FLAGS])
        manager.arguments = [str(peers / "kube-controller-manager"), kubeconfig, f"--controllers={CONTROLLERS}"]
        manager.arguments += ["--leader-elect=false", "--secure-port=0", "--kube-api-qps=500"]
        try:
            etcd.start()
            server.start()
            server.wait_until_ready()
            manager.start()
            for namespace in _assumed_namespaces(list(files.values())):
                server.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
            return _apply_in_phases(files, [str(peers / "kubectl"), kubeconfig, f"--cache-dir={directory}/cache"])
        finally:
            for process in (manager, server, etcd):
                process.end()


def _apply_in_phases(files: dict[Path, Document], kubectl: list[str]) -> dict[str, str]:
    errors: dict[str, str] = {}
    for phase in range(4):
        selected = {file: each for file, each in files.items() if PHASES.get(each.type[1], 2) == phase}
        # Large CRDs do not fit into the annotation of a client-side apply.
        errors |= _apply(selected, [*kubectl, "apply", f"--server-side={phase == 0}", "--output=name"])
        time.sleep(SETTLE_SECONDS if phase < 2 else 0)
    return errors


def _apply(files: dict[Path, Document], apply: list[str]) -> dict[str, str]:
    """Some of kubectl's errors name no file, so the files that are unaccounted for are applied again in halves."""
    if not files:
        return {}
    command = [*apply, *(f"--filename={file}" for file in files)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=3600, check=False)
    if done.returncode == 0:
        return {}
    if len(files) == 1:
        return {file.name: done.stderr.strip()[-1000:] for file in files}
    errors = _by_file(done.stderr, list(files))
    applied = set(re.findall(r"(?m)^(\w+)[^/]*/(.*)$", done.stdout))
    rest = [
        (file, each)
        for file, each in files.items()
        if file.name not in errors and (each.identity[0].lower(), each.identity[1]) not in applied
    ]
    half = len(rest) // 2
    return errors | _apply(dict(rest[:half]), apply) | _apply(dict(rest[half:]), apply)


def _by_file(errors: str, files: list[Path]) -> dict[str, str]:
    pattern = re.escape(str(files[0].parent)) + r"/(\d+\.yaml)"
    lines = [line for line in errors.splitlines() if not line.startswith("Warning:")]
    return {found[1]: line[:1000] for line in lines if (found := re.search(pattern, line))}


def _assumed_namespaces(documents: list[Document]) -> set[str]:
    metadata = [document.value.get("metadata") for document in documents]
    used = {str(each["namespace"]) for each in metadata if isinstance(each, dict) and "namespace" in each}
    return used - {document.identity[1] for document in documents if document.type == ("", "Namespace")}


def _write_kubeconfig(directory: Path) -> str:
    """Returns the flag that names the file."""
    cluster = {"server": f"https://{HOST}:{PORT}", "certificate-authority": "tls.crt"}
    config = {
        "clusters": [{"name": "go", "cluster": cluster}],
        "users": [{"name": "go", "user": {"token": ADMIN_TOKEN}}],
        "contexts": [{"name": "go", "context": {"cluster": "go", "user": "go"}}],
        "current-context": "go",
    }
    (directory / "kubeconfig").write_text(json.dumps(config))
    return f"--kubeconfig={directory}/kubeconfig"
