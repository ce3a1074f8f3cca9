"""Informers that move between servers, and the check that their watches are complete and ordered."""

import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from testbed.client import Endpoint, Json

from .checks import Check
from .workload import Context, Worker


class Write(NamedTuple):
    """A change of one object. The value of a deletion is None."""

    epoch: int
    revision: int
    name: str
    value: str | None


@dataclass
class Stream:
    """What one watch request delivered. It claims to hold every change in (`after`, `until`]."""

    server: str
    epoch: int
    after: int
    until: int
    writes: list[Write] = field(default_factory=list)
    # The time and the revision of each event and bookmark.
    arrivals: list[tuple[float, int]] = field(default_factory=list)


def stream_violations(streams: list[Stream], acknowledged: Iterable[Write]) -> Iterator[str]:
    """Describes each stream that is out of order, or lacks a change that a writer or another stream saw."""
    known = set(acknowledged).union(*(stream.writes for stream in streams))
    for stream in streams:
        title = f"the watch on {stream.server} from {stream.after}"
        revisions = [write.revision for write in stream.writes]
        if revisions != sorted(set(revisions)) or (revisions and revisions[0] <= stream.after):
            yield f"{title} is out of order: {revisions}"
        due = {it for it in known if it.epoch == stream.epoch and stream.after < it.revision <= stream.until}
        if missing := due - set(stream.writes):
            yield f"{title} lacks {sorted(missing, key=lambda write: write.revision)[:3]}"


class Informer(Worker):
    """Lists on one server and watches on another. It resumes wherever it can, and lists again only when told to."""

    def __init__(self, name: str, context: Context, path: str) -> None:
        super().__init__(name, context)
        self.path = path
        self.streams: list[Stream] = []
        self.state: dict[str, str] = {}
        self._revision: int | None = None
        self._epoch = 0

    def is_done(self) -> bool:
        """An informer outlives the writers, to be compared with the final state."""
        return False

    def streams_so_far(self) -> list[Stream]:
        """Returns copies that later events do not change. `until` is read first, so that it claims no later event."""
        return [replace(it, until=it.until, writes=[*it.writes], arrivals=[*it.arrivals]) for it in self.streams]

    def step(self) -> None:
        # After an etcd restore, clients have to be restarted. This one does so when the server ends its watch.
        if self._revision is None or self._epoch != self.context.revision_epoch():
            self._list()
        if self._revision is not None:
            self._watch(self.random.choice(self.context.endpoints()), self._revision)

    def _list(self) -> None:
        self._epoch, self._revision = self.context.revision_epoch(), None
        response = self.request("GET", self.path)
        if response.ok and self._epoch == self.context.revision_epoch() and self._epoch % 2 == 0:
            self.state = {item["metadata"]["name"]: item["data"]["value"] for item in response.body["items"]}
            self._revision = int(response.body["metadata"]["resourceVersion"])
            self.context.report.count("informer lists")

    def _watch(self, endpoint: Endpoint, after: int) -> None:
        stream = Stream(endpoint.name, self._epoch, after, after)
        self.streams.append(stream)
        timeout = self.random.choice(["", "&timeoutSeconds=1", "&timeoutSeconds=3"])
        path = f"{self.path}&watch=1&allowWatchBookmarks=true&resourceVersion={after}{timeout}"
        self.context.report.log(f"{self.name} watches {endpoint.name} from {after}{timeout}")
        for event in self.client.watch(endpoint, path):
            if event["type"] == "ERROR":
                self._failed(endpoint, event["object"])
                return
            self._revision = int(event["object"]["metadata"]["resourceVersion"])
            # Changes that arrive during a restore may be from either side of it.
            if self._epoch == self.context.revision_epoch():
                self._receive(stream, endpoint, event, self._revision)

    def _receive(self, stream: Stream, endpoint: Endpoint, event: Json, revision: int) -> None:
        stream.arrivals.append((time.monotonic(), revision))
        is_bookmark = event["type"] == "BOOKMARK"
        if revision < stream.until or (revision == stream.until and not is_bookmark):
            text = f"{endpoint.name} sent {event['type']} at {revision} after it had reached {stream.until}"
            self.context.report.violation(Check.WATCH, text)
        if is_bookmark:
            self.context.report.count("bookmarks")
        else:
            stream.writes.append(self._apply(endpoint, event, revision))
        stream.until = revision

    def _failed(self, endpoint: Endpoint, status: Json) -> None:
        self.context.report.log(f"{self.name}: {endpoint.name} ended the watch with {status}")
        if status["code"] in (401, 403, 404) and not endpoint.is_go:
            self.context.report.violation(Check.FALSE_ANSWER, f"a watch on {endpoint.name}: {status}")
        if status["code"] not in (429, 503):
            self._revision = None

    def _apply(self, endpoint: Endpoint, event: Json, revision: int) -> Write:
        self.context.report.count("watch events")
        name = event["object"]["metadata"]["name"]
        if (event["type"] == "ADDED") == (name in self.state):
            text = f"{endpoint.name} sent {event['type']} for {name} at {revision}, which contradicts earlier events"
            self.context.report.violation(Check.WATCH, text)
        if event["type"] == "DELETED":
            self.state.pop(name, None)
            return Write(self._epoch, revision, name, None)
        self.state[name] = event["object"]["data"]["value"]
        return Write(self._epoch, revision, name, self.state[name])
