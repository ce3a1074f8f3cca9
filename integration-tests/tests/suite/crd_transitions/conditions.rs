//! The conditions of CRDs that are not simply established and deleted, and CRDs that overlap built-in kinds.

use integration_tests::Server;
use serde_json::json;

use super::{CRDS, code, condition, crd, patch, widget, widgets};

#[test]
fn invalid_ca_bundle_is_not_established() {
    let server = Server::start();
    let mut definition = crd("a.test");
    let config = json!({"caBundle": "Cg==", "service": {"namespace": "default", "name": "none"}});
    definition["spec"]["conversion"] =
        json!({"strategy": "Webhook", "webhook": {"clientConfig": config, "conversionReviewVersions": ["v1"]}});
    let path = format!("{CRDS}/widgets.a.test");
    server.made(CRDS, definition.clone());
    assert_eq!(condition(&server, "a.test", "Established")[..2], ["False", "InvalidCABundle"]);
    server.made(&widgets("a.test"), widget("a.test", "w"));
    assert_eq!(code(&server, "DELETE", &path), 200);
    server.in_the_end("deleted", || code(&server, "GET", &path) == 404);

    definition["metadata"]["finalizers"] = json!(["a.test/hold"]);
    server.made(CRDS, definition);
    patch(&server, &path, json!({"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": null}}}}}));
    assert_eq!(condition(&server, "a.test", "Established")[..2], ["True", "InitialNamesAccepted"]);
    assert_eq!(code(&server, "GET", &format!("{}/w", widgets("a.test"))), 404);
    assert_eq!(code(&server, "DELETE", &path), 200);
    let done = ["True", "InstanceDeletionCompleted"];
    server.in_the_end("cleaned up", || condition(&server, "a.test", "Terminating")[..2] == done);
    assert_ne!(server.request("POST", &widgets("a.test"), Some(&widget("a.test", "w"))).status, 201);
}

#[test]
fn built_in_versions_and_definitions_win() {
    const GROUP: &str = "apiextensions.k8s.io";
    let server = Server::start();
    let mut definition = crd(GROUP);
    definition["metadata"]["annotations"] = json!({"api-approved.kubernetes.io": "unapproved"});
    let first = definition["spec"]["versions"][0].clone();
    let mut second = first.clone();
    (second["name"], second["storage"]) = (json!("v1alpha9"), json!(false));
    definition["spec"]["versions"] = json!([first, second]);
    server.made(CRDS, definition);
    let lists =
        |version: &str| server.request("GET", &format!("/apis/{GROUP}/{version}"), None).text().contains("widgets");
    server.in_the_end("listed", || lists("v1alpha9"));
    assert!(!lists("v1"));
    assert_eq!(code(&server, "GET", &widgets(GROUP)), 404);
    assert_eq!(code(&server, "GET", &format!("/apis/{GROUP}/v1alpha9/widgets")), 200);
    assert_eq!(code(&server, "GET", &format!("/openapi/v3/apis/{GROUP}/v1alpha9")), 200);
    assert_eq!(code(&server, "DELETE", &format!("{CRDS}/widgets.{GROUP}")), 200);
    server.in_the_end("withdrawn", || !lists("v1alpha9"));
    assert_eq!(code(&server, "GET", CRDS), 200);

    let mut namesake = crd("core.api.k8s.io");
    namesake["metadata"]["annotations"] = json!({"api-approved.kubernetes.io": "unapproved"});
    namesake["spec"]["names"]["kind"] = json!("Pod");
    server.made(CRDS, namesake);
    let v2 = server.request("GET", "/openapi/v2", None).json();
    let group = |name: &str| &v2["definitions"][name]["x-kubernetes-group-version-kind"][0]["group"];
    assert_eq!(group("io.k8s.api.core.v1.Pod"), "");
    assert_eq!(group("io.k8s.api.core.v1.Pod_v2"), "core.api.k8s.io");
}
