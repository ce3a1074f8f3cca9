//! The discovery and OpenAPI documents of aggregated servers are published and kept up to date.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use integration_tests::{Answer, Etcd, Server, Webhook, raw};
use serde_json::{Value, json};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const SERVICE: &str = "/api/v1/namespaces/default/services/backend";

/// A server that answers from a table of paths. It never answers a path whose document is null.
struct Backend {
    group: &'static str,
    pages: Arc<Mutex<HashMap<String, Value>>>,
    webhook: Webhook,
}

impl Backend {
    fn start(group: &'static str) -> Self {
        let pages = Arc::<Mutex<HashMap<String, Value>>>::default();
        let served = pages.clone();
        let answer = move |path: &str, _| match served.lock().expect("not poisoned").get(path) {
            Some(Value::Null) => Answer::Hang,
            Some(document) => Answer::Json(document.clone()),
            None => Answer::Raw(404, String::new()),
        };
        let backend = Backend { group, pages, webhook: Webhook::serve(&["backend.default.svc"], answer) };
        backend.serve(&["Cart"]);
        backend
    }

    fn set(&self, path: &str, document: Value) {
        self.pages.lock().expect("not poisoned").insert(path.to_owned(), document);
    }

    /// Publishes these kinds in OpenAPI v2 and in discovery.
    fn serve(&self, kinds: &[&str]) {
        let (group, mut resources) = (self.group, Vec::new());
        let mut v2 = json!({"swagger": "2.0", "info": {"title": group, "version": "1"}});
        for kind in kinds {
            let plural = format!("{}s", kind.to_lowercase());
            let gvk = json!({"group": group, "version": "v1", "kind": kind});
            let found = json!({"description": "OK", "schema": {"$ref": format!("#/definitions/shop.{kind}")}});
            let operation = json!({"responses": {"200": found}, "x-kubernetes-group-version-kind": gvk});
            v2["paths"][format!("/apis/{group}/v1/{plural}/{{name}}")] = json!({"get": operation, "patch": operation});
            let (text, total) = (json!({"type": "string"}), format!("Total of {group}."));
            let metadata = json!({"$ref": "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"});
            v2["definitions"][format!("shop.{kind}")] = json!({
                "type": "object", "x-kubernetes-group-version-kind": [gvk],
                "properties": {"apiVersion": text, "kind": text, "metadata": metadata,
                    "total": {"type": "integer", "description": total}},
            });
            resources.push(json!({"name": plural, "kind": kind, "namespaced": false, "verbs": ["get", "create"]}));
        }
        self.set("/openapi/v2", v2);
        let list = json!({"kind": "APIResourceList", "groupVersion": format!("{group}/v1"), "resources": resources});
        self.set(&format!("/apis/{group}/v1"), list);
    }

    fn register(&self, server: &Server) {
        let service = json!({"namespace": "default", "name": "backend", "port": self.webhook.port()});
        let spec = json!({"group": self.group, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "service": service, "caBundle": self.webhook.bundle()});
        server.made(API_SERVICES, json!({"metadata": {"name": format!("v1.{}", self.group)}, "spec": spec}));
    }
}

/// Returns the aggregated discovery of a group's first version.
fn discovered(server: &Server, group: &str) -> Value {
    let request = "GET /apis HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\n\
                   Accept: application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList\r\n\r\n";
    let list = raw(server.port(), request.as_bytes()).expect("an answer").json();
    let found = list["items"].as_array().expect("groups").iter().find(|item| item["metadata"]["name"] == group);
    found.map(|item| item["versions"][0].clone()).unwrap_or_default()
}

#[test]
#[ignore = "needs kubectl"]
fn documents_follow_their_servers() {
    let mut server = Server::start();
    let service =
        json!({"metadata": {"name": "backend"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    server.made("/api/v1/namespaces/default/services", service);
    let [old, new, hung, bad, unwell] =
        ["old.test", "new.test", "hung.test", "bad.test", "unwell.test"].map(Backend::start);
    let (page, v3) = ("/openapi/v3/apis/new.test/v1", json!({"openapi": "3.0.0", "info": {"title": "own"}}));
    new.set("/openapi/v3", json!({"paths": {"apis/new.test/v1": {"serverRelativeURL": format!("{page}?hash=1")}}}));
    new.set(page, v3.clone());
    hung.set("/openapi/v2", Value::Null);
    bad.set("/openapi/v2", json!({"paths": {"/apis/bad.test/v1/": {}}, "definitions": {"A": {"$ref": "#/nowhere"}}}));
    bad.set("/apis/bad.test/v1", json!({"resources": [{"name": "carts", "verbs": "get"}]}));
    let group = json!({"metadata": {"name": "unwell.test"}, "versions": [{"version": "v1"}]});
    unwell.set("/apis", json!({"kind": "APIGroupDiscoveryList", "items": [group]}));
    unwell.pages.lock().expect("not poisoned").remove("/apis/unwell.test/v1");
    [&hung, &bad, &unwell, &old, &new].into_iter().for_each(|backend| backend.register(&server));
    let text = |path: &str| server.request("GET", path, None).text();
    server.in_the_end("indexed", || ["old.test", "new.test"].iter().all(|group| text("/openapi/v3").contains(group)));
    server.in_the_end("refused", || server.log().contains("unresolved reference"));
    server.in_the_end("merged", || text("/openapi/v2").contains("shop.Cart_v2"));
    server.in_the_end("discovered", || discovered(&server, "old.test")["freshness"] == "Current");
    server.in_the_end("despite the probe", || discovered(&server, "unwell.test")["freshness"] == "Current");
    assert_eq!(discovered(&server, "bad.test"), json!({"version": "v1", "freshness": "Stale"}));

    let index = server.request("GET", "/openapi/v3", None).json();
    let url = index["paths"]["apis/new.test/v1"]["serverRelativeURL"].as_str().expect("a URL");
    assert_eq!(server.request("GET", url, None).json(), v3);
    assert_eq!(server.request("GET", "/openapi/v3/apis/hung.test/v1", None).status, 404);
    assert!(text("/").contains("\"/apis/old.test\"") && text("/").contains("\"/apis/old.test/v1\""));
    kubectl_knows_the_kind(&server);

    // A change of the Service brings the next check forward.
    old.serve(&["Cart", "Order"]);
    assert_eq!(server.request("PATCH", SERVICE, Some(&json!({"metadata": {"labels": {"a": "b"}}}))).status, 200);
    server.in_the_end("rediscovered", || discovered(&server, "old.test")["resources"][1]["resource"] == "orders");
    server.in_the_end("in v3", || text("/openapi/v3/apis/old.test/v1").contains("shop.Order"));
    assert!(text("/openapi/v2").contains("shop.Order"));

    assert_eq!(server.request("DELETE", &format!("{API_SERVICES}/v1.old.test"), None).status, 200);
    server.in_the_end("removed", || !text("/openapi/v3").contains("old.test"));
    assert!(!text("/openapi/v2").contains("old.test") && !text("/").contains("old.test"));

    let (path, local) = (format!("{API_SERVICES}/v1.hung.test"), json!({"spec": {"service": null, "caBundle": null}}));
    assert_eq!(server.request("PATCH", &path, Some(&local)).status, 200);
    server.in_the_end("local", || text(&path).contains("Local APIServices are always available"));

    server.kill();
    server.run();
    assert_eq!(server.request("GET", "/apis/new.test/v1", None).status, 200, "readiness waits for the first check");
}

fn kubectl_knows_the_kind(server: &Server) {
    for output in ["plaintext", "plaintext-openapiv2"] {
        let explained = server.kubectl(&["explain", "carts.total", "--api-version=old.test/v1", "--output", output]);
        assert!(explained.contains("Total of old.test."), "{explained}");
    }
    let cart = json!({"apiVersion": "old.test/v1", "kind": "Cart", "metadata": {"name": "c"}, "totl": 1});
    let refused = server.try_kubectl(&["create", "-f", "-"], &cart.to_string());
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(message.contains("unknown field \"totl\""), "{message}");
}

#[test]
#[ignore = "needs etcd"]
fn stale_registrations_wait_for_all_crds() {
    const UNREADABLE: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/bogus";
    let etcd = Etcd::start();
    etcd.put(UNREADABLE, b"bogus data");
    let stale = [("custom.test", "true"), ("retired.k8s.io", "onstart")];
    for (group, label) in stale {
        let metadata = json!({"name": format!("v1.{group}"), "uid": group,
            "labels": {"kube-aggregator.kubernetes.io/automanaged": label}});
        let spec = json!({"group": group, "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1});
        let service = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": metadata, "spec": spec});
        etcd.put(&format!("/registry/apiregistration.k8s.io/apiservices/v1.{group}"), service.to_string().as_bytes());
    }
    let mut server = Server::prepare();
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url())]);
    server.run();
    let codes = || stale.map(|(group, _)| server.request("GET", &format!("{API_SERVICES}/v1.{group}"), None).status);
    server.in_the_end("considered", || stale.iter().all(|(group, _)| server.log().contains(group)));
    assert_eq!(codes(), [200, 200]);
    etcd.delete(UNREADABLE);
    server.in_the_end("deleted", || codes() == [404, 404]);
}
