//! Finds out when no member can be holding back a write.
//!
//! A member that hangs or has lost its peers keeps the writes that it was sent, by clients or by followers that took it
//! for their leader, and proposes them when it returns. One that follows a leader has passed them on, and one whose
//! process has ended has lost them.

use std::time::Duration;

use etcd_client::Member;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{
    Condition, Members,
    unlisted::{Probed, Roster, probe_addresses},
};
use crate::etcd::EtcdOptions;

/// The pause after a census that has missed a member.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

impl Members {
    /// Waits until a census that began after this call has accounted for every member. Callers share their censuses.
    /// It never returns if etcd does not name its members, as behind its gRPC proxy.
    pub(in crate::etcd) async fn all_accounted_for(&self, options: &EtcdOptions) {
        let called = Instant::now();
        let mut complete_census = self.complete_census.lock().await;
        while complete_census.is_none_or(|begun| begun < called) {
            let begun = Instant::now();
            if self.take_census(options).await {
                *complete_census = Some(begun);
            } else {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Returns whether etcd declines to name its members, so that no census is possible.
    pub(in crate::etcd) async fn are_unnamed(&self) -> bool {
        matches!(self.roster().await, Ok(None))
    }

    /// Returns whether each member, listed in the flags or not, either has a leader or is not running.
    async fn take_census(&self, options: &EtcdOptions) -> bool {
        if self.conditions.borrow().iter().any(|condition| matches!(condition, Condition::Silent)) {
            return false;
        }
        let Ok(Some(Roster { mut all, listed })) = self.roster().await else { return false };
        all.retain(|member| !listed.contains_key(&member.id()));
        let probes: Vec<_> = all.iter().map(|member| is_accounted_for(member, options)).collect();
        join_all(probes).await.into_iter().all(|is| is)
    }
}

async fn is_accounted_for(member: &Member, options: &EtcdOptions) -> bool {
    // It was added, and has not started.
    if member.client_urls().is_empty() {
        return true;
    }
    let probes = probe_addresses(member, options).await;
    let is_up = probes.iter().any(|(_, probed)| *probed == Probed::Up);
    let is_stopped = !probes.is_empty() && probes.iter().all(|(_, probed)| *probed == Probed::Refused);
    is_up || is_stopped
}
