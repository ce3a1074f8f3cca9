//! What becomes of the metadata that a mutating webhook changes. The expected answers are the Go server's, except
//! where a comment says otherwise.

use std::sync::{Arc, Mutex};

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Reply, Server, Webhook};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const MOVED: &str = "the namespace of the provided object does not match the namespace sent on the request";

/// A server whose webhook sets one field of the next request's object.
struct Mutated {
    server: Server,
    next: Arc<Mutex<Option<Value>>>,
    _webhook: Webhook,
}

impl Mutated {
    fn start() -> Self {
        let (server, next) = (Server::start(), Arc::<Mutex<Option<Value>>>::default());
        crate::controllers::widgets(&server);
        let patch = next.clone();
        let webhook = Webhook::start(&["127.0.0.1"], move |review| {
            let mut response = json!({"uid": review["request"]["uid"], "allowed": true});
            if let Some(patch) = patch.lock().expect("not poisoned").take() {
                response["patchType"] = json!("JSONPatch");
                response["patch"] = json!(STANDARD.encode(patch.to_string()));
            }
            Answer::Json(json!({"kind": "AdmissionReview", "apiVersion": review["apiVersion"], "response": response}))
        });
        let hook = json!({
            "name": "set.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
            "rules": [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}],
            "matchConditions": [{"name": "client", "expression": "request.userInfo.username != 'system:apiserver'"}],
        });
        let configurations = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
        server.made(configurations, json!({"metadata": {"name": "set"}, "webhooks": [hook]}));
        Mutated { server, next, _webhook: webhook }
    }

    /// Sends a request in whose object the webhook sets `pointer` to `value`.
    fn send(&self, (method, path): (&str, &str), body: &Value, pointer: &str, value: impl Into<Value>) -> Reply {
        let patch = json!([{"op": "add", "path": pointer, "value": value.into()}]);
        *self.next.lock().expect("not poisoned") = Some(patch);
        let reply = self.server.request(method, path, Some(body));
        assert!(self.next.lock().expect("not poisoned").is_none(), "the webhook was not called: {}", reply.text());
        reply
    }
}

#[track_caller]
fn check(reply: &Reply, code: u16, part: &str) {
    let text = reply.json()["message"].as_str().map_or_else(|| reply.text(), str::to_owned);
    assert!(reply.status == code && text.contains(part), "{} {text}", reply.status);
}

fn named(collection: &str, name: &str) -> Value {
    match collection {
        WIDGETS => json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}}),
        _ => json!({"metadata": {"name": name}}),
    }
}

#[test]
fn create_checks_mutated_metadata() {
    let hooked = Mutated::start();
    for collection in [MAPS, WIDGETS] {
        let create =
            |name, pointer, value: &str| hooked.send(("POST", collection), &named(collection, name), pointer, value);
        check(&create("a", "/metadata/namespace", "kube-public"), 400, MOVED);
        check(&create("a", "/metadata/namespace", ""), 201, r#""namespace":"default""#);
        check(&create("b", "/metadata/name", "a"), 409, r#""a" already exists"#);
        check(&create("b", "/metadata/resourceVersion", "1"), 500, "resourceVersion should not be set");
        assert_ne!(create("b", "/metadata/uid", "mine").json()["metadata"]["uid"], "mine");
        check(&create("c", "/apiVersion", "example.com/v9"), 500, "example.com/v9");
        check(&create("c", "/kind", "Odd"), if collection == MAPS { 500 } else { 422 }, "Odd");
        check(&create("c", "/kind", ""), if collection == MAPS { 201 } else { 500 }, "ind");
        if collection == MAPS {
            check(&create("e", "/apiVersion", "/"), 201, r#""apiVersion":"v1""#);
        }
        let mut restored = named(collection, "d");
        restored["metadata"]["resourceVersion"] = json!("1");
        check(&hooked.send(("POST", collection), &restored, "/metadata/resourceVersion", ""), 201, "");
    }
    let made = hooked.send(("POST", "/api/v1/nodes"), &named("", "n"), "/metadata/namespace", "default");
    assert_eq!((made.status, made.json()["metadata"].get("namespace")), (201, None));
}

#[test]
fn create_by_update_keeps_its_place() {
    let hooked = Mutated::start();
    let (path, lease) = (format!("{LEASES}/a"), named(LEASES, "a"));
    check(&hooked.send(("PUT", &path), &lease, "/metadata/namespace", "kube-public"), 400, MOVED);
    // The Go server stores the object under a name that is not its own.
    check(&hooked.send(("PUT", &path), &lease, "/metadata/name", "b"), 400, "does not match the name on the URL");
    check(&hooked.send(("PUT", &path), &lease, "/metadata/resourceVersion", "x"), 500, "invalid syntax");
    check(&hooked.send(("PUT", &path), &lease, "/metadata/resourceVersion", "1"), 201, "");
}

#[test]
fn update_checks_mutated_metadata() {
    let hooked = Mutated::start();
    for collection in [MAPS, WIDGETS] {
        let (mut object, path) = (hooked.server.made(collection, named(collection, "a")), format!("{collection}/a"));
        for method in ["PUT", "PATCH"] {
            let update = |pointer, value: &str| hooked.send((method, &path), &object, pointer, value);
            check(&update("/metadata/namespace", "kube-public"), 400, MOVED);
            check(&update("/metadata/namespace", ""), 200, r#""namespace":"default""#);
            check(&update("/metadata/name", "b"), 422, r#""b" is invalid"#);
            check(&update("/metadata/uid", "other"), 422, "metadata.uid");
            check(&update("/metadata/resourceVersion", "1"), 409, "the object has been modified");
        }
        object["metadata"]["resourceVersion"] = json!("1");
        let unconditional = hooked.send(("PUT", &path), &object, "/metadata/resourceVersion", "");
        check(&unconditional, if collection == MAPS { 200 } else { 422 }, "resourceVersion");
    }
}

#[test]
fn subresources_are_validated_after_mutation() {
    let hooked = Mutated::start();
    let (labels, spec) = (json!({"a": "b"}), json!({"containers": [{"name": "c", "image": "i"}]}));
    let template = json!({"metadata": {"labels": labels}, "spec": spec});
    let deployment =
        json!({"metadata": {"name": "a"}, "spec": {"selector": {"matchLabels": labels}, "template": template}});
    hooked.server.made(DEPLOYMENTS, deployment);
    let path = format!("{DEPLOYMENTS}/a/scale");
    let scale = |replicas: i32, pointer, value: Value| {
        hooked.send(("PATCH", &path), &json!({"spec": {"replicas": replicas}}), pointer, value)
    };
    check(&scale(-1, "/spec/replicas", json!(2)), 200, r#""replicas":2"#);
    check(&scale(3, "/spec/replicas", json!(-1)), 422, "Scale.autoscaling");
    check(&scale(3, "/metadata/uid", json!("other")), 409, "deployments/scale.apps");
    check(&scale(3, "/metadata/resourceVersion", json!("1")), 409, "the object has been modified");

    hooked.server.made("/api/v1/namespaces/default/serviceaccounts", named("", "default"));
    hooked.server.made("/api/v1/namespaces/default/pods", json!({"metadata": {"name": "p"}, "spec": spec}));
    let token = ("POST", "/api/v1/namespaces/default/serviceaccounts/default/token");
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "u"});
    let issued = hooked.send(token, &json!({"metadata": {}}), "/metadata/ownerReferences", json!([owner, owner]));
    assert_eq!(issued.json()["metadata"]["ownerReferences"], json!([owner]), "{}", issued.text());
    let binding = |name: &str| json!({"metadata": {"name": name}, "target": {"name": "n"}});
    let below_pod = ("POST", "/api/v1/namespaces/default/pods/p/binding");
    check(&hooked.send(below_pod, &binding("p"), "/metadata/name", "q"), 400, "name in URL does not match");
    check(&hooked.send(("POST", "/api/v1/namespaces/default/bindings"), &binding("q"), "/metadata/name", "p"), 201, "");
}

#[test]
fn collection_deletion_stops_at_a_failure() {
    let hooked = Mutated::start();
    for name in ["a", "b"] {
        hooked.server.made(WIDGETS, named(WIDGETS, name));
    }
    check(&hooked.send(("DELETE", WIDGETS), &json!({}), "/metadata/name", "c"), 500, "attempted to modify the object");
    assert_eq!(hooked.server.request("GET", WIDGETS, None).json()["items"].as_array().map(Vec::len), Some(2));
}
