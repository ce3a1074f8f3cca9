"""Shows that a line of the project's tables accepts its difference only for the input that justifies it."""

import json
import unittest

from compare.differential.answers import Answer
from compare.differential.session import Exchange, Pair, Session
from compare.differential.steps import APPLY, MERGE, STORED_AT, WEBHOOK_REPLIES, Step
from compare.differential.tables import Tables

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

    def test_hidden_field_needs_an_unchanged_spec(self):
        def stored(**spec):
            return Answer(200, {}, stored=named(**spec) | {"apiVersion": "a.example.com/v1"})

        crd = definition(a=TEXT, b=TEXT)
        crd["spec"]["group"] = "a.example.com"
        crd["spec"]["versions"].append(definition(a=TEXT)["spec"]["versions"][0] | {"name": "v2", "storage": False})
        for version, ours, go, expected in [
            ("v2", stored(a="x", b="y"), stored(a="x"), False),
            ("v1", stored(a="x", b="y"), stored(a="x"), True),
            ("v2", stored(a="x", b="z"), stored(a="x"), True),
            ("v2", stored(a="z", b="y"), stored(a="z"), True),
            ("v2", stored(b="y"), stored(a="x"), True),
        ]:
            session, before = Session(PAIR, "title", "purpose"), stored(a="x", b="y")
            session.exchanges.append(Exchange(Step(1, "POST", CRD), Answer(201, crd), Answer(201, crd)))
            session.exchanges.append(Exchange(Step(2, "PUT", THING, {}, {STORED_AT: "a"}), before, before))
            exchange = Exchange(Step(3, "PUT", THING.replace("v1", version), {}, {STORED_AT: "a"}), ours, go)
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

    def test_reinvocation_needs_an_idle_patch(self):
        pod = {"metadata": {"managedFields": [{"manager": "m"}]}, "spec": {"a": 1}}
        for change, ours, expected in [
            ({"b": None}, "mutating0 mutating1 validating0", False),
            ({"b": None}, "mutating0 mutating1", True),
            ({"b": 1}, "mutating0 mutating1 validating0", True),
            ({"a": None}, "mutating0 mutating1 validating0", True),
        ]:
            before, after = {"object": pod}, {"object": pod | {"spec": pod["spec"] | change}}
            calls = [("mutating0", before), ("mutating1", before), ("mutating0", after), ("validating0", after)]
            replies = {"mutating1": {"set": {f"spec.{name}": it for name, it in change.items()}}}
            step = Step(1, "PUT", "/api/v1/pods/a?fieldManager=m", pod, {WEBHOOK_REPLIES: json.dumps(replies)})
            our_calls = [(name, before) for name in ours.split()]
            exchange = Exchange(step, Answer(200, pod, calls=our_calls), Answer(200, pod, calls=calls))
            Session(PAIR, "title", "purpose")._judge(exchange)
            self.assertEqual(bool(exchange.unexplained), expected)

    def test_autoscaler_keeps_its_metrics(self):
        def stored(*names, limit=1):
            metrics = [{"resource": {"name": it, "target": {"averageUtilization": 1}}} for it in names]
            return named(metrics=metrics, maxReplicas=limit) | {"status": {}}

        path, old = "/apis/autoscaling/v1/horizontalpodautoscalers/a", stored("cpu", "memory")
        for ours, go, expected in [
            (old, stored("memory", "cpu"), False),
            (stored("memory", "cpu"), old, True),
            (stored("cpu", "other"), stored("memory", "cpu"), True),
            (stored("cpu", "memory", limit=2), stored("memory", "cpu", limit=2), True),
        ]:
            answers = (Answer(200, {}, stored=it) for it in (ours, go))
            self.assertEqual(is_reported(path, [old], {}, *answers, APPLY), expected)

    def test_pruning_order_must_be_open(self):
        crd = definition()
        crd["spec"]["conversion"] = {"webhook": {"clientConfig": {"url": "/convert/stash"}}}
        applied = {"manager": "m", "operation": "Apply", "apiVersion": "a/v3", "fieldsV1": {"f:spec": {"f:limits": {}}}}
        for other, ours, expected in [
            ("a/v2", named(limits={}), False),
            ("a/v1", named(limits={}), True),
            ("a/v2", named(onDelete="Keep"), True),
        ]:
            old, sent = named(limits={}), named() | {"apiVersion": "a/v1"}
            old["metadata"]["managedFields"] = [applied, {"manager": "n", "operation": "Update", "apiVersion": other}]
            self.assertEqual(
                is_reported(THING, [crd, old], sent, Answer(200, ours), Answer(200, named()), APPLY), expected
            )

    def test_start_time_keeps_its_second(self):
        def job(seconds):
            return named() | {"status": {"startTime": f"2020-01-01T00:00:{seconds}Z"}}

        path, go = "/apis/batch/v1/jobs/a/status", refusal("status.startTime", "immutable for unsuspended job")
        for seconds, expected in [("00.9", False), ("01.9", True), ("01", True)]:
            self.assertEqual(is_reported(path, [job("00")], job(seconds), Answer(200, job("00")), go), expected)

    def test_status_keeps_owners_of_metadata(self):
        labels = {"f:metadata": {"f:labels": {}}}
        for owned, sent, expected in [
            (labels, None, False),
            (labels, {"a": "b"}, True),
            ({"f:status": {}}, None, True),
        ]:
            old, patch = named(), {"metadata": {"labels": sent}}
            old["metadata"]["managedFields"] = [{"apiVersion": "a/v1", "fieldsV1": owned}]
            answers = Answer(200, old), Answer(200, named())
            self.assertEqual(is_reported(f"{THING}/status", [old], patch, *answers), expected)
