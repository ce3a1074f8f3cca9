"""Decodes a response, and replaces what varies between two runs of one server with variables."""

import json
import re
import time
from dataclasses import dataclass, field
from typing import Any

import yaml

from testbed import protobuf

from .steps import PROTOBUF, YAML
from .wire import Reply

# A value is named after the step that first returned it, so the comparison sees whether it changed, and when.
# Each row has the variable's name, a text that saves the search where it is absent, and the value as group 1.
# A pattern that starts with a literal is found much faster.
VARYING = [
    ("uid", "-4", re.compile(r"-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}(?<=([0-9a-f]{8}-[0-9a-f]{4}.{23}))")),
    ("rv", "resourceVersion", re.compile(r'resourceVersion(?:\\*": ?\\*"|:)([2-9]|\d{2,9})\b')),
    ("rv", "ResourceVersion", re.compile(r"ResourceVersion in (?:object meta: |precondition: |record \()(\d{2,9})\b")),
    ("rv", "ResourceVersion", re.compile(r'ResourceVersion(?:\\*": ?\\*"|:)([2-9]|\d{2,9})\b')),
    ("rv", "ResourceVersion", re.compile(r"ResourceVersion in the precondition \((\d{2,9})\b")),
    ("continue", '"continue"', re.compile(r'"continue": ?"([\w=-]{9,})"')),
    ("token", "eyJhbGci", re.compile(r"(eyJhbGci[\w-]+\.[\w-]+\.[\w-]+)")),
    # Addresses and ports are allocated above the lowest ones of their ranges, which cases ask for.
    ("ip", "10.96.", re.compile(r"(10\.96\.0\.(?:1[6-9]|[2-9]\d|\d{3}))\b")),
    ("ipv6x", "fd00:96::", re.compile(r"(fd00:96::[0-9a-f]{3,4})\b")),
    ("suffix", "kube-api-access-", re.compile(r"kube-api-access-([b-z2-9]{5})\b")),
    ("suffix", "gen-", re.compile(r"gen-([b-z2-9]{5})\b")),
]
_PORT = re.compile(
    r'(odePort(?:\\*")?: ?|Invalid value: |duplicate nodePort: \{[^{}]* )'
    r"(3(?:0[1-9]\d|008(?=[6-9])|009|1\d\d|2[0-6]\d|27[0-5]|276(?=[0-7]))\d)\b"
)
# The version of a list or a bookmark is that of the whole store, which other writes advance.
_LIST_VERSION = re.compile(
    r'("metadata": ?\{\s*(?:"(?:continue|remainingItemCount)":[^,]*,\s*)*'
    r'(?:"annotations": ?\{"k8s\.io/initial-events-end": ?"true"\},\s*)?"resourceVersion": ?")(\d+)'
)
_TIME = re.compile(r"20[2-9]\d-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z| \+0000 UTC)")
_NOISE = re.compile(r"0x[0-9a-f]{9,12}\b|(?<=current: )\d+")
_AGE = re.compile(r'"(?:\d{1,3}s|\d{1,2}m\d\d?s|[2-9]m(?="\]))"')
_VARIABLE = re.compile(r"\$([A-Za-z][A-Za-z0-9]*)")
_STARTED = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
# What `$now` is in a request. The real time would be the stored one in some runs only.
PAST = "2021-02-03T04:05:06Z"


@dataclass
class Answer:
    """What is compared of a response."""

    status: int
    body: Any = None
    warnings: list[str] = field(default_factory=list)
    media_type: str = ""
    # The last AdmissionReview that the webhook received for the request.
    review: Any = None
    # The calls of the case's own webhooks, each as a name and a request.
    calls: list[Any] = field(default_factory=list)
    # The object in etcd after the request, if the step names its key.
    stored: Any = None
    # The request's audit events, if the server keeps a log.
    audit: list[Any] = field(default_factory=list)

    @property
    def ok(self) -> bool:
        """Whether the request succeeded."""
        return 200 <= self.status < 300


class Variables:
    """One server's values in one case."""

    def __init__(self, name: str, namespace: str) -> None:
        self.values = {"name": name, "ns": namespace, "now": PAST}
        self._names: dict[tuple[str, str], str] = {}

    def fill(self, text: str) -> str:
        """Replaces the known variables."""
        return _VARIABLE.sub(lambda found: self.values.get(found[1], found[0]), text) if "$" in text else text

    def read(self, reply: Reply, review: bytes, step: int) -> Answer:
        """Returns the comparable form of a response."""
        body = _parse(self._abstract(as_json(reply), step))
        warnings = sorted(self._abstract(warning, step) for warning in reply.warnings)
        received = None
        if review:
            request = json.loads(review)["request"] | {"uid": "the review's"}
            # Sorted, so that the same UID is the first on both sides.
            received = json.loads(self._abstract(json.dumps(request, sort_keys=True), step))
        return Answer(reply.status, body, warnings, reply.media_type, received)

    def read_calls(self, calls: list[tuple[str, Any]], step: int) -> list[Any]:
        """Returns the comparable form of webhooks' requests. Validating webhooks are called at once, in no order."""
        ordered = sorted(calls, key=lambda it: it[0] if it[0].startswith("validating") else "")
        text = json.dumps([(name, request | {"uid": "the review's"}) for name, request in ordered], sort_keys=True)
        return list(self.read_json(text, step))

    def read_json(self, text: str, step: int) -> Any:
        """Returns the comparable form of a document."""
        return json.loads(self._abstract(text, step))

    def bind(self, expected: Any, found: Any) -> None:
        """Binds the variables of a scenario's expectation."""
        if isinstance(expected, str) and _VARIABLE.fullmatch(expected) and found is not None:
            self.values.setdefault(expected[1:], self.fill(found if isinstance(found, str) else json.dumps(found)))
        elif isinstance(expected, dict) and isinstance(found, dict):
            for name, member in expected.items():
                self.bind(member, found.get(name))
        elif isinstance(expected, list) and isinstance(found, list):
            for pair in zip(expected, found, strict=False):
                self.bind(*pair)

    def _abstract(self, text: str, step: int) -> str:
        text = text.replace(self.values["name"], "$name").replace(self.values["ns"], "$ns")
        if 'List"' in text or '"Table"' in text or "BOOKMARK" in text:
            text = _LIST_VERSION.sub(lambda found: self._list_version(found, step), text)
        for kind, hint, pattern in VARYING:
            if hint in text:
                for found in reversed([(it, self._name(kind, it[1], step)) for it in pattern.finditer(text)]):
                    text = f"{text[: found[0].start(1)]}${found[1]}{text[found[0].end(1) :]}"
        if "odePort" in text:
            text = _PORT.sub(lambda found: self._port(found, step), text)
        if '"Table"' in text:
            text = re.sub(r":3[0-2]\d{3}/", ":$port/", _AGE.sub('"$age"', text))
        if "0x" in text or "current: " in text:
            text = _NOISE.sub("$number", text)
        now = time.strftime("%Y-%m-%dT%H:%M:%S~", time.gmtime(time.time()))
        return _TIME.sub(lambda found: _now(found[0], now), text)

    def _name(self, kind: str, value: str, step: int) -> str:
        if (kind, value) not in self._names:
            name = f"{kind}{step}"
            while name in self.values:
                name += "x"
            self._names[kind, value], self.values[name] = name, value
        return self._names[kind, value]

    def _list_version(self, found: re.Match[str], step: int) -> str:
        self.values[f"list{step}"] = found[2]
        return f"{found[1]}$list{step}"

    def _port(self, found: re.Match[str], step: int) -> str:
        # In a message, the port is already inside a string.
        quote = '"' if found[1].startswith('odePort"') else ""
        # The servers write the two sorts of ports in different orders.
        kind = "portH" if found.string.endswith("healthCheckN", 0, found.start()) else "port"
        return f"{found[1]}{quote}${self._name(kind, found[2], step)}{quote}"


def _now(text: str, now: str) -> str:
    return "$now" if _STARTED <= text.replace(" ", "T", 1) <= now else text


def as_json(reply: Reply) -> str:
    """Returns a response's body as text, with protobuf and YAML translated to JSON."""
    try:
        if reply.media_type == PROTOBUF:
            return json.dumps(protobuf.decode_body(reply.content))
        if reply.media_type == YAML:
            return json.dumps(yaml.load(reply.content, yaml.CSafeLoader), default=str)
    except (ValueError, KeyError, IndexError, TypeError, yaml.YAMLError) as error:
        return f"undecodable: {error!r}"
    return reply.content.decode(errors="backslashreplace")


def _parse(text: str) -> Any:
    """Returns the document, a list of a watch's events, or else the text."""
    try:
        if text.startswith('{"type":') or not text:
            return [json.loads(line) for line in text.split("\n") if line]
        return json.loads(text)
    except (ValueError, RecursionError):
        return text
