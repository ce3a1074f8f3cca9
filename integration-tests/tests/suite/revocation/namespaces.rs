//! Reads of the past in namespaces whose names are used again.

use apimachinery::meta::{TimeForm, Timestamp};
use integration_tests::{Etcd, Server, Watch};
use serde_json::{Value, json};

const NAMESPACES: &str = "/api/v1/namespaces";
const TEAM: &str = "/api/v1/namespaces/team";

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).expect("a version")
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

/// Removes the namespace and its Secrets, as its controller would.
fn remove(server: &Server) {
    let mut namespace = server.request("DELETE", TEAM, None).json();
    assert_eq!(server.request("DELETE", &format!("{TEAM}/secrets"), None).status, 200);
    namespace["spec"]["finalizers"] = json!([]);
    assert_eq!(server.request("PUT", &format!("{TEAM}/finalize"), Some(&namespace)).status, 200);
    assert_eq!(server.request("GET", TEAM, None).status, 404);
}

fn await_cached(server: &Server, created: u64) {
    server.in_the_end("the namespace is cached", || {
        let cached = server.request("GET", &format!("{TEAM}?resourceVersion=0"), None);
        cached.status == 200 && revision(&cached.json()) == created
    });
}

fn first_event(server: &Server, collection: &str, after: u64) -> Value {
    let mut watch =
        Watch::open(server.port(), &format!("{collection}?watch=true&resourceVersion={after}")).expect("a watch");
    watch.next_event().expect("an event")["object"].clone()
}

/// Reads from every revision of two tenants' history.
fn check(server: &Server) {
    let secrets = format!("{TEAM}/secrets");
    let before = revision(&server.made(NAMESPACES, named("other")));
    let created = revision(&server.made(NAMESPACES, named("team")));
    server.made(&secrets, named("old"));
    let old = revision(&server.made(&secrets, named("older")));
    assert_eq!(first_event(server, &secrets, before)["metadata"]["name"], "old", "it has no predecessor");
    let token = server.request("GET", &format!("{secrets}?limit=1"), None).json()["metadata"]["continue"].clone();
    let exact = |collection: &str, at: u64| {
        server.request("GET", &format!("{collection}?resourceVersionMatch=Exact&resourceVersion={at}"), None)
    };
    assert_eq!(exact(&secrets, before).status, 200);
    remove(server);
    assert!(exact(&secrets, old).text().contains("older"), "nobody has the name");
    let reused = revision(&server.made(NAMESPACES, named("team")));
    await_cached(server, reused);
    let listed = revision(&server.request("GET", &format!("{secrets}?resourceVersion=0"), None).json());
    let last = revision(&server.made(&secrets, named("new")));
    assert_eq!(first_event(server, &secrets, listed)["metadata"]["name"], "new", "an informer can watch");

    let mut had_predecessor = Vec::new();
    for at in before..last {
        let existed = at < reused && exact(NAMESPACES, at).text().contains("\"team\"");
        had_predecessor.push(existed);
        assert_eq!(exact(&secrets, at).status, if existed { 410 } else { 200 }, "a list at {at}");
        let event = first_event(server, &secrets, at);
        if existed || at < created {
            assert_eq!(event["code"], 410, "a watch from {at}");
        } else {
            assert_eq!(event["metadata"]["name"], "new", "a watch from {at}");
        }
    }
    assert!(had_predecessor.contains(&true));
    for (method, query) in [
        ("GET", format!("continue={}", token.as_str().expect("a token"))),
        ("GET", format!("limit=5&resourceVersion={old}")),
        ("GET", format!("fieldSelector=metadata.name=old&resourceVersionMatch=Exact&resourceVersion={old}")),
        ("DELETE", format!("resourceVersionMatch=Exact&resourceVersion={old}")),
    ] {
        assert_eq!(server.request(method, &format!("{secrets}?{query}"), None).status, 410, "{query}");
    }
    assert!(exact("/api/v1/secrets", old).text().contains("older"));
    assert!(server.request("GET", &format!("{secrets}?resourceVersion={old}"), None).text().contains("new"));
}

#[test]
fn predecessor_is_gone() {
    check(&Server::start());
}

#[test]
#[ignore = "needs etcd"]
fn predecessor_is_gone_on_etcd() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    server.set_arguments(&["--etcd-servers", &etcd.url()]);
    server.run();
    check(&server);

    remove(&server);
    let reused = revision(&server.made(NAMESPACES, named("team")));
    await_cached(&server, reused);
    etcd.freeze(true);
    assert_eq!(server.request("GET", &format!("{TEAM}/secrets?resourceVersion=0"), None).status, 200);
}

#[test]
fn predecessor_is_gone_at_its_time() {
    let mut server = Server::start();
    let now = || Timestamp::now().text(TimeForm::Micros);
    let secrets = format!("{TEAM}/secrets");
    let tenant = |server: &Server| {
        server.made(NAMESPACES, named("team"));
        server.made(&secrets, named("a"));
        now()
    };
    let first = tenant(&server);
    remove(&server);
    let second = tenant(&server);
    for _ in 0..2 {
        for path in [&secrets, &format!("{secrets}/a"), TEAM] {
            let status = |at: &str| server.request("GET", &format!("{path}?at={at}"), None).status;
            assert_eq!((status(&first), status(&second)), (410, 200), "{path}");
        }
        server.terminate();
        server.run();
    }
}
