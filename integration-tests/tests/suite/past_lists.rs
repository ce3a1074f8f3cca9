//! Lists at revisions that only the store has: they equal the cache's, read what they need, and share a memory budget.

use integration_tests::{Etcd, Server, Watch};
use serde_json::{Value, json};

const ALL: &str = "/api/v1/configmaps";
const TEAM: &str = "/api/v1/namespaces/default/configmaps";
const OTHER: &str = "/api/v1/namespaces/kube-public/configmaps";

fn list(server: &Server, path: &str) -> Value {
    let reply = server.request("GET", path, None);
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

/// Returns the query for a list at the current revision.
fn exactly_now(server: &Server) -> String {
    let now = list(server, &format!("{TEAM}?limit=1"));
    format!("resourceVersionMatch=Exact&resourceVersion={}", now["metadata"]["resourceVersion"].as_str().expect("set"))
}

fn pages(server: &Server, path: &str, at: &str) -> Vec<Value> {
    let mut pages = vec![list(server, &format!("{path}&{at}"))];
    while let Some(token) = pages[pages.len() - 1]["metadata"]["continue"].as_str() {
        pages.push(list(server, &format!("{path}&continue={token}")));
    }
    pages
}

/// Empties the window of recent changes.
fn restart(server: &mut Server) {
    server.terminate();
    server.run();
    Watch::open(server.port(), &format!("{TEAM}?watch=1")).expect("the cache is ready");
}

/// Reads a series of 1.36. Later releases give it more labels.
fn values_read(server: &Server) -> f64 {
    server.metric(r#"apiserver_storage_list_fetched_objects_total{group="",resource="configmaps"}"#)
}

fn check_against_cache(mut server: Server) {
    for i in 0..24 {
        let metadata = json!({"name": format!("m{i}"), "labels": {"n": (i * i % 7).to_string()}});
        server.made(if i % 3 == 0 { OTHER } else { TEAM }, json!({"metadata": metadata}));
    }
    let selectors = ["", "labelSelector=n=2", "labelSelector=n=9", "fieldSelector=metadata.name=m1"];
    let mut paths = Vec::new();
    for collection in [ALL, TEAM] {
        for selector in selectors {
            paths.extend([0, 1, 2, 5, 16].map(|limit| format!("{collection}?limit={limit}&{selector}")));
        }
    }
    let at = exactly_now(&server);
    let cached: Vec<_> = paths.iter().map(|path| pages(&server, path, &at)).collect();
    assert_eq!(server.request("DELETE", &format!("{TEAM}?labelSelector=n=2"), None).status, 200);
    server.made(TEAM, json!({"metadata": {"name": "m10", "labels": {"n": "9"}}}));
    restart(&mut server);
    for (path, cached) in paths.iter().zip(cached) {
        assert_eq!(pages(&server, path, &at), cached, "{path}");
    }
    for limit in [0, 3] {
        let before = values_read(&server);
        pages(&server, &format!("{TEAM}?limit={limit}"), &at);
        assert_eq!(values_read(&server) - before, 16.0, "each object of the namespace is read once");
    }
}

fn on(etcd: &Etcd) -> Server {
    let mut server = Server::prepare();
    server.set_version("1.36");
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url())]);
    server
}

#[test]
fn embedded_pages_equal_cached_ones() {
    check_against_cache(Server::start_as("1.36"));
}

#[test]
#[ignore = "needs etcd"]
fn etcd_pages_equal_cached_ones() {
    let etcd = Etcd::start();
    let mut server = on(&etcd);
    server.run();
    check_against_cache(server);
}

#[test]
#[ignore = "needs etcd"]
fn large_lists_share_a_budget() {
    let etcd = Etcd::start();
    let mut server = on(&etcd);
    server.set_env("GOMEMLIMIT", "1GiB");
    server.run();
    for i in 0..70 {
        let metadata = json!({"name": format!("m{i:02}"), "labels": {"a": "b"}});
        server.made(TEAM, json!({"metadata": metadata, "data": {"a": "x".repeat(1_000_000)}}));
    }
    let path = format!("{TEAM}?{}", exactly_now(&server));
    for i in 0..70 {
        assert_eq!(server.request("DELETE", &format!("{TEAM}/m{i:02}"), None).status, 200);
    }
    restart(&mut server);
    let unread = Watch::open(server.port(), &path).expect("one list may exceed the budget");
    let before = values_read(&server);
    assert_eq!(server.request("GET", &path, None).status, 429);
    assert!(values_read(&server) - before < 50.0, "parts are bounded in bytes, so it stops at its share");
    assert_eq!(list(&server, &format!("{path}&limit=2"))["metadata"]["remainingItemCount"], 68);
    drop(unread);
    server.in_the_end("the budget is free again", || Watch::open(server.port(), &path).is_ok());
}
