//! Leader election for controllers. A kube-controller-manager that holds its lease takes precedence; otherwise one API
//! server runs them.

mod lease;

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str,
    meta::{Timestamp, status::Status},
};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use lease::{Lease, Seen};
use registry::{Lister, read_error};
use storage::cache::{CacheEntry, Everything, Scope};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use crate::{
    client::{Client, PipelineSlot},
    term::{Leadership, Role, Standing},
};

const NAMESPACE: &str = "kube-system";
const MANAGER: &str = "kube-controller-manager";
/// The lease for leader election among servers on one store.
const OWN: &str = "kube-apiserver-controllers";
/// The lease duration. This and the next two timings are kube-controller-manager's.
const DURATION: Duration = Duration::from_secs(15);
/// Time after which a leader that cannot renew steps down.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Interval between renewals.
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The leader election.
pub(crate) struct Election {
    pub(crate) leases: Arc<Lister>,
    pub(crate) pipeline_slot: PipelineSlot,
    /// Whether this is the only server on the store, so that no lease is needed.
    pub(crate) single: bool,
    /// This server's identity.
    pub(crate) identity: Str,
}

/// Creates the leader election task.
pub(crate) fn task(election: Election) -> (Task, Leadership) {
    let (role, leadership) = watch::channel(Standing::default());
    let election = Arc::new(election);
    let run = move |context: TaskContext| {
        let (election, role) = (election.clone(), role.clone());
        async move { election.run(&context, &role).await }
    };
    let task = Task::new("controllers-leader-election", run);
    (task.after("start-system-namespaces-controller").after("storage-readiness"), Leadership(leadership))
}

/// The observed state of the leases.
#[derive(Default)]
struct View {
    manager: Seen,
    own: Seen,
    /// When this server began the last renewal of its lease, if it holds it.
    renewed: Option<Instant>,
}

/// The next action.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Wait for a lease change, or until this time.
    Wait(Role, Option<Instant>),
    /// Acquire or renew the lease.
    Acquire,
}

impl View {
    /// Returns when this server stops leading unless it renews its lease.
    fn deadline(&self) -> Option<Instant> {
        self.renewed.map(|renewed| renewed + RENEW_DEADLINE)
    }

    fn next(&self, now: Instant, single: bool, identity: &str) -> Step {
        if let Some(until) = self.manager.held_until().filter(|until| *until > now) {
            return Step::Wait(Role::StandsDown, Some(until));
        }
        if single {
            return Step::Wait(Role::Leads, None);
        }
        let foreign = self.own.holder() != identity;
        if let Some(until) = self.own.held_until().filter(|until| foreign && *until > now) {
            return Step::Wait(Role::StandsDown, Some(until));
        }
        match self.renewed.filter(|_| !foreign) {
            Some(renewed) if now < renewed + RENEW_INTERVAL => Step::Wait(Role::Leads, Some(renewed + RENEW_INTERVAL)),
            _ => Step::Acquire,
        }
    }
}

impl Election {
    async fn run(&self, context: &TaskContext, role: &watch::Sender<Standing>) -> TaskResult {
        let scope = Scope::Namespace(Str::new_static(NAMESPACE));
        let mut follower = self.leases.cache().follow(scope, Arc::new(Everything));
        self.leases.cache().ready().await?;
        let client = Client::of_server(self.pipeline_slot.clone());
        let mut view = View::default();
        loop {
            if view.deadline().is_some_and(|deadline| deadline <= Instant::now()) {
                view.renewed = None;
                set(role, Role::StandsDown, None);
            }
            let (next, until) = match self.look(&mut view) {
                Ok(own) => match view.next(Instant::now(), self.single, &self.identity) {
                    Step::Wait(next, until) => (next, until),
                    Step::Acquire => self.acquire(&client, own, &mut view).await,
                },
                Err(status) => {
                    tracing::warn!(
                        error = status.message,
                        "leader election failed to read Leases, pausing the built-in controllers"
                    );
                    (Role::StandsDown, Some(Instant::now() + DURATION))
                }
            };
            if next != Role::Leads {
                view.renewed = None;
            }
            set(role, next, view.deadline());
            context.ready();
            let due = async {
                match until {
                    Some(until) => sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                next = follower.next() => if next.is_none() { return Err("the Lease watch cache has stopped".into()) },
                () = due => {}
                () = context.cancelled() => return Ok(()),
            }
        }
    }

    /// Acquires or renews the lease. Returns the resulting role, and when to look again.
    async fn acquire(&self, client: &Client, own: Option<Lease>, view: &mut View) -> (Role, Option<Instant>) {
        let began = Instant::now();
        let acquire = lease::acquire(client, own.as_ref().map(|lease| &lease.value), &self.identity);
        let acquired = timeout_at(view.deadline().unwrap_or(began + RENEW_DEADLINE), acquire).await;
        let acquired = acquired.unwrap_or_else(|_| Err(Status::service_unavailable("the request timed out")));
        let (now, lapses) = (Instant::now(), view.deadline().unwrap_or(began + RENEW_DEADLINE));
        match acquired {
            Ok(()) if now < lapses => {
                view.renewed = Some(began);
                return (Role::Leads, Some(began + RENEW_INTERVAL));
            }
            Ok(()) => {}
            Err(status) => {
                tracing::debug!(error = status.message, "leader election failed to acquire or renew the Lease")
            }
        }
        match view.deadline().filter(|deadline| now < *deadline) {
            Some(deadline) => (Role::Leads, Some(deadline.min(now + RETRY_INTERVAL))),
            None => (Role::StandsDown, Some(now + RETRY_INTERVAL)),
        }
    }

    /// Updates the view and returns the servers' lease. Fails if a lease is unreadable, since it may be held.
    fn look(&self, view: &mut View) -> Result<Option<Lease>, Status> {
        let (now, clock) = (Instant::now(), Timestamp::now());
        let (manager, own) = (self.read(MANAGER)?, self.read(OWN)?);
        view.manager.look(manager.as_ref(), now, clock);
        view.own.look(own.as_ref(), now, clock);
        Ok(own)
    }

    fn read(&self, name: &str) -> Result<Option<Lease>, Status> {
        let snapshot = self.leases.cache().synced().map_err(|error| read_error(&error))?;
        match snapshot.get(&self.leases.key(NAMESPACE, name)) {
            Some(CacheEntry::Object(object)) => Ok(Lease::read(object)),
            Some(broken) => Err(self.leases.unreadable(broken)),
            None => Ok(None),
        }
    }
}

fn set(standing: &watch::Sender<Standing>, role: Role, until: Option<Instant>) {
    standing.send_if_modified(|standing| {
        standing.until = until;
        let changes = standing.role != role;
        if changes {
            match role {
                Role::Leads => tracing::info!("became leader, running the built-in controllers"),
                Role::StandsDown => tracing::info!("not the leader, the built-in controllers are on standby"),
                Role::Undecided => {}
            }
            (standing.role, standing.transitions) = (role, standing.transitions + 1);
        }
        changes
    });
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

    fn look(seen: &mut Seen, lease: Option<Lease>, now: Instant) {
        seen.look(lease.as_ref(), now, Timestamp::new(CLOCK, 0));
    }

    #[test]
    fn they_stand_down_while_the_manager_renews_its_lease() {
        let (mut view, now) = (View::default(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(view.next(now, true, "me"), Step::Wait(Role::Leads, None));
        look(&mut view.manager, Some(lease("kcm", 1)), now);
        assert_eq!(view.next(at(1), true, "me"), Step::Wait(Role::StandsDown, Some(at(15))));
        look(&mut view.manager, Some(lease("kcm", 2)), at(10));
        assert_eq!(view.next(at(20), true, "me"), Step::Wait(Role::StandsDown, Some(at(25))));
        assert_eq!(view.next(at(25), true, "me"), Step::Wait(Role::Leads, None), "it is gone");
        look(&mut view.manager, Some(lease("", 3)), at(26));
        assert_eq!(view.next(at(26), true, "me"), Step::Wait(Role::Leads, None), "it has given the lease back");
    }

    #[test]
    fn several_servers_take_turns() {
        let (mut view, now) = (View::default(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(view.next(now, false, "me"), Step::Acquire);
        look(&mut view.own, Some(lease("other", 1)), now);
        assert_eq!(view.next(at(3), false, "me"), Step::Wait(Role::StandsDown, Some(at(15))));
        assert_eq!(view.next(at(15), false, "me"), Step::Acquire);
        look(&mut view.own, Some(lease("me", 2)), at(16));
        assert_eq!(view.next(at(16), false, "me"), Step::Acquire, "one of an earlier life is renewed first");
        view.renewed = Some(at(16));
        assert_eq!(view.next(at(17), false, "me"), Step::Wait(Role::Leads, Some(at(21))));
        assert_eq!(view.next(at(21), false, "me"), Step::Acquire);
        look(&mut view.own, Some(lease("other", 3)), at(22));
        assert_eq!(view.next(at(22), false, "me"), Step::Wait(Role::StandsDown, Some(at(37))));
        look(&mut view.manager, Some(lease("kcm", 4)), at(23));
        assert_eq!(view.next(at(23), false, "me"), Step::Wait(Role::StandsDown, Some(at(38))));
    }
}
