//! `?at=TIME`: point-in-time get and list, an extension specific to this server.
//!
//! TIME is RFC 3339, with microsecond precision. The state is that of the last write up to then, and the response
//! matches a list at that resourceVersion with resourceVersionMatch=Exact. [`super::replaced_versions`] limits how
//! far back a user can read.

use std::time::SystemTime;

use apimachinery::meta::{
    status::Status,
    time::{TimeForm, Timestamp},
};
use registry::{Lister, read_error};
use storage::{Error, Revision, cache::CacheError};

use crate::request::Request;

/// Returns the requested time, or a 400 if it is invalid or in the future.
pub(super) fn moment(request: &Request) -> Result<Option<SystemTime>, Status> {
    let Some(text) = request.query.get("at").filter(|text| !text.is_empty()) else { return Ok(None) };
    if request.query.get("resourceVersion").is_some_and(|version| !version.is_empty()) {
        return Err(Status::bad_request("at and resourceVersion name a state each: only one of them is allowed"));
    }
    let time = Timestamp::parse(text, TimeForm::Seconds);
    let time = time.map_err(|error| Status::bad_request(format!("invalid at: {error}")))?;
    if time > Timestamp::now() {
        return Err(Status::bad_request(format!("invalid at: {text} is in the future")));
    }
    Ok(Some(time.into()))
}

/// Rejects a point in time on writes and watches, which do not support one.
pub(super) fn refuse(request: &Request) -> Result<(), Status> {
    match request.query.get("at").is_some_and(|text| !text.is_empty()) {
        true => Err(Status::bad_request("at is for get and list alone")),
        false => Ok(()),
    }
}

/// Returns the revision at a point in time, or a 410 if it is not retained.
pub(super) async fn revision(lister: &Lister, time: SystemTime) -> Result<Revision, Status> {
    lister.cache().revision_at(time).await.map_err(|error| match error {
        CacheError::Expired { .. } => Status::compacted_list(),
        CacheError::Store(Error::NoTimes) => {
            Status::bad_request("at needs the embedded store: etcd does not tell when its revisions were written")
        }
        error => read_error(&error),
    })
}
