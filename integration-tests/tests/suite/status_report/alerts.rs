//! The faults that the alerts know and that few requests show.

use std::{thread::sleep, time::Duration};

use integration_tests::{Answer, Etcd, Server, Webhook};
use serde_json::json;

use super::{
    MAPS, add_webhook, expect, printed, started,
    symptoms::{client_config, recovers},
};
use crate::kube_rs;

const SLOW: Duration = Duration::from_millis(1200);

fn create(server: &Server, query: &str) -> u16 {
    server.request("POST", &format!("{MAPS}{query}"), Some(&json!({"metadata": {"generateName": "a"}}))).status
}

#[test]
#[ignore = "slow"]
fn slow_webhook_is_named() {
    let server = Server::start();
    let webhook = Webhook::start(&["localhost"], |review| {
        sleep(SLOW);
        Answer::Json(kube_rs::allow(&review))
    });
    add_webhook(&server, "configmaps", client_config(&webhook));
    (0..3).for_each(|_| assert_eq!(create(&server, ""), 201));
    expect(&server, &[["SlowWebhook", "calls to configmaps.example.com", "3 of 3 took over 1s"]]);
    recovers(&server);
}

#[test]
#[ignore = "needs etcd"]
fn stalling_store_is_named() {
    let etcd = Etcd::start();
    let server = started(&[&format!("--etcd-servers={}", etcd.url())]);
    server.in_the_end("slow and failed writes", || {
        etcd.freeze(true);
        std::thread::scope(|scope| {
            for query in ["", "?timeout=600ms"].repeat(5) {
                scope.spawn(|| create(&server, query));
            }
            sleep(SLOW);
            etcd.freeze(false);
        });
        let text = printed(&server, "text");
        ["SlowStore", "SlowRequests", "StoreErrors"].iter().all(|kind| text.contains(kind))
    });
    recovers(&server);
}

#[test]
#[cfg(target_os = "linux")]
fn scarce_descriptors_are_named() {
    use integration_tests::{Connection, tls_config};
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    let server = Server::start();
    let mut connections: Vec<_> = (0..100).map(|_| Connection::open(server.port(), &tls_config())).collect();
    for connection in &mut connections {
        assert_eq!(connection.ask("GET /api", "Authorization: Bearer admintoken\r\n"), 200);
    }
    let limit = Some(server.metric("process_open_fds") as u64 + 15);
    let pid = server.pid().and_then(|pid| Pid::from_raw(pid.cast_signed())).expect("it runs");
    prlimit(Some(pid), Resource::Nofile, Rlimit { current: limit, maximum: limit }).expect("lowered");
    expect(&server, &[["FileDescriptors", "", "file descriptors"]]);
    drop(connections);
    recovers(&server);
}
