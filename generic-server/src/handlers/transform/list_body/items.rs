//! List items and their sources.

use std::{sync::Arc, vec};

use apimachinery::meta::status::Status;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use registry::Lister;
use storage::cache::{Object, Unsent};

use super::super::View;
use crate::handlers::converted::batches_in_version;

/// The bytes converted remotely before headers are sent.
const CONVERTED_AHEAD: usize = 4 << 20;
/// The objects that are handed to a conversion at once, and their bytes: enough for two concurrent calls.
const PORTION: usize = 400;
const PORTION_BYTES: usize = 3 << 20;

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
    /// Cached objects that wait for the client.
    Unsent(Unsent),
    /// Remotely converted items: the current batch and the remaining ones.
    Converted(vec::IntoIter<Bytes>, BoxStream<'static, Result<Vec<Bytes>, Status>>),
    Messages(vec::IntoIter<Bytes>),
}

impl Source {
    pub(super) async fn of(view: &View, lister: &Arc<Lister>, objects: Vec<Arc<Object>>) -> Result<Self, Status> {
        let Some(version) = view.version.as_ref().filter(|version| version.is_remote()) else {
            return Ok(Source::Cached(objects.into_iter()));
        };
        let (lister, version) = (lister.clone(), version.clone());
        let mut objects = Unsent::new(objects);
        let portions = stream::iter(std::iter::from_fn(move || next_portion(&mut objects).transpose()));
        let mut batches =
            portions.map_ok(move |portion| batches_in_version(&lister, &version, portion)).try_flatten().boxed();
        let (mut ahead, mut size) = (Vec::new(), 0);
        while size < CONVERTED_AHEAD {
            let Some(batch) = batches.try_next().await? else { break };
            size += batch.iter().map(Bytes::len).sum::<usize>();
            ahead.extend(batch);
        }
        Ok(Source::Converted(ahead.into_iter(), batches))
    }

    /// Lets the remaining objects be evicted if a slow client keeps too many old ones in memory.
    pub(super) fn under_budget(self) -> Self {
        match self {
            Source::Cached(objects) => Source::Unsent(Unsent::new(objects.collect())),
            source => source,
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Item>, Status> {
        Ok(match self {
            Source::Cached(objects) => objects.next().map(Item::Cached),
            Source::Unsent(objects) => next_object(objects)?.map(Item::Cached),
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

fn next_object(objects: &mut Unsent) -> Result<Option<Arc<Object>>, Status> {
    match objects.next() {
        None if objects.is_evicted() => Err(Status::too_many_requests("slow lists keep too many old objects", 1)),
        next => Ok(next),
    }
}

/// Takes the objects to convert next, if any are left.
fn next_portion(objects: &mut Unsent) -> Result<Option<Vec<Arc<Object>>>, Status> {
    let mut portion = Vec::new();
    let mut bytes = 0;
    while portion.len() < PORTION && bytes < PORTION_BYTES {
        let Some(object) = next_object(objects)? else { break };
        bytes += object.json_len();
        portion.push(object);
    }
    Ok((!portion.is_empty()).then_some(portion))
}
