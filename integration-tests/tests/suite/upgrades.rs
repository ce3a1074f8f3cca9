//! Stores, snapshots and backups that earlier releases wrote, and what their clients and roles may rely on.

mod records;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use integration_tests::{Authority, Connection, Reply, Server, binary, isolated, send, tls_config_with};
use serde_json::{Value, json};

const SNAPSHOT: &str = "/debug/storage/snapshot";
const MAPS: &str = "/api/v1/namespaces/kept/configmaps";

/// Unpacks the archive of a format (see `formats/README.md`).
pub(crate) fn unpack(name: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/formats/{name}.tar.xz"));
    assert!(
        Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(dir.path()).status().expect("tar runs").success()
    );
    dir
}

/// Prepares a server that has the archives' encryption key.
fn prepare(more: &[&str]) -> Server {
    let mut server = Server::prepare();
    let keys = json!([{"name": "test", "secret": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}]);
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]});
    let path = server.dir().join("encryption.json");
    fs::write(&path, config.to_string()).expect("written");
    server.set_arguments(&[&[&*format!("--encryption-provider-config={}", path.display())], more].concat());
    server
}

fn start_from(snapshot: &Path) -> Server {
    let mut server = prepare(&[&format!("--from-snapshot={}", snapshot.display())]);
    server.run();
    server
}

fn restore(server: &Server, snapshot: &[u8]) -> Reply {
    send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", snapshot).expect("an answer")
}

fn save(server: &Server) -> PathBuf {
    let path = server.dir().join("snapshot");
    fs::write(&path, server.request("GET", SNAPSHOT, None).body).expect("written");
    path
}

fn version(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).expect("a version")
}

/// Checks that a server has exactly the expected objects (null for deleted ones), and that they can be written.
fn check(server: &Server, expected: &Value, keeps_versions: bool) {
    let probe = server.made(MAPS, json!({"metadata": {"generateName": "probe-"}}));
    for (path, wanted) in expected.as_object().expect("objects by path") {
        let reply = server.request("GET", path, None);
        assert_eq!(reply.status, if wanted.is_null() { 404 } else { 200 }, "{path}: {}", reply.text());
        if wanted.is_null() {
            continue;
        }
        let mut found = reply.json();
        assert!(version(&probe) > version(&found), "{path}");
        let written = server.request("PUT", &format!("{path}?dryRun=All"), Some(&found));
        assert_eq!(written.status, 200, "{path}: {}", written.text());
        if !keeps_versions {
            found["metadata"]["resourceVersion"] = wanted["metadata"]["resourceVersion"].clone();
        }
        assert_eq!(found, *wanted, "{path}");
    }
}

fn expected(dir: &Path) -> Value {
    serde_json::from_slice(&fs::read(dir.join("expected.json")).expect("read")).expect("JSON")
}

fn opens_whole(archive: &str, format: u32, stores: &[&str]) {
    let dir = unpack(archive);
    let expected = expected(dir.path());
    for name in stores {
        let mut server = prepare(&[]);
        server.set_data(dir.path().join(name));
        for is_upgrade in [format < 3, false] {
            server.run();
            assert_eq!(server.log().contains("upgraded the store's format"), is_upgrade, "{}", server.log());
            check(&server, &expected[name], true);
            server.kill();
        }
    }
    let snapshot = dir.path().join("snapshot");
    check(&start_from(&snapshot), &expected["stopped"], true);
    let mut server = prepare(&[]);
    server.set_version("1.36"); // a live restore keeps the server's version, and later ones have more defaults
    server.run();
    let reply = restore(&server, &fs::read(snapshot).expect("read"));
    assert_eq!(reply.status, 200, "{}", reply.text());
    check(&server, &expected["stopped"], false);
}

#[test]
#[ignore = "needs xz"]
fn format_1_opens_whole() {
    opens_whole("format1", 1, &["stopped"]);
}

#[test]
#[ignore = "needs xz"]
fn format_2_opens_whole() {
    opens_whole("format2", 2, &["stopped", "killed"]);
}

#[test]
#[ignore = "needs xz"]
fn format_3_opens_whole() {
    opens_whole("format3", 3, &["stopped", "killed"]);
}

#[test]
#[ignore = "needs xz"]
fn compressed_snapshot_opens_whole() {
    opens_whole("format3-compressed", 3, &["stopped", "killed"]);
}

#[test]
#[ignore = "needs xz"]
fn store_of_95ee99a2_opens_whole() {
    opens_whole("format3-95ee99a2", 3, &["stopped", "killed"]);
}

#[test]
#[ignore = "needs xz"]
fn store_of_11a49776_opens_whole() {
    opens_whole("format3-11a49776", 3, &["stopped", "killed"]);
}

#[test]
#[ignore = "needs xz"]
fn store_of_9bfb7d4f_opens_whole() {
    opens_whole("format3-9bfb7d4f", 3, &["stopped", "killed"]);
}

fn restores_whole(archive: &str) {
    let dir = unpack(archive);
    let (backup, mut server) = (dir.path().join("backup.tar"), Server::prepare());
    for flag in ["--verify-only", &format!("--data-dir={}", server.data().display())] {
        let output = isolated(binary()).arg("restore").arg(&backup).arg(flag).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
    }
    // These keep the old kubeconfigs and tokens valid.
    for name in ["pki/ca.crt", "pki/ca.key", "pki/sa.key", "pki/sa.pub"] {
        let saved = Command::new("tar").arg("-xOf").arg(&backup).arg(name).output().expect("tar runs");
        assert!(saved.status.success() && saved.stdout == fs::read(server.data().join(name)).expect("read"), "{name}");
    }
    let keys = server.data().join("flag-files/encryption-provider-config/encryption.json");
    server.set_arguments(&[&format!("--encryption-provider-config={}", keys.display())]);
    server.run();
    check(&server, &expected(dir.path())["objects"], true);
}

#[test]
#[ignore = "needs xz"]
fn backup_restores_whole() {
    restores_whole("backup1");
}

#[test]
#[ignore = "needs xz"]
fn compressed_backup_restores_whole() {
    restores_whole("backup1-compressed");
}

#[test]
#[ignore = "needs xz"]
fn backup_of_95ee99a2_restores_whole() {
    restores_whole("backup1-95ee99a2");
}

#[test]
#[ignore = "needs xz"]
fn backup_of_11a49776_restores_whole() {
    restores_whole("backup1-11a49776");
}

#[test]
#[ignore = "needs xz"]
fn backup_of_9bfb7d4f_restores_whole() {
    restores_whole("backup1-9bfb7d4f");
}

/// Restores one moment of an unpacked continuous backup, and checks its objects and its CA.
fn restores_moment(dir: &Path, identity: &Path, moment: &Value, ca: &Value) {
    let url = format!("file://{}/remote", dir.display());
    let mut server = prepare(&[]);
    let mut command = isolated(binary());
    command.args(["restore", &url, "--identity"]).arg(identity).arg("--data-dir").arg(server.data());
    let output = command.args(moment["at"].as_str().map(|time| format!("--at={time}"))).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(*ca, fs::read_to_string(server.data().join("pki/ca.crt")).expect("read"));
    server.run();
    check(&server, &moment["objects"], true);
}

#[test]
#[ignore = "needs xz"]
fn continuous_backup_restores_whole() {
    let dir = unpack("continuous1");
    for moment in expected(dir.path()).as_array().expect("moments") {
        restores_moment(dir.path(), Path::new(crate::continuous::IDENTITY), moment, &moment["ca"]);
    }
}

fn restores_every_moment(archive: &str) {
    let dir = unpack(archive);
    let expected = expected(dir.path());
    for moment in expected["moments"].as_array().expect("moments") {
        restores_moment(dir.path(), &dir.path().join("identity"), moment, &expected["ca"]);
    }
}

#[test]
#[ignore = "needs xz"]
fn continuous_backup_of_95ee99a2_restores_whole() {
    restores_every_moment("continuous1-95ee99a2");
}

#[test]
#[ignore = "needs xz"]
fn resumed_chain_of_1ec01c09_restores_whole() {
    restores_every_moment("continuous1-1ec01c09");
}

#[test]
#[ignore = "needs xz"]
fn continuous_backup_of_11a49776_restores_whole() {
    restores_every_moment("continuous1-11a49776");
}

#[test]
#[ignore = "needs xz"]
fn continuous_backup_of_9bfb7d4f_restores_whole() {
    restores_every_moment("continuous1-9bfb7d4f");
}

#[test]
#[ignore = "needs xz"]
fn service_ca_of_9bfb7d4f_keeps_issuing() {
    let dir = unpack("service-ca-9bfb7d4f");
    let read = |name: &str| fs::read(dir.path().join(name)).expect("a file");
    let bundle = read("pki/service-ca.crt");
    let data_dir = format!("--data-dir={}", dir.path().display());
    let output_dir = format!("--output-dir={}", dir.path().join("hook").display());
    crate::continuous::run(&["certificate", "--service=hook", "--namespace=shop", &data_dir, &output_dir])
        .expect("the command succeeds");

    let (_, leaf) = x509::pem::Pem::parse(&read("hook/tls.crt")).chain().expect("a certificate");
    let roots = x509::Roots::from_pem(&bundle).expect("a CA");
    let expiry = x509::pem::Pem::parse(&bundle).chain().expect("a certificate").1.not_after().min(leaf.not_after());
    roots.verify(&leaf, &[], x509::Purpose::Server("hook.shop.svc"), expiry).expect("the old caBundle accepts it");
    assert!(leaf.names_service_ca(), "it gets the early warning");
}

#[test]
fn revocations_of_1ec01c09_stay_in_force() {
    let (mut server, authority) = (Server::prepare(), Authority::new("clients"));
    let ca = server.dir().join("clients.crt");
    fs::write(&ca, authority.pem()).expect("written");
    server.set_arguments(&[&format!("--client-ca-file={}", ca.display())]);
    fs::create_dir_all(server.data().join("pki")).expect("created");
    fs::write(server.data().join("pki/revoked.json"), include_str!("../formats/revoked-1ec01c09.json"))
        .expect("written");
    server.run();

    // These certificates are valid from 1975. The list covers all of jane's from that time, but only one other of joe's.
    for (user, status) in [("jane", 401), ("joe", 200)] {
        let certificate = authority.issue(user, &["system:masters"], &[]);
        let mut connection = Connection::open(server.port(), &tls_config_with(&certificate));
        assert_eq!(connection.ask("GET /api", ""), status, "{user}");
    }
    let data_dir = format!("--data-dir={}", server.data().display());
    let listed = crate::continuous::run(&["revoke", "--list", &data_dir]).expect("the command succeeds");
    for row in ["jane  all issued up to 2026-12-31T19:53:53Z", "joe   217d1463a254dfa39e226c5a46bbc614"] {
        assert!(listed.contains(row), "{listed}");
    }
}

#[test]
#[ignore = "needs xz"]
fn damaged_snapshot_without_trailer_is_refused() {
    let dir = unpack("format2");
    let whole = fs::read(dir.path().join("snapshot")).expect("read");
    let flipped = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    };
    let value = whole.windows(1000).position(|part| part.iter().all(|byte| *byte == b'x')).expect("the large value");
    let database = fs::read(dir.path().join("stopped/store/store.redb")).expect("read");
    let cut = [100, 4096, whole.len() / 2, whole.len() - 4096, whole.len() - 1].map(|len| whole[..len].to_vec());
    let damaged = [flipped(value), flipped(22), flipped(200), [&whole[..], &[0; 4096]].concat(), database];
    let (server, file) = (Server::start(), dir.path().join("damaged"));
    for (n, bytes) in cut.iter().chain(&damaged).enumerate() {
        let reply = restore(&server, bytes);
        assert_eq!(reply.status, 400, "{n}: {}", reply.text());
        fs::write(&file, bytes).expect("written");
        let said = prepare(&[&format!("--from-snapshot={}", file.display())]).run_in_vain();
        assert!(said.contains("cannot start from the snapshot"), "{n}: {said}");
    }
    assert_eq!(server.request("GET", "/api/v1/namespaces/kept", None).status, 404);
}

#[test]
fn role_that_names_the_path_may_back_up() {
    let server = Server::start();
    let grant = |name: &str, verbs: &[&str], urls: &[&str]| {
        let rbac = "/apis/rbac.authorization.k8s.io/v1";
        let rules = json!([{"verbs": verbs, "nonResourceURLs": urls}]);
        server.made(&format!("{rbac}/clusterroles"), json!({"metadata": {"name": name}, "rules": rules}));
        let binding = json!({"metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "User", "name": "bob"}]});
        server.made(&format!("{rbac}/clusterrolebindings"), binding);
    };
    // A restore that is allowed fails on its body.
    let codes = || ["GET", "PUT"].map(|method| server.ask("bobtoken", method, SNAPSHOT, Some(&json!({}))).status);
    grant("wildcards", &["*"], &["*", "/debug/*", "/debug/storage/snapshot*"]);
    assert_eq!(codes(), [403, 403]);
    grant("backup", &["get"], &[SNAPSHOT]);
    assert_eq!(codes(), [200, 403]);
    grant("restore", &["put"], &[SNAPSHOT]);
    assert_eq!(codes(), [200, 400]);
    assert_eq!(server.ask("bobtoken", "POST", "/debug/storage/fork", None).status, 403);
}

fn write(server: &Server, value: &str) -> u64 {
    let map = json!({"metadata": {"name": "map"}, "data": {"k": value}});
    version(&server.request("PUT", &format!("{MAPS}/map"), Some(&map)).json())
}

/// Checks that a version which the server never issued is good for nothing but a relist.
fn check_lost(server: &Server, lost: u64) {
    let event =
        server.request("GET", &format!("{MAPS}?watch=true&timeoutSeconds=5&resourceVersion={lost}"), None).json();
    assert_eq!((&event["type"], &event["object"]["code"]), (&json!("ERROR"), &json!(410)), "{event}");
    let code = |path: String| server.request("GET", &path, None).status;
    assert_eq!(code(format!("{MAPS}?resourceVersion={lost}&resourceVersionMatch=Exact")), 410);
    assert_eq!(code(format!("/debug/storage/diff?from={lost}")), 410);
    assert_eq!(code(format!("{MAPS}?resourceVersion={lost}")), 200, "a reflector's relist");
    let stale = json!({"metadata": {"name": "map", "resourceVersion": lost.to_string()}});
    assert_eq!(server.request("PUT", &format!("{MAPS}/map"), Some(&stale)).status, 409);
}

#[test]
fn versions_after_a_snapshot_are_never_reused() {
    let original = Server::start();
    original.made("/api/v1/namespaces", json!({"metadata": {"name": "kept"}}));
    let first = version(&original.made(MAPS, json!({"metadata": {"name": "map"}, "data": {"k": "first"}})));
    let saved = write(&original, "saved");
    let snapshot = save(&original);
    let lost = write(&original, "lost");

    let mut second = start_from(&snapshot);
    check_lost(&second, lost);
    assert!((0..20).all(|n| write(&second, &n.to_string()) > lost));
    second.kill();
    second.run();
    check_lost(&second, lost);
    let later_snapshot = save(&second);
    let lost_again = write(&second, "lost again");

    for snapshot in [snapshot, later_snapshot] {
        let third = start_from(&snapshot);
        assert!(write(&third, "third") > lost_again);
        check_lost(&third, lost);
        check_lost(&third, lost_again);
        // The snapshot's own history stays readable, by version and by time.
        let diff = third.request("GET", &format!("/debug/storage/diff?from={first}&to={saved}&namespace=kept"), None);
        let time = diff.json()["time"].as_str().expect("a time").to_owned();
        assert_eq!(third.request("GET", &format!("{MAPS}/map?at={time}"), None).json()["data"]["k"], "saved");
        let diff = third.request("GET", &format!("/debug/storage/diff?from={saved}&namespace=kept"), None);
        assert_eq!(diff.json()["verb"], "update", "{}", diff.text());
    }
}
