//! Objects that wait for a webhook or an aggregated server.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

use super::{WIDGETS_CRD, becomes, get, map, prepare, problems, pruning, value, write};
use crate::kube_rs;

const COUNT: usize = 200;
const WIDGET: &str = include_str!("../../../../deploy/examples/widget.yaml");

/// Returns the manifest of a webhook that fails closed.
fn configuration(client: Value, resource: &str) -> String {
    let rule = json!({"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]});
    let hook = json!({"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "timeoutSeconds": 4, "clientConfig": client, "rules": [rule]});
    json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "a"}, "webhooks": [hook]})
    .to_string()
}

fn client(webhook: &Webhook) -> Value {
    json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()})
}

/// Prepares a server whose manifests are a webhook and the ConfigMaps that it reviews.
fn behind(webhook: &Webhook) -> Server {
    let server = prepare(&[]);
    write(&server, "a.yaml", &(0..COUNT).map(|n| map(&format!("m{n}"), "a")).collect::<String>());
    write(&server, "z.json", &configuration(client(webhook), "configmaps"));
    server
}

fn has_no_problems(server: &Server) {
    server.in_the_end("all is applied", || problems(server).is_empty());
}

#[test]
fn webhook_may_wait_for_readiness() {
    let is_up = Arc::new(AtomicBool::new(false));
    let answers = is_up.clone();
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        if answers.load(Ordering::Relaxed) { Answer::Json(kube_rs::allow(&review)) } else { Answer::Hang }
    });
    let mut server = behind(&webhook);
    server.run();
    assert!(webhook.calls() < COUNT, "the start waited for each object");
    assert!(value(&server, "m0").is_null() && problems(&server).contains("failed calling webhook"));
    is_up.store(true, Ordering::Relaxed);
    becomes(&server, "m0", "a");
    has_no_problems(&server);
}

#[test]
fn transient_errors_delay_readiness() {
    let calls = AtomicUsize::new(0);
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        let is_ours = review["request"]["name"] == "a";
        if is_ours && let Some(code) = [503, 429, 409, 504].get(calls.fetch_add(1, Ordering::Relaxed)) {
            let mut denial = kube_rs::deny(&review, "busy");
            denial["response"]["status"]["code"] = json!(code);
            return Answer::Json(denial);
        }
        Answer::Json(kube_rs::allow(&review))
    });
    let mut server = prepare(&[]);
    write(&server, "a.yaml", &(map("a", "a") + &configuration(client(&webhook), "configmaps")));
    server.run();
    assert_eq!(value(&server, "a"), "a");
}

#[test]
fn change_ends_a_stall() {
    let webhook = Webhook::start(&["127.0.0.1"], |_| Answer::Hang);
    let mut server = behind(&webhook);
    server.run();
    write(&server, "z.json", &configuration(client(&webhook), "pods"));
    has_no_problems(&server);
    assert!(webhook.calls() < COUNT, "the change waited for each object");
}

#[test]
fn webhook_follows_its_backend() {
    // The Service has no endpoints, so calls fail without a connection.
    let mut server = prepare(&["--enable-aggregator-routing"]);
    write(&server, "a.json", &configuration(json!({"service": {"namespace": "default", "name": "hook"}}), "*"));
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: hook}\nspec: {ports: [{port: 443}]}";
    write(&server, "b.yaml", &[WIDGET, WIDGETS_CRD, service, &map("settings", "a")].join("\n---\n"));
    for _ in 0..2 {
        server.run();
        assert_eq!(value(&server, "settings"), "a");
        assert_eq!(get(&server, "/apis/example.com/v1/namespaces/default/widgets")["items"], json!([]));
        assert!(problems(&server).contains("Widget one"));
        server.terminate();
    }
}

#[test]
#[ignore = "needs kubectl"]
fn object_waits_for_aggregated_server() {
    let mut server = prepare(&["--manifests-prune"]);
    server.set_env(pruning::DELAY, "1");
    server.run();
    server.terminate();
    let mut backend = Server::prepare();
    backend.set_arguments(&[
        &format!("--requestheader-client-ca-file={}", server.data().join("pki/front-proxy-ca.crt").display()),
        "--requestheader-username-headers=X-Remote-User",
        "--requestheader-group-headers=X-Remote-Group",
    ]);
    backend.run();
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "widgets"},
        "spec": {"type": "ExternalName", "externalName": "localhost"}});
    let api = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": "v1.example.com"},
        "spec": {"group": "example.com", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 1,
            "insecureSkipTLSVerify": true,
            "service": {"namespace": "default", "name": "widgets", "port": backend.port()}}});
    write(&server, "a.yaml", &format!("{WIDGET}---\n{api}\n---\n{service}"));
    server.run();
    assert!(problems(&server).contains("Widget one"));
    backend.kubectl_with(&["apply", "-f", "-"], WIDGETS_CRD);
    has_no_problems(&server);
    assert_eq!(get(&backend, "/apis/example.com/v1/namespaces/default/widgets/one")["spec"]["size"], 3);

    write(&server, "a.yaml", &format!("{api}\n---\n{service}"));
    pruning::is_left(&server, "Widget default/one", "an aggregated server keeps it");
}
