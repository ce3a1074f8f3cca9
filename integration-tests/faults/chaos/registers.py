"""Concurrent reads and writes of a few objects through all servers, recorded for the linearizability check."""

import math
from collections import defaultdict

from testbed.client import Client, Json, Response
from testbed.report import Report

from .checks import Check
from .linearizability import Action, Operation, first_violation
from .objects import Resource
from .order import Answer, Listing, order_violations, shown_writes
from .watches import Stream, Write, stream_violations
from .workload import Context, Worker

SELECTOR = "labelSelector=register"
# The checker's work doubles with each unknown outcome, so an object with this many is replaced by a new one.
MAX_UNKNOWN = 3
BALLAST_BYTES = 100_000


def value_of(item: Json | None) -> str | None:
    """Returns a register's value."""
    return None if item is None else str(item["data"]["value"])


def revision_of(item: Json) -> int:
    """Returns the resource version of an object or a list."""
    return int(item["metadata"]["resourceVersion"])


class Registers:
    """The objects of one resource that are being written, and their histories."""

    def __init__(self, resource: Resource) -> None:
        self.resource = resource
        self.names = ["register-0", "register-1"]
        self.histories: defaultdict[str, list[Operation]] = defaultdict(list)
        self.answers: list[Answer | Listing] = []
        # Snapshots and restores, which belong to every history.
        self.shared: list[Operation] = []

    def record(self, name: str, operation: Operation) -> None:
        """Adds an operation to an object's history."""
        self.histories[name].append(operation)
        if operation.end == math.inf and sum(known.end == math.inf for known in self.histories[name]) >= MAX_UNKNOWN:
            self.names = [f"{name}x" if known == name else known for known in self.names]

    def record_list(self, names: list[str], response: Response) -> None:
        """Records a consistent list as a read of each of these objects."""
        items = {item["metadata"]["name"]: item for item in response.body["items"]}
        for name in names:
            value = value_of(items.get(name))
            self.record(name, Operation(Action.READ, response.start, response.end, value, None, response.endpoint.name))

    def check(self, report: Report, streams: list[Stream]) -> None:
        """Checks that every history is linearizable, and that all of them and the watches fit one order."""
        for text in stream_violations(streams, shown_writes(self.answers)):
            report.violation(Check.WATCH, f"{self.resource.plural}: {text}")
        report.count("answers ordered", len(self.answers))
        for text in order_violations(self.answers, streams):
            report.violation(Check.ORDER, f"{self.resource.plural}: {text}")
        for name, history in self.histories.items():
            report.count("operations checked", len(history))
            if violation := first_violation(history + self.shared):
                report.violation(Check.LINEARIZABLE, f"{self.resource.path(name)}: {violation}")
                for operation in sorted(history + self.shared, key=lambda operation: operation.start):
                    report.log(f"history of {self.resource.path(name)}: {operation}")


class RegisterClient(Worker):
    """Creates, gets, lists, updates, patches and deletes registers. Every write has a value of its own."""

    def __init__(self, name: str, context: Context, registers: Registers, client: Client | None = None) -> None:
        super().__init__(name, context, client)
        # The epoch in which the last request was sent.
        self._epoch = 0
        self._registers = registers
        self._resource = registers.resource

    def step(self) -> None:
        name = self.random.choice(self._registers.names)
        steps = [self._get, self._list, self._create, self._update, self._patch, self._remove]
        self.random.choices(steps, [3, 2, 2, 3, 2, 1])[0](name)

    def _send(self, method: str, path: str, body: Json | None = None) -> Response:
        self._epoch = self.context.revision_epoch()
        response = self.request(method, path, body)
        self.expect_no((401, 403), response, f"{method} {path}")
        return response

    def _record(
        self, name: str, response: Response, action: Action, value: str | None = None, expected: str | None = None
    ) -> None:
        end = math.inf if response.unknown else response.end
        operation = Operation(action, response.start, end, value, expected, response.endpoint.name)
        self._registers.record(name, operation)
        if not response.unknown:
            revision = None if value is None else revision_of(response.body)
            self._record_answer(Answer(self._epoch, name, operation, revision))

    def _record_answer(self, answer: Answer | Listing) -> None:
        # The revisions of a request that overlaps a restore of etcd may be from either side of it.
        if answer.epoch == self.context.revision_epoch() and answer.epoch % 2 == 0:
            self._registers.answers.append(answer)

    def _record_absent(self, name: str, response: Response) -> None:
        # A Go server that is starting may not know the resource yet, and then does not name the object.
        if response.status == 404 and (not response.endpoint.is_go or response.body.get("details", {}).get("name")):
            self._record(name, response, Action.READ)

    def _write(self, method: str, name: str, body: Json, action: Action, expected: str | None = None) -> Response:
        value = self.unique()
        path = self._resource.path("" if method == "POST" else name)
        response = self._send(method, path, body | {"data": {"value": value}})
        if response.ok or response.unknown:
            self._record(name, response, action, value, expected)
        return response

    def _get(self, name: str) -> Response:
        response = self._send("GET", self._resource.path(name))
        if response.ok:
            self._record(name, response, Action.READ, value_of(response.body))
        self._record_absent(name, response)
        return response

    def _list(self, _name: str) -> None:
        names = self._registers.names
        response = self._send("GET", f"{self._resource.path()}?{SELECTOR}")
        self.expect_no((404,), response, "a list")
        if response.ok:
            self._registers.record_list(names, response)
            items = {item["metadata"]["name"]: item for item in response.body["items"]}
            writes = {name: Write(self._epoch, revision_of(item), name, value_of(item)) for name, item in items.items()}
            operation = Operation(Action.READ, response.start, response.end, server=response.endpoint.name)
            self._record_answer(Listing(self._epoch, operation, revision_of(response.body), writes))

    def _create(self, name: str) -> None:
        body = self._resource.object({"name": name, "labels": {"register": ""}})
        response = self._write("POST", name, body, Action.CREATE)
        self.expect_no((404,), response, "a create")
        if response.status == 409:
            self._record(name, response, Action.PRESENT)

    def _update(self, name: str) -> None:
        epoch, read = self.context.epoch, self._get(name)
        # A restore can give the same value another resource version.
        if not read.ok or epoch % 2 == 1:
            return
        expected = value_of(read.body)
        response = self._write("PUT", name, read.body, Action.SWAP, expected)
        if response.status == 409 and epoch == self.context.epoch:
            self._record(name, response, Action.DIFFERS, expected=expected)
        self._record_absent(name, response)

    def _patch(self, name: str) -> None:
        self._record_absent(name, self._write("PATCH", name, {}, Action.WRITE))

    def _remove(self, name: str) -> None:
        response = self._send("DELETE", self._resource.path(name))
        if response.ok or response.unknown:
            self._record(name, response, Action.WRITE)
        self._record_absent(name, response)


class BusyClient(RegisterClient):
    """Hardly pauses between requests."""

    interval = 0.005


class Reader(BusyClient):
    """Only reads, and so goes on while the other clients wait for a commit."""

    def step(self) -> None:
        for name in self._registers.names:
            self._get(name)
        self._list("")


class Ballast(Worker):
    """Rewrites a large object. While a cache decrypts it, it lacks the other writes of the same commit too."""

    interval = 0.02

    def __init__(self, name: str, context: Context, resource: Resource, client: Client) -> None:
        super().__init__(name, context, client)
        self._resource = resource

    def step(self) -> None:
        if self.request("PATCH", self._resource.path(self.name), {"data": {"value": self.unique()}}).status == 404:
            body = self._resource.object({"name": self.name}, data={"padding": "x" * BALLAST_BYTES})
            self.request("POST", self._resource.path(), body)
