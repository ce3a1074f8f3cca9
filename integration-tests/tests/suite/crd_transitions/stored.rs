//! CRDs and APIServices as old releases of upstream stored them.

use integration_tests::{Etcd, Server, send};
use serde_json::{Value, json};

use super::{API_SERVICE_KEYS, API_SERVICES, CRD_KEYS, CRDS, code, condition, crd, patch, server_on, widgets};

/// Stores a v1beta1 CRD with these further members of its spec, and an object with this spec.
fn store(etcd: &Etcd, group: &str, members: &Value, spec: &Value) {
    let names = json!({"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"});
    let condition = |kind: &str| json!({"type": kind, "status": "True", "lastTransitionTime": "2019-01-01T00:00:00Z"});
    let metadata = |name: &str| json!({"name": name, "uid": format!("uid-{name}"), "generation": 1, "creationTimestamp": "2019-01-01T00:00:00Z"});
    let mut definition = json!({
        "kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1beta1",
        "metadata": metadata(&format!("widgets.{group}")),
        "spec": {"group": group, "version": "v1", "names": names, "scope": "Cluster"},
        "status": {"acceptedNames": names, "conditions": (["NamesAccepted", "Established", "NonStructuralSchema"].map(condition))},
    });
    definition["spec"].as_object_mut().expect("an object").extend(members.as_object().cloned().unwrap_or_default());
    etcd.put(&format!("{CRD_KEYS}/widgets.{group}"), definition.to_string().as_bytes());
    let object =
        json!({"apiVersion": format!("{group}/v1"), "kind": "Widget", "metadata": metadata("w"), "spec": spec});
    etcd.put(&format!("/registry/{group}/widgets/w"), object.to_string().as_bytes());
}

fn apply(server: &Server, path: &str, object: &Value) -> Value {
    let (path, body) = (format!("{path}?fieldManager=test&fieldValidation=Strict"), object.to_string());
    let reply =
        send(server.port(), "PATCH", &path, "application/apply-patch+yaml", body.as_bytes()).expect("an answer");
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

#[test]
#[ignore = "needs etcd"]
fn preserved_fields_survive_every_write() {
    let typed = |spec: Value| json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let structural = typed(json!({"type": "object", "properties": {
        "size": {"type": "integer"}, "list": {"type": "array", "items": {"type": "object"}}}}));
    let loose = json!({"openAPIV3Schema": {"properties": {"spec": {"properties": {
        "size": {"type": "integer"}, "list": {"type": "array"}, "none": {}, "text": {"properties": {"a": {}}}},
        "anyOf": [{"properties": {"other": {"type": "string"}}}]}}}});
    let versions = json!([{"name": "v1", "served": true, "storage": true}, {"name": "v2", "served": true}]);
    let cases = [
        ("oldest.test", json!({})),
        ("schemaless.test", json!({"preserveUnknownFields": true, "versions": versions})),
        ("structural.test", json!({"preserveUnknownFields": true, "validation": structural})),
        ("loose.test", json!({"preserveUnknownFields": true, "validation": loose, "subresources": {"status": {}}})),
    ];
    let spec = json!({"size": 1, "list": [{"a": {"b": 1}}], "none": null, "text": "a", "unknown": {"a": [{"b": 1}]}});
    let etcd = Etcd::start();
    cases.iter().for_each(|(group, members)| store(&etcd, group, members, &spec));
    let server = server_on(&etcd.url());
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    for (group, members) in &cases {
        let (definition, path) = (format!("{CRDS}/widgets.{group}"), format!("{}/w", widgets(group)));
        assert_eq!(server.request("GET", &path, None).json()["spec"], spec, "{group}");
        assert_eq!(patch(&server, &path, label.clone())["spec"], spec, "{group}");
        let updated = patch(&server, &definition, json!({"spec": {"names": {"shortNames": ["wd"]}}}));
        assert_eq!(updated["spec"]["preserveUnknownFields"], true, "{group}");

        let mut object = json!({"apiVersion": format!("{group}/v1"), "kind": "Widget", "metadata": {"name": "w"}});
        object["spec"] = json!({"unknown": {"c": 1}});
        let mut merged = spec.clone();
        merged["unknown"]["c"] = json!(1);
        assert_eq!(apply(&server, &path, &object)["spec"], merged, "{group}");
        (object["metadata"]["name"], object["spec"]) = (json!("new"), spec.clone());
        assert_eq!(server.made(&format!("{}?fieldValidation=Strict", widgets(group)), object)["spec"], spec, "{group}");

        let wrong = server.request("PATCH", &path, Some(&json!({"spec": {"size": "large"}})));
        assert_eq!(wrong.status, if members["validation"].is_null() { 200 } else { 422 }, "{group}");
    }
    assert_eq!(patch(&server, "/apis/schemaless.test/v2/widgets/new", label)["spec"], spec);
    let status = json!({"status": {"unknown": 1}});
    assert_eq!(patch(&server, "/apis/loose.test/v1/widgets/w/status", status.clone())["status"], status["status"]);
    // kubectl validates against v2, which therefore must not list properties.
    let v2 = server.request("GET", "/openapi/v2", None).json();
    for kind in ["test.structural.v1.Widget", "test.loose.v1.Widget"] {
        assert!(v2["definitions"][kind].is_object() && v2["definitions"][kind]["properties"].is_null(), "{kind}");
    }

    let preserves = "spec.preserveUnknownFields: Invalid value: true: must be false";
    assert_eq!(condition(&server, "structural.test", "NonStructuralSchema"), ["True", "Violations", preserves]);
    let [.., loose] = condition(&server, "loose.test", "NonStructuralSchema");
    assert!(loose.contains("spec.versions[0].schema.openAPIV3Schema.type: Required value"), "{loose}");

    let definition = format!("{CRDS}/widgets.oldest.test");
    let versions = &crd("oldest.test")["spec"]["versions"];
    patch(&server, &definition, json!({"metadata": crd::unprotected()}));
    patch(&server, &definition, json!({"spec": {"preserveUnknownFields": false, "versions": versions}}));
    assert_eq!(server.request("GET", "/apis/oldest.test/v1/widgets/new", None).json()["spec"], json!({"size": 1}));
    assert!(!server.request("GET", &definition, None).text().contains("NonStructuralSchema"));
}

#[test]
#[ignore = "needs etcd"]
fn v1beta1_is_converted_and_defaulted() {
    let etcd = Etcd::start();
    store(&etcd, "a.test", &json!({}), &json!({}));
    let service = |group: &str, service: Value| {
        let name = format!("v1.{group}");
        let stored = json!({"kind": "APIService", "apiVersion": "apiregistration.k8s.io/v1beta1",
            "metadata": {"name": name, "uid": name, "creationTimestamp": "2019-01-01T00:00:00Z"}, "status": {},
            "spec": {"group": group, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
                "service": service, "caBundle": null}});
        etcd.put(&format!("{API_SERVICE_KEYS}/{name}"), stored.to_string().as_bytes());
    };
    service("remote.test", json!({"namespace": "default", "name": "none"}));
    service("local.test", Value::Null);
    let server = server_on(&etcd.url());

    let definition = server.request("GET", &format!("{CRDS}/widgets.a.test"), None).json();
    assert_eq!(definition["spec"]["versions"], json!([{"name": "v1", "served": true, "storage": true}]));
    assert_eq!(definition["spec"]["conversion"], json!({"strategy": "None"}));
    assert_eq!(definition["status"]["storedVersions"], json!(["v1"]));
    let remote = server.request("GET", &format!("{API_SERVICES}/v1.remote.test"), None).json();
    assert_eq!(
        (&remote["apiVersion"], &remote["spec"]["service"]["port"]),
        (&json!("apiregistration.k8s.io/v1"), &json!(443))
    );
    assert_eq!(code(&server, "GET", "/apis/remote.test/v1"), 503);
    let label = json!({"metadata": {"labels": {"a": "b"}}});
    assert_eq!(patch(&server, &format!("{CRDS}/widgets.a.test"), label.clone())["metadata"]["generation"], 1);
    for name in ["v1.remote.test", "v1.local.test"] {
        patch(&server, &format!("{API_SERVICES}/{name}"), label.clone());
        assert_eq!(code(&server, "DELETE", &format!("{API_SERVICES}/{name}")), 200);
    }
}

#[test]
#[ignore = "needs etcd"]
fn shared_schema_is_stored_once() {
    let etcd = Etcd::start();
    let mut server = server_on(&etcd.url());
    let mut definition = crd("a.test");
    let mut version = definition["spec"]["versions"][0].clone();
    version["schema"]["openAPIV3Schema"]["description"] = json!("d".repeat(900_000));
    let mut second = version.clone();
    (second["name"], second["storage"]) = (json!("v2"), json!(false));
    definition["spec"]["versions"] = json!([version, second]);
    let created = server.made(CRDS, definition);
    server.kill();
    server.run();
    let patched = patch(&server, &format!("{CRDS}/widgets.a.test"), json!({"metadata": {"labels": {"a": "b"}}}));
    assert!(patched["spec"] == created["spec"] && patched["metadata"]["generation"] == 1);
    assert_eq!(code(&server, "GET", "/apis/a.test/v2/widgets"), 200);
    assert_eq!(code(&server, "DELETE", &format!("{CRDS}/widgets.a.test")), 200);
    server.in_the_end("deleted", || code(&server, "GET", "/apis/a.test/v2/widgets") == 404);
}

#[test]
#[ignore = "needs etcd"]
fn stored_faults_have_reasons() {
    const APPROVED: &str = "KubernetesAPIApprovalPolicyConformant";
    let etcd = Etcd::start();
    let reference = json!({"validation": {"openAPIV3Schema": {"properties": {"spec": {"$ref": "#/definitions/a"}}}}});
    store(&etcd, "reference.test", &reference, &json!({}));
    for group in ["missing.k8s.io", "invalid.k8s.io", "corrupt.test"] {
        store(&etcd, group, &json!({}), &json!({}));
    }
    let key = format!("{CRD_KEYS}/widgets.invalid.k8s.io");
    let mut invalid: Value = serde_json::from_slice(&etcd.get(&key).expect("stored")).expect("JSON");
    invalid["metadata"]["annotations"] = json!({"api-approved.kubernetes.io": "yes"});
    etcd.put(&key, invalid.to_string().as_bytes());
    etcd.put("/registry/corrupt.test/widgets/w", b"not an object");
    let server = server_on(&etcd.url());
    assert_eq!(code(&server, "DELETE", &format!("{CRDS}/widgets.corrupt.test")), 200);
    for (group, kind, expect) in [
        ("reference.test", "NonStructuralSchema", ["Unknown", "StructuralError"]),
        ("missing.k8s.io", APPROVED, ["False", "MissingAnnotation"]),
        ("invalid.k8s.io", APPROVED, ["False", "InvalidAnnotation"]),
        ("corrupt.test", "Terminating", ["True", "InstanceDeletionFailed"]),
    ] {
        server.in_the_end(expect[1], || condition(&server, group, kind)[..2] == expect);
    }
}
