//! Deletions that the server starts itself are confirmed against the store.

mod restored_clusters;

use std::sync::{Arc, Mutex};

use integration_tests::{Answer, Etcd, Server, Webhook, send};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::kube_rs;

const SNAPSHOT: &str = "/debug/storage/snapshot";
const NAMESPACES: &str = "/api/v1/namespaces";
const DEFAULT: &str = "/api/v1/namespaces/default";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

fn start(more: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[&["--controllers=*"], more].concat());
    server.run();
    server
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn owned(name: &str, owner: &Value) -> Value {
    let owner = json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"]});
    json!({"metadata": {"name": name, "ownerReferences": [owner]}})
}

fn exists(server: &Server, path: &str) -> bool {
    let reply = server.request("GET", path, None);
    assert!(matches!(reply.status, 200 | 404), "{path}: {}", reply.text());
    reply.status == 200
}

fn is_gone(server: &Server, path: &str) {
    server.in_the_end(&format!("{path} is still there"), || !exists(server, path));
}

fn delete(server: &Server, path: &str, propagation: &str) {
    let reply = server.request("DELETE", path, Some(&json!({"propagationPolicy": propagation})));
    assert_eq!(reply.status, 200, "{}", reply.text());
}

fn restore(server: &Server, snapshot: &[u8]) {
    let reply = send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", snapshot).expect("an answer");
    assert_eq!(reply.status, 200, "{}", reply.text());
}

/// Waits until the garbage collector has worked off something that was queued after everything else.
fn collector_catches_up(server: &Server) {
    let absent = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "absent", "uid": "absent"}});
    server.made(MAPS, owned("sentinel", &absent));
    is_gone(server, &format!("{MAPS}/sentinel"));
}

/// Like `collector_catches_up`, for the namespace controller.
fn namespaces_catch_up(server: &Server) {
    server.made(NAMESPACES, named("sentinel"));
    delete(server, &format!("{NAMESPACES}/sentinel"), "Background");
    is_gone(server, &format!("{NAMESPACES}/sentinel"));
}

/// A review, and the way to answer it.
type Pending = (Value, oneshot::Sender<Value>);

/// A webhook that holds the controllers' deletions of objects named `held`, between their check and their commit.
struct Hold {
    _webhook: Webhook,
    held: Arc<Mutex<Vec<Pending>>>,
}

impl Hold {
    fn install(server: &Server) -> Self {
        let held: Arc<Mutex<Vec<_>>> = Arc::default();
        let seen = held.clone();
        let webhook = Webhook::start(&["127.0.0.1"], move |review| {
            let request = &review["request"];
            if request["oldObject"]["metadata"]["name"] != "held" || request["userInfo"]["username"] == "admin" {
                return Answer::Json(kube_rs::allow(&review));
            }
            let (answer, later) = oneshot::channel();
            seen.lock().expect("not poisoned").push((review, answer));
            Answer::Later(later)
        });
        let hook = json!({
            "name": "hold.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30,
            "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
            "rules": [{"operations": ["DELETE"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}],
        });
        let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
        server.made(path, json!({"metadata": {"name": "hold"}, "webhooks": [hook]}));
        Hold { _webhook: webhook, held }
    }

    /// Waits until this many deletions are held, runs `meanwhile`, and lets them go on. Returns their requests.
    fn during(&self, server: &Server, count: usize, meanwhile: impl FnOnce()) -> Vec<Value> {
        server.in_the_end("the deletions begin", || self.held.lock().expect("not poisoned").len() >= count);
        meanwhile();
        let release = |(review, answer): (Value, oneshot::Sender<Value>)| {
            let _ = answer.send(kube_rs::allow(&review)); // the request may have been canceled
            review["request"].clone()
        };
        self.held.lock().expect("not poisoned").drain(..).map(release).collect()
    }
}

#[test]
#[ignore = "slow"]
fn restore_keeps_dependents() {
    let server = start(&[]);
    let empty = server.request("GET", SNAPSHOT, None).body;
    for n in 0..100 {
        let owner = server.made(&format!("{DEFAULT}/secrets"), named(&format!("s{n}")));
        server.made(MAPS, owned(&format!("c{n}"), &owner));
    }
    let full = server.request("GET", SNAPSHOT, None).body;
    for _ in 0..3 {
        restore(&server, &empty);
        restore(&server, &full);
        collector_catches_up(&server);
        assert!((0..100).all(|n| exists(&server, &format!("{MAPS}/c{n}"))));
    }
}

#[test]
#[ignore = "slow"]
fn restore_cancels_deletions_under_way() {
    let server = start(&[]);
    let hold = Hold::install(&server);
    let owner = server.made(MAPS, named("owner"));
    server.made(MAPS, owned("held", &owner));
    server.made(NAMESPACES, named("team"));
    let roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/team/roles";
    server.made(&format!("{NAMESPACES}/team/configmaps"), named("held"));
    server.made(roles, named("later"));
    let snapshot = server.request("GET", SNAPSHOT, None).body;
    delete(&server, &format!("{MAPS}/owner"), "Background");
    delete(&server, &format!("{NAMESPACES}/team"), "Background");
    hold.during(&server, 2, || restore(&server, &snapshot));
    collector_catches_up(&server);
    namespaces_catch_up(&server);
    for path in [format!("{MAPS}/held"), format!("{NAMESPACES}/team/configmaps/held"), format!("{roles}/later")] {
        assert!(exists(&server, &path), "{path}");
    }
}

#[test]
#[ignore = "slow"]
fn recreated_namespace_keeps_its_content() {
    let server = start(&[]);
    let (hold, team) = (Hold::install(&server), format!("{NAMESPACES}/team"));
    let roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/team/roles";
    server.made(NAMESPACES, named("team"));
    server.made(&format!("{team}/configmaps"), named("held"));
    delete(&server, &team, "Background");
    // Another leader finishes the deletion meanwhile.
    hold.during(&server, 1, || {
        delete(&server, &format!("{team}/configmaps/held"), "Background");
        for plural in ["configmaps", "serviceaccounts"] {
            delete(&server, &format!("{team}/{plural}"), "Background");
        }
        let mut namespace = server.request("GET", &team, None).json();
        namespace["spec"]["finalizers"] = json!([]);
        assert_eq!(server.request("PUT", &format!("{team}/finalize"), Some(&namespace)).status, 200);
        server.made(NAMESPACES, named("team"));
        server.made(&format!("{team}/configmaps"), named("held"));
        server.made(roles, named("new"));
    });
    namespaces_catch_up(&server);
    assert!(exists(&server, &format!("{team}/configmaps/held")) && exists(&server, &format!("{roles}/new")));
}

#[test]
fn changed_objects_escape_deletion() {
    let server = start(&["--controllers=*,token-cleaner-controller"]);
    let hold = Hold::install(&server);
    let (tokens, jobs) = ("/api/v1/namespaces/kube-system/secrets", "/apis/batch/v1/namespaces/default/jobs");
    let token = |expiration: &str| {
        json!({"metadata": {"name": "held"}, "type": "bootstrap.kubernetes.io/token",
            "stringData": {"expiration": expiration}})
    };
    server.made(tokens, token("2001-01-01T00:00:00Z"));
    let owner = server.made(MAPS, named("owner"));
    server.made(MAPS, owned("held", &owner));
    delete(&server, &format!("{MAPS}/owner"), "Background");
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let spec = json!({"ttlSecondsAfterFinished": 1, "template": {"spec": pod}});
    let mut job = server.made(jobs, json!({"metadata": {"name": "held"}, "spec": spec}));
    let time = "2001-01-01T00:00:00Z";
    let ended =
        ["FailureTarget", "Failed"].map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": time}));
    job["status"] = json!({"startTime": time, "conditions": ended});
    let failed = server.request("PUT", &format!("{jobs}/held/status"), Some(&job));
    assert_eq!(failed.status, 200, "{}", failed.text());
    job = failed.json();
    job["spec"]["ttlSecondsAfterFinished"] = Value::Null;
    let changes = [
        (format!("{tokens}/held"), token("2999-01-01T00:00:00Z")),
        (format!("{MAPS}/held"), named("held")),
        (format!("{jobs}/held"), job),
    ];
    let requests = hold.during(&server, 3, || {
        changes.iter().for_each(|(path, new)| assert_eq!(server.request("PUT", path, Some(new)).status, 200));
    });
    for request in requests {
        let old = &request["oldObject"]["metadata"];
        let wanted = json!({"uid": old["uid"], "resourceVersion": old["resourceVersion"]});
        assert_eq!(request["options"]["preconditions"], wanted, "{}", request["kind"]);
    }
    collector_catches_up(&server);
    for (path, _) in changes {
        let reply = server.request("GET", &path, None);
        assert!(reply.status == 200 && reply.json()["metadata"]["deletionTimestamp"].is_null(), "{}", reply.text());
    }
}

#[test]
fn dependents_of_a_deleted_crd_go_after_a_kill() {
    let mut server = Server::start(); // no collector sees the deletion
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let spec = json!({"group": "x.io", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]});
    server.made(CRDS, json!({"metadata": {"name": "widgets.x.io"}, "spec": spec}));
    let widget = json!({"apiVersion": "x.io/v1", "kind": "Widget", "metadata": {"name": "w"}});
    let mut owner = server.made("/apis/x.io/v1/namespaces/default/widgets", widget);
    server.made(MAPS, owned("dependent", &owner));
    delete(&server, &format!("{CRDS}/widgets.x.io"), "Background");
    is_gone(&server, &format!("{CRDS}/widgets.x.io"));
    server.made(MAPS, owned("ahead-of-its-crd", &owner));
    owner["kind"] = json!("Gadget");
    server.made(MAPS, owned("unknown-kind", &owner));
    server.kill();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    is_gone(&server, &format!("{MAPS}/dependent"));
    for name in ["ahead-of-its-crd", "unknown-kind"] {
        server.in_the_end("it is told why the object stays", || has_event(&server, name, "OwnerRefUnknownKind"));
        assert!(exists(&server, &format!("{MAPS}/{name}")));
    }
}

fn has_event(server: &Server, name: &str, reason: &str) -> bool {
    let path = format!("{DEFAULT}/events?fieldSelector=involvedObject.name={name},reason={reason}");
    server.request("GET", &path, None).json()["items"].as_array().is_some_and(|items| !items.is_empty())
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_pod_is_not_an_absent_one() {
    let etcd = Etcd::start();
    let server = start(&[&format!("--etcd-servers={}", etcd.url())]);
    let (claim, pod) = (format!("{DEFAULT}/persistentvolumeclaims/data"), format!("{DEFAULT}/pods/user"));
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    server.made(&format!("{DEFAULT}/persistentvolumeclaims"), json!({"metadata": {"name": "data"}, "spec": spec}));
    server.in_the_end("the account exists", || exists(&server, &format!("{DEFAULT}/serviceaccounts/default")));
    let mut user = owned("user", &server.made(MAPS, named("owner")));
    user["spec"] = json!({"nodeName": "node", "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    server.made(&format!("{DEFAULT}/pods"), user);
    let key = "/registry/pods/default/user";
    let stored = etcd.get(key).expect("the pod");
    etcd.put(key, b"unreadable");

    delete(&server, &claim, "Background");
    delete(&server, &format!("{MAPS}/owner"), "Orphan");
    server.in_the_end("it is told why the owner stays", || has_event(&server, "owner", "DependentsUnknown"));
    server
        .in_the_end("the claim is retried", || server.metric(r#"workqueue_retries_total{name="pvcprotection"}"#) > 0.0);
    assert!(exists(&server, &claim) && exists(&server, &format!("{MAPS}/owner")));

    etcd.put(key, &stored);
    is_gone(&server, &format!("{MAPS}/owner"));
    assert_eq!(server.request("GET", &pod, None).json()["metadata"]["ownerReferences"], Value::Null);
    assert!(exists(&server, &claim));
    etcd.delete(key);
    is_gone(&server, &claim);
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_apiservice_holds_orphaning() {
    let etcd = Etcd::start();
    let server = start(&[&format!("--etcd-servers={}", etcd.url())]);
    let (key, owner) = ("/registry/apiregistration.k8s.io/apiservices/v1.boxes.test", format!("{MAPS}/owner"));
    etcd.put(key, b"unreadable");
    server.in_the_end("it is noticed", || server.request("GET", "/apis/boxes.test/v1", None).status == 503);
    server.made(MAPS, named("owner"));
    delete(&server, &owner, "Orphan");
    server.in_the_end("it is told why the owner stays", || has_event(&server, "owner", "DependentsUnknown"));
    assert!(exists(&server, &owner));
    etcd.delete(key);
    is_gone(&server, &owner);
}
