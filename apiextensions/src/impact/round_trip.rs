//! Converts objects to another version and back through a webhook, for protection and for the migration.
//!
//! Only the way back can tell whether a field was moved or dropped.

use std::collections::BTreeSet;

use apimachinery::{Value, meta::status::Status, schema};
use generic_server::offload;
use registry::resource::{RemoteConversion, Resource};

use super::{
    loss::{find_pruned_zeros, lost_on_round_trip},
    omitted,
};

/// What becomes of an object in another version.
pub struct RoundTrip {
    /// The object in that version, pruned and defaulted.
    pub converted: Value,
    /// The fields that do not come back, with `[*]` for the items of a list.
    pub lost: BTreeSet<String>,
}

/// Converts objects from their own version to another and back. Each is given as it is stored and as it is read, and
/// `size` is their length in bytes. Fields that their own version hides already are not reported.
///
/// # Errors
/// The webhook fails, or the defaults make an object too large.
#[boxed::future]
pub async fn round_trip(
    webhook: &dyn RemoteConversion,
    objects: &[(Value, Value)],
    own: &Resource,
    other: &Resource,
    size: usize,
) -> Result<Vec<RoundTrip>, Status> {
    let read = objects.iter().map(|(_, read)| read.clone()).collect();
    let returned = webhook.probe(read, &other.api_version()).await?;
    let converted = offload::once(size, || {
        returned.iter().map(|object| defaulted(other, pruned(other, object))).collect::<Result<Vec<_>, _>>()
    })?;
    let back = webhook.probe(converted.clone(), &own.api_version()).await?;
    // A second trip, on which no schema acts, shows what the webhook itself omits.
    let bare =
        if converted == returned { back.clone() } else { webhook.probe(returned.clone(), &own.api_version()).await? };
    let dropped = omitted::dropped_zeros(webhook, objects, &back, own, other, size).await;
    let judge = |(i, converted): (usize, Value)| {
        let (stored, read) = &objects[i];
        let mut declared = returned[i].clone();
        schema::prune(&other.schema, &mut declared);
        let mut zeros = Vec::new();
        find_pruned_zeros(&returned[i], Some(&declared), &mut zeros);
        let lost = |before: &Value, after: &Value| lost_on_round_trip(&own.schema, before, &bare[i], after, &zeros);
        let back = pruned(own, &back[i]);
        let on_read = lost(&pruned(own, stored), &back);
        // The next write through the object's own version adds that version's defaults.
        let on_write = lost(read, &defaulted(own, back)?);
        Ok(RoundTrip { converted, lost: &(&on_read | &on_write) | &dropped[i] })
    };
    offload::once(size, || converted.into_iter().enumerate().map(judge).collect())
}

fn pruned(row: &Resource, object: &Value) -> Value {
    let mut object = object.clone();
    schema::prune_converted(&row.schema, &mut object);
    object
}

fn defaulted(row: &Resource, mut object: Value) -> Result<Value, Status> {
    schema::try_apply_defaults(&row.schema, &mut object).map_err(Status::request_entity_too_large)?;
    Ok(object)
}
