//! Events and conditions do not pass on what the server learns with its own privileges.

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const DEFAULT: &str = "/api/v1/namespaces/default";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const PASSWORD: &str = "hunter2";

fn with_controllers() -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    server
}

/// Waits until the object or list has a text, and returns all of it.
fn read_with(server: &Server, path: &str, text: &str) -> String {
    let read = || server.request("GET", path, None).text();
    server.in_the_end(text, || read().contains(text));
    read()
}

fn delete(server: &Server, path: &str, policy: &str) {
    let reply = server.request("DELETE", &format!("{path}?propagationPolicy={policy}"), None);
    assert!(reply.status < 300, "{}", reply.text());
}

fn owned_by(owner: &Value, name: &str) -> Value {
    json!({"metadata": {"name": name, "ownerReferences": [{"apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], "blockOwnerDeletion": true}]}})
}

fn register(server: &Server, backend: &Webhook) {
    let spec = json!({"group": "shop.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "service": {"namespace": "kube-system", "name": "vault", "port": backend.port()}, "caBundle": backend.bundle()});
    server.made(API_SERVICES, json!({"metadata": {"name": "v1.shop.test"}, "spec": spec}));
}

fn create_service(server: &Server) {
    let service = json!({"metadata": {"name": "vault"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    server.made("/api/v1/namespaces/kube-system/services", service);
}

#[test]
fn owner_events_hide_dependents() {
    const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
    let server = with_controllers();
    let role = server.made(ROLES, json!({"metadata": {"name": "owner"}}));
    server.made(SECRETS, owned_by(&role, "vault"));
    let webhook = Webhook::start(&["127.0.0.1"], |_| {
        let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": PASSWORD});
        Answer::Raw(500, status.to_string())
    });
    let hook = json!({"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
        "rules": [{"operations": ["DELETE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}]});
    let hooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    server.made(hooks, json!({"metadata": {"name": "hook"}, "webhooks": [hook]}));
    let refusal = || server.request("DELETE", &format!("{SECRETS}/vault?dryRun=All"), None).text();
    server.in_the_end("a refusal", || refusal().contains(PASSWORD));

    delete(&server, &format!("{ROLES}/owner"), "Foreground");
    let events = read_with(&server, &format!("{DEFAULT}/events"), "DependentNotDeleted");
    assert!(!events.contains(PASSWORD) && !events.contains("vault"), "{events}");
    let has_cause =
        |line: &str| ["garbage collection is blocked", "vault", PASSWORD].iter().all(|it| line.contains(it));
    server.in_the_end("the cause in the log", || server.log().lines().any(has_cause));
}

#[test]
fn collector_events_hide_failed_reads() {
    let server = with_controllers();
    let owner = server.made(ROLES, json!({"metadata": {"name": "owner"}}));
    let backend = Webhook::serve(&["vault.kube-system.svc"], move |path, _| {
        if path == "/apis/shop.test/v1" {
            Answer::Json(json!({"kind": "APIResourceList", "groupVersion": "shop.test/v1", "resources": [
                {"name": "carts", "kind": "Cart", "namespaced": false, "verbs": ["get", "list", "watch", "delete"]},
                {"name": "bags", "kind": "Bag", "namespaced": false, "verbs": ["get", "list", "watch", "delete"]}]}))
        } else if path.split('?').next() == Some("/apis/shop.test/v1/bags") {
            let mut bag = owned_by(&owner, "b");
            bag["metadata"]["uid"] = json!("2");
            Answer::Json(json!({"apiVersion": "shop.test/v1", "kind": "BagList", "metadata": {}, "items": [bag]}))
        } else {
            let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": 500,
                "message": PASSWORD});
            Answer::Raw(500, status.to_string())
        }
    });
    create_service(&server);
    register(&server, &backend);
    let service = read_with(&server, &format!("{API_SERVICES}/v1.shop.test"), "the backend answers, but");
    let cart = json!({"apiVersion": "shop.test/v1", "kind": "Cart", "metadata": {"name": "a", "uid": "1"}});
    server.made(&format!("{DEFAULT}/configmaps"), owned_by(&cart, "a"));
    read_with(&server, &format!("{DEFAULT}/events"), "OwnerRefUnreachable");
    delete(&server, &format!("{ROLES}/owner"), "Orphan");
    let events = read_with(&server, &format!("{DEFAULT}/events"), "DependentsUnknown");
    assert!(!events.contains(PASSWORD) && !service.contains(PASSWORD), "{events} {service}");
}

#[test]
fn apiservice_hides_service_and_response() {
    let server = Server::start();
    let backend = Webhook::serve(&["vault.kube-system.svc"], |_, _| Answer::Raw(500, PASSWORD.to_owned()));
    register(&server, &backend);
    let events = read_with(&server, &format!("{DEFAULT}/events"), "ServiceNotFound");
    create_service(&server);
    let service = read_with(&server, &format!("{API_SERVICES}/v1.shop.test"), ": 500");
    assert!(!events.contains("vault") && !service.contains(PASSWORD), "{events} {service}");
    let has_cause = |line: &str| line.contains("refused its availability check") && line.contains(PASSWORD);
    server.in_the_end("the response in the log", || server.log().lines().any(has_cause));
}
