//! Compares the version, and the feature gates and admission plugins that the Go server's metrics show.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use apimachinery::Value;
use configuration::config::Config;
use registry::features::OLDEST;

use super::{
    items, metrics,
    report::{Area, Report},
    servers::{Request, Servers, Side},
    text,
};

const GATES: &str = "kubernetes_feature_enabled";
const PLUGINS: &str = "apiserver_admission_controller_admission_duration_seconds_count";
/// The default plugins that run under emulation although older releases lack them, with their first minor version.
const NEWER_PLUGINS: [(&str, u32); 1] = [("PodResizeValidator", 36)];

/// Returns the Go server's metrics, which are empty if it did not serve them.
pub(super) async fn compare(servers: &Servers, config: &Config, report: &mut Report) -> Result<String> {
    let (go, ours) = servers.both(&Request::get("/version")).await;
    let go = go.context("cannot read the Go server's version")?;
    versions(&go, &ours?, report);
    service_ranges(servers, config, report).await;

    let ours = metrics::read(servers, Side::Ours).await?;
    let metrics = match metrics::read(servers, Side::Go).await {
        Ok(metrics) => metrics,
        Err(status) => {
            report.failed(Area::FeatureGates, "the gates and admission plugins in /metrics", status.message);
            return Ok(String::new());
        }
    };
    gates(&metrics, &ours, report);
    if text(&go, &["compiler"]) == "gc" {
        plugins(&metrics, minor(&go, "minor").unwrap_or_default(), config, report);
    } else {
        report.skipped(Area::AdmissionPlugins, "the kubeconfig's server", "it is not the Go server");
    }
    Ok(metrics)
}

/// Reads a minor version, to which distributions add a `+`.
fn minor(version: &Value, member: &str) -> Option<u32> {
    version.str_at(&[member])?.trim_end_matches('+').parse().ok()
}

fn versions(go: &Value, ours: &Value, report: &mut Report) {
    let both = |theirs, own| format!("1.{theirs} on the Go server, 1.{own} here");
    let [theirs, own] = [go, ours].map(|it| minor(it, "emulationMinor").or(minor(it, "minor")).unwrap_or_default());
    if theirs != own {
        let next = "Set --emulated-version to the Go server's version, and upgrade in a step of its own.";
        return report.differs(Area::Version, "Kubernetes", both(theirs, own), next);
    }
    report.equal(Area::Version, 1, format!("1.{own}"));
    if let [Some(theirs), Some(own)] = [go, ours].map(|it| minor(it, "minCompatibilityMinor"))
        && theirs != own
    {
        if theirs < own && own == OLDEST {
            report.warn(format!("the oldest compatible version is {}, where it can be no older", both(theirs, own)));
        } else {
            let next = "Set --min-compatibility-version as the Go server has it.";
            report.differs(Area::Version, "the oldest compatible version", both(theirs, own), next);
        }
    }
    if minor(go, "minor") != minor(ours, "minor") {
        let [theirs, own] = [go, ours].map(|it| text(it, &["gitVersion"]));
        report.warn(format!("kubeadm and Helm would see {own}; to avoid that, pass --version={theirs}"));
    }
}

/// Warns only, because the Go server's flag may itself have changed since it created the ServiceCIDR.
async fn service_ranges(servers: &Servers, config: &Config, report: &mut Report) {
    let request = Request::get("/apis/networking.k8s.io/v1/servicecidrs/kubernetes");
    let stored = match servers.ask(Side::Go, &request).await {
        Ok(stored) => stored,
        Err(status) if status.code == 404 => return,
        Err(status) => return report.failed(Area::General, "cannot read the cluster's Service range", status.message),
    };
    let stored: Vec<_> = items(&stored, &["spec", "cidrs"]).iter().filter_map(Value::as_str).collect();
    let ours = config.services.cluster_ip_ranges.iter().map(|range| format!("{}/{}", range.network, range.prefix));
    if !ours.eq(stored.iter().copied()) {
        report.warn(format!("--service-cluster-ip-range differs from the cluster's range, {}", stored.join(",")));
    }
}

/// Returns the value of each series of a family by one of its labels.
fn by_label<'a>(page: &'a str, family: &'a str, label: &str) -> BTreeMap<&'a str, &'a str> {
    metrics::series(page, family).filter_map(|series| Some((series.label(label)?, series.value))).collect()
}

fn gates(go: &str, ours: &str, report: &mut Report) {
    let ([go, ours], mut equal) = ([go, ours].map(|metrics| by_label(metrics, GATES, "name")), 0);
    if go.is_empty() {
        return report.skipped(Area::FeatureGates, "the Go server hides a metric", GATES);
    }
    let next = "Give both servers the same --feature-gates and version.";
    for (name, value) in go {
        match ours.get(name) {
            Some(own) if *own == value => equal += 1,
            Some(_) if value == "0" => report.differs(Area::FeatureGates, "on only here", name, next),
            Some(_) => report.differs(Area::FeatureGates, "on only on the Go server", name, next),
            None => report.skipped(Area::FeatureGates, "unknown here, which is normal for retired gates", name),
        }
    }
    report.equal(Area::FeatureGates, equal, equal);
}

fn plugins(metrics: &str, go_minor: u32, config: &Config, report: &mut Report) {
    let (area, features) = (Area::AdmissionPlugins, config.features.features());
    // A plugin has a series once it has seen an operation that it handles, and each handles one of these.
    let operations = by_label(metrics, PLUGINS, "operation");
    let is_complete = operations.contains_key("CREATE") && operations.contains_key("UPDATE");
    let go = by_label(metrics, PLUGINS, "name").into_keys();
    let go: BTreeSet<_> = go.filter(|name| !kube_core::admission::is_idle(name, &features)).collect();
    let ours: BTreeSet<_> = config.admission.plugins.iter().copied().collect();
    let next = "Give both servers the same --enable-admission-plugins and --disable-admission-plugins.";
    for name in go.difference(&ours) {
        report.differs(area, "on only on the Go server", name, next);
    }
    for name in ours.difference(&go) {
        if NEWER_PLUGINS.iter().any(|(newer, since)| newer == name && go_minor < *since) {
            report.skipped(area, "on here, and newer than the Go server", name);
        } else if is_complete && *name == "NodeRestriction" {
            let next =
                "The Node authorizer enables it here. To undo that, pass --disable-admission-plugins=NodeRestriction.";
            report.differs(area, "stricter here", name, next);
        } else if is_complete {
            report.differs(area, "on only here", name, next);
        } else {
            report.skipped(area, "not in the Go server's metrics so far", name);
        }
    }
    let equal = go.intersection(&ours).count();
    report.equal(area, equal, equal);
}
