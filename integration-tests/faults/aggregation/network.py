"""Runs the same trials on this server and on the Go server, side by side, and compares them."""

import asyncio
import contextlib
import itertools
import json
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path

from testbed.client import HOST, Endpoint
from testbed.processes import EtcdMember, write_server_files

from .callees import KINDS, authorizer
from .cluster import POD_IP, Cluster
from .router import Router
from .trial import HARMFUL, HARMLESS, Trial

OURS, GO = Endpoint("ours", 19020), Endpoint("Go", 19021, is_go=True)
# The time of a distant list or log, as a multiple of Go's.
MAX_SLOWDOWN = 1.5
# A router that is later than this, in seconds, causes timeouts of its own.
MAX_LAG = 0.5
# This seed has HTTP/2, whose flow control limits a download.
DOWNLOAD_SEED = 2
FLAGS = [
    f"--advertise-address={POD_IP}",
    "--authorization-config=authorization.json",
    "--disable-admission-plugins=ServiceAccount",
    "--service-account-issuer=https://issuer.test",
    "--service-cluster-ip-range=10.0.0.0/24",
    *(f"--{it}-file=tls.crt" for it in ("tls-cert", "proxy-client-cert", "service-account-key")),
    *(f"--{it}-key-file=tls.key" for it in ("tls-private", "proxy-client", "service-account-signing")),
]


async def run(binary: Path, go: Path | None, seeds: list[int], certificate: Path) -> list[str]:
    """Returns the violations. Without the Go server, only the harmless faults run, with time for a busy machine."""
    fronts = {OURS: binary, GO: go} if go else {OURS: binary}
    faults, timeout, requests = (HARMLESS + HARMFUL, 4, 24) if go else (HARMLESS, 25, 6)
    rounds = {
        fault: [
            [Trial(front, kind, seed, certificate, timeout) for kind in KINDS for front in fronts] for seed in seeds
        ]
        for fault in faults
    }
    router, violations = Router(), []
    with contextlib.ExitStack() as servers:
        for front, program in fronts.items():
            servers.enter_context(_running(front, program, itertools.chain(*itertools.chain(*rounds.values()))))
        print(f"failed requests of {requests * len(seeds)} for each callee,", " / ".join(it.name for it in fronts))
        for fault in faults:
            violations += await _compare_failures(router, fault, rounds[fault], requests)
        if go:
            for kind in "aggregated", "kubelet":
                trials = [Trial(front, kind, DOWNLOAD_SEED, certificate, timeout) for front in fronts]
                violations += await _compare_speed(router, trials)
    return violations


async def _compare_failures(router: Router, fault: str, rounds: list[list[Trial]], requests: int) -> list[str]:
    failed, violations = {it.front: Counter[str]() for it in rounds[0]}, []
    for trials in rounds:
        async with _in_use(router, trials):
            outcomes = await asyncio.gather(*(it.suffer(fault, requests) for it in trials))
        assert fault in ("delay", "hung pod") or any(it.link.dropped for it in trials), f"{fault} had no effect"
        for trial, failures in zip(trials, outcomes, strict=True):
            failed[trial.front][trial.kind] += len(failures)
            if trial.front == OURS:
                wrong = [f"carried out twice: {it}" for it, count in trial.pods.writes.items() if count > 1]
                if fault in HARMLESS:
                    wrong += failures[:1]
                violations += [f"{fault}, {trial.kind}: {it}" for it in wrong]
    counts = (f"{kind} {' / '.join(str(it[kind]) for it in failed.values())}" for kind in KINDS)
    lag = max(it.lag for it in itertools.chain(*rounds))
    print(f"  {fault}: {', '.join(counts)}; lag {lag:.2f} s", flush=True)
    if GO in failed and lag > MAX_LAG:
        violations.append(f"{fault}: the machine was too busy for a comparison")
    elif GO in failed and failed[OURS].total() > failed[GO].total():
        violations.append(f"{fault}: more requests failed than on Go")
    return violations


async def _compare_speed(router: Router, trials: list[Trial]) -> list[str]:
    async with _in_use(router, trials):
        times = [[await it.download() for it in trials] for _ in range(4)]
    ours, go = map(min, zip(*times, strict=True))
    print(f"distant download, {trials[0].kind}: {ours:.2f} s / {go:.2f} s")
    return [f"{trials[0].kind}: {ours / go:.1f} times as slow as Go"] if ours > MAX_SLOWDOWN * go else []


@contextlib.asynccontextmanager
async def _in_use(router: Router, trials: list[Trial]) -> AsyncIterator[None]:
    async with contextlib.AsyncExitStack() as stack:
        await asyncio.gather(*(stack.enter_async_context(it.installed(router)) for it in trials))
        await asyncio.gather(*(it.warm_up() for it in trials))
        yield


@contextlib.contextmanager
def _running(front: Endpoint, program: Path, trials: Iterable[Trial]) -> Iterator[None]:
    directory, flags = Path(tempfile.mkdtemp()), FLAGS.copy()
    write_server_files(directory)
    authorizers = [authorizer(it.site) for it in trials if it.front == front and it.kind == "authorization"]
    config = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "AuthorizationConfiguration",
        "authorizers": [{"type": "RBAC", "name": "rbac"}, *authorizers],
    }
    (directory / "authorization.json").write_text(json.dumps(config))
    etcd = EtcdMember("etcd", directory)
    if front.is_go:
        etcd.configure({etcd.name: f"http://{HOST}:{etcd.peer_port}"}, "http")
        etcd.start()
        flags.append(f"--etcd-servers=http://{HOST}:{etcd.client_port}")
    server = Cluster(program, directory, front.port, flags).server
    yield
    server.end()
    etcd.end()
