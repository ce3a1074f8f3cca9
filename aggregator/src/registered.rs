//! Reads the user-managed APIServices into the backends, and confirms that a group version without one has none.

use std::{cmp::Reverse, sync::Arc};

use apimachinery::{
    Value,
    codec::json,
    meta::{GroupVersion, names, status::Status},
};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use generic_server::{
    openapi::RemoteSpec,
    table::{Lookup, ResourceTable, TableSource},
    tasks::Task,
};
use parking_lot::Mutex;
use registry::{Derived, Lister, read_error};
use storage::cache::{CacheEntry, Everything, Followed, Object, ReadAt, Scope, Snapshot, WatchEvent};

use crate::{
    autoregister::{group_version, is_automanaged},
    backends::{Backends, LocalVersion},
};

/// The stored APIServices, as the source of the backends.
pub(crate) struct Registered {
    services: Arc<Lister>,
    backends: Arc<Backends>,
    /// The APIServices that the server does not register itself.
    user_managed: Mutex<Derived<()>>,
}

/// What a stored APIService stands for.
enum Registration {
    /// A group version that this server registers itself.
    Automanaged,
    /// A user's registration of a local group version, with its spec.
    Local(Value),
    /// An aggregated server, with its spec.
    Remote(Value),
    Unreadable,
}

impl Registration {
    fn of(entry: &CacheEntry) -> Self {
        entry.object().map_or(Registration::Unreadable, |object| Registration::of_object(object))
    }

    fn of_object(object: &Object) -> Self {
        if is_automanaged(object) {
            return Registration::Automanaged; // there may be thousands, so they are not decoded
        }
        let decoded = json::decode(&object.json()).unwrap_or_default();
        let text = |key: &str| decoded.str_at(&["spec", key]).unwrap_or_default();
        match decoded.get("spec").cloned() {
            Some(spec) if GroupVersion::new(text("group"), text("version")) == version_in(object.key()) => {
                let is_remote = spec.get("service").is_some_and(|service| !service.is_null());
                if is_remote { Registration::Remote(spec) } else { Registration::Local(spec) }
            }
            _ => Registration::Unreadable,
        }
    }
}

fn version_of(entry: &CacheEntry) -> GroupVersion {
    version_in(entry.key())
}

fn version_in(key: &str) -> GroupVersion {
    group_version(key.rsplit('/').next().unwrap_or_default())
}

/// Returns the group version that a stored APIService hands to an aggregated server, if it does.
pub fn proxied_version(service: &Object) -> Option<GroupVersion> {
    let version = version_in(service.key());
    // The core group is served below `/api`, which is never proxied.
    let is_proxied = !version.group.is_empty() && matches!(Registration::of_object(service), Registration::Remote(_));
    is_proxied.then_some(version)
}

impl Registered {
    pub(crate) fn new(services: Arc<Lister>, backends: Arc<Backends>) -> Self {
        Registered { services, backends, user_managed: Mutex::default() }
    }

    /// Returns the task that keeps the backends in sync, and marks the aggregator's table as loaded once they are.
    pub(crate) fn follow(self: Arc<Self>, table: Arc<ArcSwap<ResourceTable>>) -> Task {
        Task::new("start-kube-aggregator-informers", move |cx| {
            let (registered, table) = (self.clone(), table.clone());
            async move {
                let cache = registered.services.cache();
                let mut follower = cache.follow(Scope::All, Arc::new(Everything));
                while let Some(followed) = cx.cancel_token().run_until_cancelled(follower.next()).await.flatten() {
                    // A cache that is being rebuilt sends its full state when it is done.
                    let Ok(snapshot) = cache.synced() else { continue };
                    if let Followed::Event(WatchEvent::Object { object, .. }) = followed
                        && table.load().is_loaded()
                        && registered.is_current(&object, &snapshot)
                    {
                        continue;
                    }
                    registered.sync(&snapshot);
                    if !table.load().is_loaded() {
                        table.store(Arc::new(table.load().to_loaded()));
                    }
                    cx.ready();
                }
                Ok(())
            }
        })
    }

    /// Returns whether the backends already reflect an APIService that has changed, as after a write to its status.
    fn is_current(&self, changed: &Object, snapshot: &Snapshot) -> bool {
        match snapshot.get(changed.key()).map(Registration::of) {
            None | Some(Registration::Automanaged) => !self.backends.knows(changed.name()),
            Some(Registration::Remote(spec)) => {
                self.backends.find(&group_version(changed.name())).is_some_and(|backend| backend.spec == spec)
            }
            Some(Registration::Local(_) | Registration::Unreadable) => false,
        }
    }

    /// Returns the APIServices that are user-managed or unreadable. Every group of CRDs has one of the other sort.
    fn user_managed(&self, snapshot: &Snapshot) -> Vec<CacheEntry> {
        let mut known = self.user_managed.lock();
        known.update(&self.services, snapshot, |object, _| Ok((!is_automanaged(object)).then_some(())));
        known.keys().filter_map(|key| snapshot.get(key)).cloned().collect()
    }

    fn sync(&self, snapshot: &Snapshot) {
        let (mut local, mut remote, mut unreadable) = (Vec::new(), Vec::new(), Vec::new());
        for entry in &self.user_managed(snapshot) {
            match Registration::of(entry) {
                Registration::Automanaged => {}
                Registration::Local(spec) => local.push(LocalVersion::read(&spec)),
                Registration::Remote(spec) => remote.push(spec),
                Registration::Unreadable => {
                    tracing::warn!(
                        key = &**entry.key(),
                        "cannot decode or decrypt a stored APIService; check --encryption-provider-config"
                    );
                    unreadable.push(version_of(entry));
                }
            }
        }
        self.backends.set_unreadable(unreadable);
        self.backends.set(&remote);
        self.backends.set_local(local);
    }

    /// Reads the APIServices that may cover a lookup, with at most one consistent read.
    async fn candidates(&self, lookup: Lookup<'_>) -> Result<Vec<CacheEntry>, Status> {
        if lookup.group().into_iter().chain(lookup.version()).any(|name| !names::dns1123_subdomain(name).is_empty()) {
            return Ok(Vec::new());
        }
        let cache = self.services.cache();
        if let (Some(group), Some(version)) = (lookup.group(), lookup.version()) {
            let entry = cache.get(&self.services.key("", &format!("{version}.{group}")), ReadAt::Latest).await;
            return Ok(entry.map_err(|error| read_error(&error))?.into_iter().collect());
        }
        let all = cache.read(ReadAt::Latest).await.map_err(|error| read_error(&error))?;
        let in_group = |entry: &CacheEntry| {
            lookup.group().is_none_or(|group| entry.key().ends_with(group) && version_of(entry).group == group)
        };
        Ok(self.user_managed(&all).into_iter().filter(in_group).collect())
    }
}

#[async_trait]
impl TableSource for Registered {
    async fn refresh(&self, lookup: Lookup<'_>) -> Result<bool, Status> {
        let mut covered = false;
        for entry in self.candidates(lookup).await? {
            let GroupVersion { group, version } = version_of(&entry);
            let unavailable = |why| Err(Status::service_unavailable(format!("APIService \"{version}.{group}\" {why}")));
            match Registration::of(&entry) {
                Registration::Automanaged | Registration::Local(_) => {}
                Registration::Remote(_) if self.backends.get(&group, &version).is_some() => covered = true,
                // There is no point in waiting: a new backend is unavailable until it has been checked.
                Registration::Remote(_) => return unavailable("has not been checked yet"),
                Registration::Unreadable => return unavailable("cannot be read"),
            }
        }
        Ok(covered)
    }

    fn remote_specs(&self) -> Vec<RemoteSpec> {
        let mut all = self.backends.all();
        all.sort_by_cached_key(|b| (Reverse(b.group_priority), b.group.clone(), b.version.clone()));
        all.iter().map(|backend| RemoteSpec::clone(&backend.openapi.load())).collect()
    }
}
