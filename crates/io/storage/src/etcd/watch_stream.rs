//! The gRPC stream of one watch.
//!
//! etcd sends a watch that lags up to 1,000 revisions in one message, whatever their size, unless it is asked for
//! fragments. etcd-client can ask for them but hides which message is one, so the few messages are declared here.

use std::sync::Arc;

use bytes::Bytes;
use http::uri::PathAndQuery;
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming, client::Grpc, metadata::MetadataValue};
use tonic_prost::ProstCodec;

use super::{
    convert::{Failure, failure},
    watch_slots::Slot,
};
use crate::{Event, KeyValue, Revision};

/// The most bytes in one message, and in the changes of one revision. A fragment is about as large as etcd's
/// `--max-request-bytes`, but SQL gateways send no fragments.
const MAX_BYTES: usize = 64 << 20;
/// The number of requests that may wait to be sent.
const WAITING: usize = 64;
/// The type of an event that deletes a key.
const DELETE: i32 = 1;

/// What a watch covers.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Create {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) range_end: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(super) start_revision: Revision,
    #[prost(bool, tag = "4")]
    pub(super) progress_notify: bool,
    #[prost(bool, tag = "6")]
    pub(super) prev_kv: bool,
    #[prost(bool, tag = "8")]
    pub(super) fragment: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<Create>,
    #[prost(message, optional, tag = "3")]
    progress: Option<()>,
}

/// A message from etcd.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Response {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(int64, tag = "2")]
    pub(super) watch_id: i64,
    #[prost(bool, tag = "3")]
    pub(super) created: bool,
    #[prost(bool, tag = "4")]
    pub(super) canceled: bool,
    #[prost(int64, tag = "5")]
    pub(super) compact_revision: i64,
    #[prost(string, tag = "6")]
    pub(super) cancel_reason: String,
    /// Whether the next message continues this one.
    #[prost(bool, tag = "7")]
    pub(super) fragment: bool,
    #[prost(message, repeated, tag = "11")]
    pub(super) events: Vec<Change>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "3")]
    revision: Revision,
}

/// An event as etcd sends it.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Change {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(message, required, tag = "2")]
    kv: Version,
    #[prost(message, optional, tag = "3")]
    prev_kv: Option<Version>,
}

/// The value is copied out of its message, which a cached object would otherwise keep alive.
#[derive(Clone, PartialEq, prost::Message)]
struct Version {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    create_revision: Revision,
    #[prost(uint64, tag = "3")]
    mod_revision: Revision,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

impl Response {
    /// Returns whether this only reports progress.
    pub(super) fn is_progress(&self) -> bool {
        self.events.is_empty() && !self.created && !self.canceled && self.compact_revision == 0
    }

    /// Returns the revision in the header.
    pub(super) fn revision(&self) -> Revision {
        self.header.as_ref().map_or(0, |header| header.revision)
    }
}

impl Change {
    /// Converts to the store's type. Returns `None` for a non-UTF-8 key.
    pub(super) fn into_event(self) -> Option<Event> {
        let (kv, is_put) = (self.kv, self.kind != DELETE);
        let key: Arc<str> = std::str::from_utf8(&kv.key).ok()?.into();
        let previous = self.prev_kv.filter(|previous| previous.mod_revision > 0).map(|previous| KeyValue {
            key: key.clone(),
            value: Bytes::from(previous.value),
            create_revision: previous.create_revision,
            mod_revision: previous.mod_revision,
        });
        let created = if is_put { kv.create_revision } else { 0 };
        Some(Event {
            revision: kv.mod_revision,
            key,
            value: is_put.then(|| Bytes::from(kv.value)),
            create_revision: previous.as_ref().map_or(created, |previous| previous.create_revision),
            previous,
        })
    }
}

/// An open stream with one watch.
pub(super) struct WatchStream {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<Response>,
    held: Held,
    _slot: Slot,
}

impl WatchStream {
    /// Opens a stream. Returns it with its first response, which tells whether the watch was accepted.
    pub(super) async fn open(slot: Slot, create: Create) -> Result<(Self, Option<Response>), Status> {
        let (requests, mut queued) = mpsc::channel(WAITING);
        requests.try_send(WatchRequest { create: Some(create), progress: None }).expect("the channel is new");
        let mut request = Request::new(futures_util::stream::poll_fn(move |cx| queued.poll_recv(cx)));
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut grpc = Grpc::new(slot.transport.clone()).max_decoding_message_size(MAX_BYTES);
        grpc.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let mut responses = grpc.streaming(request, path, ProstCodec::default()).await?.into_inner();
        let (first, mut held): (Option<Response>, _) = (responses.message().await?, Held::default());
        let first = first.and_then(|first| held.complete(first));
        Ok((WatchStream { requests, responses, held, _slot: slot }, first))
    }

    /// Returns the next response, whose events are whole revisions, or `None` at the end. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Response>, Failure> {
        while let Some(response) = self.responses.message().await.map_err(|status| failure(status.into()))? {
            if let Some(response) = self.held.complete(response) {
                return Ok(Some(response));
            }
            if self.held.bytes > MAX_BYTES {
                return Err(Failure::TooLarge);
            }
        }
        Ok(None)
    }

    /// Requests progress. Returns `false` if the stream takes no more requests.
    pub(super) async fn request_progress(&mut self) -> bool {
        self.requests.send(WatchRequest { create: None, progress: Some(()) }).await.is_ok()
    }
}

/// The changes at the last revision of a fragment, which the next one may continue.
#[derive(Default)]
struct Held {
    changes: Vec<Change>,
    bytes: usize,
}

impl Held {
    /// Returns the response with the revisions that it completes, or `None` if it has changes and completes none.
    fn complete(&mut self, mut response: Response) -> Option<Response> {
        let Some(last) = response.events.last().map(|change| change.kv.mod_revision) else { return Some(response) };
        let mut unfinished = Vec::new();
        if response.fragment {
            unfinished = response.events.split_off(response.events.partition_point(|c| c.kv.mod_revision < last));
        }
        if !response.fragment || self.changes.first().is_some_and(|held| held.kv.mod_revision < last) {
            response.events.splice(..0, std::mem::take(self).changes);
        }
        self.bytes += unfinished.iter().map(prost::Message::encoded_len).sum::<usize>();
        self.changes.append(&mut unfinished);
        (!response.events.is_empty()).then_some(response)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each change may begin a revision, and may begin a fragment.
        #[test]
        fn fragments_become_whole_revisions(starts in prop::collection::vec(any::<(bool, bool)>(), 1..20)) {
            let (mut fragments, mut sent, mut revision) = (Vec::<Vec<Change>>::new(), Vec::new(), 1);
            for (n, (new_revision, new_fragment)) in starts.into_iter().enumerate() {
                revision += Revision::from(new_revision);
                let kv = Version { key: vec![n as u8], mod_revision: revision, ..Version::default() };
                sent.push(Change { kv, ..Change::default() });
                if new_fragment || n == 0 {
                    fragments.push(Vec::new());
                }
                fragments.last_mut().unwrap().push(sent[n].clone());
            }
            let (count, mut held, mut received) = (fragments.len(), Held::default(), Vec::<Change>::new());
            for (n, events) in fragments.into_iter().enumerate() {
                let response = Response { events, fragment: n + 1 < count, ..Response::default() };
                if let Some(whole) = held.complete(response) {
                    let first = whole.events[0].kv.mod_revision;
                    prop_assert!(received.last().is_none_or(|last| last.kv.mod_revision < first));
                    received.extend(whole.events);
                }
                prop_assert!(held.changes.windows(2).all(|pair| pair[0].kv.mod_revision == pair[1].kv.mod_revision));
            }
            prop_assert_eq!((received, held.bytes), (sent, 0));
        }
    }
}
