//! Says why a kind is not served.

use std::sync::LazyLock;

use admission::RestMapper;
use apimachinery::{
    Str,
    compatibility::{NEWEST, OLDEST_EXACT, release},
    config::nearest,
    go_text::quote,
    meta::{GroupVersionKind, GvkRef, Status},
};
use registry::{
    features::Minor,
    resource::{Availability, Resource},
};

use super::{
    cause::{Cause, Found, reported},
    cluster::{Cluster, find},
    findings::{error, unchecked},
    gaps::Gaps,
};
use crate::outcome::{Finding, Rule, Severity};

const REMOVED: &str = include_str!("removed.tsv");

/// The rows of the built-in groups in all releases, served or not.
static ROWS: LazyLock<Vec<Resource>> =
    LazyLock::new(|| (OLDEST_EXACT..=NEWEST).flat_map(kube_core::resources_of).collect());

/// Returns the rows of the cluster's release.
fn current_rows() -> impl Iterator<Item = &'static Resource> {
    let release = release();
    ROWS.iter().filter(move |row| row.availability.introduced <= release && !row.availability.is_gone(release))
}

/// Why a kind is not served.
pub(super) enum Unserved {
    /// A cluster might have a CRD for it.
    WithoutDefinition(Found),
    Other(Found),
}

pub(super) async fn explain(cluster: &Cluster, gaps: &Gaps, kind: &GroupVersionKind) -> Result<Unserved, Status> {
    let served = Served::of(&cluster.tables, kind);
    if let Some(found) = served.withheld() {
        return Ok(Unserved::Other(found));
    }
    let finding = if let Some(gap) = gaps.of_kind(&kind.group_kind()) {
        Finding { related: gap.related, ..served.error("kind", "its CustomResourceDefinition is invalid") }
    } else if served.versions.is_empty() && is_aggregated(cluster, kind).await? {
        let message = format!("{} is served by an aggregated server, which was not called", kind.api_version());
        Finding { field: "apiVersion".to_owned(), ..unchecked(Rule::Webhook, message, None) }
    } else if let Some(finding) = served.mistaken() {
        finding
    } else {
        let why = "give its CustomResourceDefinition with --with, or use --schema-location or --ignore-missing-schemas";
        return Ok(Unserved::WithoutDefinition(served.error("kind", why).into()));
    };
    Ok(Unserved::Other(finding.into()))
}

/// Says why a server does not serve a kind, unless it may only lack a CRD.
pub fn why_unserved(tables: &RestMapper, kind: &GroupVersionKind) -> Option<Finding> {
    let served = Served::of(tables, kind);
    reported(Vec::from_iter(served.withheld())).pop().or_else(|| served.mistaken())
}

/// What a server has in place of a kind that it does not serve.
struct Served<'a> {
    kind: &'a GroupVersionKind,
    /// The API versions in which it does serve the kind.
    versions: Vec<Str>,
    /// The kinds of the group, or `None` if CRDs may define it.
    built_in_kinds: Option<Vec<Str>>,
    emulated: u32,
}

impl<'a> Served<'a> {
    fn of(tables: &RestMapper, kind: &'a GroupVersionKind) -> Self {
        let groups: Vec<_> = tables.0.iter().filter_map(|table| table.load().group(&kind.group).cloned()).collect();
        let entries = groups.iter().flat_map(|rows| rows.entries());
        let versions =
            entries.filter(|entry| entry.row.kind == kind.kind).map(|entry| entry.row.api_version()).collect();
        let built_in = groups.first().filter(|rows| rows.is_built_in());
        let built_in_kinds = built_in.map(|rows| rows.built_in().map(|entry| entry.row.kind.clone()).collect());
        let namespaces = tables.kind(GvkRef::new("", "v1", "Namespace")).and_then(|entry| entry.registry.clone());
        let emulated = namespaces.map_or_else(release, |registry| registry.lister().settings().versions.emulated);
        Served { kind, versions, built_in_kinds, emulated }
    }

    fn error(&self, field: &str, why: &str) -> Finding {
        let (name, version) = (quote(&self.kind.kind), quote(&self.kind.api_version()));
        error(Rule::Kind, field, format!("no matches for kind {name} in version {version}: {why}"))
    }

    fn advice(&self) -> String {
        if self.versions.is_empty() { String::new() } else { format!("; use {}", self.versions.join(" or ")) }
    }

    /// Returns the error for a built-in kind that is removed, disabled or of a later release.
    fn withheld(&self) -> Option<Found> {
        let row = ROWS.iter().find(|row| row.gvk() == self.kind.as_ref()).filter(|row| !is_custom(&row.group));
        let gone = row.filter(|row| row.availability.is_gone(self.emulated));
        let gone = gone.map(|row| (row.availability.removed, self.advice()));
        if let Some((since, instead)) = gone.or_else(|| removed(&self.kind.api_version(), &self.kind.kind)) {
            let why = format!("it was removed in v{}{instead}", Minor(since));
            let finding = Finding { rule: Rule::Deprecation, ..self.error("apiVersion", &why) };
            return Some(Found { cause: Cause::Removed(since), ..finding.into() });
        }
        Some(self.error("apiVersion", &format!("{}{}", disabled(row?, self.emulated), self.advice())).into())
    }

    /// Returns the error for a wrong version, or for a kind that no CRD can define.
    fn mistaken(&self) -> Option<Finding> {
        if !self.versions.is_empty() {
            return Some(self.error("apiVersion", &format!("that version is not served{}", self.advice())));
        }
        if self.kind.group.contains('.') && self.built_in_kinds.is_none() {
            return None;
        }
        if let Some(row) = current_rows().find(|row| row.kind == self.kind.kind) {
            return Some(self.error("apiVersion", &format!("did you mean {}?", row.api_version())));
        }
        let meant = nearest(&self.kind.kind, self.built_in_kinds.iter().flatten().map(Str::as_str));
        let why = meant.map_or("there is no such kind".to_owned(), |meant| format!("did you mean {meant}?"));
        Some(self.error("kind", &why))
    }
}

/// Returns the note for a document that is skipped because its kind has no CRD.
pub(super) fn without_definition(kind: &GroupVersionKind) -> Finding {
    let message = format!("no CustomResourceDefinition for kind {:?} in version {:?}", kind.kind, kind.api_version());
    Finding { severity: Severity::Unchecked, ..error(Rule::Kind, "kind", message) }
}

/// Returns the error for a kind that differs from another only in case.
pub(super) fn misspelled(kind: &GroupVersionKind, other: &str) -> Finding {
    let message = format!("the kind {:?} is also spelled {other:?}, and a cluster serves only one of them", kind.kind);
    error(Rule::Kind, "kind", message)
}

/// Returns whether a group is left to CRDs and aggregated servers.
pub(super) fn is_custom(group: &str) -> bool {
    group.contains('.')
        && !["apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&group)
        && current_rows().all(|row| row.group != group)
}

async fn is_aggregated(cluster: &Cluster, kind: &GroupVersionKind) -> Result<bool, Status> {
    let entries = cluster.versions("apiregistration.k8s.io", "apiservices");
    let Some(services) = entries.first().and_then(|entry| entry.registry.as_ref()) else { return Ok(false) };
    let service = find(services, "", &format!("{}.{}", kind.version, kind.group)).await?;
    Ok(service.is_some_and(|service| service.str_at(&["spec", "service", "name"]).is_some()))
}

/// Returns the minor version that removed a kind, and the advice on what to use.
fn removed(api_version: &str, kind: &str) -> Option<(u32, String)> {
    REMOVED.lines().find_map(|line| {
        let [version, kinds, since, instead] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
        let is_listed = version == api_version && kinds.split(' ').any(|listed| listed == kind || listed == "*");
        let since = since.strip_prefix("1.")?.parse().ok()?;
        is_listed.then(|| (since, format!("; use {instead}")))
    })
}

fn disabled(row: &Resource, emulated: u32) -> String {
    let flag = format!("--runtime-config={}=true", row.api_version());
    match row.availability {
        Availability { introduced, .. } if introduced > emulated => format!("it is new in v{}", Minor(introduced)),
        Availability { gate: Some(gate), .. } => {
            format!("it is served only with {flag} and --feature-gates={gate}=true")
        }
        _ => format!("it is served only with {flag}"),
    }
}
