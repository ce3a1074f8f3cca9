//! Lease-based leader election for work that only one API server in the cluster may do at a time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{Str, Value, meta::Status, object};
use registry::Registry;

use super::election::{now, time};

const NAMESPACE: &str = "kube-system";
/// The minimum retry interval, regardless of configuration.
const MIN_RETRY: Duration = Duration::from_millis(100);

/// Timing parameters for leader election.
#[derive(Clone, Copy, Debug)]
pub struct Timers {
    /// How long a lease is valid without renewal.
    pub duration: Duration,
    /// How long a leader tries to renew it before it gives up.
    pub deadline: Duration,
    /// The interval at which the leader renews and other servers poll.
    pub retry: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Timers { duration: seconds(15), deadline: seconds(10), retry: seconds(2) }
    }
}

/// One server's leader election state.
pub(super) struct Leadership {
    pub(super) leases: Arc<Registry>,
    /// The name of the lease.
    pub(super) name: &'static str,
    /// This server's identity.
    pub(super) identity: Str,
    pub(super) timers: Timers,
    /// The last observed lease and the local time it changed, since other servers' clocks cannot be trusted.
    seen: Option<(Value, Instant)>,
    /// When this server last renewed it.
    renewed: Option<Instant>,
}

impl Leadership {
    pub(super) fn new(leases: Arc<Registry>, name: &'static str, identity: Str, timers: Timers) -> Self {
        let timers = Timers { retry: timers.retry.max(MIN_RETRY), ..timers };
        Leadership { leases, name, identity, timers, seen: None, renewed: None }
    }

    /// Tries to acquire or renew the lease. Returns whether this server is the leader.
    pub(super) async fn holds(&mut self) -> bool {
        match self.acquire().await {
            Ok(true) => self.renewed = Some(Instant::now()),
            Ok(false) => self.renewed = None,
            Err(status) => tracing::debug!(lease = self.name, error = %status.message, "cannot renew the lease"),
        }
        self.renewed.is_some_and(|renewed| renewed.elapsed() < self.timers.deadline)
    }

    /// Releases the lease so that other servers need not wait.
    pub(super) async fn release(&mut self) {
        if self.renewed.take().is_none() {
            return;
        }
        let place = (NAMESPACE, self.name, "");
        let edit = |lease: &Value| {
            let mut lease = lease.clone();
            if lease.str_at(&["spec", "holderIdentity"]) == Some(&*self.identity) {
                lease.set(&["spec", "holderIdentity"], "");
                lease.set(&["spec", "leaseDurationSeconds"], 1);
            }
            Ok(lease)
        };
        if let Err(status) = self.leases.edit_as(self.name, place, edit).await {
            tracing::debug!(lease = self.name, error = %status.message, "cannot release the lease");
        }
    }

    async fn acquire(&mut self) -> Result<bool, Status> {
        let found = match self.leases.get_value(NAMESPACE, self.name).await {
            Ok(found) => found,
            Err(status) if status.is_not_found() => return self.create().await,
            Err(status) => return Err(status),
        };
        let spec = found.get("spec").cloned().unwrap_or_default();
        if self.seen.as_ref().is_none_or(|(seen, _)| *seen != spec) {
            self.seen = Some((spec.clone(), Instant::now()));
        }
        let since = self.seen.as_ref().map(|(_, since)| since.elapsed()).unwrap_or_default();
        if !may_take(&spec, &self.identity, since) {
            return Ok(false);
        }
        // Update only the observed state, since another server may win the race.
        let edit = |lease: &Value| match lease.get("spec").cloned().unwrap_or_default() == spec {
            true => Ok(self.taken(lease.clone())),
            false => Err(Status::conflict(&self.leases.group_resource(), self.name, "the lease has changed")),
        };
        match self.leases.edit_as(self.name, (NAMESPACE, self.name, ""), edit).await {
            Ok(_) => Ok(true),
            Err(status) if status.code == 409 => Ok(false),
            Err(status) => Err(status),
        }
    }

    async fn create(&self) -> Result<bool, Status> {
        let lease = object! {
            "kind" => "Lease", "apiVersion" => "coordination.k8s.io/v1",
            "metadata" => object! { "name" => self.name, "namespace" => NAMESPACE },
        };
        match self.leases.create_as(self.name, self.taken(lease)).await {
            Ok(_) => Ok(true),
            Err(status) if status.is_already_exists() => Ok(false),
            Err(status) => Err(status),
        }
    }

    /// Returns the lease with this server as its holder.
    fn taken(&self, mut lease: Value) -> Value {
        let now = time(now());
        if lease.str_at(&["spec", "holderIdentity"]) != Some(&*self.identity) {
            let before = lease.at(&["spec", "leaseTransitions"]).and_then(Value::as_i64);
            lease.set(&["spec", "leaseTransitions"], before.map_or(0, |count| count + 1));
            lease.set(&["spec", "holderIdentity"], self.identity.clone());
            lease.set(&["spec", "acquireTime"], now.as_str());
        }
        let seconds = i64::try_from(self.timers.duration.as_secs()).unwrap_or(i64::MAX);
        lease.set(&["spec", "leaseDurationSeconds"], seconds);
        lease.set(&["spec", "renewTime"], now);
        lease
    }
}

/// Returns whether a lease is held by this server, has no holder, or has been unchanged for its full duration.
fn may_take(spec: &Value, identity: &str, unchanged: Duration) -> bool {
    let holder = spec.str_at(&["holderIdentity"]).unwrap_or_default();
    let seconds = spec.get("leaseDurationSeconds").and_then(Value::as_i64).unwrap_or(0);
    let good = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    holder.is_empty() || holder == identity || unchanged > good
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_taken_from_whoever_does_not_renew_it() {
        let check = |holder: &str, unchanged: u64, expect: bool| {
            let spec = object! { "holderIdentity" => holder, "leaseDurationSeconds" => 15 };
            assert_eq!(may_take(&spec, "me", Duration::from_secs(unchanged)), expect, "{holder} {unchanged}");
        };
        check("", 0, true);
        check("me", 0, true);
        check("other", 15, false);
        check("other", 16, true);
    }
}
