//! Which root keys a restore of an earlier moment gets.

use super::*;
use crate::replaced_keys::warned_keys;

const KEYS: [&str; 3] = ["ca.key", "front-proxy-ca.key", "sa.key"];
const TOKEN_KEY: [&str; 2] = ["sa.key", "sa.pub"];

fn keys(server: &Server) -> [String; 3] {
    KEYS.map(|name| fs::read_to_string(server.data().join("pki").join(name)).expect("a key"))
}

/// Deletes files of a stopped server's `pki`, and runs the server until it has uploaded its keys.
fn run_without(server: &mut Server, names: &[&str]) {
    for name in names {
        fs::remove_file(server.data().join("pki").join(name)).expect("removed");
    }
    server.run();
    server.in_the_end("a base", || server.log().contains("uploaded a base"));
    server.made(MAPS, json!({"metadata": {"generateName": "later-"}}));
    wait_for_upload(server);
    server.terminate();
}

/// Returns a stopped server that has uploaded the ConfigMap `old`, and the flag for that moment.
fn uploaded(remote: &Remote) -> (Server, String) {
    let mut server = remote.start(&[]);
    upload(&server, "old");
    let at = remote.at_end();
    server.terminate();
    (server, at)
}

/// Restores into a server's directory, and returns the output.
fn restore_into(remote: &Remote, server: &Server, flags: &[&str]) -> String {
    remote.command(&[&[&*format!("--data-dir={}", server.data().display())], flags].concat()).expect("restored")
}

/// Returns the flag for the branch to which a server uploads.
fn generation(server: &Server) -> String {
    let chain = word_after(&server.log(), "chain=");
    format!("--generation={}", chain.split('/').nth(2).expect(&chain))
}

#[test]
fn replaced_keys_stay_replaced() {
    let remote = Remote::new();
    let (mut server, at) = uploaded(&remote);
    let first = keys(&server);
    run_without(&mut server, &TOKEN_KEY);
    let second = remote.restore(&[]);
    let second_at = remote.at_end();
    run_without(&mut server, &["ca.key", "ca.crt", "sa.key", "sa.pub"]);

    let mut restored = Server::prepare();
    let output = restore_into(&remote, &restored, &[&at]);
    assert!(keys(&restored) == keys(&server) && warned_keys(&output).is_empty(), "{output}");
    assert_has(&output, "Kept pki/ca.key of the newest state of generation");
    assert!(!output.contains("Kept pki/front-proxy-ca.key"), "{output}");
    // A drill needs the certificates of the later CA, and a full start withdraws the old CA from aggregated servers.
    restored.set_arguments(&["--read-only"]);
    restored.run();
    assert_eq!(maps(&restored), ["old"]);
    restored.terminate();
    restored.set_arguments(&[]);
    restored.run();
    assert_has(&restored.log(), "removed a replaced CA");
    restored.terminate();

    // This directory's token key has replaced the first, and was itself replaced.
    restore_into(&remote, &second, &[&at, "--force"]);
    assert!(keys(&second) == keys(&server));
    assert!(keys(&remote.restore(&[&second_at])) == keys(&server));

    for (target, flags) in [(&Server::prepare(), &[][..]), (&restored, &["--force"][..])] {
        let output = restore_into(&remote, target, &[&[&*at, "--revive-keys"], flags].concat());
        assert!(keys(target) == first, "{output}");
        assert_eq!(warned_keys(&output), ["ca.key", "sa.key"], "{output}");
    }
}

#[test]
fn damaged_segment_hides_no_replacement() {
    let remote = Remote::new();
    let (mut server, at) = uploaded(&remote);
    let earlier = remote.objects("segment_");
    run_without(&mut server, &TOKEN_KEY);
    for segment in remote.objects("segment_").iter().filter(|path| !earlier.contains(path)) {
        fs::write(segment, "x").unwrap();
    }
    let restored = Server::prepare();
    assert_has(&restore_into(&remote, &restored, &[&at]), "Kept pki/sa.key of the last readable base");
    assert!(keys(&restored) == keys(&server));
}

#[test]
fn stand_ins_and_other_clusters_replace_no_key() {
    let remote = Remote::new();
    let (mut server, at) = uploaded(&remote);
    let first = keys(&server);
    run_without(&mut server, &["sa.key"]);
    assert!(keys(&server) != first);
    uploaded(&remote);
    assert!(keys(&remote.restore(&[&at, &generation(&server)])) == first);
}

#[test]
fn later_branch_decides() {
    let remote = Remote::new();
    let (mut server, at) = uploaded(&remote);
    let first = keys(&server);
    run_without(&mut server, &TOKEN_KEY);

    let mut revived = remote.restore(&[&at, "--revive-keys"]);
    remote.configure(&mut revived, &[]);
    run_without(&mut revived, &[]);
    assert!(keys(&remote.restore(&[&generation(&revived)])) == first, "a revived key stays");
    assert!(keys(&remote.restore(&[&at, &generation(&revived)])) == first, "the abandoned branch replaces nothing");

    run_without(&mut server, &["ca.key", "ca.crt"]);
    assert!(keys(&remote.restore(&[&generation(&revived)])) == keys(&server));
}

#[test]
fn revived_key_stays_for_a_moment_of_the_abandoned_branch() {
    let remote = Remote::new();
    let mut server = remote.start(&[]);
    upload(&server, "old");
    let at = remote.at_end();
    upload(&server, "newer");
    let later = remote.at_end();
    server.terminate();
    let first = keys(&server);
    run_without(&mut server, &TOKEN_KEY);
    let abandoned = generation(&server);

    let mut revived = remote.restore(&[&at, "--revive-keys"]);
    remote.configure(&mut revived, &[]);
    run_without(&mut revived, &[]);
    assert!(keys(&remote.restore(&[&later, &abandoned])) == first);
}

#[test]
fn replacement_before_a_restored_stores_first_start_counts() {
    let remote = Remote::new();
    let (_, at) = uploaded(&remote);
    let mut restored = remote.restore(&[]);
    remote.configure(&mut restored, &[]);
    run_without(&mut restored, &TOKEN_KEY);
    assert!(keys(&remote.restore(&[&at])) == keys(&restored));
}
