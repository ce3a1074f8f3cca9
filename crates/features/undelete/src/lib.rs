//! `kube-apiserver undelete`: brings back a deleted namespace or CRD, and changes nothing that exists.
//!
//! The command sends an [`Order`], with a snapshot or a backup if the store's own history does not reach back. The
//! server does the rest. It finds the `moment`, and reads the `selection` of objects that the deletion has taken. In its
//! own history, it looks for `withdrawals` of the access among them. It then stops the controllers as for a restore, so
//! that the present holds still, makes a [`Plan`] against it (`planner`), and writes the stored values again in one
//! commit. They are not decoded and encoded again, so nothing in them changes.

mod endpoint;
mod lifetimes;
mod moment;
mod object;
mod order;
mod plan;
mod planner;
mod present;
mod selection;
mod values;
mod withdrawals;

pub use endpoint::Undelete;
pub use order::{Kind, Moment, Order, PATH};
pub use plan::Plan;

use apimachinery::meta::{Status, status::reason};

/// Returns the refusal of an order that does not fit the past or the present.
fn refusal(message: impl Into<String>) -> Status {
    Status::new(409, reason::CONFLICT, message.into())
}

/// Converts an error of the store or of a snapshot.
fn failed(error: storage::Error) -> Status {
    use storage::Error::{Corrupt, NewerFormat, NewerSnapshot};
    match error {
        Corrupt(why) => Status::bad_request(format!("the source is no snapshot or backup, or it is damaged: {why}")),
        NewerSnapshot { .. } | NewerFormat { .. } => Status::bad_request(error.to_string()),
        error => Status::service_unavailable(error.to_string()),
    }
}
