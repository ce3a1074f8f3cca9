//! Errors quote objects to their clients, but not in the audit log, in traces or in `status`.

use integration_tests::{Answer, Collector, Server, Webhook, crd, send};
use serde_json::{Value, json};

use crate::{audit::events, kube_rs};

/// The planted value, as a number and as text. It is valid base64.
const NUMBER: u64 = 735_192_804_617;
const MARKER: &str = "735192804617";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

fn audited(level: &str, collector: &Collector) -> Server {
    let mut server = Server::prepare();
    let [policy, log, tracing] = ["policy.json", "audit.log", "tracing.json"].map(|name| server.dir().join(name));
    let rules = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
        "rules": [{"level": level}]});
    std::fs::write(&policy, rules.to_string()).expect("written");
    let sampling = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration",
        "endpoint": format!("127.0.0.1:{}", collector.port()), "samplingRatePerMillion": 1_000_000});
    std::fs::write(&tracing, sampling.to_string()).expect("written");
    server.set_arguments(&[
        &format!("--audit-policy-file={}", policy.display()),
        &format!("--audit-log-path={}", log.display()),
        &format!("--tracing-config-file={}", tracing.display()),
    ]);
    server.run();
    server
}

fn report(server: &Server) -> String {
    let reply = server.request("GET", "/debug/status", None);
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.text()
}

fn last_event(server: &Server, path: &str) -> Value {
    events(server, path).pop().expect("an event")
}

fn assert_no_record_has_marker(server: &Server, collector: &Collector) {
    let log = std::fs::read_to_string(server.dir().join("audit.log")).expect("a log");
    assert_eq!(log.lines().find(|line| line.contains(MARKER)), None);
    server.request("GET", "/last", None);
    collector.wait(|span| span.attribute("url.path").is_some_and(|path| path == "/last"));
    let mut spans = collector.spans().into_iter().map(|span| format!("{span:?}"));
    assert_eq!(spans.find(|span| span.contains(MARKER)), None);
}

/// Returns copies of a value, each with one of its parts replaced by a mistake that holds the marker.
fn mistakes(value: &Value) -> Vec<Value> {
    let mut all = vec![json!(NUMBER), json!(format!("!{MARKER}")), json!([{format!("a:{MARKER}"): ""}])];
    let keys: Vec<String> = match value {
        Value::Object(members) => {
            let mut typo = value.clone();
            typo[format!("password:{MARKER}")] = "".into();
            all.push(typo);
            members.keys().filter(|key| !matches!(key.as_str(), "apiVersion" | "kind" | "name")).cloned().collect()
        }
        Value::Array(_) => vec!["0".to_owned()],
        _ => Vec::new(),
    };
    for pointer in keys.iter().map(|key| format!("/{key}")) {
        for mistake in mistakes(value.pointer(&pointer).expect("a part")) {
            let mut copy = value.clone();
            *copy.pointer_mut(&pointer).expect("a part") = mistake;
            all.push(copy);
        }
    }
    all
}

#[test]
fn mistakes_leave_no_values() {
    let collector = Collector::start(0);
    let server = audited("Metadata", &collector);
    let schema = crd::spec_schema(json!({"pin": {"type": "string", "pattern": "^[0-9]+$"}}));
    server.made(CRDS, crd::definition("safes.example.com", "Safe", "Cluster", &[crd::version("v1", true, schema)]));
    let container = json!({"name": "c", "image": "i", "env": [{"name": "PIN", "value": MARKER}]});
    let template = json!({"spec": {"containers": [container]}});
    let mut quoted = 0;
    for (collection, mut object) in [
        (SECRETS, json!({"apiVersion": "v1", "kind": "Secret", "data": {"password": MARKER}})),
        (
            "/api/v1/namespaces/default/podtemplates",
            json!({"apiVersion": "v1", "kind": "PodTemplate", "template": template}),
        ),
        (
            "/apis/example.com/v1/safes",
            json!({"apiVersion": "example.com/v1", "kind": "Safe", "spec": {"pin": MARKER}}),
        ),
    ] {
        object["metadata"] = json!({"name": "a"});
        server.made(collection, object.clone());
        let item = format!("{collection}/a");
        for mistake in mistakes(&object) {
            let replace = json!([{"op": "replace", "path": "", "value": mistake}]);
            for (method, path, media, body) in [
                ("POST", collection, "json", &mistake),
                ("PUT", &item, "yaml", &mistake),
                ("PATCH", &item, "merge-patch+json", &mistake),
                ("PATCH", &item, "strategic-merge-patch+json", &mistake),
                ("PATCH", &item, "apply-patch+yaml", &mistake),
                ("PATCH", &item, "json-patch+json", &replace),
            ] {
                let path = format!("{path}?dryRun=All&fieldManager=m&fieldValidation=Strict");
                let (media, body) = (format!("application/{media}"), body.to_string());
                let reply = send(server.port(), method, &path, &media, body.as_bytes()).expect("an answer");
                if reply.status >= 400 && reply.text().contains(MARKER) {
                    quoted += 1;
                    let report = report(&server);
                    assert!(!report.contains(MARKER), "{method} {media} {body}: {report}");
                }
            }
        }
    }
    let swapped = json!({"metadata": {"name": "b"}, "stringData": {format!("{MARKER}/a"): "password"}});
    assert!(server.request("POST", SECRETS, Some(&swapped)).text().contains(MARKER));
    assert!(quoted > 100, "only {quoted} responses quote the marker");
    assert!(report(&server).contains("refusedRequests"));
    assert_no_record_has_marker(&server, &collector);
}

fn rules(resource: &str) -> Value {
    json!([{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}])
}

fn client_config(webhook: &Webhook) -> Value {
    json!({"url": format!("https://localhost:{}/", webhook.port()), "caBundle": webhook.bundle()})
}

fn add_policy(server: &Server, resource: &str, validation: &Value) {
    let spec = json!({"matchConstraints": {"resourceRules": rules(resource)}, "validations": [validation]});
    let metadata = json!({"name": resource});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicies"), json!({"metadata": metadata, "spec": spec}));
    let spec = json!({"policyName": resource, "validationActions": ["Deny", "Audit"]});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicybindings"), json!({"metadata": metadata, "spec": spec}));
}

fn add_webhook(server: &Server, resource: &str, webhook: &Webhook) {
    let hook = json!({"name": "echo.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": client_config(webhook), "rules": rules(resource)});
    let configuration = json!({"metadata": {"name": resource}, "webhooks": [hook]});
    server.made(&format!("{ADMISSION}/validatingwebhookconfigurations"), configuration);
}

#[test]
fn echoes_leave_no_values() {
    let collector = Collector::start(0);
    let server = audited("Metadata", &collector);
    let denying = Webhook::start(&["localhost"], |review| {
        let mut answer = kube_rs::deny(&review, MARKER);
        let details = json!({"name": MARKER, "causes": [{"reason": MARKER, "message": MARKER, "field": "data"}]});
        answer["response"]["status"] = json!({"code": 500, "message": MARKER, "reason": MARKER, "details": details});
        Answer::Json(answer)
    });
    let echoing = Webhook::start(&["localhost"], |review| Answer::Raw(500, review.to_string()));
    add_webhook(&server, "secrets", &denying);
    let pin = "object.metadata.annotations.pin";
    add_policy(&server, "configmaps", &json!({"expression": "false", "messageExpression": format!("string({pin})")}));
    add_policy(&server, "limitranges", &json!({"expression": format!("{{'a': true}}[{pin}]")}));
    let versions = ["v1", "v2"].map(|name| crd::version(name, name == "v1", json!({"type": "object"})));
    let mut definition = crd::definition("safes.example.com", "Safe", "Cluster", &versions);
    definition["spec"]["conversion"] = json!({"strategy": "Webhook",
        "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": client_config(&echoing)}});
    server.made(CRDS, definition);

    let object = json!({"metadata": {"name": "a", "annotations": {"pin": MARKER}}});
    let safe = json!({"apiVersion": "example.com/v1", "kind": "Safe", "metadata": object["metadata"]});
    server.made("/apis/example.com/v1/safes", safe);
    for (method, path, body) in [
        ("POST", SECRETS, Some(&object)),
        ("POST", MAPS, Some(&object)),
        ("POST", "/api/v1/namespaces/default/limitranges", Some(&object)),
        ("GET", "/apis/example.com/v2/safes/a", None),
    ] {
        for _ in 0..10 {
            let reply = server.request(method, path, body);
            assert!(reply.status >= 400 && reply.text().contains(MARKER), "{path}: {}", reply.text());
        }
    }
    let report = report(&server);
    assert!(report.contains("ConversionWebhook") && report.contains("AdmissionWebhook"), "{report}");
    assert!(!report.contains(MARKER), "{report}");
    let status = &last_event(&server, SECRETS)["responseStatus"];
    assert_eq!((&status["code"], &status["details"]), (&json!(500), &json!({"causes": [{"field": "data"}]})));
    assert!(status["message"].to_string().contains("webhook echo.example.com"), "{status}");
    assert_no_record_has_marker(&server, &collector);
}

#[test]
fn level_and_source_decide_what_is_audited() {
    let collector = Collector::start(0);
    let denying = Webhook::start(&["localhost"], |review| Answer::Json(kube_rs::deny(&review, "ask the owner")));
    let named = json!({"metadata": {"name": "a"}});
    let invalid = json!({"metadata": {"name": "a", "labels": {"a": "!"}}});
    for level in ["Metadata", "Request", "RequestResponse"] {
        let server = audited(level, &collector);
        add_webhook(&server, "serviceaccounts", &denying);
        add_policy(&server, "limitranges", &json!({"expression": "false", "message": "ask the owner"}));
        for (token, path, body, is_kept) in [
            ("bobtoken", "secrets", None, true),
            ("admintoken", "configmaps/absent", None, true),
            ("admintoken", "configmaps?fieldSelector=a%3Db", None, true),
            ("admintoken", "serviceaccounts", Some(&named), true),
            ("admintoken", "limitranges", Some(&named), true),
            ("admintoken", "configmaps", Some(&invalid), false),
            ("admintoken", "secrets/absent", None, false),
        ] {
            let path = format!("/api/v1/namespaces/default/{path}");
            let sent = server.ask(token, if body.is_some() { "POST" } else { "GET" }, &path, body).json();
            let status = &last_event(&server, &path)["responseStatus"];
            assert_eq!((&status["code"], &status["reason"]), (&sent["code"], &sent["reason"]), "{level} {path}");
            assert_eq!(status["message"] == sent["message"], is_kept || level == "RequestResponse", "{level} {status}");
        }
    }
}
