//! The report, which serializes as its JSON and displays as its text.

use std::fmt;

use generic_server::logging::escaped;
use serde::Serialize;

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
    /// A ClusterRole and Roles that would have been enough, as YAML.
    pub sufficient_roles: String,
    /// Why the two previous fields may be wrong, if they may.
    pub caveats: Vec<String>,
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
        let lines = |counts: &[Count]| counts.iter().map(Count::to_string).collect::<Vec<_>>();
        let rewritten = self.rewritten.iter().flat_map(|RewrittenObject { name, count, fields }| {
            [format!("{name} ({count})")].into_iter().chain(fields.iter().map(|field| format!("  {field}")))
        });
        let alike = self
            .unused_grants
            .chunk_by(|a, b| (&a.role, &a.namespace, &a.resource) == (&b.role, &b.namespace, &b.resource));
        let unused = alike.map(|grants| {
            let UnusedGrant { role, namespace, resource, .. } = &grants[0];
            let verbs: Vec<&str> = grants.iter().map(|grant| grant.verb.as_str()).collect();
            format!(
                "{role}{}{namespace}: {resource}: {}",
                if namespace.is_empty() { "" } else { " in " },
                verbs.join(", ")
            )
        });
        let never_used = format!("Grants that it never used, {} of {}", self.unused_grants.len(), self.grants);
        let sections = [
            ("Objects that it rewrote most, and the fields that kept changing", rewritten.collect()),
            ("Writes that changed nothing", lines(&self.unchanged_writes)),
            ("Conflicts", lines(&self.conflicts)),
            ("Repeated full lists", lines(&self.repeated_lists)),
            ("Calls of deprecated APIs", lines(&self.deprecated_calls)),
            (&never_used, unused.collect()),
            ("Roles that would have been enough", self.sufficient_roles.lines().map(str::to_owned).collect()),
            ("Caveats", self.caveats.clone()),
        ];
        writeln!(f, "{}: requests: {}, writes: {}", escaped(&self.user), self.requests, self.writes)?;
        for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            writeln!(f, "  {title}:")?;
            lines.iter().try_for_each(|line| writeln!(f, "    {}", escaped(line)))?;
        }
        Ok(())
    }
}
