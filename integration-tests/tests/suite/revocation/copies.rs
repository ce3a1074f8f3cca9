//! The list through restarts, damage, restores, migrations and replicas.

use std::fs;

use integration_tests::{Connection, Etcd, Server, send, tls_config_with};
use serde_json::json;

use super::{SECRETS, WATCH, admin, assert_ends, attempt, comes_to, issue, path, run, status};
use crate::continuous::{IDENTITY, recipient_flag, wait_for_upload};

const KEY: &str = "/registry/revocations/certificates";

fn revision(server: &Server) -> String {
    let secret = server.made(SECRETS, json!({"metadata": {"generateName": "s"}}));
    secret["metadata"]["resourceVersion"].as_str().expect("a revision").to_owned()
}

fn is_healthy(server: &Server) -> bool {
    !server.request("GET", "/readyz?verbose", None).text().contains("revocations")
}

#[test]
fn damaged_file_is_not_empty() {
    let mut server = Server::start();
    let (jane, file) = (issue(&server, "jane"), server.data().join("pki/revoked.json"));
    run(&server, &["revoke", "--user=jane"]);
    comes_to(&server, &jane, 401);
    assert!(is_healthy(&server));
    fs::write(&file, "").expect("written");
    server.in_the_end("the check fails", || !is_healthy(&server));
    assert_eq!([&jane, &admin(&server)].map(|one| status(&server, one)), [401, 200]);
    assert!(run(&server, &["backup", &path(&server, "a.tar")]).contains("the store has the list in use"));
    server.terminate();
    assert!(server.run_in_vain().contains("revoked.json"));
    for command in [&["revoke", "--user=a"][..], &["check"], &["backup", &path(&server, "b.tar")]] {
        assert!(attempt(&server, command).expect_err(command[0]).contains("revoked.json"));
    }

    let mut repaired = Server::prepare();
    assert!(run(&server, &["repair", &path(&repaired, "data")]).contains("lost: pki/revoked.json"));
    repaired.run();
    assert_eq!(status(&repaired, &jane), 401);
    repaired.in_the_end("the file is back", || run(&repaired, &["revoke", "--list"]).contains("jane"));
}

#[test]
#[ignore = "slow"]
fn restores_keep_revocations() {
    const SNAPSHOT: &str = "/debug/storage/snapshot";
    let mut server = Server::prepare();
    let (url, file) = (format!("file://{}", path(&server, "remote")), path(&server, "early.tar"));
    server.set_arguments(&["--backup-url", &url, &recipient_flag(), "--backup-url-interval=20ms"]);
    server.run();
    wait_for_upload(&server);
    let (jane, early) = (issue(&server, "jane"), revision(&server));
    run(&server, &["backup", &file]);
    let snapshot = server.request("GET", SNAPSHOT, None).body;
    run(&server, &["revoke", "--user=jane"]);
    comes_to(&server, &jane, 401);
    assert_eq!(send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot).expect("sent").status, 200);
    assert_eq!(status(&server, &jane), 401);
    let second = issue(&server, "jane");
    comes_to(&server, &second, 200);
    wait_for_upload(&server);
    server.terminate();
    server.set_arguments(&[]);

    assert!(run(&Server::prepare(), &["restore", &file]).contains("If you revoked certificates after"));
    let (from_url, in_place) =
        (["restore", &url, "--identity", IDENTITY, "--revision", &early], ["restore", &file, "--force"]);
    for (target, command) in [(&mut Server::prepare(), &from_url[..]), (&mut server, &in_place)] {
        assert!(run(target, command).contains("Kept the revocations"));
        target.run();
        assert_eq!([&jane, &second].map(|one| status(target, one)), [401, 200]);
    }
    assert_eq!(run(&server, &["kubeconfig", "--list"]).matches("jane").count(), 2);
}

#[test]
#[ignore = "needs etcd"]
fn replicas_share_revocations() {
    let (mut first, mut second, mut etcd) = (Server::start(), Server::prepare(), Etcd::start());
    second.set_version("1.36"); // so that a start does not wait for etcd
    let flag = format!("--etcd-servers={}", etcd.url());
    let [early, late, other] = ["early", "late", "other"].map(|user| issue(&first, user));
    first.terminate();
    run(&first, &["revoke", "--user=early"]);
    run(&first, &["migrate", "--to=etcd", &flag]);
    second.set_arguments(&[&flag, "--client-ca-file", &path(&first, "data/pki/ca.crt")]);
    second.run();
    assert_eq!(status(&second, &early), 401);

    // The command needs no running server for its own directory.
    let mut watch = Connection::open(second.port(), &tls_config_with(&late));
    assert_eq!(watch.ask(WATCH, ""), 200);
    assert!(
        attempt(&first, &["revoke", "--list", &flag, "--etcd-prefix=/x"]).expect_err("empty").contains("no cluster")
    );
    run(&first, &["revoke", "--user=late", &flag]);
    assert_ends(&mut watch);

    let whole = etcd.get(KEY);
    etcd.delete(KEY);
    second.in_the_end("the key is back", || etcd.get(KEY) == whole);
    etcd.put(KEY, b"{}");
    second.in_the_end("the key is mended", || etcd.get(KEY) == whole);
    second.in_the_end("the file has it", || fs::read(second.data().join("pki/revoked.json")).ok() == whole);

    second.kill();
    etcd.put(KEY, b"{}");
    etcd.kill();
    second.spawn();
    second.in_the_end("it listens", || send(second.port(), "GET", "/version", "", b"").is_ok());
    assert_eq!([&late, &other].map(|one| status(&second, one)), [401, 503]);
    etcd.run();
    second.in_the_end("damage", || second.request("GET", "/readyz/revocations", None).text().contains("damaged"));
    assert_eq!(status(&second, &other), 503);
    etcd.delete(KEY);
    comes_to(&second, &other, 200);
    assert_eq!(status(&second, &late), 401);
}
