//! Snapshots, backups and continuous backups as sources.

use std::{fs, io};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::Server;
use serde_json::json;

use super::{
    KINDS, TEAM, assert_has, define_widgets, delete, generate, make, make_namespace, start, state, undelete,
    without_versions,
};
use crate::{
    continuous::{IDENTITY, recipient_flag, run, wait_for_upload},
    disk::{Small, full::use_machine_of},
};

fn fill(server: &Server, seed: u64) {
    define_widgets(server);
    make_namespace(server, "team");
    generate(server, "team", seed);
}

pub(super) fn snapshot(server: &Server) -> String {
    let file = server.dir().join("snapshot");
    fs::write(&file, server.request("GET", "/debug/storage/snapshot", None).body).expect("written");
    format!("--from={}", file.display())
}

#[test]
#[ignore = "needs user namespaces"]
fn objects_beyond_the_memory_are_refused_while_they_are_read() {
    // Files on a tmpfs would count as memory, and the small machine would give up its history at once.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let mut server = Server::prepare();
    server.set_data(folder.path().join("data"));
    server.set_arguments(&["--controllers=*"]);
    server.run();
    make_namespace(&server, "team");
    for n in 0..300 {
        make(&server, KINDS[0], &format!("team/{n}"), &[], json!({"data": {"k": "x".repeat(600_000)}}));
    }
    delete(&server, TEAM);
    server.kill();
    use_machine_of(&mut server, 128);
    server.run();
    let peak_mib = || {
        let status = fs::read_to_string(format!("/proc/{}/status", server.pid().expect("it runs"))).expect("procfs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("it has memory");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") >> 10
    };
    let before = peak_mib();
    let plan = undelete(&server, &["namespace", "team", "--dry-run"]);
    let grown = peak_mib() - before;
    assert!(grown < 128, "grew by {grown} MiB");
    assert_has(&plan.unwrap_err(), &["give the server more memory"]);
    server.kill();
    use_machine_of(&mut server, 1024);
    server.run();
    assert_has(&undelete(&server, &["namespace", "team"]).unwrap(), &["Brought back 303 objects"]);
}

#[test]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
fn a_full_disk_leaves_the_history_for_a_second_attempt() {
    // A Service's address is written before the objects.
    for has_service in [false, true] {
        let disk = Small::mount("200m");
        let mut server = Server::prepare();
        server.set_data(disk.path("data"));
        server.set_arguments(&["--controllers=*"]);
        server.run();
        let deleted = ["earlier", "team"].map(|name| {
            make_namespace(&server, name);
            if has_service {
                make(&server, KINDS[3], &format!("{name}/service"), &[], json!({"spec": {"ports": [{"port": 80}]}}));
            }
            for n in 0..8 {
                make(&server, KINDS[0], &format!("{name}/{n}"), &[], json!({"data": {"k": "x".repeat(600_000)}}));
            }
            let before = without_versions(state(&server, name));
            delete(&server, &format!("/api/v1/namespaces/{name}"));
            (name, before)
        });
        let filled = io::copy(&mut io::repeat(1), &mut fs::File::create(disk.path("filler")).expect("a file"));
        assert_eq!(filled.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_has(&undelete(&server, &["namespace", "team"]).unwrap_err(), &["out of space"]);
        fs::remove_file(disk.path("filler")).expect("removed");
        for (name, before) in deleted {
            undelete(&server, &["namespace", name]).unwrap();
            assert!(without_versions(state(&server, name)) == before, "the objects of {name} differ");
        }
    }
}

#[test]
fn snapshot_after_the_deletion_has_its_history() {
    let server = start(&["--storage-media-type=application/vnd.kubernetes.protobuf"]);
    fill(&server, 6);
    let before = without_versions(state(&server, "team"));
    delete(&server, TEAM);
    let from = snapshot(&server);
    assert_has(&undelete(&Server::start(), &["namespace", "team", &from]).unwrap_err(), &["of another cluster"]);
    assert_has(&undelete(&server, &["namespace", "team", &from]).unwrap(), &["just before the deletion"]);
    assert_eq!(without_versions(state(&server, "team")), before);
    delete(&server, TEAM);
    let damaged = format!("--from={}", server.dir().join("tokens.csv").display());
    assert_has(&undelete(&server, &["namespace", "team", &damaged]).unwrap_err(), &["no snapshot or backup"]);
}

#[test]
fn backup_is_read_with_its_keys_and_gives_no_access_unasked() {
    let mut server = Server::prepare();
    let (config, file) = (server.dir().join("encryption.json"), server.dir().join("backup.tar"));
    let use_key = |byte: u8| {
        let keys = json!({"keys": [{"name": format!("k{byte}"), "secret": STANDARD.encode([byte; 32])}]});
        let resources = json!([{"resources": ["secrets", "widgets.x.io"], "providers": [{"aesgcm": keys}]}]);
        let content = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources});
        fs::write(&config, content.to_string()).unwrap();
    };
    use_key(1);
    let encryption = format!("--encryption-provider-config={}", config.display());
    server.set_arguments(&["--controllers=*", &encryption]);
    server.run();
    fill(&server, 7);
    let before = without_versions(state(&server, "team"));
    run(&["backup", file.to_str().unwrap(), &format!("--data-dir={}", server.data().display())]).unwrap();
    delete(&server, TEAM);
    server.terminate();
    use_key(2);
    server.set_arguments(&["--controllers=*", &encryption, "--etcd-compaction-interval=100ms"]);
    server.run();
    server.in_the_end("the history ends", || undelete(&server, &["namespace", "team", "--dry-run"]).is_err());

    let from = format!("--from={}", file.display());
    let output = undelete(&server, &["namespace", "team", &from]).unwrap();
    assert_has(
        &output,
        &["earlier than the deletion", "serviceaccounts team/default: the server's history does not show"],
    );
    assert!(before.keys().any(|path| path.contains("rolebindings")));
    assert!(!state(&server, "team").keys().any(|path| path.contains("rolebindings")));
    delete(&server, TEAM);
    undelete(&server, &["namespace", "team", &from, "--revive-access"]).unwrap();
    // Without `identity`, the server can read only what its new key has encrypted.
    assert_eq!(without_versions(state(&server, "team")), before);
}

#[test]
fn continuous_backup_has_the_moment_before_the_deletion() {
    let remote = tempfile::tempdir().unwrap();
    let url = format!("file://{}", remote.path().display());
    let server = start(&[&format!("--backup-url={url}"), &recipient_flag(), "--backup-url-interval=20ms"]);
    wait_for_upload(&server);
    fill(&server, 8);
    let before = without_versions(state(&server, "team"));
    delete(&server, TEAM);
    wait_for_upload(&server);
    let output = undelete(&server, &["namespace", "team", "--from", &url, "--identity", IDENTITY]).unwrap();
    assert_has(&output, &["just before the deletion"]);
    assert_eq!(without_versions(state(&server, "team")), before);
}
