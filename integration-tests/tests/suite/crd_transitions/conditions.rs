//! The conditions of CRDs that are not simply established and deleted, and CRDs that overlap built-in kinds.

use integration_tests::{Server, Watch};
use serde_json::{Value, json};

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
fn only_established_crds_are_listed() {
    let server = Server::start();
    let mut definition = crd("a.test");
    let config = json!({"caBundle": "Cg==", "service": {"namespace": "default", "name": "none"}});
    definition["spec"]["conversion"] =
        json!({"strategy": "Webhook", "webhook": {"clientConfig": config, "conversionReviewVersions": ["v1"]}});
    server.made(CRDS, definition);
    let pages = ["/apis/a.test/v1", "/openapi/v3/apis/a.test/v1", "/openapi/v2"];
    let listed = |plural: &str| pages.map(|page| server.request("GET", page, None).text().contains(plural));
    assert_eq!((code(&server, "GET", pages[0]), code(&server, "GET", pages[1])), (404, 404));

    let mut sibling = crd("a.test");
    sibling["metadata"]["name"] = json!("gadgets.a.test");
    sibling["spec"]["names"] = json!({"plural": "gadgets", "kind": "Gadget"});
    server.made(CRDS, sibling);
    assert_eq!((listed("gadgets"), listed("widgets")), ([true; 3], [false; 3]));

    let mended = json!({"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": null}}}}});
    patch(&server, &format!("{CRDS}/widgets.a.test"), mended);
    assert_eq!(listed("widgets"), [true; 3]);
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

/// Returns the reason of a CRD's condition.
fn reason<'a>(definition: &'a Value, kind: &str) -> &'a str {
    let found = definition["status"]["conditions"].as_array().into_iter().flatten().find(|c| c["type"] == kind);
    found.and_then(|found| found["reason"].as_str()).unwrap_or_default()
}

#[test]
fn conditions_give_their_reasons() {
    let server = Server::start();
    name_conflicts(&server);
    approvals(&server);
    deletions(&server);
}

fn name_conflicts(server: &Server) {
    for (group, member, taken, conflict) in [
        ("plural.test", "shortNames", json!(["widgets"]), "PluralConflict"),
        ("singular.test", "singular", json!("widget"), "SingularConflict"),
        ("short.test", "shortNames", json!(["w"]), "ShortNamesConflict"),
        ("kind.test", "kind", json!("Widget"), "KindConflict"),
        ("list.test", "listKind", json!("WidgetList"), "ListKindConflict"),
    ] {
        let mut first = crd(group);
        first["metadata"]["name"] = json!(format!("gadgets.{group}"));
        first["spec"]["names"] =
            json!({"plural": "gadgets", "singular": "gadget", "kind": "Gadget", "listKind": "GadgetList"});
        first["spec"]["names"][member] = taken;
        server.made(CRDS, first);
        let mut second = crd(group);
        second["spec"]["names"]["shortNames"] = json!(["w"]);
        server.made(CRDS, second);
        server.in_the_end(conflict, || condition(server, group, "NamesAccepted")[..2] == ["False", conflict]);
        assert_eq!(condition(server, group, "Established")[..2], ["False", "NotAccepted"]);
    }
    // The names are free once their holder is gone.
    let version = server.request("GET", CRDS, None).json()["metadata"]["resourceVersion"].take();
    let selector = "fieldSelector=metadata.name=widgets.kind.test";
    let path = format!("{CRDS}?watch=true&{selector}&resourceVersion={}", version.as_str().expect("a version"));
    let mut watch = Watch::open(server.port(), &path).expect("a watch");
    assert_eq!(code(server, "DELETE", &format!("{CRDS}/gadgets.kind.test")), 200);
    for expect in ["Installing", "InitialNamesAccepted"] {
        let definition = watch.next_event().expect("an event")["object"].take();
        assert_eq!([reason(&definition, "NamesAccepted"), reason(&definition, "Established")], ["NoConflicts", expect]);
    }
}

fn approvals(server: &Server) {
    const KIND: &str = "KubernetesAPIApprovalPolicyConformant";
    for (group, annotation, expect) in [
        ("a.k8s.io", "https://example.com/pull/1", ["True", "ApprovedAnnotation"]),
        ("b.k8s.io", "unapproved, an experiment", ["False", "UnapprovedAnnotation"]),
    ] {
        let mut definition = crd(group);
        definition["metadata"]["annotations"] = json!({"api-approved.kubernetes.io": annotation});
        server.made(CRDS, definition);
        server.in_the_end(expect[1], || condition(server, group, KIND)[..2] == expect);
    }
}

fn deletions(server: &Server) {
    let terminates = |group: &str, expect: &str| {
        let path = format!("{CRDS}/widgets.{group}");
        patch(server, &path, json!({"metadata": {"finalizers": ["a.test/hold"]}}));
        assert_eq!(reason(&server.request("DELETE", &path, None).json(), "Terminating"), "InstanceDeletionPending");
        server.in_the_end(expect, || condition(server, group, "Terminating")[..2] == ["True", expect]);
    };
    terminates("plural.test", "NeverEstablished");

    server.made(CRDS, crd("held.test"));
    let mut held = widget("held.test", "w");
    held["metadata"]["finalizers"] = json!(["a.test/hold"]);
    server.made(&widgets("held.test"), held);
    terminates("held.test", "InstanceDeletionInProgress");

    let mut overlapping = crd("apiregistration.k8s.io");
    overlapping["metadata"] = json!({"name": "apiservices.apiregistration.k8s.io", "finalizers": ["a.test/hold"],
        "annotations": {"api-approved.kubernetes.io": "unapproved"}});
    overlapping["spec"]["names"] = json!({"plural": "apiservices", "kind": "APIService"});
    server.made(CRDS, overlapping);
    let path = format!("{CRDS}/apiservices.apiregistration.k8s.io");
    let has = |kind: &str, expect: &str| reason(&server.request("GET", &path, None).json(), kind) == expect;
    server.in_the_end("established", || has("Established", "InitialNamesAccepted"));
    assert_eq!(code(server, "DELETE", &path), 200);
    server.in_the_end("skipped", || has("Terminating", "OverlappingBuiltInResource"));
    assert_eq!(code(server, "GET", &format!("{}/v1.apps", super::API_SERVICES)), 200);
}
