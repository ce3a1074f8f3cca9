//! Leader election for controllers. A kube-controller-manager that holds its lease takes precedence; otherwise one API
//! server runs them.

mod lease;

use std::{sync::Arc, time::Duration};

use apimachinery::{Str, meta::Timestamp};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use lease::{Lease, Seen};
use registry::Lister;
use storage::cache::{Everything, Scope};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use crate::client::{Client, PipelineSlot};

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

/// The role of this server's controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Not yet known.
    Undecided,
    /// This server's controllers run.
    Leads,
    /// Another process's controllers run.
    StandsDown,
}

/// A handle to the current role.
#[derive(Clone)]
pub(crate) struct Leadership(watch::Receiver<Role>);

impl Leadership {
    /// Waits until the role is known and returns it.
    pub(crate) async fn decided(&mut self) -> Role {
        self.0.wait_for(|role| *role != Role::Undecided).await.map_or(Role::Undecided, |role| *role)
    }

    /// Waits until the role is `wanted`.
    pub(crate) async fn until(&mut self, wanted: Role) {
        if self.0.wait_for(|role| *role == wanted).await.is_err() {
            std::future::pending::<()>().await; // the sender is gone: the server is shutting down
        }
    }
}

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
    let (role, leadership) = watch::channel(Role::Undecided);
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
    /// When this server last renewed its lease, if it holds it.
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
    async fn run(&self, context: &TaskContext, role: &watch::Sender<Role>) -> TaskResult {
        let scope = Scope::Namespace(Str::new_static(NAMESPACE));
        let mut follower = self.leases.cache().follow(scope, Arc::new(Everything));
        self.leases.cache().ready().await?;
        let client = Client::of_server(self.pipeline_slot.clone());
        let mut view = View::default();
        loop {
            self.look(&mut view);
            let until = match view.next(Instant::now(), self.single, &self.identity) {
                Step::Wait(next, until) => {
                    set(role, next);
                    context.ready();
                    until
                }
                Step::Acquire => {
                    let own = self.read(OWN);
                    match lease::acquire(&client, own.as_ref().map(|lease| &lease.value), &self.identity).await {
                        Ok(()) => {
                            view.renewed = Some(Instant::now());
                            set(role, Role::Leads);
                            context.ready();
                            Some(Instant::now() + RENEW_INTERVAL)
                        }
                        Err(status) => {
                            tracing::debug!(error = status.message, "cannot get the lease of the controllers");
                            if view.renewed.is_none_or(|renewed| renewed.elapsed() >= RENEW_DEADLINE) {
                                view.renewed = None;
                                set(role, Role::StandsDown);
                            }
                            Some(Instant::now() + RETRY_INTERVAL)
                        }
                    }
                }
            };
            let due = async {
                match until {
                    Some(until) => sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                next = follower.next() => if next.is_none() { return Err("the cache of leases has stopped".into()) },
                () = due => {}
                () = context.cancelled() => return Ok(()),
            }
        }
    }

    fn look(&self, view: &mut View) {
        let (now, clock) = (Instant::now(), Timestamp::now());
        view.manager.look(self.read(MANAGER).as_ref(), now, clock);
        view.own.look(self.read(OWN).as_ref(), now, clock);
    }

    fn read(&self, name: &str) -> Option<Lease> {
        let snapshot = self.leases.cache().latest();
        let object = snapshot.get(&self.leases.key(NAMESPACE, name))?.object()?;
        Lease::read(object)
    }
}

fn set(role: &watch::Sender<Role>, next: Role) {
    role.send_if_modified(|role| {
        let changes = *role != next;
        if changes {
            match next {
                Role::Leads => tracing::info!("the controllers of this server work"),
                Role::StandsDown => tracing::info!("the controllers of this server stand down: others' hold the lease"),
                Role::Undecided => {}
            }
            *role = next;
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
