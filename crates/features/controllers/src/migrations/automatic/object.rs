//! Migrates one object: converts it, checks the result, moves its managers, and stores that very value.

use std::collections::BTreeSet;

use apiextensions::impact::{RoundTrip, decode_stored, lost_fields, new_error, round_trip};
use apimachinery::{
    Str, Value,
    meta::{GvrRef, Meta, kind_of, status::Status},
    patch::apply::MovedManagers,
    schema,
};
use generic_server::{offload, pipeline::client::segment};
use registry::resource::{Converter, Resource};
use storage::{KeyValue, compressed::unpacked_size};

use super::managers;
use crate::{
    client::Client,
    kinds::{StoredKind, collection},
};

/// The most writes of one object in a pass.
const MAX_ATTEMPTS: usize = 5;
const UNREADABLE: &str = "it cannot be decrypted or decoded";
const UNMOVABLE: &str = "it does not fit the new types, or its managedFields cannot be converted";

/// What has become of an object.
pub(super) enum Migrated {
    /// It was in the storage version already, and now has no managers in unserved versions. Or it is gone.
    Current,
    /// It was in another version.
    Rewritten,
    /// Other writes came first each time.
    Contended,
    /// It is left as it is stored, because it would lose these fields.
    Lossy(Value, BTreeSet<String>),
}

/// Why an object cannot be migrated.
pub(super) struct Failure {
    /// For all who may read the CRD.
    pub(super) summary: String,
    /// For the log, since it may quote the object.
    pub(super) detail: String,
}

impl Failure {
    fn new(summary: impl Into<String>) -> Self {
        Failure { summary: summary.into(), detail: String::new() }
    }
}

fn because(summary: &'static str) -> impl Fn(Status) -> Failure {
    move |status| {
        let summary = if status.code == 413 { "it would be too large" } else { summary };
        Failure { detail: status.message, ..Failure::new(summary) }
    }
}

/// Migrates a stored value, or those that replace it meanwhile. `former` has the removed versions that are known to
/// convert without a webhook.
pub(super) async fn migrate(
    client: &Client,
    kind: &StoredKind,
    former: &[Str],
    mut value: KeyValue,
) -> Result<Migrated, Failure> {
    let (lister, storage) = (&kind.lister, &kind.lister.row);
    // This is kept across attempts, since a busy object changes more often than the search could be repeated.
    let mut moved = MovedManagers::default();
    for _ in 0..MAX_ATTEMPTS {
        let size = unpacked_size(&value.value);
        let stored = offload::once(size, || decode_stored(&value.value));
        let stored = stored.ok_or_else(|| Failure::new(UNREADABLE))?;
        let is_old = kind_of(&stored).version != storage.version;
        let (mut original, mut object) = (stored.clone(), stored.clone());
        if is_old {
            let version = kind_of(&stored).version;
            let (converted, lost) = match lister.versions().iter().find(|row| row.version == version) {
                Some(own) => {
                    original = read(kind, &value)?;
                    convert(kind, own, &stored, &original, size).await?
                }
                None if former.contains(&version) => offload::once(size, || renamed(storage, &stored, &stored))?,
                None => return Err(Failure::new(format!("it is stored in {version}; add that version again"))),
            };
            if !lost.is_empty() {
                return Ok(Migrated::Lossy(stored, lost));
            }
            object = converted;
        }
        let mut result = offload::once(size, || moved.applied_to(&object));
        if result.is_none() {
            let served = if is_old { object.clone() } else { read(kind, &value)? };
            moved = managers::find(kind, &served, &original).await.map_err(because(UNMOVABLE))?;
            result = offload::once(size, || moved.applied_to(&object));
        }
        let object = result.ok_or_else(|| Failure::new("its managedFields are malformed"))?;
        if object == stored {
            return Ok(Migrated::Current);
        }
        let (meta, resource) = (Meta::of(&object), GvrRef::new(&kind.group, &storage.version, &kind.plural));
        let path = format!("{}/{}", collection(resource, meta.namespace()), segment(meta.name()));
        match client.update_in_store(&path, &object, lister.replace_stored(&value, &object)).await {
            Ok(()) if is_old => return Ok(Migrated::Rewritten),
            Ok(()) => return Ok(Migrated::Current),
            Err(status) if status.is_conflict() && !lister.is_outdated() => {}
            Err(status) => return Err(because("its write failed")(status)),
        }
        let page = lister.stored_page(Some(value.key.to_string()), 1).await.map_err(Status::internal_error);
        let page = page.map_err(because("the store failed"))?;
        match page.items.into_iter().find(|found| found.key == value.key) {
            Some(newer) => value = newer,
            None => return Ok(Migrated::Current),
        }
    }
    Ok(Migrated::Contended)
}

/// Returns what readers of a value's own version see, without the resourceVersion.
fn read(kind: &StoredKind, value: &KeyValue) -> Result<Value, Failure> {
    offload::once(unpacked_size(&value.value), || {
        let json = kind.lister.served_json(value).map_err(|error| Status::unknown_error(error.0))?;
        let mut object = kind.lister.decode(&json)?;
        object.remove_at(&["metadata", "resourceVersion"]);
        Ok(object)
    })
    .map_err(because(UNREADABLE))
}

/// Like [`convert`], without a webhook.
fn renamed(storage: &Resource, stored: &Value, read: &Value) -> Result<(Value, BTreeSet<String>), Failure> {
    let mut object = read.clone();
    object.set(&["apiVersion"], storage.api_version());
    schema::prune_converted(&storage.schema, &mut object);
    schema::try_apply_defaults(&storage.schema, &mut object).map_err(|_| Failure::new("its defaults are too large"))?;
    let lost = lost_fields(stored, &object);
    Ok((object, lost))
}

/// Returns an object in the storage version, with its defaults, and the fields that it loses there.
async fn convert(
    kind: &StoredKind,
    own: &Resource,
    stored: &Value,
    read: &Value,
    size: usize,
) -> Result<(Value, BTreeSet<String>), Failure> {
    let storage = &kind.lister.row;
    let Some(Converter::Remote(webhook)) = &own.conversion else {
        let (converted, lost) = offload::once(size, || renamed(storage, stored, read))?;
        // An operator may add its webhook only once it runs, and that would never see a rewritten object.
        // CEL rules can make the smallest object slow.
        let features = &kind.lister.settings().features;
        if lost.is_empty()
            && let Some(error) = offload::once(usize::MAX, || new_error((own, read), (storage, &converted), features))
        {
            let summary = format!("without a conversion webhook, it would be invalid in {}", storage.version);
            return Err(Failure { summary, detail: error.to_string() });
        }
        return Ok((converted, lost));
    };
    let trips = round_trip(&**webhook, &[(stored.clone(), read.clone())], own, storage, size).await;
    let mut trips = trips.map_err(because("conversion webhook failed"))?;
    let RoundTrip { converted, mut lost, .. } = trips.pop().expect("each object has a result");
    lost.extend(offload::once(size, || lost_fields(stored, read)));
    Ok((converted, lost))
}
