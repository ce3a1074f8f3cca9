//! Flags for the audit backends.

use std::sync::mpsc;

use integration_tests::{Answer, Server, Webhook, complete_lines};
use serde_json::{Value, json};

use super::{DEFAULT, kubeconfig, start};

const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\n\
                      rules: [{level: Request, users: [admin], verbs: [create]}]\n";

fn create_large(server: &Server) {
    let object = json!({"metadata": {"generateName": "a"}, "data": {"a": "x".repeat(600_000)}});
    server.made(&format!("{DEFAULT}/configmaps"), object);
}

/// Returns the events in the file `audit.log`.
fn logged(server: &Server) -> Vec<Value> {
    let text = complete_lines(&server.dir().join("audit.log")).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str(line).expect("an event")).collect()
}

fn create_small(server: &Server) {
    server.made(&format!("{DEFAULT}/configmaps"), json!({"metadata": {"generateName": "a"}}));
}

/// Returns a webhook, and the batches that it receives.
fn collector() -> (Webhook, mpsc::Receiver<Value>) {
    let (sender, batches) = mpsc::channel();
    let webhook = Webhook::start(&["localhost"], move |batch| {
        sender.send(batch).expect("the test runs");
        Answer::Json(json!({}))
    });
    (webhook, batches)
}

#[test]
fn audit_logs_are_rotated_compressed_and_expired() {
    let old = "audit-2020-01-01T00-00-00.000.log";
    let flags = "--audit-policy-file={dir}/policy --audit-log-path={dir}/audit.log --audit-log-maxsize=1 \
                 --audit-log-maxage=1 --audit-log-compress";
    let server = start(flags, &[("policy", POLICY), (old, "")]);
    create_large(&server);
    create_large(&server);
    server.in_the_end("one compressed backup", || {
        let names = server.dir().read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let backups: Vec<_> = names.filter(|name| name.starts_with("audit-")).collect();
        matches!(&backups[..], [name] if name.ends_with(".log.gz") && !name.starts_with(old))
    });
}

#[test]
fn audit_backends_have_their_own_formats_and_limits() {
    let (webhook, batches) = collector();
    let flags = "--audit-policy-file={dir}/policy --audit-log-path=- --audit-log-format=legacy \
                 --audit-webhook-config-file={dir}/hook --audit-webhook-batch-max-size=2 \
                 --audit-webhook-batch-max-wait=1h --audit-webhook-truncate-enabled";
    let server = start(flags, &[("policy", POLICY), ("hook", &kubeconfig(&webhook))]);
    create_large(&server);
    create_large(&server);
    server.in_the_end("both backends", || webhook.calls() > 0 && server.log().contains(" AUDIT: id="));
    assert_eq!(batches.recv().unwrap()["items"][1]["annotations"]["audit.k8s.io/truncated"], "true");
}

#[test]
fn audit_log_keeps_the_newest_backups() {
    let old = ["audit-2020-01-01T00-00-00.000.log", "audit-2021-01-01T00-00-00.000.log"];
    let flags = "--audit-policy-file={dir}/policy --audit-log-path={dir}/audit.log --audit-log-maxsize=1 \
                 --audit-log-maxage=0 --audit-log-maxbackup=2";
    let server = start(flags, &[("policy", POLICY), (old[0], ""), (old[1], "")]);
    create_large(&server);
    create_large(&server);
    server.in_the_end("the oldest is removed", || !server.dir().join(old[0]).exists());
    assert!(server.dir().join(old[1]).exists());
}

#[test]
fn given_age_lifts_the_default_count() {
    let name = |year: u32, minute: u32| format!("audit-{year}-01-01T{:02}-{:02}-00.000.log", minute / 60, minute % 60);
    let names = Vec::from_iter([name(1971, 0)].into_iter().chain((0..120).map(|minute| name(2020, minute))));
    let files = Vec::from_iter(names.iter().map(|name| (name.as_str(), "")).chain([("policy", POLICY)]));
    let flags = "--audit-policy-file={dir}/policy --audit-log-path={dir}/audit.log --audit-log-maxsize=1 \
                 --audit-log-maxage=18000";
    let mut server = start(flags, &files);
    create_large(&server);
    create_large(&server);
    server.in_the_end("the expired one is removed", || !server.dir().join(&names[0]).exists());
    server.terminate();
    assert!(names[1..].iter().all(|name| server.dir().join(name).exists()));
}

#[test]
fn audit_log_is_batched_truncated_and_flushed() {
    let flags = "--audit-policy-file={dir}/policy --audit-log-path={dir}/audit.log --audit-log-mode=batch \
                 --audit-log-batch-max-size=2 --audit-log-batch-max-wait=1h --audit-log-truncate-enabled \
                 --audit-log-truncate-max-event-size=2000";
    let mut server = start(flags, &[("policy", POLICY)]);
    create_large(&server);
    create_small(&server);
    create_small(&server);
    server.in_the_end("the first batch", || logged(&server).len() == 2);
    server.terminate();
    let has_object: Vec<bool> = logged(&server).iter().map(|event| event["requestObject"].is_object()).collect();
    assert_eq!(has_object, [false, true, true]);
}

#[test]
fn throttled_audit_backend_drops_overflow_and_flushes_the_rest() {
    let (webhook, batches) = collector();
    let mut flags = "--audit-policy-file={dir}/policy --audit-log-path={dir}/audit.log \
                     --audit-webhook-config-file={dir}/hook"
        .to_owned();
    for backend in ["log", "webhook"] {
        for flag in ["buffer-size=2", "max-size=1", "throttle-enable", "throttle-burst=1", "throttle-qps=0.0001"] {
            flags += &format!(" --audit-{backend}-mode=batch --audit-{backend}-batch-{flag}");
        }
    }
    let mut server = start(&flags, &[("policy", POLICY), ("hook", &kubeconfig(&webhook))]);
    let lost = |server: &Server| server.metric(r#"apiserver_audit_error_total{plugin="buffered"}"#) as usize;
    create_small(&server);
    server.in_the_end("the burst", || logged(&server).len() == 1 && webhook.calls() == 1);
    // Each backend holds one batch at its throttle, and two events in its buffer.
    for _ in 0..5 {
        create_small(&server);
    }
    server.in_the_end("the overflow", || lost(&server) >= 4);
    assert_eq!((logged(&server).len(), webhook.calls()), (1, 1));
    let lost = lost(&server);
    server.terminate();
    assert_eq!(logged(&server).len() + batches.try_iter().count() + lost, 12, "{}", server.log());
}

#[test]
fn audit_batches_are_split_by_size() {
    let (webhook, batches) = collector();
    let flags = "--audit-policy-file={dir}/policy --audit-webhook-config-file={dir}/hook \
                 --audit-webhook-batch-max-wait=1h --audit-webhook-truncate-enabled \
                 --audit-webhook-truncate-max-event-size=700000 --audit-webhook-truncate-max-batch-size=1300000";
    let mut server = start(flags, &[("policy", POLICY), ("hook", &kubeconfig(&webhook))]);
    for _ in 0..3 {
        create_large(&server);
    }
    server.terminate();
    let mut sizes: Vec<usize> = batches.try_iter().map(|batch| batch["items"].as_array().unwrap().len()).collect();
    sizes.sort_unstable();
    assert_eq!(sizes, [1, 2]);
}
