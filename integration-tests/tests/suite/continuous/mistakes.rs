//! Restarts, copies, and destinations that are absent, emptied or pruned.

use std::{fs, process::Command, time::Instant};

use integration_tests::Server;
use serde_json::json;

use super::{MAPS, Remote, assert_has, create, run, upload, wait_for_upload, word_after};

fn check(server: &Server) -> Result<String, String> {
    run(&["check", &format!("--data-dir={}", server.data().display())])
}

fn last_generation(remote: &Remote) -> String {
    format!("--generation={}", word_after(&remote.command(&["--list"]).expect("listed"), "Generation "))
}

#[test]
fn restart_needs_no_base() {
    let remote = Remote::new();
    let mut server = remote.start(&[]);
    let first = server.made(MAPS, json!({"metadata": {"name": "a"}}));
    server.kill();
    server.run();
    create(&server, "b");
    server.terminate();
    remote.configure(&mut server, &["--event-ttl=7h"]);
    server.run();
    upload(&server, "c");
    assert_eq!(remote.objects("base_").len(), 1);
    assert!(!check(&server).unwrap().contains("--backup-url: "));
    assert_eq!(remote.restored_maps(&[]), ["a", "b", "c"]);
    let revision = format!("--revision={}", first["metadata"]["resourceVersion"].as_str().unwrap());
    assert_eq!(remote.restored_maps(&[&revision]), ["a"]);

    let said = remote.command(&[&format!("--data-dir={}/drill", server.dir().display())]).unwrap();
    let lines: Vec<_> = said.lines().filter(|line| line.starts_with("  kube-apiserver ")).collect();
    let [after_loss, drill] = lines[..] else { panic!("{said}") };
    assert!(after_loss.contains("--event-ttl=7h") && after_loss.contains(&remote.url()), "{said}");
    assert!(drill.contains("--event-ttl=7h") && drill.contains("--read-only") && !drill.contains("--backup"), "{said}");
}

#[test]
fn logged_branch_survives_restarts() {
    let remote = Remote::new();
    let mut old = remote.start(&[]);
    let (at, abandoned) = (remote.at_end(), last_generation(&remote));
    create(&old, "mistake");
    old.terminate();
    let mut new = remote.restore(&[&at]);
    assert!(!check(&new).unwrap().contains("--generation"));
    remote.configure(&mut new, &[]);
    new.run();
    upload(&new, "first");
    let own = last_generation(&remote);
    for said in [new.log(), check(&new).unwrap()] {
        assert!(said.contains(&own) && !said.contains(&abandoned), "{said}");
    }
    new.terminate();
    new.run();
    upload(&new, "later");
    assert_eq!(remote.restored_maps(&[&own]), ["first", "later"]);
    assert_has(&remote.command(&["--list"]).unwrap(), "Branch 2: parted from branch 1");
    assert!(!remote.command(&["--verify-only", &own]).unwrap().contains("Warning"));
    assert_has(&remote.command(&["--verify-only", &abandoned]).unwrap(), &last_generation(&remote));
}

#[test]
fn bare_mount_point_gets_nothing() {
    let remote = Remote(tempfile::TempDir::with_prefix("my disk").unwrap());
    let mut server = remote.start(&[]);
    server.kill();
    let (unmounted, away) = (Instant::now(), tempfile::tempdir().unwrap());
    fs::rename(&remote.0, &away).unwrap();
    fs::create_dir(&remote.0).unwrap();
    for name in ["a", "b"] {
        server.run();
        create(&server, name);
        server.in_the_end("a failure", || server.metric("apiserver_backup_upload_failures_total") > 0.0);
        assert!(unmounted.elapsed().as_secs_f64() <= server.metric("apiserver_backup_lag_seconds"));
        server.kill();
    }
    assert_eq!(fs::read_dir(&remote.0).unwrap().count(), 0);
    let advice = check(&server).unwrap_err();
    let command = advice.split('`').find(|part| part.starts_with("mkdir -p ")).unwrap();
    assert_has(command, &format!("'{}/", remote.0.path().display()));
    assert!(Command::new("sh").args(["-c", command]).status().unwrap().success());
    server.run();
    wait_for_upload(&server);
    assert_eq!(remote.restored_maps(&[]), ["a", "b"]);
}

#[test]
fn check_and_start_notice_losses() {
    let remote = Remote::new();
    let mut server = remote.start(&[]);
    for (name, kind, is_cut) in [("a", "base_", false), ("b", "segment_", false), ("c", "segment_", true)] {
        upload(&server, name);
        server.terminate();
        let last = remote.objects(kind).pop().unwrap();
        if is_cut { fs::write(last, "x") } else { fs::remove_file(last) }.unwrap();
        assert_has(&check(&server).unwrap_err(), "lacks this store's history");
        server.run();
        wait_for_upload(&server);
        assert_has(&server.log(), "begins anew");
    }
    assert_eq!(remote.restored_maps(&[]), ["a", "b", "c"]);
}

#[test]
fn quiet_original_keeps_its_backup() {
    let remote = Remote::new();
    let original = remote.start(&[]);
    upload(&original, "real");
    let own = last_generation(&remote);
    let mut drill = remote.restore(&[]);
    remote.configure(&mut drill, &[]);
    drill.run();
    upload(&drill, "trial");
    drill.terminate();
    original.in_the_end("a warning", || original.log().contains("another store or of a copy"));
    assert_has(&remote.command(&["--verify-only"]).unwrap_err(), " objects, up to ");

    let (branch, before) = (last_generation(&remote), remote.objects(""));
    assert_has(&run(&["prune", &remote.url(), &branch, "--dry-run"]).unwrap(), "Would delete v1/");
    assert!(before.iter().all(|path| path.exists()));
    run(&["prune", &remote.url(), &branch]).unwrap();
    assert_has(&run(&["prune", &remote.url(), &own]).unwrap_err(), "nothing could be restored");
    assert_eq!(remote.restored_maps(&[]), ["real"]);
}

#[test]
fn sleeping_original_keeps_its_backup() {
    let remote = Remote::new();
    let mut original = remote.start(&[]);
    original.terminate();
    let mut drill = remote.restore(&[]);
    remote.configure(&mut drill, &[]);
    drill.run();
    drill.terminate();
    assert_has(&check(&original).unwrap_err(), "has taken over");
    assert_has(&remote.command(&["--verify-only"]).unwrap(), "If that was only a drill");
    run(&["prune", &remote.url(), &last_generation(&remote)]).unwrap();

    let mut copy = Server::prepare();
    assert!(Command::new("cp").arg("-a").arg(original.data().join(".")).arg(copy.data()).status().unwrap().success());
    remote.configure(&mut copy, &[]);
    copy.run();
    wait_for_upload(&copy);
    assert_has(&remote.command(&["--verify-only"]).unwrap_err(), "2 branches");
    assert_has(&remote.start(&[]).log(), "another store or of a copy");
}

#[test]
fn prune_deletes_only_old_chains() {
    let remote = Remote::new();
    let mut server = remote.start(&["--backup-url-retention=1s"]);
    server.in_the_end("two expiries", || {
        server.made(MAPS, json!({"metadata": {"generateName": "a"}}));
        remote.objects("expired_").len() > 1
    });
    create(&server, "last");
    server.terminate();
    assert_has(&run(&["prune", &remote.url()]).unwrap_err(), "pass either");
    for (retention, is_kept) in [("1h", true), ("1s", false)] {
        run(&["prune", &remote.url(), "--backup-url-retention", retention]).unwrap();
        assert_eq!(remote.objects("/000001/").is_empty(), !is_kept);
    }
    assert_eq!(remote.restored_maps(&[]).last().unwrap(), "last");
}
