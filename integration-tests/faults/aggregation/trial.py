"""Puts one callee of one API server through one fault of the network."""

import asyncio
import contextlib
import itertools
import json
import random
import ssl
import time
from collections.abc import AsyncIterator
from pathlib import Path

from testbed.client import HOST, Client, Endpoint

from .callees import KINDS, Request, Site
from .cluster import SLICES
from .pods import Pods
from .router import PODS, VIRTUAL, Link, Router
from .seed import PROTOCOLS
from .wire import BROKEN, CANCEL, Http2

# No request may fail under these.
HARMLESS = ["delay", "lost dial"]
HARMFUL = ["dropped SYNs", "vanished pod", "hung pod"]
# The mean time between requests, and the time until a vanished pod is no longer ready, in seconds.
PAUSE, DETECTION = 0.5, 4
DISTANT, LARGE = 0.1, 40_000_000
_ports = itertools.count(25000)


class Trial:
    """Four seeds in a row have each protocol, with the pods as endpoints and behind a virtual address."""

    def __init__(self, front: Endpoint, kind: str, seed: int, certificate: Path, timeout: int) -> None:
        self.front, self.kind, port = front, kind, next(_ports)
        self.site = Site(f"site{port}", port, (VIRTUAL,) if seed // 2 % 2 else PODS, certificate, timeout)
        self._callee, self._protocol = KINDS[kind](self.site), PROTOCOLS[seed % 2]
        self._rng, self._numbers = random.Random(f"{kind} {seed}"), itertools.count()
        self.link = Link(random.Random(self._rng.random()), round_trip=self._rng.choice([0.001, 0.02]))
        self.pods = Pods(self.link)
        # The most seconds by which this program has sent a request late.
        self.lag = 0.0

    @contextlib.asynccontextmanager
    async def installed(self, router: Router) -> AsyncIterator[None]:
        """Starts and registers the callee, and removes it afterwards."""
        router.links[self.site.port] = self.link
        listener = await self.pods.listen(self.site, self._protocol)
        await self._connect()
        for path, body in self._callee.objects.items():
            await self._must(Request("POST", path, "201", body))
        yield
        if self._reading.done():
            await self._connect()
        for path, body in reversed(self._callee.objects.items()):
            await self._must(Request("DELETE", f"{path}/{body['metadata']['name']}"))
        listener.close()
        self.pods.cut()
        self._connection.writer.transport.abort()

    async def warm_up(self) -> None:
        """Waits until the callee is in use."""
        deadline = time.monotonic() + 90
        while (failure := await self._call(0) or await self._call(0)) or not self.pods.last:
            assert time.monotonic() < deadline, f"{self.front.name} never calls {self.kind}: {failure}"
            await asyncio.sleep(0.5)

    async def suffer(self, fault: str, requests: int) -> list[str]:
        """Starts a fault, and returns the failures of requests that do not wait for each other."""
        victim, self.lag = self.pods.last, 0
        if fault == "delay":
            self.link.round_trip = DISTANT
        elif fault == "lost dial":
            self.link.lost_dials = 1
            await self.pods.hang_up()
        elif fault == "dropped SYNs":
            self.link.syn_loss = 0.4
            await self.pods.hang_up()
        elif fault == "vanished pod":
            self.link.alive.remove(victim)
        else:
            self.pods.hung = victim
        starts = itertools.accumulate(self._rng.expovariate(1 / PAUSE) for _ in range(requests))
        calls = asyncio.gather(*map(self._call, starts))
        if fault == "vanished pod":
            await asyncio.sleep(DETECTION)
            await self._withdraw(victim)
        return [it for it in await calls if it]

    async def download(self) -> float:
        """Returns the seconds that a large and distant list or log takes."""
        self.link.round_trip, self.pods.content = DISTANT, b" " * LARGE
        with contextlib.closing(Client(timeout=90)) as client:
            response = await asyncio.to_thread(client.request, self.front, "GET", self._callee.request(0).path)
        assert response.content == self.pods.content, str(response)
        return response.end - response.start

    async def _withdraw(self, pod: str) -> None:
        self.link.ready.remove(pod)
        if endpoints := self._callee.objects.get(SLICES):
            others = {"endpoints": [it for it in endpoints["endpoints"] if it["addresses"] != [pod]]}
            await self._must(Request("PUT", f"{SLICES}/{self.site.name}", body=endpoints | others))

    async def _call(self, start: float) -> str:
        due = time.monotonic() + start
        await asyncio.sleep(start)
        self.lag = max(self.lag, time.monotonic() - due)
        return await self._send(self._callee.request(next(self._numbers)), self.site.timeout + 1)

    async def _must(self, request: Request) -> None:
        failure = await self._send(request, 60)
        assert not failure, f"{self.front.name}: {request.method} {request.path}: {failure}"

    async def _connect(self) -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        tls.set_alpn_protocols(["h2"])
        self._connection = Http2(*await asyncio.open_connection(HOST, self.front.port, ssl=tls), is_client=True)
        self._reading = asyncio.create_task(self._connection.run())

    async def _send(self, request: Request, timeout: float) -> str:
        """Returns what went wrong, if anything."""
        stream, body = self._connection.open(), json.dumps(request.body).encode() if request.body else b""
        head = {":method": request.method, ":path": request.path, "authorization": f"Bearer {request.token}"}
        try:
            async with asyncio.timeout(timeout):
                stream.begin(head | {"content-type": "application/json", "content-length": str(len(body))})
                await stream.write(body)
                stream.end()
                status, answer = (await stream.head())[":status"], await stream.read()
        except BROKEN as error:
            with contextlib.suppress(*BROKEN):
                stream.reset(CANCEL)
            return repr(error)
        return "" if status == request.status else f"{status} {answer[:400]!r}"
