//! Mirrors of the kinds that policies name as their parameters, started when a write first needs them.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Value,
    meta::{GroupVersionKind, Status},
};
use outbound::{CallError, ClusterClient};
use parking_lot::Mutex;

use super::{
    Collection, Mirror,
    row::version_path,
    store::{READ, parse},
};

pub(crate) struct ParamMirrors {
    cluster: Arc<ClusterClient>,
    started: Mutex<HashMap<GroupVersionKind, Arc<Mirror>>>,
}

impl ParamMirrors {
    pub(crate) fn new(cluster: Arc<ClusterClient>) -> Self {
        ParamMirrors { cluster, started: Mutex::default() }
    }

    /// Returns the mirror of a kind; `None` if the cluster has no such kind that can be watched.
    ///
    /// # Errors
    /// 503 if the cluster does not say.
    pub(crate) async fn find(&self, kind: &GroupVersionKind) -> Result<Option<Arc<Mirror>>, Status> {
        self.started.lock().retain(|_, mirror| !mirror.store.is_unserved());
        let started = self.started.lock().get(kind).cloned();
        if started.is_some() {
            return Ok(started);
        }
        let found = Box::pin(self.discover(kind)).await.map_err(|error| {
            Status::service_unavailable(format!("cannot look up {kind} in the cluster: {error}")).with_retry_after(1)
        })?;
        Ok(found.map(|collection| {
            let start = || Mirror::start(self.cluster.clone(), collection);
            self.started.lock().entry(kind.clone()).or_insert_with(start).clone()
        }))
    }

    /// Ends the mirrors of the kinds that are no longer needed.
    pub(crate) fn retain(&self, is_needed: impl Fn(&GroupVersionKind) -> bool) {
        self.started.lock().retain(|kind, _| is_needed(kind));
    }

    async fn discover(&self, kind: &GroupVersionKind) -> Result<Option<Collection>, CallError> {
        let Some(text) = self.cluster.get(&version_path(&kind.group, &kind.version), READ).await? else {
            return Ok(None);
        };
        let (list, watch) = (parse(&text)?, Value::from("watch"));
        let resources = list.get("resources").and_then(Value::as_array).unwrap_or_default();
        Ok(resources.iter().find_map(|resource| {
            let plural = resource.str_at(&["name"]).filter(|name| !name.contains('/'))?;
            let is_watchable = resource.get("verbs").and_then(Value::as_array)?.contains(&watch);
            (is_watchable && resource.str_at(&["kind"])? == kind.kind.as_str()).then(|| Collection {
                group: kind.group.clone(),
                versions: vec![kind.version.clone()],
                plural: plural.into(),
                kind: kind.kind.clone(),
                namespaced: resource.get("namespaced").and_then(Value::as_bool).unwrap_or_default(),
            })
        }))
    }
}
