//! Objects of an aggregated server as owners and dependents. While it is down, nothing is inferred about its objects,
//! and waiting objects get an event.

mod quirks;
mod routing;

use integration_tests::{Aggregated, Server, crd};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const BOXES: &str = "/apis/boxes.test/v1/namespaces/default/boxes";
const LEFTOVER: &str = "OwnerDeletionNotSeen";

/// Starts a server with its controllers, and an aggregated server behind it.
fn servers() -> (Server, Aggregated) {
    let (server, other) = unregistered_servers();
    register(&server, &other);
    (server, other)
}

/// The same, with a Service but no APIService yet.
fn unregistered_servers() -> (Server, Aggregated) {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    let service = json!({"metadata": {"name": "boxes"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    server.made("/api/v1/namespaces/default/services", service);
    (server, Aggregated::start("boxes.default.svc"))
}

/// Returns the spec of the aggregated server's APIService.
fn registration(other: &Aggregated) -> Value {
    json!({"group": "boxes.test", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 10,
        "caBundle": other.bundle(), "service": {"namespace": "default", "name": "boxes", "port": other.port()}})
}

fn register(server: &Server, other: &Aggregated) {
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    server.made(services, json!({"metadata": {"name": "v1.boxes.test"}, "spec": registration(other)}));
    server.in_the_end("its objects are served", || server.request("GET", BOXES, None).status == 200);
}

/// Builds an object for either server with the given owners.
fn object(name: &str, owners: &[&Value]) -> Value {
    let owner = |owner: &&Value| {
        let (kind, version) = (&owner["kind"], &owner["apiVersion"]);
        let metadata = &owner["metadata"];
        json!({"apiVersion": version, "kind": kind, "name": metadata["name"], "uid": metadata["uid"],
            "blockOwnerDeletion": true})
    };
    let owners: Vec<Value> = owners.iter().map(owner).collect();
    json!({"metadata": {"name": name, "ownerReferences": owners}})
}

fn map(server: &Server, name: &str, owners: &[&Value]) -> Value {
    let mut made = server.made(MAPS, object(name, owners));
    made["kind"] = json!("ConfigMap");
    made["apiVersion"] = json!("v1");
    made
}

fn code(server: &Server, path: &str) -> u16 {
    server.request("GET", path, None).status
}

fn is_gone(server: &Server, path: &str) {
    server.in_the_end(&format!("{path} is still there"), || code(server, path) == 404);
}

fn delete(server: &Server, path: &str, propagation: &str) {
    let reply = server.request("DELETE", path, Some(&json!({"propagationPolicy": propagation})));
    assert_eq!(reply.status, 200, "{}", reply.text());
}

/// Waits for an event about an object and returns its message.
fn told(server: &Server, name: &str, reason: &str) -> String {
    let found = || {
        let events = server.request("GET", "/api/v1/namespaces/default/events", None).json();
        let events = events["items"].as_array().cloned().unwrap_or_default();
        events.into_iter().find(|event| event["involvedObject"]["name"] == name && event["reason"] == reason)
    };
    server.in_the_end(&format!("{reason} of {name}"), || found().is_some());
    found().expect("it was there")["message"].as_str().expect("a text").to_owned()
}

/// Waits until the collector's graph has the present boxes, by adding a leftover after them.
fn wait_for_graph(server: &Server) {
    let absent = json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "absent", "uid": "u"}});
    let name = format!(
        "zz-{}",
        server.request("GET", BOXES, None).json()["metadata"]["resourceVersion"].as_str().expect("a version")
    );
    server.made(BOXES, object(&name, &[&absent]));
    told(server, &name, LEFTOVER);
    delete(server, &format!("{BOXES}/{name}"), "Background");
}

/// Has the collector look for a box that does not exist, and waits until it has deleted that box's dependent.
fn collects_stray(server: &Server) {
    let absent = json!({"kind": "Box", "apiVersion": "boxes.test/v1", "metadata": {"name": "absent", "uid": "u"}});
    map(server, "stray", &[&absent]);
    is_gone(server, &format!("{MAPS}/stray"));
}

/// Creates a ConfigMap that depends on an owner, and waits until the collector has found that owner.
fn checked_dependent(server: &Server, name: &str, owner: &Value) {
    let absent = json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "absent", "uid": "s"}});
    map(server, name, &[owner, &absent]);
    // The collector either drops the second reference, or deletes the ConfigMap.
    let owners = || server.request("GET", &format!("{MAPS}/{name}"), None).json()["metadata"]["ownerReferences"].take();
    server.in_the_end("the owners are looked up", || owners()[1].is_null());
    assert_eq!(owners()[0]["uid"], owner["metadata"]["uid"], "{name} was deleted");
}

fn references(server: &Server, name: &str) -> Vec<Value> {
    let found = server.request("GET", &format!("{BOXES}/{name}"), None).json();
    found["metadata"]["ownerReferences"].as_array().into_iter().flatten().map(|owner| owner["name"].clone()).collect()
}

#[test]
fn objects_of_other_servers_own_and_are_owned() {
    let (server, other) = servers();
    let path = |name: &str| format!("{MAPS}/{name}");

    let owner = map(&server, "background", &[]);
    server.made(BOXES, object("of-map", &[&owner]));
    wait_for_graph(&server);
    delete(&server, &path("background"), "Background");
    is_gone(&server, &format!("{BOXES}/of-map"));

    let owner = server.made(BOXES, object("owner", &[]));
    map(&server, "of-box", &[&owner]);
    server.made(BOXES, object("box-of-box", &[&owner]));
    delete(&server, &format!("{BOXES}/owner"), "Background");
    is_gone(&server, &path("of-box"));
    is_gone(&server, &format!("{BOXES}/box-of-box"));

    let owner = map(&server, "foreground", &[]);
    let mut held = object("held", &[&owner]);
    held["metadata"]["finalizers"] = json!(["boxes.test/hold"]);
    server.made(BOXES, held);
    delete(&server, &path("foreground"), "Foreground");
    let is_marked =
        || server.request("GET", &format!("{BOXES}/held"), None).json()["metadata"]["deletionTimestamp"].is_string();
    server.in_the_end("the dependent is deleted", is_marked);
    let free = json!({"metadata": {"finalizers": null}});
    assert_eq!(server.request("PATCH", &format!("{BOXES}/held"), Some(&free)).status, 200);
    is_gone(&server, &path("foreground"));
    assert_eq!(other.names(), [""; 0]);
}

#[test]
fn owner_deleted_before_it_is_watched() {
    let (mut server, other) = servers();
    let lose_owner = |server: &Server, name: &str| {
        server.in_the_end("its objects are served", || code(server, BOXES) == 200);
        let owner = server.made(BOXES, object(name, &[]));
        let absent = json!({"kind": "Box", "apiVersion": "boxes.test/v1", "metadata": {"name": "absent", "uid": "u"}});
        map(server, name, &[&owner, &absent]);
        // The reference to the absent owner goes once the collector has found the other.
        let path = format!("{MAPS}/{name}");
        let is_checked = || server.request("GET", &path, None).json()["metadata"]["ownerReferences"][1].is_null();
        server.in_the_end("the owners are looked up", is_checked);
        delete(server, &format!("{BOXES}/{name}"), "Background");
        is_gone(server, &path);
    };
    server.kill();
    server.run();
    lose_owner(&server, "after-restart");
    // The collector's watch breaks, and it lists again a second later.
    other.set_down(true);
    server.in_the_end("it is down", || code(&server, BOXES) != 200);
    other.set_down(false);
    lose_owner(&server, "after-outage");
}

#[test]
fn while_a_server_is_down_all_that_may_be_its_concern_stays_and_tells() {
    let (server, other) = servers();
    server.made("/api/v1/namespaces", json!({"metadata": {"name": "doomed"}}));
    server.made("/apis/boxes.test/v1/namespaces/doomed/boxes", object("content", &[]));
    let owner = map(&server, "orphaned", &[]);
    server.made(BOXES, object("orphan", &[&owner]));
    let box_owner = server.made(BOXES, object("owner", &[]));
    wait_for_graph(&server);
    other.set_down(true);

    map(&server, "of-box", &[&box_owner]);
    let message = told(&server, "of-box", "OwnerRefUnreachable");
    assert!(message.starts_with("ownerRef [boxes.test/v1/Box, namespace: default, name: owner"), "{message}");
    delete(&server, &format!("{MAPS}/orphaned"), "Orphan");
    let message = told(&server, "orphaned", "DependentsUnknown");
    assert!(message.starts_with("a dependent cannot be orphaned, it is waited for: "), "{message}");
    assert_eq!(server.request("DELETE", "/api/v1/namespaces/doomed", None).status, 200);
    let condition = |kind: &str| {
        let namespace = server.request("GET", "/api/v1/namespaces/doomed", None).json();
        let conditions = namespace["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.into_iter().find(|condition| condition["type"] == kind).unwrap_or_default()
    };
    server.in_the_end("the namespace tells that it waits", || {
        condition("NamespaceDeletionDiscoveryFailure")["status"] == "True"
    });
    let failure = condition("NamespaceDeletionDiscoveryFailure");
    let expect = "Discovery failed for some groups, 1 failing: unable to retrieve the complete list of server APIs: \
                  boxes.test/v1: stale GroupVersion discovery: boxes.test/v1";
    assert_eq!((&failure["reason"], &failure["message"]), (&json!("DiscoveryFailed"), &json!(expect)));
    let stay = [format!("{MAPS}/orphaned"), format!("{MAPS}/of-box"), "/api/v1/namespaces/doomed".to_owned()];
    assert_eq!(stay.map(|path| code(&server, &path)), [200; 3]);
    assert_eq!(other.names(), ["orphan", "owner", "content"]);

    other.set_down(false);
    is_gone(&server, &format!("{MAPS}/orphaned"));
    is_gone(&server, "/api/v1/namespaces/doomed");
    assert_eq!(other.names(), ["orphan", "owner"]);
    let orphan = server.request("GET", &format!("{BOXES}/orphan"), None).json();
    assert_eq!(orphan["metadata"]["ownerReferences"], Value::Null);
    assert_eq!(code(&server, &format!("{MAPS}/of-box")), 200);
}

#[test]
fn server_that_never_answered_holds_no_owner() {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    let spec = json!({"group": "boxes.test", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 10,
        "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "absent"}});
    let service = json!({"metadata": {"name": "v1.boxes.test"}, "spec": spec});
    server.made("/apis/apiregistration.k8s.io/v1/apiservices", service);
    let owner = map(&server, "owner", &[]);
    map(&server, "dependent", &[&owner]);
    delete(&server, &format!("{MAPS}/owner"), "Orphan");
    is_gone(&server, &format!("{MAPS}/owner"));
    let dependent = server.request("GET", &format!("{MAPS}/dependent"), None);
    assert!(dependent.status == 200 && dependent.json()["metadata"]["ownerReferences"].is_null());
}

/// A server that was restored from an older backup sees the same.
#[test]
fn unknown_owner_costs_nothing() {
    let (server, other) = servers();
    let newer = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "newer", "uid": "n"}});
    let [older, doomed, waiting] = ["older", "doomed", "waiting"].map(|name| map(&server, name, &[]));
    server.made(BOXES, object("alone", &[&newer]));
    server.made(BOXES, object("shared", &[&older, &doomed, &newer]));
    server.made(BOXES, object("waited-for", &[&waiting, &newer]));
    assert!(told(&server, "alone", LEFTOVER).contains("name: newer, uid: n] does not exist"));
    wait_for_graph(&server);
    delete(&server, &format!("{MAPS}/doomed"), "Background");
    server.in_the_end("only the deleted owner goes", || references(&server, "shared") == ["older", "newer"]);
    delete(&server, &format!("{MAPS}/waiting"), "Foreground");
    is_gone(&server, &format!("{MAPS}/waiting"));
    assert_eq!(other.names(), ["alone", "shared"]);
}

#[test]
fn outage_delays_collection() {
    let (server, other) = servers();
    let owners = ["free", "owner"].map(|name| map(&server, name, &[]));
    server.made(BOXES, object("known", &[&owners[1]]));
    wait_for_graph(&server);
    other.set_down(true);
    for (name, propagation) in [("free", "Orphan"), ("owner", "Background")] {
        delete(&server, &format!("{MAPS}/{name}"), propagation);
        is_gone(&server, &format!("{MAPS}/{name}"));
    }
    other.set_down(false);
    server.in_the_end("the box is collected", || other.names().is_empty());
}

#[test]
fn only_foreground_collects_unknown_dependents() {
    let (mut server, other) = servers();
    let deletions =
        [("background", "Background"), ("foreground", "Foreground"), ("held", "Orphan"), ("orphan", "Orphan")];
    for (name, _) in deletions {
        server.made(BOXES, object(name, &[&map(&server, name, &[])]));
    }
    let held = format!("{MAPS}/held");
    let hold = |server: &Server, finalizers: Value| {
        assert_eq!(server.request("PATCH", &held, Some(&json!({"metadata": {"finalizers": finalizers}}))).status, 200);
    };
    hold(&server, json!(["a.test/hold"]));
    other.set_down(true);
    server.kill();
    server.run();
    for (name, propagation) in deletions {
        let path = format!("{MAPS}/{name}");
        delete(&server, &path, propagation);
        let finalizers = || server.request("GET", &path, None).json()["metadata"]["finalizers"].take();
        server.in_the_end("it is released", || finalizers().is_null() || finalizers() == json!(["a.test/hold"]));
    }
    other.set_down(false);
    server.in_the_end("its objects are served", || code(&server, BOXES) == 200);
    is_gone(&server, &format!("{BOXES}/foreground"));
    wait_for_graph(&server);
    hold(&server, Value::Null);
    for name in ["background", "held", "orphan"] {
        told(&server, name, LEFTOVER);
    }
    assert_eq!(other.names(), ["background", "held", "orphan"]);
}

#[test]
fn quota_counts_objects_of_other_servers() {
    let (server, other) = servers();
    for name in ["a", "b"] {
        server.made(BOXES, object(name, &[]));
    }
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let hard = json!({"count/boxes.boxes.test": "5", "count/secrets": "5"});
    server.made(quotas, json!({"metadata": {"name": "q"}, "spec": {"hard": hard}}));
    let uses = |boxes: &str, secrets: &str| {
        let expect = json!({"count/boxes.boxes.test": boxes, "count/secrets": secrets});
        let used = || server.request("GET", &format!("{quotas}/q"), None).json()["status"]["used"].take();
        server.in_the_end(&format!("it uses {expect}"), || used() == expect);
    };
    uses("2", "0");
    delete(&server, &format!("{BOXES}/a"), "Background");
    uses("1", "0");
    server.made("/api/v1/namespaces/default/secrets", object("s", &[]));
    uses("1", "1");
    other.set_down(true);
    delete(&server, "/api/v1/namespaces/default/secrets/s", "Background");
    let used = || server.request("GET", &format!("{quotas}/q"), None).json()["status"]["used"].take();
    server.in_the_end("the unknown count is left out", || used() == json!({"count/secrets": "0"}));
    server.made("/api/v1/namespaces/default/secrets", object("admitted", &[]));
}

/// The periodic recount comes later than `in_the_end` gives up.
#[test]
fn quota_may_precede_its_api() {
    const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
    const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
    let (server, _other) = servers();
    server.made(BOXES, object("a", &[]));
    let spec = server.request("GET", &format!("{SERVICES}/v1.boxes.test"), None).json()["spec"].take();
    delete(&server, &format!("{SERVICES}/v1.boxes.test"), "Background");
    let define = |name: &str, kind: &str| {
        let version = crd::version("v1", true, crd::spec_schema(json!({})));
        let definition = crd::definition(name, kind, "Namespaced", &[version]);
        server.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    };
    // The next CRD of this group changes no APIService.
    define("pens.desk.test", "Pen");
    let uses = |name: &str, count: &str| {
        server.in_the_end(&format!("{name}: {count}"), || {
            let quota = server.request("GET", &format!("{QUOTAS}/{name}"), None).json();
            quota["status"]["used"][format!("count/{name}")] == count
        });
    };
    for name in ["boxes.boxes.test", "cups.desk.test"] {
        server.made(QUOTAS, json!({"metadata": {"name": name}, "spec": {"hard": {format!("count/{name}"): "5"}}}));
        uses(name, "0");
    }
    // The recount that follows each write of a status would find the new APIs too.
    std::thread::sleep(std::time::Duration::from_secs(2));

    define("cups.desk.test", "Cup");
    let cups = "/apis/desk.test/v1/namespaces/default/cups";
    server.made(cups, json!({"apiVersion": "desk.test/v1", "kind": "Cup", "metadata": {"name": "a"}}));
    uses("cups.desk.test", "1");
    delete(&server, &format!("{cups}/a"), "Background");
    uses("cups.desk.test", "0");

    server.made(SERVICES, json!({"metadata": {"name": "v1.boxes.test"}, "spec": spec}));
    uses("boxes.boxes.test", "1");
}

#[test]
#[ignore = "slow"]
fn slow_count_holds_up_no_quota() {
    const QUOTAS: usize = 12;
    let (server, other) = servers();
    server.made(BOXES, object("a", &[]));
    other.hold_lists(true);
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let hard = json!({"count/boxes.boxes.test": "5", "count/secrets": "5"});
    for number in 0..QUOTAS {
        server.made(quotas, json!({"metadata": {"name": format!("q{number}")}, "spec": {"hard": hard}}));
    }
    let all_use = |expect: Value| {
        server.in_the_end(&format!("all use {expect}"), || {
            let list = server.request("GET", quotas, None).json();
            list["items"].as_array().expect("a list").iter().all(|quota| quota["status"]["used"] == expect)
        });
    };
    all_use(json!({"count/secrets": "0"}));
    // Longer than a controller's other calls to that server may take.
    std::thread::sleep(std::time::Duration::from_secs(6));
    other.hold_lists(false);
    let released = std::time::Instant::now();
    all_use(json!({"count/boxes.boxes.test": "1", "count/secrets": "0"}));
    assert!(released.elapsed().as_secs() < 20, "the lists were given up, and repeated after a pause");
}

#[test]
fn budget_reads_scale_of_other_servers() {
    let (server, _other) = servers();
    let owner = server.made(BOXES, json!({"metadata": {"name": "owner"}, "spec": {"replicas": 3}}));
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    server.in_the_end("the account exists", || code(&server, account) == 200);
    let mut pod = object("pod", &[&owner]);
    pod["metadata"]["ownerReferences"][0]["controller"] = json!(true);
    pod["spec"] = json!({"containers": [{"name": "c", "image": "i"}]});
    server.made("/api/v1/namespaces/default/pods", pod);
    let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
    server.made(budgets, json!({"metadata": {"name": "b"}, "spec": {"maxUnavailable": 1, "selector": {}}}));
    let expected = || server.request("GET", &format!("{budgets}/b"), None).json()["status"]["expectedPods"].take();
    server.in_the_end("the box's replicas are expected", || expected() == 3);
}

#[test]
fn dependents_of_a_kind_that_is_gone_stay_and_tell() {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*"]);
    server.run();
    let owner = json!({"kind": "Widget", "apiVersion": "gone.test/v1", "metadata": {"name": "w", "uid": "u"}});
    map(&server, "left", &[&owner]);
    assert_eq!(
        told(&server, "left", "OwnerRefUnknownKind"),
        "ownerRef [gone.test/v1/Widget, namespace: default, name: w, uid: u] is of a kind that is not served: the object stays"
    );
    assert_eq!(code(&server, &format!("{MAPS}/left")), 200);
}

#[test]
fn odd_references_resolve_as_upstream() {
    let (server, _other) = servers();
    let mut owner = server.made(MAPS, json!({"metadata": {"name": "owner"}}));
    owner["kind"] = json!("configmap");
    map(&server, "lower", &[&owner]);
    let remote = json!({"kind": "box", "apiVersion": "boxes.test/v1", "metadata": {"name": "absent", "uid": "u"}});
    map(&server, "remote", &[&remote]);
    is_gone(&server, &format!("{MAPS}/remote"));
    owner["metadata"]["name"] = json!("default/owner");
    map(&server, "qualified", &[&owner]);
    is_gone(&server, &format!("{MAPS}/qualified"));
    owner["metadata"]["name"] = json!("default%2Fowner");
    map(&server, "escaped", &[&owner]);
    assert!(told(&server, "escaped", "OwnerRefInvalidName").ends_with("has an invalid name: the object stays"));
    assert_eq!(code(&server, &format!("{MAPS}/lower")), 200);
    assert_eq!(server.request("DELETE", &format!("{MAPS}/owner"), None).status, 200);
    is_gone(&server, &format!("{MAPS}/lower"));
    assert_eq!(code(&server, &format!("{MAPS}/escaped")), 200);
}

#[test]
fn unwatched_owners_are_polled() {
    let (server, _other) = servers();
    server.made(BOXES, object("a", &[]));
    let stack = server.request("GET", "/apis/boxes.test/v1/stacks/all", None).json();
    let events = "/api/v1/namespaces/default/events";
    let mut event = server.made(events, json!({"metadata": {"name": "a"}, "involvedObject": {"namespace": "default"}}));
    event["apiVersion"] = json!("events.k8s.io/v1"); // validation refuses only the core group's
    let absent = json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "absent", "uid": "u"}});
    let path = format!("{MAPS}/dependent");
    for (owner, collection) in [(stack, BOXES), (event, events)] {
        map(&server, "dependent", &[&owner, &absent]);
        let owners = || server.request("GET", &path, None).json()["metadata"]["ownerReferences"].take();
        server.in_the_end("the owner is found", || owners().as_array().map(Vec::len) == Some(1));
        delete(&server, &format!("{collection}/a"), "Background");
        is_gone(&server, &path);
    }
}
