"""Decodes protobuf lists into their JSON form. It shares the table of field numbers with the server, but no code."""

import base64
import functools
import json
import struct
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

from chaos.client import Json
from chaos.seeds import TESTS

from . import nesting

MEDIA_TYPE = "application/vnd.kubernetes.protobuf"
TABLE = TESTS.parent / "generic-server/crates/apimachinery/src/schema/builtin/types.tsv"
ROWS = [line.split("\t") for line in TABLE.read_text().splitlines()]
TYPES = {name: text for name, _, text in ROWS}
KINDS = {kind: name for name, kinds, _ in ROWS for kind in kinds.split()}
METADATA = "apimachinery.pkg.apis.meta.v1.ObjectMeta"
SCHEMA = "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"


def list_items(body: bytes) -> list[bytes]:
    """Returns the encoded items of a list response."""
    if not body.startswith(b"k8s\0"):
        raise ValueError(f"not protobuf: {body[:20]!r}")
    return [item for number, item in _fields(dict(_fields(body[4:]))[2]) if number == 2]


def decode(item: bytes, api_version: str, kind: str) -> Json:
    """Decodes an object of a built-in kind."""
    return _message(item, _numbered(KINDS[f"{api_version if '/' in api_version else '/' + api_version}/{kind}"]))


def decode_metadata(item: bytes) -> Json:
    """Decodes the metadata of a PartialObjectMetadata."""
    return _message(dict(_fields(item))[1], _numbered(METADATA))


def without_empty(value: Any) -> Any:
    """Removes the members that are null or empty containers, which protobuf cannot tell from absent ones."""
    if isinstance(value, dict):
        members = ((name, without_empty(member)) for name, member in value.items())
        return {name: member for name, member in members if member not in (None, {}, [])}
    return [without_empty(item) for item in value] if isinstance(value, list) else value


def _varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while data[at] & 0x80:
        value |= (data[at] & 0x7F) << shift
        shift, at = shift + 7, at + 1
    return value | data[at] << shift, at + 1


def _fields(data: bytes) -> Iterator[tuple[int, Any]]:
    at = 0
    while at < len(data):
        tag, at = _varint(data, at)
        if tag & 7 == 1:
            yield tag >> 3, struct.unpack_from("<d", data, at)[0]
            at += 8
            continue
        value, at = _varint(data, at)
        if tag & 7 == 0:
            yield tag >> 3, value - (value >> 63 << 64)
        else:
            yield tag >> 3, data[at : at + value]
            at += value


@functools.cache
def _numbered(name: str) -> dict[int, tuple[str, Any]]:
    """Returns a type's fields by number, with their names and shapes. An embedded struct has "" and its fields."""
    declared = json.loads(TYPES[name])
    fields = declared["fields"]

    def embedded(message: str) -> dict[int, tuple[str, Any]]:
        if message not in TYPES:
            return _numbered(message.removeprefix("k8s.io.api."))
        package = message.rpartition(".")[0]
        members = json.loads(TYPES[message]).items()
        return {
            number: (member, fields[member]) if member in fields else ("", embedded(f"{package}.{inner}"))
            for member, (number, inner) in members
        }

    own = {shape["proto"][0]: (member, shape) for member, shape in fields.items() if "proto" in shape}
    return own | {number: ("", embedded(message)) for number, message in declared.get("embedded", {}).values()}


def _message(data: bytes, numbered: dict[int, tuple[str, Any]]) -> Json:
    result: Json = {}
    for number, raw in _fields(data):
        name, shape = numbered[number]
        if not name:
            result |= _message(raw, shape)
        elif "list" in shape:
            result.setdefault(name, []).append(_value(raw, shape["list"]))
        elif "map" in shape:
            entry = dict(_fields(raw))
            result.setdefault(name, {})[entry[1].decode()] = _value(entry.get(2, b""), shape["map"])
        elif (value := _value(raw, shape)) or shape.get("pointer") or shape.get("keep") or "ref" in shape:
            result[name] = value
    return result


def _value(raw: Any, shape: Json) -> Any:
    if "ref" in shape:
        return _named(raw, shape["ref"])
    if "list" in shape:
        return [_value(item, shape["list"]) for _, item in _fields(raw)]
    if shape["type"] == "string":
        return (base64.b64encode(raw) if shape.get("format") == "byte" else raw).decode()
    return bool(raw) if shape["type"] == "boolean" else raw


def _named(raw: bytes, name: str) -> Any:
    """Decodes a message. Some have a JSON form of their own."""
    match name.rpartition(".")[2]:
        case "Time" | "MicroTime" as kind:
            fields = dict(_fields(raw))
            time = datetime(1970, 1, 1) + timedelta(seconds=fields.get(1, 0), microseconds=fields.get(2, 0) // 1000)
            return time.isoformat(timespec="seconds" if kind == "Time" else "microseconds") + "Z" if raw else None
        case "Quantity":
            return dict(_fields(raw))[1].decode()
        case "IntOrString":
            fields = dict(_fields(raw))
            return fields[3].decode() if fields.get(1) else fields.get(2, 0)
        case "FieldsV1" | "RawExtension" | "JSON":
            return nesting.parse(dict(_fields(raw)).get(1, b"null"))
        case "JSONSchemaPropsOrArray":
            return _named(dict(_fields(raw))[1], SCHEMA)
        case "JSONSchemaPropsOrBool":
            fields = dict(_fields(raw))
            return _named(fields[2], SCHEMA) if 2 in fields else bool(fields.get(1))
    return _message(raw, _numbered(name))
