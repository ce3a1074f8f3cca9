"""Restarts two replicas of a real aggregated server in turn, under creates, gets and deletes."""

import itertools
import os
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from testbed.client import HOST, Client, Endpoint, Json, Response, until
from testbed.processes import Process

from .cluster import API_SERVICES, Cluster

# Each program's version, kind and spec. The second is k8s.io/sample-apiserver.
SAMPLES: dict[str, tuple[str, str, Json]] = {
    "lamp-apiserver": ("sample.test/v1", "Lamp", {"room": "hall", "brightness": 1}),
    "sample-apiserver": ("wardle.example.com/v1alpha1", "Flunder", {}),
}
ETCD = f"http://{HOST}:19010"
PORTS = 19001, 19002
CALLERS, RESTARTS = 8, 4
# The longest time between two of a caller's objects, in seconds. It leaves a starting replica some CPU.
PAUSE = 0.3


def roll_out(cluster: Cluster, program: Path, requests: int) -> list[Response]:
    """Returns at least so many responses. A lamp server's endpoint stays ready until its replica has exited."""
    group, version = SAMPLES[program.name][0].split("/")
    certificate, etcd = cluster.certificate(group.partition(".")[0]), Process("etcd", cluster.directory)
    etcd.arguments = [os.environ.get("ETCD", "etcd"), f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}"]
    etcd.start()
    flags = [f"--{it}kubeconfig={cluster.kubeconfig}" for it in ("", "authentication-", "authorization-")]
    flags += [f"--tls-cert-file={certificate}", f"--tls-private-key-file={certificate.with_suffix('.key')}"]
    replicas = {port: Process(f"replica{port}", cluster.directory) for port in PORTS}
    for port, replica in replicas.items():
        replica.arguments = [str(program), f"--secure-port={port}", f"--etcd-servers={ETCD}", *flags]
        _start(replica, port)
    cluster.register(f"{version}.{group}", list(PORTS), certificate)
    cluster.await_text(f"{API_SERVICES}/{version}.{group}", "Passed")
    responses, is_over = list[Response](), threading.Event()

    def await_share() -> None:
        count = len(responses) + requests // (RESTARTS + 1)
        assert until(lambda: len(responses) >= count, 600), "the requests hang"

    with ThreadPoolExecutor(CALLERS) as pool:
        callers = [pool.submit(_call, cluster, program.name, responses, is_over) for _ in range(CALLERS)]
        try:
            for port in itertools.islice(itertools.cycle(PORTS), RESTARTS):
                await_share()
                if program.name == "sample-apiserver":
                    # It has no shutdown delay, and itself answers 503 from the signal on. This is a preStop hook.
                    cluster.set_ready(port, is_ready=False)
                    time.sleep(1)
                replicas[port].end(signal.SIGTERM)
                cluster.set_ready(port, is_ready=False)
                _start(replicas[port], port)
                cluster.set_ready(port, is_ready=True)
            await_share()
        finally:
            is_over.set()
        for caller in callers:
            caller.result()
    for process in (*replicas.values(), etcd):
        process.end()
    cluster.call("DELETE", f"{API_SERVICES}/{version}.{group}")
    return responses


def _start(replica: Process, port: int) -> None:
    replica.start()
    assert replica.wait_until(lambda: Client().request(Endpoint("", port), "GET", "/readyz").ok), replica.log()


def _call(cluster: Cluster, sample: str, responses: list[Response], is_over: threading.Event) -> None:
    """A create or a delete that is carried out twice fails by itself."""
    (api_version, kind, spec), client = SAMPLES[sample], Client(timeout=60)
    path = f"/apis/{api_version}/namespaces/default/{kind.lower()}s"
    while not is_over.wait(random.uniform(0, PAUSE)):
        name = os.urandom(8).hex()
        body = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        responses.append(client.request(cluster.endpoint, "POST", path, body))
        responses += [client.request(cluster.endpoint, method, f"{path}/{name}") for method in ("GET", "DELETE")]
