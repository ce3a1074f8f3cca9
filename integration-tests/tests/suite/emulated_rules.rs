//! CEL functions, schema formats and gated fields under an emulated version.

use integration_tests::{Server, scenario};
use serde_json::{Value, json};

const SORTS: &str = "[2, 1].sort() == [2, 1]";

/// Returns an object of each kind that has expressions, with its collection.
fn objects(expressions: &[&str]) -> [(&'static str, Value); 4] {
    let each = |make: fn(usize, &str) -> Value| -> Value {
        expressions.iter().enumerate().map(|(n, text)| make(n, text)).collect()
    };
    let metadata = json!({"name": "things.a.test"});
    let properties = json!({
        "checked": {"type": "string", "x-kubernetes-validations": each(|_, text| json!({"rule": text}))},
        "short": {"type": "string", "format": "k8s-short-name"},
    });
    let definition = json!({"group": "a.test", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}}]});
    let rules = json!([{"apiGroups": ["b.test"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]);
    let validations = each(|_, text| json!({"expression": text}));
    let policy = json!({"matchConstraints": {"resourceRules": rules}, "validations": validations});
    let hook = json!({"name": "hook.a.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "unused"}},
        "matchConditions": each(|n, text| json!({"name": format!("c{n}"), "expression": text}))});
    let class = json!({"selectors": [{"cel": {"expression": expressions[0]}}]});
    [
        ("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "spec", definition),
        ("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies", "spec", policy),
        ("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", "webhooks", json!([hook])),
        ("/apis/resource.k8s.io/v1/deviceclasses", "spec", class),
    ]
    .map(|(path, member, value)| (path, json!({"metadata": metadata, member: value})))
}

fn try_thing(server: &Server, member: &str) -> u16 {
    let thing = json!({"apiVersion": "a.test/v1", "kind": "Thing", "metadata": {"name": "a"}, member: "a.b"});
    server.request("POST", "/apis/a.test/v1/things?dryRun=All", Some(&thing)).status
}

#[test]
fn only_stored_expressions_use_newer_functions() {
    let mut server = Server::start();
    for (path, object) in objects(&[SORTS]) {
        server.made(path, object);
    }
    assert_eq!(["checked", "short"].map(|member| try_thing(&server, member)), [422, 422]);
    server.terminate();
    server.set_arguments(&["--emulated-version=1.34"]);
    server.run();
    assert_eq!(["checked", "short"].map(|member| try_thing(&server, member)), [422, 201]);
    let update =
        |(path, object): (&str, Value)| server.request("PATCH", &format!("{path}/things.a.test"), Some(&object));
    for reply in objects(&[SORTS, "[1].isSorted()"]).map(update) {
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    for call in [
        "[1].sort()",
        "[1].sortBy(n, n)",
        "[1].distinct()",
        "[1].reverse()",
        "[[1]].flatten()",
        "[1].slice(0, 1)",
        "lists.range(1)",
    ] {
        for reply in objects(&[&format!("{call} == [1]"), SORTS]).map(update) {
            assert!(reply.status == 422 && reply.text().contains("undeclared reference"), "{call}: {}", reply.text());
        }
    }
}

#[test]
fn device_rules_follow_gates_and_versions() {
    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.34", "--runtime-config=resource.k8s.io/v1beta1=true"]);
    server.run();
    let pool = json!({"name": "p", "resourceSliceCount": 1});
    let spec = json!({"driver": "a.b", "allNodes": true, "pool": pool, "devices": [{"name": "d"}]});
    let slices = "/apis/resource.k8s.io/v1/resourceslices";
    let mut slice = server.made(slices, json!({"metadata": {"name": "a"}, "spec": spec}));
    slice["spec"]["devices"][0]["taints"] = json!([{"key": "a", "effect": "NoSchedule"}]);
    let updated = server.request("PUT", &format!("{slices}/a"), Some(&slice)).json();
    assert_eq!(updated["spec"]["devices"], spec["devices"]);
    assert_eq!(updated["metadata"]["generation"], 2, "a dropped field counts as a change");

    let claim = json!({"metadata": {"name": "a"}, "spec": {"devices": {"requests": [{"name": "r", "count": 2}]}}});
    let reply = server.request("POST", "/apis/resource.k8s.io/v1beta1/namespaces/default/resourceclaims", Some(&claim));
    assert!(reply.text().contains("exactly.allocationMode"), "no class, so no default: {}", reply.text());
}

#[test]
fn custom_resources_follow_1_37() {
    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.37", "--min-compatibility-version=1.37"]);
    server.run();
    for one in scenario::parse(include_str!("../custom-resources-1.37.http")).unwrap() {
        assert_eq!(one.play(&crate::scenarios::target(server.port()), &one.line.to_string()), Ok(()));
    }

    // By default 1.37 stays compatible with 1.36, so only stored expressions may use `includes`.
    let stored = "[1].includes(2)";
    for (path, object) in objects(&[stored]) {
        server.made(path, object);
    }
    server.terminate();
    server.set_arguments(&["--emulated-version=1.37"]);
    server.run();
    for (expressions, status) in [([stored, SORTS], 200), (["[1].includes(1)", SORTS], 422)] {
        for (path, object) in objects(&expressions) {
            let reply = server.request("PATCH", &format!("{path}/things.a.test"), Some(&object));
            assert_eq!(reply.status, status, "{}", reply.text());
        }
    }
}
