//! Requests that keep being refused are listed as facts.

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

use super::{MAPS, change, printed, report, run, symptoms::client_config};
use crate::kube_rs;

const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn repeat(server: &Server, times: usize, [token, method, path]: [&str; 3], body: &Value, code: u16) {
    for _ in 0..times {
        let reply = server.ask(token, method, path, Some(body).filter(|body| !body.is_null()));
        assert_eq!(reply.status, code, "{}", reply.text());
    }
}

/// Returns the user, verb, resource, refuser and code of each entry.
fn entries(server: &Server) -> Value {
    let report = report(server);
    let listed = report["refusedRequests"].as_array().into_iter().flatten();
    let mut rows =
        Vec::from_iter(listed.map(|it| json!(["user", "verb", "resource", "refusedBy", "code"].map(|key| &it[key]))));
    rows.sort_by_key(Value::to_string);
    rows.into()
}

#[test]
fn lost_permission_is_listed() {
    let server = Server::start();
    repeat(&server, 9, ["bobtoken", "GET", SECRETS], &Value::Null, 403);
    assert!(report(&server).get("refusedRequests").is_none());
    repeat(&server, 3, ["bobtoken", "GET", SECRETS], &Value::Null, 403);
    repeat(&server, 10, ["bobtoken", "GET", "/apis/apps/v1/namespaces/a/deployments/b/scale"], &Value::Null, 403);
    repeat(&server, 50, ["bobtoken", "GET", "/version"], &Value::Null, 200);
    let expected = json!([["bob", "get", "deployments.apps/scale", null, 403], ["bob", "list", "secrets", null, 403]]);
    assert_eq!(entries(&server), expected);
    assert!(run(&server, &[]).status.success());
    let text = printed(&server, "text");
    assert!(text.starts_with("No problems found, but some requests keep being refused."), "{text}");
    for output in [text, printed(&server, "html")] {
        assert!(output.contains("12 times in the last 20m") && output.contains("cannot list resource"), "{output}");
    }
}

#[test]
fn ordinary_answers_are_not_listed() {
    let server = Server::start();
    let named = json!({"metadata": {"name": "a"}});
    server.made(MAPS, named.clone());
    server.made("/api/v1/namespaces", named.clone());
    change(&server, "DELETE", "/api/v1/namespaces/a", None);
    server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "default"}}));
    let pod = "/api/v1/namespaces/default/pods/a";
    let spec = json!({"containers": [{"name": "a", "image": "a"}]});
    server.made("/api/v1/namespaces/default/pods", json!({"metadata": {"name": "a"}, "spec": spec}));
    change(&server, "PATCH", &format!("{pod}/status"), Some(json!({"status": {"phase": "Running"}})));
    let budget = json!({"metadata": {"name": "a"}, "spec": {"selector": {}, "minAvailable": 1}});
    server.made("/apis/policy/v1/namespaces/default/poddisruptionbudgets", budget);
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "a"}});

    repeat(&server, 12, ["admintoken", "GET", &format!("{MAPS}/b")], &Value::Null, 404);
    repeat(&server, 12, ["admintoken", "POST", MAPS], &named, 409);
    repeat(&server, 12, ["admintoken", "POST", &format!("{pod}/eviction")], &eviction, 429);
    repeat(&server, 12, ["admintoken", "POST", "/api/v1/namespaces/a/configmaps"], &named, 403);
    repeat(&server, 12, ["stranger", "GET", MAPS], &Value::Null, 401);
    repeat(&server, 12, ["", "GET", MAPS], &Value::Null, 403);
    assert_eq!(entries(&server), json!([]));
}

#[test]
fn invalid_values_are_not_quoted() {
    let server = Server::start();
    server.made(MAPS, json!({"metadata": {"name": "a"}, "data": {"password": "hunter2"}}));
    repeat(&server, 10, ["admintoken", "PATCH", &format!("{MAPS}/a")], &json!({"data": {"port": 1}}), 422);
    repeat(
        &server,
        10,
        ["admintoken", "POST", MAPS],
        &json!({"metadata": {"name": "b", "labels": {"a": "hunter2!"}}}),
        422,
    );
    let text = printed(&server, "text");
    assert!(text.contains("422: Invalid at metadata.labels;"), "{text}");
    assert!(text.contains("patch configmaps") && !text.contains("hunter2"), "{text}");
}

#[test]
fn kubelet_is_judged_by_object() {
    let mut server = Server::prepare();
    server.add_tokens("kubelet,system:node:a,a,system:nodes\n");
    server.run();
    let get = |number| format!("/api/v1/namespaces/default/pods/gone-{number}");
    (0..30).for_each(|number| repeat(&server, 2, ["kubelet", "GET", &get(number)], &Value::Null, 403));
    assert_eq!(entries(&server), json!([]));
    repeat(&server, 8, ["kubelet", "GET", &get(0)], &Value::Null, 403);
    assert_eq!(entries(&server), json!([["system:node:a", "get", "pods", null, 403]]));
}

#[test]
fn refuser_is_named() {
    let server = Server::start();
    let denying = Webhook::start(&["localhost"], |review| {
        let message = format!("<b>\x1b[2J Bearer hunter2 {}", review["request"]["object"]["data"]);
        Answer::Json(kube_rs::deny(&review, &message))
    });
    let allowing = kube_rs::allowing(&["localhost"]);
    let rules = |resource| json!([{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]}]);
    for (kind, resource) in [("mutating", "secrets"), ("validating", "configmaps")] {
        let hooks = [("allows", &allowing), (kind, &denying), ("later", &denying)].map(|(name, webhook)| {
            json!({"name": format!("{name}.example.com"), "admissionReviewVersions": ["v1"], "sideEffects": "None",
                "clientConfig": client_config(webhook), "rules": rules(resource)})
        });
        server.made(
            &format!("{ADMISSION}/{kind}webhookconfigurations"),
            json!({"metadata": {"name": "a"}, "webhooks": hooks}),
        );
    }
    let mutations =
        json!([{"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/absent'}]"}}]);
    for (kind, resource, mut spec, mut binding) in [
        (
            "validating",
            "serviceaccounts",
            json!({"validations": [{"expression": "false"}]}),
            json!({"validationActions": ["Deny"]}),
        ),
        ("mutating", "limitranges", json!({"mutations": mutations, "reinvocationPolicy": "Never"}), json!({})),
    ] {
        (spec["matchConstraints"], binding["policyName"]) = (json!({"resourceRules": rules(resource)}), kind.into());
        server.made(&format!("{ADMISSION}/{kind}admissionpolicies"), json!({"metadata": {"name": kind}, "spec": spec}));
        server.made(
            &format!("{ADMISSION}/{kind}admissionpolicybindings"),
            json!({"metadata": {"name": "a"}, "spec": binding}),
        );
    }
    let quota = json!({"metadata": {"name": "a"}, "spec": {"hard": {"count/endpoints": "0"}}});
    server.made("/api/v1/namespaces/default/resourcequotas", quota.clone());
    let used = json!({"status": {"hard": quota["spec"]["hard"], "used": quota["spec"]["hard"]}});
    change(&server, "PATCH", "/api/v1/namespaces/default/resourcequotas/a/status", Some(used));
    for (resource, code) in
        [("endpoints", 403), ("secrets", 400), ("configmaps", 400), ("serviceaccounts", 422), ("limitranges", 403)]
    {
        let data = json!({"a": if resource == "secrets" { "aHVudGVy" } else { "harmless" }});
        let object = json!({"metadata": {"name": "a"}, "data": data});
        repeat(&server, 10, ["admintoken", "POST", &format!("/api/v1/namespaces/default/{resource}")], &object, code);
    }
    let expected = json!([
        ["admin", "create", "configmaps", "webhook validating.example.com", 400],
        ["admin", "create", "endpoints", "plugin ResourceQuota", 403],
        ["admin", "create", "limitranges", "policy mutating", 403],
        ["admin", "create", "secrets", "webhook mutating.example.com", 400],
        ["admin", "create", "serviceaccounts", "policy validating", 422],
    ]);
    assert_eq!(entries(&server), expected);
    for output in ["text", "json", "html"].map(|format| printed(&server, format)) {
        assert!(!output.contains("harmless") && !output.contains('\x1b'), "{output}");
        assert!(!output.contains("aHVudGVy") && !output.contains("hunter2"), "{output}");
    }
}

#[test]
fn missing_authorization_is_noted() {
    assert!(!printed(&Server::start(), "text").contains("Authorization"));
    let mut server = Server::prepare();
    server.set_arguments(&["--authorization-mode=AlwaysAllow"]);
    server.run();
    let output = run(&server, &[]);
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("Authorization off"),
        "{output:?}"
    );
}
