//! Revisions that a store skips when it starts from a snapshot.
//!
//! The store that the snapshot came from went on writing, and clients still hold those revisions. The new store never
//! issues them, so none passes a precondition, and it answers reads and watches at them as if they were compacted.

use std::{
    ops::Range,
    time::{SystemTime, UNIX_EPOCH},
};

use redb::{ReadableTable, Table};

use super::{data_dir::in_table, format::STATE_GAP};
use crate::{Error, Revision};

/// The least number of revisions skipped if the clock is of no use.
const BLIND: Revision = 1 << 32;

/// Returns the revisions to skip after a snapshot's newest. The end is the new store's first revision.
///
/// Nothing records how far the original got, or any other store that started from the snapshot. But no store writes a
/// million times a second, so the time in microseconds is beyond all of them. It fits a double until the year 2255.
pub(crate) fn after(newest: Revision, now: SystemTime) -> Range<Revision> {
    let now = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros().try_into().unwrap_or(0));
    newest + 1..if now > newest.max(BLIND) { now } else { newest + BLIND + now % BLIND }
}

/// Adds a gap to the state table.
pub(crate) fn write(state: &mut Table<'_, &'static str, u64>, gap: &Range<Revision>) -> Result<(), Error> {
    let inserted = state.insert(format!("{STATE_GAP}{}", gap.start).as_str(), gap.end);
    inserted.map(drop).map_err(|error| in_table("state", error))
}

/// Reads the gaps from the state table.
pub(crate) fn read(state: &impl ReadableTable<&'static str, u64>) -> Result<Vec<Range<Revision>>, Error> {
    let mut gaps = Vec::new();
    for entry in state.iter().map_err(|error| in_table("state", error))? {
        let (name, end) = entry.map_err(|error| in_table("state", error))?;
        if let Some(start) = name.value().strip_prefix(STATE_GAP) {
            gaps.push(start.parse().map_err(|_| Error::Corrupt("table state: a gap is damaged".into()))?..end.value());
        }
    }
    Ok(gaps)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn gap_ends_ahead_whatever_the_clock_says() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let now = 1_800_000_000_000_000;
        assert_eq!(after(77, at(1_800_000_000)), 78..now);
        assert!(after(77, at(1)).end > 77 + BLIND, "a clock that was never set");
        assert!(after(now, at(1_700_000_000)).end >= now + BLIND, "a clock that is behind");
    }
}
