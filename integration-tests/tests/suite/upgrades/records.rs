//! The records that release 565cfff7 keeps beside the objects.

use std::fs;

use integration_tests::{Etcd, Server};
use serde_json::json;

use super::{expected, unpack};
use crate::continuous::run;

const SAMPLE: &str = "records-565cfff7";

#[test]
#[ignore = "needs xz"]
fn marks_decide_what_is_pruned() {
    let dir = unpack(SAMPLE);
    let manifests = dir.path().join("manifests");
    for name in ["adopted.json", "created.json"] {
        fs::remove_file(manifests.join(name)).unwrap();
    }
    let mut server = Server::prepare();
    server.set_data(dir.path().join("data"));
    server.set_arguments(&[&format!("--manifests-dir={}", manifests.display()), "--manifests-prune"]);
    server.set_env("KUBE_APISERVER_TEST_PRUNE_SECONDS", "1");
    server.run();

    let status =
        |name: &str| server.request("GET", &format!("/api/v1/namespaces/default/configmaps/{name}"), None).status;
    server.in_the_end("the created object is pruned", || status("created") == 404);
    server.in_the_end("the adopted object is reported", || {
        server.request("GET", "/debug/status", None).json()["leftovers"].to_string().contains("adopted")
    });
    assert_eq!(["adopted", "kept"].map(status), [200, 200]);
}

#[test]
#[ignore = "needs xz"]
fn revoked_fingerprint_is_denied_and_kept() {
    let dir = unpack(SAMPLE);
    let fingerprint = expected(dir.path())["fingerprint"].as_str().unwrap().to_owned();
    let mut server = Server::prepare();
    server.set_data(dir.path().join("data"));
    // The server could find the fingerprint there again.
    fs::remove_file(server.data().join("pki/issued.jsonl")).unwrap();
    server.run();

    let is_allowed = |ids: &[String]| {
        let spec = json!({"user": "jane", "groups": ["system:masters"], "nonResourceAttributes": {"verb": "get", "path": "/"},
            "extra": {"authentication.kubernetes.io/credential-id": ids}});
        server.made("/apis/authorization.k8s.io/v1/subjectaccessreviews", json!({"spec": spec}))["status"]["allowed"]
            == true
    };
    assert!(is_allowed(&[]) && !is_allowed(&[format!("X509SHA256={fingerprint}")]));
    server.terminate();
    run(&["revoke", "--user=joe", &format!("--data-dir={}", server.data().display())]).unwrap();
    let rewritten = fs::read_to_string(server.data().join("pki/revoked.json")).unwrap();
    assert!(rewritten.contains("joe") && rewritten.contains(&fingerprint), "{rewritten}");
}

#[test]
#[ignore = "needs xz"]
fn replaced_key_is_not_revived() {
    let dir = unpack(SAMPLE);
    let [backup, data] = ["first-key.tar", "data"].map(|name| dir.path().join(name).display().to_string());
    let token_key = || fs::read(dir.path().join("data/pki/sa.key")).unwrap();
    let second = token_key();
    run(&["restore", &backup, "--data-dir", &data, "--force"]).unwrap();
    assert!(token_key() == second);
    run(&["restore", &backup, "--data-dir", &data, "--force", "--revive-keys"]).unwrap();
    assert!(token_key() != second);
}

#[test]
#[ignore = "needs etcd, xz"]
fn published_ca_is_withdrawn() {
    const MAP: &str = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let dir = unpack(SAMPLE);
    let pki = dir.path().join("replica/pki");
    let old = fs::read_to_string(pki.join("ca.crt")).unwrap();
    let etcd = Etcd::start();
    let servers = format!("--etcd-servers={}", etcd.url());
    let published = |server: &Server| {
        server.request("GET", MAP, None).json()["data"]["client-ca-file"].as_str().unwrap().to_owned()
    };

    // The sample has no etcd, so another replica publishes its CA.
    let mut other = Server::prepare();
    other.set_arguments(&[&servers, &format!("--client-ca-file={}", pki.join("ca.crt").display())]);
    other.run();
    assert!(published(&other).contains(&old));
    other.terminate();

    for name in ["ca.crt", "ca.key"] {
        fs::remove_file(pki.join(name)).unwrap();
    }
    let mut replica = Server::prepare();
    replica.set_data(dir.path().join("replica"));
    replica.set_arguments(&[&servers]);
    replica.run();
    assert!(!published(&replica).contains(&old), "{}", replica.log());
}
