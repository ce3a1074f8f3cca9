//! What is not loaded, not seen yet or not readable is never reported as missing.

use integration_tests::{Etcd, Server, raw, send};
use serde_json::{Value, json};

use super::{API_SERVICE_KEYS, API_SERVICES, CRD_KEYS, CRDS, Lag, code, crd, patch, server_on, widget, widgets};

/// Builds an APIService whose server does not exist.
fn api_service(group: &str) -> Value {
    json!({"metadata": {"name": format!("v1.{group}")}, "spec": {"group": group, "version": "v1",
        "groupPriorityMinimum": 1, "versionPriority": 1, "service": {"namespace": "default", "name": "none"}}})
}

/// Paths, and a word that their responses have once the server is loaded.
const COMPLETE: [(&str, &str); 8] = [
    ("/apis/a.test/v1/widgets/w", "Widget"),
    ("/apis/a.test/v1", "widgets"),
    ("/apis/a.test", "a.test/v1"),
    ("/apis/remote.test", "remote.test/v1"),
    ("/apis", "a.test"),
    ("/apis", "remote.test"),
    ("/openapi/v3", "a.test"),
    ("/", "a.test"),
];

fn fill(server: &Server) {
    server.made(CRDS, crd("a.test"));
    server.made(&widgets("a.test"), widget("a.test", "w"));
    server.made(API_SERVICES, api_service("remote.test"));
}

/// Polls a starting server until it answers every path, and checks that no answer is wrong.
fn check_start(server: &Server) {
    server.in_the_end("complete answers", || {
        let is_complete = |(path, word): &(&str, &str)| {
            let Ok(reply) = send(server.port(), "GET", path, "", b"") else { return false };
            let is_complete = reply.status == 200 && reply.text().contains(word);
            assert!(is_complete || [429, 503].contains(&reply.status), "{path}: {} {}", reply.status, reply.text());
            is_complete
        };
        COMPLETE.into_iter().filter(is_complete).count() == COMPLETE.len()
    });
}

#[test]
fn restart_hides_nothing() {
    let mut server = Server::start();
    fill(&server);
    for n in 0..30 {
        server.made(CRDS, crd(&format!("g{n}.test")));
    }
    for _ in 0..3 {
        server.kill();
        server.run_until(|_| true);
        check_start(&server);
    }
}

#[test]
#[ignore = "needs etcd"]
fn start_before_etcd_hides_nothing() {
    let mut etcd = Etcd::start();
    let mut server = server_on(&etcd.url());
    fill(&server);
    server.kill();
    etcd.kill();
    server.run_until(|_| true);
    server.in_the_end("listening", || send(server.port(), "GET", "/version", "", b"").is_ok());
    let others = ["/apis/remote.test/v1/things/x", "/apis/apps/v9", "/openapi/v2", "/openapi/v3/apis/a.test/v1"];
    for path in COMPLETE.map(|(path, _)| path).into_iter().chain(others) {
        let reply = server.request("GET", path, None);
        assert_eq!((reply.status, &reply.json()["details"]["retryAfterSeconds"]), (503, &json!(1)), "{path}");
    }
    for (path, expect) in [("/api/v1", 200), ("/apis/apps/v1", 200), ("/apis/apps/v1/things", 404), ("/things", 404)] {
        assert_eq!(code(&server, "GET", path), expect, "{path}");
    }
    etcd.run();
    check_start(&server);
    assert_eq!(code(&server, "GET", &widgets("b.test")), 404);
}

#[test]
#[ignore = "needs etcd"]
fn lagging_replica_finds_new_params() {
    let etcd = Etcd::start();
    let lag = Lag::to(&etcd);
    let (first, lagging) = (server_on(&etcd.url()), server_on(&lag.url));
    let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic";
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]});
    let policy = json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]});
    first.made(&format!("{policies}ies"), json!({"metadata": {"name": "p"}, "spec": policy}));
    let binding = json!({"policyName": "p", "validationActions": ["Deny"],
        "paramRef": {"name": "param", "parameterNotFoundAction": "Allow"}});
    first.made(&format!("{policies}ybindings"), json!({"metadata": {"name": "p"}, "spec": binding}));
    let add_param = |namespace: &str| {
        first.made(&format!("/api/v1/namespaces/{namespace}/configmaps"), json!({"metadata": {"name": "param"}}));
    };
    let create = |namespace: &str| {
        let path = format!("/api/v1/namespaces/{namespace}/secrets?dryRun=All");
        lagging.request("POST", &path, Some(&json!({"metadata": {"name": "s"}}))).status
    };
    add_param("kube-public");
    lagging.in_the_end("the policy is enforced", || create("kube-public") == 422);
    assert_eq!(create("default"), 201);
    lag.set(100);
    add_param("default");
    assert_eq!(create("default"), 422);
}

#[test]
#[ignore = "needs etcd"]
fn lagging_replica_confirms_a_miss() {
    let etcd = Etcd::start();
    let lag = Lag::to(&etcd);
    let (first, lagging) = (server_on(&etcd.url()), server_on(&lag.url));
    lag.set(100);
    for (group, path) in
        [("a.test", "/apis/a.test/v1"), ("b.test", "/apis/b.test"), ("c.test", "/openapi/v3/apis/c.test/v1")]
    {
        first.made(CRDS, crd(group));
        assert_eq!(code(&lagging, "GET", path), 200, "{path}");
    }
    first.made(CRDS, crd("d.test"));
    first.made(&widgets("d.test"), widget("d.test", "w"));
    let labeled = patch(&lagging, "/apis/d.test/v1/widgets/w", json!({"metadata": {"labels": {"a": "b"}}}));
    assert_eq!(labeled["spec"], json!({"size": 1}));

    let mut versions = crd("d.test")["spec"]["versions"].clone();
    versions[0]["subresources"] = json!({"status": {}});
    patch(&first, &format!("{CRDS}/widgets.d.test"), json!({"spec": {"versions": versions}}));
    assert_eq!(code(&lagging, "GET", "/apis/d.test/v1/widgets/w/status"), 200);

    first.made(API_SERVICES, api_service("remote.test"));
    assert_eq!(code(&lagging, "GET", "/apis/remote.test/v1/things/x"), 503);
    for path in ["/apis/d.test/v1/gadgets", "/apis/d.test/v2/widgets", "/apis/d.test/v2", "/apis/e.test"] {
        assert_eq!(code(&lagging, "GET", path), 404, "{path}");
    }
}

#[test]
fn restored_crds_are_served_at_once() {
    let server = Server::start();
    let groups: Vec<String> = (0..20).map(|n| format!("g{n:02}.test")).collect();
    for group in &groups {
        server.made(CRDS, crd(group));
        server.made(&widgets(group), widget(group, "w"));
    }
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    assert_eq!(code(&server, "DELETE", CRDS), 200);
    server.in_the_end("deleted", || groups.iter().all(|group| code(&server, "GET", &widgets(group)) == 404));
    let restored = send(server.port(), "PUT", "/debug/storage/snapshot", "application/octet-stream", &snapshot);
    assert_eq!(restored.expect("an answer").status, 200);
    for group in groups.iter().rev() {
        let found = server.request("GET", &format!("{}/w", widgets(group)), None);
        assert_eq!((found.status, &found.json()["spec"]), (200, &json!({"size": 1})), "{group}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_definitions_are_not_missing() {
    let etcd = Etcd::start();
    let mut server = server_on(&etcd.url());
    fill(&server);
    for group in ["b.test", "c.test"] {
        server.made(CRDS, crd(group));
        server.in_the_end("registered", || code(&server, "GET", &format!("{API_SERVICES}/v1.{group}")) == 200);
    }
    server.kill();
    let intact = etcd.get(&format!("{CRD_KEYS}/widgets.b.test")).expect("stored");
    etcd.put(&format!("{CRD_KEYS}/widgets.b.test"), b"damaged");
    let without_spec = br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1","metadata":{}}"#;
    etcd.put(&format!("{CRD_KEYS}/widgets.c.test"), without_spec);
    etcd.put(&format!("{API_SERVICE_KEYS}/v1.remote.test"), b"damaged");
    server.run();

    // Registration has now examined every APIService.
    for group in ["b.test", "c.test", "remote.test"] {
        assert!(etcd.get(&format!("{API_SERVICE_KEYS}/v1.{group}")).is_some(), "{group}");
        assert_eq!(code(&server, "GET", &format!("{}/w", widgets(group))), 503, "{group}");
        assert_eq!(code(&server, "GET", &format!("/apis/{group}/v1")), 503, "{group}");
    }
    let request = "GET /apis HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\
                   Accept: application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList\r\n\r\n";
    let discovery = raw(server.port(), request.as_bytes()).expect("an answer").json();
    let remote = discovery["items"].as_array().into_iter().flatten().find(|g| g["metadata"]["name"] == "remote.test");
    assert_eq!(remote.expect("listed")["versions"][0]["freshness"], "Stale");
    assert_eq!(code(&server, "GET", "/apis/a.test/v1/widgets/w"), 200);
    assert_eq!(code(&server, "GET", &widgets("d.test")), 404);

    etcd.put(&format!("{CRD_KEYS}/widgets.b.test"), &intact);
    assert_eq!(code(&server, "GET", &widgets("b.test")), 200);
}
