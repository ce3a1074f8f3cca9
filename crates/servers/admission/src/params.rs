//! Policy parameters: the objects that bindings refer to by name or selector.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{GroupVersionKind, Status, selector::LabelSelector},
};
use generic_server::table::TableEntry;
use registry::{Lister, VersionForm, resource::Resource};
use storage::cache::{Object, Snapshot};

use crate::{
    mirror::{Mirror, NotLoaded, ParamMirrors},
    rest_mapper::RestMapper,
};

/// The kind of a policy's parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParamKind(pub(crate) GroupVersionKind);

/// Where the objects of a parameter kind are.
pub(crate) enum ParamSource {
    /// This server stores them.
    Stored(Arc<TableEntry>),
    /// The cluster of this aggregated server has them.
    Cluster(Arc<Mirror>),
}

/// A binding's selection of parameter objects.
#[derive(Clone, Debug)]
pub(crate) struct ParamRef {
    name: Str,
    namespace: Str,
    selector: Option<LabelSelector>,
    /// Whether the write is rejected if none are found.
    deny: bool,
}

/// The reason a binding's parameters cannot be collected.
pub(crate) enum ParamError {
    /// A problem with the binding or the stored objects, in upstream's words. The failure policy applies.
    Misconfigured(String),
    /// The same, because the objects or their kind do not exist.
    Missing(String),
    /// The objects are not known yet, so the write has to be retried.
    Unavailable(Status),
}

impl<T: Into<String>> From<T> for ParamError {
    fn from(why: T) -> Self {
        ParamError::Misconfigured(why.into())
    }
}

impl ParamError {
    /// A policy may name any kind, and one that this server may not read must not stop writes that the policy would let
    /// pass on failure.
    fn of_mirror(error: NotLoaded) -> Self {
        if error.is_forbidden {
            ParamError::Misconfigured(error.message)
        } else {
            ParamError::Unavailable(error.into())
        }
    }
}

impl ParamKind {
    /// Reads the parameter kind from a policy spec.
    pub(crate) fn of(spec: &Value) -> Option<Self> {
        let kind = spec.get("paramKind").filter(|kind| !kind.is_null())?;
        let version = kind.str_at(&["apiVersion"]).unwrap_or_default();
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let kind = kind.str_at(&["kind"]).unwrap_or_default();
        Some(ParamKind(GroupVersionKind { group: group.into(), version: version.into(), kind: kind.into() }))
    }

    /// Looks the kind up in this server's tables, and then in its cluster, if it is an aggregated server.
    pub(crate) async fn find(
        &self,
        tables: &RestMapper,
        cluster: Option<&ParamMirrors>,
    ) -> Result<ParamSource, ParamError> {
        let found = match cluster {
            None => tables.find_kind(self.0.as_ref()).await.map(|found| found.map(ParamSource::Stored)),
            Some(cluster) => match tables.kind(self.0.as_ref()).filter(|entry| entry.row.is_stored()) {
                Some(entry) => Ok(Some(ParamSource::Stored(entry))),
                None => cluster.find(&self.0).await.map(|found| found.map(ParamSource::Cluster)),
            },
        };
        found.map_err(ParamError::Unavailable)?.ok_or_else(|| {
            let GroupVersionKind { group, version, kind } = &self.0;
            ParamError::Missing(format!(
                "failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"
            ))
        })
    }
}

impl ParamRef {
    /// Reads the parameter reference from a binding spec.
    pub(crate) fn of(spec: &Value) -> Option<Self> {
        let param = spec.get("paramRef").filter(|param| !param.is_null())?;
        let text = |key: &str| Str::from(param.str_at(&[key]).unwrap_or_default());
        let selector = param.get("selector").filter(|selector| !selector.is_null());
        Some(ParamRef {
            name: text("name"),
            namespace: text("namespace"),
            selector: selector.map(|s| LabelSelector::from_value(s).unwrap_or_else(|_| LabelSelector::nothing())),
            deny: text("parameterNotFoundAction") == "Deny",
        })
    }

    /// Returns the parameter objects in the source's version. `namespace` is that of the write.
    pub(crate) async fn collect(&self, source: &ParamSource, namespace: &str) -> Result<Vec<Value>, ParamError> {
        let (registry, row): (&Lister, &Resource) = match source {
            ParamSource::Stored(entry) => (entry.registry.as_ref().expect("only stored kinds are found"), &entry.row),
            ParamSource::Cluster(mirror) => {
                mirror.loaded().await.map_err(ParamError::of_mirror)?;
                (&mirror.lister, &mirror.lister.row)
            }
        };
        let namespace = match (row.namespaced, self.namespace.as_str()) {
            (false, "") => "",
            (false, _) => return Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()),
            (true, "") if namespace.is_empty() => {
                let why = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources";
                return Err(why.into());
            }
            (true, "") => namespace,
            (true, given) => given,
        };
        let mut objects =
            self.select(registry, &registry.synced().await.map_err(ParamError::Unavailable)?, namespace)?;
        let is_stored = matches!(source, ParamSource::Stored(_));
        if is_stored && objects.is_empty() && (self.deny || self.selector.is_none()) {
            // Another server may have just created them.
            if self.selector.is_none() {
                objects.extend(registry.current_object(namespace, &self.name).await.map_err(ParamError::Unavailable)?);
            } else {
                let current = registry.current().await.map_err(ParamError::Unavailable)?;
                objects = self.select(registry, &current, namespace)?;
            }
        }
        if objects.is_empty() && self.deny {
            let why = "no params found for policy binding with `Deny` parameterNotFoundAction";
            return Err(ParamError::Missing(why.into()));
        }
        let mut params = Vec::with_capacity(objects.len());
        for object in &objects {
            params.push(read(registry, row, object).await?);
        }
        Ok(params)
    }

    fn select(&self, lister: &Lister, snapshot: &Snapshot, namespace: &str) -> Result<Vec<Arc<Object>>, String> {
        let objects: Result<Vec<_>, Status> = match &self.selector {
            None => {
                let entry = snapshot.get(&lister.key(namespace, &self.name));
                entry.into_iter().map(|entry| lister.readable(entry).cloned()).collect()
            }
            Some(selector) => {
                let may_match =
                    |object: &Result<&Arc<Object>, Status>| object.as_ref().map_or(true, |o| selects(selector, o));
                lister.objects(snapshot, namespace).filter(may_match).map(|object| object.cloned()).collect()
            }
        };
        objects.map_err(|status| status.message)
    }
}

fn selects(selector: &LabelSelector, object: &Object) -> bool {
    selector.is_everything() || selector.matches_with(|key| object.labels().get(key))
}

async fn read(registry: &Lister, row: &Resource, object: &Arc<Object>) -> Result<Value, String> {
    let bytes = match VersionForm::of(row, registry) {
        Some(version) => registry.in_version(&version, object).await.map_err(|status| status.message)?,
        None => object.json(),
    };
    json::decode(&bytes).map_err(|error| error.to_string())
}
