//! `--record-activity`, `--activity-report` and `/debug/activity`.

use integration_tests::Server;
use serde_json::{Value, json};

const PAGE: &str = "/debug/activity";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[test]
fn report_finds_hot_loop_and_excess_grant() {
    let mut server = Server::prepare();
    let file = server.dir().join("report.json");
    server.set_arguments(&[&format!("--activity-report={}", file.display())]);
    server.run();
    let rules = json!([
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "list", "patch", "delete"]},
        {"apiGroups": [""], "resources": ["endpoints"], "resourceNames": ["a", "b"], "verbs": ["get"]},
    ]);
    server.made(&format!("{RBAC}/roles"), json!({"metadata": {"name": "op"}, "rules": rules}));
    let (role, subjects) = (json!({"kind": "Role", "name": "op"}), json!([{"kind": "User", "name": "bob"}]));
    server.made(
        &format!("{RBAC}/rolebindings"),
        json!({"metadata": {"name": "op"}, "roleRef": role, "subjects": subjects}),
    );
    let write =
        |method, path: &str, body: Value| server.ask("bobtoken", method, &format!("{MAPS}{path}"), Some(&body)).status;
    assert_eq!(write("POST", "", json!({"metadata": {"name": "hot"}, "data": {"flag": "0", "calm": "0"}})), 201);
    for value in ["hush", "0", "hush", "hush"] {
        assert_eq!(write("PATCH", "/hot", json!({"data": {"flag": value, "calm": "1"}})), 200);
    }
    assert_eq!(write("PATCH", "/hot?dryRun=All", json!({"data": {"flag": "dry"}})), 200);
    assert_eq!(write("PATCH", "/hot", json!({"metadata": {"resourceVersion": "1"}})), 409);
    let (narrow, deprecated) = (format!("{MAPS}?labelSelector=a"), "/api/v1/namespaces/default/endpoints/a");
    let codes = [MAPS, MAPS, &narrow, deprecated, PAGE].map(|path| server.ask("bobtoken", "GET", path, None).status);
    assert_eq!(codes, [200, 200, 200, 404, 403]);
    // A suite uninstalls its operator before the report is made.
    assert_eq!(server.request("DELETE", &format!("{RBAC}/roles/op"), None).status, 200);

    let expected = r#"bob: requests: 11, writes: 6
  Objects that it rewrote most, and the fields that kept changing:
    configmaps default/hot (3)
      .data.flag (3)
  Writes that changed nothing:
    configmaps default/hot (1)
  Conflicts:
    configmaps default/hot (1)
  Repeated full lists:
    configmaps in default (2)
  Calls of deprecated APIs:
    v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice (1)
  Grants that it never used, 2 of 6:
    Role op in default: configmaps: delete
    Role op in default: endpoints named b: get
  Roles that would have been enough:
    apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata:
      name: bob
      namespace: default
    rules:
    - {"apiGroups":[""],"resources":["configmaps"],"verbs":["create","list","patch"]}
    - {"apiGroups":[""],"resourceNames":["a"],"resources":["endpoints"],"verbs":["get"]}

"#;
    assert_eq!(server.request("GET", &format!("{PAGE}?format=text&user=bob"), None).text(), expected);
    let served = server.request("GET", PAGE, None).json();
    assert_eq!(served["clients"].as_array().map(Vec::len), Some(2), "{served}");
    server.terminate();
    assert_eq!(serde_json::from_slice::<Value>(&std::fs::read(file).expect("written")).expect("JSON"), served);

    server.set_arguments(&[]);
    server.run();
    assert_eq!(server.request("GET", PAGE, None).status, 404);
}

#[test]
fn report_names_conditions_and_keeps_streamed_lists() {
    let mut server = Server::prepare();
    server.set_arguments(&["--record-activity"]);
    server.run();
    let status = |is: &str| json!({"conditions": [{"type": "Ready", "status": is}]});
    server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status("True")}));
    for is in ["False", "True"] {
        assert_eq!(server.request("PATCH", "/api/v1/nodes/n/status", Some(&json!({"status": status(is)}))).status, 200);
    }
    let stream = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    assert_eq!(server.request("GET", &format!("{MAPS}?{stream}&timeoutSeconds=1"), None).status, 200);
    let report = server.request("GET", &format!("{PAGE}?format=text"), None);
    for line in [".status.conditions[Ready].status (2)", r#"["configmaps"],"verbs":["list","watch"]"#] {
        assert!(report.text().contains(line), "{}", report.text());
    }
}
