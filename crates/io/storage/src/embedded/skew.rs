//! Corrects the write times that a run with a wrong clock has left.
//!
//! The current clock is trusted, and so is the longest series of stored times that is in order and not in the future.
//! Any other write counts as made with the next trusted one, or at startup. Nothing is rewritten, so if it is the
//! current clock that is wrong, the next start finds the times as they were.

use std::ops::RangeInclusive;

use redb::{Database, ReadableDatabase};

use super::{
    clock::{Clock, written_micros},
    data_dir::Loaded,
    disk::failed,
    memtable::Memtable,
    read::View,
    times::Records,
};
use crate::{Error, Revision};

/// How far the stored times may be ahead without a warning, in microseconds.
const TOLERANCE: u64 = 60_000_000;

/// The revisions whose stored times are wrong, in order, with the times to use instead, in microseconds.
#[derive(Debug, Default)]
pub(crate) struct Corrections(Vec<(RangeInclusive<Revision>, u64)>);

/// Finds the wrong times, and limits the keys that were written in the future to their TTL from now.
pub(crate) fn correct(
    loaded: &mut Loaded,
    database: &Database,
    memtable: &Memtable,
    clock: &Clock,
) -> Result<Corrections, Error> {
    let (now, steady) = (clock.wall(), clock.now());
    if loaded.is_ordered && loaded.newest <= now {
        return Ok(Corrections::default());
    }
    if loaded.newest > now + TOLERANCE {
        let seconds = (loaded.newest - now) / 1_000_000;
        tracing::warn!(seconds, "the store has writes from the future: the system clock is behind, or was ahead");
    }
    let view = View { memtable: memtable.clone(), read: database.begin_read().map_err(failed)? };
    let mut times = Vec::new();
    Records::open(&view)?.each(0, |revision, record| {
        times.push((revision, written_micros(record.written)));
        if let Some(lifetime) = record.lifetime.filter(|lifetime| lifetime.written > steady)
            && let Some(found) = loaded.index.latest(record.key).filter(|found| found.revision == revision)
        {
            loaded.index.expire_by(found, lifetime.as_of(steady).deadline());
        }
        true
    })?;
    Ok(Corrections::of(&times, now))
}

impl Corrections {
    fn of(times: &[(Revision, u64)], now: u64) -> Corrections {
        // For each length, the series that ends earliest; and for each write, its predecessor in a series.
        let (mut ends, mut before) = (Vec::<usize>::new(), vec![None; times.len()]);
        for (at, (_, time)) in times.iter().enumerate().filter(|(_, (_, time))| *time <= now) {
            let length = ends.partition_point(|end| times[*end].1 <= *time);
            before[at] = ends[..length].last().copied();
            match ends.get_mut(length) {
                Some(end) => *end = at,
                None => ends.push(at),
            }
        }
        let (mut trusted, mut end, mut time, mut ranges) = (ends.last().copied(), times.len(), now, Vec::new());
        loop {
            let start = trusted.map_or(0, |at| at + 1);
            if start < end {
                ranges.push((times[start].0..=times[end - 1].0, time));
            }
            let Some(at) = trusted else { break };
            (trusted, end, time) = (before[at], at, times[at].1);
        }
        ranges.reverse();
        Corrections(ranges)
    }

    /// Returns the time of a revision that was stored with the time `written`.
    pub(crate) fn time(&self, revision: Revision, written: u64) -> u64 {
        let next = self.0.get(self.0.partition_point(|(range, _)| *range.end() < revision));
        next.filter(|(range, _)| range.contains(&revision)).map_or(written, |(_, time)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outliers_take_the_next_trusted_time() {
        let check = |stored: &[u64], now: u64, expect: &[u64]| {
            let times: Vec<(Revision, u64)> = (2..).zip(stored.iter().copied()).collect();
            let corrections = Corrections::of(&times, now);
            let found: Vec<u64> = times.iter().map(|(revision, time)| corrections.time(*revision, *time)).collect();
            assert_eq!(found, expect, "{stored:?} at {now}");
        };
        check(&[0, 0, 10, 10, 11], 12, &[0, 0, 10, 10, 11]);
        check(&[10, 90, 91], 12, &[10, 12, 12]);
        check(&[10, 90, 91, 92, 13], 14, &[10, 13, 13, 13, 13]);
        check(&[10, 90, 13, 14, 95], 99, &[10, 13, 13, 14, 95]);
        check(&[10, 11, 12, 1, 2, 14], 15, &[10, 11, 12, 14, 14, 14]);
        check(&[10, 11], 1, &[1, 1]);
    }
}
