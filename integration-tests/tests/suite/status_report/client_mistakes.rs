//! The mistakes of clients that get a 5xx, as upstream. None is a problem of the server.

use integration_tests::{Server, raw, send};
use serde_json::json;

use super::{CRDS, MAPS, definition, expect};

const NAMESPACE: &str = "/api/v1/namespaces/default";
const JSON: &str = "application/json";
const APPLY: &str = "application/apply-patch+yaml";
const STRATEGIC: &str = "application/strategic-merge-patch+json";

/// Makes a mistake three times, which is enough for a problem.
fn check(server: &Server, what: &str, request: impl Fn() -> u16 + Sync) {
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| assert!(request() >= 500, "{what}"));
        }
    });
    assert_eq!(server.metric("apiserver_request_failures_total") as u64, 0, "{what}");
}

#[test]
fn bad_requests_are_no_problem() {
    let server = Server::start_as("1.36"); // later releases give some of them no 5xx
    let make = |plural: &str, spec| {
        server.made(&format!("{NAMESPACE}/{plural}"), json!({"metadata": {"name": "a"}, "spec": spec}));
    };
    server.made(&format!("{NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "default"}}));
    server.made(CRDS, definition("lamps", "v1"));
    make("configmaps", json!(null));
    make("endpoints", json!(null));
    make("services", json!({"type": "NodePort", "ports": [{"name": "a", "port": 80, "nodePort": 30080}]}));
    make("pods", json!({"containers": [{"name": "a", "image": "a"}]}));
    let running = br#"{"status": {"phase": "Running"}}"#;
    send(server.port(), "PATCH", &format!("{NAMESPACE}/pods/a/status"), STRATEGIC, running).expect("a response");
    for name in ["a", "b"] {
        let budget = json!({"metadata": {"name": name}, "spec": {"selector": {}}});
        server.made("/apis/policy/v1/namespaces/default/poddisruptionbudgets", budget);
    }
    for (method, path, media, body) in [
        ("PATCH", "configmaps/a?fieldManager=a", APPLY, "{apiVersion: v1, kind: ConfigMap, data: {a: 1}}"),
        ("PATCH", "configmaps/new?fieldManager=a", APPLY, "{apiVersion: v1, kind: ConfigMap, dta: {}}"),
        (
            "PATCH",
            "/apis/example.com/v1/lamps/a?fieldManager=a",
            APPLY,
            "{apiVersion: example.com/v1, kind: Lamp, metadata: {labels: {a: 1}}}",
        ),
        ("PATCH", "pods/a", STRATEGIC, r#"{"spec": {"containers": [{"image": "b"}]}}"#),
        ("PATCH", "services/a", STRATEGIC, r#"{"spec": {"ports": [{"name": "b", "port": 81, "nodePort": 30080}]}}"#),
        ("POST", "configmaps", JSON, r#"{"metadata": {"name": "b", "resourceVersion": "5"}}"#),
        ("PUT", "configmaps/a", JSON, r#"{"metadata": {"name": "a", "resourceVersion": "x"}}"#),
        ("POST", "pods/a/binding", JSON, r#"{"metadata": {"name": "a"}}"#),
        ("POST", "pods/a/eviction", JSON, r#"{"metadata": {"name": "a"}}"#),
        ("GET", "configmaps/a?resourceVersion=x", JSON, ""),
        ("GET", "configmaps?watch=1&resourceVersion=x", JSON, ""),
        ("GET", "services/a/proxy/", JSON, ""),
        ("GET", "services/a:81/proxy/", JSON, ""),
    ] {
        let path = if path.starts_with('/') { path.to_owned() } else { format!("{NAMESPACE}/{path}") };
        check(&server, &path, || {
            send(server.port(), method, &path, media, body.as_bytes()).expect("a response").status
        });
    }
    expect(&server, &[]);
}

#[test]
#[ignore = "slow"]
fn timeouts_of_clients_are_no_problem() {
    let server = Server::start();
    for target in ["?", "/a?", "/a?timeout=1ms&"] {
        let path = format!("{MAPS}{target}resourceVersion=99999999999999999");
        check(&server, &path, || server.request("GET", &path, None).status);
    }
    let stalled = format!(
        "POST {MAPS}?timeout=2s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\n\
         Connection: close\r\nContent-Length: 2\r\n\r\n{{"
    );
    check(&server, "a stalled upload", || raw(server.port(), stalled.as_bytes()).expect("a response").status);
    expect(&server, &[]);
}
