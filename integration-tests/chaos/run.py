"""One seed: starts a control plane and the workloads, injects faults, and checks the outcome.

`python3 -m chaos.run SEED DIRECTORY SERVER PEERS FAULTS` expects a network namespace of its own.
"""

import sys
import time
from pathlib import Path

from testbed.client import Client, until
from testbed.report import Report
from testbed.verdicts import Verdicts

from . import objects
from .checks import Check
from .convergence import Convergence
from .deployment import Deployment, Topology
from .faults import Nemesis
from .lifecycles import Churn, Lifecycle, Owners, Services
from .probes import Prober
from .registers import SELECTOR, RegisterClient, Registers
from .watches import Informer, stream_violations
from .workload import Context, Worker

CLIENTS_PER_RESOURCE = 3
INFORMERS_PER_RESOURCE = 3


def run(seed: int, deployment: Deployment, report: Report, faults: str) -> None:
    """Runs a number of faults, or those named in a comma-separated list."""
    deployment.start()
    token = objects.install(deployment.servers[0].endpoint)
    deployment.heal()
    context = Context(seed, report, deployment.endpoints)
    for server in deployment.ours:
        kubeconfig = deployment.kubeconfig(server.name, server.endpoint.port)
        context.verdicts[server.endpoint] = Verdicts(Path(server.arguments[0]), kubeconfig)
    registers = [Registers(objects.CONFIG_MAPS), Registers(objects.WIDGETS)]
    informers = {each: _informers(context, each, deployment) for each in registers}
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
    for name in nemesis.plan(int(faults)) if faults.isdigit() else faults.split(","):
        if name in nemesis.faults:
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


def _informers(context: Context, registers: Registers, deployment: Deployment) -> list[Informer]:
    path, plural = f"{registers.resource.path()}?{SELECTOR}", registers.resource.plural
    return [
        Informer(f"{plural}-informer{i}", context, path, revisions_survive_restore=not deployment.members)
        for i in range(INFORMERS_PER_RESOURCE)
    ]


def _check_histories(registers: Registers, informers: list[Informer], deployment: Deployment, report: Report) -> None:
    def read_all() -> bool:
        response = Client().request(deployment.servers[0].endpoint, "GET", informers[0].path)
        if response.ok:
            registers.record_list(list(registers.histories), response)
        return response.ok

    if not until(read_all, 10) or not registers.writes:
        report.violation(Check.AVAILABILITY, f"{registers.resource.plural} were never written, or cannot be read")
    registers.check(report)
    writes = registers.writes if deployment.members else [write._replace(epoch=0) for write in registers.writes]
    for text in stream_violations([stream for informer in informers for stream in informer.streams], writes):
        report.violation(Check.WATCH, f"{registers.resource.plural}: {text}")


def main() -> None:
    """Writes the outcome to `result.json` in the directory."""
    seed, directory, server, peers, faults = sys.argv[1:]
    report = Report(Path(directory), "chaos.log")
    deployment = Deployment(Topology.of_seed(int(seed)), Path(directory), Path(server), Path(peers))
    try:
        run(int(seed), deployment, report, faults)
    finally:
        report.save()
        deployment.close()


if __name__ == "__main__":
    main()
