//! Watches and continue tokens expire when objects are served differently without a write, and only then.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use integration_tests::{Etcd, Server, Watch};
use serde_json::{Value, json};

use super::{CRDS, Lag, code, crd, patch, server_on, widget};

const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.a.test";
const WIDGETS: &str = "/apis/a.test/v1/widgets";
const NAMESPACES: &str = "/api/v1/namespaces";

fn populate(server: &Server) {
    server.made(CRDS, crd("a.test"));
    for name in ["a", "b", "c"] {
        server.made(WIDGETS, widget("a.test", name));
    }
}

/// Gives `spec.mode` a default. Returns the CRD.
fn set_default(server: &Server, mode: usize) -> Value {
    let mut versions = crd("a.test")["spec"]["versions"].take();
    versions[0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["mode"] =
        json!({"type": "integer", "default": mode});
    patch(server, CRD, json!({"spec": {"versions": versions}}))
}

fn get(server: &Server, path: &str) -> Value {
    let reply = server.request("GET", path, None);
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    reply.json()
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().expect("a version").parse().expect("a number")
}

fn watch(server: &Server, path: &str, list: &Value) -> Watch {
    let path = format!("{path}?watch=1&timeoutSeconds=120&resourceVersion={}", revision(list));
    Watch::open(server.port(), &path).expect("a watch")
}

/// Returns whether a watch continues a list, rather than getting 410.
fn resumes(server: &Server, path: &str, list: &Value) -> bool {
    let mut watch = watch(server, path, list);
    let object = format!("{path}/{}", list["items"][0]["metadata"]["name"].as_str().expect("a name"));
    patch(server, &object, json!({"metadata": {"labels": {"at": revision(&get(server, &object)).to_string()}}}));
    let event = watch.next_event().expect("an event");
    assert!(event["type"] != "ERROR" || event["object"]["code"] == 410, "{event}");
    event["type"] != "ERROR"
}

fn next_page(page: &Value) -> String {
    format!("{WIDGETS}?limit=1&continue={}", page["metadata"]["continue"].as_str().expect("a token"))
}

/// Takes `server` through steps, and after each tries every earlier list on it and on `replica`.
fn check_history(mut server: Server, replica: Option<Server>) {
    populate(&server);
    let (mut pages, mut valid_from) = (Vec::new(), 0);
    for step in ["label", "1", "status", "restart", "2", "1", "label", "restart", "recreate", "label"] {
        pages.push(get(&server, &format!("{WIDGETS}?limit=1")));
        let text = pages.len().to_string();
        match step {
            "label" => drop(patch(&server, CRD, json!({"metadata": {"labels": {"a": text}}}))),
            "status" => {
                let mut status = get(&server, CRD)["status"].take();
                status["conditions"].as_array_mut().expect("a list").push(json!({"type": "Own", "status": "True"}));
                patch(&server, &format!("{CRD}/status"), json!({"status": status}));
            }
            "restart" => {
                server.kill();
                server.run();
            }
            "recreate" => {
                assert_eq!(code(&server, "DELETE", CRD), 200);
                server.in_the_end("it is gone", || code(&server, "GET", CRD) == 404);
                populate(&server);
                valid_from = pages.len();
            }
            mode => {
                set_default(&server, mode.parse().expect("a number"));
                valid_from = pages.len();
            }
        }
        for asked in replica.iter().chain([&server]) {
            get(asked, WIDGETS); // a consistent list brings a replica up to date
            for (number, page) in pages.iter().enumerate() {
                let relist = format!("{WIDGETS}?limit=1&resourceVersion={}", revision(page));
                let found =
                    (resumes(asked, WIDGETS, page), [next_page(page), relist].map(|it| code(asked, "GET", &it)));
                let expected = if number >= valid_from { (true, [200; 2]) } else { (false, [410; 2]) };
                assert_eq!(found, expected, "list {number} after step {text} ({step})");
            }
        }
    }
}

#[test]
fn only_spec_changes_expire() {
    check_history(Server::start(), None);
}

#[test]
#[ignore = "needs etcd"]
fn only_spec_changes_expire_on_replicas() {
    let etcd = Etcd::start();
    check_history(server_on(&etcd.url()), Some(server_on(&etcd.url())));
}

#[test]
fn open_watch_ends_with_its_generation() {
    let server = Server::start();
    populate(&server);
    let mut open = watch(&server, WIDGETS, &get(&server, WIDGETS));
    patch(&server, CRD, json!({"metadata": {"labels": {"a": "b"}}}));
    server.made(WIDGETS, widget("a.test", "d"));
    assert_eq!(open.next_event().expect("an event")["type"], "ADDED");
    set_default(&server, 1);
    assert_eq!(open.next_event(), None, "upstream sends no error either");

    let mut open = watch(&server, WIDGETS, &get(&server, WIDGETS));
    assert_eq!(code(&server, "DELETE", CRD), 200);
    let types: Vec<Value> = std::iter::from_fn(|| open.next_event()).map(|mut event| event["type"].take()).collect();
    assert_eq!(types, ["DELETED"; 4]);
}

#[test]
fn past_is_paged_under_one_schema() {
    let server = Server::start();
    populate(&server);
    let past = revision(&get(&server, WIDGETS));
    set_default(&server, 1);
    let first = get(&server, &format!("{WIDGETS}?limit=1&resourceVersionMatch=Exact&resourceVersion={past}"));
    let second = get(&server, &next_page(&first));
    assert_eq!(get(&server, &next_page(&second))["items"][0]["spec"]["mode"], 1);
    set_default(&server, 2);
    assert_eq!(code(&server, "GET", &next_page(&second)), 410);
}

/// Lists on `reader` while the default changes. Each list must have the default of its own revision.
fn check_racing_lists(writer: &Server, reader: &Server) {
    populate(writer);
    let (mut changes, is_done) = (vec![revision(&set_default(writer, 0))], AtomicBool::new(false));
    let list_until_done = || {
        let replies = (0..2000).take_while(|_| !is_done.load(Relaxed)).map(|_| reader.request("GET", WIDGETS, None));
        replies.filter(|reply| reply.status != 429).map(|reply| reply.json()).collect::<Vec<_>>()
    };
    let lists = std::thread::scope(|scope| {
        let listers = [(); 3].map(|()| scope.spawn(list_until_done));
        for mode in 1..15 {
            changes.push(revision(&set_default(writer, mode)));
            assert_eq!(get(reader, WIDGETS)["items"][0]["spec"]["mode"], mode);
        }
        is_done.store(true, Relaxed);
        listers.map(|lister| lister.join().expect("no panic")).concat()
    });
    assert!(!lists.is_empty());
    for list in lists {
        let mode = changes.iter().rposition(|change| *change <= revision(&list));
        assert_eq!(list["items"][0]["spec"]["mode"], json!(mode), "at {} of {changes:?}", revision(&list));
    }
}

#[test]
fn list_has_the_schema_of_its_revision() {
    let server = Server::start();
    check_racing_lists(&server, &server);
}

#[test]
#[ignore = "needs etcd"]
fn lagging_list_has_the_schema_of_its_revision() {
    let etcd = Etcd::start();
    let lag = Lag::to(&etcd);
    let (writer, reader) = (server_on(&etcd.url()), server_on(&lag.url));
    lag.set(10);
    check_racing_lists(&writer, &reader);
}

fn check_restarts(store: &[&str]) {
    let mut server = Server::prepare();
    server.set_version("1.36"); // a start without the flag would keep the last version
    server.set_arguments(store);
    server.run();
    populate(&server);
    let (paths, mut lists, mut valid_from) = ([NAMESPACES, CRDS, WIDGETS], Vec::new(), 0);
    for (flag, changes_reads) in [
        ("--v=1", false),
        ("--emulated-version=1.34", true),
        ("--emulated-version=1.34", false),
        ("--v=1", true),
        ("--feature-gates=ClusterTrustBundle=true", true),
    ] {
        lists.push(paths.map(|path| get(&server, path)));
        server.kill();
        server.set_arguments(&[store, &[flag]].concat());
        server.run();
        if changes_reads {
            valid_from = lists.len();
        }
        for (place, path) in paths.iter().enumerate() {
            assert!(resumes(&server, path, &get(&server, &format!("{path}?resourceVersion=0"))), "{path} {flag}");
            for (number, earlier) in lists.iter().enumerate() {
                assert_eq!(resumes(&server, path, &earlier[place]), number >= valid_from, "{number} {path} {flag}");
            }
        }
    }

    // A Go server or an earlier release leaves a lease that says nothing of its defaults.
    let metadata = json!({"name": "apiserver-go", "labels": {"apiserver.kubernetes.io/identity": "kube-apiserver"}});
    let spec = json!({"renewTime": "2999-01-01T00:00:00.000000Z", "leaseDurationSeconds": 3600});
    server.made(
        "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases",
        json!({"metadata": metadata, "spec": spec}),
    );
    let list = get(&server, NAMESPACES);
    server.kill();
    server.run();
    assert!(!resumes(&server, NAMESPACES, &list));
}

#[test]
fn restart_with_other_defaults_expires_watches() {
    check_restarts(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn restart_on_etcd_with_other_defaults_expires_watches() {
    let etcd = Etcd::start();
    check_restarts(&[&format!("--etcd-servers={}", etcd.url())]);
}
