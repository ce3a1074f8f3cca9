//! Applies documents to a control plane, one at a time, and judges each by the answers.

mod apply;
mod cause;
mod cluster;
mod collector;
mod context;
mod controllers;
mod decoding;
mod definitions;
mod doubts;
mod expressions;
mod findings;
mod gaps;
mod library;
mod merge;
mod order;
mod owners;
mod partial_export;
mod pods;
mod printed;
mod quotas;
pub mod sequence;
mod services;
mod session;
mod spellings;
mod unknown;
mod unserved;
mod workloads;

use apimachinery::{Str, Value};
use auth::User;

use self::session::Session;
pub(crate) use self::{
    cause::{Found, plain, reported},
    doubts::{Doubt, drop_lone_sequel},
    library::Library,
    order::Parameters,
    session::{is_listed, run},
};
pub use self::{cluster::Cluster, collector::Collector, findings::of_failed_apply, unserved::why_unserved};
use crate::{
    document::{ApplyMode, Deliveries, Document},
    outcome::{Identity, Origin},
};

/// Stands for the UID of an object that a controller would create.
const STAND_IN_UID: &str = "00000000-0000-4000-8000-000000000000";

/// The documents of a run.
#[derive(Default)]
pub(crate) struct Inputs {
    /// What is judged.
    pub documents: Vec<Document>,
    /// What the cluster has.
    pub with: Vec<Document>,
    /// All objects of the cluster, if a snapshot gives them.
    pub snapshot: Vec<Value>,
    /// What was applied before.
    pub against: Vec<Document>,
}

/// What the clusters of one run share.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    pub(crate) library: &'a Library,
    pub(crate) deliveries: &'a Deliveries,
    /// Has the last word on a document's findings.
    pub(crate) revise: &'a (dyn Fn(Origin, &Identity, &mut Vec<Found>) + Sync),
}

/// How documents are judged.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The namespace of the objects that name none.
    pub namespace: String,
    /// The user who applies them; an administrator if `None`.
    pub user: Option<User>,
    /// The kinds that are not judged, each as `Kind` or `apiVersion/Kind`.
    pub skipped: Vec<String>,
    /// The kinds that are errors, in the same form.
    pub rejected: Vec<String>,
    /// Whether a kind without a CRD is skipped. Otherwise it is an error.
    pub ignores_missing_schemas: bool,
    /// Whether unknown and duplicate fields are only warnings.
    pub allows_unknown_fields: bool,
    /// Whether warnings, and what could not be checked, are errors.
    pub treats_warnings_as_errors: bool,
    /// Whether the documents after the first invalid one are skipped.
    pub stops_at_error: bool,
    /// Whether outcomes have the stored objects.
    pub keeps_objects: bool,
    /// Whether the control plane has the real cluster's range of cluster IPs.
    pub knows_service_range: bool,
    /// How all documents are sent; as their own tools would if `None`.
    pub apply_mode: Option<ApplyMode>,
}

/// Returns an authenticated user. A service account is in the groups of its kind too.
pub fn user(name: &str, groups: &[String]) -> User {
    let mut groups: Vec<Str> = groups.iter().map(Str::from).collect();
    if let Some((namespace, _)) = auth::service_account_of_name(name) {
        groups.extend(["system:serviceaccounts".into(), format!("system:serviceaccounts:{namespace}").into()]);
    }
    if name == User::ANONYMOUS {
        groups.push("system:unauthenticated".into());
    }
    User { name: name.into(), groups, ..User::default() }.authenticated()
}

/// Returns a name such as the server generates, but the same in every run.
fn generated_name(base: &str, number: usize) -> String {
    format!("{}{number:x>5}", cut(base, 58))
}

fn cut(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
