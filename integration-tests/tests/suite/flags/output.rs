//! Flags for logs, audit backends and metrics.

use std::sync::mpsc;

use integration_tests::{Answer, Server, Webhook};
use serde_json::{Value, json};

use super::{DEFAULT, get, kubeconfig, start};

const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\n\
                      rules: [{level: Request, users: [admin], verbs: [create]}]\n";

fn create_large(server: &Server) {
    let object = json!({"metadata": {"generateName": "a"}, "data": {"a": "x".repeat(600_000)}});
    server.made(&format!("{DEFAULT}/configmaps"), object);
}

#[test]
fn json_logs_have_the_keys_of_kubernetes_components() {
    let log = start("--logging-format=json", &[]).log();
    let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let line = lines.find(|line| line["msg"] == "serving").expect(&log);
    assert!(line["ts"].is_number() && line["caller"].is_string() && line["v"] == 0, "{line}");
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
    let (sender, batches) = mpsc::channel();
    let webhook = Webhook::start(&["localhost"], move |batch| {
        sender.send(batch).unwrap();
        Answer::Json(json!({}))
    });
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
fn a_manifest_limits_metric_labels() {
    let server =
        start("--allow-metric-labels-manifest={dir}/labels", &[("labels", "apiserver_request_total,verb: GET\n")]);
    get(&server, "/api/v1/pods");
    server.in_the_end("the label", || get(&server, "/metrics").text().contains(r#"verb="unexpected""#));
}
