"""The model and the generators, without a server."""

import re
import unittest
from random import Random

from faults.lifecycle import definitions, schemas, steps
from faults.lifecycle.api import CONFIG_MAPS, DEFINITIONS, Key, Write
from faults.lifecycle.limits import LIMITS
from faults.lifecycle.model import Model
from faults.lifecycle.violation import Violation
from testbed import TESTS, nesting

# The generators for the rows of the manual's tables of limits, by the start of the row. The other rows are about
# outgoing calls, messages or the work of a request.
DOCUMENTED = {
    "Nesting of an object": ["object-nesting"],
    "Nesting of a CRD schema": ["schema-nesting"],
    "Header names": ["header-names"],
    "CEL expression": ["expression-length", "expression-nesting"],
    "Regular expression": ["pattern-nesting"],
    "Request body": ["request-body"],
    "An object with its zero values": ["values"],
    "Text repeated by YAML": ["yaml-aliases"],
    "Data copied by a JSON Patch": ["patch-copies"],
}


def schema(**fields):
    return {"type": "object", "properties": fields}


def item(name, version="1", **members):
    return {"metadata": {"name": name, "namespace": "default", "uid": name, "resourceVersion": version}} | members


def create(model, resource, body, schemas=None):
    key = Key.of(resource, body)
    model.record(Write("POST", key, body), body, schemas)
    return key


def define(model, spec):
    body = definitions.definition("widgets", spec)
    body["metadata"]["uid"] = "widgets"
    key = Key.of(DEFINITIONS, body)
    model.record(Write("PUT" if key in model.entries else "POST", key, body), body)
    return definitions.resource_of(body)


class ModelTest(unittest.TestCase):
    def test_changed_object_is_noticed(self):
        model = Model()
        key = create(model, CONFIG_MAPS, item("a", data={"x": "1"}))
        model.observe(key, item("a", data={"x": "1"}), "a list")
        with self.assertRaisesRegex(Violation, r"\.data\.x is '2'"):
            model.observe(key, item("a", data={"x": "2"}), "a list")
        with self.assertRaisesRegex(Violation, "resourceVersion 2"):
            model.observe(key, item("a", "2", data={"x": "1"}), "a list")

    def test_answer_has_what_was_sent(self):
        body = item("a", data={"x": "1"})
        with self.assertRaisesRegex(Violation, r"\.data is missing"):
            Model().record(Write("POST", Key.of(CONFIG_MAPS, body), body), item("a"))

    def test_current_schema_applies(self):
        model = Model()
        key = create(model, define(model, schema(s0={"type": "string"})), item("a", spec={"s0": "x"}))
        define(model, schema(i0={"type": "integer", "default": 3}))
        for wrong in ({}, {"s0": "x", "i0": 3}):
            with self.assertRaises(Violation):
                model.observe(key, item("a", spec=wrong), "a list")
        model.observe(key, item("a", spec={"i0": 3}), "a list")
        define(model, schema(s0={"type": "string"}))
        model.observe(key, item("a", spec={"s0": "x"}), "a list")

    def test_first_read_settles_race(self):
        model = Model()
        old, new = (schema(i0={"type": "integer", "default": n}) for n in (1, 2))
        key = Key.of(define(model, new), item("a"))
        model.record(Write("POST", key, item("a", spec={})), item("a", spec={"i0": 1}), [old, new])
        self.assertEqual([each["spec"] for each in model.expected(key)], [{"i0": 1}, {"i0": 2}])
        model.observe(key, item("a", spec={"i0": 1}), "a list")
        with self.assertRaises(Violation):
            model.observe(key, item("a", spec={"i0": 2}), "a table")

    def test_restore_undoes_cascade(self):
        model = Model()
        owner, body = create(model, CONFIG_MAPS, item("owner")), item("dependent")
        body["metadata"]["ownerReferences"] = [{"uid": "owner"}]
        dependent, saved = create(model, CONFIG_MAPS, body), model.save()
        self.assertEqual(model.record(Write("DELETE", owner), {}), [owner, dependent])
        later = create(model, CONFIG_MAPS, item("later"))
        model.restore(saved)
        self.assertEqual((set(model.entries), model.gone), ({owner, dependent}, {later}))


class GeneratorTest(unittest.TestCase):
    def test_defaults_reach_nested_values(self):
        inner = schema(b0={"type": "boolean", "default": True})
        outer = schema(list={"type": "array", "items": inner}, object=inner | {"default": {}})
        served = schemas.served({"list": [{"s0": "x"}, {"b0": False}], "i0": 1}, outer)
        self.assertEqual(served, {"list": [{"b0": True}, {"b0": False}], "object": {"b0": True}})

    def test_nesting_keeps_depth(self):
        value = {"x": [nesting.nested("map", 9000), 1], "y": {"z": nesting.nested("list", 9001)}}
        text = nesting.encode(value)
        self.assertEqual((text.count(b"{"), text.count(b"[")), (9002, 9002))
        self.assertEqual(nesting.parse(text), value)

    def test_migrations_alternate(self):
        for seed in range(50):
            moves = [name for name in steps.plan(Random(seed), 30, set()) if name.startswith("to-")]
            self.assertEqual(moves, (["to-etcd", "to-embedded"] * 15)[: len(moves)])

    def test_generators_match_manual(self):
        reference = TESTS.parent / "docs/reference"
        manual = "".join((reference / name).read_text() for name in ("compatibility.md", "sizing.md"))
        values = {limit.name: limit.value for limit in LIMITS}
        for row, names in DOCUMENTED.items():
            text = re.search(rf"^\| {row}[^|]*\|([^|]*)", manual, re.MULTILINE)[1]
            figures = re.findall(r"(\d[\d,]*)( MiB)?", text)
            numbers = {int(digits.replace(",", "")) << (20 if unit else 0) for digits, unit in figures}
            self.assertLessEqual({values[name] for name in names}, numbers, row)
