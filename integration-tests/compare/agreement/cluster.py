"""Applies a bundle to a new stock control plane with kubectl, in the order that a careful user would choose."""

import re
import subprocess
import tempfile
import time
from pathlib import Path

from testbed.client import HOST, Client, Endpoint
from testbed.processes import ApiServer, EtcdMember, Process, write_kubeconfig, write_server_files

from . import workloads
from .corpus import CRD, GOVERNING, Document

# `validate` gets these too.
RANGES = ["--service-cluster-ip-range=10.96.0.0/12", "--service-node-port-range=30000-32767"]
FLAGS = [*RANGES, "--allow-privileged", "--enable-priority-and-fairness=false"]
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
    """Returns the message for each file that was not applied or whose pods were refused, by the file's name."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_server_files(directory)
        etcd, manager = EtcdMember("etcd", directory), Process("manager", directory)
        etcd.configure({etcd.name: f"http://{HOST}:{etcd.peer_port}"}, "http")
        etcd.arguments += ["--unsafe-no-fsync"]
        flags = [f"--etcd-servers=http://{HOST}:{etcd.client_port}", *FLAGS]
        server, client = ApiServer("Go", directory, peers / "kube-apiserver", flags, is_go=True), Client(timeout=60)
        kubeconfig = f"--kubeconfig={write_kubeconfig(directory, 'go', server.endpoint.port)}"
        manager.arguments = [str(peers / "kube-controller-manager"), kubeconfig, f"--controllers={CONTROLLERS}"]
        manager.arguments += ["--leader-elect=false", "--secure-port=0", "--kube-api-qps=500"]
        try:
            etcd.start()
            server.start()
            if not server.wait_until(server.is_ready):
                raise SystemExit(f"The Go server did not start:\n{server.log()}")
            manager.start()
            for namespace in _assumed_namespaces(list(files.values())):
                client.request(server.endpoint, "POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
            kubectl = [str(peers / "kubectl"), kubeconfig, f"--cache-dir={directory}/cache"]
            return _apply_in_phases(files, kubectl, server.endpoint)
        finally:
            for process in (manager, server, etcd):
                process.end()


def _apply_in_phases(files: dict[Path, Document], kubectl: list[str], server: Endpoint) -> dict[str, str]:
    errors: dict[str, str] = {}
    for phase in range(4):
        selected = {file: each for file, each in files.items() if PHASES.get(each.type[1], 2) == phase}
        named = {file: each for file, each in selected.items() if not each.has_generated_name}
        # Large CRDs do not fit into the annotation of a client-side apply.
        errors |= _apply(named, [*kubectl, "apply", f"--server-side={phase == 0}", "--output=name"])
        for file in sorted(selected.keys() - named.keys()):
            errors |= _apply({file: selected[file]}, [*kubectl, "create"])
        if phase == 2:
            applied = {file: each for file, each in selected.items() if file.name not in errors}
            errors |= workloads.refusals(applied, server)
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
