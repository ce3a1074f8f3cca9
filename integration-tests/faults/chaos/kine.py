"""Checks the histories of two servers on kine, with two Go servers as the control.

kine falls short of etcd's guarantees, so a run fails only for a kind of violation that the Go servers show less often.
"""

import socket
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from testbed import TESTS
from testbed.client import HOST, Endpoint
from testbed.processes import ApiServer, Process
from testbed.report import Report
from testbed.seeds import clean_up, run_isolated_seed

from .deployment import Deployment, Topology
from .run import run_histories

FAULTS = "reload-keys,change-crd,reload-keys,change-crd"
CLIENTS = 8
KINE_PORT = 2379
POSTGRES_PORT = 5432
# The address of each kine's database.
DATABASES = {
    "sqlite": ["sqlite://state.db?_journal=WAL&_sync=FULL&_busy_timeout=30000&_txlock=immediate&_cslike=true"],
    "postgres": [f"postgres://kine@{HOST}:{POSTGRES_PORT}/kine?sslmode=disable"] * 2,
}
# Delays each commit by up to 50 ms, so that revisions become visible out of order.
DELAY = """
create function delay() returns trigger as $$ begin perform pg_sleep(random() * 0.05); return null; end $$
    language plpgsql;
create trigger delay after insert on kine for each row execute function delay()
"""
# PostgreSQL does not run as root.
UNPRIVILEGED = ["unshare", "--map-user=65534", "--map-group=65534"]


class KineDeployment(Deployment):
    """Two servers of one kind: on one kine with SQLite, or on a kine each with one PostgreSQL."""

    def __init__(self, directory: Path, binary: Path, kine: str, database: str, *, is_go: bool) -> None:
        super().__init__(Topology("embedded", "no controllers", "http", True), directory, binary, binary.parent)
        self._kine, self._database = kine, database
        self.servers = []
        for i in range(2):
            flags = [
                f"--etcd-servers=http://{HOST}:{KINE_PORT + i % len(DATABASES[database])}",
                "--encryption-provider-config=keys.json",
                "--encryption-provider-config-automatic-reload",
                *([] if is_go else [f"--data-dir=server{i}", "--watch-cache-check-interval=5s"]),
            ]
            self.servers.append(ApiServer(f"server{i}", directory, binary, flags, is_go=is_go))
        self.ours = [] if is_go else self.servers
        self.processes = [*self.servers]

    def endpoints(self) -> list[Endpoint]:
        """Returns both servers, since no fault stops one."""
        return [server.endpoint for server in self.servers]

    def start(self) -> None:
        """Starts the database, kine and the servers."""
        psql = ["psql", f"--host={HOST}", "--username=kine"]
        if self._database == "postgres":
            self._run([*UNPRIVILEGED, "initdb", "--no-sync", "--auth=trust", "--username=kine", "database"])
            self._serve("postgres", POSTGRES_PORT, [*UNPRIVILEGED, "postgres", "-Ddatabase", "-F", "-N600", "-k", ""])
        for i, address in enumerate(DATABASES[self._database]):
            flags = [f"--listen-address={HOST}:{KINE_PORT + i}", "--metrics-bind-address=0", f"--endpoint={address}"]
            self._serve(f"kine{i}", KINE_PORT + i, [self._kine, *flags])
        super().start()
        if self._database == "postgres":
            self._run([*psql, f"--command={DELAY}"])

    def _run(self, command: list[str]) -> None:
        subprocess.run(command, cwd=self.directory, check=True, stdout=subprocess.DEVNULL)

    def _serve(self, name: str, port: int, command: list[str]) -> None:
        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((HOST, port)) == 0

        process = Process(name, self.directory)
        process.arguments = command
        self.processes.append(process)
        process.start()
        if not process.wait_until(is_listening, 1):
            raise RuntimeError(f"{name} did not start: {process.log()}")


def run_seed(arguments: list[str]) -> None:
    """Runs in a seed's namespaces, and writes the outcome to `result.json` in its directory."""
    seed, directory, whose, binary, kine, database = arguments
    report = Report(Path(directory), "chaos.log")
    deployment = KineDeployment(Path(directory), Path(binary), kine, database, is_go=whose == "go")
    try:
        run_histories(int(seed), deployment, report, FAULTS, CLIENTS)
    finally:
        report.save()
        deployment.close()


def compare(server: Path, kine: Path, seeds: list[int]) -> int:
    """Runs each seed on each database with both servers, and returns the exit status."""
    peers = subprocess.check_output([TESTS.parent / "tools/go-peers"], text=True).strip()
    servers = {"ours": str(server.resolve()), "go": f"{peers}/kube-apiserver"}
    has_failed = False
    for database in DATABASES:
        found: dict[str, Counter[str]] = {whose: Counter() for whose in servers}
        for seed in seeds:
            for whose, binary in servers.items():
                directory = Path(tempfile.mkdtemp(prefix=f"chaos-{database}-{whose}-{seed}-"))
                options = [whose, binary, str(kine.resolve()), database]
                result = run_isolated_seed("faults.chaos.kine", seed, directory, options)
                found[whose].update(check for check, _ in result["violations"])
                for check, text in dict(result["violations"]).items():
                    print(f"{directory}: {check}: {text}", flush=True)
                clean_up(directory, result)
        print(f"{database}: violations here {dict(found['ours'])}, and on Go {dict(found['go'])}", flush=True)
        has_failed |= "error" in found["go"] or not found["ours"] <= found["go"]
    return int(has_failed)


if __name__ == "__main__":
    run_seed(sys.argv[1:])
