//! Reads an object's live state, of which only the metadata is used.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{Meta, TimeForm, Timestamp, status::Status},
};
use storage::cache::{Object, ReadAt};

use super::{facts::Facts, graph::Place, source::Source};
use crate::{client::Client, kinds::StoredKind};

/// The live state of an object.
pub(super) struct Live {
    pub(super) facts: Facts,
    form: Form,
}

enum Form {
    /// The stored form, decoded when the object must be modified.
    Stored(Arc<StoredKind>, Arc<Object>),
    Decoded(Value),
}

impl Live {
    /// Wraps an object that a request has returned.
    pub(super) fn of(object: Value) -> Live {
        Live { facts: Facts::of(&object), form: Form::Decoded(object) }
    }

    /// Reads the object with this UID. Returns `None` if it is gone or another object has its name.
    pub(super) async fn read(client: &Client, place: &Place<Source>, uid: &str) -> Result<Option<Live>, Status> {
        let found = match &place.kind {
            Source::Own(kind) => match kind.lister.get(&place.namespace, &place.name, ReadAt::Latest).await {
                Ok(object) => {
                    Some(Live { facts: Facts::read(&object.json()), form: Form::Stored(kind.clone(), object) })
                }
                Err(status) if status.is_not_found() => None,
                Err(status) => return Err(status),
            },
            Source::Remote(resource) => resource.read(client, &place.namespace, &place.name).await?.map(Live::of),
        };
        Ok(found.filter(|live| live.facts.uid == uid))
    }

    /// Returns the resourceVersion.
    pub(super) fn version(&self) -> Str {
        match &self.form {
            Form::Stored(_, object) => object.revision().to_string().into(),
            Form::Decoded(object) => Meta::of(object).resource_version().into(),
        }
    }

    /// Returns the time and the revision that created the object. One in another server's store has neither, and counts
    /// as the oldest.
    pub(super) fn created(&self) -> (Option<Timestamp>, u64) {
        match &self.form {
            Form::Stored(_, object) => {
                let json = object.json();
                let time = scan::text(&json, &["metadata", "creationTimestamp"]);
                (time.and_then(|time| Timestamp::parse(&time, TimeForm::Seconds).ok()), object.create_revision())
            }
            Form::Decoded(_) => (None, 0),
        }
    }

    /// Returns the decoded object. One from an aggregated server may contain only metadata.
    pub(super) fn decode(&self) -> Result<Value, Status> {
        match &self.form {
            Form::Stored(kind, object) => kind.lister.decode(&object.json()),
            Form::Decoded(object) => Ok(object.clone()),
        }
    }
}
