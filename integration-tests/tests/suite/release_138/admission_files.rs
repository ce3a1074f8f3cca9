//! What Kubernetes 1.38 changes in admission from files, and in the metrics of webhooks.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

use crate::kube_rs;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const MUTATING: &str = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";

/// Builds a configuration whose one webhook is called at this path for new Secrets.
fn configuration(name: &str, webhook: &Webhook, path: &str) -> Value {
    let url = format!("https://127.0.0.1:{}{path}", webhook.port());
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": name},
        "webhooks": [{
            "name": "hook.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": url, "caBundle": webhook.bundle()},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}],
        }],
    })
}

/// Prepares a server whose plugin has these settings, and reads one manifest below `dir`.
fn prepare(dir: &Path, plugin: &str, mut settings: Value, manifest: &Value) -> Server {
    let manifests = dir.join("manifests");
    std::fs::create_dir(&manifests).expect("made");
    std::fs::write(manifests.join("one.json"), manifest.to_string()).expect("written");

    settings["apiVersion"] = json!("apiserver.config.k8s.io/v1");
    settings["staticManifestsDir"] = json!(manifests);
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": plugin, "configuration": settings}],
    });
    let file = dir.join("admission.json");
    std::fs::write(&file, config.to_string()).expect("written");

    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.38", &format!("--admission-control-config-file={}", file.display())]);
    server
}

#[test]
fn static_order_places_webhooks() {
    for (order, expect) in [
        ("", ["/file", "/a", "/z"]),
        ("StaticFirst", ["/file", "/a", "/z"]),
        ("StaticLast", ["/a", "/z", "/file"]),
        ("ByName", ["/a", "/file", "/z"]),
    ] {
        let calls = Arc::new(Mutex::new(Vec::<String>::new()));
        let recorded = calls.clone();
        let webhook = Webhook::serve(&["127.0.0.1"], move |path, review| {
            recorded.lock().expect("not poisoned").push(path.to_owned());
            Answer::Json(kube_rs::allow(&review))
        });

        let dir = tempfile::tempdir().expect("a directory");
        let settings = json!({"kind": "WebhookAdmissionConfiguration", "staticOrder": order});
        let manifest = configuration("m.static.k8s.io", &webhook, "/file");
        let mut server = prepare(dir.path(), "MutatingAdmissionWebhook", settings, &manifest);
        server.run();
        server.made(MUTATING, configuration("z", &webhook, "/z"));
        server.made(MUTATING, configuration("a", &webhook, "/a"));

        server.made(SECRETS, json!({"metadata": {"name": "s"}}));
        assert_eq!(*calls.lock().expect("not poisoned"), expect, "{order}");
    }
}

#[test]
fn files_are_validated_like_requests() {
    let binding = |name: &str| {
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding",
            "metadata": {"name": name}, "spec": {},
        })
    };
    let mut server = Server::prepare();
    server.set_arguments(&["--emulated-version=1.38"]);
    server.run();
    let path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
    let status = server.request("POST", path, Some(&binding("b"))).json();
    let (_, errors) = status["message"].as_str().and_then(|text| text.split_once(" is invalid: ")).expect("a refusal");

    let dir = tempfile::tempdir().expect("a directory");
    let settings = json!({"kind": "ValidatingAdmissionPolicyConfiguration"});
    let log = prepare(dir.path(), "ValidatingAdmissionPolicy", settings, &binding("b.static.k8s.io")).run_in_vain();
    assert!(errors.contains("spec.policyName: Required value") && log.contains(errors), "{errors}\n{log}");
}

#[test]
fn webhook_counters_have_twins() {
    let webhook = Webhook::start(&["127.0.0.1"], |review| Answer::Json(kube_rs::deny(&review, "no")));
    for (version, has_twins) in [("--emulated-version=1.37", false), ("--emulated-version=1.38", true)] {
        let mut server = Server::prepare();
        server.set_arguments(&[version]);
        server.run();
        let mut unusable = configuration("a", &webhook, "/");
        unusable["webhooks"][0]["failurePolicy"] = json!("Ignore");
        unusable["webhooks"][0]["clientConfig"]["caBundle"] = Value::Null;
        server.made(MUTATING, unusable);
        server.made(MUTATING, configuration("b", &webhook, "/"));
        assert_eq!(server.request("POST", SECRETS, Some(&json!({"metadata": {"name": "s"}}))).status, 400);

        let metrics = server.request("GET", "/metrics", None).text();
        for family in ["apiserver_admission_webhook_rejection", "apiserver_admission_webhook_fail_open"] {
            let series = |suffix: &str| {
                let name = format!("{family}_{suffix}");
                metrics.lines().find_map(|line| line.strip_prefix(name.as_str()))
            };
            let count = series("count").expect("the older name");
            assert_eq!(series("total"), has_twins.then_some(count), "{version} {family}");
        }
    }
}
