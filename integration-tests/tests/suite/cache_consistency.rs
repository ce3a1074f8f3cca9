//! The comparison of watch caches with etcd.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    thread,
};

use integration_tests::{Etcd, Server, Watch};
use net::http2::{DATA, Header};
use serde_json::json;

use crate::frames::{frame, read_frame};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const BINDING: &str = "/registry/rolebindings/default/reader";
const ENCRYPTION: &str = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [
    {"resources": ["secrets"], "providers": [{"aesgcm": {"keys": [{"name": "a", "secret": "MDEyMzQ1Njc4OWFiY2RlZg=="}]}}]}]}"#;

/// Starts a relay to etcd whose responses pass through `respond`, and returns its URL.
fn relay(etcd: &Etcd, respond: fn(TcpStream, TcpStream)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let target = etcd.url().replace("http://", "");
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else { return };
            let back = (far.try_clone().expect("a socket"), near.try_clone().expect("a socket"));
            thread::spawn(move || copy(near, far));
            thread::spawn(move || respond(back.0, back.1));
        }
    });
    url
}

/// Copies a stream, and loses the deletion of [`BINDING`].
fn copy(mut from: TcpStream, mut to: TcpStream) {
    // An `Event` of the type DELETE, and the start of its `KeyValue`.
    let is_deletion = |bytes: &[u8]| matches!(bytes, [8, 1, 18, _, 10, _, key @ ..] if key == BINDING.as_bytes());
    let size = 6 + BINDING.len();
    let mut buffer = vec![0; 1 << 20];
    to.set_nodelay(true).expect("an open socket");
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        if let Some(at) = buffer[..read].windows(size).position(is_deletion) {
            // It now deletes a key that does not exist.
            buffer[at + size - 1] = b'x';
        }
        if to.write_all(&buffer[..read]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

/// Copies HTTP/2 frames as kine would send them: without a cluster ID, and with a progress report before each event.
fn overtake(mut from: TcpStream, mut to: TcpStream) {
    const CLUSTER_ID: u8 = 1 << 3;
    const UNKNOWN_FIELD: u8 = 15 << 3;
    const EVENTS: u8 = (11 << 3) | 2;
    to.set_nodelay(true).expect("an open socket");
    let mut copy_frame = || -> std::io::Result<()> {
        let (Header { kind, flags, stream, .. }, mut data) = read_frame(&mut from)?;
        // A gRPC message has a prefix of five bytes, and etcd's begin with their header.
        if let (DATA, &[0, 0, _, _, _, 10, size, CLUSTER_ID, ..]) = (kind, &data[..]) {
            data[7] = UNKNOWN_FIELD;
            let end = 7 + usize::from(size);
            if data.get(end) == Some(&EVENTS) {
                to.write_all(&frame(kind, flags, stream, &[&[0, 0, 0, 0, size + 2], &data[5..end]].concat()))?;
            }
        }
        to.write_all(&frame(kind, flags, stream, &data))
    };
    while copy_frame().is_ok() {}
    let _ = to.shutdown(Shutdown::Both);
}

fn start(server: &mut Server, etcd: &str, flags: &[&str]) {
    let keys = server.dir().join("keys.json");
    std::fs::write(&keys, ENCRYPTION).expect("written");
    let etcd = format!("--etcd-servers={etcd}");
    let keys = format!("--encryption-provider-config={}", keys.display());
    server.set_arguments(&[&[&*etcd, &*keys, "--watch-cache-check-interval=1s"], flags].concat());
    server.run();
}

fn checks(server: &Server, group: &str, resource: &str, status: &str) -> f64 {
    let labels = format!(r#"group="{group}",resource="{resource}",status="{status}""#);
    server.metric(&format!("apiserver_storage_consistency_checks_total{{{labels}}}"))
}

#[test]
#[ignore = "needs etcd"]
fn lost_deletion_stops_granting_access() {
    let etcd = Etcd::start();
    let relay = relay(&etcd, copy);
    let (mut server, mut unchecked) = (Server::prepare(), Server::prepare());
    start(&mut server, &relay, &[]);
    let rules = json!([{"verbs": ["list"], "apiGroups": [""], "resources": ["secrets"]}]);
    server.made(&format!("{RBAC}/roles"), json!({"metadata": {"name": "reader"}, "rules": rules}));
    let binding = json!({"metadata": {"name": "reader"}, "roleRef": {"kind": "Role", "name": "reader"},
        "subjects": [{"kind": "User", "name": "bob"}]});
    let bindings = format!("{RBAC}/rolebindings");
    server.made(&bindings, binding);
    start(&mut unchecked, &relay, &["--feature-gates=DetectCacheInconsistency=false"]);
    let mut watch = Watch::open(server.port(), &format!("{bindings}?watch=true")).expect("a watch");
    assert_eq!(watch.next_event().expect("an event")["type"], "ADDED");

    etcd.delete(BINDING);
    // If the watch just ended, its client could resume on another replica, and never learn of the deletion.
    assert_eq!(watch.next_event().expect("an event")["object"]["code"], 410);
    let report = server.request("GET", "/debug/status?windowSeconds=300", None).text();
    assert!(report.contains("differs from etcd") && report.contains("/registry/rolebindings/"), "{report}");
    server.in_the_end("bob is refused", || server.ask("bobtoken", "GET", SECRETS, None).status == 403);
    let count = |status| checks(&server, "rbac.authorization.k8s.io", "rolebindings", status);
    let passed = count("success");
    server.in_the_end("the next check passes", || count("success") > passed);
    assert_eq!(count("failure"), 1.0);
    assert_eq!(unchecked.ask("bobtoken", "GET", SECRETS, None).status, 200, "the event was lost");
}

#[test]
#[ignore = "needs etcd"]
fn unreadable_objects_and_compactions_are_no_difference() {
    let etcd = Etcd::start();
    let mut server = Server::prepare();
    start(&mut server, &etcd.url(), &[]);
    server.made(SECRETS, json!({"metadata": {"name": "encrypted"}}));
    let passes = |server: &Server| {
        etcd.put("/registry/secrets/default/undecryptable", b"k8s:enc:aesgcm:v1:lost:0123456789abcdef");
        etcd.put("/registry/configmaps/default/undecodable", b"neither JSON nor protobuf");
        let written = etcd.call("/v3/kv/put", &json!({"key": "eA=="})).expect("written");
        etcd.call("/v3/kv/compaction", &json!({"revision": written["header"]["revision"]})).expect("compacted");
        let passed = ["secrets", "configmaps", "pods"].map(|name| (name, checks(server, "", name, "success")));
        for (resource, before) in passed {
            server.in_the_end(resource, || checks(server, "", resource, "success") >= before + 2.0);
        }
        assert!(!server.log().contains("differs from etcd"), "{}", server.log());
    };
    passes(&server);
    server.kill();
    start(&mut server, &etcd.url(), &["--read-only"]);
    passes(&server);
}

#[test]
#[ignore = "needs etcd"]
fn damaged_member_spoils_no_cache() {
    const KEY: &[u8] = b"/secrets/default/kept";
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let urls: Vec<String> = members.iter().map(Etcd::url).collect();
    let mut servers = [Server::prepare(), Server::prepare()];
    start(&mut servers[0], &urls.join(","), &[]);
    servers[0].made(SECRETS, json!({"metadata": {"name": "kept"}}));
    // As under kubeadm, this server is given only one member.
    start(&mut servers[1], &urls[2], &[]);
    // A member that lacks the newest write would not be used at all.
    servers[1].made(SECRETS, json!({"metadata": {"name": "newer"}}));

    let file = members[2].dir().join("data/member/snap/db");
    members[2].call("/v3/maintenance/defragment", &json!({})).expect("its database is written");
    members[2].kill();
    let mut data = std::fs::read(&file).expect("a database");
    while let Some(at) = data.windows(KEY.len()).position(|bytes| bytes == KEY) {
        data[at + 1] ^= 1;
    }
    std::fs::write(&file, data).expect("written");
    members[2].run();

    for server in &servers {
        server.in_the_end("the members are named", || {
            let report = server.request("GET", "/debug/status?windowSeconds=300", None).text();
            report.contains(&format!("{} differs", urls[2])) && report.contains(&format!("{} matches", urls[0]))
        });
        assert_eq!(server.request("GET", &format!("{SECRETS}/kept?resourceVersion=0"), None).status, 200);
        assert!(!server.log().contains("differs from etcd"), "{}", server.log());
    }
}

#[test]
#[ignore = "needs etcd"]
fn early_progress_ends_no_watch() {
    let etcd = Etcd::start();
    let mut server = Server::prepare();
    start(&mut server, &relay(&etcd, overtake), &[]);
    let mut watch = Watch::open(server.port(), &format!("{SECRETS}?watch=true")).expect("a watch");
    for name in ["a", "b", "c"] {
        server.made(SECRETS, json!({"metadata": {"name": name}}));
        assert_eq!(watch.next_event().expect("an event")["type"], "ADDED");
        etcd.delete(&format!("/registry/secrets/default/{name}"));
        assert_eq!(watch.next_event().expect("an event")["type"], "DELETED");
    }
}
