"""Draws webhooks and policies that name any version of a kind, installs them, and chooses the webhooks' replies."""

import json
import random

from testbed.client import Json

from ...case import Case
from ...edits import NOTHING
from ...steps import WEBHOOK_REPLIES
from .version import Version

API = "/apis/admissionregistration.k8s.io"
CONFIG_MAPS = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
# The Go server loads schemas for mutating policies only every five seconds.
MUTATING_POLICY_SHARE = 0.25
REQUEST = ["operation", "kind.version", "kind.kind", "resource.group", "resource.version", "requestKind.version"]


class Admission:
    """The webhooks and policies of a case, which are in force on both servers once this is made.

    The last of each sort is a sentinel, which reacts only to a probe. Servers load them in order.
    """

    def __init__(self, case: Case, versions: list[Version]) -> None:
        self._case, self._rng, self._versions = case, case.rng, versions
        self._mutable = [it for it in versions if it.is_mutable]
        # The version that each webhook names.
        self._hooks: dict[str, Version] = {}
        self._sentinels: list[str] = []
        if self._rng.random() < (MUTATING_POLICY_SHARE if versions[0].is_custom else 0.6):
            self._add_mutating_policies()
        if self._rng.random() < 0.6:
            self._add_validating_policies()
        self._add_webhooks("mutating", self._rng.choice([0, 1, 1, 2, 2, 3]))
        self._add_webhooks("validating", self._rng.choice([0, 1, 1, 2]))
        for sentinel in self._sentinels:
            probe = {"metadata": {"name": "probe", "labels": self.probe_labels(sentinel)}}
            replies = {WEBHOOK_REPLIES: json.dumps({"sentinel": {"deny": "in-force"}})}
            case.wait_for("in-force", "/api/v1/namespaces/$ns/configmaps", probe, replies)

    @staticmethod
    def probe_labels(purpose: str) -> Json:
        """Returns the labels of an object that only one sentinel sees."""
        return {"probe": f"$name-{purpose}"}

    def replies(self, rng: random.Random, subresource: str, *, may_patch: bool) -> Json:
        """Returns what the webhooks answer to one request."""
        replies: Json = {}
        for name, version in self._hooks.items():
            if may_patch and name.startswith("mutating") and rng.random() < 0.6:
                changes = version.changes(rng, rng.randint(1, 2), subresource)
                replies[name] = {"set": {path: it for path, it in changes.items() if it is not NOTHING}}
                if removed := [path for path, it in changes.items() if it is NOTHING]:
                    replies[name]["remove"] = removed
        # Of two validating webhooks that refuse, the faster one would be reported.
        if self._hooks and rng.random() < 0.06:
            replies.setdefault(rng.choice(list(self._hooks)), {})[rng.choice(["deny", "warn"])] = "not now"
        return replies

    def _match(self, version: Version, rules: str, operations: list[str]) -> Json:
        rng, plural = self._rng, version.plural
        group, _, name = version.api_version.rpartition("/")
        other = rng.choice(self._versions).api_version.rpartition("/")[2]
        below = [f"{plural}/{it}" for it in ("status", "scale")]
        rule = {
            "apiGroups": [group],
            "apiVersions": rng.choices([[name], sorted({name, other}, reverse=True), ["*"]], [8, 1, 1])[0],
            "operations": operations if rng.random() < 0.8 else rng.sample(operations, len(operations) - 1),
            "resources": rng.choice([[plural], [plural, *below], [plural, rng.choice(below)], [f"{plural}/*"]]),
        }
        if self._mutable != self._versions:
            rule["apiVersions"] = [name]
        selector: list[Json] = [{"key": "probe", "operator": "DoesNotExist"}]
        if rng.random() < 0.15:
            selector.append({"key": "team", "operator": "NotIn", "values": ["a"]})
        return {
            rules: [rule],
            "matchPolicy": rng.choice(["Equivalent", "Equivalent", "Equivalent", "Exact"]),
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "$ns"}},
            "objectSelector": {"matchExpressions": selector},
        }

    def _sentinel(self, purpose: str, rules: str) -> Json:
        self._sentinels.append(purpose)
        return {rules: [CONFIG_MAPS], "objectSelector": {"matchLabels": self.probe_labels(purpose)}}

    def _add_webhooks(self, sort: str, count: int) -> None:
        rng, hooks = self._rng, {}
        for name in (f"{sort}{number}" for number in range(count)):
            version = self._hooks[name] = rng.choice(self._mutable if sort == "mutating" else self._versions)
            hook = hooks[name] = self._match(version, "rules", ["CREATE", "UPDATE", "DELETE"])
            hook["failurePolicy"] = rng.choice(["Fail", "Fail", "Ignore"])
            if sort == "mutating":
                hook["reinvocationPolicy"] = rng.choice(["Never", "IfNeeded"])
            if rng.random() < 0.15:
                condition = _lacks(rng.choice(list(version.fields | version.foreign)))
                hook["matchConditions"] = [{"name": "lacks", "expression": condition}]
        hooks["sentinel"] = self._sentinel(f"{sort}-webhook", "rules")
        for name, hook in hooks.items():
            hook.update(name=f"{name}.example.com", sideEffects="None", timeoutSeconds=30)
            hook["clientConfig"] = {"url": f"$webhook/$side/{name}", "caBundle": "$authority"}
            hook["admissionReviewVersions"] = [rng.choice(["v1", "v1", "v1beta1"])]
        configuration = {"metadata": {"name": "$name"}, "webhooks": list(hooks.values())}
        self._case.set_up(f"{API}/v1/{sort}webhookconfigurations", configuration)

    def _add_validating_policies(self) -> None:
        """Adds a policy that tells in warnings what it sees, and one that refuses a value."""
        rng, operations = self._rng, ["CREATE", "UPDATE", "DELETE"]
        seen, guarded = rng.choices(self._versions, k=2)
        texts = [" + ' ' + ".join(f"request.{it}" for it in REQUEST), _describe("object", seen)]
        texts.append(_describe("oldObject", seen))
        reports = [{"expression": "false", "messageExpression": it} for it in texts]
        path, value = rng.choice(_scalars(guarded))
        refusal = {"expression": f"{_lacks(path)} || object.{path} != {value} || request.name.matches('[0-6]$')"}
        policies = [
            (self._match(seen, "resourceRules", operations), reports, "Warn"),
            (self._match(guarded, "resourceRules", operations), [refusal], "Deny"),
            (self._sentinel("validating", "resourceRules"), [{"expression": "false", "message": "in-force"}], "Deny"),
        ]
        specs = [{"matchConstraints": match, "validations": it} for match, it, _ in policies]
        self._add_policies("validating", specs, [{"validationActions": [it]} for *_, it in policies])

    def _add_mutating_policies(self) -> None:
        """Adds policies for different objects, because the Go server runs several in a map's order."""
        rng, specs = self._rng, list[Json]()
        for digits in ("036", "147", "258"):
            version = rng.choice(self._mutable)
            changes = rng.choices([*_scalars(version), ("metadata.labels.team", '"c"')], k=rng.randint(1, 2))
            condition = f"request.name.matches('[{digits}]$') && request.kind.kind == '{version.kind}'"
            match = self._match(version, "resourceRules", ["CREATE", "UPDATE"])
            if not version.is_custom:
                # The Go server fails to convert a policy's result between two built-in versions.
                match["matchPolicy"] = "Exact"
            specs.append(
                {
                    "matchConstraints": match,
                    "matchConditions": [{"name": "chosen", "expression": condition}],
                    "mutations": [rng.choice([_json_patch, _apply])(*it) for it in changes],
                    "failurePolicy": rng.choice(["Fail", "Ignore"]),
                    "reinvocationPolicy": rng.choice(["Never", "IfNeeded"]),
                }
            )
        # An apply fails on an object with a field that the policies' schema does not have yet.
        things = CONFIG_MAPS | {"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["things"]}
        typed = {"resourceRules": [things], "objectSelector": {"matchLabels": self.probe_labels("schema")}}
        stamp = {"mutations": [_apply("metadata.labels.team", '"in-force"')], "reinvocationPolicy": "Never"}
        specs += [stamp | {"matchConstraints": it} for it in (typed, self._sentinel("mutating", "resourceRules"))]
        self._add_policies("mutating", specs, [{} for _ in specs])

    def _add_policies(self, sort: str, specs: list[Json], bindings: list[Json]) -> None:
        bindings = [it | {"policyName": f"$name-{number}"} for number, it in enumerate(bindings)]
        # The releases whose v1 lacks mutating policies all have them in v1alpha1.
        stable = {it["name"] for it in self._case.session.first_server.get(f"{API}/v1")["resources"]}
        version = "v1" if f"{sort}admissionpolicies" in stable else "v1alpha1"
        for plural, listed in [("policies", specs), ("policybindings", bindings)]:
            path = f"{API}/{version}/{sort}admission{plural}"
            for number, spec in enumerate(listed):
                self._case.set_up(path, {"metadata": {"name": f"$name-{number}"}, "spec": spec})


def _scalars(version: Version) -> list[tuple[str, str]]:
    """Returns the paths of strings and numbers, each with a value in CEL."""
    return [(path, json.dumps(it[0])) for path, it in version.fields.items() if isinstance(it[0], str | int)]


def _lacks(path: str, variable: str = "object") -> str:
    """Returns the CEL test for an absent or null field."""
    names = path.split(".")
    steps = [".".join([variable, *names[: count + 1]]) for count in range(len(names))]
    return " || ".join([f"{variable} == null", *(f"!has({it}) || {it} == null" for it in steps)])


def _describe(variable: str, version: Version) -> str:
    """Returns the CEL expression for a text with an object's version, its fields, and the values of its scalars."""
    parts = [f"'{variable}:'"]
    for path, values in ({"apiVersion": [""]} | version.fields | version.foreign).items():
        shown = f"' {path}=' + string({variable}.{path}) + ';'" if isinstance(values[0], str | int) else f"' {path};'"
        parts.append(f"({_lacks(path, variable)} ? '' : {shown})")
    return f"[{', '.join(parts)}].join()"


def _json_patch(path: str, value: str) -> Json:
    patch = f"[JSONPatch{{op: 'add', path: '/{path.replace('.', '/')}', value: {value}}}]"
    parent = path.rpartition(".")[0]
    expression = f"{_lacks(parent)} ? [] : {patch}" if parent else patch
    return {"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}


def _apply(path: str, value: str) -> Json:
    names = path.split(".")
    while names:
        name = names.pop()
        value = f"{'.'.join(['Object', *names])}{{{name}: {value}}}"
    return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": value}}
