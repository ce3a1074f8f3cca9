//! Compares the discovery documents. Reading that of an aggregated API also shows that its server can be reached.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use apimachinery::{Str, Value, object};
use configuration::config::Config;
use generic_server::pipeline::client::segment;
use tokio::time::Instant;

use super::{
    items,
    limits::Limits,
    report::{Area, Report},
    servers::{Outcome, Request, Servers, Side, each, verdict},
    text,
};
use crate::commands::check::report::counted;

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
pub(super) const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const OF_APIS: &str = "Give both servers the same version, --runtime-config and --feature-gates.";
const OF_TOKENS: &str = "Give both servers the same --service-account-issuer and keys, or pods lose their access.";
const OF_AGGREGATED: &str = "Check the APIService's certificate, and the --proxy-client-* and --requestheader-* flags.";

/// A stored resource in one version.
pub(super) struct Resource {
    pub(super) api_version: String,
    pub(super) plural: String,
}

impl Resource {
    /// Returns the name that all its versions share, such as `deployments.apps`.
    pub(super) fn name(&self) -> String {
        let group = self.api_version.split_once('/');
        group.map_or(self.plural.clone(), |(group, _)| format!("{}.{group}", self.plural))
    }

    /// Returns the path of its collection in a namespace, or in all if that is empty.
    pub(super) fn path(&self, namespace: &str) -> String {
        let scope = if namespace.is_empty() { String::new() } else { format!("/namespaces/{}", segment(namespace)) };
        format!("{}{scope}/{}", root(&self.api_version), self.plural)
    }
}

fn root(api_version: &str) -> String {
    format!("/{}/{api_version}", if api_version.contains('/') { "apis" } else { "api" })
}

/// Returns the resources whose objects can be compared. A group's preferred version comes first.
pub(super) async fn compare(servers: &Servers, config: &Config, report: &mut Report) -> Result<Vec<Resource>> {
    let (go, ours) = servers.both(&Request::get("/apis")).await;
    let (go, ours) = (go.context("cannot read the Go server's groups")?, ours.context("cannot read our groups")?);
    let groups = [items(&go, &["groups"]), items(&ours, &["groups"])].concat();
    let aggregated = aggregated(servers).await.context("cannot list the APIServices")?;
    let (mut seen, mut versions) = (BTreeSet::new(), vec!["v1"]);
    let listed = groups.iter().flat_map(|group| items(group, &["versions"])).map(|it| text(it, &["groupVersion"]));
    versions.extend(listed.chain(aggregated.iter().map(String::as_str)).filter(|version| seen.insert(*version)));

    let request = |path: &str| Request::get(path).depending_on(&[API_SERVICES, CRDS]);
    let ask = async |version: &&str| servers.compare(&request(&root(version)), by_name).await;
    let outcomes = each("comparing discovery", &versions, ask).await;
    let (mut limits, mut resources, mut equal, mut reached) = (Limits::of(config), Vec::new(), 0, 0);
    let mut unserved = BTreeSet::new();
    for (version, mut outcome) in versions.into_iter().zip(outcomes) {
        if aggregated.contains(version) {
            reached += usize::from(record_aggregated(servers, version, outcome, report).await);
            continue;
        }
        resources.extend(stored(version, &outcome));
        if matches!(&outcome, Outcome::Code { go: Ok(_), ours: Err(status) } if status.code == 404) {
            unserved.insert(version);
        }
        if !limits.explain(servers, version, &mut outcome, report).await {
            equal += usize::from(record(version, outcome, OF_APIS, report));
        }
    }
    limits.finish(report);
    report.equal(Area::Discovery, equal, counted(equal, "API version"));

    // An unserved version has been reported, and would be again as a part of its group.
    let is_served = |version: &Value| !unserved.contains(text(version, &["groupVersion"]));
    let groups = groups.iter().filter(|group| items(group, &["versions"]).iter().any(is_served));
    let names: BTreeSet<_> = groups.map(|group| format!("/apis/{}", text(group, &["name"]))).collect();
    let ask = async |path: &String| servers.compare(&request(path), |group| retain_versions(group, is_served)).await;
    let outcomes = names.iter().zip(each("comparing groups", &names, ask).await);
    let equal = outcomes.map(|(path, outcome)| usize::from(record(path, outcome, OF_APIS, report))).sum();
    report.equal(Area::Discovery, equal, counted(equal, "group"));

    token_keys(servers, report).await;
    report.equal(Area::Connections, reached, counted(reached, "APIService"));
    Ok(resources)
}

/// Returns the stored resources that both servers have in a version.
fn stored(version: &str, outcome: &Outcome) -> Vec<Resource> {
    let (go, ours) = match outcome {
        Outcome::Equal(Ok(go)) | Outcome::EqualWhereStable(go) => (go, go),
        Outcome::Content { go, ours, .. } => (go, ours),
        _ => return Vec::new(),
    };
    let shared = go.as_object().into_iter().flatten().filter(|(name, _)| ours.get(name).is_some());
    // What cannot be watched is computed for each request.
    let stored = shared.filter(|(_, resource)| items(resource, &["verbs"]).contains(&"watch".into()));
    stored.map(|(name, _)| Resource { api_version: version.into(), plural: name.to_string() }).collect()
}

fn retain_versions(mut group: Value, keeps: impl Fn(&Value) -> bool) -> Value {
    let versions: Vec<Value> = items(&group, &["versions"]).iter().filter(|version| keeps(version)).cloned().collect();
    if !group.get("preferredVersion").is_some_and(&keeps) {
        group.set(&["preferredVersion"], versions.first().cloned().unwrap_or_default());
    }
    group.set(&["versions"], versions);
    group
}

/// Returns the API versions that aggregated servers serve.
async fn aggregated(servers: &Servers) -> Result<BTreeSet<String>> {
    let mut list = servers.list(Side::Ours, API_SERVICES, "");
    let mut versions = BTreeSet::new();
    while let Some(service) = list.next().await? {
        if service.at(&["spec", "service", "name"]).is_some() {
            versions.insert(format!("{}/{}", text(&service, &["spec", "group"]), text(&service, &["spec", "version"])));
        }
    }
    Ok(versions)
}

/// Keys a version's resources by name, because the Go server lists custom resources in any order.
fn by_name(list: Value) -> Value {
    Value::Object(items(&list, &["resources"]).iter().map(|it| (Str::from(text(it, &["name"])), it.clone())).collect())
}

async fn token_keys(servers: &Servers, report: &mut Report) {
    let issuer: fn(Value) -> Value = |document| object! { "issuer" => text(&document, &["issuer"]) };
    for (name, path, part) in [
        ("the token issuer", "/.well-known/openid-configuration", issuer),
        ("the token keys", "/openid/v1/jwks", |keys| keys),
    ] {
        let is_equal = record(name, servers.compare(&Request::get(path), part).await, OF_TOKENS, report);
        report.equal(Area::Discovery, usize::from(is_equal), name);
    }
}

/// Reports on a document, unless it was equal. Returns whether it was.
fn record(name: &str, outcome: Outcome, next: &'static str, report: &mut Report) -> bool {
    let area = Area::Discovery;
    match outcome {
        Outcome::Equal(Ok(_)) => return true,
        Outcome::Equal(Err(status)) if status.code == 404 => report.skipped(area, "served by neither", name),
        Outcome::EqualWhereStable(_) | Outcome::Changing => report.skipped(area, "kept changing", name),
        Outcome::Content { paths, .. } => report.differs(area, format!("{name} differs"), &paths[0], next),
        Outcome::Code { go: Ok(_), ours: Err(status) } if status.code == 404 => {
            report.differs(area, "served only by the Go server", name, next);
        }
        Outcome::Code { go: Err(status), ours: Ok(_) } if status.code == 404 => {
            report.differs(area, "served only here", name, next);
        }
        Outcome::Code { go: Err(status), .. } if status.code != 404 => {
            report.unanswered(area, Side::Go, format!("{name}: {}", status.message));
        }
        Outcome::Code { ours, .. } => report.unanswered(area, Side::Ours, format!("{name}: {}", verdict(&ours))),
        Outcome::Equal(Err(status)) => report.unanswered(area, Side::Go, format!("{name}: {}", status.message)),
        Outcome::Failed(side, status) => report.unanswered(area, side, format!("{name}: {}", status.message)),
    }
    false
}

async fn record_aggregated(servers: &Servers, version: &str, outcome: Outcome, report: &mut Report) -> bool {
    let status = match outcome {
        // These come from the aggregator or its backend, and other errors from the Go server as a whole.
        Outcome::Failed(Side::Go, status) if matches!(status.code, 500..=503) => {
            report.skipped(Area::Connections, "APIService unavailable through the Go server", version);
            return false;
        }
        Outcome::Code { go: Ok(_), ours: Err(status) } => status,
        Outcome::Failed(Side::Ours, status) if status.code == 503 && only_backend_fails(servers, version).await => {
            status
        }
        outcome => return record(version, outcome, OF_AGGREGATED, report),
    };
    let example = format!("{version}: {}", status.message);
    report.differs(Area::Connections, "APIService not reached", example, OF_AGGREGATED);
    false
}

/// Returns whether our server still fails at an aggregated API that the Go server reaches, although it knows the way.
async fn only_backend_fails(servers: &Servers, version: &str) -> bool {
    let route = [API_SERVICES, "/api/v1/services", "/apis/discovery.k8s.io/v1/endpointslices"].map(String::from);
    servers.catch_up(&route, Instant::now()).await.is_ok()
        && matches!(servers.both(&Request::get(root(version))).await, (Ok(_), Err(_)))
}
