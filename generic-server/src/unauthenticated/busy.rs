//! The budget of the unauthenticated connections that have open requests or unsent responses.

use std::{collections::HashMap, sync::Arc};

use platform::capacity;
use tokio::time::Instant;

use super::{Eviction, GRACE};

/// The budget in bytes, if the process has sixteen times as much memory.
const MAX_BYTES: u64 = 64 << 20;
const MIN_BYTES: u64 = 16 << 20;

pub(super) fn budget() -> usize {
    capacity::memory().map_or(MAX_BYTES, |bytes| (bytes / 16).clamp(MIN_BYTES, MAX_BYTES)) as usize
}

#[derive(Debug, Default)]
pub(super) struct BusyConnections {
    pub(super) bytes: usize,
    connections: HashMap<u64, Busy>,
}

#[derive(Debug)]
struct Busy {
    bytes: usize,
    /// When it last had nothing to answer.
    since: Instant,
    eviction: Arc<Eviction>,
}

impl BusyConnections {
    pub(super) fn set(&mut self, id: u64, bytes: usize, eviction: &Arc<Eviction>) {
        let new = || Busy { bytes: 0, since: Instant::now(), eviction: eviction.clone() };
        let busy = self.connections.entry(id).or_insert_with(new);
        self.bytes = self.bytes - busy.bytes + bytes;
        busy.bytes = bytes;
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.connections.contains_key(&id)
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.bytes -= self.connections.remove(&id).map_or(0, |busy| busy.bytes);
    }

    /// Returns the connection to evict, if they exceed the budget: the one that has held the most for the longest. By
    /// size alone, a flood of small connections would displace a newcomer, and by age alone, a single large one would.
    pub(super) fn excess(&self) -> Option<(u64, Arc<Eviction>)> {
        if self.bytes <= budget() {
            return None;
        }
        let now = Instant::now();
        let weight = |busy: &Busy| busy.bytes as u128 * (now - busy.since + GRACE).as_millis();
        let (id, busy) = self.connections.iter().max_by_key(|(_, busy)| weight(busy))?;
        Some((*id, busy.eviction.clone()))
    }
}
