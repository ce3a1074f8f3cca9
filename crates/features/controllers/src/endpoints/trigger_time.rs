//! Computes the trigger time of an endpoints update: the earliest service or pod change since the last sync.

use std::collections::HashMap;

use apimachinery::{
    Str,
    meta::{TimeForm, Timestamp},
};
use parking_lot::Mutex;

use super::{pod::Pod, service::Service};
use crate::objects::Key;

/// The last observed state of each service.
#[derive(Default)]
pub(super) struct TriggerTimes(Mutex<HashMap<Key, Seen>>);

#[derive(Default)]
struct Seen {
    service: Option<Timestamp>,
    pods: HashMap<Str, Timestamp>,
}

impl TriggerTimes {
    /// Returns the time of the change that triggered a sync, or the creation time of a newly seen service.
    pub(super) fn at_sync(&self, key: &Key, service: &Service, pods: &[Pod]) -> Option<Timestamp> {
        let made = service.made_at();
        let since = pods.iter().filter_map(|pod| Some((pod.name().clone(), pod.ready_since()?)));
        let now = Seen { service: made, pods: since.collect() };
        let before = self.0.lock().remove(key);
        let time = match &before {
            None => made,
            Some(before) => {
                let changed = |(name, time): (&Str, &Timestamp)| {
                    before.pods.get(name).is_none_or(|seen| time > seen).then_some(*time)
                };
                let pods = now.pods.iter().filter_map(changed);
                pods.chain(made.filter(|made| before.service.is_none_or(|seen| *made > seen))).min()
            }
        };
        self.0.lock().insert(key.clone(), now);
        time
    }

    pub(super) fn forget(&self, key: &Key) {
        self.0.lock().remove(key);
    }
}

/// Parses an object's timestamp.
pub(super) fn parse(text: &str) -> Option<Timestamp> {
    Timestamp::parse(text, TimeForm::Seconds).ok()
}

/// Formats the annotation value.
pub(super) fn written(time: Timestamp) -> String {
    time.text(TimeForm::Seconds)
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn the_earliest_change_since_the_last_sync_counts() {
        let at = |seconds: i64| written(Timestamp::new(seconds, 0));
        let service = Service(object! { "metadata" => object! { "creationTimestamp" => at(100) } });
        let pod = |name: &str, since: i64| {
            let ready = object! { "type" => "Ready", "status" => "True", "lastTransitionTime" => at(since) };
            Pod::of(
                &object! { "metadata" => object! { "name" => name }, "status" => object! { "conditions" => array![ready] } },
            )
        };
        let (times, key) = (TriggerTimes::default(), Key { namespace: "n".into(), name: "s".into() });
        let check = |pods: &[Pod], expect: Option<i64>| {
            assert_eq!(times.at_sync(&key, &service, pods).map(Timestamp::seconds), expect);
        };
        check(&[pod("a", 200)], Some(100));
        check(&[pod("a", 200)], None);
        check(&[pod("a", 210), pod("b", 205)], Some(205));
        check(&[pod("b", 205)], None);
        times.forget(&key);
        check(&[pod("b", 205)], Some(100));
    }
}
