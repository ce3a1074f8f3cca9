"""Shows that a line of the project's tables accepts its difference only for the input that justifies it."""

import unittest

from differential.answers import Answer
from differential.session import Exchange, Pair, Session
from differential.steps import APPLY, MERGE, STORED_AT, Step
from differential.tables import Tables

PAIR = Pair((), None, Tables.load(), "go=1.34 emulated=1.34 profile=default")
THING = "/apis/a.example.com/v1/things/a"
CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/things"
TEXT = {"type": "string"}


def is_reported(path, stored, sent, ours, go, media_type=MERGE):
    session = Session(PAIR, "title", "purpose")
    for body in stored:
        session.exchanges.append(Exchange(Step(1, "POST", THING), Answer(201, body), Answer(201, body)))
    exchange = Exchange(Step(2, "PATCH", f"{path}?fieldManager=m", sent, {"Content-Type": media_type}), ours, go)
    session._judge(exchange)
    return bool(exchange.unexplained)


def refusal(field, message):
    return Answer(422, {"message": message, "details": {"causes": [{"field": field, "message": message}]}})


def named(name="a", **spec):
    return {"metadata": {"name": name}, "spec": spec}


def definition(**fields):
    version = {"name": "v1", "schema": {"openAPIV3Schema": {"properties": {"spec": {"properties": fields}}}}}
    return named("things", versions=[version | {"storage": True}]) | {"kind": "CustomResourceDefinition"}


class Premises(unittest.TestCase):
    def test_refused_resize(self):
        def pod(**limits):
            return named(containers=[{"name": "c", "resources": {"limits": limits}, "image": "i"}])

        ours = refusal("spec", "Forbidden: only cpu and memory resources are mutable")
        for old, new, expected in [
            (pod(), pod(gpu="1"), False),
            (pod(), pod(cpu="1"), True),
            (pod(cpu="1", gpu="1"), pod(cpu="2", gpu="1"), True),
        ]:
            self.assertEqual(is_reported("/api/v1/pods/a/resize", [old], new, ours, Answer(200, new)), expected)

    def test_reserved_name(self):
        text = "names ending with it are reserved for static manifest-based configurations"
        for name, expected in [("a.static.k8s.io", False), ("a.k8s.io", True)]:
            path, body = f"/apis/a/v1/validatingadmissionpolicies/{name}", named(name)
            ours, go = Answer(200, body, [f'299 - "metadata.name: {text}"']), Answer(200, body)
            self.assertEqual(is_reported(path, [], body, ours, go), expected)
            self.assertTrue(is_reported(path, [], body, refusal("metadata.name", text), go))

    def test_excuse_needs_the_fault(self):
        rule = {"x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
        crd = definition(a=TEXT | rule, b={"x-kubernetes-list-type": "set", "items": {"type": "number"}} | rule)
        ours = Answer(200, named(), ["the Go kube-apiserver refuses this by mistake"])
        for field, expected in [("spec.b", False), ("spec.a", True)]:
            go = refusal(field, "Invalid value: failed rule: self == oldSelf")
            self.assertEqual(is_reported(THING, [crd], {}, ours, go), expected)

    def test_apply_adds_nothing(self):
        old, path = named(a={"b": 1}), "/apis/apps/v1/deployments/a"
        entry = {"manager": "m", "operation": "Apply", "fieldsV1": {"f:spec": {"f:a": {"f:b": {}}}}}
        old["metadata"]["managedFields"] = [entry]
        for ours in (refusal("spec.other", "Required value"), Answer(200, named(other={}))):
            self.assertTrue(is_reported(path, [old], named(a={}), ours, Answer(200, named()), APPLY))
        self.assertTrue(
            is_reported(THING, [old], {}, Answer(200, named(a=1)), Answer(200, named() | {"spec": None}), APPLY)
        )

    def test_marked_object_keeps_its_values(self):
        def stored(**spec):
            return Answer(200, {}, stored=named(**spec) | {"apiVersion": "a.example.com/v1"})

        for version, ours, expected in [
            ("v2", stored(a="x"), False),
            ("v1", stored(a="x"), True),
            ("v2", stored(a="y"), True),
            ("v2", stored(a="x", b="y"), True),
        ]:
            session, crd = Session(PAIR, "title", "purpose"), Answer(201, definition(a=TEXT, b=TEXT))
            session.exchanges.append(Exchange(Step(1, "POST", CRD), crd, crd))
            session.exchanges.append(
                Exchange(Step(2, "PUT", THING, {}, {STORED_AT: "a"}), stored(a="x"), stored(a="x"))
            )
            exchange = Exchange(Step(3, "DELETE", THING.replace("v1", version), None, {STORED_AT: "a"}), ours, stored())
            session._judge(exchange)
            self.assertEqual(bool(exchange.unexplained), expected)

    def test_change_warning_must_be_true(self):
        stored = [definition(a=TEXT, b=TEXT, c=TEXT), named(a="x", b="y")]
        new = definition(b=TEXT, d=TEXT | {"default": "z"})
        for text, expected in [
            ("1 of 1 objects lose spec.a", False),
            ("1 of 1 objects gain a default for spec.d", False),
            ("1 of 2 objects lose spec.a", True),
            ("1 of 1 objects lose spec.b", True),
            ("1 of 1 objects lose spec.a, spec.c", True),
            ("1 of 1 objects gain a default for spec.b", True),
            ("1 of 1 objects were not checked in v1, which needs the conversion webhook", True),
        ]:
            ours = Answer(200, new, [f'299 - "things: {text} (such as a)"'])
            self.assertEqual(is_reported(CRD, stored, new, ours, Answer(200, new)), expected, text)
