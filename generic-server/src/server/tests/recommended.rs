//! Tests the flags for auditing and encryption at rest.

use ::storage::{Store as _, embedded::Embedded};
use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::*;

const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\n\
                      rules: [{level: RequestResponse, verbs: [create]}]";

/// Writes a flag's file, and returns the flag.
fn file_flag(directory: &TempDir, flag: &str, content: &str) -> String {
    let path = directory.path().join(flag);
    std::fs::write(&path, content).expect("it is written");
    format!("--{flag}={}", path.display())
}

fn encryption_flag(directory: &TempDir) -> String {
    let key = json!({"name": "one", "secret": STANDARD.encode([7; 32])});
    let entry = json!({"resources": ["pools.a.test"], "providers": [{"aesgcm": {"keys": [key]}}, {"identity": {}}]});
    let file =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [entry]});
    file_flag(directory, "encryption-provider-config", &file.to_string())
}

#[tokio::test]
async fn requests_reach_the_audit_log() {
    let directory = TempDir::new().expect("a directory");
    let (policy, log) =
        (file_flag(&directory, "audit-policy-file", POLICY), file_flag(&directory, "audit-log-path", ""));
    let server =
        started(standalone_with(&directory, &[&policy, &log]).storage(Storage::Memory).group(group(pools()))).await;
    assert_eq!(send(&server, "POST", POOLS, pool("a", 3)).await.0, 201);
    get(&server, POOLS).await;
    server.stop().await.expect("it stops");
    let lines = std::fs::read(directory.path().join("audit-log-path")).expect("the log");
    let event: Value = serde_json::from_slice(&lines).expect("exactly one event");
    assert_eq!(event["objectRef"]["resource"], "pools", "{event}");
    assert_eq!(event["responseObject"]["spec"]["replicas"], 3, "{event}");
}

#[tokio::test]
async fn encryption_starts_on_a_plain_store() {
    let directory = TempDir::new().expect("a directory");
    let flag = encryption_flag(&directory);
    for (flags, name, count) in [(&[][..], "plain", 1), (&[&*flag], "sealed", 2), (&[&*flag], "restarted", 3)] {
        let server = started(standalone_with(&directory, flags).group(group(pools()))).await;
        assert_eq!(send(&server, "POST", POOLS, pool(name, 1)).await.0, 201);
        assert_eq!(get(&server, POOLS).await["items"].as_array().map(Vec::len), Some(count));
        server.stop().await.expect("it stops");
    }
    let store = Embedded::open(&directory.path().join("store"), Default::default()).expect("the store");
    for (name, start) in [("plain", "{"), ("sealed", "k8s:enc:aesgcm:v1:one:")] {
        let (stored, _) = store.get(&format!("/registry/a.test/pools/one/{name}")).await.expect("it is read");
        assert!(stored.expect(name).value.starts_with(start.as_bytes()), "{name}");
    }
    store.close().await;
}

#[tokio::test]
async fn an_unusable_flag_stops_the_start() {
    let directory = TempDir::new().expect("a directory");
    for (flag, expected) in [
        (encryption_flag(&directory), "--encryption-provider-config has no effect"),
        (file_flag(&directory, "audit-policy-file", "{}"), "--audit-policy-file: loading audit policy file"),
    ] {
        let error = standalone_with(&directory, &[&flag]).start().await.err().expect(expected).to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
