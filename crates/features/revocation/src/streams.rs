//! Ends the streams that the authorizers no longer allow: watches, logs, exec sessions and proxied requests.
//!
//! RBAC only adds permissions, so it allows a stream while the one binding and the one role that allowed it are
//! unchanged. Each permission is filed under the keys of those two, and a change checks only what is filed under its key.
//!
//! Nothing announces a change in the decisions of a webhook or of the Node authorizer, so they are asked again once a
//! minute. Streams with the same question share it, and the questions are spread evenly over the minute.

mod index;

use std::{sync::Arc, time::Duration};

use apimachinery::request::RequestInfo;
use auth::{Authorizer, User, single_flight::Budget};
use futures_util::{StreamExt as _, stream};
use generic_server::grants::{Grant, PermissionTracker, Withdrawal};
use index::{Index, Permission, Question};
use kube_core::groups::rbac::Rbac;
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec, Opts};
use registry::Lister;
use storage::cache::{Everything, Followed, Scope, WatchEvent};
use tokio::{
    sync::Semaphore,
    task::consume_budget,
    time::{MissedTickBehavior, interval, sleep},
};
use tokio_util::sync::CancellationToken;

/// The time before a check, and between two. A burst of changes costs one, and a binding that is replaced ends nothing.
const DELAY: Duration = Duration::from_secs(2);
/// The number of checks that ask the whole authorizer chain at a time, which may call a webhook or read etcd. The
/// periodic questions have as many again, so that they cannot hold up the checks after a change to RBAC.
const CONCURRENCY: usize = 256;

/// What can change the decisions of an authorizer chain.
pub struct ChainTraits {
    /// RBAC, if it is in the chain.
    pub rbac: Option<Arc<Rbac>>,
    /// Whether the chain has a webhook, or can get one by a reload. A webhook can deny what RBAC allows.
    pub may_call_webhooks: bool,
}

/// The permissions of all open streams.
pub struct StreamPermissions {
    authorizer: Arc<dyn Authorizer>,
    chain: ChainTraits,
    index: Mutex<Index>,
    turns: Semaphore,
    /// Limits the log, since one binding may have given thousands of permissions. The metric counts them all.
    log_budget: Budget,
    allowed: IntCounter,
    denied: IntCounter,
    undecided: IntCounter,
}

impl StreamPermissions {
    /// Creates the tracker for an authorizer chain, and registers its metric.
    pub fn new(authorizer: Arc<dyn Authorizer>, chain: ChainTraits, registry: &prometheus::Registry) -> Arc<Self> {
        let help = "Permissions of open watches and other streams that were checked again.";
        let checks = IntCounterVec::new(Opts::new("apiserver_watch_reauthorizations_total", help), &["result"]);
        let checks = checks.expect("a constant name is valid");
        let [allowed, denied, undecided] = ["allowed", "denied", "undecided"].map(|it| checks.with_label_values(&[it]));
        registry.register(Box::new(checks)).expect("each name is registered once");
        Arc::new(StreamPermissions {
            authorizer,
            chain,
            index: Mutex::new(Index::new()),
            turns: Semaphore::new(CONCURRENCY),
            log_budget: Budget::default(),
            allowed,
            denied,
            undecided,
        })
    }

    /// Follows roles and bindings, and asks the other authorizers periodically, until `stop`.
    pub fn follow(self: &Arc<Self>, stop: &CancellationToken) {
        for source in self.chain.rbac.iter().flat_map(|rbac| rbac.sources()) {
            let name = format!("watch-permissions {}", source.row.plural);
            let this = self.clone();
            let source = source.clone();
            supervisor::spawn(name, stop, move || this.clone().follow_source(source.clone()));
        }

        let this = self.clone();
        supervisor::spawn("watch-permissions periodic", stop, move || this.clone().ask_periodically());
    }

    async fn follow_source(self: Arc<Self>, source: Arc<Lister>) {
        let mut follower = source.cache().follow(Scope::All, Arc::new(Everything));
        while let Some(update) = follower.next().await {
            let affected = match update {
                Followed::Event(WatchEvent::Object { object, .. }) => self.index.lock().filed_under(object.key()),
                Followed::Event(WatchEvent::Bookmark { .. }) => continue,
                // Any change may have been missed.
                Followed::Reset(_) => self.index.lock().filed(),
            };
            for id in affected {
                self.schedule(id);
                consume_budget().await;
            }
        }
    }

    /// Asks about one group of permissions each second. A slow webhook makes a round longer, and nothing piles up.
    async fn ask_periodically(self: Arc<Self>) {
        let mut seconds = interval(Duration::from_secs(1));
        seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let seconds = stream::poll_fn(move |cx| seconds.poll_tick(cx).map(Some));
        let due = seconds.flat_map(|_| stream::iter(self.take_due()));
        due.for_each_concurrent(CONCURRENCY, |id| self.clone().ask(id)).await;
    }

    /// Returns the permissions whose turn it is, without those that only a change to RBAC can end.
    fn take_due(&self) -> Vec<u64> {
        let mut index = self.index.lock();
        let mut due = index.take_turn();
        due.retain(|id| self.chain.may_call_webhooks || !index.is_filed(*id));
        due
    }

    /// Asks about a permission once. A refusal is left to [`Self::recheck`], since a binding or a pod may be about to
    /// be replaced.
    async fn ask(self: Arc<Self>, id: u64) {
        consume_budget().await;
        let Some(question) = self.index.lock().get(id).map(|permission| permission.question.clone()) else { return };
        let decision = self.authorizer.authorize(&question.attributes()).await;
        if decision.is_allowed() {
            self.allowed.inc();
        } else if decision.error.is_some() {
            self.undecided.inc();
        } else {
            self.spawn_recheck(id);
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

    fn granting_keys(&self, question: &Question) -> Option<[Arc<str>; 2]> {
        self.chain.rbac.as_ref()?.granting_keys(&question.attributes())
    }

    /// Files a permission under keys that were found at `version` or later.
    fn file(self: &Arc<Self>, id: u64, keys: [Arc<str>; 2], version: u64) {
        self.index.lock().file(id, keys);
        // The event of a change since then may have passed already.
        if self.version() != version {
            self.schedule(id);
        }
    }

    /// Checks a permission until there is an answer, or its streams have closed.
    async fn recheck(self: Arc<Self>, id: u64) {
        loop {
            sleep(DELAY).await;
            let Some(permission) = self.index.lock().get(id).cloned() else { return };
            let version = self.version();
            let keys = self.granting_keys(&permission.question);
            if !self.chain.may_call_webhooks
                && let Some(keys) = keys
            {
                self.allowed.inc();
                return self.file(id, keys, version);
            }

            let _turn = self.turns.acquire().await;
            let decision = self.authorizer.authorize(&permission.question.attributes()).await;
            if decision.is_allowed() {
                self.allowed.inc();
                if let Some(keys) = keys {
                    return self.file(id, keys, version);
                }
                // Unless RBAC has changed meanwhile, this was another authorizer, which is asked periodically.
                if self.version() == version {
                    return;
                }
            } else if decision.error.is_some() {
                self.undecided.inc();
                // If RBAC still allows it, the periodic questions will do.
                if let Some(keys) = keys {
                    return self.file(id, keys, version);
                }
            } else if self.end(id, &permission) {
                return;
            }
        }
    }

    /// Ends the streams of a refused permission, given as it was before the question. Returns false if a stream has
    /// joined it since, because the refusal may then be out of date.
    fn end(&self, id: u64, permission: &Permission) -> bool {
        let mut index = self.index.lock();
        match index.get(id) {
            None => return true,
            Some(current) if current.joined != permission.joined => return false,
            Some(_) => index.remove(id),
        }
        drop(index);

        self.denied.inc();
        let Question { user, info } = &*permission.question;
        if self.log_budget.take() || tracing::enabled!(tracing::Level::DEBUG) {
            tracing::info!(
                user = &*user.name,
                verb = info.verb_name(),
                resource = &*info.resource,
                subresource = &*info.subresource,
                namespace = &*info.namespace,
                "ending a stream that is no longer allowed"
            );
        }
        permission.withdrawal.withdraw();
        true
    }

    /// Returns the ID and the grant of a question's permission, which is created unless a stream already holds it.
    fn join(self: &Arc<Self>, question: Question) -> (u64, Arc<Grant>) {
        let mut index = self.index.lock();
        if let Some(shared) = index.join(&question) {
            return shared;
        }

        let id = index.new_id();
        let withdrawal = Arc::<Withdrawal>::default();
        let grant = Arc::new(Grant::new(withdrawal.clone(), Registration { tracker: self.clone(), id }));
        let question = Arc::new(question);
        index.insert(id, Permission { question, grant: Arc::downgrade(&grant), withdrawal, joined: 0 });
        (id, grant)
    }
}

impl PermissionTracker for StreamPermissions {
    fn version(&self) -> u64 {
        self.chain.rbac.as_ref().map_or(0, |rbac| rbac.version())
    }

    fn track(self: Arc<Self>, user: &User, info: &RequestInfo, version: u64) -> Option<Arc<Grant>> {
        if user.in_group(User::MASTERS) {
            return None;
        }

        let question = Question { user: user.clone(), info: info.clone() };
        let keys = self.granting_keys(&question);
        let (id, grant) = self.join(question);
        match keys {
            Some(keys) => self.file(id, keys, version),
            // RBAC may have allowed it, and changed since.
            None if self.version() != version => self.spawn_recheck(id),
            // Another authorizer has allowed it.
            None => {}
        }
        Some(grant)
    }
}

struct Registration {
    tracker: Arc<StreamPermissions>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.tracker.index.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests;
