//! Policy parameters: the objects that bindings refer to by name or selector.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{GvkRef, selector::LabelSelector},
};
use generic_server::table::TableEntry;
use registry::{Lister, VersionForm};
use storage::cache::Object;

use crate::rest_mapper::RestMapper;

/// The kind of a policy's parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParamKind {
    group: Str,
    version: Str,
    kind: Str,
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

impl ParamKind {
    /// Reads the parameter kind from a policy spec.
    pub(crate) fn of(spec: &Value) -> Option<Self> {
        let kind = spec.get("paramKind").filter(|kind| !kind.is_null())?;
        let version = kind.str_at(&["apiVersion"]).unwrap_or_default();
        let (group, version) = version.split_once('/').unwrap_or(("", version));
        let kind = kind.str_at(&["kind"]).unwrap_or_default();
        Some(ParamKind { group: group.into(), version: version.into(), kind: kind.into() })
    }

    /// Returns the table entry for this kind.
    ///
    /// # Errors
    /// Returns upstream's message if the kind does not exist.
    pub(crate) fn find(&self, tables: &RestMapper) -> Result<Arc<TableEntry>, String> {
        tables.kind(GvkRef::new(&self.group, &self.version, &self.kind)).ok_or_else(|| {
            let ParamKind { group, version, kind } = self;
            format!("failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'")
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

    /// Returns the parameter objects in the entry's version. `namespace` is that of the write.
    ///
    /// # Errors
    /// Returns upstream's message for a problem with the binding or the stored objects.
    pub(crate) async fn collect(&self, entry: &TableEntry, namespace: &str) -> Result<Vec<Value>, String> {
        let registry = entry.registry.as_ref().expect("only stored kinds are found");
        let namespace = match (entry.row.namespaced, self.namespace.as_str()) {
            (false, "") => "",
            (false, _) => return Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()),
            (true, "") if namespace.is_empty() => {
                let why = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources";
                return Err(why.into());
            }
            (true, "") => namespace,
            (true, given) => given,
        };
        registry.ready().await.map_err(|status| status.message)?;
        let snapshot = registry.cache().latest();
        let objects: Vec<Arc<Object>> = match &self.selector {
            None => snapshot
                .get(&registry.key(namespace, &self.name))
                .and_then(|e| e.object().cloned())
                .into_iter()
                .collect(),
            Some(selector) => {
                let entries = snapshot.range(&registry.namespace_prefix(namespace), None);
                entries.filter_map(|e| e.object().cloned()).filter(|o| selects(selector, o)).collect()
            }
        };
        if objects.is_empty() && self.deny {
            return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
        }
        let mut params = Vec::with_capacity(objects.len());
        for object in &objects {
            params.push(read(registry, entry, object).await?);
        }
        Ok(params)
    }
}

fn selects(selector: &LabelSelector, object: &Object) -> bool {
    selector.is_everything() || selector.matches_with(|key| object.labels().get(key))
}

async fn read(registry: &Lister, entry: &TableEntry, object: &Arc<Object>) -> Result<Value, String> {
    let bytes = match VersionForm::of(&entry.row, registry) {
        Some(version) => registry.in_version(&version, object).await.map_err(|status| status.message)?,
        None => object.bytes().clone(),
    };
    json::decode(&bytes).map_err(|error| error.to_string())
}
