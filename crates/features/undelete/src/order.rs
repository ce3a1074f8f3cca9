//! What the command asks of the server, as the query of a request.

use std::fmt;

use apimachinery::meta::{Status, TimeForm, Timestamp, names};
use generic_server::request::Request;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use storage::Revision;

/// The path that takes orders by POST.
pub const PATH: &str = "/debug/storage/undelete";

/// What was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A namespace, with its objects.
    Namespace,
    /// A CRD, with its objects and their dependents.
    Definition,
}

/// The state to bring back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The one just before the last deletion began, or the newest in a source that ends before it.
    Default,
    /// The one at a time.
    Time(Timestamp),
    /// The one at a resourceVersion.
    Revision(Revision),
}

/// A request to undo a deletion.
#[derive(Clone, Debug)]
pub struct Order {
    /// What was deleted.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// The state to bring back.
    pub moment: Moment,
    /// Whether the body is a snapshot or a backup to read instead of the store's history.
    pub has_snapshot: bool,
    /// Whether accounts, tokens, roles and bindings come back even if their access may have been withdrawn.
    pub revives_access: bool,
    /// Whether claims come back although their volumes are lost.
    pub allows_lost_volumes: bool,
    /// Whether only the plan is wanted.
    pub is_dry_run: bool,
}

impl Order {
    /// Returns the path and query of its request.
    pub fn path(&self) -> String {
        let kind = match self.kind {
            Kind::Namespace => "namespace",
            Kind::Definition => "crd",
        };
        let moment = match self.moment {
            Moment::Default => String::new(),
            Moment::Time(time) => format!("&at={}", time.text(TimeForm::Micros)),
            Moment::Revision(revision) => format!("&revision={revision}"),
        };
        format!(
            "{PATH}?{kind}={}{moment}&snapshot={}&reviveAccess={}&allowLostVolumes={}&dryRun={}",
            utf8_percent_encode(&self.name, NON_ALPHANUMERIC),
            self.has_snapshot,
            self.revives_access,
            self.allows_lost_volumes,
            self.is_dry_run
        )
    }

    pub(crate) fn of(request: &Request) -> Result<Order, Status> {
        let query = &request.query;
        let invalid = |name: &str, why: &dyn fmt::Display| Status::bad_request(format!("invalid {name}: {why}"));
        let switch = |name| query.get(name).map_or(Ok(false), |text| text.parse().map_err(|why| invalid(name, &why)));
        let (kind, name) = match (query.get("namespace"), query.get("crd")) {
            (Some(name), None) => (Kind::Namespace, name),
            (None, Some(name)) => (Kind::Definition, name),
            _ => return Err(Status::bad_request("the query must have either namespace or crd")),
        };
        if name.is_empty() || !names::path_segment_name(name).is_empty() {
            return Err(Status::bad_request(format!("{name:?} is not a name")));
        }
        let moment = match (query.get("at"), query.get("revision")) {
            (None, None) => Moment::Default,
            (Some(at), None) => {
                Moment::Time(Timestamp::parse(at, TimeForm::Seconds).map_err(|why| invalid("at", &why))?)
            }
            (None, Some(revision)) => Moment::Revision(revision.parse().map_err(|why| invalid("revision", &why))?),
            (Some(_), Some(_)) => return Err(Status::bad_request("at cannot be combined with revision")),
        };
        Ok(Order {
            kind,
            name: name.to_owned(),
            moment,
            has_snapshot: switch("snapshot")?,
            revives_access: switch("reviveAccess")?,
            allows_lost_volumes: switch("allowLostVolumes")?,
            is_dry_run: switch("dryRun")?,
        })
    }
}

/// Names what was deleted.
impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Namespace => write!(f, "the namespace {}", self.name),
            Kind::Definition => write!(f, "the CRD {}", self.name),
        }
    }
}
