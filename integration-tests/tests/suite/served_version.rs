//! A new cluster gets the newest Kubernetes version, and an existing one keeps the version that its store records.

use std::{fs, net::TcpListener};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Etcd, Server, binary, free_port, isolated, send};
use serde_json::json;

use crate::{
    check::check,
    continuous::{IDENTITY, recipient_flag, run, wait_for_upload},
    upgrades::unpack,
};

const KEY: &str = "/registry/ranges/kubernetes-version";
const SNAPSHOT: &str = "/debug/storage/snapshot";

const NEWEST: &str = "1.38";

fn prepare(flags: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.use_default_version();
    server.set_arguments(flags);
    server
}

/// Returns the version of a running server.
fn version(server: &Server) -> String {
    let version = server.request("GET", "/version", None).json();
    format!("1.{}", version.get("emulationMinor").unwrap_or(&version["minor"]).as_str().expect("a minor version"))
}

/// Starts a server, stops it again, and returns the version that it served.
fn served(server: &mut Server, flags: &[&str]) -> String {
    server.set_arguments(flags);
    server.run();
    let version = version(server);
    server.terminate();
    version
}

fn recorded(etcd: &Etcd) -> Option<String> {
    etcd.get(KEY).map(|value| String::from_utf8(value).expect("text"))
}

fn servers_flag(etcd: &Etcd) -> String {
    format!("--etcd-servers={}", etcd.url())
}

fn data_flag(server: &Server) -> String {
    format!("--data-dir={}", server.data().display())
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part}:\n{text}");
}

fn flag_changes_the_record(store: &[&str]) {
    let mut server = prepare(&[]);
    let starts: [(&[&str], &str); 7] = [
        (&[], NEWEST),
        (&["--emulated-version=1.34"], "1.34"),
        (&[], "1.36"),
        (&["--emulated-version=1.37"], "1.37"),
        (&["--emulated-version=1.38", "--read-only"], "1.38"),
        (&["--read-only"], "1.37"),
        (&[], "1.37"),
    ];
    for (flags, expect) in starts {
        assert_eq!(served(&mut server, &[store, flags].concat()), expect, "{flags:?}");
    }
}

#[test]
fn embedded_store_keeps_its_version() {
    flag_changes_the_record(&[]);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_keeps_its_version() {
    let etcd = Etcd::start();
    flag_changes_the_record(&[&servers_flag(&etcd)]);
}

#[test]
#[ignore = "needs xz"]
fn store_of_an_earlier_release_stays_at_136() {
    let dir = unpack("records-565cfff7");
    let mut server = prepare(&[]);
    server.set_data(dir.path().join("data"));
    for origin in ["as the store had no record", "from the store's record"] {
        assert_eq!(served(&mut server, &[]), "1.36");
        assert_has(&server.log(), &format!("Kubernetes 1.36, {origin}"));
    }
}

#[test]
fn log_check_and_status_name_the_version() {
    let mut server = prepare(&[]);
    let starts: [(&[&str], &str); 3] = [
        (&[], "1.38, as the cluster is new"),
        (&["--emulated-version=1.37"], "1.37, from --emulated-version"),
        (&[], "1.37, from the store's record"),
    ];
    for (flags, expect) in starts {
        let expect = format!("{expect}; the newest is {NEWEST}");
        let data = data_flag(&server);
        // A further flag keeps `check` from taking those of the last start.
        assert_has(&check(server.dir(), &[&[data.as_str(), "--allow-privileged"][..], flags].concat()), &expect);

        server.set_arguments(flags);
        server.run();
        assert_has(&server.log(), &expect);
        let kubeconfig = format!("--kubeconfig={}", server.data().join("admin.kubeconfig").display());
        assert_has(&run(&["status", &kubeconfig]).unwrap_or_else(|problems| problems), &expect);
        server.terminate();
    }
}

#[test]
fn flags_are_judged_against_the_served_version() {
    let mut server = prepare(&["--version=v1.37.1"]);
    assert_has(&server.run_in_vain(), "served version 1.38");
    assert!(!server.data().exists());

    served(&mut server, &["--emulated-version=1.37"]);
    server.set_arguments(&["--version=v1.38.0"]);
    assert_has(&server.run_in_vain(), "served version 1.37");
    assert_has(&check(server.dir(), &[&data_flag(&server), "--version=v1.38.0"]), "served version 1.37");

    server.set_arguments(&["--version=v1.37.1"]);
    server.run();
    assert_eq!(server.request("GET", "/version", None).json()["gitVersion"], "v1.37.1");
}

#[test]
fn failed_start_records_nothing() {
    let mut server = prepare(&[]);
    served(&mut server, &["--emulated-version=1.36"]);

    let occupied = TcpListener::bind(("127.0.0.1", server.port())).expect("the port is free");
    server.set_arguments(&["--emulated-version=1.37"]);
    assert_has(&server.run_in_vain(), "cannot listen");
    drop(occupied);

    assert_eq!(served(&mut server, &[]), "1.36");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn pipe_survives_the_second_reading_of_the_flags() {
    let mut server = prepare(&[]);
    served(&mut server, &["--emulated-version=1.37"]);

    // The flag is wrong only for the recorded version, so this is the sole error only if both readings get the file.
    let authorizers = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": [{"type": "RBAC", "name": "rbac"}]}"#;
    let script = r#"echo "$2" | "$0" "$1" --authorization-config=/dev/stdin --version=v1.38.0"#;
    let mut shell = isolated("sh");
    shell.args(["-c", script]).arg(binary()).arg(data_flag(&server)).arg(authorizers);
    let errors = String::from_utf8(shell.output().expect("it runs").stderr).expect("text");
    assert_has(&errors, "served version 1.37");
    assert!(!errors.contains("--authorization-config"), "{errors}");
}

#[test]
fn backups_carry_the_version() {
    let mut source = prepare(&[]);
    let url = format!("file://{}", source.dir().join("continuous").display());
    let destination = format!("--backup-url={url}");
    let recipient = recipient_flag();
    source.set_arguments(&["--emulated-version=1.37", &destination, &recipient, "--backup-url-interval=20ms"]);
    source.run();
    wait_for_upload(&source);
    let file = source.dir().join("backup.tar").display().to_string();
    run(&["backup", &file, &data_flag(&source)]).expect("backed up");
    source.terminate();

    let sources: [&[&str]; 2] = [&[file.as_str()], &[url.as_str(), "--identity", IDENTITY]];
    for from in sources {
        let mut restored = prepare(&[]);
        let data = data_flag(&restored);
        run(&[&["restore", data.as_str()][..], from].concat()).expect("restored");
        assert_eq!(served(&mut restored, &[]), "1.37", "{from:?}");
    }

    let mut copy = prepare(&[]);
    let snapshot = format!("--from-snapshot={file}");
    assert_has(&check(copy.dir(), &[&data_flag(&copy), &snapshot]), "1.37, from the store's record");
    assert_eq!(served(&mut copy, &[&snapshot]), "1.37");
}

#[test]
fn live_restore_keeps_the_servers_version() {
    let mut server = prepare(&["--emulated-version=1.36"]);
    server.run();
    let snapshot = server.request("GET", SNAPSHOT, None).body;
    server.terminate();

    server.set_arguments(&["--emulated-version=1.37"]);
    server.run();
    let reply = send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot).expect("an answer");
    assert_eq!(reply.status, 200, "{}", reply.text());
    server.kill();

    assert_eq!(served(&mut server, &[]), "1.37");
}

#[test]
#[ignore = "needs etcd"]
fn migration_carries_the_version() {
    let etcd = Etcd::start();
    let servers = servers_flag(&etcd);
    let mut source = prepare(&[]);
    served(&mut source, &["--emulated-version=1.37"]);
    run(&["migrate", "--to=etcd", &data_flag(&source), &servers]).expect("migrated");
    assert_eq!(recorded(&etcd).as_deref(), Some("1.37"));

    // Without the stopped server's lease, the migration does not wait for a renewal.
    let leases =
        json!({"key": STANDARD.encode("/registry/leases/"), "range_end": STANDARD.encode("/registry/leases0")});
    etcd.call("/v3/kv/deleterange", &leases).expect("deleted");
    let mut target = prepare(&[]);
    run(&["migrate", "--to=embedded", &data_flag(&target), &servers]).expect("migrated");
    assert_eq!(served(&mut target, &[]), "1.37");
}

#[test]
#[ignore = "needs etcd"]
fn replicas_start_together() {
    let mut etcd = Etcd::start();
    etcd.kill();
    let servers = servers_flag(&etcd);
    let mut replicas = [(); 3].map(|()| prepare(&[&servers]));
    replicas.iter_mut().for_each(Server::spawn);
    for replica in &replicas {
        replica.in_the_end("it waits", || replica.log().contains("waiting for etcd, to read the cluster's"));
    }

    etcd.run();
    for replica in &replicas {
        replica.in_the_end("it starts", || replica.log().lines().any(|line| line == "ready"));
        assert_eq!(version(replica), NEWEST);
    }

    assert_eq!(etcd.version_of(KEY), 1);
    let oldest = json!({"key": STANDARD.encode("/registry/"), "range_end": STANDARD.encode("/registry0"),
        "sort_order": "ASCEND", "sort_target": "CREATE", "keys_only": true});
    assert_eq!(etcd.call("/v3/kv/range", &oldest).expect("read")["kvs"][0]["key"], STANDARD.encode(KEY));
}

#[test]
#[ignore = "needs etcd"]
fn used_etcd_without_a_record_gets_136() {
    let etcd = Etcd::start();
    let servers = servers_flag(&etcd);
    let mut server = prepare(&[]);
    served(&mut server, &[&servers, "--emulated-version=1.36"]);
    etcd.delete(KEY);

    assert_has(&check(etcd.dir(), &[&servers]), "To replace one that is later than 1.36, pass its version");
    assert_eq!(served(&mut server, &[&servers, "--read-only"]), "1.36");
    assert_eq!(recorded(&etcd), None);

    assert_eq!(served(&mut server, &[&servers]), "1.36");
    assert_eq!(recorded(&etcd).as_deref(), Some("1.36"));
    let report = check(etcd.dir(), &[&servers]);
    assert!(!report.contains("To replace one") && !report.contains("ranges/"), "{report}");
}

#[test]
#[ignore = "needs etcd"]
fn unusable_record_needs_the_flag() {
    let etcd = Etcd::start();
    let servers = servers_flag(&etcd);
    let mut server = prepare(&[]);
    for (value, expect) in [("\0\0\0\0", "is damaged"), ("1.99", "records Kubernetes 1.99")] {
        etcd.put(KEY, value.as_bytes());
        server.set_arguments(&[&servers]);
        for output in [server.run_in_vain(), check(etcd.dir(), &[&servers])] {
            assert!(
                output.lines().any(|line| line.contains(expect) && line.contains("--emulated-version")),
                "{output}"
            );
        }
        assert_eq!(recorded(&etcd).as_deref(), Some(value));

        served(&mut server, &[&servers, "--emulated-version=1.37"]);
        assert_eq!(recorded(&etcd).as_deref(), Some("1.37"));
    }
}

#[test]
fn wait_for_etcd_hides_no_bad_flag_and_ends_at_a_signal() {
    let servers = format!("--etcd-servers=http://127.0.0.1:{}", free_port());
    let mut server = prepare(&[&servers, "--event-ttl=-1s"]);
    assert_has(&server.run_in_vain(), "--event-ttl");
    assert!(!server.data().exists());

    server.set_arguments(&[&servers]);
    server.run_until(|line| line.contains("waiting for etcd") && line.contains("--emulated-version"));
    server.terminate();
    assert_has(&server.log(), "stopped while waiting for etcd");
}

#[test]
#[ignore = "needs etcd"]
fn flag_is_recorded_once_etcd_is_back() {
    let mut etcd = Etcd::start();
    etcd.kill();
    let mut server = prepare(&[&servers_flag(&etcd), "--emulated-version=1.37"]);
    server.run_until(|line| line.contains("from --emulated-version"));
    assert_eq!(server.request("GET", "/livez/ping", None).status, 200);

    etcd.run();
    server.in_the_end("the version is recorded", || recorded(&etcd).as_deref() == Some("1.37"));
}

#[test]
#[ignore = "needs etcd"]
fn record_returns_after_etcd_went_back() {
    let mut etcd = Etcd::start();
    let mut server = prepare(&[&servers_flag(&etcd)]);
    server.run();

    etcd.kill();
    fs::remove_dir_all(etcd.dir().join("data")).expect("removed");
    etcd.run();
    server.in_the_end("the version is recorded", || recorded(&etcd).as_deref() == Some(NEWEST));
}

/// A supervisor may start a server while etcd is still empty, before the operator restores it.
#[test]
#[ignore = "needs etcd"]
fn restore_of_etcd_upgrades_no_cluster() {
    let advance = |etcd: &Etcd, writes: usize| (0..writes).for_each(|_| etcd.put("/other", b"a"));
    for (record, is_ahead) in [(Some("1.36"), false), (None, false), (Some("1.36"), true), (None, true)] {
        let mut etcd = Etcd::start();
        let servers = servers_flag(&etcd);
        let mut server = prepare(&[]);
        advance(&etcd, if is_ahead { 500 } else { 0 });
        served(&mut server, &[&servers, "--emulated-version=1.36"]);
        if record.is_none() {
            etcd.delete(KEY);
        }
        // As in a real cluster, the revisions that the server is about to see are then compacted, and cannot be compared.
        if is_ahead {
            etcd.call("/v3/kv/compaction", &json!({"revision": 500})).expect("an answer");
            assert!(!etcd.remembers(499));
        }

        let data = etcd.dir().join("data");
        let saved = etcd.dir().join("saved");
        etcd.kill();
        fs::rename(&data, &saved).expect("moved");
        etcd.run();
        server.set_arguments(&[&servers]);
        server.run();
        assert_eq!(version(&server), NEWEST);

        advance(&etcd, if is_ahead { 0 } else { 200 });
        etcd.kill();
        fs::remove_dir_all(&data).expect("removed");
        fs::rename(&saved, &data).expect("moved");
        etcd.run();
        server.in_the_end("it exits", || server.log().contains("etcd was restored with a cluster of Kubernetes 1.36"));
        server.kill();

        assert_eq!(recorded(&etcd).as_deref(), record);
        assert_eq!(served(&mut server, &[&servers]), "1.36");
    }
}

#[test]
#[ignore = "needs etcd"]
fn failed_update_stops_nothing() {
    let etcd = Etcd::start();
    let servers = servers_flag(&etcd);
    let mut server = prepare(&[]);
    served(&mut server, &[&servers, "--emulated-version=1.36"]);

    let alarm = |action: &str| {
        let request = json!({"action": action, "alarm": "NOSPACE", "memberID": "1"});
        etcd.call("/v3/maintenance/alarm", &request).expect("an answer");
    };
    alarm("ACTIVATE");
    server.set_arguments(&[&servers, "--emulated-version=1.37"]);
    server.run_until(|line| line.contains("cannot record the Kubernetes version"));
    server.in_the_end("it serves", || server.log().contains("from --emulated-version"));
    assert_eq!(version(&server), "1.37");
    assert_eq!(recorded(&etcd).as_deref(), Some("1.36"));

    alarm("DEACTIVATE");
    server.in_the_end("the version is recorded", || recorded(&etcd).as_deref() == Some("1.37"));
}
