//! Replays past changes for watches that start at an old revision or have fallen behind.

use std::sync::Arc;

use storage::Event as StoreEvent;

use super::Shared;
use crate::{
    error::Refusal,
    key::{StoreKey, parse_store_key},
    proto::{Event, KeyValue, event::EventType},
    record::Version,
    state::State,
    txn::key_value,
    window::Group,
};

/// The number of records per read, unless one revision has more.
const CHUNK: usize = 512;

/// A batch of changes starting at a revision.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The changes, by revision.
    pub(crate) groups: Vec<Arc<Group>>,
    /// The first revision not covered by this batch.
    pub(crate) next: i64,
}

/// Reads one batch of changes, starting at a revision. Fails with [`Refusal::Compacted`].
pub(super) async fn replay(shared: &Arc<Shared>, from: i64) -> Result<Replay, Refusal> {
    let state = shared.state.load_full();
    if from < state.compacted {
        return Err(Refusal::Compacted);
    }
    if from > state.revision {
        return Ok(Replay { groups: Vec::new(), next: from });
    }
    if let Ok(groups) = shared.window.after(from - 1) {
        let next = groups.last().map_or(from, |last| last.revision + 1);
        return Ok(Replay { groups, next });
    }
    let Some(position) = state.position_of(from) else {
        return Ok(Replay { groups: Vec::new(), next: state.revision + 1 });
    };
    let mut most = CHUNK;
    loop {
        let part = shared.store.log_after(position - 1, most).await?;
        if from < shared.state.load().compacted {
            // Some records may have been compacted during the read.
            return Err(Refusal::Compacted);
        }
        let upto = part.last.unwrap_or(state.position);
        let mut groups = groups(shared, &state, part.events)?;
        groups.retain(|group| is_whole(&state, group.revision, upto));
        match groups.last().map(|last| last.revision + 1) {
            Some(next) => return Ok(Replay { groups: groups.into_iter().map(Arc::new).collect(), next }),
            None if upto >= state.position => return Ok(Replay { groups: Vec::new(), next: state.revision + 1 }),
            None => most *= 4,
        }
    }
}

/// Returns whether reading up to a position covers a whole revision.
fn is_whole(state: &State, revision: i64, upto: u64) -> bool {
    revision <= state.revision
        && (upto >= state.position || state.position_of(revision + 1).is_some_and(|next| next <= upto + 1))
}

fn groups(shared: &Shared, state: &State, events: Vec<StoreEvent>) -> Result<Vec<Group>, Refusal> {
    let mut groups: Vec<Group> = Vec::new();
    for stored in events {
        let (Some(StoreKey::Key(key)), Some(value)) = (parse_store_key(&stored.key), &stored.value) else { continue };
        let (version, value) = Version::decode(stored.revision, value).ok_or(Refusal::Corrupt)?;
        let previous = stored.previous.as_ref().and_then(|previous| Version::decode(0, &previous.value));
        let prev_kv = match previous.filter(|(version, _)| version.exists()) {
            // An earlier write in the same revision is not the previous value.
            Some((previous, _)) if previous.revision == version.revision => {
                shared.before(state, &key, version.revision)?
            }
            previous => previous.map(|(version, value)| key_value(key.clone(), &version, value)),
        };
        let event = event(key_value(key, &version, value), version.exists(), prev_kv);
        match groups.last_mut() {
            Some(group) if group.revision == version.revision => group.events.push(event),
            _ => groups.push(Group { revision: version.revision, events: vec![event] }),
        }
    }
    Ok(groups)
}

/// Builds a watch event.
pub(super) fn event(kv: KeyValue, is_put: bool, prev_kv: Option<KeyValue>) -> Event {
    let r#type = if is_put { EventType::Put } else { EventType::Delete } as i32;
    // A deleted key carries only the revision of its deletion.
    let kv = if is_put { kv } else { KeyValue { key: kv.key, mod_revision: kv.mod_revision, ..KeyValue::default() } };
    Event { r#type, kv: Some(kv), prev_kv }
}
