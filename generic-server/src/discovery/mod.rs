//! API discovery: `/api`, `/apis`, and the paths below them. Documents are built from resource table rows and from
//! other servers' contributions, and are cached until the rows change.
//!
//! A server turns its rows into [`Group`]s ([`groups_of`]); `merge` combines those of several servers; [`Documents`]
//! holds the responses.

mod document;
mod documents;
mod group;
mod listing;
mod priority;
mod resources;

pub use document::Document;
pub use documents::Documents;
pub(crate) use documents::in_old_version;
pub(crate) use group::merge;
pub use group::{Freshness, Group, Version, groups_of};
pub use listing::Listing;
pub use priority::{Priority, priority};
pub use resources::Resources;
