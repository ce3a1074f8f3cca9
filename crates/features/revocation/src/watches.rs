//! Ends the watches that RBAC no longer allows.
//!
//! RBAC only adds permissions, so a watch is safe while the one binding and the one role that allowed it are unchanged.
//! Each permission is filed under the keys of those two, and a change checks only what is filed under its key.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::request::RequestInfo;
use auth::{Attributes, Authorizer, User, single_flight::Budget};
use generic_server::grants::{Grant, PermissionTracker, Withdrawal};
use kube_core::groups::rbac::Rbac;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Opts};
use registry::Lister;
use storage::cache::{Everything, Followed, Scope, WatchEvent};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::sync::CancellationToken;

/// The time before a check, and between two. A burst of changes costs one, and a binding that is replaced ends nothing.
const DELAY: Duration = Duration::from_secs(2);
/// The number of questions to the whole authorizer chain at a time. They may call a webhook or read etcd.
const CONCURRENCY: usize = 256;

/// The permissions of all open watches.
pub struct WatchPermissions {
    rbac: Arc<Rbac>,
    authorizer: Arc<dyn Authorizer>,
    index: Mutex<Index>,
    turns: Semaphore,
    /// Limits the log, since one binding may have allowed thousands of watches. The metric counts them all.
    log_budget: Budget,
    allowed: IntCounter,
    denied: IntCounter,
    undecided: IntCounter,
}

struct Permission {
    user: User,
    info: RequestInfo,
    withdrawal: Arc<Withdrawal>,
}

#[derive(Default)]
struct Index {
    next_id: u64,
    open: HashMap<u64, Arc<Permission>>,
    /// The keys of each permission's binding and role. One that awaits a check has none.
    keys: HashMap<u64, [Arc<str>; 2]>,
    by_key: HashMap<Arc<str>, HashSet<u64>>,
}

impl Index {
    fn file(&mut self, id: u64, keys: [Arc<str>; 2]) {
        if self.open.contains_key(&id) {
            for key in &keys {
                self.by_key.entry(key.clone()).or_default().insert(id);
            }
            self.keys.insert(id, keys);
        }
    }

    /// Returns whether the permission was filed.
    fn unfile(&mut self, id: u64) -> bool {
        let Some(keys) = self.keys.remove(&id) else { return false };
        for key in keys {
            if self.by_key.get_mut(&key).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                self.by_key.remove(&key);
            }
        }
        true
    }
}

impl WatchPermissions {
    /// Creates the tracker for an authorizer chain that includes `rbac`, and registers its metric.
    pub fn new(rbac: Arc<Rbac>, authorizer: Arc<dyn Authorizer>, registry: &prometheus::Registry) -> Arc<Self> {
        let help = "Permissions of open watches that were checked again after a change to RBAC.";
        let checks = IntCounterVec::new(Opts::new("apiserver_watch_reauthorizations_total", help), &["result"]);
        let checks = checks.expect("a constant name is valid");
        let [allowed, denied, undecided] = ["allowed", "denied", "undecided"].map(|it| checks.with_label_values(&[it]));
        registry.register(Box::new(checks)).expect("each name is registered once");
        let (index, turns) = (Mutex::default(), Semaphore::new(CONCURRENCY));
        Arc::new(WatchPermissions {
            rbac,
            authorizer,
            index,
            turns,
            log_budget: Budget::default(),
            allowed,
            denied,
            undecided,
        })
    }

    /// Follows roles and bindings until `stop`.
    pub fn follow(self: &Arc<Self>, stop: &CancellationToken) {
        for source in self.rbac.sources() {
            let name = format!("watch-permissions {}", source.row.plural);
            let (this, source) = (self.clone(), source.clone());
            supervisor::spawn(name, stop, move || this.clone().follow_source(source.clone()));
        }
    }

    async fn follow_source(self: Arc<Self>, source: Arc<Lister>) {
        let mut follower = source.cache().follow(Scope::All, Arc::new(Everything));
        while let Some(update) = follower.next().await {
            let affected: Vec<u64> = match update {
                Followed::Event(WatchEvent::Object { object, .. }) => {
                    self.index.lock().by_key.get(object.key()).into_iter().flatten().copied().collect()
                }
                Followed::Event(WatchEvent::Bookmark { .. }) => continue,
                // Any change may have been missed.
                Followed::Reset(_) => self.index.lock().keys.keys().copied().collect(),
            };
            for id in affected {
                self.schedule(id);
                tokio::task::consume_budget().await;
            }
        }
    }

    /// Schedules a check of a permission, unless it awaits one.
    fn schedule(self: &Arc<Self>, id: u64) {
        if self.index.lock().unfile(id) {
            self.spawn_recheck(id);
        }
    }

    fn spawn_recheck(self: &Arc<Self>, id: u64) {
        let this = self.clone();
        tokio::spawn(supervisor::supervise("watch-reauthorization", move || this.clone().recheck(id)));
    }

    /// Files a permission under keys that were found at `version` or later.
    fn file(self: &Arc<Self>, id: u64, keys: [Arc<str>; 2], version: u64) {
        self.index.lock().file(id, keys);
        // The event of a change since then may have passed already.
        if self.rbac.version() != version {
            self.schedule(id);
        }
    }

    /// Checks a permission until there is an answer, or its watch has closed.
    async fn recheck(self: Arc<Self>, id: u64) {
        loop {
            sleep(DELAY).await;
            let Some(permission) = self.index.lock().open.get(&id).cloned() else { return };
            let Permission { user, info, withdrawal } = &*permission;
            let (attributes, version) = (Attributes { user, info }, self.rbac.version());
            if let Some(keys) = self.rbac.granting_keys(&attributes) {
                self.allowed.inc();
                return self.file(id, keys, version);
            }
            let _turn = self.turns.acquire().await;
            let decision = self.authorizer.authorize(&attributes).await;
            if decision.is_allowed() {
                self.allowed.inc();
                // Unless RBAC has changed meanwhile, this was another authorizer, whose changes are not followed.
                if self.rbac.version() == version {
                    return;
                }
            } else if decision.error.is_some() {
                self.undecided.inc();
            } else {
                self.denied.inc();
                if self.log_budget.take() || tracing::enabled!(tracing::Level::DEBUG) {
                    tracing::info!(
                        user = &*user.name,
                        verb = %info.verb,
                        resource = &*info.resource,
                        namespace = &*info.namespace,
                        "ending a watch that is no longer allowed"
                    );
                }
                return withdrawal.withdraw();
            }
        }
    }
}

impl PermissionTracker for WatchPermissions {
    fn version(&self) -> u64 {
        self.rbac.version()
    }

    fn track(self: Arc<Self>, user: &User, info: &RequestInfo, version: u64) -> Option<Grant> {
        if user.in_group(User::MASTERS) {
            return None;
        }
        let keys = self.rbac.granting_keys(&Attributes { user, info });
        if keys.is_none() && self.rbac.version() == version {
            // Another authorizer has allowed it.
            return None;
        }
        let withdrawal = Arc::<Withdrawal>::default();
        let permission =
            Arc::new(Permission { user: user.clone(), info: info.clone(), withdrawal: withdrawal.clone() });
        let mut index = self.index.lock();
        let id = index.next_id;
        index.next_id += 1;
        index.open.insert(id, permission);
        drop(index);
        match keys {
            Some(keys) => self.file(id, keys, version),
            None => self.spawn_recheck(id),
        }
        Some(Grant::new(withdrawal, Registration { tracker: self, id }))
    }
}

struct Registration {
    tracker: Arc<WatchPermissions>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut index = self.tracker.index.lock();
        index.unfile(self.id);
        index.open.remove(&self.id);
    }
}
