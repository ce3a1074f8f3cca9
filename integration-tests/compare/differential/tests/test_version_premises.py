"""Plants wrong results beside the accepted differences of custom resources that have several versions."""

import copy
import unittest
from typing import Any

from compare.differential.edits import edited
from compare.differential.inputs import Input
from compare.differential.premises import PREMISES
from testbed.client import Json
from testbed.difference import ABSENT, Difference

TEXT = {"type": "string"}
EMBEDDED = {"x-kubernetes-embedded-resource": True}


def definition(converter: str = "", **versions: Json) -> Json:
    """The first version is the storage version."""
    listed = [
        {"name": name, "storage": not index, "schema": {"openAPIV3Schema": schema(fields)}}
        for index, (name, fields) in enumerate(versions.items())
    ]
    webhook = {"strategy": "Webhook", "webhook": {"clientConfig": {"url": f"/convert/{converter}"}}}
    return {"spec": {"group": "g", "versions": listed, "conversion": webhook if converter else {"strategy": "None"}}}


def schema(fields: Json) -> Json:
    return {"properties": {"spec": {"properties": fields}, "status": {"properties": {"id": TEXT}}}}


def entry(operation: str, manager: str, version: str, *paths: str, **more: str) -> Json:
    fields = edited({}, {".".join(f"f:{name}" for name in it.split(".")): {} for it in paths})
    return {"operation": operation, "manager": manager, "apiVersion": f"g/{version}", "fieldsV1": fields, **more}


def thing(version: str, *entries: Json, **spec: Any) -> Json:
    return {"apiVersion": f"g/{version}", "metadata": {"uid": "u", "managedFields": list(entries)}, "spec": spec}


class Case(unittest.TestCase):
    def check(self, premise: str, given: Input, right: Difference, *planted: Difference | Json) -> None:
        """The premise holds, but for no other difference, and not after any of the changes of the input."""
        holds = PREMISES[premise]
        self.assertTrue(holds(given, right))
        for it in planted:
            wrong = holds(given, it) if isinstance(it, Difference) else holds(Input(**vars(given) | it), right)
            self.assertFalse(wrong, it)


class HiddenSpec(Case):
    """The object is stored in v1, is written through v3, which shows only `a`, and moves to v2, which lacks `c`."""

    def setUp(self) -> None:
        crd = definition(v2={"a": TEXT, "b": TEXT}, v1={"a": TEXT, "b": TEXT, "c": TEXT}, v3={"a": TEXT})
        self.given = Input(thing("v1", a="x", b="y", c="z"), [{"spec": {"a": "x"}}], crd, version="v3")

    def test_webhook(self) -> None:
        self.given.calls = [("validating0", {"object": thing("v1", a="x")})]
        self.check(
            "a validating webhook gets the stored value of a hidden field",
            self.given,
            Difference("review.object.spec.b", "y", ABSENT),
            Difference("review.object.spec.b", "other", ABSENT),
            Difference("review.object.spec.b", ABSENT, "y"),
            Difference("review.object.spec.a", "x", "mutated"),
            Difference("review.object.spec.c", "z", ABSENT),
            Difference("review.oldObject.spec.c", "other", ABSENT),
            {"calls": [("validating0", {"object": thing("v1", a="changed")})]},
            {"calls": [("validating0", {"object": thing("v3", a="x")})]},
            {"calls": [("mutating0", {"object": thing("v1", a="x")})]},
        )

    def test_policy(self) -> None:
        def told(fields: str, variable: str = "object", version: str = "v1") -> Difference:
            start = f'299 - "Validation failed: {variable}: apiVersion=g/{version};'
            return Difference("warning", f'{start}{fields}"', f'{start} spec.a=x;"')

        self.check(
            "a policy tells the stored values of hidden fields",
            self.given,
            told(" spec.a=x; spec.b=y;"),
            told(" spec.a=x; spec.b=other;"),
            told(" spec.b=y;"),
            told(" spec.a=x; spec.b=y; spec.c=z;"),
            told(" spec.a=x; spec.c=other;", "oldObject"),
            told(" spec.a=x; spec.b=y;", version="v3"),
            {"requested": [{"spec": {"a": "changed"}}]},
            {"requested": [{"spec": {"a": None}}]},
        )


class Apply(Case):
    """`m` has applied through v2, and now applies through v1, in which `n` has written."""

    def setUp(self) -> None:
        self.last = entry("Apply", "m", "v2", "metadata.annotations.a", "spec.id", "status.id")
        self.other = entry("Update", "n", "v1", "metadata.annotations", "spec.a")
        crd = definition("rename", v1={"a": TEXT, "b": TEXT}, v2={"b": EMBEDDED})
        sent = thing("v1", a="", b={"metadata": {"unknown": 1}}) | {"status": {"reason": "r"}}
        self.given = Input(thing("v1", self.last, self.other), [sent, thing("v1")], crd, version="v1", manager="m")
        self.one_version = {"before": thing("v1", self.last | {"apiVersion": "g/v1"}, self.other)}

    def test_ignored_status(self) -> None:
        def conflict(version: str) -> Difference:
            return Difference("cause", ABSENT, f'.status.id: conflict with "m" using g/{version} (Conflict)')

        without_subresource = {"definition": self.given.definition}
        self.given.definition = copy.deepcopy(self.given.definition)
        self.given.definition["spec"]["versions"][0]["subresources"] = {"status": {}}
        premise = "the status is ignored, and its owner has another version"
        self.check(premise, self.given, conflict("v2"), conflict("v1"), without_subresource, self.one_version)

    def test_untracked_update(self) -> None:
        def owners(ours: str) -> Difference:
            return Difference("body.metadata.managedFields:.spec.a", ours, "Update n g/v1")

        self.given.requested = [thing("v1", self.last, self.other, a="new")]
        self.check(
            "the Go server leaves the managers as they are, and one has another schema",
            self.given,
            owners("Update m g/v1"),
            owners("Update other g/v1"),
            owners("Update m g/v2"),
            Difference("body.metadata.managedFields", '[{"manager": "other"}]', "[]"),
            {"requested": [thing("v1", self.last, a="new")]},
        )

    def test_later_failures(self) -> None:
        self.given.replies = {"one": {"deny": "no"}}
        denied, other = (Difference("status", f'400 admission webhook "{it}.example.com"', "") for it in ("one", "two"))
        self.check("that webhook denies the apply", self.given, denied, other, self.one_version)
        self.check(
            "pruning leaves a webhook no metadata",
            self.given,
            Difference("body.message", "", ""),
            self.one_version,
            {"manager": "new"},
            {"definition": definition("rename/v1:/v2:", v1={}, v2={})},
        )
        self.check(
            "the apply has that embedded metadata",
            self.given,
            Difference("body.message", ".spec.b.metadata.unknown: ", ""),
            Difference("body.message", ".spec.b.metadata.name: ", ""),
            self.one_version,
        )

    def test_conflict(self) -> None:
        def conflict(field: str, manager: str) -> Difference:
            return Difference("cause", f'.spec.{field}: conflict with "{manager}" using g/v1 (Conflict)', ABSENT)

        stored = {"before": thing("v1", self.last, self.other, a="")}
        planted = conflict("b", "n"), conflict("a", "m"), stored, self.one_version
        self.check("that manager owns the converted field", self.given, conflict("a", "n"), *planted)

    def test_generation(self) -> None:
        self.check(
            "the Go server ignores a change of the spec",
            self.given,
            Difference("body.metadata.generation", "2", "1"),
            {"requested": self.given.requested[:1] * 2},
            {"definition": definition("rename", v1={}, v2={})},
            self.one_version,
        )

    def test_status(self) -> None:
        shown, other = (Difference("review.object.status.reason", it, ABSENT) for it in "rs")
        self.check("the apply has that status", self.given, shown, other, self.one_version)
        self.given.before = thing("v1", self.last | {"subresource": "status"})
        planted = [{"requested": [{"status": it}]} for it in ({}, {"id": "a"})]
        self.check("the storage version lacks the applied status", self.given, shown, {"manager": "new"}, *planted)

    def test_owners(self) -> None:
        def owner(field: str, name: str = "n") -> Difference:
            return Difference(f"body.metadata.managedFields:.{field}", f"Update {name} g/v1", ABSENT)

        self.check(
            "the apply adds a zero that had these owners",
            self.given,
            owner("spec.a"),
            owner("spec.a", "other"),
            {"requested": [thing("v1", a="x")]},
            {"before": thing("v1", self.last, self.other, a="x")},
        )
        annotated = edited(thing("v1"), {"metadata.annotations.a": "b"})
        self.check(
            "the apply empties metadata that had these owners",
            self.given,
            owner("metadata.annotations"),
            owner("metadata.annotations", "other"),
            owner("metadata.labels"),
            {"requested": [thing("v1"), annotated]},
            self.one_version,
        )
