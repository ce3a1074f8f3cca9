//! The files in `deploy/monitoring`, with a real Prometheus that scrapes real servers.

pub(crate) mod faults;
mod prometheus;

use std::collections::BTreeSet;

use apimachinery::{codec::yaml, json};
use integration_tests::{Etcd, Server, Watch, client_path, isolated};
use serde_json::Value;

use self::{faults::Faults, prometheus::Prometheus};

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/monitoring");
const ALERTS: &str = include_str!("../../../deploy/monitoring/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/monitoring/dashboard.json");
const CONFIGURATION: &str = include_str!("../../../deploy/monitoring/prometheus.yaml");
const GUIDE: &str = include_str!("../../../docs/guides/monitoring.md");

/// The alerts that [`Faults::begin`] causes.
const CAUSED: [&str; 7] = [
    "APIServerErrors",
    "APIServerThrottling",
    "WebhookFailing",
    "WebhookFailingOpen",
    "ConversionWebhookFailing",
    "APIServiceUnavailable",
    "APIServiceErrors",
];

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns one field of every alerting rule.
fn of_alerts(field: &str) -> Vec<String> {
    let file = json::encode(&yaml::decode(ALERTS.as_bytes()).expect("YAML"));
    let file: Value = serde_json::from_slice(&file).expect("JSON");
    let rules = items(&file["groups"]).iter().flat_map(|group| items(&group["rules"]));
    rules.map(|rule| rule[field].as_str().expect(field).to_owned()).collect()
}

/// Returns an alert's expression in a form that has data whenever all its operands have, and their labels match.
fn without_filter(expression: &str) -> String {
    let expression = expression.strip_prefix("absent").unwrap_or(expression).replace(" unless ", " and ");
    [" > ", " < ", " == ", " >= "]
        .iter()
        .fold(expression, |text, operator| text.replace(operator, &format!("{operator}bool ")))
}

/// Returns the queries of the dashboard's panels and variables, as Grafana sends them.
fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("JSON");
    let targets = items(&dashboard["panels"]).iter().flat_map(|panel| items(&panel["targets"]));
    let panels = targets.map(|target| target["expr"].as_str().expect("a query").to_owned());
    let variables = items(&dashboard["templating"]["list"]).iter().filter(|variable| variable["type"] == "query");
    let variables = variables.map(|variable| {
        let arguments = variable["query"].as_str().and_then(|query| query.strip_prefix("label_values("));
        let (series, label) = arguments.and_then(|text| text.strip_suffix(')')?.rsplit_once(", ")).expect("a query");
        format!("count by ({label}) ({series})")
    });
    let expand =
        |query: String| query.replace("$job", "apiserver").replace("$instance", ".+").replace("$__rate_interval", "1m");
    panels.chain(variables).map(expand).collect()
}

/// Waits until all these alerts fire.
fn wait_for_alerts(prometheus: &Prometheus, alerts: &[&str], meanwhile: impl Fn()) {
    prometheus.wait_for("alerts", || {
        meanwhile();
        let firing = prometheus.firing();
        alerts.iter().filter(|alert| !firing.contains(**alert)).collect()
    });
}

/// Checks that a healthy server raises no alert, that faults raise theirs, and that every query has data, except those
/// for the metrics that begin with one of `absent`.
fn check(server: &Server, absent: &[&str]) -> Prometheus {
    let prometheus = Prometheus::start(server);
    let faults = Faults::prepare(server);
    let _watch = Watch::open(server.port(), "/api/v1/namespaces?watch=true").expect("a watch");
    let calls = r#"rate(apiserver_admission_webhook_request_total{code="200"}[1m]) > 0"#;
    prometheus.wait_for("webhook calls", || {
        faults.send_requests();
        [calls].into_iter().filter(|query| !prometheus.has_data(query)).collect()
    });
    // Latency and disk space depend on the machine, and a busy one can miss a scrape or a probe.
    let is_unexpected = |alert: &String| !alert.ends_with("Slow") && alert != "StoreDiskLow";
    prometheus.wait_for("no alerts", || prometheus.firing().into_iter().filter(is_unexpected).collect());

    faults.begin();
    wait_for_alerts(&prometheus, &CAUSED, || faults.send_requests());
    let mut queries = dashboard_queries();
    queries.extend(of_alerts("expr").iter().map(|expression| without_filter(expression)));
    assert!(queries.len() > 50, "{queries:?}");
    prometheus.wait_for("data", || {
        faults.send_requests();
        queries.retain(|query| prometheus.has_data(query) == absent.iter().any(|metric| query.contains(metric)));
        queries.clone()
    });
    assert!(!prometheus.has_data("apiserver_request_duration_seconds_bucket"));

    faults.remove_apiservice();
    prometheus.wait_for("recovery", || Vec::from_iter(prometheus.firing().take("APIServiceUnavailable")));
    prometheus
}

#[test]
#[ignore = "needs kubectl, Prometheus"]
fn embedded_store_is_monitored() {
    let mut server = Server::prepare();
    let backups = server.dir().join("backups");
    let url = format!("--backup-url=file://{}/remote", server.dir().display());
    server.set_arguments(&[
        "--controllers=*",
        &format!("--backup-dir={}", backups.display()),
        "--backup-interval=2s",
        &url,
        &crate::continuous::recipient_flag(),
    ]);
    server.run();
    let prometheus = check(&server, &["apiserver_etcd_member_up"]);

    // A file in the directory's place stops even root from writing backups.
    prometheus.wait_for("a file", || {
        let _ = std::fs::remove_dir_all(&backups);
        Vec::from_iter(std::fs::write(&backups, "").err())
    });
    wait_for_alerts(&prometheus, &["BackupFailing", "BackupOverdue"], || ());
    server.kill();
    wait_for_alerts(&prometheus, &["APIServerDown"], || ());
}

#[test]
#[ignore = "needs etcd, kubectl, Prometheus"]
fn etcd_is_monitored() {
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let urls: Vec<String> = members.iter().map(Etcd::url).collect();
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=*", &format!("--etcd-servers={}", urls.join(","))]);
    server.run();
    let prometheus = check(
        &server,
        &[
            "apiserver_storage_disk_free_bytes",
            "apiserver_storage_full",
            "apiserver_storage_memory_used_bytes",
            "apiserver_backup_",
        ],
    );

    members[0].kill();
    let one_down = [
        format!(r#"ALERTS{{alertname="EtcdMemberDown", member="{}"}}"#, urls[0]),
        "sum(apiserver_etcd_member_up) == 2 and sum(apiserver_storage_healthy) == 1".to_owned(),
    ];
    prometheus.wait_for("one member", || one_down.iter().filter(|query| !prometheus.has_data(query)).collect());

    // Without a quorum, the scraper must still be authenticated and authorized.
    members[1].kill();
    let write = || {
        let map = serde_json::json!({"metadata": {"generateName": "a"}});
        server.request("POST", "/api/v1/namespaces/default/configmaps?timeout=200ms", Some(&map));
    };
    wait_for_alerts(&prometheus, &["EtcdMemberDown", "StoreUnhealthy", "StoreErrors"], write);
}

#[test]
#[ignore = "needs Prometheus"]
fn rules_pass_promtool() {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/monitoring/rule_tests.yaml");
    for arguments in [["check", "rules", "alerts.yaml"], ["test", "rules", tests]] {
        let output = isolated(client_path("promtool")).args(arguments).current_dir(DEPLOY).output().expect("runs");
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{said}");
    }
}

#[test]
fn alerts_are_tested_and_documented() {
    for alert in of_alerts("alert") {
        assert!(include_str!("monitoring/rule_tests.yaml").contains(&format!("alertname=\"{alert}\"")), "{alert}");
        assert!(GUIDE.contains(&format!("| `{alert}` |")), "{alert}");
    }
}

/// Returns the metrics that a query reads.
fn metrics_of(query: &str) -> Vec<String> {
    const KEYWORDS: [&str; 4] = ["and", "bool", "or", "unless"];
    let (mut metrics, mut rest) = (Vec::new(), query);
    let after = |text: &str, end: char| text.find(end).expect("it is closed") + 1;
    while let Some(first) = rest.chars().next() {
        let word = &rest[..rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len())];
        let next = rest[word.len()..].trim_start();
        let length = match first {
            '{' => after(rest, '}'),
            '[' => after(rest, ']'),
            _ if ["by", "on", "without", "ignoring"].contains(&word) => after(rest, ')'),
            _ => {
                let is_function = next.starts_with('(') || next.starts_with("by ");
                if first.is_alphabetic() && !is_function && !KEYWORDS.contains(&word) {
                    metrics.push(word.to_owned());
                }
                word.len().max(1)
            }
        };
        rest = &rest[length..];
    }
    assert!(!metrics.is_empty(), "{query}");
    metrics
}

#[test]
fn scrape_keeps_exactly_what_is_read() {
    /// The guide recommends alerts of the user's own on these.
    const RECOMMENDED: [&str; 3] = [
        "apiserver_outbound_certificate_expiration_timestamp_seconds",
        "kube_apiserver_clusterip_allocator_available_ips",
        "kube_apiserver_nodeport_allocator_available_ports",
    ];
    assert!(RECOMMENDED.iter().all(|metric| GUIDE.contains(metric)));
    let queries = [dashboard_queries(), of_alerts("expr")].concat();
    let mut read: BTreeSet<_> = queries.iter().flat_map(|query| metrics_of(query)).collect();
    read.extend(RECOMMENDED.map(str::to_owned));
    // Prometheus adds it after the rules.
    read.remove("up");

    let file = json::encode(&yaml::decode(CONFIGURATION.as_bytes()).expect("YAML"));
    let file: Value = serde_json::from_slice(&file).expect("JSON");
    let [rule] = items(&file["scrape_configs"][0]["metric_relabel_configs"]) else { panic!("one rule: {file}") };
    assert!(rule["action"] == "keep" && rule["source_labels"] == serde_json::json!(["__name__"]), "{rule}");
    let kept: BTreeSet<_> = rule["regex"].as_str().expect("names").split('|').map(str::to_owned).collect();
    assert_eq!(kept, read);
}
