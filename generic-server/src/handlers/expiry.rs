//! Keeps a client from mixing objects that were served under different schemas.
//!
//! A resourceVersion stands for the generation that its CRD had at that revision. So a revision from before a change is
//! refused with 410, and one from after it is never served under the old generation, even by a replica that lags.

use std::sync::Arc;

use apimachinery::meta::status::Status;
use registry::{Lister, read_error};
use storage::{
    Revision,
    cache::{CacheError, ReadAt},
};

use super::{Target, continue_token::ContinueToken, list_options::ListOptions, transform::ListMeta};
use crate::table::TableEntry;

/// The number of generations of a CRD that one request follows before the client has to retry.
const GENERATIONS: u8 = 8;

/// The number of generations that a request has followed.
#[derive(Clone, Copy, Default)]
struct Followed(u8);

/// Moves a request to the newest generation of its CRD, if its own had ended at a revision. Returns whether it did.
pub(super) async fn follow_change(target: &mut Target, revision: Revision) -> Result<bool, Status> {
    let Some(generation) = target.registry.generation() else { return Ok(false) };
    if !generation.had_ended_at(revision).await {
        return Ok(false);
    }
    let followed = target.request.extensions.get_or_insert_default::<Followed>();
    followed.0 += 1;
    if followed.0 > GENERATIONS {
        return Err(read_error(&CacheError::NotReady));
    }
    let (row, registry) = generation.newest(&target.entry.row).await?;
    // A CRD that was deleted and created again may have another scope, for which the request was not authorized.
    if row.namespaced != target.entry.row.namespaced {
        return Err(read_error(&CacheError::NotReady));
    }
    target.entry = Arc::new(TableEntry { registry: Some(registry.clone()), ..TableEntry::unstored(row) });
    target.registry = registry;
    Ok(true)
}

/// Returns whether a list continues from a state that is now served differently.
pub(super) async fn is_list_expired(lister: &Lister, options: &ListOptions) -> Result<bool, Status> {
    let Ok(ReadAt::Exact(revision)) = options.read_at() else { return Ok(false) };
    match (&options.continuation, lister.generation()) {
        (Some(token), Some(generation)) => generation.began_after(token.begun.unwrap_or(revision)).await,
        // A paging reflector lists again at its last version. It would get the same 410 from its next watch.
        (None, _) if options.version_match.is_empty() => lister.is_expired(revision).await,
        _ => Ok(false),
    }
}

/// Notes in its continue token when a list of the past began, since its pages are served under the CRD of that time.
pub(super) fn date_token(lister: &Lister, options: &ListOptions, meta: &mut ListMeta) -> Result<(), Status> {
    let Some(generation) = lister.generation().filter(|_| !meta.continuation.is_empty()) else { return Ok(()) };
    let begun = match &options.continuation {
        Some(token) => token.begun,
        None => generation.revision().filter(|begun| *begun > meta.revision),
    };
    if begun.is_some() {
        meta.continuation = ContinueToken { begun, ..ContinueToken::open(&meta.continuation)? }.token();
    }
    Ok(())
}

/// Returns the error that makes a watch's client list again.
pub(super) fn expired_watch(lister: &Lister, asked: Revision) -> Status {
    Status::too_old_resource_version(asked, lister.cache().listed_at().max(asked.saturating_add(1)))
}
