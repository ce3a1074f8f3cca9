//! Objects that live outside the server's store, such as in a program's own database.
//!
//! They take the same write path as stored objects. Only its reads and its compare-and-swap go to an [`External`].

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{
        Meta,
        selector::{FieldSelector, LabelSelector},
        status::Status,
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use storage::{
    Expect, KeyValue, Revision,
    cache::{Decode, DecodeError, Decoded, Object},
};

use super::{
    Lister, Registry,
    backend::{Backend, Committed, Put, Subject, Visitor},
    codec,
    guaranteed_update::Attempt,
    metadata,
};
use crate::resource::SelectableField;

/// The keeper of a resource's objects, on behalf of one requester. Objects are in the storage version. A version is a
/// resourceVersion as a number, and 0 stands for none.
///
/// A write that finds another state than it expects fails with 409 or 404.
#[async_trait]
pub trait External: Send + Sync {
    /// Returns an object, if it exists.
    async fn get(&self, namespace: &str, name: &str) -> Result<Option<Value>, Status>;

    /// Returns a page that includes the objects which the query selects.
    async fn list(&self, query: ListQuery) -> Result<Listed, Status>;

    /// Returns the changes after a version.
    async fn watch(&self, after: Revision) -> Result<BoxStream<'static, Result<Event<Value>, Status>>, Status>;

    /// Adds an object, and returns it as it is kept.
    async fn create(&self, object: Value) -> Result<Value, Status>;

    /// Replaces an object that has the given version, and returns it as it is kept.
    async fn update(&self, object: Value, version: Revision) -> Result<Value, Status>;

    /// Removes an object that has the given version.
    async fn delete(&self, namespace: &str, name: &str, version: Revision) -> Result<(), Status>;

    /// Shows the body of a PUT to a keeper that cannot read objects, and so has to take their metadata from it.
    fn assume(&self, _sent: &Value) {}
}

/// The part of a collection that a list asks for. The server applies all of it to the result again, so a backend uses
/// as much of it as saves work.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListQuery {
    /// The most objects that the client wants.
    pub limit: Option<usize>,
    /// The cursor that the previous page ended with. It has passed through the client, so it can be any text.
    pub cursor: Option<String>,
    /// The label selector.
    pub labels: LabelSelector,
    /// The field selector.
    pub fields: FieldSelector,
}

/// A page of objects, which are encoded as they are taken.
pub struct Listed {
    /// The objects.
    pub items: Box<dyn ExactSizeIterator<Item = Result<Value, Status>> + Send>,
    /// The version of the collection.
    pub version: Revision,
    /// Where the next page starts, unless this is the last.
    pub next: Option<String>,
    /// Whether the order of the objects means nothing, so that the server sorts them.
    pub is_unordered: bool,
}

/// A change in a collection.
#[derive(Clone, Debug)]
pub enum Event<T> {
    /// An object was created.
    Added(T),
    /// An object was updated.
    Modified {
        /// Its previous state, which shows whether it enters or leaves a watch's selection.
        old: T,
        /// Its new state.
        new: T,
    },
    /// An object was deleted.
    Deleted {
        /// Its last state.
        old: T,
        /// The version of the deletion.
        version: u64,
    },
    /// All changes up to this version have been sent.
    Bookmark(u64),
}

impl<T> Event<T> {
    /// Converts the event's objects.
    ///
    /// # Errors
    /// The first of `convert`.
    pub fn try_map<U, E>(self, convert: impl Fn(T) -> Result<U, E>) -> Result<Event<U>, E> {
        Ok(match self {
            Event::Added(new) => Event::Added(convert(new)?),
            Event::Modified { old, new } => Event::Modified { old: convert(old)?, new: convert(new)? },
            Event::Deleted { old, version } => Event::Deleted { old: convert(old)?, version },
            Event::Bookmark(version) => Event::Bookmark(version),
        })
    }
}

/// Reads JSON that is served as it is, whatever resourceVersion it has.
pub(super) struct Verbatim(pub(super) Vec<SelectableField>);

impl Decode for Verbatim {
    fn decode(&self, _key: &str, value: &Bytes, _revision: Revision) -> Result<Decoded, DecodeError> {
        let (labels, fields) = codec::selectable(&self.0, value)?;
        Ok(Decoded { bytes: value.clone(), version_at: 0..0, labels, fields })
    }
}

impl Lister {
    /// Returns an external object in the form that lists, watches and responses are made from.
    ///
    /// # Errors
    /// The object has no metadata.
    pub fn object_of(&self, object: &Value) -> Result<Arc<Object>, Status> {
        let entry = self.cache().entry_of(self.key_value(object));
        entry.object().cloned().ok_or_else(|| self.unreadable(&entry))
    }

    fn key_value(&self, object: &Value) -> KeyValue {
        let (meta, revision) = (Meta::of(object), metadata::asked_version(object).unwrap_or(0));
        KeyValue {
            // The namespace is read back from the key, so a name must not add a segment.
            key: self.key(meta.namespace(), &meta.name().replace('/', "%2F")).into(),
            value: self.form.encode_unstored(object),
            create_revision: revision,
            mod_revision: revision,
        }
    }

    /// Returns the namespace and the name in a key.
    fn place_of<'k>(&self, key: &'k str) -> (&'k str, &'k str) {
        let place = key.strip_prefix(self.prefix()).unwrap_or(key);
        place.split_once('/').filter(|_| self.row.namespaced).unwrap_or(("", place))
    }
}

impl Registry {
    /// Returns a registry of the same external objects that asks on behalf of another requester.
    #[must_use]
    pub fn with_external(&self, external: Arc<dyn External>) -> Self {
        Registry { lister: Arc::new(self.lister.with_external(external)), ..self.clone() }
    }
}

/// An [`External`] as the write path's backend.
pub(super) struct Adapter(pub(super) Arc<dyn External>);

#[async_trait]
impl Backend for Adapter {
    async fn get(&self, lister: &Lister, subject: Subject<'_>) -> Result<Option<KeyValue>, Status> {
        let (namespace, name) = lister.place_of(subject.key);
        Ok(self.0.get(namespace, name).await?.map(|object| lister.key_value(&object)))
    }

    async fn for_each(&self, _lister: &Lister, namespace: &str, visit: &mut Visitor<'_>) -> Result<(), Status> {
        let mut query = ListQuery::default();
        loop {
            let page = self.0.list(query.clone()).await?;
            for object in page.items {
                let object = object?;
                if namespace.is_empty() || Meta::of(&object).namespace() == namespace {
                    visit(object)?;
                }
            }
            if page.next.is_none() || page.next == query.cursor {
                return Ok(());
            }
            query.cursor = page.next;
        }
    }

    async fn put(&self, lister: &Lister, subject: Subject<'_>, put: Put) -> Result<Attempt<Committed>, Status> {
        let mut object = lister.decode(&put.value)?;
        let (kept, expected) = match put.expect {
            Expect::Absent => (self.0.create(object).await, None),
            Expect::Revision(version) => {
                if version > 0 {
                    metadata::metadata_mut(&mut object).insert("resourceVersion", version.to_string());
                }
                (self.0.update(object, version).await, Some(version))
            }
        };
        let kept = match kept {
            Ok(kept) => lister.object_of(&kept)?,
            Err(status) => return self.refused(lister, subject, expected, status).await,
        };
        Ok(Attempt::Done(Committed { revision: kept.revision(), last: kept.revision(), json: Some(kept.json()) }))
    }

    async fn delete(&self, lister: &Lister, subject: Subject<'_>, at: Revision) -> Result<Attempt<Revision>, Status> {
        let (namespace, name) = lister.place_of(subject.key);
        match self.0.delete(namespace, name, at).await {
            Ok(()) => Ok(Attempt::Done(at)),
            Err(status) => self.refused(lister, subject, Some(at), status).await,
        }
    }

    fn assume(&self, sent: &Value) {
        self.0.assume(sent);
    }

    fn external(&self) -> Option<&dyn External> {
        Some(&*self.0)
    }
}

impl Adapter {
    /// Turns a refusal into a conflict if the object has changed. Otherwise another attempt would fail in the same way.
    async fn refused<T>(
        &self,
        lister: &Lister,
        subject: Subject<'_>,
        expected: Option<Revision>,
        status: Status,
    ) -> Result<Attempt<T>, Status> {
        if !matches!(status.code, 404 | 409) {
            return Err(status);
        }
        match self.get(lister, subject).await? {
            found if found.as_ref().map(|found| found.mod_revision) == expected => Err(status),
            found => Ok(Attempt::Conflict(found)),
        }
    }
}
