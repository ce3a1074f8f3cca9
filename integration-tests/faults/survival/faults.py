"""One fault seed: writers, S3 faults and restarts, the loss of the machine, and a restore."""

import base64
import contextlib
import http.client
import math
import re
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from random import Random

from testbed.client import HOST, Client, Endpoint, Response

from .bucket import FAULTS
from .machine import MAPS, TIMEOUT, Machine

# The most seconds of writes that a healthy bucket may lack.
MAX_LOSS = 15
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


@dataclass
class Write:
    """A request, and its writer's objects after it."""

    response: Response
    state: dict[str, str]


class Writer:
    """Writes objects of its own, one request at a time. No two of its states are equal."""

    def __init__(self, name: str, random: Random) -> None:
        self._name, self._random = name, random
        self.writes: list[Write] = []

    def run(self, endpoint: Endpoint) -> None:
        """Writes until the server is gone."""
        client = Client(timeout=TIMEOUT)
        while True:
            state, value = dict(self.writes[-1].state if self.writes else {}), str(len(self.writes))
            name = f"{self._name}-{self._random.randrange(8)}"
            body = {"metadata": {"name": name}, "data": {"value": value}}
            if name in state and int(state[name]) < max(map(int, state.values())) and self._random.random() < 0.4:
                response = client.request(endpoint, "DELETE", f"{MAPS}/{name}")
                del state[name]
            else:
                method, path = ("PUT", f"{MAPS}/{name}") if name in state else ("POST", MAPS)
                response = client.request(endpoint, method, path, body)
                state[name] = value
            self.writes.append(Write(response, state))
            if not response.ok:
                assert response.status == 0, response
                return
            time.sleep(self._random.choice([0, 0.1, 1]) * self._random.random())

    def prefix(self, values: dict[str, str]) -> int:
        """Returns the number of writes that lead to a server's objects."""
        own = {name: value for name, value in values.items() if name.startswith(self._name)}
        states = [{}, *(write.state for write in self.writes)]
        assert own in states, f"{own} is no state that its writer had"
        return states.index(own)


def run(machine: Machine, seed: int) -> str:
    """Runs a seed, and describes it. Even seeds have a healthy bucket and the default flags."""
    random, is_faulty = Random(seed), seed % 2 == 1
    if is_faulty:
        rare = ["--backup-url-interval=300ms", "--backup-url-retention=6s", "--etcd-compaction-interval=2s"]
        machine.flags += [flag for flag in rare if random.random() < 0.7]
    machine.start()
    # The first base waits for the signing key, which takes long to generate on a busy machine.
    machine.wait_for_upload()
    machine.request("POST", ACCOUNTS, {"metadata": {"name": "robot"}})
    token = machine.request("POST", f"{ACCOUNTS}/robot/token", {"spec": {}}).body["status"]["token"]
    kubeconfig = (machine.directory / "data/admin.kubeconfig").read_text()
    machine.wait_for_upload()
    faults, rate = Random(random.random()), random.choice([0.1, 0.3, 0.6]) * is_faulty
    machine.proxy.fault = lambda _: faults.choices(FAULTS, [9, 9, 1, 1, 9, 9])[0] if faults.random() < rate else None

    writers = [Writer(f"writer{number}", Random(random.random())) for number in range(3)]
    if random.random() < 0.3:
        _write_and_kill(machine, writers, random.uniform(1, 6))
        machine.start()
        for writer in writers:
            kept = writer.prefix(machine.values())
            assert kept >= len(writer.writes) - 1, "the store lost a write"
            del writer.writes[kept:]
    killed, promised = _write_and_kill(machine, writers, random.uniform(2, 16) if is_faulty else random.uniform(16, 21))
    machine.lose()

    rate = min(rate, 0.1)
    outcome = machine.restore()
    if offered := re.findall(r"upload was not finished.* pass (--at=\S+)", outcome[1]):
        outcome = machine.restore(offered[0])
    machine.start_restored(outcome)
    first_lost = _check_prefix(writers, machine.values())
    loss = max(killed - first_lost, 0)
    assert first_lost >= promised, "a write is missing although the metric had counted it"
    assert is_faulty or loss <= MAX_LOSS, f"{loss:.1f} s are missing"
    assert Client(token, TIMEOUT).request(machine.server.endpoint, "GET", "/api").ok, "the old token is refused"
    _check_kubeconfig(machine, kubeconfig)
    writes, how = sum(len(writer.writes) for writer in writers), ", at the offered moment" if offered else ""
    return f"{writes} writes, {machine.proxy.faults} faults, {loss:.1f} s lost{how}"


def _write_and_kill(machine: Machine, writers: list[Writer], seconds: float) -> tuple[float, float]:
    """Returns the time of the kill, and the time up to which the server claimed to have uploaded."""
    with ThreadPoolExecutor(len(writers)) as pool:
        running = [pool.submit(writer.run, machine.server.endpoint) for writer in writers]
        try:
            time.sleep(seconds)
            now, lag = time.monotonic(), machine.metric("lag_seconds")
        finally:
            machine.server.end()
        for writer in running:
            writer.result()
    # Until the first base, the lag counts from the start.
    return time.monotonic(), now - lag if lag < seconds else 0


def _check_prefix(writers: list[Writer], values: dict[str, str]) -> float:
    """Checks that no write was restored without all earlier ones. Returns when the first lost one was acknowledged."""
    kept = [write.response for writer in writers for write in writer.writes[: writer.prefix(values)]]
    lost = [write.response for writer in writers for write in writer.writes[writer.prefix(values) :]]
    first_lost = min((response.end for response in lost if response.ok), default=math.inf)
    assert all(response.start < first_lost for response in kept), "a write was restored without an earlier one"
    assert max(_versions(kept), default=0) < min(_versions(lost), default=math.inf), "the revisions have a hole"
    return first_lost


def _versions(responses: list[Response]) -> list[int]:
    return [int(each.body["metadata"]["resourceVersion"]) for each in responses if "data" in each.body]


def _check_kubeconfig(machine: Machine, kubeconfig: str) -> None:
    data = {name: base64.b64decode(value) for name, value in re.findall(r'([a-z-]+)-data"?: *"?([^\s"]+)', kubeconfig)}
    (pair := machine.directory / "admin.pem").write_bytes(data["client-certificate"] + data["client-key"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=data["certificate-authority"].decode())
    context.load_cert_chain(pair)
    port = machine.server.endpoint.port
    with contextlib.closing(http.client.HTTPSConnection(HOST, port, context=context, timeout=TIMEOUT)) as connection:
        connection.request("GET", MAPS)
        assert connection.getresponse().status == 200, "the old kubeconfig is refused"
