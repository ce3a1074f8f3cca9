//! `--record-refusals` and `/debug/refusals`.

use integration_tests::{Server, raw};
use serde_json::{Value, json};

const PAGE: &str = "/debug/refusals";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn recording(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[&["--record-refusals"][..], arguments].concat());
    server.use_default_controllers();
    server.run();
    server
}

fn allow_bob(server: &Server, rules: Value) {
    let path = "/apis/rbac.authorization.k8s.io/v1";
    server.made(&format!("{path}/clusterroles"), json!({"metadata": {"name": "bob"}, "rules": rules}));
    let (role, subjects) = (json!({"kind": "ClusterRole", "name": "bob"}), json!([{"kind": "User", "name": "bob"}]));
    let binding = json!({"metadata": {"name": "bob"}, "roleRef": role, "subjects": subjects});
    server.made(&format!("{path}/clusterrolebindings"), binding);
}

fn take_lines(server: &Server) -> Vec<String> {
    server.request("DELETE", &format!("{PAGE}?format=text"), None).text().lines().map(str::to_owned).collect()
}

#[test]
fn refusals_are_listed_once_for_administrators() {
    let server = recording(&[]);
    let scale = "/apis/apps/v1/namespaces/default/deployments/web/scale";
    for path in [scale, "/api/v1/nodes", scale, PAGE, "/api/v1/namespaces/a%0Ab/pods"] {
        assert_eq!(server.ask("bobtoken", "GET", path, None).status, 403, "{path}");
    }
    let message = "bob cannot get deployments.apps/scale named web in the namespace default (2 times)";
    let first = json!({
        "user": "bob", "verb": "get", "group": "apps", "resource": "deployments", "subresource": "scale",
        "namespace": "default", "name": "web", "path": "", "reason": "", "count": 2, "message": message,
    });
    let all = server.request("GET", PAGE, None).json();
    assert_eq!((&all["items"][0], &all["dropped"]), (&first, &json!(0)), "{all}");
    assert_eq!(server.ask("bobtoken", "DELETE", PAGE, None).status, 403);
    let others = [
        "bob cannot list nodes",
        "bob cannot get /debug/refusals",
        "bob cannot list pods in the namespace a\\nb",
        "bob cannot delete /debug/refusals",
    ];
    assert_eq!(take_lines(&server), [&[message][..], &others].concat());
    assert_eq!(server.request("GET", PAGE, None).json(), json!({"items": [], "dropped": 0}));
    server.in_the_end("the refusal is logged", || server.log().contains("request refused: bob cannot list nodes"));
    assert_eq!(server.log().matches("request refused: bob cannot get deployments").count(), 1);
}

#[test]
fn questions_are_not_refusals() {
    let server = recording(&[]);
    let rule = json!({"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"]});
    allow_bob(&server, json!([rule, {"apiGroups": ["*"], "resources": ["roles"], "verbs": ["create"]}]));
    let attributes = json!({"verb": "get", "resource": "secrets"});
    let reviews = "/apis/authorization.k8s.io/v1";
    let own = json!({"spec": {"resourceAttributes": attributes}});
    let other = json!({"spec": {"user": "bob", "resourceAttributes": attributes}});
    for reply in [
        server.ask("bobtoken", "POST", &format!("{reviews}/selfsubjectaccessreviews"), Some(&own)),
        server.request("POST", &format!("{reviews}/subjectaccessreviews"), Some(&other)),
    ] {
        assert_eq!(reply.json()["status"]["allowed"], false, "{}", reply.text());
    }
    // The server first asks for the verbs of constrained impersonation, and for `escalate`.
    let impersonating = "GET /api HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer bobtoken\r\n\
                         Impersonate-User: carol\r\nConnection: close\r\n\r\n";
    assert_eq!(raw(server.port(), impersonating.as_bytes()).expect("an answer").status, 200);
    let role = json!({"metadata": {"name": "held"}, "rules": [rule]});
    assert_eq!(server.ask("bobtoken", "POST", &format!("{RBAC}/roles"), Some(&role)).status, 201);
    assert_eq!(take_lines(&server), [""; 0]);
}

#[test]
fn later_checks_are_recorded() {
    let server = recording(&["--enable-admission-plugins=OwnerReferencesPermissionEnforcement"]);
    let creates =
        json!({"apiGroups": ["*"], "resources": ["roles", "rolebindings", "configmaps"], "verbs": ["create"]});
    allow_bob(&server, json!([creates, {"apiGroups": [""], "resources": ["limitranges"], "verbs": ["update"]}]));
    let named = json!({"name": "a"});
    let role = json!({"metadata": named, "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]});
    let binding = json!({"metadata": named, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}});
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "b", "uid": "1", "blockOwnerDeletion": true});
    let owned = json!({"metadata": {"name": "a", "ownerReferences": [owner]}});
    for (method, path, body, start) in [
        ("POST", format!("{RBAC}/roles"), role, "bob cannot escalate roles.rbac.authorization.k8s.io named a in"),
        (
            "POST",
            format!("{RBAC}/rolebindings"),
            binding,
            "bob cannot bind clusterroles.rbac.authorization.k8s.io named",
        ),
        ("POST", MAPS.to_owned(), owned, "bob cannot update secrets/finalizers named b in the namespace default"),
        ("PUT", "/api/v1/namespaces/default/limitranges/a".to_owned(), json!({"metadata": named}), "bob cannot create"),
    ] {
        assert_eq!(server.ask("bobtoken", method, &path, Some(&body)).status, 403, "{path}");
        let lines = take_lines(&server);
        assert!(matches!(lines.as_slice(), [line] if line.starts_with(start)), "{path}: {lines:?}");
    }
}

#[test]
fn nothing_is_recorded_by_default() {
    let server = Server::start();
    assert_eq!(server.ask("bobtoken", "GET", MAPS, None).status, 403);
    assert_eq!(server.request("GET", PAGE, None).status, 404);
    assert!(!server.log().contains("request refused"));
}

#[test]
fn simulated_nodes_imply_the_record() {
    let mut server = Server::prepare();
    server.set_arguments(&["--simulate-nodes=1"]);
    server.run();
    assert_eq!(server.ask("bobtoken", "GET", MAPS, None).status, 403);
    assert_eq!(take_lines(&server), ["bob cannot list configmaps in the namespace default"]);
}
