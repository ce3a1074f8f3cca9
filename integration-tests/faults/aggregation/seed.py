"""Puts one or two endpoints through faults under load, and checks every request."""

import asyncio
import random
import socket
import time
from collections import Counter

from .backend import REFUSAL, Backend, content
from .caller import Caller, Outcome
from .cluster import API_SERVICES, POD_IP, Cluster, bundle

PROTOCOLS = ["h2", "http/1.1"]
# No request may fail under these.
HARMLESS = ["goaway", "refuse", "answer early", "rotate"]
HARMLESS_WITH_TWO = ["stop one", "silence one"]
# Under these it may, but it must say so, and the API must come back.
HARMFUL = ["reset", "crash", "stall", "retire"]
CALLERS, REQUESTS = 8, 20


class Seed:
    """One run. Four seeds in a row have each protocol with each number of endpoints."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self._cluster, self._rng, self._service = cluster, random.Random(number), f"seed{number}"
        self._name, self._certificate = f"v1.{self._service}.test", cluster.certificate(self._service)
        count, protocol = 1 + number // 2 % 2, PROTOCOLS[number % 2]
        self._backends = [Backend(self._rng, protocol, self._certificate) for _ in range(count)]
        self._callers = [Caller(self._rng, PROTOCOLS[it % 2], f"{self._service}.test") for it in range(CALLERS)]
        self.outcomes: list[Outcome] = []
        self.violations: list[str] = []
        # The seconds from the end of each harmful fault until the API was back.
        self.recoveries: dict[str, float] = {}

    async def run(self) -> None:
        """Takes the backends through each fault, in a random order."""
        for backend in self._backends:
            await backend.listen()
        self._cluster.register(self._name, [it.port for it in self._backends], self._certificate)
        await self._recovery()
        faults = HARMLESS + HARMFUL + HARMLESS_WITH_TWO * (len(self._backends) - 1)
        for fault in self._rng.sample(faults, len(faults)):
            self._set(fault)
            await (self._harmful if fault in HARMFUL else self._harmless)(fault)
        self._cluster.call("DELETE", f"{API_SERVICES}/{self._name}")
        for backend in self._backends:
            backend.stop_listening()
        for caller in self._callers:
            caller.close()
        self._check()

    def _set(self, fault: str) -> None:
        for backend in self._backends:
            backend.fault = fault

    async def _load(self, requests: int, timeout: float) -> list[Outcome]:
        async def call(caller: Caller) -> list[Outcome]:
            return [self._seen(await caller.call(timeout)) for _ in range(requests)]

        outcomes = [it for some in await asyncio.gather(*map(call, self._callers)) for it in some]
        self.outcomes += outcomes
        return outcomes

    def _seen(self, outcome: Outcome) -> Outcome:
        # On a busy machine, a caller also times out before it has connected, or with the answer in its socket.
        is_own_fault = outcome.has_timed_out and not any(outcome.path in it.stalled for it in self._backends)
        has_failed = not outcome.status or outcome.status.startswith("5")
        self._cluster.verdicts.saw(has_failed=has_failed and not is_own_fault)
        return outcome

    async def _harmless(self, fault: str) -> None:
        load, one = asyncio.create_task(self._load(REQUESTS, 60)), self._rng.choice(self._backends)
        await asyncio.sleep(self._rng.random() / 10)
        if fault == "rotate":
            await self._rotate()
        elif fault in HARMLESS_WITH_TWO:
            one.stop_listening()
            one.doom("drain")
            # The kernel accepts connections to this socket, and nobody answers their handshakes.
            with socket.create_server((POD_IP, one.port if fault == "silence one" else 0)):
                await load
            await one.listen()
        outcomes = await load + await self._load(2, 60)
        self.violations += [f"failed under {fault}: {it}" for it in outcomes if it.status not in ("200", "403")]

    async def _rotate(self) -> None:
        new = self._cluster.certificate(self._service)
        self._cluster.change(self._name, caBundle=bundle(self._certificate, new))
        await asyncio.sleep(2)
        self._certificate = new
        for backend in self._backends:
            backend.use(new)
            backend.doom("drain")

    async def _harmful(self, fault: str) -> None:
        load = asyncio.create_task(self._load(2 if fault == "stall" else REQUESTS, 2))
        await asyncio.sleep(self._rng.random() / 10)
        for backend in self._backends:
            if fault == "crash":
                backend.stop_listening()
                backend.cut()
            elif fault != "reset":
                backend.doom(fault)
        since = time.monotonic()
        await load
        if fault == "crash":
            await asyncio.sleep(self._rng.choice([0, 2, 9]))
            for backend in self._backends:
                await backend.listen()
        if fault in ("crash", "reset"):
            since = time.monotonic()
        self._set("")
        self.recoveries[fault] = await self._recovery() - since
        for backend in self._backends:
            backend.cut(fault)
        await self._recovery()

    async def _recovery(self) -> float:
        """Returns the start of the first of three rounds without a failure."""
        begun, starts = time.monotonic(), list[float]()
        while len(starts) < 3:
            starts.append(time.monotonic())
            if starts[-1] - begun > 60:
                self.violations.append(f"the API does not come back: {self.outcomes[-1]}")
                break
            # The timeout grows for the sake of a busy machine.
            if any(it.status != "200" for it in await self._load(1, 1 if starts[-1] - begun < 15 else 5)):
                starts.clear()
                await asyncio.sleep(0.2)
        return starts[0]

    def _check(self) -> None:
        writes = [it for backend in self._backends for it in backend.writes]
        counts = Counter(path for path, _ in writes)
        self.violations += [f"carried out twice: {path}" for path, count in counts.items() if count > 1]
        self.violations += [f"other body: {it}" for it, body in writes if body != content(it) * ("create" in it)]
        for it in self.outcomes:
            if it.body != {"200": content(it.path), "403": REFUSAL}.get(it.status, it.body):
                self.violations.append(f"cut without an error: {it}")
            if it.status == "200" and it.verb in ("create", "delete") and not counts[it.path]:
                self.violations.append(f"not carried out: {it}")
