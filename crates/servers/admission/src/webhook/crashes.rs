//! Tells a webhook that has crashed from one that refuses bad objects. Both deny writes with code 500, as
//! controller-runtime does after a panic, but only the second has other answers too.

use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher as _,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Instant,
};

use apimachinery::{
    Str, Value,
    meta::{Meta, OwnerReference},
};
use histograms::recent::RETENTION;
use parking_lot::Mutex;
use registry::admission::{Attributes, Operation};

/// The objects that a healthy webhook may deny with a 5xx in a row.
const TOLERATED: usize = 5;

/// A group, a resource, a subresource and an operation. One handler may crash while the webhook's others work.
type Key = (Str, Str, Str, Operation);

/// One webhook's unbroken runs of denials with a 5xx.
#[derive(Default)]
pub(super) struct Crashes {
    streaks: Mutex<HashMap<Key, Streak>>,
    /// Until it has admitted something, nothing suggests that an object is at fault, so retries count too.
    has_admitted: AtomicBool,
}

struct Streak {
    count: u64,
    /// The hashes of the first objects.
    objects: HashSet<u64>,
    last: Instant,
}

impl Crashes {
    /// Records a denial with a 5xx.
    pub(super) fn extend(&self, a: &Attributes<'_>, object: &Value) {
        let key = key(a);
        let mut streaks = self.streaks.lock();
        streaks.retain(|_, streak| streak.last.elapsed() < RETENTION);
        let (count, mut objects) =
            streaks.remove(&key).map(|streak| (streak.count, streak.objects)).unwrap_or_default();
        if objects.len() <= TOLERATED {
            // A controller's retries have a new name each.
            let name = Meta::of(object).controller().map_or(a.name, OwnerReference::uid);
            let attempt = (name.is_empty() || !self.has_admitted.load(Relaxed)).then_some(count);
            objects.insert(streaks.hasher().hash_one((a.namespace, name, attempt)));
        }
        streaks.insert(key, Streak { count: count + 1, objects, last: Instant::now() });
    }

    /// Records any other verdict.
    pub(super) fn end(&self, a: &Attributes<'_>, is_admitted: bool) {
        self.has_admitted.fetch_or(is_admitted, Relaxed);
        let mut streaks = self.streaks.lock();
        if !streaks.is_empty() {
            streaks.remove(&key(a));
        }
    }

    /// Describes the longest recent run, if it is too long.
    pub(super) fn describe(&self) -> Option<String> {
        let streaks = self.streaks.lock();
        let crashes = streaks.iter().filter(|(_, it)| it.objects.len() > TOLERATED && it.last.elapsed() < RETENTION);
        let ((_, resource, _, operation), Streak { count, .. }) = crashes.max_by_key(|(_, it)| it.count)?;
        let operation = operation.name();
        Some(format!("It has denied the last {count} requests to {operation} {resource} with a 5xx code."))
    }
}

fn key(a: &Attributes<'_>) -> Key {
    (a.row.group.clone(), a.row.plural.clone(), a.subresource.into(), a.operation)
}
