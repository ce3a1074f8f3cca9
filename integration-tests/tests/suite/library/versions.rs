//! Policies on one version of the lamps, and requests through the other. `v1alpha1` lacks `scenes`.

use integration_tests::{free_port, send};
use serde_json::{Value, json};

use super::{
    LAMPS,
    admission::{bind, rules},
    cluster::{Cluster, Process},
};

const OLD: &str = "v1alpha1";

struct Lamps {
    port: u16,
    _process: Process,
}

impl Lamps {
    fn start(cluster: &Cluster) -> Self {
        let (port, kubeconfig) = (free_port(), format!("--kubeconfig={}", cluster.kubeconfig("lamps", "admintoken")));
        Lamps { port, _process: cluster.start_sample("lamp-apiserver", port, &[&kubeconfig]) }
    }

    #[track_caller]
    fn expect(&self, status: u16, method: &str, version: &str, rest: &str, body: Value) -> Value {
        let media = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let path = format!("{}{rest}", LAMPS.replace("v1", version));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let reply = send(self.port, method, &path, media, body.as_bytes()).expect("a reply");
        assert_eq!(reply.status, status, "{}", reply.text());
        reply.json()
    }

    #[track_caller]
    fn create(&self, version: &str, spec: Value) {
        let api_version = format!("sample.test/{version}");
        let lamp = json!({"apiVersion": api_version, "kind": "Lamp", "metadata": {"name": "a"}, "spec": spec});
        self.expect(201, "POST", version, "", lamp);
    }

    fn spec(&self) -> Value {
        self.expect(200, "GET", "v1", "/a", Value::Null)["spec"].take()
    }
}

fn constraints(version: &str, operations: &[&str]) -> Value {
    let mut rules = rules(version, &["lamps", "lamps/status", "lamps/scale", "lamps/dim"]);
    rules[0]["operations"] = json!(operations);
    json!({"resourceRules": rules})
}

#[test]
fn validation_sees_fields_that_the_request_lacks() {
    let cluster = Cluster::ours();
    for (name, operation, expression) in [
        ("dim", "UPDATE", "!has(object.spec.scenes) || object.spec.brightness <= 50"),
        ("frugal", "UPDATE", "!has(object.spec.scenes) || !has(object.status) || object.status.watts < 9"),
        ("whole", "UPDATE", "has(object.spec.scenes) && has(oldObject.spec.scenes)"),
        ("stays", "DELETE", "!has(oldObject.spec.scenes)"),
    ] {
        let validations = json!([{"expression": expression}]);
        let policy = json!({"matchConstraints": constraints("v1", &[operation]), "validations": validations});
        bind(&cluster, "validating", name, policy, json!({"validationActions": ["Deny"]}));
    }
    let lamps = Lamps::start(&cluster);
    lamps.create("v1", json!({"room": "hall", "brightness": 10, "scenes": [{"name": "s", "brightness": 1}]}));
    lamps.expect(422, "PATCH", OLD, "/a", json!({"spec": {"level": 90}}));
    let mut shown = lamps.expect(200, "PATCH", OLD, "/a", json!({"spec": {"level": 40}}));
    shown["spec"]["level"] = json!(90);
    lamps.expect(422, "PUT", OLD, "/a", shown);
    lamps.expect(422, "PATCH", OLD, "/a/status", json!({"status": {"watts": 9}}));
    lamps.expect(200, "PATCH", OLD, "/a/status", json!({"status": {"watts": 8}}));
    lamps.expect(201, "POST", OLD, "/a/dim", json!({"apiVersion": "sample.test/v1alpha1", "kind": "Dimming", "by": 1}));
    lamps.expect(422, "DELETE", OLD, "/a", Value::Null);
    lamps.expect(422, "DELETE", OLD, "", Value::Null);
    assert_eq!(lamps.spec()["brightness"], 39);
}

#[test]
fn mutations_in_any_version_are_stored() {
    let cluster = Cluster::ours();
    let scene = "Object.spec.scenes{name: 'at' + string(object.spec.brightness), brightness: 1}";
    for (name, version, spec) in [("a", "v1", format!("scenes: [{scene}]")), ("b", OLD, "tone: 'Cold'".into())] {
        let patch = json!({"expression": format!("Object{{spec: Object.spec{{{spec}}}}}")});
        let policy = json!({
            "matchConstraints": constraints(version, &["CREATE", "UPDATE"]), "reinvocationPolicy": "Never",
            "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": patch}],
        });
        bind(&cluster, "mutating", name, policy, json!({}));
    }
    let lamps = Lamps::start(&cluster);
    let assert_scenes = |count: u32| {
        let scenes: Vec<_> = (1..=count).map(|n| json!({"name": format!("at{n}"), "brightness": 1})).collect();
        assert_eq!(lamps.spec(), json!({"room": "hall", "brightness": count, "tone": "Cold", "scenes": scenes}));
    };
    lamps.create(OLD, json!({"location": "hall", "level": 1}));
    assert_scenes(1);
    lamps.expect(200, "PATCH", OLD, "/a", json!({"spec": {"level": 2, "tone": "Warm"}}));
    assert_scenes(2);
    lamps.expect(200, "PATCH", "v1", "/a", json!({"spec": {"brightness": 3, "tone": "Warm"}}));
    assert_scenes(3);
    // Not even a mutation changes the spec through the status.
    lamps.expect(200, "PATCH", OLD, "/a/status", json!({"spec": {"level": 4}, "status": {"watts": 1}}));
    assert_scenes(3);
}

#[test]
fn subresources_match_the_requested_version() {
    let cluster = Cluster::ours();
    let level = |field: &str| format!("(object.kind == 'Scale' ? object.spec.replicas : object.spec.{field})");
    let was_old = "request.requestResource.version == 'v1alpha1'";
    for (name, version, match_policy, expression) in [
        ("old", OLD, "Exact", format!("{} != 40 && request.kind == request.requestKind", level("level"))),
        ("new", "v1", "Exact", format!("{} != 30", level("brightness"))),
        ("both", "v1", "Equivalent", format!("{} != 20 || !({was_old})", level("brightness"))),
    ] {
        let mut constraints = constraints(version, &["UPDATE"]);
        constraints["matchPolicy"] = json!(match_policy);
        let policy = json!({"matchConstraints": constraints, "validations": [{"expression": expression}]});
        bind(&cluster, "validating", name, policy, json!({"validationActions": ["Deny"]}));
    }
    let patch = json!({"expression": "Object{spec: Object.spec{tone: object.spec.level == 30 ? 'Cold' : 'Warm'}}"});
    let mut dimming = rules(OLD, &["lamps/dim"]);
    dimming[0]["operations"] = json!(["UPDATE"]);
    let policy = json!({
        "matchConstraints": {"resourceRules": dimming, "matchPolicy": "Exact"}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": patch}],
    });
    bind(&cluster, "mutating", "tone", policy, json!({}));
    let lamps = Lamps::start(&cluster);
    let scenes = json!([{"name": "s", "brightness": 1}]);
    lamps.create("v1", json!({"room": "hall", "brightness": 50, "scenes": scenes}));
    for (to, refused, allowed) in [(40, OLD, "v1"), (30, "v1", OLD), (20, OLD, "v1")] {
        for (version, scaled, dimmed) in [(refused, 422, 422), (allowed, 200, 201)] {
            lamps.expect(scaled, "PATCH", version, "/a/scale?dryRun=All", json!({"spec": {"replicas": to}}));
            let dimming = json!({"apiVersion": format!("sample.test/{version}"), "kind": "Dimming", "by": 10});
            lamps.expect(dimmed, "POST", version, "/a/dim", dimming);
        }
    }
    assert_eq!(lamps.spec(), json!({"room": "hall", "brightness": 20, "tone": "Cold", "scenes": scenes}));
}
