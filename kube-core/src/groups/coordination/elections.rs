//! Coordinated leader election: components register as candidates for a lease, and the API server picks the holder.
//! Only one API server runs elections at a time.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use apimachinery::{Str, Value, meta::Status};
use generic_server::tasks::{Task, TaskContext, TaskResult};
use registry::{Registry, options::DeleteOptions};
use storage::cache::{Everything, Scope};

use super::{
    election::{self, Candidate, Step},
    leadership::{Leadership, Timers},
};

/// The name used for the controller's writes and for its own leader lease.
const NAME: &str = "leader-election-controller";
/// The interval for polling leases, which can expire without any change.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for removing expired candidates.
const COLLECT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// The registries that the task operates on.
#[derive(Clone)]
struct Elections {
    leases: Arc<Registry>,
    candidates: Arc<Registry>,
}

/// Builds the election task. `host` is this server's hostname.
pub(crate) fn task(leases: &Arc<Registry>, candidates: &Arc<Registry>, host: &Str, timers: Timers) -> Task {
    let elections = Elections { leases: leases.clone(), candidates: candidates.clone() };
    let identity = Str::from(format!("{host}_{}", uuid::Uuid::new_v4()));
    let run = move |cx: TaskContext| {
        let (elections, identity) = (elections.clone(), identity.clone());
        async move {
            elections.leases.cache().ready().await?;
            elections.candidates.cache().ready().await?;
            cx.ready();
            let mut leadership = Leadership::new(elections.leases.clone(), NAME, identity, timers);
            loop {
                if leadership.holds().await {
                    elections.lead(&cx, &mut leadership).await?;
                }
                tokio::select! {
                    () = cx.cancelled() => {
                        leadership.release().await;
                        return Ok(());
                    }
                    () = tokio::time::sleep(leadership.timers.retry) => {}
                }
            }
        }
    };
    let task = Task::new("start-kube-apiserver-coordinated-leader-election-controller", run);
    task.after("start-system-namespaces-controller")
}

impl Elections {
    /// Reconciles leases until this server loses leadership.
    async fn lead(&self, cx: &TaskContext, leadership: &mut Leadership) -> TaskResult {
        let follow = |registry: &Registry| registry.cache().follow(Scope::All, Arc::new(Everything));
        let (mut of_leases, mut of_candidates) = (follow(&self.leases), follow(&self.candidates));
        let mut renewals = tokio::time::interval(leadership.timers.retry);
        let (mut looks, mut collections) =
            (tokio::time::interval(POLL_INTERVAL), tokio::time::interval(COLLECT_INTERVAL));
        for interval in [&mut renewals, &mut looks, &mut collections] {
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        }
        loop {
            tokio::select! {
                () = cx.cancelled() => return Ok(()),
                _ = renewals.tick() => {
                    if !leadership.holds().await {
                        return Ok(());
                    }
                }
                _ = collections.tick() => self.collect().await,
                _ = looks.tick() => self.look().await,
                next = of_candidates.next() => match next {
                    Some(_) => self.look().await,
                    None => return Ok(()),
                },
                // Leases are renewed constantly, so leave their changes to the next poll.
                next = of_leases.next() => if next.is_none() {
                    return Ok(());
                },
            }
        }
    }

    /// Returns all candidates, grouped by lease and sorted by name.
    fn all(&self) -> BTreeMap<(Str, Str), Vec<Candidate>> {
        let mut all: BTreeMap<(Str, Str), Vec<Candidate>> = BTreeMap::new();
        // The task starts once the cache has synced, and ends when it stops.
        let Ok(snapshot) = self.candidates.cache().synced() else { return all };
        for object in snapshot.range(self.candidates.prefix(), None).filter_map(|entry| entry.object()) {
            let Ok(value) = self.candidates.decode(object.bytes()) else { continue };
            let candidate = Candidate::of(&value);
            let namespace = Str::from(value.str_at(&["metadata", "namespace"]).unwrap_or_default());
            all.entry((namespace, candidate.lease().clone())).or_default().push(candidate);
        }
        all
    }

    /// Advances each lease that has candidates. A failure affects only that lease and is retried.
    async fn look(&self) {
        for ((namespace, lease), candidates) in self.all() {
            if let Err(why) = self.advance(&namespace, &lease, candidates).await {
                tracing::warn!(%namespace, %lease, error = why, "coordinated leader election failed, retrying");
            }
        }
    }

    async fn advance(&self, namespace: &str, lease: &str, mut candidates: Vec<Candidate>) -> Result<(), String> {
        let message = |status: Status| status.message.to_string();
        let now = election::now();
        candidates.retain(|candidate| !candidate.has_expired(now));
        let found = self.lease(namespace, lease).await.map_err(message)?;
        match election::step(now, found.as_ref(), &candidates)? {
            Step::Wait => Ok(()),
            Step::Ask(names) => {
                for name in names {
                    self.ask(namespace, &name, now).await.map_err(message)?;
                }
                Ok(())
            }
            Step::Settle { strategy, holder } => {
                self.settle((namespace, lease), now, &strategy, holder.as_deref()).await.map_err(message)
            }
        }
    }

    async fn lease(&self, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        self.leases.find(namespace, name).await?.map(|object| self.leases.decode(object.bytes())).transpose()
    }

    async fn ask(&self, namespace: &str, name: &str, now: i64) -> Result<(), Status> {
        let asked = election::time(now);
        let edit = |candidate: &Value| {
            let mut candidate = candidate.clone();
            candidate.set(&["spec", "pingTime"], asked.as_str());
            Ok(candidate)
        };
        match self.candidates.edit_as(NAME, (namespace, name, ""), edit).await {
            Ok(_) => Ok(()),
            Err(status) if status.is_not_found() => Ok(()),
            Err(status) => Err(status),
        }
    }

    async fn settle(&self, place: (&str, &str), now: i64, strategy: &str, holder: Option<&str>) -> Result<(), Status> {
        let edit = |lease: &Value| Ok(election::settled(now, lease, strategy, holder).unwrap_or_else(|| lease.clone()));
        match self.leases.edit_as(NAME, (place.0, place.1, ""), edit).await {
            Ok(_) => return Ok(()),
            Err(status) if status.is_not_found() => {}
            Err(status) => return Err(status),
        }
        match self.leases.create_as(NAME, election::new_lease(now, place, strategy, holder)).await {
            Ok(_) => Ok(()),
            Err(status) if status.is_already_exists() => Ok(()), // the next sync sees it
            Err(status) => Err(status),
        }
    }

    /// Removes expired candidates.
    async fn collect(&self) {
        let now = election::now();
        for ((namespace, _), candidates) in self.all() {
            for candidate in candidates.into_iter().filter(|candidate| candidate.has_expired(now)) {
                if let Err(status) = self.remove_expired(&namespace, &candidate.name, now).await {
                    tracing::warn!(
                        %namespace,
                        candidate = %candidate.name,
                        error = %status.message,
                        "failed to delete an expired LeaseCandidate, retrying"
                    );
                }
            }
        }
    }

    /// Removes a candidate if the store confirms that it has expired.
    async fn remove_expired(&self, namespace: &str, name: &str, now: i64) -> Result<(), Status> {
        let stored = self.candidates.value_in_store(namespace, name).await?;
        let Some(expired) = stored.filter(|stored| Candidate::of(stored).has_expired(now)) else { return Ok(()) };
        match self.candidates.delete_admitted(namespace, name, &DeleteOptions::if_unchanged(&expired)).await {
            Err(status) if !status.is_not_found() && !status.is_conflict() => Err(status),
            _ => Ok(()),
        }
    }
}
