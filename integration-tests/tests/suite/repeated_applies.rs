//! An apply that changes nothing writes nothing, whatever the manifest says that the server ignores or normalizes.

use std::time::Duration;

use integration_tests::{Server, send};
use serde_json::{Value, json};

/// Returns manifests as generators write them, each with the path of its collection.
fn manifests() -> Vec<(String, Value)> {
    let mut all = Vec::new();
    let mut add = |collection: &str, version: &str, kind: &str, mut manifest: Value| {
        (manifest["apiVersion"], manifest["kind"]) = (json!(version), json!(kind));
        if manifest["metadata"]["name"].is_null() {
            manifest["metadata"]["name"] = json!(format!("m{}", all.len()));
        }
        let prefix = if version == "v1" { "api" } else { "apis" };
        all.push((format!("/{prefix}/{version}/{collection}"), manifest));
    };
    let schema = json!({"type": "object", "properties": {}, "x-kubernetes-preserve-unknown-fields": true});
    let definition = json!({"metadata": {"name": "toys.example.com", "creationTimestamp": null},
        "spec": {"group": "example.com", "scope": "Cluster", "names": {"plural": "toys", "kind": "Toy"},
            "versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": schema}}]},
        "status": {"acceptedNames": {"kind": "", "plural": ""}, "conditions": [], "storedVersions": []}});
    add("customresourcedefinitions", "apiextensions.k8s.io/v1", "CustomResourceDefinition", definition);
    for metadata in [
        json!({"creationTimestamp": null}),
        json!({"creationTimestamp": "2020-01-01T00:00:00Z"}),
        json!({"uid": null, "generation": 7, "selfLink": "/x"}),
        json!({"labels": {}, "annotations": null, "finalizers": []}),
    ] {
        add("namespaces/default/configmaps", "v1", "ConfigMap", json!({"metadata": metadata, "data": {"a": "b"}}));
        add("toys", "example.com/v1", "Toy", json!({"metadata": metadata, "spec": {"a": []}, "status": {"b": 1}}));
    }
    let pod = json!({"containers": [{"name": "c", "image": "i", "resources": {"limits": {"cpu": "0.5"}}}]});
    let template = json!({"metadata": {"labels": {"a": "b"}, "creationTimestamp": null}, "spec": pod});
    let spec = json!({"selector": {"matchLabels": {"a": "b"}}, "strategy": {}, "template": template});
    add("namespaces/default/deployments", "apps/v1", "Deployment", json!({"spec": spec, "status": {"replicas": 3}}));
    let spec = json!({"type": "NodePort", "clusterIP": "", "ports": [{"port": 80, "nodePort": null}]});
    add("namespaces/default/services", "v1", "Service", json!({"spec": spec, "status": {"loadBalancer": {}}}));
    add("namespaces", "v1", "Namespace", json!({"spec": {"finalizers": []}, "status": {}}));
    add("clusterroles", "rbac.authorization.k8s.io/v1", "ClusterRole", json!({"rules": []}));
    all
}

fn apply(server: &Server, (collection, manifest): &(String, Value)) -> Value {
    let path = format!("{collection}/{}?fieldManager=gitops", manifest["metadata"]["name"].as_str().expect("a name"));
    let body = manifest.to_string();
    let reply = send(server.port(), "PATCH", &path, "application/apply-patch+yaml", body.as_bytes()).expect("a reply");
    assert!(reply.status < 300, "{path}: {}", reply.text());
    reply.json()["metadata"].clone()
}

#[test]
fn unchanged_apply_writes_nothing() {
    let server = Server::start();
    let mut manifests = manifests();
    // The first apply of a definition is followed by the server's own writes.
    apply(&server, &manifests[0]);
    server.in_the_end("toys are served", || server.request("GET", "/apis/example.com/v1/toys", None).status == 200);
    let first: Vec<Value> = manifests.iter().map(|manifest| apply(&server, manifest)).collect();
    std::thread::sleep(Duration::from_millis(1100)); // managedFields count whole seconds
    for (manifest, first) in manifests.iter().zip(&first) {
        assert_eq!(apply(&server, manifest), *first, "{}", manifest.1);
    }
    manifests[1].1["data"]["a"] = json!("changed");
    assert_ne!(apply(&server, &manifests[1])["managedFields"][0]["time"], first[1]["managedFields"][0]["time"]);
}
