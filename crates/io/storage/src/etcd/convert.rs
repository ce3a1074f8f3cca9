//! Converts etcd messages and errors to the store's types.

use std::{error::Error as _, sync::Arc};

use bytes::Bytes;
use etcd_client::{GetOptions, GetResponse, ResponseHeader};
use tonic::Code;

use crate::{Error, KeyValue, Range, RangeResult, Revision};

/// The answers with which a member turns a request away before it proposes it.
const TURNED_AWAY: [&str; 5] =
    ["no leader", "too many requests", "proposal dropped", "not supported for learner", "not capable"];

/// Why a request failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// It had no effect, and may succeed later or on another member.
    NotApplied(String),
    /// It may have had its effect, or may still have it.
    Unknown(String),
    /// Its revision is compacted.
    Compacted,
    /// Its revision is in the future.
    FutureRevision,
    /// Its lease has expired or was revoked.
    LeaseNotFound,
    /// It or its response exceeds a size limit.
    TooLarge,
    /// Any other failure that repeating it would not change.
    Final(Error),
}

/// The transport's error for a request that the member has not processed.
#[derive(Debug, thiserror::Error)]
#[error("the connection is closed")]
pub(super) struct NotSent;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Final(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Final(error) => error,
            Failure::NotApplied(why) => Error::Unavailable(why),
            Failure::Unknown(why) => Error::Timeout(why),
            Failure::Compacted | Failure::FutureRevision => Error::Unavailable("etcd refused a revision".into()),
            Failure::LeaseNotFound => Error::Unavailable("etcdserver: requested lease not found".into()),
            Failure::TooLarge => Error::Unavailable("a message exceeds etcd's size limit".into()),
        }
    }
}

/// Returns the most informative message of an error: "connection refused" rather than "transport error".
pub(super) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Converts a client error.
pub(super) fn failure(error: etcd_client::Error) -> Failure {
    let etcd_client::Error::GRpcStatus(status) = error else { return Failure::Unknown(error.to_string()) };
    // Only the transport's errors have a cause. Their codes are the library's guesses.
    if let Some(cause) = status.source() {
        let why = root_cause(cause);
        return if cause.is::<NotSent>() { Failure::NotApplied(why) } else { Failure::Unknown(why) };
    }
    let message = status.message().to_owned();
    let says = |text: &str| message.contains(text);
    match status.code() {
        _ if TURNED_AWAY.into_iter().any(says) => Failure::NotApplied(message),
        Code::OutOfRange if says("compacted") => Failure::Compacted,
        Code::OutOfRange if says("future") => Failure::FutureRevision,
        Code::NotFound if says("lease") => Failure::LeaseNotFound,
        Code::ResourceExhausted if says("space exceeded") => Error::NoSpace(message).into(),
        Code::InvalidArgument | Code::ResourceExhausted | Code::OutOfRange
            if says("too large") || says("larger than max") =>
        {
            Failure::TooLarge
        }
        Code::DataLoss => Error::Corrupt(message).into(),
        Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated | Code::Unimplemented => {
            Error::Unavailable(message).into()
        }
        _ => Failure::Unknown(message),
    }
}

/// Returns a response's revision.
pub(super) fn revision_of(header: Option<&ResponseHeader>) -> Revision {
    header.map_or(0, ResponseHeader::revision) as Revision
}

/// Returns etcd's range end for a prefix, which is `\0` for all keys.
pub(super) fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    vec![0]
}

/// Returns the first key and the options of a request for a range without its values.
pub(super) fn keys_request<'a>(range: &'a Range, end: Option<&str>) -> (&'a str, GetOptions) {
    let from = range.start.as_deref().unwrap_or_default().max(range.prefix.as_str()).max("\0");
    let is_inside = |end: &&str| end.starts_with(&range.prefix) || *end < from;
    let end = end.filter(is_inside).map_or_else(|| prefix_end(&range.prefix), Vec::from);
    let options = GetOptions::new().with_range(end).with_keys_only();
    (from, options.with_limit(range.limit as i64).with_revision(range.at.unwrap_or(0) as i64))
}

/// Converts the response to such a request.
pub(super) fn keys_of(mut answer: GetResponse) -> Result<RangeResult, Error> {
    let items = answer.take_kvs().into_iter().map(key_value).collect::<Result<Vec<_>, _>>()?;
    let remaining = (answer.count() as usize).saturating_sub(items.len());
    Ok(RangeResult { items, remaining, revision: revision_of(answer.header()) })
}

/// Converts an etcd key-value pair. Fails with [`Error::Corrupt`] for a non-UTF-8 key, which no API server writes.
pub(super) fn key_value(kv: etcd_client::KeyValue) -> Result<KeyValue, Error> {
    let (create_revision, mod_revision) = (kv.create_revision() as Revision, kv.mod_revision() as Revision);
    let (key, value) = kv.into_key_value();
    let key = text(&key)?;
    Ok(KeyValue { key, value: Bytes::from(value), create_revision, mod_revision })
}

fn text(key: &[u8]) -> Result<Arc<str>, Error> {
    let text = std::str::from_utf8(key);
    text.map(Arc::from)
        .map_err(|_| Error::Corrupt(format!("etcd has a key that is not UTF-8: {:?}", String::from_utf8_lossy(key))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_where_no_key_with_it_can_be() {
        let check = |prefix: &str, end: &[u8]| assert_eq!(prefix_end(prefix), end, "{prefix}");
        check("/a/", b"/a0");
        check("", b"\0");
        check("a\u{7f}", b"a\x80");
    }

    #[test]
    fn statuses_are_classified() {
        let check = |code: Code, message: &str, expect: &str| {
            let failed = format!("{:?}", failure(etcd_client::Error::GRpcStatus(tonic::Status::new(code, message))));
            assert!(failed.starts_with(expect), "{message}: {failed}");
        };
        check(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted", "Compacted");
        check(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision", "FutureRevision");
        check(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", "Final(NoSpace");
        check(Code::DataLoss, "etcdserver: corrupt cluster", "Final(Corrupt");
        check(Code::PermissionDenied, "etcdserver: permission denied", "Final(Unavailable");
        check(Code::NotFound, "etcdserver: requested lease not found", "LeaseNotFound");
        check(Code::InvalidArgument, "etcdserver: request is too large", "TooLarge");
        check(Code::ResourceExhausted, "grpc: received message larger than max (3000000 vs. 2097152)", "TooLarge");
        check(Code::ResourceExhausted, "etcdserver: too many requests", "NotApplied");
        check(Code::Unavailable, "etcdserver: no leader", "NotApplied");
        check(Code::Unknown, "raft proposal dropped", "NotApplied");
        check(Code::Unavailable, "etcdserver: request timed out", "Unknown");
        check(Code::Unavailable, "etcdserver: leader changed", "Unknown");
        check(Code::Unavailable, "etcdserver: server stopped", "Unknown");
        check(Code::Cancelled, "context canceled", "Unknown");
    }

    #[test]
    fn transport_errors_are_classified() {
        let of = |error: tower::BoxError| failure(etcd_client::Error::GRpcStatus(tonic::Status::from_error(error)));
        assert!(matches!(of(NotSent.into()), Failure::NotApplied(_)));
        assert!(matches!(of(std::io::Error::other("no leader").into()), Failure::Unknown(_)));
    }
}
