//! Lease-based leader election, for work that only one API server in the cluster may do at a time: the built-in
//! controllers, and coordinated leader election. It follows the Lease watch cache and does not poll.

mod lease;
mod observer;

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    meta::{Timestamp, status::Status},
};
use generic_server::tasks::TaskResult;
use lease::{Lease, Seen};
pub use observer::LeaseObserver;
use registry::{Lister, read_error};
use storage::cache::{CacheEntry, Everything, Scope};
use tokio::time::{Instant, sleep_until, timeout_at};

/// The namespace of the leases.
pub const NAMESPACE: &str = "kube-system";
/// The lease of kube-controller-manager.
pub const CONTROLLER_MANAGER: &str = "kube-controller-manager";
/// The lease of the server that runs the built-in controllers, if several share a store.
pub const BUILT_IN_CONTROLLERS: &str = "kube-apiserver-controllers";
/// The minimum retry interval, regardless of configuration.
const MIN_RETRY: Duration = Duration::from_millis(100);

/// Timing parameters for leader election.
#[derive(Clone, Copy, Debug)]
pub struct Timers {
    /// How long a lease is valid without renewal.
    pub duration: Duration,
    /// How long a leader tries to renew it before it gives up.
    pub deadline: Duration,
    /// The interval between attempts to acquire or renew the lease.
    pub retry: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Timers { duration: seconds(15), deadline: seconds(10), retry: seconds(2) }
    }
}

/// One server's part in an election.
#[derive(Clone, Debug)]
pub struct Candidate {
    lease: &'static str,
    identity: Str,
    timers: Timers,
    /// The interval between successful renewals. The default is the retry interval.
    pub renew_interval: Duration,
    /// Another lease that takes precedence: while it is held, no candidate leads.
    pub yields_to: Option<&'static str>,
    /// Whether this is the only server on the store, so that it leads without taking the lease.
    pub is_alone: bool,
}

/// The result of an election for one candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The candidate leads.
    Leader {
        /// When it must stop unless it renews the lease, or `None` if it needs no lease.
        until: Option<Instant>,
    },
    /// Another process leads, or may.
    Follower,
}

/// The observed state of the leases.
#[derive(Default)]
struct View {
    /// The lease that takes precedence.
    superior: Seen,
    own: Seen,
    /// When this server began the last renewal of its lease, if it holds it.
    renewed: Option<Instant>,
}

/// What to do until a lease changes or the given time comes.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Lead(Option<Instant>),
    Follow(Instant),
    /// Acquire or renew the lease.
    Acquire,
}

impl View {
    /// Returns when this server stops leading unless it renews its lease.
    fn deadline(&self, timers: &Timers) -> Option<Instant> {
        self.renewed.map(|renewed| renewed + timers.deadline)
    }

    fn next(&self, now: Instant, candidate: &Candidate) -> Step {
        if let Some(until) = self.superior.held_until().filter(|until| *until > now) {
            return Step::Follow(until);
        }
        if candidate.is_alone {
            return Step::Lead(None);
        }
        let foreign = self.own.holder() != candidate.identity.as_str();
        if let Some(until) = self.own.held_until().filter(|until| foreign && *until > now) {
            return Step::Follow(until);
        }
        match self.renewed.filter(|_| !foreign).map(|renewed| renewed + candidate.renew_interval) {
            Some(renewal) if now < renewal => Step::Lead(Some(renewal)),
            _ => Step::Acquire,
        }
    }
}

impl Candidate {
    /// Creates a candidate for the lease of this name in [`NAMESPACE`].
    pub fn new(lease: &'static str, identity: Str, timers: Timers) -> Self {
        let timers = Timers { retry: timers.retry.max(MIN_RETRY), ..timers };
        Candidate { lease, identity, timers, renew_interval: timers.retry, yields_to: None, is_alone: false }
    }

    /// Takes part in the election until the future is dropped. Calls `report` whenever the outcome may have changed.
    ///
    /// `write` stores a Lease. It creates one that has no resourceVersion, and otherwise updates that version.
    ///
    /// # Errors
    /// The watch cache of `leases` has stopped.
    pub async fn run<W, F>(&self, leases: &Lister, write: W, report: impl Fn(Outcome)) -> TaskResult
    where
        W: Fn(Value) -> F,
        F: Future<Output = Result<(), Status>>,
    {
        let mut follower = leases.cache().follow(Scope::Namespace(Str::new_static(NAMESPACE)), Arc::new(Everything));
        leases.cache().ready().await?;
        let mut view = View::default();
        loop {
            if view.deadline(&self.timers).is_some_and(|deadline| deadline <= Instant::now()) {
                view.renewed = None;
                report(Outcome::Follower);
            }
            let (leads, due) = match self.look(leases, &mut view) {
                Ok(own) => match view.next(Instant::now(), self) {
                    Step::Lead(due) => (true, due),
                    Step::Follow(due) => (false, Some(due)),
                    Step::Acquire => self.acquire(write(lease::held_by(self, own)), &mut view).await,
                },
                Err(status) => {
                    tracing::warn!(lease = self.lease, error = status.message, "leader election failed to read Leases");
                    (false, Some(Instant::now() + self.timers.duration))
                }
            };
            if !leads {
                view.renewed = None;
            }
            let until = view.deadline(&self.timers);
            report(if leads { Outcome::Leader { until } } else { Outcome::Follower });
            let due = async {
                match due.into_iter().chain(until).min() {
                    Some(due) => sleep_until(due).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                next = follower.next() => if next.is_none() { return Err("the Lease watch cache has stopped".into()) },
                () = due => {}
            }
        }
    }

    /// Awaits the write that acquires or renews the lease. Returns whether this server leads, and when to look again.
    async fn acquire(
        &self,
        write: impl Future<Output = Result<(), Status>>,
        view: &mut View,
    ) -> (bool, Option<Instant>) {
        let began = Instant::now();
        let lapses = view.deadline(&self.timers).unwrap_or(began + self.timers.deadline);
        let acquired = timeout_at(lapses, write).await;
        let acquired = acquired.unwrap_or_else(|_| Err(Status::service_unavailable("the request timed out")));
        let now = Instant::now();
        match acquired {
            Ok(()) if now < lapses => {
                view.renewed = Some(began);
                return (true, Some(began + self.renew_interval));
            }
            Ok(()) => {}
            Err(status) => {
                let error = status.message;
                tracing::debug!(lease = self.lease, error, "leader election failed to acquire or renew the Lease");
            }
        }
        (view.renewed.is_some() && now < lapses, Some(now + self.timers.retry))
    }

    /// Updates the view and returns the candidates' lease. Fails if a lease is unreadable, since it may be held.
    fn look(&self, leases: &Lister, view: &mut View) -> Result<Option<Lease>, Status> {
        let snapshot = leases.cache().synced().map_err(|error| read_error(&error))?;
        let read = |name: &str| match snapshot.get(&leases.key(NAMESPACE, name)) {
            Some(CacheEntry::Object(object)) => Ok(Lease::read(object)),
            Some(broken) => Err(leases.unreadable(broken)),
            None => Ok(None),
        };
        let (superior, own) = (self.yields_to.map(read).transpose()?.flatten(), read(self.lease)?);
        let (now, clock) = (Instant::now(), Timestamp::now());
        view.superior.look(superior.as_ref(), now, clock);
        view.own.look(own.as_ref(), now, clock);
        Ok(own)
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    const CLOCK: i64 = 1_000;

    fn lease(holder: &str, revision: u64) -> Lease {
        let renewed = Timestamp::new(CLOCK, 0).text(apimachinery::meta::TimeForm::Micros);
        let value = object! {
            "spec" => object! { "holderIdentity" => holder, "leaseDurationSeconds" => 15, "renewTime" => renewed },
        };
        Lease { value, revision }
    }

    fn candidate() -> Candidate {
        Candidate { renew_interval: Duration::from_secs(5), ..Candidate::new("lease", "me".into(), Timers::default()) }
    }

    fn look(seen: &mut Seen, lease: Option<Lease>, now: Instant) {
        seen.look(lease.as_ref(), now, Timestamp::new(CLOCK, 0));
    }

    #[test]
    fn they_stand_down_while_the_manager_renews_its_lease() {
        let (mut view, now) = (View::default(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        let alone = Candidate { is_alone: true, ..candidate() };
        assert_eq!(view.next(now, &alone), Step::Lead(None));
        look(&mut view.superior, Some(lease("kcm", 1)), now);
        assert_eq!(view.next(at(1), &alone), Step::Follow(at(15)));
        look(&mut view.superior, Some(lease("kcm", 2)), at(10));
        assert_eq!(view.next(at(20), &alone), Step::Follow(at(25)));
        assert_eq!(view.next(at(25), &alone), Step::Lead(None), "it is gone");
        look(&mut view.superior, Some(lease("", 3)), at(26));
        assert_eq!(view.next(at(26), &alone), Step::Lead(None), "it has given the lease back");
    }

    #[test]
    fn several_servers_take_turns() {
        let (mut view, now) = (View::default(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(view.next(now, &candidate()), Step::Acquire);
        look(&mut view.own, Some(lease("other", 1)), now);
        assert_eq!(view.next(at(3), &candidate()), Step::Follow(at(15)));
        assert_eq!(view.next(at(15), &candidate()), Step::Acquire);
        look(&mut view.own, Some(lease("me", 2)), at(16));
        assert_eq!(view.next(at(16), &candidate()), Step::Acquire, "one of an earlier life is renewed first");
        view.renewed = Some(at(16));
        assert_eq!(view.next(at(17), &candidate()), Step::Lead(Some(at(21))));
        assert_eq!(view.next(at(21), &candidate()), Step::Acquire);
        look(&mut view.own, Some(lease("other", 3)), at(22));
        assert_eq!(view.next(at(22), &candidate()), Step::Follow(at(37)));
        look(&mut view.superior, Some(lease("kcm", 4)), at(23));
        assert_eq!(view.next(at(23), &candidate()), Step::Follow(at(38)));
    }
}
