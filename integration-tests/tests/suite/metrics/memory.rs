//! The gauges of what memory is used for.

use integration_tests::{Server, raw};
use serde_json::json;

use super::total;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SIZE: f64 = 500_000.0;

fn part(server: &Server, name: &str) -> f64 {
    total(server, "apiserver_storage_memory_bytes", &[("part", name)])
}

fn create(server: &Server, name: &str) {
    server.made(MAPS, json!({"metadata": {"name": name}, "data": {"text": "x".repeat(SIZE as usize)}}));
}

/// Returns how many large ConfigMaps a part amounts to.
fn copies(server: &Server, name: &str) -> f64 {
    (part(server, name) / SIZE).round()
}

#[test]
fn parts_count_what_is_held() {
    let mut server = Server::start();
    let allocated = || total(&server, "jemalloc_memory_bytes", &[("state", "allocated")]);
    let before = allocated();
    (0..20).for_each(|number| create(&server, &format!("map-{number}")));
    for round in 0..40 {
        let patch = json!({"data": {"round": round.to_string()}});
        assert_eq!(server.request("PATCH", &format!("{MAPS}/map-0"), Some(&patch)).status, 200);
    }
    assert_eq!(copies(&server, "watch_history"), 40.0);
    assert!(allocated() > before + 20.0 * SIZE);

    // A start compresses at once.
    server.kill();
    server.run();
    let headers =
        "Authorization: Bearer admintoken\r\nAccept: application/vnd.kubernetes.protobuf\r\nConnection: close";
    assert_eq!(["watch_history", "encodings", "bases"].map(|name| copies(&server, name)), [0.0, 0.0, 1.0]);
    let get = format!("GET {MAPS}/map-1 HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n");
    assert_eq!(raw(server.port(), get.as_bytes()).expect("an answer").status, 200);
    assert_eq!(["encodings", "bases"].map(|name| copies(&server, name)), [1.0, 2.0]);
}
