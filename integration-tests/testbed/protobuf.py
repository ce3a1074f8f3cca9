"""Converts between protobuf and JSON. It shares the table of field numbers with the server, but no code."""

import base64
import functools
import json
import struct
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from . import TESTS, nesting
from .client import Json

MEDIA_TYPE = "application/vnd.kubernetes.protobuf"
TABLE = TESTS.parent / "crates/foundation/apimachinery/src/schema/builtin/types.tsv"
ROWS = [line.split("\t") for line in TABLE.read_text().splitlines()]
TYPES = {name: text for name, _, text in ROWS}
KINDS = {kind: name for name, kinds, _ in ROWS for kind in kinds.replace(",", " ").split()}
METADATA = "apimachinery.pkg.apis.meta.v1.ObjectMeta"
SCHEMA = "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"


def list_items(body: bytes) -> list[bytes]:
    """Returns the encoded items of a list response."""
    if not body.startswith(b"k8s\0"):
        raise ValueError(f"not protobuf: {body[:20]!r}")
    return [item for number, item in _fields(dict(_fields(body[4:]))[2]) if number == 2]


def decode(item: bytes, api_version: str, kind: str) -> Json:
    """Decodes an object of a built-in kind."""
    return _message(item, _numbered(type_name(api_version, kind)))


def type_name(api_version: str, kind: str) -> str:
    """Returns the name of a built-in kind in the type table."""
    return KINDS[f"{api_version if '/' in api_version else '/' + api_version}/{kind}"]


def decode_body(body: bytes) -> Json:
    """Decodes a whole response: an object, a list or a Status."""
    envelope = dict(_fields(body[4:]))
    api_version, kind = (dict(_fields(envelope[1]))[number].decode() for number in (1, 2))
    return {"apiVersion": api_version, "kind": kind} | decode(envelope[2], api_version, kind)


def encode_body(value: Json) -> bytes:
    """Encodes a request's body. Raises `ValueError` if it does not fit its type."""
    try:
        content = _encode_message(value, _numbered(type_name(value["apiVersion"], value["kind"])))
        return b"k8s\0" + _field(1, _field(1, value["apiVersion"]) + _field(2, value["kind"])) + _field(2, content)
    except (KeyError, TypeError, AttributeError, OverflowError) as error:
        raise ValueError(f"no protobuf form: {error!r}") from error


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
            if not -62135596800 <= fields.get(1, 0) < 253402300800:
                return f"{fields[1]} s after 1970"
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
            parts = [(number, _named(part, SCHEMA)) for number, part in _fields(raw)]
            return dict(parts).get(1, [part for _, part in parts])
        case "JSONSchemaPropsOrStringArray":
            return [_named(part, SCHEMA) if number == 1 else part.decode() for number, part in _fields(raw)]
        case "JSONSchemaPropsOrBool":
            fields = dict(_fields(raw))
            return _named(fields[2], SCHEMA) if 2 in fields else bool(fields.get(1))
    return _message(raw, _numbered(name))


def _encode_varint(value: int) -> bytes:
    value &= (1 << 64) - 1
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _encode_varint(value >> 7)


def _field(number: int, value: bytes | str | float) -> bytes:
    if isinstance(value, int):
        return _encode_varint(number << 3) + _encode_varint(value)
    if isinstance(value, float):
        return _encode_varint(number << 3 | 1) + struct.pack("<d", value)
    data = value.encode(errors="surrogatepass") if isinstance(value, str) else value
    return _encode_varint(number << 3 | 2) + _encode_varint(len(data)) + data


def _encode_message(value: Json, numbered: dict[int, tuple[str, Any]]) -> bytes:
    parts = []
    for number, (name, shape) in sorted(numbered.items()):
        if not name:
            parts.append(_field(number, _encode_message(value, shape)))
        elif (member := value.get(name)) is None:
            continue
        elif "list" in shape:
            if not isinstance(member, list):
                raise TypeError(f"{name} is no list")
            parts += [_field(number, _encode_value(item, shape["list"])) for item in member]
        elif "map" in shape:
            entries = (_field(1, key) + _field(2, _encode_value(item, shape["map"])) for key, item in member.items())
            parts += [_field(number, entry) for entry in entries]
        else:
            parts.append(_field(number, _encode_value(member, shape)))
    return b"".join(parts)


def _encode_value(value: Any, shape: Json) -> bytes | str | float:
    if "ref" in shape:
        return _encode_named(value, shape["ref"])
    if "list" in shape:
        return b"".join(_field(1, _encode_value(item, shape["list"])) for item in value)
    if shape["type"] == "number":
        return float(value)
    if shape["type"] != "string":
        return int(value)
    return base64.b64decode(value) if shape.get("format") == "byte" else str(value)


def _encode_named(value: Any, name: str) -> bytes:
    match name.rpartition(".")[2]:
        case "Time" | "MicroTime":
            since = datetime.fromisoformat(value) - datetime(1970, 1, 1, tzinfo=UTC)
            return _field(1, since.days * 86400 + since.seconds) + _field(2, since.microseconds * 1000)
        case "Quantity":
            return _field(1, str(value))
        case "IntOrString":
            return _field(1, 1) + _field(3, value) if isinstance(value, str) else _field(1, 0) + _field(2, int(value))
        case "FieldsV1" | "RawExtension" | "JSON":
            return _field(1, json.dumps(value, separators=(",", ":")))
        case "JSONSchemaPropsOrBool" if isinstance(value, bool):
            return _field(1, value)
        case "JSONSchemaPropsOrBool":
            return _field(1, True) + _field(2, _encode_named(value, SCHEMA))
        case "JSONSchemaPropsOrArray" | "JSONSchemaPropsOrStringArray":
            return _field(1, _encode_named(value, SCHEMA))
    return _encode_message(value, _numbered(name))
