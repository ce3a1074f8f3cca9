//! Finds what objects lose in the versions that only a conversion webhook reaches.
//!
//! Only the way there and back can tell whether a field was moved or dropped.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    Str, Value,
    meta::{kind_of, status::Status},
    schema,
};
use generic_server::offload;
use registry::resource::{RemoteConversion, Resource};

use super::{CrdChange, Effect, EffectKind, conformed};
use crate::impact::{loss::lost_by_webhook, lost_fields};

/// The lost fields of each object in a batch.
type Losses = Vec<BTreeSet<String>>;

impl CrdChange {
    /// Replaces each [`EffectKind::NeedsWebhook`] of these stored objects with the fields that are lost in that version.
    ///
    /// # Errors
    /// The webhook of the changed CRD fails.
    pub(crate) async fn ask_webhook(
        &self,
        webhook: &dyn RemoteConversion,
        judged: &mut [(Value, Vec<Effect>)],
    ) -> Result<(), Status> {
        let mut trips: BTreeMap<(Str, Str), Vec<usize>> = BTreeMap::new();
        for (place, (stored, effects)) in judged.iter_mut().enumerate() {
            for effect in effects.extract_if(.., |effect| effect.kind == EffectKind::NeedsWebhook) {
                trips.entry((kind_of(stored).version, effect.version)).or_default().push(place);
            }
        }
        for ((own, other), places) in trips {
            let stored: Vec<Value> = places.iter().map(|place| judged[*place].0.clone()).collect();
            let kind = if other == self.new.storage { EffectKind::Lost } else { EffectKind::LostThrough };
            let losses = self.newly_lost(webhook, &stored, &own, &other).await?;
            for (place, lost) in places.into_iter().zip(losses) {
                judged[place].1.extend(lost.into_iter().map(|field| Effect::new(kind, &other, field)));
            }
        }
        Ok(())
    }

    /// Leaves out what the same writes would have erased before the change.
    async fn newly_lost(
        &self,
        webhook: &dyn RemoteConversion,
        stored: &[Value],
        own: &Str,
        other: &Str,
    ) -> Result<Losses, Status> {
        let own = &self.new.rows[own];
        let lost = round_trip(webhook, stored, own, &self.new.rows[other]).await?;
        let Some(old) = &self.old else { return Ok(lost) };
        let had_role = *other == old.storage || *other != self.new.storage && old.served.contains(other);
        if !had_role || lost.iter().all(BTreeSet::is_empty) {
            return Ok(lost);
        }
        let earlier = if old.has_webhook {
            round_trip(webhook, stored, own, &old.rows[other]).await?
        } else {
            each(stored, |stored| lost_fields(stored, &old.converted(stored, other)))
        };
        Ok(lost.iter().zip(&earlier).map(|(lost, earlier)| lost - earlier).collect())
    }
}

/// Converts objects from their own version to another and back.
async fn round_trip(
    webhook: &dyn RemoteConversion,
    stored: &[Value],
    own: &Resource,
    other: &Resource,
) -> Result<Losses, Status> {
    let read = each(stored, |object| conformed(own, object.clone()));
    let bare = each(&webhook.convert_unpruned(read, &other.api_version()).await?, |object| pruned(other, object));
    let defaulted = each(&bare, |object| conformed(other, object.clone()));
    let has_defaults = bare != defaulted;
    let back = webhook.convert(defaulted, &own.api_version()).await?;
    let bare_back = if has_defaults { webhook.convert(bare, &own.api_version()).await? } else { back.clone() };
    Ok(each(stored.iter().zip(bare_back).zip(back), |((stored, bare), back)| {
        lost_by_webhook(&own.schema, &pruned(own, stored), &bare, &conformed(own, back))
    }))
}

fn pruned(row: &Resource, object: &Value) -> Value {
    let mut object = object.clone();
    schema::prune_converted(&row.schema, &mut object);
    object
}

/// Maps a batch off the reactor.
fn each<I: IntoIterator, T>(batch: I, map: impl Fn(I::Item) -> T) -> Vec<T> {
    offload::once(usize::MAX, || batch.into_iter().map(map).collect())
}
