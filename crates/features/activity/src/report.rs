//! The report, which serializes as its JSON and displays as its text.

use std::{collections::BTreeMap, fmt};

use generic_server::logging::escaped;
use serde::Serialize;

/// The number of objects that the text names for a finding.
const EXAMPLES: usize = 3;

/// What the clients of a server did. Its own controllers are left out.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct ActivityReport {
    /// One entry for each user, by name.
    pub clients: Vec<ClientActivity>,
    /// The number of requests by users who found no room.
    pub dropped: u64,
}

/// What one user did. Each list of counts has the twenty highest, from the top.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClientActivity {
    /// The user's name, such as `system:serviceaccount:NAMESPACE:NAME`.
    pub user: String,
    /// The number of its authorized requests for resources.
    pub requests: u64,
    /// The number of writes that it tried, without dry runs, reviews and Leases.
    pub writes: u64,
    /// The verb and object of the last of them.
    pub last_write: String,
    /// Its loops and needless requests, by kind and resource.
    pub findings: Vec<ActivityFinding>,
    /// The updates and patches that changed nothing, by object.
    pub unchanged_writes: Vec<Count>,
    /// The writes that got a 409, by object.
    pub conflicts: Vec<Count>,
    /// The objects that it changed more than once.
    pub rewritten: Vec<RewrittenObject>,
    /// The collections that it listed more than once without a selector.
    pub repeated_lists: Vec<Count>,
    /// Its calls of deprecated APIs, by their warning.
    pub deprecated_calls: Vec<Count>,
    /// The number of its grants at its last request. A grant is one verb on one resource, name or path.
    pub grants: usize,
    /// Those that no request needed.
    pub unused_grants: Vec<UnusedGrant>,
    /// A ClusterRole and Roles that would have been enough for the recorded requests, as YAML.
    pub sufficient_roles: String,
    /// Why the two previous fields may be wrong, if they may.
    pub caveats: Vec<String>,
}

/// One kind of finding, for all objects of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ActivityFinding {
    /// What happened.
    pub kind: FindingKind,
    /// Such as `deployments.apps`.
    pub resource: String,
    /// The number of objects or collections.
    pub objects: usize,
    /// The number of times, for all of them.
    pub count: u64,
    /// Those with the highest counts. `*` stands for the random part of generated names.
    pub examples: Vec<Count>,
    /// The fields that kept changing, or the verb, status code and field of rejections.
    pub details: Vec<Count>,
}

/// What a user did to an object or collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum FindingKind {
    /// It changed it more than once.
    Rewritten,
    /// It kept creating it, and someone kept deleting it.
    Recreated,
    /// It kept sending a write that was rejected for the same cause.
    Rejected,
    /// It sent an update or patch that changed nothing.
    Unchanged,
    /// It got a 409.
    Conflict,
    /// It kept reading it while nothing changed.
    Polled,
    /// It listed it more than once without a selector.
    Relisted,
}

/// How often something happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Count {
    /// The object, collection, field or warning.
    pub name: String,
    /// The number of times.
    pub count: u64,
}

/// An object that a user changed repeatedly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RewrittenObject {
    /// Such as `deployments.apps default/web`.
    pub name: String,
    /// The number of changes.
    pub count: u64,
    /// The fields that changed more than once.
    pub fields: Vec<Count>,
}

/// A permission that was never needed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[non_exhaustive]
pub struct UnusedGrant {
    /// The role that gives it, such as `ClusterRole operator`.
    pub role: String,
    /// The namespace of the binding, or empty.
    pub namespace: String,
    /// Such as `deployments.apps/scale`, `secrets named tls` or `/metrics`.
    pub resource: String,
    /// The verb.
    pub verb: String,
}

impl ActivityReport {
    /// Returns a user's entry, if it has made a request.
    pub fn client(&self, user: &str) -> Option<&ClientActivity> {
        self.clients.iter().find(|client| client.user == user)
    }

    /// Returns the report as indented JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("it has only texts and numbers") + "\n"
    }
}

impl Count {
    pub(crate) fn new(name: &str, count: u64) -> Self {
        Count { name: name.to_owned(), count }
    }
}

impl FindingKind {
    fn title(self) -> &'static str {
        match self {
            FindingKind::Rewritten => "Objects that it rewrote most, and the fields that kept changing",
            FindingKind::Recreated => "Objects that were created and deleted in a loop",
            FindingKind::Rejected => "Writes that kept being rejected",
            FindingKind::Unchanged => "Writes that changed nothing",
            FindingKind::Conflict => "Conflicts",
            FindingKind::Polled => "Polling while nothing changed",
            FindingKind::Relisted => "Repeated full lists",
        }
    }
}

impl ActivityFinding {
    fn lines(&self) -> Vec<String> {
        let examples: Vec<_> = self.examples.iter().take(EXAMPLES).map(Count::to_string).collect();
        let mut head = examples.join(", ");
        if self.objects > examples.len() {
            head += &format!(" and {} more ({} in all)", self.objects - examples.len(), self.count);
        }
        [head].into_iter().chain(self.details.iter().map(|detail| format!("  {detail}"))).collect()
    }
}

/// Returns a line for each role and resource, which namespaces with the same unused verbs share.
fn unused_lines(grants: &[UnusedGrant]) -> Vec<String> {
    let mut lines: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for alike in grants.chunk_by(|a, b| (&a.role, &a.namespace, &a.resource) == (&b.role, &b.namespace, &b.resource)) {
        let UnusedGrant { role, namespace, resource, .. } = &alike[0];
        let verbs: Vec<&str> = alike.iter().map(|grant| grant.verb.as_str()).collect();
        let scope = if namespace.is_empty() { "" } else { " in " };
        lines.entry((role, scope, resource, verbs.join(", "))).or_default().push(namespace);
    }
    lines
        .iter()
        .map(|((role, scope, resource, verbs), all)| format!("{role}{scope}{}: {resource}: {verbs}", all.join(", ")))
        .collect()
}

impl fmt::Display for ActivityReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clients.iter().try_for_each(|client| writeln!(f, "{client}"))?;
        if self.dropped > 0 {
            writeln!(f, "{} requests of further users were not recorded", self.dropped)?;
        }
        Ok(())
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.count)
    }
}

impl fmt::Display for ClientActivity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = self.findings.chunk_by(|a, b| a.kind == b.kind);
        let mut sections: Vec<(&str, Vec<String>)> = kinds
            .map(|alike| (alike[0].kind.title(), alike.iter().flat_map(ActivityFinding::lines).collect()))
            .collect();
        let never_used = format!("Grants that it never used, {} of {}", self.unused_grants.len(), self.grants);
        sections.extend([
            ("Calls of deprecated APIs", self.deprecated_calls.iter().map(Count::to_string).collect()),
            (never_used.as_str(), unused_lines(&self.unused_grants)),
            ("Roles that would have been enough", self.sufficient_roles.lines().map(str::to_owned).collect()),
            ("Caveats", self.caveats.clone()),
        ]);
        writeln!(f, "{}: requests: {}, writes: {}", escaped(&self.user), self.requests, self.writes)?;
        for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            writeln!(f, "  {title}:")?;
            lines.iter().try_for_each(|line| writeln!(f, "    {}", escaped(line)))?;
        }
        Ok(())
    }
}
