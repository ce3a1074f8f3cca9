//! A server that has closed its port does not keep its successor waiting.

use integration_tests::{Server, Watch};
use serde_json::json;

#[test]
#[ignore = "slow"]
fn unread_watch_does_not_delay_exit() {
    const MAPS: &str = "/api/v1/namespaces/default/configmaps";
    let mut server = Server::start();
    let _unread = Watch::open(server.port(), &format!("{MAPS}?watch=1")).expect("it opens");
    // This is more than the sockets' buffers hold.
    for i in 0..12 {
        server.made(MAPS, json!({"metadata": {"name": format!("m{i}")}, "data": {"a": "x".repeat(1_000_000)}}));
    }
    server.terminate();
    let log = server.log();
    assert!(log.contains("all connections are closed") && !log.contains("grace period expired"), "{log}");
}
