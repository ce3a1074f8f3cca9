//! List items and their sources.

use std::{sync::Arc, vec};

use apimachinery::meta::status::Status;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream::BoxStream};
use registry::Lister;
use storage::cache::Object;

use super::super::View;
use crate::handlers::converted::batches_in_version;

/// The bytes converted remotely before headers are sent.
const CONVERTED_AHEAD: usize = 4 << 20;

/// An object to be written to a list.
pub(super) enum Item {
    /// The cached object.
    Cached(Arc<Object>),
    /// Its JSON in the requested version.
    Json(Bytes),
    /// Its protobuf message.
    Message(Bytes),
}

impl Item {
    /// Returns the size of the underlying bytes.
    pub(super) fn size(&self) -> usize {
        match self {
            Item::Cached(object) => object.json_len(),
            Item::Json(bytes) | Item::Message(bytes) => bytes.len(),
        }
    }
}

/// The source of the items.
pub(super) enum Source {
    Cached(vec::IntoIter<Arc<Object>>),
    /// Remotely converted items: the current batch and the remaining ones.
    Converted(vec::IntoIter<Bytes>, BoxStream<'static, Result<Vec<Bytes>, Status>>),
    Messages(vec::IntoIter<Bytes>),
}

impl Source {
    pub(super) async fn of(view: &View, lister: &Arc<Lister>, objects: Vec<Arc<Object>>) -> Result<Self, Status> {
        let Some(version) = view.version.as_ref().filter(|version| version.is_remote()) else {
            return Ok(Source::Cached(objects.into_iter()));
        };
        let mut batches = batches_in_version(lister, version, objects);
        let (mut ahead, mut size) = (Vec::new(), 0);
        while size < CONVERTED_AHEAD {
            let Some(batch) = batches.try_next().await? else { break };
            size += batch.iter().map(Bytes::len).sum::<usize>();
            ahead.extend(batch);
        }
        Ok(Source::Converted(ahead.into_iter(), batches))
    }

    pub(super) async fn next(&mut self) -> Result<Option<Item>, Status> {
        Ok(match self {
            Source::Cached(objects) => objects.next().map(Item::Cached),
            Source::Messages(messages) => messages.next().map(Item::Message),
            Source::Converted(batch, more) => loop {
                if let Some(json) = batch.next() {
                    break Some(Item::Json(json));
                }
                match more.try_next().await? {
                    Some(next) => *batch = next.into_iter(),
                    None => break None,
                }
            },
        })
    }
}
