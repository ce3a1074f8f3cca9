//! Registers APIServices for the groups that the server chain serves locally: at startup for built-in groups,
//! continuously for custom ones.

use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
    meta::{GroupVersion, status::Status},
    object,
};
use arc_swap::ArcSwap;
use generic_server::{
    discovery::priority,
    table::{Lookup, ResourceTable, confirm},
    tasks::{Task, TaskContext, TaskResult},
};
use registry::{Registry, options::DeleteOptions, read_error};
use storage::cache::{Everything, Followed, Object, Scope, Snapshot, WatchEvent};
use tokio::{
    sync::{OnceCell, watch},
    time::{Instant, Interval, MissedTickBehavior},
};

use crate::row::GROUP;

/// The label that marks a managed APIService: `onstart` for permanent group versions, `true` for dynamic ones.
const AUTOMANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";
const BUILT_IN: &str = "onstart";
const CUSTOM: &str = "true";
/// The interval at which unfinished work is checked, and a table that reports no changes is compared.
const TICK: Duration = Duration::from_millis(200);

/// The longest delay before unfinished work is retried.
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Registers the local group versions and keeps them registered, reconciling only what changes.
pub(crate) fn registration(
    registry: Arc<Registry>,
    core: Arc<ArcSwap<ResourceTable>>,
    custom: Arc<ArcSwap<ResourceTable>>,
) -> Task {
    let lister = registry.lister().clone();
    let task = Task::new("kube-apiserver-autoregistration", move |cx| {
        let local = Local::new(registry.clone(), &core, custom.clone());
        async move { cx.cancel_token().run_until_cancelled(local.run(&cx)).await.unwrap_or(Ok(())) }
    });
    task.after("crd-informer-synced").repeated_after_restores(&lister)
}

/// Returns whether this server manages an APIService. With any other value of the label, such as `false`, a user does.
pub(crate) fn is_automanaged(service: &Object) -> bool {
    matches!(service.labels().get(AUTOMANAGED), Some(BUILT_IN | CUSTOM))
}

/// Parses an APIService name into its group version.
pub(crate) fn group_version(name: &str) -> GroupVersion {
    let (version, group) = name.split_once('.').unwrap_or((name, ""));
    GroupVersion::new(group, version)
}

struct Local {
    registry: Arc<Registry>,
    /// The group versions that are always served.
    built_in: HashSet<GroupVersion>,
    custom: Arc<ArcSwap<ResourceTable>>,
    /// The revision at which the APIServices were first read, after the start or the last restore.
    started_at: OnceLock<u64>,
    /// Set once all CRDs have been read.
    definitions_read: OnceCell<bool>,
}

impl Local {
    fn new(registry: Arc<Registry>, core: &ArcSwap<ResourceTable>, custom: Arc<ArcSwap<ResourceTable>>) -> Self {
        let built_in = versions(&core.load()).chain([GroupVersion::new("apiextensions.k8s.io", "v1")]).collect();
        Local { registry, built_in, custom, started_at: OnceLock::new(), definitions_read: OnceCell::new() }
    }

    /// Follows the APIServices and the table of custom resources.
    async fn run(&self, cx: &TaskContext) -> TaskResult {
        self.registry.cache().ready().await?;
        let mut follower = self.registry.cache().follow(Scope::All, Arc::new(Everything));
        let mut changes = self.custom.load().changes();
        let mut seen = self.custom.load_full();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut unfinished, mut retry_at) = (HashSet::new(), Instant::now());
        let mut backoff = supervisor::Backoff::new(TICK, MAX_BACKOFF);
        loop {
            let (mut due, is_all) = tokio::select! {
                next = follower.next() => match next {
                    None => return Ok(()),
                    Some(Followed::Reset(snapshot)) => (self.all(&snapshot), true),
                    Some(Followed::Event(WatchEvent::Object { object, .. })) => {
                        (HashSet::from([group_version(object.name())]), false)
                    }
                    Some(Followed::Event(WatchEvent::Bookmark { .. })) => continue,
                },
                () = next_check(changes.as_mut(), &mut ticks, unfinished.is_empty()) => {
                    let before = std::mem::replace(&mut seen, self.custom.load_full());
                    (changed(&before, &seen), false)
                }
            };
            if unfinished.is_empty() {
                backoff.reset();
            } else if Instant::now() >= retry_at {
                due.extend(unfinished.drain());
                backoff.step();
            }
            for wanted in due {
                let settled = self.reconcile(&wanted).await.inspect_err(|error| {
                    let name = format!("{}.{}", wanted.version, wanted.group);
                    tracing::warn!(apiservice = name, %error, "cannot bring a local APIService up to date, retrying");
                    cx.ready(); // requests are served without it
                });
                if settled != Ok(true) && unfinished.insert(wanted) {
                    retry_at = Instant::now() + backoff.delay();
                }
            }
            if is_all {
                cx.ready();
            }
        }
    }

    /// Returns every group version that has or needs a managed APIService.
    fn all(&self, snapshot: &Snapshot) -> HashSet<GroupVersion> {
        let ours = snapshot.range(self.registry.prefix(), None).filter_map(|e| e.object());
        self.started_at.get_or_init(|| snapshot.revision());
        let ours = ours.filter(|o| self.may_delete(o)).map(|o| group_version(o.name()));
        ours.chain(versions(&self.custom.load())).chain(self.built_in.iter().cloned()).collect()
    }

    /// Returns whether an APIService goes if nothing here serves its group version. One for a built-in group version
    /// does only if it was there at startup: a later one is from a server with other APIs.
    fn may_delete(&self, service: &Object) -> bool {
        match service.labels().get(AUTOMANAGED) {
            Some(BUILT_IN) => self.started_at.get().is_some_and(|start| service.create_revision() <= *start),
            label => label == Some(CUSTOM),
        }
    }

    /// Creates, repairs or deletes the APIService of a group version as needed. Returns false if it has to be checked
    /// again although nothing may signal a change.
    async fn reconcile(&self, wanted: &GroupVersion) -> Result<bool, Status> {
        let GroupVersion { group, version } = wanted;
        if self.built_in.contains(wanted) {
            return self.ensure(wanted, BUILT_IN).await.map(|()| true);
        }
        if group != GROUP && self.custom.load().has_version(group, version) {
            return self.ensure(wanted, CUSTOM).await.map(|()| true);
        }
        let name = format!("{version}.{group}");
        let Some(found) = self.cached(&name)?.filter(|o| self.may_delete(o)) else {
            return Ok(true);
        };
        let custom = std::slice::from_ref(&self.custom);
        // As upstream, nothing is deleted before every CRD has been read.
        self.definitions_read.get_or_try_init(|| confirm(custom, Lookup::All)).await?;
        // The table may lag. As upstream, a CRD keeps its APIService even if its names are not accepted.
        if confirm(custom, Lookup::Version(group, version)).await? {
            return Ok(false);
        }
        let options = DeleteOptions {
            uid: scan::text(&found.json(), &["metadata", "uid"]).map(|uid| Str::from(&*uid)),
            resource_version: Some(found.revision().to_string().into()),
            ..DeleteOptions::default()
        };
        done(self.registry.delete_as_server_if("", &name, &options).await).map(|()| true)
    }

    fn cached(&self, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let snapshot = self.registry.cache().synced().map_err(|error| read_error(&error))?;
        Ok(snapshot.get(&self.registry.key("", name)).and_then(|e| e.object()).cloned())
    }

    /// Creates the APIService, or restores the fields this controller owns.
    async fn ensure(&self, GroupVersion { group, version }: &GroupVersion, label: &str) -> Result<(), Status> {
        let name = format!("{version}.{group}");
        let priority = priority(group, version);
        let mut spec = object! {
            "version" => version, "groupPriorityMinimum" => priority.group, "versionPriority" => priority.version,
        };
        if !group.is_empty() {
            spec.make_object().insert("group", group);
        }
        let found = self.cached(&name)?;
        if found.as_ref().is_some_and(|service| !is_automanaged(service)) {
            return Ok(());
        }
        // Detect an up-to-date object without decoding it.
        let as_wanted = |o: &Arc<Object>| scan::field(&o.json(), &["spec"]) == Some(&json::encode(&spec)[..]);
        if found.as_ref().is_some_and(|o| o.labels().get(AUTOMANAGED) == Some(label) && as_wanted(o)) {
            return Ok(());
        }
        let found = found.map(|o| self.registry.decode(&o.json())).transpose()?;
        let Some(found) = found else {
            return self.make(&name, label, spec).await;
        };
        if label == BUILT_IN && found.str_at(&["metadata", "labels", AUTOMANAGED]) != Some(label) {
            return Ok(());
        }
        if found.get("spec") != Some(&spec) {
            let edit = |current: &Value| {
                if current.get("metadata") != found.get("metadata") {
                    return Err(Status::stale(&self.registry.group_resource(), &name)); // a user may own it by now
                }
                let mut new = current.clone();
                new.set(&["spec"], spec.clone());
                new.set(&["metadata", "labels", AUTOMANAGED], label);
                Ok(new)
            };
            done(self.registry.edit("", &name, "", edit).await)?;
        }
        Ok(())
    }

    async fn make(&self, name: &str, label: &str, spec: Value) -> Result<(), Status> {
        let labels = object! { AUTOMANAGED => label };
        let service = object! {
            "kind" => "APIService", "apiVersion" => "apiregistration.k8s.io/v1",
            "metadata" => object! { "name" => name, "labels" => labels },
            "spec" => spec,
        };
        done(self.registry.create_as_server(service).await)
    }
}

/// Waits until the table may have changed, or unfinished work may be due.
async fn next_check(changes: Option<&mut watch::Receiver<()>>, ticks: &mut Interval, is_idle: bool) {
    let Some(changes) = changes else {
        ticks.tick().await;
        return;
    };
    tokio::select! {
        Ok(()) = changes.changed() => {}
        _ = ticks.tick(), if !is_idle => {}
        else => std::future::pending().await,
    }
}

/// Returns the versions of the groups that differ between two tables.
fn changed(before: &ResourceTable, now: &ResourceTable) -> HashSet<GroupVersion> {
    let mut changed = HashSet::new();
    for group in now.changed_groups(before) {
        let rows = [before, now].into_iter().filter_map(|table| table.group(&group));
        changed.extend(rows.flat_map(|rows| rows.versions()).map(|v| GroupVersion::new(group.clone(), v.clone())));
    }
    changed
}

/// Returns the group versions that have rows.
fn versions(table: &ResourceTable) -> impl Iterator<Item = GroupVersion> {
    let rows = table.groups().filter_map(|rows| Some((rows, rows.entries().first()?.row.group.clone())));
    rows.filter(|(_, group)| group != GROUP)
        .flat_map(|(rows, group)| rows.versions().map(move |version| GroupVersion::new(group.clone(), version.clone())))
}

/// Ignores errors caused by concurrent writes; the next reconciliation picks those up.
fn done<T>(result: Result<T, Status>) -> Result<(), Status> {
    match result {
        Ok(_) => Ok(()),
        Err(status) if status.is_already_exists() || status.is_not_found() || status.is_conflict() => Ok(()),
        Err(status) => Err(status),
    }
}
