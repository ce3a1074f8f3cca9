//! The controllers beside aggregated servers that are minimal, mixed in version, or slow.

use std::time::{Duration, Instant};

use integration_tests::{Aggregated, Quirk, Server};
use serde_json::{Value, json};

use super::{
    BOXES, MAPS, checked_dependent, code, collects_stray, delete, is_gone, map, object, references, register, servers,
    unregistered_servers, wait_for_graph,
};

const NAMESPACES: &str = "/api/v1/namespaces";

fn servers_with(quirk: Quirk) -> (Server, Aggregated) {
    let (server, other) = unregistered_servers();
    other.add_quirk(quirk);
    register(&server, &other);
    (server, other)
}

fn only_absent_owners_lose_dependents(server: &Server) {
    let owner = server.made(BOXES, object("owner", &[]));
    for name in ["a", "b", "c"] {
        checked_dependent(server, name, &owner);
    }
    collects_stray(server);
    delete(server, &format!("{BOXES}/owner"), "Background");
    is_gone(server, &format!("{MAPS}/a"));
}

fn namespace_is_emptied(server: &Server, other: &Aggregated) {
    server.made(NAMESPACES, object("team", &[]));
    other.store("team", &object("content", &[]));
    delete(server, &format!("{NAMESPACES}/team"), "Background");
    is_gone(server, &format!("{NAMESPACES}/team"));
    assert_eq!(other.names(), [""; 0]);
}

#[test]
fn bare_404_proves_no_absence() {
    let (server, other) = servers();
    wait_for_graph(&server);
    other.add_quirk(Quirk::OldReplicas);
    only_absent_owners_lose_dependents(&server);
}

#[test]
fn old_replica_hides_no_orphan() {
    let (server, other) = servers();
    let owner = map(&server, "owner", &[]);
    let orphans = ["a", "b", "c"];
    for name in orphans {
        server.made(BOXES, object(name, &[&owner]));
    }
    wait_for_graph(&server);
    other.add_quirk(Quirk::OldReplicas);
    delete(&server, &format!("{MAPS}/owner"), "Orphan");
    is_gone(&server, &format!("{MAPS}/owner"));
    assert_eq!(other.names(), orphans);
    assert_eq!(orphans.map(|name| references(&server, name)).concat(), Vec::<Value>::new());
}

#[test]
fn old_replica_hides_no_content() {
    let (server, other) = servers_with(Quirk::OldReplicas);
    namespace_is_emptied(&server, &other);
}

#[test]
fn owner_is_found_among_resources_of_its_kind() {
    let (server, _other) = servers_with(Quirk::SharedKind);
    only_absent_owners_lose_dependents(&server);
}

#[test]
fn plain_json_is_enough() {
    let (server, other) = servers_with(Quirk::JsonOnly);
    only_absent_owners_lose_dependents(&server);
    namespace_is_emptied(&server, &other);
}

#[test]
fn namespace_waits_for_admitted_creations() {
    let (server, _other) = servers();
    let team = format!("{NAMESPACES}/team");
    server.made(NAMESPACES, object("team", &[]));
    let began = Instant::now();
    assert_eq!(server.request("DELETE", &team, Some(&json!({}))).status, 200);
    server.in_the_end("it is removed", || code(&server, &team) == 404);
    assert!(began.elapsed() >= Duration::from_secs(5), "removed after {:?}", began.elapsed());
}

#[test]
#[ignore = "slow"]
fn failing_watch_backs_off() {
    let (server, other) = servers_with(Quirk::FailingWatch);
    server.in_the_end("it is listed four times", || other.full_lists().len() >= 4);
    let lists = other.full_lists();
    assert!(lists[3] - lists[2] >= Duration::from_secs(4), "{lists:?}");
}
