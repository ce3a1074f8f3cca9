//! `migrate`: from the embedded store to etcd and back.

mod wrong_store;

use std::{fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Etcd, Server, binary, crd, isolated};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/widgets";
const ENCRYPTION: &str = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
    "resources": [{"resources": ["secrets"],
    "providers": [{"aesgcm": {"keys": [{"name": "k", "secret": "MDEyMzQ1Njc4OWFiY2RlZg=="}]}}]}]}"#;

/// Runs the command, and returns its output as an error if it fails.
fn migrate(server: &Server, to: &str, flags: &[&str]) -> Result<String, String> {
    let own = ["migrate".to_owned(), format!("--to={to}"), format!("--data-dir={}", server.data().display())];
    let output = isolated(binary()).args(own).args(flags).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn refused(outcome: Result<String, String>, expect: &str) {
    let error = outcome.expect_err(expect);
    assert!(error.contains(expect), "{error}");
}

fn files(dir: &Path) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(dir).expect("a directory").flatten();
    entries.map(|entry| fs::read(entry.path()).expect("read")).collect()
}

fn version(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|version| version.parse().ok()).expect("a version")
}

/// Creates an encrypted object, an expiring one, and a custom one whose schema gets a default afterward.
fn populate(server: &Server) {
    server.made(SECRETS, json!({"metadata": {"name": "a"}, "stringData": {"k": "v"}}));
    server.made(EVENTS, json!({"metadata": {"name": "a"}, "involvedObject": {"namespace": "default"}}));
    let versions = |properties: Value| [crd::version("v1", true, json!({"type": "object", "properties": properties}))];
    server.made(CRDS, crd::definition("widgets.example.com", "Widget", "Cluster", &versions(json!({}))));
    server.made(WIDGETS, json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}));
    let patch = json!({"spec": {"versions": versions(json!({"size": {"type": "integer", "default": 3}}))}});
    assert_eq!(server.request("PATCH", &format!("{CRDS}/widgets.example.com"), Some(&patch)).status, 200);
    server.in_the_end("the default applies", || objects(server)[2]["size"] == 3);
}

/// Returns those objects without their resource versions.
fn objects(server: &Server) -> [Value; 3] {
    [SECRETS, EVENTS, WIDGETS].map(|path| {
        let reply = server.request("GET", &format!("{path}/a"), None);
        assert_eq!(reply.status, 200, "{}", reply.text());
        let mut object = reply.json();
        object["metadata"]["resourceVersion"].take();
        object
    })
}

/// Writes until the store has more revisions than keys, and returns the last object.
fn churn(server: &Server, name: &str) -> Value {
    let mut object = server.made(MAPS, json!({"metadata": {"name": name}}));
    for n in 0..100 {
        object["data"] = json!({"n": n.to_string()});
        object = server.request("PUT", &format!("{MAPS}/{name}"), Some(&object)).json();
    }
    object
}

/// Checks that an object's version from the previous store is good for nothing.
fn check_stale(server: &Server, old: &Value) {
    let path = format!("{MAPS}/{}", old["metadata"]["name"].as_str().expect("a name"));
    assert!(version(&server.request("GET", &path, None).json()) > version(old));
    assert_eq!(server.request("PUT", &path, Some(old)).status, 409);
    let watch =
        server.request("GET", &format!("{MAPS}?watch=1&timeoutSeconds=30&resourceVersion={}", version(old)), None);
    assert_eq!(watch.json()["object"]["code"], 410);
}

#[test]
#[ignore = "needs etcd"]
fn cluster_moves_to_etcd_and_back() {
    let (etcd, events, mut server) = (Etcd::start(), Etcd::start(), Server::prepare());
    fs::write(server.dir().join("encryption.json"), ENCRYPTION).expect("written");
    let encryption = format!("--encryption-provider-config={}/encryption.json", server.dir().display());
    let servers = format!("--etcd-servers={}", etcd.url());
    let overrides = format!("--etcd-servers-overrides=/events#{}", events.url());
    let remote = ["--etcd-prefix=/k8s", &encryption, &servers, &overrides];
    let (local, store) = (&remote[..2], server.data().join("store"));
    server.set_arguments(local);
    server.run();
    populate(&server);
    let (expect, old) = (objects(&server), churn(&server, "embedded"));
    refused(migrate(&server, "etcd", &remote), "in use by another process");
    server.kill();

    let source = files(&store);
    refused(migrate(&server, "etcd", &["--etcd-prefix=/registry", &servers]), "no keys under /registry/");
    migrate(&server, "etcd", &remote).expect("migrated");
    assert!(files(&store) == source, "the source is unchanged");
    refused(migrate(&server, "etcd", &remote), "is not empty");
    assert!(etcd.get("/k8s/secrets/default/a").expect("a key").starts_with(b"k8s:enc:aesgcm:"));
    let ttl = |etcd: &Etcd, key: &str| -> u64 {
        let found = etcd.call("/v3/kv/range", &json!({"key": STANDARD.encode(key)})).expect("read");
        let lease = etcd.call("/v3/lease/timetolive", &json!({"ID": found["kvs"][0]["lease"]})).expect("read");
        lease["TTL"].as_str().and_then(|ttl| ttl.parse().ok()).expect("a TTL")
    };
    assert!((3000..=3601).contains(&ttl(&events, "/k8s/events/default/a")));
    server.set_arguments(&remote);
    server.run();
    assert!(!server.log().contains("kube-apiserver migrate"), "{}", server.log());
    assert_eq!(objects(&server), expect);
    check_stale(&server, &old);
    let old = churn(&server, "etcd");
    server.kill();

    refused(migrate(&server, "embedded", &remote), "is not empty");
    fs::rename(&store, server.data().join("store.migrating")).expect("renamed");
    server.set_arguments(local);
    assert!(server.run_in_vain().contains("run `kube-apiserver migrate --to=embedded` again"));
    migrate(&server, "embedded", &remote).expect("migrated");
    server.run();
    assert!(!server.log().contains("kube-apiserver migrate"), "{}", server.log());
    assert_eq!(objects(&server), expect);
    check_stale(&server, &old);
    server.kill();

    // The TTL has survived both directions.
    for etcd in [&etcd, &events] {
        let all = json!({"key": STANDARD.encode("/k8s/"), "range_end": STANDARD.encode("/k8s0")});
        etcd.call("/v3/kv/deleterange", &all).expect("deleted");
    }
    migrate(&server, "etcd", &remote).expect("migrated");
    assert!((3000..3600).contains(&ttl(&events, "/k8s/events/default/a")));
}

#[test]
#[ignore = "needs etcd"]
fn advice_quotes_the_prefix() {
    let (etcd, mut server, prefix) = (Etcd::start(), Server::prepare(), "--etcd-prefix=/my cluster");
    server.set_arguments(&[prefix]);
    server.run();
    server.kill();
    etcd.put("/my cluster/configmaps/default/leftover", b"{}");
    let outcome = migrate(&server, "etcd", &[prefix, &format!("--etcd-servers={}", etcd.url())]);
    refused(outcome, "`etcdctl del --prefix '/my cluster/'`");
    server.set_arguments(&["--etcd-prefix=/registry"]);
    let log = server.run_in_vain();
    assert!(log.contains("set --etcd-prefix='/my cluster',"), "{log}");
}

#[test]
#[ignore = "needs etcd"]
fn unfinished_migration_blocks_servers_until_repeated() {
    let (etcd, mut server) = (Etcd::start(), Server::start());
    let small = Etcd::start_with(|_| vec!["--max-request-bytes=200000".into()]);
    let large = server.made(MAPS, json!({"metadata": {"name": "large"}, "data": {"k": "x".repeat(300_000)}}));
    server.kill();
    let outcome = migrate(&server, "etcd", &[&format!("--etcd-servers={}", small.url())]);
    refused(outcome, "/registry/configmaps/default/large has");
    assert!(!small.remembers(2), "nothing was written");

    let servers = format!("--etcd-servers={}", etcd.url());
    etcd.put("/registry/configmaps/default/leftover", b"{}");
    etcd.put("/registry/migration/in-progress", b"/another/store");
    refused(migrate(&server, "etcd", &[&servers]), "is not empty");
    let source = fs::canonicalize(server.data().join("store")).expect("a store");
    etcd.put("/registry/migration/in-progress", source.to_string_lossy().as_bytes());
    server.set_arguments(&[&servers]);
    let log = server.run_in_vain();
    assert!(log.contains("run `kube-apiserver migrate --to=etcd` again"), "{log}");
    migrate(&server, "etcd", &[&servers]).expect("migrated");
    assert_eq!(etcd.get("/registry/configmaps/default/leftover"), None);
    server.run();
    assert_eq!(
        server.request("GET", &format!("{MAPS}/large"), None).json()["metadata"]["uid"],
        large["metadata"]["uid"]
    );

    let other = Server::prepare();
    refused(migrate(&other, "embedded", &[&servers]), "a server is still running");
    assert!(files(&other.data()).is_empty());
}
