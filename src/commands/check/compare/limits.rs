//! Judges the differences in discovery that no flag can remove, because this server only emulates older releases.

use std::collections::BTreeSet;

use apimachinery::{
    Value,
    meta::{GvkRef, Status},
};
use assembly::chain::registry_settings;
use configuration::config::Config;
use generic_server::custom::storage_hash;
use registry::{
    Placement,
    resource::{Resource as Row, registered_in},
};

use super::{
    discovery::Resource,
    items,
    report::{Area, Report},
    servers::{Outcome, Servers, Side},
};

const AREA: Area = Area::Discovery;
const NEXT: &str =
    "No flag changes that. Move its clients and objects off it, and disable it in both servers' --runtime-config.";

/// How a resource or subresource differs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gap {
    /// This server lacks it.
    Unserved,
    /// The servers store it in different versions, and one of them cannot read the other's.
    Unreadable,
    /// The servers store it in different versions, which both read.
    StoredOtherwise,
    /// It is a subresource that a later release added.
    Added,
}

/// What this server could serve with any flags.
pub(super) struct Limits {
    groups: BTreeSet<&'static str>,
    /// The built-in resources with all their subresources, enabled or not.
    declared: Vec<Row>,
    /// The same with the storage versions that the flags select.
    configured: Vec<Row>,
    /// The minor version that is compared.
    release: u32,
    /// The resources that the servers store in different versions, and can both read.
    stored_otherwise: BTreeSet<String>,
}

impl Limits {
    pub(super) fn of(config: &Config) -> Self {
        let binary = config.versions.binary();
        Limits {
            groups: registered_in(binary).into_iter().map(|(group, _)| group).collect(),
            declared: kube_core::resources_of(binary),
            configured: kube_core::resources_as(&registry_settings(config, Placement::default())),
            release: config.versions.emulated,
            stored_otherwise: BTreeSet::new(),
        }
    }

    /// Reports the differences of an API version that no flag can remove, and takes them out of the outcome. Returns
    /// whether it had no others.
    pub(super) async fn explain(
        &mut self,
        servers: &Servers,
        version: &str,
        outcome: &mut Outcome,
        report: &mut Report,
    ) -> bool {
        let mut gaps = Vec::new();
        let mut is_gap = |path: &str, go: &Value| {
            let (name, member) = path.split_once('.').unwrap_or((path, ""));
            let gap = self.gap(version, name, member, go);
            gaps.extend(gap.map(|gap| (gap, name.to_owned())));
            gap.is_some()
        };
        let (go, is_explained) = match outcome {
            Outcome::Code { go: Ok(go), ours: Err(status) } if status.code == 404 => {
                let others = go.as_object().into_iter().flatten().filter(|(name, _)| !is_gap(name, go)).count();
                (&*go, others == 0)
            }
            Outcome::Content { paths, go, .. } => {
                // A path is `.NAME` or `.NAME.MEMBER`, and a name has no dot.
                paths.retain(|path| !is_gap(path.trim_start_matches('.'), go));
                (&*go, paths.is_empty())
            }
            _ => return false,
        };
        let names = |kind: Gap| gaps.iter().filter(move |(gap, _)| *gap == kind).map(|(_, name)| name.as_str());
        self.stored_otherwise.extend(names(Gap::StoredOtherwise).map(String::from));
        for name in names(Gap::Added) {
            report.warn(format!("only this server has the subresource {version} {name}"));
        }
        for (gap, what) in [
            (Gap::Unserved, "only the Go server can serve"),
            (Gap::Unreadable, "the servers cannot read each other's stored version of"),
        ] {
            judge(servers, version, go, &Vec::from_iter(names(gap)), what, report).await;
        }
        is_explained && !gaps.is_empty()
    }

    pub(super) fn finish(self, report: &mut Report) {
        if !self.stored_otherwise.is_empty() {
            let names = Vec::from_iter(self.stored_otherwise).join(", ");
            report.warn(format!("this server stores {names} in another API version, which the Go server also reads"));
        }
    }

    /// Classifies a difference in a member of a resource's entry, or in its presence if `member` is empty. Returns
    /// `None` if a flag may remove it.
    fn gap(&self, version: &str, name: &str, member: &str, go: &Value) -> Option<Gap> {
        if !self.groups.contains(version.split_once('/').map_or("", |(group, _)| group)) {
            return None;
        }
        let (plural, subresource) = name.split_once('/').unwrap_or((name, ""));
        let row = find(&self.declared, version, plural);
        let declared = row.and_then(|row| row.subresources.iter().find(|it| it.name == subresource));
        match member {
            "" if go.get(name).is_some() => {
                (row.is_none() || !subresource.is_empty() && declared.is_none()).then_some(Gap::Unserved)
            }
            "" => (go.get(plural).is_some() && declared?.gate.is_none()).then_some(Gap::Added),
            "storageVersionHash" => self.storage_gap(version, name, go.str_at(&[name, member])?),
            _ => None,
        }
    }

    fn storage_gap(&self, version: &str, plural: &str, go_hash: &str) -> Option<Gap> {
        let row = find(&self.configured, version, plural)?;
        // A feature gate hides the hashes.
        row.storage_version_hash.as_ref().filter(|hash| !hash.is_empty())?;
        let versions = || self.configured.iter().filter(|it| it.group == row.group && it.plural == row.plural);
        let reads_theirs = versions().any(|it| storage_hash(GvkRef::new(&it.group, &it.version, &it.kind)) == go_hash);
        let ours = versions().find(|it| it.is_storage_version())?.availability;
        let go_reads_ours = ours.introduced <= self.release && !ours.is_gone(self.release);
        Some(if reads_theirs && go_reads_ours { Gap::StoredOtherwise } else { Gap::Unreadable })
    }
}

fn find<'a>(rows: &'a [Row], version: &str, plural: &str) -> Option<&'a Row> {
    rows.iter().find(|row| row.plural == plural && row.api_version() == version)
}

/// Warns of the resources that have no objects to lose, and reports the others. `go` is the Go server's discovery.
async fn judge(servers: &Servers, version: &str, go: &Value, names: &[&str], what: &str, report: &mut Report) {
    let mut empty = Vec::new();
    for &name in names {
        let plural = name.split('/').next().unwrap_or_default();
        if plural != name && names.contains(&plural) {
            continue;
        }
        let example = format!("{version} {name}");
        match has_objects(servers, version, plural, go).await {
            Ok(false) => empty.push(name),
            Ok(true) => report.differs(AREA, format!("{what} an API that has objects"), example, NEXT),
            Err(status) => {
                report.failed(
                    AREA,
                    format!("{what} an API that may have objects"),
                    format!("{example}: {}", status.message),
                );
            }
        }
    }
    if !empty.is_empty() {
        report.warn(format!("{what} {version} {}, of which there are no objects now", empty.join(", ")));
    }
}

async fn has_objects(servers: &Servers, version: &str, plural: &str, go: &Value) -> Result<bool, Status> {
    // A review can only be created, and is not stored.
    if items(go, &[plural, "verbs"]) == [Value::from("create")] {
        return Ok(false);
    }
    let resource = Resource { api_version: version.into(), plural: plural.into() };
    Ok(servers.list(Side::Go, &resource.path(""), "").next().await?.is_some())
}
