//! The report, as the server sends it.

use std::collections::BTreeMap;

use generic_server::metrics::{ClientTraffic, Counts, RefusedRequests};
use serde::{Deserialize, Serialize};

use crate::{leftovers::Leftovers, redact::redacted};

/// The number of problems of one kind that are listed, and of further subjects of one problem.
pub(crate) const MAX_LISTED: usize = 20;
/// The length at which a problem's texts are cut, in bytes.
const MAX_TEXT: usize = 1024;

/// The state of one server.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub(crate) problems: Vec<Problem>,
    /// The numbers of further problems, by kind.
    pub(crate) omitted: BTreeMap<String, u64>,
    /// A sentence for each thing that could not be checked.
    pub(crate) unchecked: Vec<String>,
    /// What this server can never check, because of the way it is set up.
    #[serde(default)]
    pub(crate) not_covered: Vec<String>,
    /// The requests that keep being refused, and the number of further entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) refused_requests: Vec<RefusedRequests>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) omitted_refused_requests: Option<usize>,
    #[serde(default, skip_serializing_if = "Leftovers::is_empty")]
    pub(crate) leftovers: Leftovers,
    /// Whether every authenticated user may do anything.
    #[serde(default)]
    pub(crate) authorization_is_off: bool,
    pub(crate) host: String,
    pub(crate) version: String,
    /// `None` from an earlier release.
    pub(crate) kubernetes: Option<KubernetesVersion>,
    pub(crate) time: String,
    pub(crate) uptime_seconds: i64,
    pub(crate) stores: Vec<StoreState>,
    pub(crate) backups: Vec<Backup>,
    /// The first to expire comes first.
    pub(crate) certificates: Vec<Certificate>,
    /// `None` if they could not be listed.
    pub(crate) webhooks: Option<WebhookCounts>,
    pub(crate) clients: Vec<ClientTraffic>,
    pub(crate) largest_resources: Vec<ResourceSize>,
    /// Empty on etcd.
    #[serde(default)]
    pub(crate) largest_namespaces: Vec<NamespaceSize>,
    /// The deletions that were seen and are not stuck.
    pub(crate) pending_deletions: u64,
    pub(crate) servers: Vec<ChainServer>,
    pub(crate) step_seconds: u64,
    pub(crate) timeline: Vec<Counts>,
}

impl Report {
    /// Returns whether everything was checked, and no problem was found.
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty() && self.unchecked.is_empty()
    }

    /// Adds a problem, or only its subject if a listed one says the same.
    pub(crate) fn add(&mut self, problem: Problem) {
        if let Some(listed) = self.problems.iter_mut().find(|listed| listed.cause() == problem.cause()) {
            listed.add_subject(problem.subject);
        } else if self.problems.iter().filter(|listed| listed.kind == problem.kind).count() < MAX_LISTED {
            self.problems.push(problem);
        } else {
            *self.omitted.entry(problem.kind).or_default() += 1;
        }
    }
}

/// The version of Kubernetes that a server has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KubernetesVersion {
    /// The version that it serves, such as `1.36`.
    pub served: String,
    /// Where that came from, in words that follow the number.
    pub origin: String,
    /// The newest version that it could serve.
    pub newest: String,
}

/// Something that an administrator has to act on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    pub(crate) kind: String,
    pub(crate) subject: String,
    /// Further subjects with the same cause, and the number of those beyond them.
    #[serde(default)]
    pub(crate) other_subjects: Vec<String>,
    #[serde(default)]
    pub(crate) omitted_subjects: u64,
    pub(crate) message: String,
    pub(crate) next_step: String,
}

impl Problem {
    /// Describes a problem. `kind` is a constant word for programs, and `subject` names what has the problem. The texts
    /// need no escaping, and must not quote a Secret's value.
    pub fn new(
        kind: impl Into<String>,
        subject: impl Into<String>,
        message: impl Into<String>,
        next_step: impl Into<String>,
    ) -> Self {
        let [kind, subject, message, next_step] =
            [kind.into(), subject.into(), redacted(&message.into()), next_step.into()]
                .map(|text| shortened(&text, MAX_TEXT));
        Problem { kind, subject, other_subjects: Vec::new(), omitted_subjects: 0, message, next_step }
    }

    fn cause(&self) -> [&str; 3] {
        [&self.kind, &self.message, &self.next_step]
    }

    fn add_subject(&mut self, subject: String) {
        if self.other_subjects.len() == MAX_LISTED {
            self.omitted_subjects += 1;
        } else if self.subject != subject && !self.other_subjects.contains(&subject) {
            self.other_subjects.push(subject);
        }
    }
}

/// Cuts a text that has more than `limit` bytes.
pub(crate) fn shortened(text: &str, limit: usize) -> String {
    if text.len() <= limit { text.to_owned() } else { format!("{}...", &text[..text.floor_char_boundary(limit - 3)]) }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StoreState {
    pub(crate) name: String,
    pub(crate) healthy: bool,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) free_bytes: Option<u64>,
    /// Whether each etcd member is up, by address.
    pub(crate) members: BTreeMap<String, bool>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Backup {
    pub(crate) flag: String,
    /// `None` until one is known to have succeeded.
    pub(crate) age_seconds: Option<i64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Certificate {
    pub(crate) name: String,
    pub(crate) seconds_left: i64,
    /// Whether it expires soon, but its own program may yet renew it.
    #[serde(default)]
    pub(crate) awaits_renewal: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WebhookCounts {
    pub(crate) working: u64,
    pub(crate) failing: u64,
    pub(crate) not_called: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResourceSize {
    pub(crate) name: String,
    pub(crate) objects: u64,
    /// The size of their JSON.
    pub(crate) bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NamespaceSize {
    pub(crate) name: String,
    pub(crate) objects: u64,
    /// What they take in the store, which is what the budget bounds.
    pub(crate) bytes: u64,
    pub(crate) budget_bytes: Option<u64>,
}

/// One server of the delegation chain.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChainServer {
    pub(crate) name: String,
    pub(crate) role: String,
    /// The number of resources in each API group.
    pub(crate) groups: BTreeMap<String, usize>,
    /// Whether each APIService that it proxies to is available.
    pub(crate) proxied: BTreeMap<String, bool>,
}
