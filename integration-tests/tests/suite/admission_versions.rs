//! Webhooks and policies that name another version of a custom resource than the request does.

use std::sync::{Arc, Mutex};

use integration_tests::{Answer, Reply, Server, Webhook};
use serde_json::{Value, json};

use crate::kube_rs;

const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const VAULTS: &str = "/apis/shop.test/v2/vaults";

fn client_config(webhook: &Webhook) -> Value {
    json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()})
}

/// Starts a server with vaults in v2, which is stored, in v1, and in v0, which is not served.
fn server(converter: Option<&Webhook>) -> Server {
    let text = json!({"type": "string"});
    let version = |name: &str, fields: Value| {
        let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
        json!({"name": name, "served": name != "v0", "storage": name == "v2", "schema": {"openAPIV3Schema": schema}})
    };
    let old = json!({"size": text, "tier": {"type": "string", "default": "basic"}});
    let new = json!({"size": text, "site": text, "onDelete": {"type": "string", "default": "Erase"}});
    let conversion = converter.map(|webhook| {
        let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": client_config(webhook)});
        json!({"strategy": "Webhook", "webhook": webhook})
    });
    let spec = json!({
        "group": "shop.test", "scope": "Cluster", "names": {"plural": "vaults", "kind": "Vault"},
        "versions": [version("v0", old.clone()), version("v1", old), version("v2", new)], "conversion": conversion,
    });
    let server = Server::start();
    let definition = json!({"metadata": {"name": "vaults.shop.test"}, "spec": spec});
    server.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    server
}

fn renaming_converter() -> Webhook {
    Webhook::start(&["127.0.0.1"], |review| {
        Answer::Json(kube_rs::convert(&review, |mut object, to| {
            object["apiVersion"] = to.into();
            object
        }))
    })
}

fn rules(version: &str) -> Value {
    let operations = ["CREATE", "UPDATE"];
    json!([{"operations": operations, "apiGroups": ["shop.test"], "apiVersions": [version], "resources": ["vaults"]}])
}

fn register(server: &Server, kind: &str, name: &str, version: &str, webhook: &Webhook) {
    register_for(server, kind, name, &rules(version), webhook);
}

fn register_for(server: &Server, kind: &str, name: &str, rules: &Value, webhook: &Webhook) {
    let hook = json!({
        "name": "hook.shop.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": client_config(webhook), "rules": rules,
    });
    let configuration = json!({"metadata": {"name": name}, "webhooks": [hook]});
    server.made(&format!("{ADMISSION}/{kind}webhookconfigurations"), configuration);
}

fn adding(path: &'static str, value: Value) -> Webhook {
    let patch = json!([{"op": "add", "path": path, "value": value}]);
    Webhook::start(&["127.0.0.1"], move |review| Answer::Json(kube_rs::patch(&review, patch.clone())))
}

fn spec(size: &str) -> Value {
    json!({"size": size, "site": "north", "onDelete": "Keep"})
}

fn create(server: &Server) -> Reply {
    let vault = json!({"apiVersion": "shop.test/v2", "kind": "Vault", "metadata": {"name": "a"}, "spec": spec("s")});
    server.request("POST", VAULTS, Some(&vault))
}

#[test]
fn older_webhook_keeps_newer_fields() {
    let (converter, webhook) = (renaming_converter(), adding("/spec/size", json!("xl")));
    for (converter, version) in [(None, "v1"), (None, "v0"), (Some(&converter), "v1"), (Some(&converter), "v0")] {
        let server = server(converter);
        register(&server, "mutating", "a", version, &webhook);
        assert_eq!(create(&server).json()["spec"], spec("xl"), "{version}");
        let path = format!("{VAULTS}/a");
        assert_eq!(server.request("PATCH", &path, Some(&json!({"spec": {"size": "m"}}))).status, 200);
        assert_eq!(server.request("GET", &path, None).json()["spec"], spec("xl"), "{version}");
    }
}

#[test]
fn older_policy_keeps_newer_fields() {
    for (reinvocation, size) in [("Never", "xs"), ("IfNeeded", "xxs")] {
        let server = server(None);
        let expression = r#"[JSONPatch{op: "add", path: "/spec/size", value: "x" + object.spec.size}]"#;
        let policy = json!({
            "matchConstraints": {"resourceRules": rules("v1")}, "reinvocationPolicy": reinvocation,
            "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
        });
        for (plural, spec) in [("policies", policy), ("policybindings", json!({"policyName": "a"}))] {
            let object = json!({"metadata": {"name": "a"}, "spec": spec});
            server.made(&format!("{ADMISSION}/mutatingadmission{plural}"), object);
        }
        assert_eq!(create(&server).json()["spec"], spec(size));
    }
}

#[test]
fn validating_webhook_sees_unpruned_object() {
    let seen = Arc::new(Mutex::new(Value::Null));
    let webhook = Webhook::start(&["127.0.0.1"], {
        let seen = seen.clone();
        move |review| {
            *seen.lock().expect("not poisoned") = review["request"]["object"].clone();
            Answer::Json(kube_rs::deny(&review, "no"))
        }
    });
    let server = server(None);
    register(&server, "validating", "a", "v0", &webhook);
    assert_eq!(create(&server).status, 400);
    let seen = seen.lock().expect("not poisoned");
    assert_eq!((&seen["apiVersion"], &seen["spec"]), (&json!("shop.test/v0"), &spec("s")));
}

#[test]
fn webhooks_of_one_version_share_conversion() {
    let (converter, webhook) = (renaming_converter(), adding("/spec/size", json!("xl")));
    let server = server(Some(&converter));
    for name in ["a", "b", "c"] {
        register(&server, "mutating", name, "v1", &webhook);
    }
    assert_eq!(create(&server).json()["spec"], spec("xl"));
    assert_eq!((webhook.calls(), converter.calls()), (3, 2));
}

#[test]
fn webhook_null_is_invalid() {
    let (server, webhook) = (server(None), adding("/spec/site", Value::Null));
    register(&server, "mutating", "a", "v2", &webhook);
    let refused = create(&server);
    assert_eq!((refused.status, &refused.json()["details"]["causes"][0]["field"]), (422, &json!("spec.site")));
}

#[test]
fn webhook_metrics_survive_autoscaling_v1() {
    let metric = |name: &str, percent: u32| {
        let target = json!({"type": "Utilization", "averageUtilization": percent});
        json!({"type": "Resource", "resource": {"name": name, "target": target}})
    };
    let metrics = json!([metric("cpu", 50), metric("memory", 60), metric("cpu", 70)]);
    let (server, webhook) = (Server::start(), adding("/spec/metrics", metrics.clone()));
    let rules = json!([{"operations": ["*"], "apiGroups": ["autoscaling"], "apiVersions": ["v2"], "resources": ["*"]}]);
    register_for(&server, "mutating", "a", &rules, &webhook);
    let path = |version: &str| format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers");
    let stored = || server.request("GET", &(path("v2") + "/a"), None).json()["spec"]["metrics"].take();
    let spec =
        json!({"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}});
    server.made(&path("v1"), json!({"metadata": {"name": "a"}, "spec": spec}));
    assert_eq!(stored(), metrics);
    assert_eq!(server.request("PATCH", &(path("v1") + "/a"), Some(&json!({"spec": {"maxReplicas": 4}}))).status, 200);
    assert_eq!(stored(), metrics);
}

#[test]
fn later_webhook_sees_string_data() {
    let server = Server::start();
    let rules = json!([{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}]);
    let (first, second) = (adding("/stringData", json!({"a": "1"})), adding("/stringData/b", json!("2")));
    register_for(&server, "mutating", "a", &rules, &first);
    register_for(&server, "mutating", "b", &rules, &second);
    let secret = server.made("/api/v1/namespaces/default/secrets", json!({"metadata": {"name": "a"}}));
    assert_eq!((&secret["data"], &secret["stringData"]), (&json!({"a": "MQ==", "b": "Mg=="}), &Value::Null));
}

#[test]
fn later_webhook_sees_zero_replicas() {
    let server = Server::start();
    let version = json!({
        "name": "v2", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
        "subresources": {"scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}},
    });
    let names = json!({"plural": "vaults", "kind": "Vault"});
    let spec = json!({"group": "shop.test", "scope": "Cluster", "names": names, "versions": [version]});
    let definition = json!({"metadata": {"name": "vaults.shop.test"}, "spec": spec});
    server.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    assert_eq!(create(&server).status, 201);

    let rules = json!([{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["vaults/scale"]}]);
    let test = json!([{"op": "test", "path": "/spec/replicas", "value": 0}]);
    let first = adding("/spec/replicas", json!(0));
    let second = Webhook::start(&["127.0.0.1"], move |review| Answer::Json(kube_rs::patch(&review, test.clone())));
    register_for(&server, "mutating", "a", &rules, &first);
    register_for(&server, "mutating", "b", &rules, &second);
    let scaled = server.request("PATCH", &format!("{VAULTS}/a/scale"), Some(&json!({"spec": {"replicas": 2}})));
    assert_eq!(scaled.status, 200);
    assert_eq!(server.request("GET", &format!("{VAULTS}/a"), None).json()["spec"]["replicas"], 0);
}
