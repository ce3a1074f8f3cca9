//! The schemas and CEL rules of custom resources, as 1.37 and as 1.38.

use integration_tests::{Reply, Server, crd};
use serde_json::{Value, json};

const THINGS: &str = "/apis/a.test/v1/things";

fn restart(server: &mut Server, flags: &[&str]) {
    server.kill();
    server.set_arguments(flags);
    server.run();
}

fn server_as(version: &str) -> Server {
    let mut server = Server::prepare();
    restart(&mut server, &[format!("--emulated-version={version}").as_str()]);
    server
}

fn definition(rules: &[&str]) -> Value {
    let mut schema = crd::spec_schema(json!({
        "text": {"type": "string", "minLength": 2, "maxLength": 100},
        "list": {"type": "array", "minItems": 2, "items": {"x-kubernetes-int-or-string": true}},
        "map": {"type": "object", "minProperties": 1, "additionalProperties": {"type": "string"}},
    }));
    schema["properties"]["spec"]["x-kubernetes-validations"] = rules.iter().map(|rule| json!({"rule": rule})).collect();
    crd::definition("things.a.test", "Thing", "Cluster", &[crd::version("v1", true, schema)])
}

fn define(server: &Server, rules: &[&str]) {
    server.made(crd::PATH, definition(rules));
    server.in_the_end("things are served", || server.request("GET", THINGS, None).status == 200);
}

fn try_rule(server: &Server, rule: &str) -> Reply {
    server.request("POST", &format!("{}?dryRun=All", crd::PATH), Some(&definition(&[rule])))
}

fn try_thing(server: &Server, spec: Value) -> Reply {
    let thing = json!({"apiVersion": "a.test/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": spec});
    server.request("POST", &format!("{THINGS}?dryRun=All"), Some(&thing))
}

/// Asserts a success if `refusal` is `None`, and otherwise a message that contains it.
#[track_caller]
fn expect(reply: Reply, refusal: Option<&str>) {
    let Some(refusal) = refusal else { return assert!(reply.status < 300, "{}", reply.text()) };
    assert!(reply.json()["message"].as_str().is_some_and(|message| message.contains(refusal)), "{}", reply.text());
}

#[test]
fn minimum_sizes_have_their_own_errors() {
    for (version, is_new) in [("1.37", false), ("1.38", true)] {
        let server = server_as(version);
        define(&server, &[]);
        for (spec, reason, message) in [
            (json!({"text": "a"}), "FieldValueTooShort", "Too short: must be at least 2 characters"),
            (json!({"list": [1]}), "FieldValueTooFew", "Too few: 1: must have at least 2 items"),
            (json!({"map": {}}), "FieldValueTooFew", "Too few: 0: must have at least 1 item"),
        ] {
            let status = try_thing(&server, spec).json();
            let cause = &status["details"]["causes"][0];
            assert_eq!(cause["reason"], if is_new { reason } else { "FieldValueInvalid" }, "{status}");
            assert_eq!(cause["message"] == message, is_new, "{status}");
        }
    }
}

#[test]
fn rules_compile_as_in_their_release() {
    let costly = Some("exceeds budget");
    let in_container = Some("(in container '')");
    let cases = [
        ("url(self.text).getHost().matches('^[a-z]+$')", costly, None),
        ("url(self.text).getEscapedPath().matches('^[a-z]+$')", costly, None),
        ("type(self.text) == type(self.list[0])", costly, None),
        ("self.text.split(',')[0].matches('^[a-z]+$')", None, None),
        ("noSuchVariable", in_container, Some("reference to 'noSuchVariable'\n")),
        ("sefl.text == ''", in_container, Some("reference to 'sefl' (did you mean 'self'?)\n")),
        ("self.text.starts('a')", in_container, Some("reference to 'starts' (did you mean 'startsWith'?)\n")),
        ("sets.contain([1], [1])", in_container, Some("reference to 'sets.contain' (did you mean 'sets.contains'?)\n")),
        ("cidr(self.text).isMask()", in_container, Some("reference to 'isMask'")),
    ];
    for (version, is_new) in [("1.37", false), ("1.38", true)] {
        let server = server_as(version);
        for (rule, before, after) in cases {
            expect(try_rule(&server, rule), if is_new { after } else { before });
        }
    }
}

#[test]
fn nan_is_in_no_order() {
    for (version, refusal) in [("1.37", Some("NaN values cannot be ordered")), ("1.38", None)] {
        let server = server_as(version);
        define(&server, &["!(double(self.text) < 1.0) && !(double(self.text) >= 1.0)"]);
        expect(try_thing(&server, json!({"text": "NaN"})), refusal);
    }
}

#[test]
fn stored_is_mask_keeps_working() {
    let mut server = Server::prepare();
    restart(&mut server, &["--emulated-version=1.38", "--min-compatibility-version=1.38"]);
    define(&server, &["cidr(self.text).isMask()"]);

    restart(&mut server, &["--emulated-version=1.38"]);
    for (text, is_mask) in [("10.0.0.0/8", true), ("10.0.0.1/8", false), ("::1/128", true), ("::1/64", false)] {
        expect(try_thing(&server, json!({"text": text})), (!is_mask).then_some("failed rule"));
    }
}

#[test]
fn metadata_errors_are_those_of_the_declared_rules() {
    let causes = |reply: Reply| -> Vec<Value> {
        let listed = reply.json()["details"]["causes"].as_array().cloned().unwrap_or_default();
        listed.iter().map(|cause| cause["message"].clone()).collect()
    };
    let changed = "Invalid value: 1: field is immutable";
    let as_written = ("Required value: must not be empty", changed);
    let as_declared = ("Required value", "Invalid value: null: field is immutable");
    for (version, is_enforced, (missing, changed_again)) in
        [("1.37", true, as_written), ("1.38", false, as_written), ("1.38", true, as_declared)]
    {
        let mut server = Server::prepare();
        let gate = format!("--feature-gates=DeclarativeValidationBeta={is_enforced}");
        restart(&mut server, &[format!("--emulated-version={version}").as_str(), gate.as_str()]);
        define(&server, &[]);

        let mut thing = json!({"apiVersion": "a.test/v1", "kind": "Thing", "metadata": {"name": "t"}});
        server.made(THINGS, thing.clone());
        let patch = json!({"metadata": {"deletionGracePeriodSeconds": 1}});
        let reply = server.request("PATCH", &format!("{THINGS}/t"), Some(&patch));
        assert_eq!(causes(reply), [changed, changed_again], "{version} {gate}");

        thing["metadata"] = json!({"name": "u", "ownerReferences": [{"apiVersion": "v1", "name": "a", "uid": "a"}]});
        assert_eq!(causes(server.request("POST", THINGS, Some(&thing)))[0], missing, "{version} {gate}");

        let mut owned = definition(&[]);
        owned["metadata"]["ownerReferences"] = thing["metadata"]["ownerReferences"].clone();
        assert_eq!(causes(server.request("POST", crd::PATH, Some(&owned))), [missing], "{version} {gate}");
    }
}
