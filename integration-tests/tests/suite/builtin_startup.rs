//! Behavior of built-in resources that depends on flags or on what is stored at startup.

use integration_tests::Server;
use serde_json::json;

const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";

#[test]
fn public_viewers_inherit_from_discovery() {
    let mut server = Server::start();
    let viewers = format!("{BINDINGS}/system:public-info-viewer");
    let subjects = json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "staff"}]);
    let annotations = json!({"rbac.authorization.kubernetes.io/autoupdate": "false"});
    let patch = json!({"metadata": {"annotations": annotations}, "subjects": subjects});
    assert_eq!(server.request("PATCH", &format!("{BINDINGS}/system:discovery"), Some(&patch)).status, 200);
    assert_eq!(server.request("DELETE", &viewers, None).status, 200);
    server.kill();
    server.run();
    let binding = server.request("GET", &viewers, None).json();
    assert_eq!((&binding["subjects"], &binding["metadata"]["annotations"]), (&subjects, &annotations));
}

#[test]
fn flags_relax_addresses_and_paginate_lists() {
    let mut server = Server::prepare();
    server.set_version("1.36"); // 1.38 locks the gate
    server.set_arguments(&["--watch-cache=false", "--feature-gates=StrictIPCIDRValidation=false"]);
    server.run();
    let page = server.request("GET", "/api/v1/namespaces?limit=2&resourceVersion=0", None).json();
    assert_eq!(page["items"].as_array().map(Vec::len), Some(2));
    assert!(page["metadata"]["continue"].is_string());
    let service = json!({"metadata": {"name": "a"}, "spec": {"clusterIP": "10.0.0.011", "ports": [{"port": 80}]}});
    server.made("/api/v1/namespaces/default/services", service);
    assert_eq!(server.request("GET", "/apis/networking.k8s.io/v1/ipaddresses/10.0.0.11", None).status, 200);
    let service =
        json!({"metadata": {"name": "b"}, "spec": {"clusterIP": "::ffff:10.0.0.12", "ports": [{"port": 80}]}});
    server.made("/api/v1/namespaces/default/services", service);
    assert_eq!(server.request("GET", "/apis/networking.k8s.io/v1/ipaddresses/10.0.0.12", None).status, 200);
}

#[test]
fn pod_security_counts_evaluations() {
    let mut server = Server::prepare();
    server.set_arguments(&["--disable-admission-plugins=ServiceAccount"]);
    server.run();
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline",
        "pod-security.kubernetes.io/audit": "restricted", "pod-security.kubernetes.io/audit-version": "v1.99"});
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "n", "labels": labels}}));
    for (namespace, host_network, code) in [("n", false, 201), ("n", true, 403), ("default", true, 201)] {
        let pod = json!({"metadata": {"generateName": "p"},
            "spec": {"hostNetwork": host_network, "containers": [{"name": "c", "image": "i"}]}});
        assert_eq!(server.request("POST", &format!("/api/v1/namespaces/{namespace}/pods"), Some(&pod)).status, code);
    }
    for (decision, mode, level, version, count) in [
        ("allow", "enforce", "privileged", "latest", 1.0),
        ("allow", "enforce", "baseline", "latest", 1.0),
        ("deny", "enforce", "baseline", "latest", 1.0),
        ("deny", "audit", "restricted", "future", 2.0),
    ] {
        let series = format!(
            "pod_security_evaluations_total{{decision=\"{decision}\",mode=\"{mode}\",policy_level=\"{level}\",\
             policy_version=\"{version}\",request_operation=\"create\",resource=\"pod\",subresource=\"\"}}"
        );
        assert_eq!(server.metric(&series), count, "{series}");
    }
}
