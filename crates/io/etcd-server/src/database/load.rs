//! Rebuilds the in-memory state from the store's log at startup.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use storage::{Error, Event, Store as _, embedded::Embedded};

use crate::{
    key::{StoreKey, meta_key, parse_store_key},
    lease::Leases,
    record::Version,
    state::State,
};

/// The number of records per read.
const CHUNK: usize = 4096;

/// The names of database-wide metadata records.
pub(super) const COMPACTED: &str = "compacted";
const CLUSTER: &str = "cluster";
const MEMBER: &str = "member";
const ALARM: &str = "alarm.";

/// The state loaded from the store.
pub(super) struct Loaded {
    pub(super) state: State,
    pub(super) leases: Leases,
    pub(super) alarms: BTreeSet<i32>,
    /// Keys with versions that compaction to a given revision may drop, in ascending revision order.
    pub(super) superseded: VecDeque<(i64, Bytes)>,
    pub(super) cluster: u64,
    pub(super) member: u64,
}

/// Returns the record name of an alarm.
pub(super) fn alarm_name(alarm: i32) -> String {
    format!("{ALARM}{alarm}")
}

/// Reads the store's log. Assigns unique IDs to a new store.
pub(super) async fn load(store: &Arc<Embedded>) -> Result<Loaded, Error> {
    let (mut state, mut leases, mut meta) = (State::new(0), Leases::default(), HashMap::<String, Bytes>::new());
    let mut after = 0;
    loop {
        let part = store.log_after(after, CHUNK).await?;
        for event in &part.events {
            take(event, &mut state, &mut leases, &mut meta)?;
        }
        match part.last {
            Some(last) => after = last,
            None => break,
        }
    }
    let number = |name: &str| meta.get(name).and_then(|bytes| Some(u64::from_le_bytes(bytes[..].try_into().ok()?)));
    let (cluster, member) = match (number(CLUSTER), number(MEMBER)) {
        (Some(cluster), Some(member)) => (cluster, member),
        _ => name_store(store).await?,
    };
    state.position = store.revision().await?;
    let mut superseded: Vec<(i64, Bytes)> = state.superseded().collect();
    superseded.sort();
    let mut superseded = VecDeque::from(superseded);
    if let Some(compacted) = number(COMPACTED).map(|number| number as i64) {
        state.revision = state.revision.max(compacted);
        let gone = superseded.partition_point(|(revision, _)| *revision <= compacted);
        let position = state.compaction_position(compacted);
        state.compact(compacted, superseded.drain(..gone).map(|(_, key)| key));
        // The previous run may have exited before compacting the store.
        store.compact(position).await?;
    }
    for (key, version) in state.range(&crate::key::KeyRange::From(Bytes::new()), i64::MAX) {
        leases.attach(version.lease, key);
    }
    leases.restart(Instant::now());
    let alarms = meta.keys().filter_map(|name| name.strip_prefix(ALARM)?.parse().ok()).collect();
    Ok(Loaded { state, leases, alarms, superseded, cluster, member })
}

fn take(event: &Event, state: &mut State, leases: &mut Leases, meta: &mut HashMap<String, Bytes>) -> Result<(), Error> {
    let damaged = || Error::Corrupt(format!("{:?} of revision {} is no record of etcd's", event.key, event.revision));
    match (parse_store_key(&event.key).ok_or_else(damaged)?, &event.value) {
        (StoreKey::Key(key), Some(stored)) => {
            let (version, _) = Version::decode(event.revision, stored).ok_or_else(damaged)?;
            state.write(&key, version);
        }
        // An earlier record already covered this deletion.
        (StoreKey::Key(_), None) => {}
        (StoreKey::Lease(id), Some(stored)) => {
            let ttl = stored[..].try_into().map(i64::from_le_bytes).map_err(|_| damaged())?;
            leases.add(id, ttl, Instant::now());
        }
        (StoreKey::Lease(id), None) => leases.remove(id),
        (StoreKey::Meta(name), Some(stored)) => drop(meta.insert(name, stored.clone())),
        (StoreKey::Meta(name), None) => drop(meta.remove(&name)),
    }
    Ok(())
}

/// Assigns cluster and member IDs to a new store.
async fn name_store(store: &Embedded) -> Result<(u64, u64), Error> {
    let (cluster, member) = (rand::random_range(1..=u64::MAX), rand::random_range(1..=u64::MAX));
    let write = |name, number: u64| (meta_key(name), Some(Bytes::copy_from_slice(&number.to_le_bytes())));
    store.write_all(vec![write(CLUSTER, cluster), write(MEMBER, member)]).await?;
    Ok((cluster, member))
}
