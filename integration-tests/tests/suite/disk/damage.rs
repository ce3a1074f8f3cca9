//! A server on a damaged store, and the `check` and `repair` subcommands.

mod installation;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use integration_tests::{Server, binary, isolated};
use serde_json::json;

use super::CONFIGMAPS;

const SERVICES: &str = "/api/v1/namespaces/default/services";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// Runs a subcommand on a data directory. Returns whether it succeeded, and its output.
fn run(data: &Path, arguments: &[&str]) -> (bool, String) {
    let output = isolated(binary()).args(arguments).arg("--data-dir").arg(data).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Flips a bit in every copy of a text in a stopped server's store.
fn flip(server: &Server, text: &str) {
    for name in ["store.redb", "store.journal.0"] {
        let path = server.data().join("store").join(name);
        let mut bytes = fs::read(&path).expect("read");
        let blocks = bytes.chunks_mut(4096).filter(|block| block.contains(&text.as_bytes()[0]));
        for block in blocks {
            while let Some(at) = block.windows(text.len()).position(|window| window == text.as_bytes()) {
                block[at] ^= 1;
            }
        }
        fs::write(path, bytes).expect("written");
    }
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    let files = paths.filter(|path| path.is_file());
    files.map(|path| (path.strip_prefix(dir).expect("within").to_owned(), fs::read(&path).expect("read"))).collect()
}

fn create(server: &Server, name: &str, text: &str) -> serde_json::Value {
    server.made(CONFIGMAPS, json!({"metadata": {"name": name}, "data": {"a": text}}))
}

#[test]
fn damaged_object_is_unreadable_and_can_be_deleted() {
    let mut server = Server::prepare();
    let file = server.dir().join("encryption.yaml");
    let config = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: \
                  [secrets]\n  providers: [{aesgcm: {keys: [{name: QQQQ, secret: YWFhYWFhYWFhYWFhYWFhYQ==}]}}]\n";
    fs::write(&file, config).expect("written");
    let encryption = format!("--encryption-provider-config={}", file.display());
    server.set_arguments(&[&encryption, "--feature-gates=AllowUnsafeMalformedObjectDeletion=true"]);
    server.run();
    let mut past = create(&server, "past", "QQQQ:");
    past["data"]["a"] = json!("fine");
    assert_eq!(server.request("PUT", &format!("{CONFIGMAPS}/past"), Some(&past)).status, 200);
    create(&server, "hit", "QQQQ:");
    server.made(SECRETS, json!({"metadata": {"name": "hit"}}));
    let service = |name| json!({"metadata": {"name": name}, "spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}});
    server.made(SERVICES, service("first"));
    server.terminate();
    flip(&server, "QQQQ:");
    flip(&server, "RangeAllocation");

    server.run();
    let (is_fine, said) = run(&server.data(), &["check", &encryption]);
    for finding in [
        "error: /registry/configmaps/default/hit: unreadable: the stored value is damaged",
        "error: /registry/secrets/default/hit: unreadable: the stored value is damaged",
        "warning: /registry/configmaps/default/past: its earlier value",
        "2 errors",
    ] {
        assert!(!is_fine && said.contains(finding), "{finding}: {said}");
    }
    assert_eq!(server.request("GET", &format!("{CONFIGMAPS}/past"), None).json()["data"]["a"], "fine");
    let unsafely = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    for list in [CONFIGMAPS, SECRETS] {
        let hit = server.request("GET", &format!("{list}/hit"), None);
        assert!(hit.status == 500 && hit.text().contains("the stored value is damaged"), "{}", hit.text());
        assert_eq!(server.request("DELETE", &format!("{list}/hit"), Some(&unsafely)).status, 200);
        assert_eq!(server.request("GET", list, None).status, 200);
    }
    assert_eq!(server.request("GET", "/readyz", None).status, 200);
    assert!(server.request("POST", SERVICES, Some(&service("second"))).text().contains("already allocated"));
    assert!(server.log().contains("/registry/configmaps/default/hit"), "{}", server.log());
}

/// Without its record, a cluster of 1.37 would pass for one of 1.36.
#[test]
fn repair_that_loses_the_version_needs_the_flag() {
    const ADVICE: &str = "needs that version in --emulated-version";
    let other_object: &[&str] = &["QQQQ:"];
    let value: &[&str] = &["1.37"];
    // A repair corrects one flipped bit in a key. Two leave a lost write whose key is unknown.
    let key_and_value: &[&str] = &["1.37", "ranges/kubernetes-version", "kubernetes-version"];
    for (damaged, is_lost) in [(other_object, false), (value, true), (key_and_value, true)] {
        let mut server = Server::prepare();
        server.use_default_version();
        server.set_arguments(&["--emulated-version=1.37", "--etcd-prefix=other"]);
        server.run();
        create(&server, "hit", "QQQQ:");
        server.terminate();
        damaged.iter().for_each(|text| flip(&server, text));

        let new = server.dir().join("repaired");
        let (is_done, said) = run(&server.data(), &["repair", &new.display().to_string()]);
        assert!(is_done && said.contains(ADVICE) == is_lost, "{damaged:?}: {said}");
        server.set_data(new);
        if is_lost {
            server.set_arguments(&["--etcd-prefix=other"]);
            assert!(server.run_in_vain().contains("record of its Kubernetes version is damaged"), "{damaged:?}");
            server.set_arguments(&["--emulated-version=1.37", "--etcd-prefix=other"]);
            server.run();
            server.terminate();
        }
        server.set_arguments(&["--etcd-prefix=other"]);
        server.run();
        assert_eq!(server.request("GET", "/version", None).json()["minor"], "37", "{damaged:?}");
    }
}

#[test]
fn repair_brings_back_a_store_that_cannot_open() {
    let mut server = Server::start();
    let old = server.data();
    let [backup, new] = ["backup.tar", "repaired data"].map(|name| server.dir().join(name).display().to_string());
    create(&server, "saved", "QQQQ:");
    create(&server, "deleted", "fine");
    assert!(run(&old, &["backup", &backup]).0);
    assert_eq!(server.request("DELETE", &format!("{CONFIGMAPS}/deleted"), None).status, 200);
    create(&server, "lost", "QQQQ:");
    let kept = create(&server, "kept", "fine");
    assert!(run(&old, &["repair", &new]).1.contains("in use by another process"));
    server.terminate();
    flip(&server, "QQQQ:");
    let database = old.join("store/store.redb");
    let mut bytes = fs::read(&database).expect("read");
    bytes[..4096].fill(0);
    fs::write(&database, bytes).expect("written");
    assert!(server.run_in_vain().contains("kube-apiserver repair"));
    assert!(run(&old, &["check"]).1.contains("kube-apiserver repair"));

    let before = files(&old.join("store"));
    assert!(run(&old, &["repair", &old.join("inside").display().to_string()]).1.contains("within --data-dir"));
    assert!(run(&old, &["repair", &new, "--from-backup=missing.tar"]).1.contains("cannot use missing.tar"));
    assert!(!Path::new(&new).exists());
    let (is_done, said) = run(&old, &["repair", &new, "--from-backup", &backup, "--authorization-mode=RBAC"]);
    let findings: Vec<_> = said.lines().filter_map(|line| line.split_once(": /registry/configmaps/default/")).collect();
    assert!(is_done && matches!(findings[..], [("lost", "lost"), ("from backup", _)]), "{said}");
    assert!(said.contains("start with --data-dir='/") && said.contains("/repaired data'."), "{said}");
    assert!(files(&old.join("store")) == before && files(&old) == files(Path::new(&new)));
    assert!(run(&old, &["repair", &new]).1.contains("is not empty"));

    server.set_data(PathBuf::from(&new));
    server.run();
    assert!(files(&old.join("pki")) == files(&server.data().join("pki")));
    let get = |name: &str| server.request("GET", &format!("{CONFIGMAPS}/{name}"), None);
    assert_eq!((get("kept").json(), &get("saved").json()["data"]["a"]), (kept, &json!("QQQQ:")));
    assert_eq!((get("lost").status, get("deleted").status), (404, 404));
}
