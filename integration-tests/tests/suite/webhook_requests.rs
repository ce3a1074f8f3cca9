//! What admission webhooks are told, how they are reached, and what becomes of unusual patches.

use integration_tests::{Answer, Kubelet, Proxy, Server, Webhook, own_address, raw};
use serde_json::{Value, json};

use crate::kube_rs;

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";

/// Starts a webhook that allows everything, with the patch that `patch` builds from the request.
fn patching(patch: impl Fn(&Value) -> Value + Send + Sync + 'static) -> (Webhook, Value) {
    let webhook =
        Webhook::start(&["127.0.0.1"], move |review| Answer::Json(kube_rs::patch(&review, patch(&review["request"]))));
    let target = json!({"url": format!("https://127.0.0.1:{}/hook/", webhook.port()), "caBundle": webhook.bundle()});
    (webhook, target)
}

fn configure(server: &Server, name: &str, target: &Value, (operation, resources): (&str, &[&str]), condition: &str) {
    let hook = json!({
        "name": "a.b.c", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": target,
        "rules": [{"operations": [operation], "apiGroups": [""], "apiVersions": ["v1"], "resources": resources}],
        "matchConditions": [{"name": "only", "expression": condition}],
    });
    create(server, CONFIGURATIONS, &json!({"metadata": {"name": name}, "webhooks": [hook]}));
}

fn create(server: &Server, path: &str, object: &Value) -> Value {
    let made = server.request("POST", path, Some(object));
    assert_eq!(made.status, 201, "{}", made.text());
    made.json()
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {}})
}

#[test]
#[ignore = "needs a network address"]
fn webhook_requests() {
    // A node's proxy refuses loopback addresses, so it reaches the kubelet by another one.
    let kubelet = Kubelet::start(0);
    let port = kubelet.port();
    let (_proxy, address) = Proxy::serve_tcp(move |_| Some(format!("127.0.0.1:{port}")));
    let mut server = Server::prepare();
    server.set_env("HTTPS_PROXY", &address);
    server.set_arguments(&[Kubelet::UNVERIFIED]);
    server.run();
    namespace_is_its_own_namespace(&server);
    damaged_managers_are_restored(&server);
    own_service_is_called_locally(&server);
    connect_options_are_patched(&server, &kubelet);
}

fn namespace_is_its_own_namespace(server: &Server) {
    let (webhook, target) =
        patching(|request| json!([{"op": "add", "path": "/metadata/labels/told", "value": request["namespace"]}]));
    configure(server, "namespaces", &target, ("CREATE", &["namespaces"]), "request.namespace == 'new'");
    assert_eq!(create(server, "/api/v1/namespaces?timeout=9s", &named("new"))["metadata"]["labels"]["told"], "new");
    let line = webhook.request_line();
    let told = line.strip_prefix("/hook?timeout=").and_then(|rest| rest.strip_suffix("s HTTP/2.0")?.parse::<u8>().ok());
    assert!(told.is_some_and(|seconds| seconds <= 9), "{line}");
}

fn damaged_managers_are_restored(server: &Server) {
    let (_webhook, target) = patching(|request| match request["name"].as_str() {
        Some("cleared") => json!([{"op": "replace", "path": "/metadata/managedFields", "value": []}]),
        _ => json!([{"op": "remove", "path": "/metadata/managedFields/0/apiVersion"}]),
    });
    configure(server, "secrets", &target, ("CREATE", &["secrets"]), "true");
    let warning = "299 - \".metadata.managedFields was in an invalid state after admission; this could be caused by an \
                   outdated mutating admission controller; please fix your requests: apiVersion must not be empty\"";
    for (name, version, expect) in [("damaged", json!("v1"), Some(warning)), ("cleared", Value::Null, None)] {
        let made = server.request("POST", "/api/v1/namespaces/default/secrets", Some(&named(name)));
        assert_eq!((made.status, &made.json()["metadata"]["managedFields"][0]["apiVersion"]), (201, &version));
        assert_eq!(made.headers.iter().find(|(name, _)| name == "warning").map(|(_, text)| text.as_str()), expect);
    }
}

fn own_service_is_called_locally(server: &Server) {
    // Only a caller that may create nodes gets as far as the complaint about the body.
    let target = json!({"service": {"namespace": "default", "name": "kubernetes", "path": "/api/v1/nodes"}});
    configure(server, "own", &target, ("CREATE", &["configmaps"]), "request.name == 'local'");
    let refused = server.request("POST", "/api/v1/namespaces/default/configmaps", Some(&named("local")));
    assert!(refused.status == 500 && refused.text().contains("cannot be handled as a Node"), "{}", refused.text());
}

fn connect_options_are_patched(server: &Server, kubelet: &Kubelet) {
    for (name, address) in [("n", "127.0.0.1".to_owned()), ("far", own_address())] {
        let status = json!({
            "addresses": [{"type": "InternalIP", "address": address}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet.port()}},
        });
        create(server, "/api/v1/nodes", &json!({"metadata": {"name": name}, "status": status}));
    }
    create(server, "/api/v1/namespaces/default/serviceaccounts", &named("default"));
    let spec = json!({"nodeName": "n", "containers": [{"name": "c", "image": "i"}, {"name": "d", "image": "i"}]});
    create(server, "/api/v1/namespaces/default/pods", &json!({"metadata": {"name": "p"}, "spec": spec}));
    let (_webhook, target) = patching(|request| match request["subResource"].as_str() {
        Some("proxy") => json!([{"op": "replace", "path": "/path", "value": "/containerLogs/a b"}]),
        _ => json!([
            {"op": "replace", "path": "/command", "value": ["echo", "a&b"]},
            {"op": "add", "path": "/container", "value": "d"},
            {"op": "add", "path": "/unknown", "value": 1},
        ]),
    });
    configure(server, "connect", &target, ("CONNECT", &["pods/exec", "nodes/proxy"]), "true");
    assert_eq!(server.request("GET", "/api/v1/nodes/far/proxy/other", None).text(), "one line\nanother line\n");
    let exec = "POST /api/v1/namespaces/default/pods/p/exec?command=true&stdout=1 HTTP/1.1\r\nHost: localhost\r\n\
                Authorization: Bearer admintoken\r\nConnection: Upgrade, close\r\nUpgrade: other\r\n\r\n";
    raw(server.port(), exec.as_bytes()).expect("an answer");
    assert_eq!(
        kubelet.asked(),
        ["GET /containerLogs/a%20b", "POST /exec/default/p/d?command=echo&command=a%26b&output=1"]
    );
}
