//! A live restore and a start from the same snapshot give the same cluster, once the controllers are at rest.

use std::{
    collections::BTreeMap,
    time::{Instant, SystemTime},
};

use integration_tests::{Server, crd};
use serde_json::{Value, json};

use super::{
    CRDS, DEFAULT, MAPS, NAMESPACES, SNAPSHOT, delete, exists, has_event, is_gone, named, owned, restore, start,
};

const ROLE: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:heapster";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

fn versions(properties: Value) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": properties}});
    json!([{"name": "v1", "served": true, "storage": true, "schema": schema}])
}

fn define(server: &Server, plural: &str, kind: &str) {
    let versions = versions(json!({"old": {"type": "string"}}));
    let versions = versions.as_array().expect("a list");
    server.made(CRDS, crd::definition(&format!("{plural}.x.io"), kind, "Namespaced", versions));
}

fn undefine(server: &Server, plural: &str) {
    delete(server, &format!("{CRDS}/{plural}.x.io"), "Background");
    is_gone(server, &format!("{CRDS}/{plural}.x.io"));
}

fn objects(plural: &str) -> String {
    format!("/apis/x.io/v1/namespaces/default/{plural}")
}

fn make(server: &Server, plural: &str, kind: &str) -> Value {
    server.made(&objects(plural), json!({"apiVersion": "x.io/v1", "kind": kind, "metadata": {"name": "a"}, "old": "x"}))
}

fn patch(server: &Server, path: &str, patch: Value) {
    let reply = server.request("PATCH", path, Some(&patch));
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
}

fn service(server: &Server, name: &str) {
    let spec = json!({"type": "NodePort", "clusterIP": "10.0.0.77", "ports": [{"port": 80, "nodePort": 30077}]});
    server.made(&format!("{DEFAULT}/services"), json!({"metadata": {"name": name}, "spec": spec}));
}

/// Waits until new objects get a later creationTimestamp.
fn next_second(server: &Server) {
    let now = || SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
    let before = now();
    server.in_the_end("time passes", || now() > before);
}

/// Fills a server that has no controllers with work for them, and with state that depends on the order of its writes.
fn fill(server: &Server) {
    define(server, "gones", "Gone");
    let gone = make(server, "gones", "Gone");
    server.made(MAPS, owned("before-its-crd-went", &gone));

    define(server, "widgets", "Widget");
    server.made(MAPS, owned("of-widget", &make(server, "widgets", "Widget")));
    let sized = versions(json!({"size": {"type": "integer", "default": 3}}));
    patch(
        server,
        &format!("{CRDS}/widgets.x.io"),
        json!({"metadata": crd::unprotected(), "spec": {"versions": sized}}),
    );

    // The one that has the name comes later in key order.
    define(server, "winners", "Same");
    define(server, "losers", "Same");

    server.made(NAMESPACES, named("doomed"));
    server.made(&format!("{NAMESPACES}/doomed/configmaps"), named("content"));
    delete(server, &format!("{NAMESPACES}/doomed"), "Background");
    for propagation in ["Background", "Foreground", "Orphan"] {
        let name = propagation.to_lowercase();
        let owner = server.made(&format!("{DEFAULT}/secrets"), named(&name));
        server.made(MAPS, owned(&name, &owner));
        delete(server, &format!("{DEFAULT}/secrets/{name}"), propagation);
    }
    service(server, "first");

    next_second(server);
    undefine(server, "gones");
    next_second(server);
    server.made(MAPS, owned("after-its-crd-went", &gone));

    // Only a start repairs these.
    delete(server, ROLE, "Background");
    let labels = json!({"kube-aggregator.kubernetes.io/automanaged": "onstart"});
    let spec = json!({"group": "past.k8s.io", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1});
    server.made(API_SERVICES, json!({"metadata": {"name": "v1.past.k8s.io", "labels": labels}, "spec": spec}));
}

/// Changes what [`fill`] has made, so that a restore has to write it again.
fn diverge(server: &Server) {
    define(server, "gones", "Gone");
    undefine(server, "gones");
    is_gone(server, &format!("{MAPS}/after-its-crd-went"));
    patch(
        server,
        &format!("{CRDS}/widgets.x.io"),
        json!({"spec": {"versions": versions(json!({"old": {"type": "string"}}))}}),
    );
    patch(server, &format!("{}/a", objects("widgets")), json!({"old": "y"}));
    undefine(server, "winners");
    server.in_the_end("the name is passed on", || exists(server, &objects("losers")));
    delete(server, &format!("{DEFAULT}/services/first"), "Background");
    service(server, "second");
}

/// Waits for the work that [`fill`] has left.
fn comes_to_rest(server: &Server) {
    let maps = ["before-its-crd-went", "background", "foreground"].map(|name| format!("{MAPS}/{name}"));
    let secrets = ["foreground", "orphan"].map(|name| format!("{DEFAULT}/secrets/{name}"));
    let others = [format!("{NAMESPACES}/doomed"), format!("{API_SERVICES}/v1.past.k8s.io"), objects("losers")];
    maps.iter().chain(&secrets).chain(&others).for_each(|path| is_gone(server, path));
    server.in_the_end("the role is back", || exists(server, ROLE));
    server.in_the_end("the dependent stays", || has_event(server, "after-its-crd-went", "OwnerRefUnknownKind"));
}

/// Returns all objects by path, without what tells one server or one run from another.
fn cluster(server: &Server) -> BTreeMap<String, Value> {
    let get = |path: &str| server.request("GET", path, None).json();
    let items = |list: &Value, member: &str| list[member].as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let groups = items(&get("/apis"), "groups");
    let groups = groups.iter().map(|group| format!("/apis/{}", text(&group["preferredVersion"]["groupVersion"])));
    let mut all = BTreeMap::new();
    for group in groups.chain(["/api/v1".to_owned()]) {
        for resource in items(&get(&group), "resources") {
            let plural = text(&resource["name"]);
            let is_listed = items(&resource, "verbs").contains(&json!("watch"));
            if !is_listed || matches!(plural.as_str(), "events" | "leases") {
                continue;
            }
            all.insert(format!("{group}/{plural}"), resource);
            for mut object in items(&get(&format!("{group}/{plural}")), "items") {
                let (namespace, name) = (text(&object["metadata"]["namespace"]), text(&object["metadata"]["name"]));
                // These hold the server's own port or CA.
                if !["kubernetes", "kube-root-ca.crt", "extension-apiserver-authentication"].contains(&name.as_str()) {
                    forget_run(&mut object);
                    all.insert(format!("{group}/{plural}/{namespace}/{name}"), object);
                }
            }
        }
    }
    all
}

fn forget_run(value: &mut Value) {
    match value {
        Value::Object(members) => {
            let of_run = ["resourceVersion", "uid", "creationTimestamp", "lastTransitionTime", "managedFields"];
            members.retain(|name, _| !of_run.contains(&name.as_str()));
            members.values_mut().for_each(forget_run);
        }
        Value::Array(items) => items.iter_mut().for_each(forget_run),
        _ => {}
    }
}

#[test]
#[ignore = "slow"]
fn live_restore_equals_a_start() {
    // Later releases publish each server's own CA in a ClusterTrustBundle.
    let mut live = Server::start_as("1.36");
    fill(&live);
    let (snapshot, file) = (live.request("GET", SNAPSHOT, None).body, live.dir().join("snapshot"));
    std::fs::write(&file, &snapshot).expect("written");
    let started = start(&[&format!("--from-snapshot={}", file.display())]);

    live.kill();
    live.set_arguments(&["--controllers=*"]);
    live.run();
    comes_to_rest(&live);
    diverge(&live);
    restore(&live, &snapshot);
    let widget = live.request("GET", &format!("{}/a", objects("widgets")), None).json();
    assert_eq!((&widget["size"], &widget["old"]), (&json!(3), &Value::Null), "the schema is restored at once");

    [&started, &live].into_iter().for_each(comes_to_rest);
    let differences = || {
        let (one, other) = (cluster(&started), cluster(&live));
        assert!(one.contains_key("/api/v1/configmaps/default/after-its-crd-went"), "{:?}", one.keys());
        let differing = one.keys().chain(other.keys()).filter(|path| one.get(*path) != other.get(*path));
        differing
            .map(|path| format!("{path}: {} | {}", json!(one.get(path)), json!(other.get(path))))
            .collect::<Vec<_>>()
    };
    let since = Instant::now();
    live.in_the_end("the clusters are equal", || {
        let found = differences();
        assert!(found.is_empty() || since.elapsed().as_secs() < 60, "{found:#?}");
        found.is_empty()
    });
}
