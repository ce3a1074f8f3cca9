"""Reads the generated.proto files of Go modules, and matches their fields with JSON members."""

import re
import sys
from pathlib import Path

from definitions import MOVED, Facts

# By field name, the number and the type (`string`, `repeated Volume`, `map<string,string>`).
Message = dict[str, tuple[int, str]]

MODULES = ("api", "apimachinery/pkg", "apiextensions-api/pkg", "kube-aggregator/pkg")
MESSAGE = re.compile(r"^message (\w+) \{(.*?)^\}", re.MULTILINE | re.DOTALL)
FIELD = re.compile(r"^\s*(?:optional |required )?(repeated [\w.]+|map<[^>]+>|[\w.]+) (\w+) = (\d+)", re.MULTILINE)
SCALARS = {"string", "bytes", "bool", "int32", "int64", "uint32", "uint64", "double"}


def messages(root: Path) -> dict[str, Message]:
    """Returns all messages, by full name."""
    found: dict[str, Message] = {}
    for module in MODULES:
        if not (paths := sorted((root / module).rglob("generated.proto"))):
            sys.exit(f"no generated.proto is in {root / module}")
        for path in paths:
            text = re.sub(r"//.*", "", path.read_text())
            for current, earlier in MOVED.items():
                text = text.replace(f"k8s.io.{current}.".replace("-", "_"), f"k8s.io.{earlier}.".replace("-", "_"))
            package = re.findall(r"^package ([\w.]+);", text, re.MULTILINE)[0]
            for name, body in MESSAGE.findall(text):
                found[f"{package}.{name}"] = {
                    field: (int(number), kind.replace(", ", ",").replace(" .", " ").removeprefix("."))
                    for kind, field, number in FIELD.findall(body)
                }
    return found


def message_of(definition: str) -> str:
    return ("k8s.io." if ".pkg." in definition else "k8s.io.api.") + definition.replace("-", "_")


def referenced(message: str, kind: str) -> str | None:
    """Returns the full name of the message that a field of `message` holds."""
    kind = re.split("[ ,]", kind.removesuffix(">"))[-1].removeprefix(".")
    if kind in SCALARS:
        return None
    return kind if kind.startswith("k8s.io.") else f"{message.rsplit('.', 1)[0]}.{kind}"


def add_protobuf(facts: Facts, name: str, message: Message) -> None:
    """Matches protobuf fields with members. Their names may differ in case and punctuation; the rest are embedded."""
    members = {re.sub("[-$]", "", member).lower(): member for member in facts["fields"]}
    for proto, (number, kind) in message.items():
        member = proto if proto in facts["fields"] else members.get(proto.lower())
        if member:
            facts["fields"][member]["proto"] = [number, kind]
        elif embedded := referenced(name, kind):
            facts.setdefault("embedded", {})[proto] = [number, embedded]
        else:
            sys.exit(f"{name}: the protobuf field {proto} matches no member")
