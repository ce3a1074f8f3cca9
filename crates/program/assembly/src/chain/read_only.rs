//! The first admission plugin of a server with `--read-only`.
//!
//! The store refuses writes by itself. This plugin ends them before a webhook can act on one, and refuses what never
//! reaches the store.

use apimachinery::{Value, meta::Status};
use generic_server::async_trait;
use registry::admission::{Admission, Attributes, Operation, Steps};

pub(super) struct ReadOnly;

fn admit(a: &Attributes<'_>, object: &Value) -> Result<(), Status> {
    let is_review = a.row.built_in && matches!(a.row.group.as_str(), "authentication.k8s.io" | "authorization.k8s.io");
    let refused = if a.operation == Operation::Connect {
        "does not connect clients to pods, nodes or services"
    } else if a.is_of("", "serviceaccounts") && a.subresource == "token" {
        // Even a dry run returns a valid one.
        "issues no tokens"
    } else if a.dry_run || is_review {
        return Ok(());
    } else {
        "accepts a write only as a dry run"
    };
    Err(a.forbidden(object, format_args!("this server runs with --read-only, and {refused}")))
}

#[async_trait]
impl Admission for ReadOnly {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _: &mut Vec<String>) -> Result<(), Status> {
        admit(a, object)
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _: &mut Vec<String>) -> Result<(), Status> {
        admit(a, object)
    }
}
