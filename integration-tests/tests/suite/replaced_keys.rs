//! The replacement of a generated key: what aggregated servers then trust, and configuration that names its files.

use std::{fs, os::unix::fs::symlink};

use integration_tests::{Authority, Etcd, Server, binary, isolated};
use serde_json::{Value, json};

const MAP: &str = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
const CLIENTS: &str = "client-ca-file";
const PROXIES: &str = "requestheader-client-ca-file";
const STEP: &str = "kubectl -n kube-system delete configmap extension-apiserver-authentication";
const PAIRS: [[&str; 2]; 4] = [
    ["ca.key", "ca.crt"],
    ["front-proxy-ca.key", "front-proxy-ca.crt"],
    ["sa.key", "sa.pub"],
    ["service-ca.key", "service-ca.crt"],
];

fn path(server: &Server, name: &str) -> String {
    server.data().join("pki").join(name).display().to_string()
}

fn read(server: &Server, name: &str) -> String {
    fs::read_to_string(path(server, name)).expect("a file")
}

/// Stops the server, and deletes generated files.
fn delete(server: &mut Server, names: &[&str]) {
    server.terminate();
    for name in names {
        fs::remove_file(path(server, name)).expect("removed");
    }
}

fn run_with(server: &mut Server, flags: &[String]) {
    server.terminate();
    server.set_arguments(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    server.run();
}

/// Runs a subcommand, and returns whether it succeeded, and its output.
fn command(server: &Server, arguments: &[&str]) -> (bool, String) {
    let output = isolated(binary()).args(arguments).arg("--data-dir").arg(server.data()).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn patch(server: &Server, patch: &Value) {
    assert_eq!(server.request("PATCH", MAP, Some(patch)).status, 200);
}

/// Checks which CAs are published, in any order. A server is ready only after it has published its own.
#[track_caller]
fn assert_published(server: &Server, key: &str, expected: &[&str]) {
    let map = server.request("GET", MAP, None).json();
    let bundle = map["data"][key].as_str().expect("a bundle");
    assert_eq!(bundle.matches("BEGIN").count(), expected.len(), "{key}: {}", server.log());
    assert!(expected.iter().all(|ca| bundle.contains(ca)), "{key}: {}", server.log());
}

/// Leaves the ConfigMap as a release without the annotation would have, and stops the server.
fn strip_annotation(server: &mut Server) {
    server.made(
        "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies",
        json!({"metadata": {"name": "strip"}, "spec": {
            "matchConstraints": {"resourceRules": [
                {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["UPDATE"]}]},
            "reinvocationPolicy": "Never",
            "mutations": [{"patchType": "JSONPatch", "jsonPatch": {
                "expression": "[JSONPatch{op: 'add', path: '/metadata/annotations', value: {'a': 'b'}}]"}}],
        }}),
    );
    server.made(
        "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings",
        json!({"metadata": {"name": "strip"}, "spec": {"policyName": "strip"}}),
    );
    let is_stripped =
        || server.request("PATCH", MAP, Some(&json!({}))).json()["metadata"]["annotations"] == json!({"a": "b"});
    server.in_the_end("the policy applies", is_stripped);
    server.terminate();
    server.set_arguments(&["--disable-admission-plugins=MutatingAdmissionPolicy"]);
}

#[test]
fn replaced_ca_is_withdrawn_once() {
    let mut server = Server::start();
    let (old, other) = (read(&server, "ca.crt"), Authority::new("kubernetes").pem());
    patch(&server, &json!({"data": {CLIENTS: format!("{old}{other}")}}));
    // A start that fails after it has made the new key must not lose the removal.
    delete(&mut server, &["ca.crt", "ca.key"]);
    let taken = std::net::TcpListener::bind(("127.0.0.1", server.port())).unwrap();
    assert!(server.run_in_vain().contains("cannot listen"));
    drop(taken);
    server.run();
    let new = read(&server, "ca.crt");
    assert_published(&server, CLIENTS, &[&other, &new]);
    assert!(server.log().contains("removed a replaced CA") && !server.log().contains(STEP), "{}", server.log());

    patch(&server, &json!({"data": {CLIENTS: format!("{old}{new}")}}));
    delete(&mut server, &["front-proxy-ca.crt", "front-proxy-ca.key"]);
    server.run();
    assert_published(&server, CLIENTS, &[&old, &new]);
    assert_published(&server, PROXIES, &[&read(&server, "front-proxy-ca.crt")]);
}

#[test]
fn replaced_ca_stays_while_a_flag_trusts_it() {
    let mut server = Server::start();
    let (old, bundle) = (read(&server, "front-proxy-ca.crt"), server.dir().join("proxies.pem"));
    fs::write(&bundle, &old).unwrap();
    delete(&mut server, &["front-proxy-ca.crt", "front-proxy-ca.key"]);
    run_with(&mut server, &[format!("--{PROXIES}={}", bundle.display())]);
    assert_published(&server, PROXIES, &[&old]);
    run_with(&mut server, &[]);
    assert_published(&server, PROXIES, &[&read(&server, "front-proxy-ca.crt")]);
}

#[test]
fn renewed_or_unused_ca_stays() {
    let mut server = Server::start();
    let (first, other, file) = (read(&server, "ca.crt"), Authority::new("other").pem(), server.dir().join("ca.pem"));
    delete(&mut server, &["ca.crt"]);
    server.run();
    let second = read(&server, "ca.crt");
    fs::write(&file, &other).unwrap();
    run_with(&mut server, &[format!("--{CLIENTS}={}", file.display())]);
    assert_published(&server, CLIENTS, &[&first, &second, &other]);
    // Every certificate of a key goes with it. That of a flag stays, as upstream.
    delete(&mut server, &["ca.crt", "ca.key"]);
    run_with(&mut server, &[]);
    assert_published(&server, CLIENTS, &[&other, &read(&server, "ca.crt")]);
}

#[test]
fn restored_store_loses_the_replaced_ca() {
    let mut server = Server::start();
    let (old, backup) = (read(&server, "ca.crt"), server.dir().join("backup.tar").display().to_string());
    assert!(command(&server, &["backup", &backup]).0);
    let restore = |server: &mut Server| {
        server.terminate();
        assert!(command(server, &["restore", &backup, "--force", "--revive-keys"]).0);
    };
    restore(&mut server);
    delete(&mut server, &["ca.crt", "ca.key"]);
    server.run();
    assert_published(&server, CLIENTS, &[&read(&server, "ca.crt")]);
    restore(&mut server);
    server.run();
    assert_published(&server, CLIENTS, &[&old]);
}

/// Returns the keys that the output of `restore` warns of.
pub(crate) fn warned_keys(output: &str) -> Vec<&str> {
    let warnings = output.lines().filter_map(|line| line.strip_prefix("Warning: the restored pki/"));
    warnings.filter_map(|rest| rest.split(' ').next()).collect()
}

/// Restores over the stopped server's directory, and checks which keys it warns of.
#[track_caller]
fn assert_restore_warns(server: &Server, backup: &str, expected: &[&str]) {
    let (is_restored, output) = command(server, &["restore", backup, "--force", "--revive-keys"]);
    assert!(is_restored, "{output}");
    assert_eq!(warned_keys(&output), expected, "{output}");
}

#[test]
fn restore_warns_of_replaced_keys() {
    let mut server = Server::start();
    let backup = server.dir().join("backup.tar").display().to_string();
    let issue = |server: &Server| assert!(command(server, &["certificate", "--service=a", "--secret=a"]).0);
    issue(&server);
    assert!(command(&server, &["backup", &backup]).0);
    for pair in PAIRS {
        delete(&mut server, &pair);
        server.run();
        issue(&server);
        server.in_the_end("a new key", || pair.iter().all(|name| fs::exists(path(&server, name)).unwrap()));
        server.terminate();
        assert_restore_warns(&server, &backup, &pair[..1]);
        server.run();
    }

    // Neither a new certificate for the same key nor a lost key is a replacement, but deleting both files begins one.
    delete(&mut server, &["ca.crt"]);
    server.run();
    delete(&mut server, &["sa.key", "sa.pub", "front-proxy-ca.key"]);
    assert_restore_warns(&server, &backup, &["sa.key"]);
    fs::remove_dir_all(server.data()).unwrap();
    assert_restore_warns(&server, &backup, &[]);
}

/// Runs the server until it has all four keys, and its store knows them. Returns them.
fn settle_keys(server: &mut Server) -> [String; 4] {
    server.run();
    assert!(command(server, &["certificate", "--service=a", "--secret=a"]).0);
    let inventory = || fs::read_to_string(server.data().join("store/inventory")).unwrap_or_default();
    let has_token_key = || inventory().contains("pki/sa.key") && fs::exists(path(server, "sa.key")).expect("readable");
    server.in_the_end("the token key is made", has_token_key);
    server.terminate();
    PAIRS.map(|[private, _]| read(server, private))
}

/// Restores over the stopped server's directory. Returns the output, and which of the backup's keys are back.
fn revived(server: &Server, backup: &str, saved: &[String; 4]) -> (String, [bool; 4]) {
    let (is_restored, output) = command(server, &["restore", backup, "--force"]);
    assert!(is_restored, "{output}");
    (output, std::array::from_fn(|index| read(server, PAIRS[index][0]) == saved[index]))
}

#[test]
fn restore_keeps_the_keys_that_replaced_the_backups() {
    let mut server = Server::prepare();
    let backup = server.dir().join("old backup.tar").display().to_string();
    let saved = settle_keys(&mut server);
    assert!(command(&server, &["backup", &backup]).0);
    // Each key alone and all at once, with and without a start after the deletion.
    for (index, replaced) in [0b0001, 0b0010, 0b0100, 0b1000, 0b1111, 0b1111].into_iter().enumerate() {
        let stays: [bool; 4] = std::array::from_fn(|key| replaced >> key & 1 == 0);
        PAIRS.iter().zip(stays).filter(|(_, stays)| !stays).for_each(|(pair, _)| delete(&mut server, pair));
        let in_use = (index != 1 && index != 5).then(|| settle_keys(&mut server));
        if index == 2 {
            fs::remove_dir_all(server.data().join("store")).unwrap();
        }
        assert_eq!(revived(&server, &backup, &saved).1, stays, "{replaced:b}");
        let (output, again) = revived(&server, &backup, &saved);
        assert!(again == stays && warned_keys(&output).is_empty(), "{replaced:b}: {output}");

        server.run();
        assert_published(&server, CLIENTS, &[&read(&server, "ca.crt")]);
        assert_published(&server, PROXIES, &[&read(&server, "front-proxy-ca.crt")]);
        assert!(!server.log().contains("depend on the old key"), "{}", server.log());
        server.terminate();
        assert!(in_use.is_none_or(|keys| keys == PAIRS.map(|[private, _]| read(&server, private))));

        let printed = output.split('`').find_map(|part| part.strip_prefix("kube-apiserver restore ")).expect(&output);
        let ran = isolated("sh").arg("-c").arg(format!("\"$0\" restore {printed}")).arg(binary()).output().unwrap();
        assert!(ran.status.success(), "{ran:?}");
        assert!(settle_keys(&mut server) == saved);
    }
}

#[test]
fn fresh_keys_and_stand_ins_give_way() {
    let (mut server, mut fresh) = (Server::prepare(), Server::prepare());
    let backup = server.dir().join("backup.tar").display().to_string();
    let saved = settle_keys(&mut server);
    assert!(command(&server, &["backup", &backup]).0);
    settle_keys(&mut fresh);
    assert_eq!(revived(&fresh, &backup, &saved).1, [true; 4]);

    // A replacement that was undone does not count either.
    delete(&mut server, &PAIRS[2]);
    settle_keys(&mut server);
    fs::write(path(&server, "sa.key"), &saved[2]).unwrap();
    settle_keys(&mut server);
    delete(&mut server, &["sa.key"]);
    assert!(settle_keys(&mut server) != saved);
    assert_eq!(revived(&server, &backup, &saved).1, [true; 4]);

    settle_keys(&mut server);
    fs::remove_dir_all(server.data().join("pki")).unwrap();
    server.run();
    server.terminate();
    assert_eq!(revived(&server, &backup, &saved).1, [true; 4]);
}

#[test]
fn restore_warns_of_a_dropped_key() {
    let mut server = Server::start();
    let backup = server.dir().join("backup.tar").display().to_string();
    let own = read(&server, "front-proxy-ca.crt");
    server.terminate();
    fs::write(path(&server, "front-proxy-ca.crt"), own.clone() + &Authority::new("old").pem()).unwrap();
    assert!(command(&server, &["backup", &backup]).0);
    fs::write(path(&server, "front-proxy-ca.crt"), own).unwrap();
    assert_restore_warns(&server, &backup, &["front-proxy-ca.key"]);
}

#[test]
fn repeated_restore_still_warns() {
    let mut server = Server::start();
    let backup = server.dir().join("backup.tar").display().to_string();
    assert!(command(&server, &["backup", &backup]).0);
    delete(&mut server, &["ca.key", "ca.crt"]);
    server.run();
    server.terminate();
    assert_restore_warns(&server, &backup, &["ca.key"]);
    // This is the state of a restore that was killed before its last move.
    fs::remove_dir_all(server.data().join("store")).unwrap();
    fs::create_dir(server.data().join("restore.partial")).unwrap();
    assert_restore_warns(&server, &backup, &["ca.key"]);
    assert_restore_warns(&server, &backup, &[]);
}

#[test]
fn upgrade_withdraws_a_known_ca_and_warns_of_others() {
    let mut server = Server::start();
    let (old, earlier) = (read(&server, "ca.crt"), Authority::new("kubernetes").pem());
    patch(&server, &json!({"data": {CLIENTS: format!("{earlier}{old}")}}));
    strip_annotation(&mut server);
    delete(&mut server, &["ca.crt", "ca.key"]);
    server.run();
    assert_published(&server, CLIENTS, &[&earlier, &read(&server, "ca.crt")]);
    assert_eq!(server.log().matches(STEP).count(), 1, "{}", server.log());
    server.terminate();
    server.run();
    assert!(!server.log().contains(STEP), "{}", server.log());
}

#[test]
#[ignore = "needs etcd"]
fn replica_withdraws_its_own_predecessor_once() {
    let (etcd, mut first, mut second, mut other) =
        (Etcd::start(), Server::prepare(), Server::prepare(), Server::prepare());
    let flags = [format!("--etcd-servers={}", etcd.url())];
    let copy_ca = |from: &Server, to: &Server| {
        fs::create_dir_all(to.data().join("pki")).unwrap();
        ["ca.crt", "ca.key"].iter().for_each(|name| fs::write(path(to, name), read(from, name)).unwrap());
    };
    run_with(&mut other, &flags);
    other.terminate();
    run_with(&mut first, &flags);
    copy_ca(&first, &second);
    run_with(&mut second, &flags);
    let (old, foreign) = (read(&first, "ca.crt"), read(&other, "ca.crt"));

    // A start that fails after it has made the new key must not lose the removal.
    delete(&mut first, &["ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key"]);
    let taken = std::net::TcpListener::bind(("127.0.0.1", first.port())).unwrap();
    assert!(first.run_in_vain().contains("cannot listen"));
    drop(taken);
    first.run();
    let new = read(&first, "ca.crt");
    let map = |server: &Server| server.request("GET", MAP, None).json();
    first.in_the_end("the second replica publishes it again", || {
        map(&first)["data"][CLIENTS].as_str().is_some_and(|bundle| bundle.contains(&old))
    });
    let proxies = [&first, &second, &other].map(|server| read(server, "front-proxy-ca.crt"));
    assert_published(&first, PROXIES, &proxies.each_ref().map(String::as_str));
    second.terminate();
    let before = map(&first);
    run_with(&mut first, &flags);
    assert_eq!(map(&first), before);
    assert!(first.log().contains(STEP), "{}", first.log());

    copy_ca(&first, &second);
    second.run();
    assert_published(&second, CLIENTS, &[&foreign, &new]);
}

#[test]
fn configuration_may_name_deleted_files() {
    let mut server = Server::start();
    // A first start generates the token key in the background.
    let inventory = || fs::read_to_string(server.data().join("store/inventory")).unwrap_or_default();
    server.in_the_end("the store knows its token key", || inventory().contains("pki/sa.key"));
    crate::service_certificates::issue(&server.data(), &server.dir().join("tls"), &[]).unwrap();
    let (link, webhook) = (server.dir().join("link.crt"), server.dir().join("webhook.json"));
    symlink("data/pki/front-proxy-ca.crt", &link).unwrap();
    let cluster = json!({"server": "https://127.0.0.1:1", "certificate-authority": "data/pki/service-ca.crt"});
    let user = json!({"client-certificate": "data/pki/admin.crt", "client-key": "data/pki/admin.key"});
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "a",
        "clusters": [{"name": "a", "cluster": cluster}], "users": [{"name": "a", "user": user}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
    });
    fs::write(&webhook, kubeconfig.to_string()).unwrap();
    let mut flags = Vec::from(
        [
            ("kubelet-certificate-authority", "ca.crt"),
            ("root-ca-file", "../pki/ca.crt"),
            ("service-account-key-file", "sa.pub"),
            ("service-account-signing-key-file", "sa.key"),
        ]
        .map(|(flag, name)| format!("--{flag}={}", path(&server, name))),
    );
    flags.push(format!("--peer-ca-file={}", link.display()));
    flags.push(format!("--authentication-token-webhook-config-file={}", webhook.display()));
    run_with(&mut server, &flags);
    for pair in [
        ["ca.crt", "ca.key"],
        ["front-proxy-ca.crt", "front-proxy-ca.key"],
        ["service-ca.crt", "service-ca.key"],
        ["sa.pub", "sa.key"],
        ["sa.pub", "sa.key"],
        ["admin.crt", "admin.key"],
    ] {
        let old = read(&server, pair[1]);
        delete(&mut server, &pair);
        let (_, said) = command(&server, &["check"]);
        assert!(said.contains("a start generates it anew"), "{pair:?}: {said}");
        assert!(!fs::exists(path(&server, pair[1])).unwrap());
        server.run();
        assert_ne!(read(&server, pair[1]), old);
        assert!(server.log().matches("was replaced or removed").count() <= 1, "{}", server.log());
        assert_published(&server, CLIENTS, &[&read(&server, "ca.crt")]);
    }
}

#[test]
fn other_missing_files_stop_the_start() {
    let mut server = Server::prepare();
    let ca = format!("--kubelet-certificate-authority={}", path(&server, "ca.crt"));
    server.set_arguments(&[&ca]);
    assert!(server.run_in_vain().contains("No such file"));
    assert!(!server.data().exists());

    run_with(&mut server, &[]);
    delete(&mut server, &["ca.crt", "ca.key"]);
    let (is_fine, said) = command(&server, &["check", &ca, &format!("--root-ca-file={}", path(&server, "ca.crt.old"))]);
    assert!(!is_fine && said.contains("error: --root-ca-file") && !said.contains("ca.crt.old is missing"), "{said}");
    server.set_arguments(&[&ca, "--read-only", "--etcd-servers=http://127.0.0.1:1"]);
    assert!(server.run_in_vain().contains("No such file"));
    assert!(!fs::exists(path(&server, "ca.key")).unwrap());

    // A link to nothing, or an empty directory, may be a disk that is not mounted.
    server.set_arguments(&[&ca]);
    symlink("/unmounted/ca.key", path(&server, "ca.key")).unwrap();
    assert!(server.run_in_vain().contains("No such file"));
    assert!(fs::read_link(path(&server, "ca.key")).is_ok());
    fs::remove_dir_all(server.data().join("pki")).unwrap();
    assert!(server.run_in_vain().contains("No such file"));
    assert!(!fs::exists(path(&server, "ca.key")).unwrap());
    run_with(&mut server, &[]);
    run_with(&mut server, &[]);
    assert!(server.log().contains("ca.key stands in for a lost key"), "{}", server.log());
    assert_published(&server, CLIENTS, &[&read(&server, "ca.crt")]);

    // A lost key is not generated under its certificate.
    delete(&mut server, &["ca.key"]);
    let signer = ["cert-file", "key-file"].into_iter().zip(["ca.crt", "ca.key"]);
    let signer: Vec<_> =
        signer.map(|(flag, name)| format!("--cluster-signing-{flag}={}", path(&server, name))).collect();
    server.set_arguments(&[&signer[0], &signer[1]]);
    assert!(server.run_in_vain().contains("ca.key"));
    assert!(!fs::exists(path(&server, "ca.key")).unwrap());
}
