//! A group version that has both an APIService and a CRD, or a built-in kind. The APIService decides where it is served.

use integration_tests::{Aggregated, Server, crd};
use serde_json::{Value, json};

use super::{
    BOXES, MAPS, checked_dependent, code, collects_stray, delete, is_gone, map, object, registration, servers, told,
    unregistered_servers, wait_for_graph,
};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const AUTOMANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";
const REROUTED: &str = "OwnerRefRerouted";

/// Creates a CRD for boxes in these versions, of which the first is stored.
fn define(server: &Server, versions: &[&str]) {
    let version = |name: &&str| crd::version(name, *name == versions[0], crd::spec_schema(json!({})));
    let versions: Vec<Value> = versions.iter().map(version).collect();
    server.made(DEFINITIONS, crd::definition("boxes.boxes.test", "Box", "Namespaced", &versions));
    server.in_the_end("it is established", || {
        let definition = server.request("GET", &format!("{DEFINITIONS}/boxes.boxes.test"), None).json();
        let mut conditions = definition["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
    });
}

/// Replaces the spec of an APIService that the server has registered itself, and makes it a user's.
fn take_over(server: &Server, name: &str, spec: Value) {
    let path = format!("{API_SERVICES}/{name}");
    server.in_the_end("it is registered", || code(server, &path) == 200);
    let patch = json!({"metadata": {"labels": {AUTOMANAGED: "false"}}, "spec": spec});
    assert_eq!(server.request("PATCH", &path, Some(&patch)).status, 200);
}

/// Only the aggregated server has stacks.
fn is_proxied(server: &Server) -> bool {
    server.request("GET", "/apis/boxes.test/v1", None).text().contains("stacks")
}

fn hand_to(server: &Server, other: &Aggregated) {
    take_over(server, "v1.boxes.test", registration(other));
    server.in_the_end("it is proxied", || is_proxied(server));
}

fn hand_back(server: &Server) {
    delete(server, &format!("{API_SERVICES}/v1.boxes.test"), "Background");
    server.in_the_end("the CRD is served", || !is_proxied(server) && code(server, BOXES) == 200);
}

fn make_box(server: &Server, name: &str, owners: &[&Value]) -> Value {
    let mut made = object(name, owners);
    made["apiVersion"] = json!("boxes.test/v1");
    made["kind"] = json!("Box");
    server.made(BOXES, made)
}

/// Checks that boxes own, and are owned, wherever they are served now.
fn collects_both_ways(server: &Server) {
    collects_stray(server);
    checked_dependent(server, "of-box", &make_box(server, "box", &[]));
    delete(server, &format!("{BOXES}/box"), "Background");
    is_gone(server, &format!("{MAPS}/of-box"));

    make_box(server, "of-map", &[&map(server, "map", &[])]);
    delete(server, &format!("{MAPS}/map"), "Foreground");
    is_gone(server, &format!("{BOXES}/of-map"));
    is_gone(server, &format!("{MAPS}/map"));
}

#[test]
fn crd_beside_apiservice_changes_nothing() {
    let (server, other) = servers();
    let owner = make_box(&server, "owner", &[]);
    checked_dependent(&server, "earlier", &owner);
    define(&server, &["v1"]);
    checked_dependent(&server, "later", &owner);
    collects_both_ways(&server);

    let quotas = "/api/v1/namespaces/default/resourcequotas";
    server.made(quotas, json!({"metadata": {"name": "q"}, "spec": {"hard": {"count/boxes.boxes.test": "5"}}}));
    let used = || server.request("GET", &format!("{quotas}/q"), None).json()["status"]["used"].take();
    server.in_the_end("the aggregated box is counted", || used() == json!({"count/boxes.boxes.test": "1"}));

    server.made("/api/v1/namespaces", object("team", &[]));
    other.store("team", &object("content", &[]));
    delete(&server, "/api/v1/namespaces/team", "Background");
    is_gone(&server, "/api/v1/namespaces/team");
    assert_eq!(other.names(), ["owner"]);
    assert_eq!(code(&server, &format!("{MAPS}/earlier")), 200);
}

#[test]
fn moves_keep_dependents() {
    let (server, other) = unregistered_servers();
    define(&server, &["v1"]);
    checked_dependent(&server, "of-stored", &make_box(&server, "stored", &[]));

    hand_to(&server, &other);
    told(&server, "of-stored", REROUTED);
    checked_dependent(&server, "of-remote", &make_box(&server, "remote", &[]));
    collects_both_ways(&server);

    hand_back(&server);
    told(&server, "of-remote", REROUTED);
    collects_both_ways(&server);
    assert_eq!(code(&server, &format!("{MAPS}/of-stored")), 200);
    delete(&server, &format!("{BOXES}/stored"), "Background");
    is_gone(&server, &format!("{MAPS}/of-stored"));

    hand_to(&server, &other);
    assert_eq!(code(&server, &format!("{MAPS}/of-remote")), 200);
    delete(&server, &format!("{BOXES}/remote"), "Background");
    is_gone(&server, &format!("{MAPS}/of-remote"));
}

#[test]
fn copied_owner_ends_on_its_new_server() {
    let (server, other) = unregistered_servers();
    define(&server, &["v1"]);
    let owner = make_box(&server, "owner", &[]);
    checked_dependent(&server, "dependent", &owner);
    other.store("default", &owner);
    hand_to(&server, &other);
    wait_for_graph(&server);
    delete(&server, &format!("{BOXES}/owner"), "Background");
    is_gone(&server, &format!("{MAPS}/dependent"));
}

#[test]
fn other_version_of_crd_is_still_collected() {
    let (server, other) = unregistered_servers();
    define(&server, &["v1", "v2"]);
    make_box(&server, "stored", &[&map(&server, "owner", &[])]);
    hand_to(&server, &other);
    let stored = "/apis/boxes.test/v2/namespaces/default/boxes/stored";
    assert_eq!(code(&server, stored), 200);
    delete(&server, &format!("{MAPS}/owner"), "Background");
    is_gone(&server, stored);
}

#[test]
fn apiservice_hides_built_in_kind() {
    let (server, _other) = unregistered_servers();
    let spec = json!({"insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "down"}});
    take_over(&server, "v1.coordination.k8s.io", spec);
    server.in_the_end("it is proxied", || code(&server, "/apis/coordination.k8s.io/v1") == 503);
    let lease = json!({"kind": "Lease", "apiVersion": "coordination.k8s.io/v1", "metadata": {"name": "l", "uid": "u"}});
    map(&server, "dependent", &[&lease]);
    told(&server, "dependent", "OwnerRefUnreachable");

    delete(&server, &format!("{API_SERVICES}/v1.coordination.k8s.io"), "Background");
    is_gone(&server, &format!("{MAPS}/dependent"));
}
