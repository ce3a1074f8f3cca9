"""Shows that the comparison, the tables and the shrinker tell right from wrong."""

import json
import time
import unittest

from compare.differential import edits, scenarios, tables
from compare.differential.answers import Answer, Variables
from compare.differential.comparison import differences
from compare.differential.mutations import Mutations
from compare.differential.session import Exchange, Pair, Session
from compare.differential.shrinking import shrink
from compare.differential.steps import AGAIN, MERGE, RAW, Step
from compare.differential.wire import Reply
from testbed import accepted, protobuf
from testbed.difference import ABSENT, Difference


def invalid(*causes):
    listed = [{"field": field, "message": message, "reason": "R"} for field, message in causes]
    message = "is invalid: [" + ", ".join(": ".join(cause) for cause in causes) + "]"
    return Answer(422, {"message": message, "details": {"causes": listed}})


def history(*versions):
    """Returns the last answer of a server that returned these versions of one object."""
    variables, now = Variables("n0000001", "space0001"), time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time()))
    for step, version in enumerate(versions, 1):
        body = {"metadata": {"name": "n0000001", "resourceVersion": version, "creationTimestamp": now}}
        answer = variables.read(Reply(200, content=json.dumps(body).encode()), b"", step)
    return answer


def places(ours, go):
    return [difference.place for difference in differences(ours, go)]


def versioned(version, **members):
    return Answer(200, {"metadata": {"resourceVersion": version}, **members})


def row(place, ours, go, then="end", *beside, kinds="pods"):
    return "\t".join([kinds, "*", place, ours, go, then, "version", "newer", *beside])


def unexplained(table, ours, go, path="/api/v1/namespaces/a/pods/b/status"):
    """Returns the places that a table leaves unexplained in the answers to step 2."""
    pair = Pair((), None, tables.Tables({"t": table}), "go=1.34")
    exchange = Exchange(Step(2, "PUT", path), ours, go)
    Session(pair, "title", "purpose")._judge(exchange)
    return [difference.place for difference in exchange.unexplained]


class Comparison(unittest.TestCase):
    def test_every_part_is_compared(self):
        go = Answer(200, {"a": [{"b": 1}]}, ["w"], "t", {"c": 1}, [["m", {"d": 1}]], {"e": 1}, [{"stage": "S"}])
        for change, place in [
            ({"status": 201}, "status"),
            ({"body": {"a": [{"b": 2}]}}, "body.a[].b"),
            ({"body": {"a": [{"b": 1}], "c": None}}, "body.c"),
            ({"warnings": []}, "warning"),
            ({"media_type": "u"}, "type"),
            ({"review": {"c": 2}}, "review.c"),
            ({"calls": [["m", {"d": 2}]]}, "review.d"),
            ({"calls": [["m", {"d": 1}]] * 2}, "calls"),
            ({"stored": {}}, "stored.e"),
            ({"audit": []}, "stages"),
            ({"audit": [{"stage": "S", "verb": "get"}]}, "audit.verb"),
        ]:
            self.assertEqual(places(Answer(**vars(go) | change), go), [place])

    def test_causes_in_any_order(self):
        first, second = ("a", "x"), ("b", "y")
        self.assertEqual(places(invalid(first, second), invalid(second, first)), [])
        self.assertEqual(places(invalid(first, first), invalid(first)), ["cause"])
        self.assertEqual(places(invalid(first), invalid(first, first, second)), ["repeated cause", "cause"])
        self.assertEqual(differences(invalid(first), Answer(201)), [Difference("cause", "a: x (R)", ABSENT)])

    def test_closest_causes_are_paired(self):
        found = differences(invalid(("a", "too large"), ("a", "1 fails rule")), invalid(("a", "int fails rule")))
        self.assertEqual([it.go for it in found], ["a: int fails rule (R)", ABSENT])
        ours = invalid(("a", "at most equal to 0.5"), ("a", "at least equal to 1.5"), ("a", "odd 2.5"))
        found = differences(ours, invalid(("a", "at most equal to 0"), ("a", "odd 2")))
        self.assertEqual([it.ours for it in found if it.go == ABSENT], ["a: at least equal to 1.5 (R)"])

    def test_changed_version_is_seen(self):
        self.assertEqual(places(history("10", "11"), history("70", "95")), [])
        self.assertEqual(places(history("10", "10"), history("70", "95")), ["body.metadata.resourceVersion"])

    def test_only_deadlines_have_tolerance(self):
        def at(name, clock):
            return Answer(200, {name: f"2020-01-01T00:{clock}Z"})

        self.assertFalse(places(at("deletionTimestamp", "00:59"), at("deletionTimestamp", "01:00")))
        self.assertTrue(places(at("deletionTimestamp", "00:30"), at("deletionTimestamp", "01:00")))
        self.assertTrue(places(at("startTime", "00:59"), at("startTime", "01:00")))

    def test_signature_ignores_values(self):
        texts = [
            's.p[0].n: Invalid value: "a": bad (R)',
            "t.s.p[3].n: Invalid value: 5: bad (R)",
            "s.p[0].n: Other (R)",
        ]
        first, second, third = (Difference("cause", text, ABSENT).signature for text in texts)
        self.assertEqual(first, second)
        self.assertNotEqual(first, third)


class Tables(unittest.TestCase):
    def test_line_covers_one_difference(self):
        table = accepted.Accepted(accepted.parse("t", "POST /a\tcause\t^a: x\t-\tcontinue\tnewer"))
        found = differences(invalid(("a", "x"), ("b", "y")), Answer(201))
        self.assertEqual([bool(table.find(it, accepted.applies_to(lambda: "POST /a"))) for it in found], [True, False])
        self.assertIsNone(table.find(found[0], accepted.applies_to(lambda: "POST /b")))
        self.assertIsNone(table.find(Difference("cause", "a: x", "a: z"), accepted.applies_to(lambda: "POST /a")))

    def test_masks_leave_the_rest_compared(self):
        table = accepted.Accepted(accepted.parse("t", "*\t*\tx\ty\tmask\tnewer\n*\t*\t1\t2\tmask\tnewer"))
        pairs = [("a x", "a y"), ("x 1", "y 2"), ("a x", "b y"), ("a y", "a x")]
        found = [bool(table.find(Difference("cause", *pair), accepted.applies_to(str))) for pair in pairs]
        self.assertEqual(found, [True, True, False, False])

    def test_masks_may_overlap(self):
        table = accepted.Accepted(accepted.parse("t", "*\t*\t1\t1\tmask\tnewer\n*\t*\tb1\t^\tmask\tnewer"))
        self.assertTrue(table.find(Difference("cause", "a1b1", "a1"), accepted.applies_to(str)))

    def test_line_says_who_wrote(self):
        line = row("body.metadata.resourceVersion", r"^\$rv", r"^\$new")
        self.assertEqual(unexplained(line, versioned("$rv1"), versioned("$rv2")), [])
        self.assertEqual(unexplained(line, versioned("$rv2"), versioned("$rv1")), ["body.metadata.resourceVersion"])

    def test_changed_object_explains_its_version(self):
        for then, expected in [("end", []), ("continue", ["body.metadata.resourceVersion"])]:
            line = row("body.a", "-", "^1$", then)
            self.assertEqual(unexplained(line, versioned("$rv1"), versioned("$rv2", a=1)), expected)

    def test_line_needs_another_cause(self):
        line, many, item = row("cause", "-", "^a.0", "continue", "Too many"), ("a", "Too many"), ("a.0", "x")
        self.assertEqual(unexplained(line, invalid(many), invalid(many, item)), [])
        self.assertEqual(unexplained(line, invalid(("a", "y")), invalid(("a", "y"), item)), ["cause"])

    def test_line_needs_a_go_cause(self):
        line, many, item = row("cause", "^a.0", "-", "continue", "Go: a: Too many"), ("a", "Too many"), ("a.0", "x")
        self.assertEqual(unexplained(line, invalid(many, item), invalid(many)), [])
        self.assertEqual(unexplained(line, invalid(("a", "y"), item), invalid(("a", "y"))), ["cause"])

    def test_line_keeps_to_its_kinds(self):
        line, ours, go = row("body.a", "-", "^1$", kinds="namespaces custom"), Answer(200, {}), Answer(200, {"a": 1})
        paths = ["/api/v1/namespaces/a/status", "/apis/a.b/v1/namespaces/a/things?a", "/api/v1/namespaces/a/pods"]
        self.assertEqual([unexplained(line, ours, go, path) for path in paths], [[], [], ["body.a"]])

    def test_verdict_needs_an_ending_line(self):
        for then, expected in [("end", []), ("continue", ["cause"])]:
            self.assertEqual(unexplained(row("cause", "-", "^a: x", then), Answer(200), invalid(("a", "x"))), expected)

    def test_line_says_whose_generation_rose(self):
        line, go = row("body.metadata.generation", "^N$", r"^N\+1$"), Answer(200, {"metadata": {"generation": 3}})
        found = [unexplained(line, Answer(200, {"metadata": {"generation": it}}), go) for it in (1, 2, 4)]
        self.assertEqual(list(map(len, found)), [1, 0, 1])

    def test_owners_are_compared_by_field(self):
        def owned(**fields):
            entries = [{"manager": name, "operation": "Update", "fieldsV1": it} for name, it in fields.items()]
            return Answer(200, {"managedFields": entries})

        found = differences(owned(m={"f:a": {}, "f:b": {}}), owned(m={"f:a": {}, "f:c": {"k:{}": {}}}, n={"f:b": {}}))
        moved = Difference("body.managedFields:.b", "Update m", "Update n")
        self.assertEqual(found, [moved, Difference("body.managedFields:.c[]", ABSENT, "Update m")])

    def test_wide_lines_are_refused(self):
        for line, reason in [
            *((row(place, "^a", "^b"), "any field") for place in ("*", r"body\..*", "body.metadata.managedFields.*")),
            *((row("cause", "^a", text), "any text") for text in ("*", ".", r"^(?!5\d\d)", r"^\[", "a|")),
            (row("cause", ".+", "a", "mask"), "any text"),
            (row("cause", "x|absent", "y|absent"), "which server"),
            (row("cause", "^a", "-"), "whatever the input"),
            (row("cause", "^a", "-", "end", "If: it rains"), "no such premise"),
            (row("cause", "^a", "^b", kinds="*"), "no such kind"),
            (row("body.metadata.generation", "^N$", "^N.1$", kinds="@built-in"), "list its kinds"),
            (row("cause", "^a", "^b").removesuffix("newer"), "a reason"),
        ]:
            self.assertRaisesRegex(ValueError, f"t:1: .*{reason}", tables.Tables, {"t": line})


class ProjectTables(unittest.TestCase):
    """Each fault is aimed at a line, and resembles the difference that the line is for."""

    pair = Pair((), None, tables.Tables.load(), "go=1.34 emulated=1.34 profile=default")

    def is_reported(self, kind, sent, ours, go, *, applies=False):
        session, created = Session(self.pair, "title", "purpose"), self.state(1)
        session.exchanges.append(Exchange(Step(1, "POST", f"/api/v1/{kind}"), created, created))
        headers = {"Content-Type": "application/apply-patch+yaml"} if applies else {}
        exchange = Exchange(Step(2, "PATCH", f"/api/v1/{kind}/a", sent, headers), ours, go)
        session._judge(exchange)
        return bool(exchange.unexplained)

    def state(self, spec, **metadata):
        return Answer(200, {"metadata": {"generation": 1, "resourceVersion": "$rv1"} | metadata, "spec": spec})

    def test_real_change_must_be_counted(self):
        for kind, sent, counted in [
            ("networkpolicies", {"egress": []}, {"generation": 2}),
            ("validatingwebhookconfigurations", {"rules": []}, {"generation": 2}),
            ("persistentvolumeclaims", {}, {"resourceVersion": "$rv2"}),
        ]:
            self.assertFalse(self.is_reported(kind, sent, self.state(1), self.state(1, **counted), applies=True), kind)
            self.assertTrue(self.is_reported(kind, sent, self.state(2), self.state(2, **counted), applies=True), kind)
            self.assertTrue(
                self.is_reported("deployments", sent, self.state(1), self.state(1, **counted), applies=True), kind
            )

    def test_owners_may_not_vanish(self):
        def owned(*fields):
            entries = [{"operation": "Update", "manager": it, "fieldsV1": {"f:spec": {it: {}}}} for it in fields]
            return self.state(1, managedFields=entries) if fields else self.state(1)

        for sent in ({"values": []}, {"divisor": None}):
            for ours in (owned(), owned("f:a")):
                self.assertTrue(self.is_reported("deployments", sent, ours, owned("f:a", "f:selector")))

    def test_errors_may_not_vanish(self):
        for kind, error in [
            ("controllerrevisions", ("data", "field is immutable")),
            ("resourceslices", ("spec.devices[1].name", "Duplicate value")),
            ("runtimeclasses", ("scheduling.tolerations.tolerations[0].key", "Invalid value")),
        ]:
            for ours, go in [(self.state(1), invalid(error)), (invalid(("a", "x")), invalid(("a", "x"), error))]:
                self.assertTrue(self.is_reported(kind, {}, ours, go), kind)


class Spoiling(unittest.TestCase):
    def test_accepted_error_is_tried_elsewhere(self):
        mutations = Mutations(1)
        mutations.learn("pods", invalid(("a", "excused")), Answer(200, {}))
        for _ in range(20):
            reply = Reply(200, "application/json", [], b"{}")
            mutations.test(
                "t", "pods", reply, lambda it, real=reply: it != real and b"excused" not in it.content, differs=False
            )
        self.assertEqual({it.split(": ")[1] for it in mutations.misses}, {"added error"})

    def test_unreported_mutation_fails_the_run(self):
        body = {"metadata": {"generation": 1, "managedFields": [1]}, "details": {"causes": [1]}}
        reply = Reply(200, "application/json", ["w"], json.dumps(body, separators=(",", ":")).encode())
        sharp, blind = Mutations(1), Mutations(1)
        sharp.test("t", "pods", reply, lambda it: it != reply, differs=False)
        blind.test("t", "pods", reply, lambda it: it != reply and bool(it.warnings), differs=False)
        self.assertIn("Reported 9 of 9 mutations (100.0%): all.", sharp.summary())
        self.assertEqual((sharp.passes, blind.passes, blind.misses), (True, False, ["t: dropped warning: w"]))
        self.assertFalse(Mutations(1).passes)


class Shrinking(unittest.TestCase):
    def test_keeps_only_the_cause(self):
        def shows(steps):
            items = edits.at(steps[-1].body, ("b", "c"))
            return any(step.method == "POST" for step in steps) and isinstance(items, list) and None in items

        headers = {"Content-Type": MERGE, "Accept": "a"}
        patch = Step(3, "PATCH", "/a?fieldManager=m", {"a": 1, "b": {"c": [1, None, 2], "d": 1}}, headers)
        shrunk = shrink([Step(1, "POST", "/", {"a": 1}), Step(2, "GET", "/a"), patch], shows)
        expected = Step(3, "PATCH", "/a", {"b": {"c": [None]}}, {"Content-Type": MERGE})
        self.assertEqual(shrunk, [Step(1, "POST", "/", {}), expected])


class Formats(unittest.TestCase):
    def test_scenario_round_trip(self):
        created = Answer(201, {"uid": "$uid1", "a": 1})
        steps = [Step(1, "POST", "/a", {"a": 1}), Step(2, "PUT", "/a/b", {"uid": "$uid1"}, {"Accept": "c"})]
        ours, go = Answer(200, {"a": 1, "b": 2}), Answer(200, {"a": 3})
        exchanges = [Exchange(steps[0], created, created), Exchange(steps[1], ours, go, differences(ours, go))]
        [(_, title, parsed)] = scenarios.parse(scenarios.write("Title", exchanges))
        self.assertEqual((title, list(map(str, parsed))), ("Title", list(map(str, steps))))
        self.assertEqual([step.expected for step in parsed], [{"uid": "$uid1"}, {"a": 3, "b": "!"}])

    def test_repeated_keys_and_raw_numbers(self):
        self.assertEqual(Step(1, "POST", "/", {"a": 1, "a" + AGAIN: RAW + "1e2"}).body_text(), '{"a": 1, "a": 1e2}')

    def test_repeated_key_is_noticed(self):
        bodies = [{"a": {"b": 1, "b" + AGAIN: 2}}, {"a": {"a": 1}, "b": {"a": 1}}, None]
        self.assertEqual([Step(1, "POST", "/", body).repeats_key() for body in bodies], [True, False, False])

    def test_node_port_in_a_message(self):
        body = {"nodePort": 31000, "message": 'map[nodePort:31000] {"nodePort":31000}'}
        answer = Variables("n0000001", "space0001").read(Reply(500, content=json.dumps(body).encode()), b"", 1)
        self.assertEqual(answer.body, {"nodePort": "$port1", "message": 'map[nodePort:$port1] {"nodePort":$port1}'})

    def test_bookmark_version_in_any_order(self):
        members = [("resourceVersion", "25"), ("annotations", {"k8s.io/initial-events-end": "true"})]
        for metadata in (dict(members), dict(reversed(members))):
            text = json.dumps({"type": "BOOKMARK", "object": {"metadata": metadata}})
            event = Variables("n0000001", "space0001").read_json(text, 1)
            self.assertEqual(event["object"]["metadata"]["resourceVersion"], "$list1")

    def test_protobuf_round_trip(self):
        container = {"name": "é", "livenessProbe": {"tcpSocket": {"port": "http"}}, "resources": {"limits": {"a": "1"}}}
        metadata = {"creationTimestamp": "1969-12-31T23:59:59Z"}
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": metadata,
            "spec": {"containers": [container], "priority": -1},
        }
        self.assertEqual(protobuf.decode_body(protobuf.encode_body(pod)), pod)
        self.assertRaises(ValueError, protobuf.encode_body, pod | {"spec": {"containers": [None]}})
