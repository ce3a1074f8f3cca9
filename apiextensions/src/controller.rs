//! The CRD controller: accepts names, then establishes, serves and finalizes CRDs.
//!
//! [`Controller::sync`] reconciles one CRD through a series of small writes, as upstream's controllers do, until no
//! work remains, and is retried until it succeeds. A request that changes a CRD waits for it. A cache follower also
//! calls it, for other writers' changes and for work left over at startup. Serving a CRD never waits for a write.

mod cleanup;
mod establish_on_create;
mod naming;
mod refresh;
mod state;

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::{Str, Value, codec::json, meta::status::Status};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use generic_server::{
    endpoint::AfterWrite,
    offload,
    table::ResourceTable,
    tasks::{Task, TaskContext, TaskResult},
};
use parking_lot::Mutex;
use registry::{Registry, read_error};
use storage::{
    Epoch,
    cache::{CacheEntry, Everything, Followed, Object, ReadAt, Scope, Snapshot, WatchEvent},
};
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use self::{
    cleanup::Cleanup,
    naming::{Decision, Edit, NameClaims, Step},
    refresh::Stored,
    state::{Slot, Slots},
};
pub(crate) use self::{establish_on_create::Acceptances, refresh::Refresh};
use crate::{
    definition::Definition,
    serving::{Dependencies, Served, Tables, has_names},
};

/// The number of CRDs handled concurrently at startup.
const WORKERS: usize = 32;

/// The time a DELETE waits for the CRD's objects to be removed. The cleanup then continues in the background.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The controller.
pub(crate) struct Controller {
    definitions: Arc<Registry>,
    dependencies: Dependencies,
    /// `--protect-custom-resources`.
    protects_all: bool,
    tables: Tables,
    claims: NameClaims,
    slots: Slots,
    stored: Mutex<Stored>,
    /// Set once the claims and the table hold the stored CRDs.
    loaded: OnceCell<()>,
    /// The CRDs whose sync failed and is about to be repeated.
    retries: Mutex<HashSet<Str>>,
    /// Ends background work when the server stops.
    stop: CancellationToken,
}

impl Controller {
    pub(crate) fn new(
        definitions: Arc<Registry>,
        table: Arc<ArcSwap<ResourceTable>>,
        dependencies: Dependencies,
        protects_all: bool,
    ) -> Self {
        Controller {
            definitions,
            dependencies,
            protects_all,
            tables: Tables::new(table),
            claims: NameClaims::default(),
            slots: Slots::default(),
            stored: Mutex::default(),
            loaded: OnceCell::new(),
            retries: Mutex::default(),
            stop: CancellationToken::new(),
        }
    }

    /// Serves the stored CRDs and marks the table as loaded, unless that has been done.
    async fn load(self: &Arc<Self>) -> Result<(), Status> {
        let load = async || {
            let (cache, epoch) = (self.definitions.cache(), self.dependencies.backing.store.epoch());
            let snapshot = cache.ready().await.and_then(|()| cache.synced()).map_err(|error| read_error(&error))?;
            let objects = snapshot.range(self.definitions.prefix(), None).filter_map(CacheEntry::object);
            let objects: Vec<Arc<Object>> = objects.cloned().collect();
            self.for_each(objects, |controller, object| {
                let epoch = epoch.clone();
                async move {
                    let mut slot = controller.slots.lock(object.name()).await;
                    // The follower's first sync repeats and reports a failure, and makes the pending writes.
                    let _ = controller.apply(&mut slot, &object, epoch);
                }
            })
            .await;
            self.tables.publish_all();
            Ok(())
        };
        self.loaded.get_or_try_init(load).await.copied()
    }

    /// Reconciles the CRD `name` as far as possible. After a failure, it continues in the background.
    async fn sync(self: &Arc<Self>, name: &str) {
        if !self.try_sync(name).await {
            self.retry(name.into());
        }
    }

    async fn try_sync(self: &Arc<Self>, name: &str) -> bool {
        let task = format!("crd-sync {name}");
        let reconciled = supervisor::catch(&task, self.reconcile(name)).await;
        let failure = reconciled.map_err(Status::internal_error).flatten().err();
        if let Some(status) = &failure {
            tracing::warn!(
                crd = name,
                error = status.message,
                "cannot bring a CustomResourceDefinition up to date, retrying"
            );
        }
        failure.is_none()
    }

    fn retry(self: &Arc<Self>, name: Str) {
        let controller = self.clone();
        self.spawn(async move {
            let mut backoff = cleanup::BACKOFF;
            while controller.retries.lock().insert(name.clone()) {
                tokio::time::sleep(backoff.step()).await;
                controller.retries.lock().remove(&name);
                if controller.try_sync(&name).await {
                    break;
                }
            }
        });
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        tokio::spawn(async move { stop.run_until_cancelled(work).await });
    }

    async fn reconcile(self: &Arc<Self>, name: &str) -> Result<(), Status> {
        self.load().await?;
        let mut written_at = 0;
        loop {
            let mut slot = self.slots.lock(name).await;
            let Some(edit) = self.observe(name, &mut slot).await? else { return Ok(()) };
            if std::mem::replace(&mut written_at, slot.observed) == slot.observed {
                return Err(Status::internal_error("the status update had no effect"));
            }
            drop(slot); // admission may be slow, and may itself look up this CRD's resource
            self.write(name, written_at, edit).await?;
        }
    }

    /// Reads a CRD from the store and serves it. Returns the status update that it needs.
    async fn observe(self: &Arc<Self>, name: &str, slot: &mut Slot) -> Result<Option<Edit>, Status> {
        let epoch = self.dependencies.backing.store.epoch();
        match self.definitions.get("", name, ReadAt::Latest).await {
            Ok(object) if object.revision() == slot.synced && !slot.epoch.is_over() => Ok(None),
            Ok(object) => self.apply(slot, &object, epoch),
            Err(status) if status.is_not_found() => {
                self.forget(name, slot);
                Ok(None)
            }
            Err(status) => Err(unreadable(name, status.message)),
        }
    }

    /// Serves a CRD in this state, and cleans up after it if it is terminating. Returns the status update that it needs.
    fn apply(self: &Arc<Self>, slot: &mut Slot, object: &Object, epoch: Epoch) -> Result<Option<Edit>, Status> {
        let (name, size) = (object.name(), object.json_len());
        let decoded = offload::once(size, || json::decode(&object.json())).map_err(|why| unreadable(name, why))?;
        let definition = Definition(&decoded);
        if !definition.is_well_formed(name) {
            return Err(unreadable(name, "its spec does not match its name or has no storage version"));
        }
        let names = self.claim(name, &decoded);
        // Serve the resource before any client can see it as established.
        offload::once(size, || self.serve(slot, definition, object));
        (slot.observed, slot.synced, slot.epoch) = (object.revision(), 0, epoch);
        slot.versions = definition.versions().filter(|v| v.is_served()).map(|v| v.name()).collect();
        if self.definitions.lister().is_read_only() {
            slot.synced = object.revision();
            return Ok(None);
        }
        slot.terminating = definition.awaits_cleanup();
        if !slot.terminating {
            slot.cleanup = None;
        } else if let Some(running) = &slot.cleanup {
            running.repeat();
        } else {
            let cleanup =
                Cleanup::new(self.definitions.clone(), slot.served.as_ref(), name, definition.uid(), self.protects_all);
            slot.cleanup = Some(cleanup.start(self.stop.child_token()));
        }
        let Step::Write(edit) = naming::next(&decoded, &names) else {
            slot.synced = object.revision();
            return Ok(None);
        };
        Ok(Some(edit))
    }

    /// Writes a status computed at a revision, unless the CRD has changed since.
    async fn write(&self, name: &str, revision: u64, edit: Edit) -> Result<(), Status> {
        let version = revision.to_string();
        let change = |current: &Value| {
            if current.str_at(&["metadata", "resourceVersion"]) != Some(&version) {
                return Err(Status::stale(&self.definitions.group_resource(), name));
            }
            let mut new = current.clone();
            edit(&mut new);
            Ok(new)
        };
        match self.definitions.edit("", name, "status", change).await {
            Err(status) if !status.is_not_found() && !status.is_conflict() => Err(status),
            _ => Ok(()),
        }
    }

    fn serve(&self, slot: &mut Slot, definition: Definition<'_>, object: &Object) {
        let (name, text) = (object.name(), kept_json(object));
        // A restore may bring back the time before its names were accepted.
        if slot.served.as_ref().is_some_and(|served| served.uid() != definition.uid() || !has_names(definition)) {
            self.withdraw(name, slot);
        }
        if let Some(served) = slot.served.as_mut().filter(|served| served.has_spec_of(definition, text)) {
            if served.update(definition, text, &self.dependencies) {
                self.tables.set(served);
            }
            return;
        }
        if let Some(new) = Served::new(definition, Some(object), text, slot.served.as_ref(), &self.dependencies) {
            slot.cleanup = None; // it restarts with the new registry
            self.tables.set(&new);
            if let Some(old) = slot.served.replace(new) {
                old.stop();
            }
        }
    }

    /// Stops serving a CRD that is gone.
    fn withdraw(&self, name: &str, slot: &mut Slot) {
        let Slot { served: Some(old), terminating, .. } = std::mem::take(slot) else { return };
        self.tables.remove(&old);
        old.creates().retire();
        if !terminating || self.definitions.lister().is_read_only() || old.registry().running_cache().is_none() {
            return old.stop();
        }
        // Another server may have finished the cleanup while this one still accepted objects.
        let cleanup = Cleanup::new(self.definitions.clone(), Some(&old), name, old.uid(), self.protects_all);
        let task = format!("crd-cleanup {name}");
        self.spawn(async move {
            supervisor::supervise(task, || cleanup.run()).await;
            old.stop();
        });
    }

    fn forget(self: &Arc<Self>, name: &str, slot: &mut Slot) {
        self.withdraw(name, slot);
        self.reconsider(self.claims.release(name));
    }

    /// Decides which names a CRD gets, given those of all stored CRDs, and reserves them.
    fn claim(self: &Arc<Self>, name: &str, definition: &Value) -> Decision {
        self.follow_names();
        let claim = self.claims.claim(name, definition);
        self.reconsider(claim.released);
        claim.names
    }

    fn follow_names(self: &Arc<Self>) {
        self.reconsider(self.claims.follow(self.definitions.cache()));
    }

    /// Resyncs CRDs whose requested names have become free.
    fn reconsider(self: &Arc<Self>, names: Vec<Str>) {
        for name in names {
            let controller = self.clone();
            self.spawn(async move {
                controller.slots.lock(&name).await.synced = 0;
                controller.sync(&name).await;
            });
        }
    }

    /// Handles many CRDs, on all cores because the work is mostly decoding.
    async fn for_each<T, F>(self: &Arc<Self>, items: Vec<T>, work: impl Fn(Arc<Self>, T) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let all: Vec<F> = items.into_iter().map(|item| work(self.clone(), item)).collect();
        let run = |work: F| async {
            let _ = tokio::spawn(work).await; // a panic is already logged and affects only this CRD
        };
        stream::iter(all).for_each_concurrent(WORKERS, run).await;
    }

    /// Follows the cache until it stops.
    async fn follow(self: &Arc<Self>, context: &TaskContext) -> TaskResult {
        self.load().await?;
        context.ready();
        let mut follower = self.definitions.cache().follow(Scope::All, Arc::new(Everything));
        while let Some(followed) = follower.next().await {
            self.follow_names();
            match followed {
                Followed::Reset(snapshot) => self.on_reset(&snapshot).await,
                Followed::Event(WatchEvent::Object { object, .. }) => self.on_change(&object).await,
                Followed::Event(WatchEvent::Bookmark { .. }) => {}
            }
        }
        Ok(())
    }

    /// Syncs the CRDs that differ from a snapshot.
    async fn on_reset(self: &Arc<Self>, snapshot: &Snapshot) {
        let is_gone = |name: &Str| snapshot.get(&self.definitions.key("", name)).is_none();
        let mut names: Vec<Str> = self.slots.names().into_iter().filter(is_gone).collect();
        let entries: Vec<CacheEntry> = snapshot.range(self.definitions.prefix(), None).cloned().collect();
        for entry in entries {
            let mut slot = self.slots.lock(name_of(&entry)).await;
            // A store that was restored from a backup reuses revisions.
            let is_served = slot.served.as_ref().zip(entry.object()).is_some_and(|(s, o)| s.is_of(&o.json()));
            if slot.synced != entry.revision() || !is_served {
                slot.synced = 0;
                names.push(name_of(&entry).into());
            }
        }
        self.for_each(names, |controller, name| async move { controller.sync(&name).await }).await;
    }

    async fn on_change(self: &Arc<Self>, object: &Object) {
        let mut guard = self.slots.lock(object.name()).await;
        let slot = &mut *guard;
        match &slot.served {
            Some(served) if slot.observed == object.revision() => served.share(kept_json(object)),
            // The sync reads a later state, in which the CRD may be gone already.
            Some(served) if slot.observed < object.revision() && cleanup::is_marked(object) => {
                let decoded = offload::once(object.json_len(), || json::decode(&object.json())).unwrap_or_default();
                slot.terminating |= Definition(&decoded).uid() == served.uid() && Definition(&decoded).awaits_cleanup();
            }
            _ => {}
        }
        if slot.synced < object.revision() {
            drop(guard);
            self.sync(object.name()).await;
        }
    }

    /// Syncs a CRD that a request has written, and waits for the cleanup that can be done at once.
    async fn sync_and_clean_up(self: &Arc<Self>, name: &str) {
        self.sync(name).await;
        let first_pass = self.slots.lock(name).await.cleanup.as_ref().map(|cleanup| cleanup.first_pass.clone());
        if let Some(first_pass) = first_pass {
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, first_pass.cancelled()).await;
            self.sync(name).await;
        }
    }
}

fn name_of(entry: &CacheEntry) -> &str {
    entry.key().rsplit('/').next().unwrap_or_default()
}

/// Returns a CRD's JSON for what is served, which keeps it. The cache then shares that copy.
#[expect(clippy::disallowed_methods, reason = "a delta would only add to the copy")]
fn kept_json(object: &Object) -> &bytes::Bytes {
    object.bytes()
}

fn unreadable(name: &str, why: impl std::fmt::Display) -> Status {
    Status::service_unavailable(format!("cannot read CustomResourceDefinition {name:?}: {why}"))
}

/// Makes CRD writes wait for the controller.
pub(crate) struct Settle(pub(crate) Arc<Controller>);

#[async_trait]
impl AfterWrite for Settle {
    async fn written(&self, _namespace: &str, name: &str) {
        // Use a separate task so that the sync survives a client disconnect.
        let (controller, name) = (self.0.clone(), Str::from(name));
        let _ = tokio::spawn(async move { controller.sync_and_clean_up(&name).await }).await;
    }
}

/// Returns the background tasks, named as in readyz.
pub(crate) fn tasks(controller: &Arc<Controller>) -> Vec<Task> {
    let (definitions, follower) = (controller.definitions.clone(), controller.clone());
    let informers = Task::new("start-apiextensions-informers", move |context| {
        let definitions = definitions.clone();
        async move {
            definitions.cache().ready().await?;
            context.ready();
            Ok(())
        }
    });
    let controllers = Task::new("start-apiextensions-controllers", move |context| {
        let controller = follower.clone();
        async move {
            let followed = context.cancel_token().run_until_cancelled(controller.follow(&context)).await;
            followed.transpose()?;
            controller.stop.cancel();
            Ok(())
        }
    });
    let synced = Task::new("crd-informer-synced", |context| async move {
        context.ready();
        Ok(())
    });
    [informers, controllers.after("start-apiextensions-informers"), synced.after("start-apiextensions-controllers")]
        .map(Task::serving_reads)
        .into()
}
