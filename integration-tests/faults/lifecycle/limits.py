"""The limits on what can be written, and writes that come close to each."""

import base64
import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from testbed import nesting
from testbed.client import Json

from . import definitions, schemas
from .api import CONFIG_MAPS, DEFINITIONS, SECRETS, Write
from .model import LABEL, merged
from .violation import Check, require
from .workload import BLOBS, Workload

KIB, MIB = 1024, 1024 * 1024
MAX_STORED = 1536 * KIB


@dataclass(frozen=True)
class Limit:
    """A limit, with a function that returns a write of any size in the limit's unit."""

    name: str
    value: int
    write: Callable[[Workload, int], Write]
    # Sizes this close to the limit may go either way, because the generator does not count exactly as the server does.
    margin: int = 0
    # Whether smaller sizes have to be accepted. If not, another limit can apply first.
    binding: bool = True
    # Whether larger sizes have to be refused. If not, they have to be accepted.
    applies: bool = True
    # How often it is picked, relative to the others.
    weight: int = 1

    def size(self, random: Random) -> int:
        """Returns a size at the limit, next to it, or somewhat below."""
        step = self.margin + 1
        near = random.randint(-self.margin, self.margin) // random.choice([1, 8, 64])
        below = random.randint(0, self.value // random.choice([8, 3]))
        return self.value + random.choice([near, near, -step, step, -below])


def _sample(workload: Workload, kind: str, patch: Json) -> Write:
    resource = workload.kinds.named(kind)
    item = workload.kinds.generate(workload.random, resource, workload.number(), "default")
    return workload.creation(resource, merged(item, patch))


def _blob(workload: Workload, value: object) -> Write:
    return workload.creation(BLOBS, {"metadata": {"name": f"blob-{workload.number()}"}, "spec": {"value": value}})


def _definition(workload: Workload, fields: Json) -> Write:
    group = workload.random.choice([definitions.GROUP, definitions.PROTECTED_GROUP])
    item = definitions.definition(f"limits{workload.number()}", schemas.generate(workload.random), group=group)
    definitions.fields_of(item["spec"]["versions"][0]).update(fields)
    return workload.creation(DEFINITIONS, item)


def _any_kind(workload: Workload, metadata: Json) -> Write:
    kind = workload.random.choice(["ConfigMap", "Secret", "Deployment", "Lease", "Node", "Role", "StorageClass"])
    return _sample(workload, kind, {"metadata": metadata})


def _stored_size(holding: Callable[[Workload, str], Write]) -> Callable[[Workload, int], Write]:
    """Returns a generator of objects that have a given size as JSON, from one of objects that hold a given text."""

    def write(workload: Workload, size: int) -> Write:
        small = holding(workload, "PADDING")
        rest = len(workload.api.send(small, dry_run=True).content) - len("PADDING")
        return Write("POST", small.key, json.loads(json.dumps(small.body).replace("PADDING", "x" * (size - rest))))

    return write


def _pod_template(workload: Workload, text: str) -> Write:
    containers = [{"name": "c", "image": "i", "args": [text]}]
    return _sample(workload, "PodTemplate", {"template": {"spec": {"containers": containers}}})


def _config_map(workload: Workload, size: int) -> Write:
    # JSON needs six bytes for the last two, so such an object fits only as protobuf.
    text = workload.random.choice("x<\x01") * size
    return workload.creation(CONFIG_MAPS, {"metadata": {"name": f"full-{workload.number()}"}, "data": {"a": text}})


def _secret(workload: Workload, size: int) -> Write:
    data = {"a": base64.b64encode(workload.random.randbytes(size)).decode()}
    return workload.creation(SECRETS, {"metadata": {"name": f"full-{workload.number()}"}, "data": data})


def _name(workload: Workload, size: int) -> Write:
    return _sample(workload, "ConfigMap", {"metadata": {"name": f"long-{workload.number()}".ljust(size, "x")}})


def _key(workload: Workload, size: int) -> Write:
    name = f"long-{workload.number()}".ljust(size - len("/registry/clusterroles/"), "x")
    return _sample(workload, "ClusterRole", {"metadata": {"name": name}})


def _nesting(workload: Workload, levels: int) -> Write:
    value = nesting.nested(workload.random.choice(["map", "list"]), levels - 2)
    if workload.random.random() < 0.5:
        return _blob(workload, value)
    return _sample(workload, "ControllerRevision", {"data": {"value": value}})


def _schema_levels(workload: Workload, levels: int) -> Write:
    schema: Json = {"type": "string"}
    for _ in range(levels):
        schema = {"type": "array", "items": schema}
    return _definition(workload, {"deep": schema})


def _expression(workload: Workload, text: str) -> Write:
    return _sample(workload, "ValidatingAdmissionPolicy", {"spec": {"validations": [{"expression": text}]}})


def _body(workload: Workload, size: int) -> Write:
    write = _any_kind(workload, {})
    write.raw = nesting.encode(write.body).ljust(size)
    return write


def _header_names(workload: Workload, count: int) -> Write:
    write = _any_kind(workload, {})
    write.headers = {f"x-{n}": "1" for n in range(count)}
    return write


def _aliases(workload: Workload, size: int) -> Write:
    """Repeats text in a field that is then dropped as unknown."""
    write = _sample(workload, "Role", {})
    unknown = b', "unknown": [&a %s%s]}' % (b"x" * (size // 64), b", *a" * 64)
    write.raw = b"# YAML\n" + json.dumps(write.body).encode()[:-1] + unknown
    write.headers = {"Content-Type": "application/yaml"}
    return write


def _json_patch(workload: Workload, operations: list[Json]) -> Write:
    """Returns a JSON Patch of a new object, with operations that leave no trace and one that sets the label."""
    creation = _blob(workload, 0)
    workload.apply(creation)
    write = workload.touch(creation.key)
    label = {"op": "replace", "path": f"/metadata/labels/{LABEL}", "value": write.body["metadata"]["labels"][LABEL]}
    write.raw, write.headers = nesting.encode([*operations, label]), {"Content-Type": "application/json-patch+json"}
    return write


def _copies(workload: Workload, size: int) -> Write:
    add = {"op": "add", "path": "/spec/text", "value": "x" * (size // 64)}
    copies = [{"op": "copy", "from": "/spec/text", "path": "/spec/copy"}] * 64
    return _json_patch(
        workload, [add, *copies, *({"op": "remove", "path": f"/spec/{each}"} for each in ("text", "copy"))]
    )


def _operations(workload: Workload, count: int) -> Write:
    return _json_patch(workload, [{"op": "test", "path": "/spec/value", "value": 0}] * (count - 1))


def _described(workload: Workload, text: str) -> Write:
    return _definition(workload, {"described": {"type": "string", "description": text}})


def _pattern(workload: Workload, levels: int) -> Write:
    return _definition(workload, {"text": {"type": "string", "pattern": "(" * levels + "a" + ")" * levels}})


LIMITS = [
    Limit("built-in-size", MAX_STORED, _stored_size(_pod_template), margin=10 * KIB, weight=2),
    Limit("custom-size", MAX_STORED, _stored_size(_blob), margin=10 * KIB, weight=2),
    Limit("definition-size", MAX_STORED, _stored_size(_described), margin=10 * KIB, weight=3),
    Limit("config-map-data", MIB, _config_map, binding=False),
    Limit("secret-data", MIB, _secret),
    Limit("annotations", 256 * KIB, lambda w, size: _any_kind(w, {"annotations": {"a": "x" * (size - 1)}})),
    Limit("label-value", 63, lambda w, size: _any_kind(w, {"labels": {"a": "x" * size}})),
    Limit("name", 253, _name),
    Limit("key", 4096, _key),
    Limit("object-nesting", 10_000, _nesting, weight=2),
    Limit("schema-nesting", 512, _schema_levels, margin=8),
    # Protobuf's usual limit. An object beyond it is still served as protobuf, and may be stored so.
    Limit(
        "protobuf-nesting",
        100,
        lambda w, levels: _schema_levels(w, levels // w.random.randint(1, 2)),
        margin=16,
        applies=False,
    ),
    Limit("expression-length", 100_000, lambda w, size: _expression(w, "'' != '".ljust(size - 1, "x") + "'")),
    Limit("expression-nesting", 250, lambda w, n: _expression(w, "(" * n + "true" + ")" * n), margin=2),
    Limit("pattern-nesting", 250, _pattern, margin=2),
    Limit("values", MIB, lambda w, count: _blob(w, [0] * count), margin=32, binding=False),
    Limit("request-body", 3 * MIB, _body),
    Limit("header-names", 4096, _header_names, margin=8),
    Limit("yaml-aliases", 4 * MIB, _aliases, margin=4 * KIB),
    Limit("patch-copies", 3 * MIB, _copies, margin=KIB),
    Limit("patch-operations", 10_000, _operations),
]


def pick(random: Random) -> tuple[Limit, int]:
    """Returns a limit, and a size near it."""
    limit = random.choices(LIMITS, [each.weight for each in LIMITS])[0]
    return limit, limit.size(random)


def approach(workload: Workload, limit: Limit, size: int) -> None:
    """Sends a write near a limit. It may be refused only beyond the limit, and then has no effect."""
    # Large objects make every later check slow.
    for key in [key for key in workload.model.entries if key in workload.full][:-2]:
        if key in workload.model.entries:
            workload.delete(key)
    write = limit.write(workload, size)
    response = workload.api.send(write)
    outcome = "accepted" if response.ok else "refused"
    workload.report.log(f"- {limit.name} of {size}: {outcome}, {write}")
    workload.report.count(f"limit {limit.name}: {outcome}")
    what = f"{limit.name} of {size}, with a limit of {limit.value}: {write}: {response}"
    if response.ok:
        require(size <= limit.value + limit.margin or not limit.applies, Check.LIMIT, what)
        # Whatever adds to such an object may rightly be refused.
        workload.full.add(write.key)
        workload.acknowledge(write, response)
        return
    # What the store refuses gets 500, as upstream.
    is_clear = 400 <= response.status < 500 or (response.status == 500 and re.search("large|longer", str(response)))
    require(is_clear and limit.applies and (size > limit.value - limit.margin or not limit.binding), Check.LIMIT, what)
    if write.method == "POST":
        workload.model.gone.add(write.key)
