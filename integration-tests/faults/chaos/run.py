"""One seed: starts a control plane and the workloads, injects faults, and checks the outcome.

`python3 -m faults.chaos.run SEED DIRECTORY SERVER PEERS FAULTS CLIENTS` expects a network namespace of its own.
"""

import sys
import time
from pathlib import Path

from testbed.client import Client, until
from testbed.processes import START_TIMEOUT
from testbed.report import Report
from testbed.seeds import SEED_TIMEOUT
from testbed.verdicts import Verdicts

from . import objects
from .checks import Check
from .consistency import check_consistency
from .convergence import Convergence
from .deployment import Deployment, Topology
from .faults import Nemesis
from .lifecycles import Churn, Lifecycle, Owners, Services
from .order import shown_writes
from .probes import Prober
from .registers import SELECTOR, Ballast, BusyClient, Reader, RegisterClient, Registers
from .watches import Informer
from .workload import Context, Worker

CLIENTS_PER_RESOURCE = 3
INFORMERS_PER_RESOURCE = 3
# The fewest answers about each resource that a run of only histories collects after each fault.
ANSWERS_PER_FAULT = 300


def run(seed: int, deployment: Deployment, report: Report, faults: str) -> None:
    """Runs a number of faults, or those named in a comma-separated list."""
    deployment.start()
    token = objects.install(deployment.servers[0].endpoint)
    deployment.heal()
    context = Context(seed, report, deployment.endpoints, revisions_survive_restore=not deployment.members)
    for server in deployment.ours:
        kubeconfig = deployment.kubeconfig(server.name, server.endpoint.port)
        context.verdicts[server.endpoint] = Verdicts(Path(server.arguments[0]), kubeconfig)
    registers = [Registers(objects.CONFIG_MAPS), Registers(objects.WIDGETS)]
    informers = {each: _informers(context, each) for each in registers}
    lifecycles: list[Lifecycle] = [
        Owners(context, orphans_safely=not deployment.managers),
        Services("service", context),
    ]
    lifecycles += [Churn.of_definition(context), Churn.of_namespace(context)]
    writers: list[Worker] = [*lifecycles, Prober("probe", context, Client(token, timeout=1))]
    for each in registers:
        writers += [RegisterClient(f"{each.resource.plural}{i}", context, each) for i in range(CLIENTS_PER_RESOURCE)]
    all_informers = [informer for group in informers.values() for informer in group]
    for worker in [*writers, *all_informers]:
        worker.start()
    time.sleep(2)

    nemesis = Nemesis(deployment, context, registers, lifecycles)
    for name in nemesis.plan(faults):
        nemesis.inject(name)
    context.finished.set()
    for worker in writers:
        worker.join()

    endpoints = [server.endpoint for server in deployment.servers]
    Convergence(endpoints, all_informers, [worker.ledger for worker in lifecycles]).check(report, deployment.supervise)
    for each in registers:
        _check_histories(each, informers[each], deployment, report)
    for endpoint, verdicts in context.verdicts.items():
        for text in verdicts.finish():
            report.violation(Check.STATUS, f"{endpoint.name}: {text}")
        report.count("verdicts of status while clients failed", len(verdicts.judged()))
    if context.failures:
        raise RuntimeError(f"a workload failed: {context.failures[0]}")


def run_histories(seed: int, deployment: Deployment, report: Report, faults: str, clients: int) -> None:
    """Runs only the registers and their informers, with many clients. A slow machine makes it longer, not weaker."""
    deployment.start()
    objects.install(deployment.servers[0].endpoint)
    context = Context(seed, report, deployment.endpoints, revisions_survive_restore=not deployment.members)
    registers = [Registers(objects.CONFIG_MAPS), Registers(objects.WIDGETS)]
    informers = {each: _informers(context, each) for each in registers}
    writers: list[Worker] = []
    for each in registers:
        writers += [Ballast(f"ballast{i}", context, each.resource, Client(timeout=START_TIMEOUT)) for i in range(2)]
        for i in range(clients):
            kind = Reader if i % 4 == 3 else BusyClient
            writers.append(kind(f"{each.resource.plural}{i}", context, each, Client(timeout=START_TIMEOUT)))
    for worker in [*writers, *(informer for group in informers.values() for informer in group)]:
        worker.start()

    nemesis = Nemesis(deployment, context, registers, [])
    for name in nemesis.plan(faults):
        nemesis.inject(name)
        _collect_answers(registers)
    context.finished.set()
    for worker in writers:
        worker.join()

    for each in registers:
        _check_histories(each, informers[each], deployment, report)
    if context.failures:
        raise RuntimeError(f"a workload failed: {context.failures[0]}")


def _collect_answers(registers: list[Registers]) -> None:
    goals = {each: len(each.answers) + ANSWERS_PER_FAULT for each in registers}
    if not until(lambda: all(len(each.answers) >= goal for each, goal in goals.items()), SEED_TIMEOUT / 2):
        raise RuntimeError("the servers have stopped answering")


def _informers(context: Context, registers: Registers) -> list[Informer]:
    path, plural = f"{registers.resource.path()}?{SELECTOR}", registers.resource.plural
    return [Informer(f"{plural}-informer{i}", context, path) for i in range(INFORMERS_PER_RESOURCE)]


def _check_histories(registers: Registers, informers: list[Informer], deployment: Deployment, report: Report) -> None:
    def read_all() -> bool:
        response = Client().request(deployment.servers[0].endpoint, "GET", informers[0].path)
        if response.ok:
            registers.record_list(list(registers.histories), response)
        return response.ok

    if not until(read_all, START_TIMEOUT) or not any(shown_writes(registers.answers)):
        report.violation(Check.AVAILABILITY, f"{registers.resource.plural} were never written, or cannot be read")
    registers.check(report, [stream for informer in informers for stream in informer.streams_so_far()])


def main() -> None:
    """Writes the outcome to `result.json` in the directory."""
    seed, directory, server, peers, faults, clients = sys.argv[1:]
    report = Report(Path(directory), "chaos.log")
    topology = Topology.of_seed(int(seed), only_histories=int(clients) > 0)
    deployment = Deployment(topology, Path(directory), Path(server), Path(peers))
    try:
        if int(clients) > 0:
            run_histories(int(seed), deployment, report, faults, int(clients))
        else:
            run(int(seed), deployment, report, faults)
        if deployment.members:
            for ours in deployment.ours:
                check_consistency(ours, report)
    finally:
        report.save()
        deployment.close()


if __name__ == "__main__":
    main()
