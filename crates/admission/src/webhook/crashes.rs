//! Tells a webhook that has crashed from one that refuses bad objects. Both deny writes with code 500, as
//! controller-runtime does after a panic, but only the second has other answers too.

use std::{collections::HashMap, sync::Mutex, time::Instant};

use apimachinery::Str;
use histograms::recent::RETENTION;
use registry::admission::{Attributes, Operation};
use thread_safe::lock;

/// The denials with a 5xx that a healthy webhook may give in a row, as in the alert `WebhookFailing`.
const TOLERATED: u64 = 5;

/// A group, a resource, a subresource and an operation. One handler may crash while the webhook's others work.
type Key = (Str, Str, Str, Operation);

/// One webhook's unbroken runs of denials with a 5xx.
#[derive(Default)]
pub(super) struct Crashes(Mutex<HashMap<Key, Streak>>);

struct Streak {
    count: u64,
    last: Instant,
    message: String,
}

impl Crashes {
    /// Records a denial with a 5xx.
    pub(super) fn extend(&self, a: &Attributes<'_>, message: &str) {
        let message = message.chars().take(800).collect();
        let key = key(a);
        let mut streaks = lock(&self.0);
        streaks.retain(|_, streak| streak.last.elapsed() < RETENTION);
        let count = streaks.get(&key).map_or(0, |streak| streak.count) + 1;
        streaks.insert(key, Streak { count, last: Instant::now(), message });
    }

    /// Records any other verdict.
    pub(super) fn end(&self, a: &Attributes<'_>) {
        let mut streaks = lock(&self.0);
        if !streaks.is_empty() {
            streaks.remove(&key(a));
        }
    }

    /// Describes the longest recent run, if it is too long.
    pub(super) fn describe(&self) -> Option<String> {
        let streaks = lock(&self.0);
        let crashes = streaks.iter().filter(|(_, it)| it.count > TOLERATED && it.last.elapsed() < RETENTION);
        let ((_, resource, _, operation), Streak { count, message, .. }) = crashes.max_by_key(|(_, it)| it.count)?;
        let operation = operation.name();
        Some(format!("It has denied the last {count} requests to {operation} {resource} with a 5xx code: {message}"))
    }
}

fn key(a: &Attributes<'_>) -> Key {
    (a.row.group.clone(), a.row.plural.clone(), a.subresource.into(), a.operation)
}
