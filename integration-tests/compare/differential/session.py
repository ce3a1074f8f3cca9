"""Runs the steps of one case on both servers, compares the answers, and removes what the case made."""

import copy
import functools
import itertools
import json
import re
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote

from testbed.difference import Difference, walk

from . import audit, comparison, schemas
from .answers import Answer, Variables
from .edits import NOTHING, at, put
from .inputs import Input, requested
from .judgment import Answers
from .mutations import Mutations
from .servers import CONNECTIONS, STALL_SECONDS, Server
from .steps import APPLY, JSON, MERGE, STORED_AT, WAIT_FOR, WEBHOOK_PATCH, WEBHOOK_REPLIES, Step
from .store import Store
from .tables import Tables, kind_of
from .webhook import Webhook
from .wire import Reply

WAIT = 5
# The time in which a configuration must take effect, on a busy machine.
LOAD_SECONDS = 90
# A walk of a small Go map starts at one of eight places, and a fault may lie in nested maps.
MAP_ORDERS = 100
# What a stored object may hold that changes the Go server's answer to a later request.
HOLDS = {
    "a huge amount": r'"-?\d{19,}"',
    "nested managedFields": r'"spec": .*"fieldsV1"',
    "parameters": r'"parameters": \{"',
}


class NotReady(ValueError):
    """A configuration did not take effect."""


@dataclass
class Exchange:
    """A step, both answers, and the differences that no table accepts."""

    step: Step
    ours: Answer
    go: Answer
    unexplained: list[Difference] = field(default_factory=list)
    # The servers' states may differ from here on.
    diverged: bool = False
    # The reason of the first line that lets them.
    reason: str = ""

    @property
    def stores_differ(self) -> bool:
        """Whether the servers were seen to hold different objects."""
        return any(walk("stored", self.ours.stored, self.go.stored))


class Pair:
    """What all cases share."""

    def __init__(self, servers: tuple[Server, Server], webhook: Webhook, accepted: Tables, setting: str) -> None:
        self.servers, self.webhook, self.accepted = servers, webhook, accepted
        # Such as `go=1.34 emulated=1.34 profile=default`, for the tables of accepted differences.
        self.setting = setting
        # The file that receives the answers that differ.
        self.recording: Path | None = None
        self.mutations = Mutations(0)
        # Set if both servers keep their objects in etcd.
        self.store: Store | None = None
        self.names = (f"n{number:07}" for number in itertools.count())
        self._namespaces: dict[str, str] = {}

    def namespace(self, purpose: str) -> str:
        """Returns the namespace for a purpose. Each resource has one, so that a LimitRange never meets a pod."""
        if purpose not in self._namespaces:
            name = self._namespaces[purpose] = f"space{len(self._namespaces):04}"
            for server in self.servers:
                server.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
                server.call("POST", f"/api/v1/namespaces/{name}/serviceaccounts", {"metadata": {"name": "default"}})
        return self._namespaces[purpose]

    def forget_namespaces(self) -> None:
        """Has the namespaces made again, on servers with empty stores."""
        self._namespaces.clear()


class Session:
    """One run of a case, under a name that no other run has."""

    def __init__(self, pair: Pair, title: str, purpose: str) -> None:
        self.title, self.purpose = title, purpose
        self.exchanges: list[Exchange] = []
        # A step took so long that a timeout may have changed an answer.
        self.has_stalled = False
        self._pair, self._last_answer = pair, time.monotonic()
        name, namespace = next(pair.names), pair.namespace(purpose)
        self._variables = [Variables(name, namespace) for _ in pair.servers]
        for side, variables in enumerate(self._variables):
            variables.values |= pair.webhook.variables(side)
        self._created: list[dict[str, None]] = [{} for _ in pair.servers]

    @property
    def first_server(self) -> Server:
        """Our server, for requests that are not compared."""
        return self._pair.servers[0]

    def fill(self, text: str) -> str:
        """Replaces variables with the first server's values."""
        return self._variables[0].fill(text)

    def send(self, step: Step) -> Exchange:
        """Runs a step."""
        (step, requests), webhook = self._encode(step), self._pair.webhook
        patch = step.headers.get(WEBHOOK_PATCH, "")
        webhook.patches = {side: variables.fill(patch) for side, variables in enumerate(self._variables)}
        webhook.replies = json.loads(step.headers.get(WEBHOOK_REPLIES, "{}"))
        webhook.forget()
        sides = list(zip(self._pair.servers, requests, strict=True))
        if WAIT_FOR in step.headers:
            return self._record(step, [_await_configuration(server, step, request) for server, request in sides])
        for server, request in sides:
            server.connection.send(request)
        exchange = self._record(step, [_await(server, step, request) for server, request in sides])
        if step.pause and exchange.go.ok:
            time.sleep(step.pause)
        return exchange

    def send_together(self, steps: list[Step]) -> Iterator[Exchange]:
        """Runs steps that change nothing and call no webhook. All parties spend less time on concurrent requests."""
        for start in range(0, len(steps), CONNECTIONS):
            encoded = [self._encode(step) for step in steps[start : start + CONNECTIONS]]
            sides = [server.connections[: len(encoded)] for server in self._pair.servers]
            for side, connections in enumerate(sides):
                for connection, (_, requests) in zip(connections, encoded, strict=True):
                    connection.send(requests[side])
            replies = [[connection.receive() for connection in connections] for connections in sides]
            for (step, _), *both in zip(encoded, *replies, strict=True):
                self._pair.webhook.forget()
                yield self._record(step, both)

    def close(self) -> None:
        """Deletes the objects that the case made."""
        # A delete fails if the webhook answers it with a patch.
        self._pair.webhook.patches, self._pair.webhook.replies = {}, {}
        for server, paths in zip(self._pair.servers, self._created, strict=True):
            for path in reversed(paths):
                _remove(server, path)
            if server.audit:
                server.audit.skip()

    def _encode(self, step: Step) -> tuple[Step, list[bytes]]:
        """Returns the step and each server's request. A body that has no protobuf form is sent as JSON."""
        body = step.body_text()
        try:
            return step, [step.encode(body, variables.fill) for variables in self._variables]
        except ValueError:
            step = replace(step, headers=step.headers | {"Content-Type": JSON})
            return step, [step.encode(body, variables.fill) for variables in self._variables]

    def _record(self, step: Step, replies: list[Reply]) -> Exchange:
        # The cases that read the store or an audit log are long, and depend on no short timeouts.
        is_long = self._pair.store or self._pair.servers[1].audit
        self.has_stalled |= time.monotonic() - self._last_answer > STALL_SECONDS and not is_long
        self._last_answer = time.monotonic()
        replies = [replies[0], self._in_best_order(step, *replies)]
        exchange = Exchange(step, self._read(0, step, replies[0]), self._read(1, step, replies[1]))
        if STORED_AT in step.headers and step.method != "GET":
            self._read_store(exchange)
        # If only one server takes an update of the setup, what follows would differ for no reason of its own.
        if not step.is_setup or (step.method in ("PUT", "PATCH") and exchange.ours.ok != exchange.go.ok):
            exchange.go = self._closest_refusal(exchange)
            answers = self._judge(exchange)
            if not exchange.unexplained:
                is_reported = functools.partial(self._is_reported, answers)
                mutations, differs = self._pair.mutations, exchange.ours != exchange.go
                mutations.test(self.title, answers.kind, replies[0], is_reported, differs=differs)
                mutations.learn(answers.kind, exchange.ours, exchange.go)
        self.exchanges.append(exchange)
        return exchange

    def _in_best_order(self, step: Step, ours: Reply, go: Reply) -> Reply:
        """Repeats an apply that only the Go server failed, since it visits the managers' versions in a map's order."""
        connection = self._pair.servers[1].connection
        for _ in range(MAP_ORDERS):
            if ours.status == 500 or b"failed add back owned items" not in go.content:
                break
            connection.send(self._encode(step)[1][1])
            go = connection.receive()
        return go

    def _read_store(self, exchange: Exchange) -> None:
        if not self._pair.store:
            raise SystemExit(f"{STORED_AT} needs --profile=combinations")
        key = self._variables[0].fill(exchange.step.headers[STORED_AT])
        texts = self._pair.store.read(key)
        for answer, variables, text in zip((exchange.ours, exchange.go), self._variables, texts, strict=True):
            answer.stored = variables.read_json(text, exchange.step.number)
        if exchange.ours.ok and (stored := json.loads(texts[0])):
            self._await_cache(exchange.step, stored["metadata"])

    def _await_cache(self, step: Step, metadata: dict[str, Any]) -> None:
        """Until our cache has a write, the next one is admitted twice, as by a Go server that has a cache."""
        collection = self._variables[0].fill(step.path).partition("?")[0].partition(f"/{metadata['name']}")[0]
        query = f"fieldSelector=metadata.name=none&resourceVersion={metadata['resourceVersion']}"
        self._pair.servers[0].call("GET", f"{collection}?{query}")

    def _closest_refusal(self, exchange: Exchange) -> Answer:
        """Asks the Go server again while its error differs, since it reports the first fault in a map's order."""
        step, ours, server = exchange.step, exchange.ours, self._pair.servers[1]
        # Only the cases that read the store have mutating policies, which walk the object of any write.
        methods = ("PATCH", "POST", "PUT") if self._pair.store else ("PATCH",)
        if step.method not in methods or not {ours.status, exchange.go.status} <= {400, 403, 500} or self.has_stalled:
            return exchange.go
        go = exchange.go
        for _ in range(MAP_ORDERS):
            if go.ok or not self._is_finding(self._answers(replace(exchange, go=go))):
                return go
            self._pair.webhook.calls[1].clear()
            server.connection.send(self._encode(step)[1][1])
            go = replace(self._read(1, step, server.connection.receive()), stored=go.stored)
        return exchange.go

    def _is_reported(self, answers: Answers, reply: Reply) -> bool:
        """Returns whether it would have been a finding if our server had sent this reply instead."""
        ours = copy.deepcopy(self._variables[0]).read(reply, b"", answers.step_number)
        ours = replace(answers.ours, status=ours.status, body=ours.body, warnings=ours.warnings)
        return self._is_finding(replace(answers, ours=ours))

    def _is_finding(self, answers: Answers) -> bool:
        tables = copy.copy(self._pair.accepted)
        tables.uses = Counter()
        return any(line is None for _, line in answers.judge(tables))

    def _read(self, side: int, step: Step, reply: Reply) -> Answer:
        server, variables = self._pair.servers[side], self._variables[side]
        if not reply.status and server.crashed():
            raise SystemExit(f"{server.name} exited in {self.title}:\n{step}\n{server.log()}")
        answer = variables.read(reply, self._pair.webhook.reviews.get(side, b""), step.number)
        if calls := self._pair.webhook.calls[side]:
            answer.calls = variables.read_calls(calls, step.number)
        if server.audit and not step.is_setup:
            events = variables.read_json(json.dumps(server.audit.events(reply.audit_id), sort_keys=True), step.number)
            answer.audit = [audit.without_copies(it, answer.body) for it in events]
        if step.expected is not None:
            variables.bind(step.expected, answer.body)
        if answer.status == 201 and step.is_stored and isinstance(answer.body, dict):
            metadata, path = answer.body.get("metadata", {}), variables.fill(step.path.partition("?")[0])
            if "uid" in metadata and "resourceVersion" in metadata:
                name = quote(variables.fill(metadata.get("name", "")), safe="")
                self._created[side][f"{path}/{name}" if step.method == "POST" else path] = None
        elif answer.status == 404 and step.method == "GET":
            self._created[side].pop(variables.fill(step.path), None)
        return answer

    def _context(self, exchange: Exchange) -> str:
        """Returns the text in which an accepted difference's request is searched."""
        outcome = " ".join(comparison.outcome(exchange.go)[:200].split())
        mark = " (repeats a key)" * exchange.step.repeats_key()
        writes = [it for it in self.exchanges if it.step.is_stored and it.go.ok and it.step.bears_on(exchange.step)]
        stored = [it.go.body for it in writes]
        mark = _sameness(exchange.go.body, stored) + mark
        last = json.dumps(stored[-1:])
        mark = "".join(f" (holds {name})" for name, pattern in HOLDS.items() if re.search(pattern, last)) + mark
        if "/things" in exchange.step.path:
            applied = [it.step.body for it in writes[-1:] if it.step.headers.get("Content-Type") == APPLY]
            mark = (
                " (after an apply of empty metadata)" * any(schemas.empties_metadata(it, stored) for it in applied)
                + mark
            )
            mark = " (excused)" * any("refuses this by mistake" in it for it in exchange.ours.warnings) + mark
            mark = schemas.marks(stored) + mark
        return f"{self._pair.setting} {self.title}{mark} => {outcome}\n{exchange.step}"

    def _input(self, exchange: Exchange) -> Input:
        given, step, objects = Input(), exchange.step, {}
        for earlier in (it for it in self.exchanges if it.step.is_stored):
            written = earlier.go.body if earlier.go.ok else None
            kind, name = at(written, ("kind",)), at(written, ("metadata", "name"))
            if kind != "Scale" and name in step.path.partition("?")[0].split("/"):
                given.before = written
            if kind == "CustomResourceDefinition":
                given.definition = written
            elif STORED_AT in earlier.step.headers:
                objects[earlier.step.headers[STORED_AT]] = earlier.ours.stored
            elif name is not NOTHING and kind != "Scale" and kind_of(earlier.step.path) == "custom":
                objects[name] = written
        given.before = objects.get(step.headers.get(STORED_AT, ""), given.before)
        given.version = "".join(step.path.split("/")[3:4])
        given.manager = dict(parse_qsl(step.path.partition("?")[2])).get("fieldManager", "differential")
        given.replies = json.loads(step.headers.get(WEBHOOK_REPLIES, "{}"))
        given.calls, given.stored_by_go = exchange.go.calls, exchange.go.stored
        given.objects = [it for it in objects.values() if it]
        given.requested = requested(step, given.before) + [exchange.go.body] * exchange.go.ok
        return given

    def _answers(self, exchange: Exchange) -> Answers:
        context = functools.cache(lambda: self._context(exchange))
        given = functools.cache(lambda: self._input(exchange))
        return Answers(kind_of(exchange.step.path), exchange.step.number, context, exchange.ours, exchange.go, given)

    def _judge(self, exchange: Exchange) -> Answers:
        ours, go, step = exchange.ours, exchange.go, exchange.step
        answers = self._answers(exchange)
        judged = answers.judge(self._pair.accepted)
        if judged and self._pair.recording:
            answers.append_to(self._pair.recording)
        for difference, line in judged:
            if line is None:
                exchange.unexplained.append(difference)
            elif line.ends_case:
                exchange.reason = exchange.reason or line.reason
            changes_state = line.ends_case if line else difference.place.startswith("body")
            exchange.diverged |= step.is_stored and ours.ok != go.ok
            exchange.diverged |= (step.is_stored or step.method == "GET") and go.ok and changes_state
        exchange.diverged |= exchange.stores_differ
        return answers


def _sameness(written: Any, stored: list[Any]) -> str:
    """Returns the marks of an object that equals its last stored state, in whole or outside its metadata."""
    identity = [("kind",), ("metadata", "uid")]
    states = [it for it in stored if all(at(it, path) == at(written, path) for path in identity)]
    if not states or not isinstance(at(written, ("metadata",)), dict):
        return ""

    def is_same_without(*path: str) -> bool:
        return bool(_without_zeros(put(written, path, NOTHING)) == _without_zeros(put(states[-1], path, NOTHING)))

    is_same = is_same_without("metadata", "resourceVersion")
    return " (same content)" * is_same_without("metadata") + " (same object)" * is_same


def _without_zeros(value: Any) -> Any:
    """Drops the empty members, in which JSON and protobuf differ."""
    if isinstance(value, dict):
        return {name: kept for name, member in value.items() if (kept := _without_zeros(member))}
    return list(map(_without_zeros, value)) if isinstance(value, list) else value


def _await(server: Server, step: Step, request: bytes) -> Reply:
    text = step.until.encode()
    if not text or "watch=" in step.path:
        return server.connection.receive(text)
    deadline, delay = time.monotonic() + WAIT, 0.005
    while text not in (reply := server.connection.receive()).content and time.monotonic() < deadline:
        if reply.status == 404 and "/customresourcedefinitions/" in step.path:
            break
        time.sleep(delay := delay * 1.5)
        server.connection.send(request)
    return reply


def _await_configuration(server: Server, step: Step, request: bytes) -> Reply:
    deadline, delay = time.monotonic() + LOAD_SECONDS, 0.01
    server.connection.send(request)
    while step.headers[WAIT_FOR].encode() not in (reply := server.connection.receive()).content:
        if time.monotonic() > deadline:
            raise NotReady(f"{server.name} still answers {reply.content!r} to {step}")
        time.sleep(delay := min(delay * 1.5, 0.2))
        server.connection.send(request)
    return reply


def _remove(server: Server, path: str) -> None:
    reply = server.call("DELETE", f"{path}?gracePeriodSeconds=0")
    if reply.status != 200 or "/customresourcedefinitions/" in path:
        return
    if b'"finalizers"' in reply.content:
        server.call("PATCH", path, {"metadata": {"finalizers": None}}, MERGE)
    if path.rpartition("/")[0] == "/api/v1/namespaces":
        name = json.loads(reply.content)["metadata"].get("name")
        server.call("PUT", f"{path}/finalize", {"metadata": {"name": name}, "spec": {"finalizers": []}})
