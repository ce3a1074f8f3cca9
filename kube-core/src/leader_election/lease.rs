//! An observed lease, considered held while it changes often enough by this server's own clock.

use std::time::Duration;

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{TimeForm, Timestamp},
    object,
};
use storage::cache::Object;
use tokio::time::Instant;

use super::{Candidate, NAMESPACE};

/// A lease that was read.
pub(super) struct Lease {
    pub(super) value: Value,
    pub(super) revision: u64,
}

impl Lease {
    pub(super) fn read(object: &Object) -> Option<Self> {
        Some(Lease { value: json::decode(&object.json()).ok()?, revision: object.revision() })
    }

    fn holder(&self) -> &str {
        self.value.str_at(&["spec", "holderIdentity"]).unwrap_or_default()
    }

    fn duration(&self) -> i64 {
        self.value.at(&["spec", "leaseDurationSeconds"]).and_then(Value::as_i64).unwrap_or(0).max(0)
    }

    /// Returns whether the lease has expired by its own timestamps. Because of clock skew, this is trusted only for a
    /// lease not seen to be renewed.
    fn is_past(&self, clock: Timestamp) -> bool {
        let renewed = self.value.str_at(&["spec", "renewTime"]);
        let renewed = renewed.and_then(|text| Timestamp::parse(text, TimeForm::Micros).ok());
        renewed.is_none_or(|renewed| renewed.seconds().saturating_add(self.duration()) < clock.seconds())
    }
}

/// The last observed state of a lease.
#[derive(Default)]
pub(super) struct Seen {
    holder: Str,
    /// The revision and the spec. A restored etcd may use the revision for another holder.
    state: Option<(u64, Option<Value>)>,
    until: Option<Instant>,
}

impl Seen {
    /// Records the lease's current state.
    pub(super) fn look(&mut self, lease: Option<&Lease>, now: Instant, clock: Timestamp) {
        let Some(lease) = lease else {
            *self = Seen::default();
            return;
        };
        let state = Some((lease.revision, lease.value.get("spec").cloned()));
        if state == self.state {
            return;
        }
        let is_first = self.state.is_none();
        let free = lease.holder().is_empty() || is_first && lease.is_past(clock);
        let duration = Duration::from_secs(lease.duration().unsigned_abs());
        let until = now.checked_add(duration).filter(|_| !free);
        *self = Seen { holder: lease.holder().into(), state, until };
    }

    /// Returns when the lease expires unless renewed.
    pub(super) fn held_until(&self) -> Option<Instant> {
        self.until
    }

    pub(super) fn holder(&self) -> &str {
        &self.holder
    }
}

/// Returns the lease as acquired or renewed by a candidate.
pub(super) fn held_by(candidate: &Candidate, current: Option<Lease>) -> Value {
    let new = || {
        object! {
            "kind" => "Lease", "apiVersion" => "coordination.k8s.io/v1",
            "metadata" => object! { "name" => candidate.lease, "namespace" => NAMESPACE },
        }
    };
    let mut lease = current.map_or_else(new, |current| current.value);
    let (identity, now) = (candidate.identity.as_str(), Timestamp::now().text(TimeForm::Micros));
    if lease.str_at(&["spec", "holderIdentity"]) != Some(identity) {
        let before = lease.at(&["spec", "leaseTransitions"]).and_then(Value::as_i64);
        lease
            .set(&["spec", "leaseTransitions"], before.map_or(0, |count| count.saturating_add(1).min(i32::MAX.into())));
        lease.set(&["spec", "acquireTime"], now.as_str());
        lease.set(&["spec", "holderIdentity"], identity);
    }
    let seconds = i64::try_from(candidate.timers.duration.as_secs()).unwrap_or(i64::MAX);
    lease.set(&["spec", "leaseDurationSeconds"], seconds);
    lease.set(&["spec", "renewTime"], now.as_str());
    lease
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(revision: u64, renewed: i64) -> Lease {
        let renewed = Timestamp::new(renewed, 0).text(TimeForm::Micros);
        let spec = object! { "holderIdentity" => "kcm", "leaseDurationSeconds" => 15, "renewTime" => renewed };
        Lease { value: object! { "spec" => spec }, revision }
    }

    #[test]
    fn one_that_is_left_over_is_not_held_and_one_that_changes_is() {
        let (mut seen, now, clock) = (Seen::default(), Instant::now(), Timestamp::new(1_000, 0));
        seen.look(Some(&lease(1, 900)), now, clock);
        assert_eq!(seen.held_until(), None, "it has run out before anybody looked");
        seen.look(Some(&lease(2, 910)), now, clock);
        assert!(seen.held_until().is_some(), "its holder's clock is slow");
        seen.look(None, now, clock);
        assert_eq!(seen.held_until(), None);
        seen.look(Some(&lease(1, 990)), now, clock);
        assert_eq!(seen.held_until(), Some(now + Duration::from_secs(15)));
        assert_eq!(seen.holder(), "kcm");
    }

    #[test]
    fn reused_revision_may_have_another_holder() {
        let (mut seen, now, clock) = (Seen::default(), Instant::now(), Timestamp::new(1_000, 0));
        let mut lease = lease(1, 990);
        seen.look(Some(&lease), now, clock);
        lease.value.set(&["spec", "holderIdentity"], "other");
        seen.look(Some(&lease), now, clock);
        assert_eq!(seen.holder(), "other");
    }
}
