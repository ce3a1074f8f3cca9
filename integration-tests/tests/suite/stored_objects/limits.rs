//! Objects as large and as deep as upstream stores.

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Etcd, Reply, Server, Webhook, crd, raw, send};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";
const METADATA: &str = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

fn get(server: &Server, path: &str, accept: &str) -> Reply {
    let head = "HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close";
    let reply = raw(server.port(), format!("GET {path} {head}\r\nAccept: {accept}\r\n\r\n").as_bytes());
    let reply = reply.unwrap_or_else(|error| panic!("{path} as {accept}: {error}\n{}", server.log()));
    assert_eq!(reply.status, 200, "{path} as {accept}: {:.300}", reply.text());
    reply
}

/// Checks that a collection's only object, which contains `needle`, can be read in every form.
fn read_every_way(server: &Server, collection: &str, needle: &str, encodings: &[&str]) {
    let has = |path: &str, accept: &str| get(server, path, accept).text().contains(needle);
    let watch = format!("{collection}?watch&timeoutSeconds=1&includeObject=Object");
    for accept in encodings {
        assert!(has(&format!("{collection}?includeObject=Object"), accept), "a list as {accept}");
    }
    assert!(has(&watch, "application/json") && has(&watch, TABLE));
    assert!(get(server, collection, METADATA).body.len() > 100);
}

fn stores_what_fits_as_protobuf(mut server: Server) {
    // Six bytes each in JSON, and four for every three.
    let (text, binary) = ("<".repeat(400_000), STANDARD.encode(vec![7; 600_000]));
    let map = json!({"metadata": {"name": "large"}, "data": {"text": text}, "binaryData": {"bytes": binary}});
    server.made(MAPS, map.clone());
    let path = format!("{MAPS}/large");
    let patched = server.request("PATCH", &path, Some(&json!({"metadata": {"finalizers": ["example.com/hold"]}})));
    assert_eq!(patched.status, 200, "{:.300}", patched.text());
    assert!(patched.json()["metadata"]["managedFields"].is_array());
    let again = server.request("PATCH", &path, Some(&json!({}))).json();
    assert_eq!(again["metadata"]["resourceVersion"], patched.json()["metadata"]["resourceVersion"]);

    server.kill();
    server.run();
    let read = server.request("GET", &path, None).json();
    assert!(read["data"] == map["data"] && read["binaryData"] == map["binaryData"]);
    read_every_way(&server, MAPS, "bytes", &["application/json", PROTOBUF, TABLE]);
    assert_eq!(server.request("DELETE", &path, None).status, 200);
    assert_eq!(server.request("PATCH", &path, Some(&json!({"metadata": {"finalizers": null}}))).status, 200);
    assert_eq!(server.request("GET", &path, None).status, 404);
}

#[test]
#[ignore = "slow"]
fn large_objects_fit_embedded_store() {
    stores_what_fits_as_protobuf(Server::start());
}

#[test]
#[ignore = "needs etcd"]
fn large_objects_fit_etcd() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url())]);
    server.run();
    stores_what_fits_as_protobuf(server);
}

/// Upstream's limit on the nesting of a document.
const DEEPEST: usize = 10_000;
const DEEP: &str = "/apis/example.com/v1/deeps";

/// Returns a custom resource that nests `depth` objects deep, itself included.
fn deep(depth: usize, leaf: &str) -> String {
    let spec = format!("{}\"{leaf}\"{}", r#"{"a":"#.repeat(depth - 1), "}".repeat(depth - 1));
    format!(r#"{{"apiVersion":"example.com/v1","kind":"Deep","metadata":{{"name":"d"}},"spec":{spec}}}"#)
}

fn define_deep(server: &Server) {
    let version = crd::version("v1", true, json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}));
    server.made(crd::PATH, crd::definition("deeps.example.com", "Deep", "Cluster", &[version]));
    server.in_the_end("the resource is served", || server.request("GET", DEEP, None).status == 200);
}

fn write(server: &Server, method: &str, path: &str, content_type: &str, body: &str) -> Reply {
    send(server.port(), method, path, content_type, body.as_bytes()).unwrap_or_else(|e| panic!("{e}\n{}", server.log()))
}

#[test]
#[ignore = "slow"]
fn deepest_objects_stay_editable() {
    let mut server = Server::prepare();
    server.set_arguments(&["--feature-gates=CBORServingAndStorage=true"]);
    server.run();
    define_deep(&server);
    let path = format!("{DEEP}/d?fieldManager=m&force=true");
    assert_eq!(write(&server, "POST", DEEP, "application/json", &deep(DEEPEST + 1, "leaf")).status, 400);
    // Its managed fields reach the limit; the second one's would exceed it.
    for (depth, has_managers) in [(DEEPEST - 5, true), (DEEPEST, false)] {
        let created = write(&server, "POST", DEEP, "application/json", &deep(depth, "first"));
        assert_eq!(created.status, 201, "{:.300}", created.text());
        assert_eq!(created.text().contains("managedFields"), has_managers);
        let operations =
            json!([{"op": "replace", "path": format!("/spec{}", "/a".repeat(depth - 1)), "value": "leaf"}]);
        for (path, patch_type, patch, leaf) in [
            (path.as_str(), "apply-patch+yaml", deep(depth, "applied"), "applied"),
            (&format!("{DEEP}/d"), "merge-patch+json", deep(depth, "merged"), "merged"),
            (&format!("{DEEP}/d"), "json-patch+json", operations.to_string(), "leaf"),
        ] {
            let reply = write(&server, "PATCH", path, &format!("application/{patch_type}"), &patch);
            assert!(reply.status == 200 && reply.text().contains(leaf), "{patch_type}: {:.300}", reply.text());
        }
        server.kill();
        server.run();
        read_every_way(&server, DEEP, "leaf", &["application/json", "application/yaml", "application/cbor", TABLE]);
        assert_eq!(server.request("DELETE", &format!("{DEEP}/d"), None).status, 200);
    }
}

#[test]
fn deep_built_in_objects_stay_editable() {
    let server = Server::start();
    let revisions = "/apis/apps/v1/namespaces/default/controllerrevisions";
    let data = format!("{}\"leaf\"{}", "[".repeat(DEEPEST - 2), "]".repeat(DEEPEST - 2));
    let body = format!(r#"{{"metadata":{{"name":"d"}},"revision":1,"data":{{"a":{data}}}}}"#);
    assert_eq!(write(&server, "POST", revisions, "application/json", &body).status, 201);
    let patch = write(
        &server,
        "PATCH",
        &format!("{revisions}/d"),
        "application/strategic-merge-patch+json",
        r#"{"revision":2}"#,
    );
    assert_eq!(patch.status, 200, "{:.300}", patch.text());
    read_every_way(&server, revisions, "leaf", &["application/json", PROTOBUF, TABLE]);
    assert_eq!(server.request("DELETE", &format!("{revisions}/d"), None).status, 200);
}

#[test]
fn deep_objects_pass_webhooks() {
    let server = Server::start();
    define_deep(&server);
    // This webhook cannot parse such a review, which shows that it was sent one.
    let webhook = Webhook::start(&["127.0.0.1"], |_: Value| Answer::Json(json!({})));
    let hook = json!({
        "name": "deep.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Ignore",
        "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
        "matchConditions": [{"name": "differs", "expression": "object != oldObject"}],
        "rules": [{"operations": ["*"], "apiGroups": ["example.com"], "apiVersions": ["v1"], "resources": ["deeps"]}],
    });
    let configurations = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
    server.made(configurations, json!({"metadata": {"name": "deep"}, "webhooks": [hook]}));
    let path = format!("{DEEP}/d");
    assert_eq!(write(&server, "POST", DEEP, "application/json", &deep(DEEPEST, "first")).status, 201);
    assert_eq!(write(&server, "PATCH", &path, "application/merge-patch+json", &deep(DEEPEST, "next")).status, 200);
    assert_eq!(server.request("DELETE", &path, None).status, 200);
    assert_eq!(webhook.calls(), 3);
}
