//! Authentication, authorization and admission while the objects they depend on are not loaded or not readable.

use integration_tests::{Etcd, Reply, Server, Watch};
use serde_json::{Value, json};

const DEFAULT: &str = "/api/v1/namespaces/default";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const BOOTSTRAP_TOKEN: &str = "abcdef.0123456789abcdef";

/// Starts a server on which bob, bootstrap tokens and the service account `robot` may list config maps, and returns the
/// account's token.
fn start(etcd: &Etcd) -> (Server, String) {
    let mut server = Server::prepare();
    server.set_version("1.36"); // so that a start does not wait for etcd
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url()), "--enable-bootstrap-token-auth"]);
    server.run();
    server.made(&format!("{DEFAULT}/serviceaccounts"), json!({"metadata": {"name": "robot"}}));
    let token = server.made(&format!("{DEFAULT}/serviceaccounts/robot/token"), json!({"spec": {}}));
    let secret = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"}});
    server.made("/api/v1/namespaces/kube-system/secrets", secret);
    let rules = json!([{"verbs": ["list"], "apiGroups": [""], "resources": ["configmaps"]}]);
    server.made(&format!("{RBAC}/roles"), json!({"metadata": {"name": "reader"}, "rules": rules}));
    let binding = json!({"metadata": {"name": "reader"}, "roleRef": {"kind": "Role", "name": "reader"}, "subjects": [
        {"kind": "User", "name": "bob"}, {"kind": "Group", "name": "system:bootstrappers"},
        {"kind": "ServiceAccount", "name": "robot"}]});
    server.made(&format!("{RBAC}/rolebindings"), binding);
    (server, token["status"]["token"].as_str().expect("a token").to_owned())
}

fn config_map() -> Value {
    json!({"metadata": {"generateName": "made-"}})
}

fn asks_to_retry(reply: &Reply) -> bool {
    matches!(reply.status, 429 | 503) && reply.headers.iter().any(|(name, _)| name == "retry-after")
}

#[test]
#[ignore = "needs etcd"]
fn nothing_is_decided_before_etcd_answers() {
    let mut etcd = Etcd::start();
    let (mut server, token) = start(&etcd);
    let policy = json!({"metadata": {"name": "never"}, "spec": {"validations": [{"expression": "false"}], "matchConstraints": {
        "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}]}}});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicies"), policy);
    let binding =
        json!({"metadata": {"name": "never"}, "spec": {"policyName": "never", "validationActions": ["Deny"]}});
    server.made(&format!("{ADMISSION}/validatingadmissionpolicybindings"), binding);
    server.kill();
    etcd.kill();
    server.run_until(|line| line.contains("serving"));

    let token_review = json!({"spec": {"token": token}});
    let access_review = json!({"spec": {"user": "bob",
        "resourceAttributes": {"verb": "list", "resource": "configmaps", "namespace": "default"}}});
    let requests = [
        (token.as_str(), "GET", MAPS, None, 200),
        (BOOTSTRAP_TOKEN, "GET", MAPS, None, 200),
        ("bobtoken", "GET", MAPS, None, 200),
        ("bobtoken", "GET", "/api/v1/secrets", None, 403),
        ("admintoken", "POST", MAPS, Some(config_map()), 422),
        ("admintoken", "POST", "/apis/authentication.k8s.io/v1/tokenreviews", Some(token_review), 201),
        ("admintoken", "POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", Some(access_review), 201),
    ];
    let server = &server;
    std::thread::scope(|scope| {
        for (token, method, path, body, _) in &requests {
            scope.spawn(move || {
                let reply = server.ask(token, method, path, body.as_ref());
                assert!(asks_to_retry(&reply), "{method} {path}: {}", reply.text());
            });
        }
    });
    assert_eq!(server.ask("unknown", "GET", MAPS, None).status, 401);
    // The caches sync one after another, and the first final answer has to be the right one.
    std::thread::scope(|scope| {
        for (token, method, path, body, expected) in &requests {
            scope.spawn(move || {
                server.in_the_end(path, || {
                    let reply = server.ask(token, method, path, body.as_ref());
                    let is_final = !matches!(reply.status, 429 | 503 | 504);
                    assert!(!is_final || reply.status == *expected, "{method} {path}: {}", reply.text());
                    let status = &reply.json()["status"];
                    assert!(reply.status != 201 || status["authenticated"] == true || status["allowed"] == true);
                    is_final
                });
            });
        }
        etcd.run();
    });
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_objects_are_not_absent() {
    let etcd = Etcd::start();
    let (server, token) = start(&etcd);
    let list = |token: &str| server.ask(token, "GET", MAPS, None);
    let create = || server.request("POST", MAPS, Some(&config_map()));
    let cases: [(&str, &dyn Fn() -> Reply); 8] = [
        ("secrets/kube-system/bootstrap-token-abcdef", &|| list(BOOTSTRAP_TOKEN)),
        ("serviceaccounts/default/robot", &|| list(&token)),
        ("roles/default/reader", &|| list("bobtoken")),
        ("rolebindings/default/reader", &|| list("bobtoken")),
        ("validatingwebhookconfigurations/guard", &create),
        ("validatingadmissionpolicybindings/guard", &create),
        ("resourcequotas/default/guard", &create),
        ("namespaces/default", &create),
    ];
    for (place, request) in cases {
        let key = format!("/registry/{place}");
        let before = etcd.get(&key);
        etcd.put(&key, b"k8s:enc:aescbc:v1:lost:data");
        if place.starts_with("secrets") {
            // A token that is accepted stays so for ten seconds, so the cache has to know first.
            let path = "/api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef?resourceVersion=0";
            server.in_the_end(place, || server.request("GET", path, None).status == 500);
        }
        server.in_the_end(place, || {
            let reply = request();
            assert!(reply.status < 300 || asks_to_retry(&reply), "{place}: {}", reply.text());
            asks_to_retry(&reply)
        });
        match before {
            Some(value) => etcd.put(&key, &value),
            None => etcd.delete(&key),
        }
        server.in_the_end(place, || request().status < 300);
    }
    assert!(server.metric(r#"apiserver_storage_decode_errors_total{group="",resource="secrets"}"#) >= 1.0);
}

#[test]
#[ignore = "needs etcd"]
fn service_range_that_is_unreadable_is_not_full() {
    let etcd = Etcd::start();
    let (server, _) = start(&etcd);
    etcd.put("/registry/servicecidrs/kubernetes", b"damaged");
    let service = json!({"metadata": {"generateName": "web-"}, "spec": {"ports": [{"port": 80}]}});
    server.in_the_end("the range is unreadable", || {
        let reply = server.request("POST", &format!("{DEFAULT}/services"), Some(&service));
        assert!(reply.status == 201 || asks_to_retry(&reply), "{}", reply.text());
        reply.status != 201
    });
}

#[test]
#[ignore = "needs etcd"]
fn watch_does_not_report_an_unreadable_object_as_deleted() {
    let etcd = Etcd::start();
    let (server, _) = start(&etcd);
    let first = server.made(MAPS, json!({"metadata": {"name": "first"}}));
    let version = first["metadata"]["resourceVersion"].as_str().expect("a version");
    let mut watch = Watch::open(server.port(), &format!("{MAPS}?watch=1&resourceVersion={version}")).expect("a watch");
    etcd.put("/registry/configmaps/default/first", b"k8s:enc:aescbc:v1:lost:data");
    server.made(MAPS, json!({"metadata": {"name": "second"}}));
    let event = watch.next_event().expect("an event");
    assert_eq!((&event["type"], &event["object"]["metadata"]["name"]), (&json!("ADDED"), &json!("second")));
}
