"""The faults of a run. Each one returns with the control plane healed and ready."""

import contextlib
import json
import random
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from testbed.client import Client, until
from testbed.processes import START_TIMEOUT, ApiServer, EtcdMember, Process

from .checks import Check
from .deployment import Deployment
from .lifecycles import Lifecycle
from .linearizability import Action, Operation
from .objects import CONFIG_MAPS, DEFINITIONS, WIDGETS
from .registers import Registers
from .returns import check_paused_leader
from .workload import Context

# A server counts as recovered once its requests have succeeded for this many seconds in a row.
STEADY = 1.5
RECOVERY_TIMEOUT = 20


class Nemesis:
    """Injects faults that the seed chooses."""

    def __init__(
        self, deployment: Deployment, context: Context, registers: list[Registers], lifecycles: list[Lifecycle]
    ) -> None:
        self._deployment = deployment
        self._context = context
        self._report = context.report
        self._registers = registers
        self._lifecycles = lifecycles
        self._random = random.Random(f"{context.seed}/faults")
        self.faults: dict[str, Callable[[], None]] = {
            "disturb": self._disturb,
            "crash": self._crash,
            "rolling-restart": self._rolling_restart,
            "restore": self._restore,
        }
        if deployment.members:
            self.faults |= {
                "lag": self._lag,
                "lose-member": self._lose_member,
                "pause-leader": self._pause_leader,
                "stray-member": self._stray_member,
                "compact": self._compact,
                "etcd-rolling-restart": self._etcd_rolling_restart,
            }
        if deployment.is_reconfigured:
            self.faults |= {"reload-keys": self._reload_keys, "change-crd": self._change_crd}

    def plan(self, faults: str) -> list[str]:
        """Chooses a number of faults, or those in a comma-separated list that the topology has."""
        if not faults.isdigit():
            return [name for name in faults.split(",") if name in self.faults]
        count = int(faults)
        names = [*self.faults, "disturb", *(["lose-member"] if self._deployment.members else [])]
        return self._random.sample(names * -(-count // len(names)), count)

    def inject(self, name: str) -> None:
        """Runs one fault."""
        self._report.log(f"FAULT {name}")
        self._report.count(f"fault {name}")
        self.faults[name]()
        self._heal()
        time.sleep(1)

    def _heal(self) -> None:
        for process in self._deployment.processes:
            # The Go programs exit by design if their store or server is away for long during their start.
            if process.crashed() and process in self._deployment.ours:
                self._report.violation(Check.AVAILABILITY, f"{process.name} exited by itself")
        self._report.log("FAULT healing")
        self._deployment.heal()
        for name in self._deployment.wait_ready():
            self._report.violation(Check.AVAILABILITY, f"{name} does not become ready after the fault")
        self._report.log("FAULT healed")

    def _harm(self, process: Process, how: str) -> None:
        self._report.log(f"FAULT {how} {process.name}")
        network = self._deployment.network
        members = [member.name for member in self._deployment.members]
        servers = [server.name for server in self._deployment.servers]
        match how:
            case "kill":
                process.end()
            case "stop":
                process.send(signal.SIGSTOP)
            case "partition":
                network.cut(process.name, members + servers)
            case "partition from etcd":
                network.cut(process.name, members)
            case "partition from servers":
                network.cut(process.name, servers)
            case "delay":
                network.delay(process.name, members + servers, self._random.choice([0.05, 0.3, 1.5]))
        if isinstance(process, ApiServer) and how == "kill":
            process.healthy = False

    def _disturb(self) -> None:
        """Kills, stops, delays or partitions one to three processes of any kind. etcd may lose its quorum."""
        processes = self._deployment.processes
        for process in self._random.sample(processes, min(len(processes), self._random.randint(1, 3))):
            has_links = self._deployment.members and process not in self._deployment.managers
            self._harm(process, self._random.choice(["kill", "stop", *(["delay", "partition"] if has_links else [])]))
            time.sleep(self._random.uniform(0, 1))
        time.sleep(self._random.uniform(1, 5))

    def _crash(self) -> None:
        """Kills the controller manager's server twice, and lets it start without etcd or with a slow one."""
        server = self._deployment.servers[0]
        for how in ("partition", "delay"):
            self._harm(server, "kill")
            self._deployment.network.heal()
            self._harm(server, how)
            server.start()
            time.sleep(self._random.uniform(1, 3))

    def _lag(self) -> None:
        """Puts one server seconds behind the others."""
        server = self._random.choice(self._deployment.ours)
        seconds = self._random.uniform(0.2, 1)
        self._report.log(f"FAULT delay {server.name} by {seconds:.2f} s")
        self._deployment.network.delay(server.name, [member.name for member in self._deployment.members], seconds)
        time.sleep(6)

    def _compact(self) -> None:
        """Compacts away the history that a partitioned server needs."""
        self._harm(self._random.choice(self._deployment.servers), "partition")
        time.sleep(self._random.uniform(2, 5))
        member = self._deployment.members[0]
        if not until(lambda: member.call("kv/compaction", {"revision": member.revision()}, 10), 30):
            raise RuntimeError("etcd does not compact")

    def _etcd_rolling_restart(self) -> None:
        for member in self._deployment.members:
            member.end(signal.SIGTERM)
            member.start()
            member.wait_until(member.revision)

    def _stray_member(self) -> None:
        """Replaces a member with a cluster of its own, empty or restored. The rest then lose their quorum."""
        deployment = self._deployment
        replaced, harmed = self._random.sample(deployment.members, 2)
        stray = deployment.stray(replaced)
        if self._random.choice([True, False]):
            snapshot = deployment.directory / "stray-snapshot"
            replaced.save(snapshot)
            (deployment.directory / stray.name).mkdir()
            stray.restore(snapshot)
        # The Go server would use both clusters.
        for process in [replaced, *(server for server in deployment.servers if server not in deployment.ours)]:
            self._harm(process, "kill")
        stray.start()
        if not stray.wait_until(stray.revision):
            raise RuntimeError("the stray member does not start")
        before = _newest_write(stray)
        time.sleep(self._random.uniform(0, 3))
        self._harm(harmed, self._random.choice(["kill", "stop", "partition"]))
        restarted = self._random.choice(deployment.ours)
        self._harm(restarted, "kill")
        restarted.start()
        time.sleep(self._random.uniform(3, 8))
        deployment.network.heal()
        harmed.send(signal.SIGCONT)
        harmed.start()
        for server in deployment.ours:
            if not server.wait_until(server.is_ready):
                self._report.violation(Check.AVAILABILITY, f"{server.name} does not follow the majority")
        if (after := _newest_write(stray)) > before:
            self._report.violation(Check.STRAY_WRITE, f"the stray member was written from revision {before} to {after}")
        stray.end()

    def _lose_member(self) -> None:
        """Loses the leader or a follower, and measures how long after etcd's recovery each server works again."""
        role = self._random.choice(["leader", "follower"])
        how = self._random.choice(["kill", "stop", "partition", "partition from etcd", "partition from servers"])
        members = sorted(self._deployment.members, key=lambda member: member.leads() != (role == "leader"))
        self._harm(members[0], how)
        if not until(lambda: members[1].revision() and members[2].revision(), 60, 0.02):
            raise RuntimeError("etcd elects no leader")
        elected = time.monotonic()
        with ThreadPoolExecutor() as pool:
            for seconds in pool.map(lambda server: self._recovery(server, elected), self._deployment.ours):
                self._report.log(f"FAULT recovery after {seconds:.2f} s")
                self._report.recoveries.append((f"{how}, {role}", seconds))
                if seconds >= RECOVERY_TIMEOUT:
                    self._report.violation(Check.AVAILABILITY, f"no recovery in {seconds:.0f} s: {how}, {role}")

    def _pause_leader(self) -> None:
        """Pauses the leader for longer than clients need to create and delete an object through the other members."""
        leader = max(self._deployment.members, key=EtcdMember.leads)
        self._report.log(f"FAULT stop {leader.name}")
        check_paused_leader(leader, [server.endpoint for server in self._deployment.ours], self._report)

    def _recovery(self, server: ApiServer, since: float) -> float:
        """Returns the seconds until writes, gets and consistent lists all succeed, each within a second."""
        client, path, steady_since = Client(timeout=1), CONFIG_MAPS.path(namespace="default"), since
        requests = [
            ("POST", path, CONFIG_MAPS.object({"generateName": "recovery-"})),
            ("GET", "/api/v1/namespaces/default", None),
            ("GET", f"{path}?labelSelector=none", None),
        ]
        while time.monotonic() < steady_since + STEADY and steady_since < since + RECOVERY_TIMEOUT:
            if not all(client.request(server.endpoint, *request).ok for request in requests):
                steady_since = time.monotonic()
            time.sleep(0.1)
        return steady_since - since

    def _rolling_restart(self) -> None:
        """Restarts our servers in turn. If there are several, kubectl writes through the balancer and must not fail."""
        if len(self._deployment.servers) == 1:
            self._deployment.servers[0].end(signal.SIGTERM)
            return
        until(lambda: all(server.healthy for server in self._deployment.servers), START_TIMEOUT)
        config = self._deployment.kubeconfig("balancer", self._deployment.balancer_port)
        command = [str(self._deployment.kubectl), f"--kubeconfig={config}", f"--cache-dir={config}.cache"]
        command += ["create", "--namespace=default", "--validate=false", "--filename=-"]
        document = json.dumps(CONFIG_MAPS.object({"generateName": "rolling-"})) + "\n"
        log = self._deployment.directory / "kubectl.log"
        with (
            log.open("w") as output,
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, text=True) as kubectl,
            ThreadPoolExecutor() as pool,
        ):
            assert kubectl.stdin is not None
            restarts, sent = pool.submit(self._restart_in_turn), 0
            while not restarts.done():
                print(document, file=kubectl.stdin, flush=True)
                sent += 1
                time.sleep(0.05)
            restarts.result()
        lines = log.read_text().splitlines()
        created = sum(line.endswith(" created") for line in lines)
        self._report.count("kubectl creates during rolling restarts", sent)
        if created != sent:
            errors = [line for line in lines if not line.endswith(" created")]
            self._report.violation(Check.AVAILABILITY, f"kubectl created {created} of {sent}: {errors[:2]}")

    def _restart_in_turn(self) -> None:
        def restart(server: ApiServer) -> None:
            server.end(signal.SIGTERM)
            server.start()
            server.wait_until(lambda: server.healthy)

        for server in self._deployment.ours:
            restart(server)

    def _reload_keys(self) -> None:
        """Changes the encryption key, and waits until our servers use it. The Go server may take a minute."""
        client, digest = Client(timeout=START_TIMEOUT), self._deployment.rotate_keys().encode()

        def is_loaded() -> bool:
            return all(digest in client.request(it.endpoint, "GET", "/metrics").content for it in self._deployment.ours)

        if not until(is_loaded, START_TIMEOUT, 0.5):
            self._report.violation(Check.AVAILABILITY, "the encryption keys are not reloaded")

    def _change_crd(self) -> None:
        """Changes the schema of the registers' CRD a few times. Each change replaces the resource's cache."""
        client, definition = Client(timeout=START_TIMEOUT), WIDGETS.definition()
        path = f"{DEFINITIONS}/{definition['metadata']['name']}"

        def change() -> bool:
            schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
            schema["properties"] = {f"field{time.monotonic_ns()}": {"type": "string"}}
            server = self._random.choice(self._deployment.ours or self._deployment.servers)
            return client.request(server.endpoint, "PATCH", path, definition).ok

        for _ in range(4):
            if not until(change, START_TIMEOUT):
                raise RuntimeError("the CRD cannot be changed")
            time.sleep(0.3)

    def _restore(self) -> None:
        """Takes a snapshot, lets the workloads go on, and restores it."""
        self._with_ledgers_still(Action.SNAPSHOT, self._deployment.save)
        time.sleep(self._random.uniform(2, 4))
        self._with_ledgers_still(Action.RESTORE, self._restore_in_new_epoch)

    def _restore_in_new_epoch(self) -> None:
        self._context.epoch += 1
        self._deployment.restore()
        self._context.epoch += 1

    def _with_ledgers_still(self, action: Action, perform: Callable[[], None]) -> None:
        with contextlib.ExitStack() as stack:
            for worker in self._lifecycles:
                stack.enter_context(worker.paused())
            self._report.log(f"FAULT {action.value} begins")
            start = time.monotonic()
            perform()
            self._report.log(f"FAULT {action.value} ends")
            for registers in self._registers:
                registers.shared.append(Operation(action, start, time.monotonic()))
            for worker in self._lifecycles:
                (worker.ledger.save if action is Action.SNAPSHOT else worker.ledger.restore)()


def _newest_write(member: EtcdMember) -> int:
    """Returns the highest revision of any key. Unlike the member's own, it does not grow when a lease expires."""
    answer = member.call("kv/range", {"key": "AA==", "range_end": "AA==", "keys_only": True}, 30)
    if not answer:
        raise RuntimeError(f"{member.name} does not answer")
    return max((int(key["mod_revision"]) for key in answer.get("kvs", [])), default=0)
