//! Deletes old chains in two steps. One is first marked as expired, so that no restore begins on it, and is deleted
//! when those that had begun have had time to download it. A restore therefore needs no permission to write.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;

use crate::{
    catalog::{Catalog, Chain},
    destination::Destination,
    encryption::Recipients,
    names::{ChainId, FORMAT, Name},
    time::Time,
};

/// The time between the two steps.
const GRACE: Duration = Duration::from_secs(3600);

/// Applies the retention to what precedes a chain whose base has just been read back.
pub(crate) fn apply(
    destination: &(dyn Destination + 'static),
    recipients: &Recipients,
    newest: ChainId,
    retention: Duration,
) -> Result<()> {
    let catalog = Catalog::read(destination, &format!("v{FORMAT}"))?;
    let Plan { expire, delete } = plan(&catalog, newest, Time::now(), retention);
    for chain in expire {
        destination.upload_bytes(&Name::Expired(chain, Time::now()).to_string(), &recipients.encrypt(&[])?)?;
    }
    let mut batches = delete.iter().filter(|names| !names.is_empty());
    batches.try_for_each(|names| destination.delete(names.iter().map(Name::to_string).collect()))
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) expire: Vec<ChainId>,
    /// Batches, in an order that may be interrupted anywhere.
    pub(crate) delete: Vec<Vec<Name>>,
}

pub(crate) fn plan(catalog: &Catalog, newest: ChainId, now: Time, retention: Duration) -> Plan {
    // A server that was restored or copied leaves alone what another may still need.
    let forks =
        catalog.heads().into_iter().filter(|id| *id != newest.generation && id.store == newest.generation.store);
    let shared: BTreeSet<_> = forks.flat_map(|id| catalog.lineage(id)).map(|(id, _)| id).collect();
    let is_own = |id| id == newest.generation || !shared.contains(&id);
    let lineage = catalog.lineage(newest.generation);
    let own: Vec<_> = lineage.take_while(|(id, _)| id.store == newest.generation.store && is_own(*id)).collect();
    let is_due = |chain: &Chain| chain.expired.iter().any(|time| now.since(*time) >= GRACE);
    let chains = own.iter().flat_map(|(_, generation)| generation.chains.values().rev());
    let (mut plan, mut is_superseded, mut fewest) = (Plan::default(), false, u64::MAX);
    let mut keys = BTreeSet::new();
    for chain in chains.skip_while(|chain| chain.id != newest) {
        let base = chain.base.map(|(base, _)| base);
        if is_due(chain) {
            plan.delete.push(chain.objects().map(|(name, _)| name).collect());
            plan.delete.push(chain.expired.iter().map(|time| Name::Expired(chain.id, *time)).collect());
        } else if !chain.expired.is_empty() {
            continue;
        } else if is_superseded && base.is_none_or(|base| base.unreadable >= fewest && keys.contains(&base.keys)) {
            plan.expire.push(chain.id);
        } else if let Some(base) = base {
            is_superseded |= now.since(base.moment.time) >= retention;
            keys.insert(base.keys);
            fewest = fewest.min(base.unreadable);
        }
    }
    // An empty generation stays while it links two others.
    let has_ancestors = catalog.lineage(newest.generation).count() > own.len();
    let emptied = own.iter().skip(1).rev().take_while(|(_, it)| !has_ancestors && it.chains.values().all(is_due));
    plan.delete.extend(emptied.filter_map(|(id, generation)| Some(vec![Name::Parent(*id, generation.parent?)])));
    plan
}
