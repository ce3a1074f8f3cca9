"""Generated API groups that move between a CRD and an aggregated server with quirks, under both sets of controllers."""

import argparse
import random
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from testbed.client import HOST, Json, until
from testbed.processes import write_server_files

from .aggregated import DISCOVERY, SERVICES
from .bulbs import QUIRKS, BulbServer, Group
from .clusters import CONTROLLERS, Cluster
from .probes import Site

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
NAMESPACES = "/api/v1/namespaces"
CRD, API_SERVICE, BOTH = "CRD", "APIService", "both"
# The seconds in which a round's garbage must go. A watch that fails is followed by a list within 30 seconds.
TIMEOUT = 60
# The one probe on which the stock controllers are no oracle.
KEEPS = "keeps the dependents of live owners"
# Whether each probe of a round holds.
Outcomes = dict[str, bool]


@dataclass
class Case:
    """The quirks of a group's aggregated server, and what defines the group in each round."""

    seed: int
    quirks: list[str]
    rounds: list[str]
    # Those that the APIService gets. The value "false" must not mark it as the server's own.
    labels: Json

    @classmethod
    def generate(cls, seed: int, length: int) -> "Case":
        """Returns a seed's case. Consecutive seeds go through all quirks, and begin on alternate sides."""
        rng = random.Random(seed)
        quirks = sorted({QUIRKS[seed % len(QUIRKS)], *rng.sample(QUIRKS, rng.randint(0, 2))})
        rounds = [[CRD, API_SERVICE][seed % 2]]
        while len(rounds) < length:
            rounds.append(rng.choice([CRD, API_SERVICE]) if rounds[-1] == BOTH else BOTH)
        return cls(seed, quirks, rounds, rng.choice([{}, {"kube-aggregator.kubernetes.io/automanaged": "false"}]))


class Player:
    """Takes one case through one cluster."""

    def __init__(self, case: Case, cluster: Cluster) -> None:
        self._case = case
        self._cluster = cluster
        self._home = Site(cluster, "default")
        self.group = Group(f"case{case.seed}.test", case.quirks)
        self._root = f"/apis/{self.group.name}/v1"
        self._has_crd = self._has_api_service = False
        # The paths of the Secrets whose owners exist, in the CRD's storage and on the aggregated server.
        self._dependents: dict[str, list[str]] = {CRD: [], API_SERVICE: []}

    def move(self, number: int, port: int) -> None:
        """Adds or removes the CRD or the APIService, as a round requires."""
        wants_crd = self._case.rounds[number] != API_SERVICE
        wants_api_service = self._case.rounds[number] != CRD
        if wants_crd and not self._has_crd:
            self._define()
        if wants_api_service and not self._has_api_service:
            self._register(port)
        if self._has_crd and not wants_crd:
            self._home.delete(f"{DEFINITIONS}/storedbulbs.{self.group.name}")
            self._dependents[CRD].clear()
        if self._has_api_service and not wants_api_service:
            self._home.delete(f"{SERVICES}/v1.{self.group.name}")
        self._has_crd = wants_crd
        self._has_api_service = wants_api_service

    def _define(self) -> None:
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        names = {"plural": "storedbulbs", "kind": "Bulb"}
        spec = {"group": self.group.name, "names": names, "scope": "Namespaced", "versions": [version]}
        self._home.create(DEFINITIONS, {"name": f"storedbulbs.{self.group.name}"}, spec=spec)

    def _register(self, port: int) -> None:
        spec: Json = {"group": self.group.name, "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1}
        spec |= {"service": {"namespace": "default", "name": "default", "port": port}, "insecureSkipTLSVerify": True}
        name = f"v1.{self.group.name}"
        if not self._has_crd:
            self._home.create(SERVICES, {"name": name, "labels": self._case.labels}, spec=spec)
            return
        patch = {"metadata": {"labels": self._case.labels or None}, "spec": spec}
        if not (answer := self._cluster.call("PATCH", f"{SERVICES}/{name}", patch)).ok:
            raise SystemExit(f"{name}: {answer}")

    def _bulb(self, site: Site, name: str) -> str:
        collection = site.path("storedbulbs", self._root)
        return site.create(collection, {"name": name}, apiVersion=f"{self.group.name}/v1", kind="Bulb")

    def _dependent(self, name: str, owner: Json) -> str:
        return self._home.create(self._home.path("secrets"), {"name": name} | owner)

    def prepare(self, prefix: str) -> None:
        """Creates a round's owners, their dependents, and its namespaces."""
        owner = self._home.owned_by(self._bulb(self._home, f"{prefix}-live"))
        where = API_SERVICE if self._has_api_service else CRD
        self._dependents[where] += [self._dependent(f"{prefix}-kept{number}", owner) for number in range(3)]
        self._dependent(f"{prefix}-doomed", self._home.owned_by(self._bulb(self._home, f"{prefix}-doomed")))
        absent = owner["ownerReferences"][0] | {"name": "absent", "uid": f"{prefix}-absent"}
        self._dependent(f"{prefix}-stray", {"ownerReferences": [absent]})
        for name in ("full", "late"):
            Site(self._cluster, f"{prefix}-{name}").create(NAMESPACES)
        self._bulb(Site(self._cluster, f"{prefix}-full"), "content")

    def delete(self, prefix: str) -> Callable[[], Outcomes]:
        """Deletes a round's doomed owner and its namespaces. Returns a function that reads the outcomes."""
        self._home.delete(self._home.path(f"storedbulbs/{prefix}-doomed", self._root))
        for name in ("full", "late"):
            self._home.delete(f"{NAMESPACES}/{prefix}-{name}")
        if self._has_api_service:
            # A creation that the aggregated server has admitted before the deletion.
            threading.Timer(1, self.group.create, [f"{prefix}-late", "content"]).start()

        def is_gone(path: str) -> bool:
            return self._cluster.call("GET", path).status == 404

        def is_emptied(namespace: str) -> bool:
            content = Site(self._cluster, namespace).path("storedbulbs/content", self._root)
            return is_gone(f"{NAMESPACES}/{namespace}") and is_gone(content)

        return lambda: {
            "collects a deleted owner's dependent": is_gone(self._home.path(f"secrets/{prefix}-doomed")),
            "collects an absent owner's dependent": is_gone(self._home.path(f"secrets/{prefix}-stray")),
            "removes a namespace with its bulb": is_emptied(f"{prefix}-full"),
            "removes a namespace with a late bulb": is_emptied(f"{prefix}-late"),
        }

    def keeps_dependents(self) -> bool:
        """Returns whether all Secrets still exist whose owners do, served or not."""
        return all(self._home.read(path) for paths in self._dependents.values() for path in paths)


def _round(cases: list[Case], players: list[Player], number: int, port: int) -> list[Outcomes]:
    prefixes = [f"case{case.seed}-round{number}" for case in cases]
    for player in players:
        player.move(number, port)
    time.sleep(DISCOVERY)
    for player, prefix in zip(players, prefixes, strict=True):
        player.prepare(prefix)
    # The collectors look at the new dependents while their owners exist.
    time.sleep(3)
    readers = [player.delete(prefix) for player, prefix in zip(players, prefixes, strict=True)]
    until(lambda: all(all(read().values()) for read in readers), TIMEOUT, 3)
    return [read() | {KEEPS: player.keeps_dependents()} for read, player in zip(readers, players, strict=True)]


def _play(arguments: argparse.Namespace, cases: list[Case], side: str) -> list[list[Outcomes]]:
    """Returns a cluster's outcomes, by round and case."""
    directory = Path(tempfile.mkdtemp(prefix=f"moves-{side}-", dir=arguments.out)).resolve()
    write_server_files(directory)
    peers = arguments.peers.resolve() if side == "stock" or arguments.stock_against_stock else None
    controllers = arguments.controllers if side == "ours" else CONTROLLERS
    cluster = Cluster(side, directory, arguments.server.resolve(), peers, controllers)
    cluster.server.arguments += ["--proxy-client-cert-file=tls.crt", "--proxy-client-key-file=tls.key"]
    players = [Player(case, cluster) for case in cases]
    bulbs = BulbServer(directory, [player.group for player in players])
    try:
        cluster.start()
        cluster.wait_for_collector()
        home = Site(cluster, "default")
        home.create(home.path("services"), spec={"type": "ExternalName", "externalName": HOST})
        return [_round(cases, players, number, bulbs.server_port) for number in range(arguments.moves + 1)]
    finally:
        cluster.stop()
        bulbs.shutdown()


def _report(case: Case, ours: list[Outcomes], stock: list[Outcomes]) -> bool:
    """Prints a case's shortfalls. Ours must keep what has an owner, and delete all else that the stock ones delete."""
    lines = []
    passes = True
    for number, (our_round, stock_round) in enumerate(zip(ours, stock, strict=True)):
        for probe, holds in our_round.items():
            passes &= holds or (probe != KEEPS and not stock_round[probe])
            if not (holds and stock_round[probe]):
                lines.append(f"{'':7}round {number}, {probe}: ours {holds}, stock {stock_round[probe]}")
    title = f"seed {case.seed}: {' > '.join(case.rounds)}; {', '.join(case.quirks)}"
    print(f"{'ok' if passes else 'FAILED':7}{title}", *lines, sep="\n")
    return passes


def compare(arguments: argparse.Namespace) -> bool:
    """Plays the cases on both clusters, and returns whether ours passes them all."""
    cases = [Case.generate(seed, arguments.moves + 1) for seed in arguments.move_seeds]
    with ThreadPoolExecutor(2) as pool:
        ours, stock = pool.map(lambda side: _play(arguments, cases, side), ("ours", "stock"))
    verdicts = [_report(case, [it[at] for it in ours], [it[at] for it in stock]) for at, case in enumerate(cases)]
    return all(verdicts)
