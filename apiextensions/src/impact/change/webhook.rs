//! Finds what objects lose in the versions that only a conversion webhook reaches.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apimachinery::{
    Str, Value,
    meta::{kind_of, status::Status},
};
use generic_server::offload;
use registry::resource::{RemoteConversion, Resource};

use super::{CrdChange, Effect, EffectKind, conformed};
use crate::impact::{lost_fields, round_trip};

/// The lost fields of each object in a batch.
type Losses = Vec<BTreeSet<String>>;

/// The conversion webhooks of a CRD before and after a change.
pub(crate) struct Webhooks {
    pub(crate) old: Option<Arc<dyn RemoteConversion>>,
    pub(crate) new: Arc<dyn RemoteConversion>,
}

impl CrdChange {
    /// Replaces each [`EffectKind::NeedsWebhook`] of these stored objects with the fields that are lost in that version.
    ///
    /// # Errors
    /// The webhook of the changed CRD fails.
    pub(crate) async fn ask_webhook(
        &self,
        webhooks: &Webhooks,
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
            let losses = self.newly_lost(webhooks, &stored, &own, &other).await?;
            for (place, lost) in places.into_iter().zip(losses) {
                judged[place].1.extend(lost.into_iter().map(|field| Effect::new(kind, &other, field)));
            }
        }
        Ok(())
    }

    /// Leaves out what the same writes would have erased before the change.
    async fn newly_lost(
        &self,
        webhooks: &Webhooks,
        stored: &[Value],
        own: &Str,
        other: &Str,
    ) -> Result<Losses, Status> {
        let own = &self.new.rows[own];
        let lost = lost_in(&*webhooks.new, stored, own, &self.new.rows[other]).await?;
        let Some(old) = &self.old else { return Ok(lost) };
        let had_role = *other == old.storage || *other != self.new.storage && old.served.contains(other);
        if !had_role || lost.iter().all(BTreeSet::is_empty) {
            return Ok(lost);
        }
        let earlier = if let Some(webhook) = &webhooks.old {
            let own = old.rows.get(&own.version).unwrap_or(own);
            // A webhook that fails lets no write erase anything.
            let Ok(earlier) = lost_in(&**webhook, stored, own, &old.rows[other]).await else { return Ok(lost) };
            earlier
        } else {
            each(stored, |stored| lost_fields(stored, &old.converted(stored, other)))
        };
        Ok(lost.iter().zip(&earlier).map(|(lost, earlier)| lost - earlier).collect())
    }
}

/// Returns what objects lose in another version than their own.
async fn lost_in(
    webhook: &dyn RemoteConversion,
    stored: &[Value],
    own: &Resource,
    other: &Resource,
) -> Result<Losses, Status> {
    let objects = each(stored, |object| (object.clone(), conformed(own, object.clone())));
    Ok(round_trip(webhook, &objects, own, other, usize::MAX).await?.into_iter().map(|trip| trip.lost).collect())
}

/// Maps a batch off the reactor.
fn each<I: IntoIterator, T>(batch: I, map: impl Fn(I::Item) -> T) -> Vec<T> {
    offload::once(usize::MAX, || batch.into_iter().map(map).collect())
}
