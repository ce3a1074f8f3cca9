"""What a family of cases works with: a source of random choices, and a way to send requests."""

import itertools
import json
import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from testbed.client import Json

from .answers import Answer
from .edits import NOTHING, at, json_patch, put
from .findings import Findings
from .material import Resource
from .reach import Reach
from .session import Exchange, Session
from .shapes import Shape
from .steps import JSON, PROTOBUF, WAIT_FOR, WEBHOOK_PATCH, YAML, Step
from .values import Values
from .variations import Variations
from .webhook import LABEL

DRY_RUN = {"dryRun": "All"}
MANAGERS = ["alice", "bob", "kubectl"]
TABLE = "application/json;as=Table;g=meta.k8s.io;v=v1"
MAX_CORPUS = 100
ODD_OPTIONS = [("dryRun", "all"), ("dryRun", ""), ("fieldValidation", "strict"), ("force", "true"), ("force", "False")]
ODD_OPTIONS += [("fieldManager", name) for name in ("", "a" * 128, "a" * 129, "a\n", "é\u200b", "a b")]


class Ended(Exception):
    """The case cannot go on."""


class Violation(Exception):
    """The first server broke a rule that needs no comparison."""


class Stalled(Exception):
    """The servers differ after a slow step, so the case must start again."""


@dataclass
class Case:
    """One case. Its requests depend only on the seed and on the Go server's answers."""

    rng: random.Random
    session: Session
    group: str
    values: Values
    findings: Findings
    reach: Reach
    # The case's objects have the label for which the mutating webhook is called.
    has_webhook: bool = False
    # A difference counts even after a slow step.
    is_last_attempt: bool = True
    _numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def run(self, step: Step) -> Answer:
        """Runs a step, and returns the Go server's answer."""
        return self._note(self.session.send(step))

    def send(self, method: str, path: str, body: Any = None, query: Json | None = None, **options: Any) -> Answer:
        """Runs a request with the `options` of a `Step`. Ends the case if the servers' states may now differ."""
        return self._send(Step(next(self._numbers), method, _with_query(path, query), body, **options))

    def set_up(self, path: str, body: Json) -> None:
        """Creates an object that both servers must accept, without comparing their answers."""
        exchange = self.session.send(Step(next(self._numbers), "POST", path, body, is_setup=True))
        for answer in (exchange.ours, exchange.go):
            if not answer.ok:
                raise ValueError(f"POST {path} failed: {answer.body}")

    def wait_for(self, text: str, path: str, probe: Json, headers: Json | None = None) -> None:
        """Repeats the dry run of a create until each server's answer has a text."""
        self.send("POST", path, probe, DRY_RUN, headers={WAIT_FOR: text} | (headers or {}), is_setup=True)

    def write(self, resource: Resource, method: str, path: str, body: Any, query: Json, media_type: str = "") -> Answer:
        """Sends an object or a patch, with encodings and options chosen at random. Returns the Go server's answer."""
        answer = self._send(self._write_step(resource, method, path, body, query, media_type))
        self._collect(resource, body, answer)
        return answer

    def write_all(
        self, resource: Resource, method: str, writes: list[tuple[str, Any]], query: Json, media_type: str = ""
    ) -> list[Answer]:
        """Sends objects to paths, like `write`. None may change a server's state."""
        if self.has_webhook:
            return [self.write(resource, method, path, body, query, media_type) for path, body in writes]
        steps = [self._write_step(resource, method, path, body, query, media_type) for path, body in writes]
        answers = [self._note(exchange) for exchange in self.session.send_together(steps)]
        for (_, body), answer in zip(writes, answers, strict=True):
            self._collect(resource, body, answer)
        return answers

    def _send(self, step: Step) -> Answer:
        answer = self.run(step)
        if self.session.exchanges[-1].diverged:
            raise Ended
        return answer

    def _note(self, exchange: Exchange) -> Answer:
        self.reach.note(exchange.ours)
        if exchange.unexplained:
            if self.session.has_stalled and not self.is_last_attempt:
                raise Stalled
            self.findings.add(self.session, self.group)
        return exchange.go

    def _collect(self, resource: Resource, body: Any, answer: Answer) -> None:
        if answer.ok:
            self.reach.sent.collect(body, resource.shape)
        if answer.ok and isinstance(answer.body, dict) and answer.body.get("kind") == resource.kind:
            self.reach.returned.collect(answer.body, resource.shape)

    def _write_step(self, resource: Resource, method: str, path: str, body: Any, query: Json, media_type: str) -> Step:
        rng, headers = self.rng, self.accept(0.1)
        media_type = media_type or rng.choices([JSON, PROTOBUF, YAML], [82, 12, 6])[0]
        if media_type != JSON:
            headers["Content-Type"] = media_type
        if rng.random() < 0.15:
            query = query | {"fieldValidation": rng.choice(["Strict", "Strict", "Ignore", "Warn"])}
        if rng.random() < 0.3:
            query = {"fieldManager": rng.choice(MANAGERS)} | query
        if rng.random() < 0.01:
            query = query | dict([rng.choice(ODD_OPTIONS)])
        if self.has_webhook and isinstance(body, dict) and body and rng.random() < 0.7:
            base = _unnamed(body if method != "PATCH" else rng.choice(resource.samples or [body]))
            varied = self.variations(base, resource.shape).next()
            headers[WEBHOOK_PATCH] = json.dumps(json_patch(base, _with_generated_name(varied)))
        return Step(next(self._numbers), method, _with_query(path, query), _with_generated_name(body), headers)

    def accept(self, chance: float) -> dict[str, str]:
        """Returns headers that may ask for another encoding."""
        if self.rng.random() >= chance:
            return {}
        return {"Accept": self.rng.choices([f"{PROTOBUF}, {JSON}", YAML], [4, 1])[0]}

    def variations(self, base: Any, shape: Shape, below: str = "") -> Variations:
        """Returns a source of variations, if possible of those below one top-level field."""
        return Variations(self.rng, self.values, base, shape, below)

    def start(self, resource: Resource, *, only_samples: bool = False) -> Json:
        """Returns a valid object, with the labels of the case."""
        is_varied = resource.corpus and not only_samples and self.rng.random() < 0.4
        return self.labeled(self.rng.choice(resource.corpus if is_varied else resource.samples), resource)

    def labeled(self, value: Json, resource: Resource) -> Json:
        """Adds the label by which the case lists its objects, and that for the webhook."""
        if "list" not in resource.verbs:
            return value
        labels = at(value, ("metadata", "labels"))
        labels = (labels if isinstance(labels, dict) else {}) | {"case": "$name"}
        return dict(put(value, ("metadata", "labels"), labels | ({LABEL: "on"} if self.has_webhook else {})))

    def keep(self, resource: Resource, sent: Json, answer: Answer) -> None:
        """Adds an accepted object to the corpus if it reached a field that none of its resource had."""
        if answer.ok and not answer.warnings and not self.has_webhook and len(resource.corpus) < MAX_CORPUS:
            known = len(resource.reached)
            resource.reached.collect(answer.body, resource.shape)
            is_plain = any(at(sent, ("metadata", "name")) == at(it, ("metadata", "name")) for it in resource.samples)
            if len(resource.reached) > known and is_plain and len(json.dumps(sent)) < 8000:
                resource.corpus.append(sent)


def editable(stored: Json) -> Json:
    """Returns an object as a client would send it back, without what the server maintains."""
    dropped = ("managedFields", "creationTimestamp", "deletionTimestamp")
    return stored | {"metadata": {name: it for name, it in stored.get("metadata", {}).items() if name not in dropped}}


def _with_query(path: str, query: Json | None) -> str:
    pairs = [f"{name}={quote(str(value), safe='$=,!()/')}" for name, value in (query or {}).items()]
    return f"{path}?{'&'.join(pairs)}" if pairs else path


def _unnamed(value: Json) -> Json:
    """Leaves the UID and the version out of what the webhook varies."""
    return dict(put(put(value, ("metadata", "uid"), NOTHING), ("metadata", "resourceVersion"), NOTHING))


def _with_generated_name(body: Any) -> Any:
    """Ends `generateName` with the text by which the random suffix is recognized."""
    prefix = at(body, ("metadata", "generateName"))
    if not (prefix and isinstance(prefix, str)):
        return body
    # Servers cut the prefix by bytes.
    start = prefix.encode(errors="replace")[:40].decode(errors="ignore")
    return put(body, ("metadata", "generateName"), f"{start}gen-")
