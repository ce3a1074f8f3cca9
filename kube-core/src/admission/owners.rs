//! OwnerReferencesPermissionEnforcement: setting an object's owners requires permission to delete it, since owners can
//! cause its deletion. Blocking an owner's deletion requires permission to update its finalizers.

use std::{collections::HashMap, sync::Arc};

use admission::RestMapper;
use apimachinery::{
    Str, Value,
    meta::{GvkRef, GvrRef, go_text::quote, status::Status},
    request::{RequestInfo, resource_info},
};
use async_trait::async_trait;
use auth::Authorizer;
use registry::admission::{Admission, Attributes, Operation, Steps};

/// The OwnerReferencesPermissionEnforcement plugin.
pub(super) struct Owners {
    pub(super) authorizer: Arc<dyn Authorizer>,
    pub(super) tables: RestMapper,
}

#[async_trait]
impl Admission for Owners {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let writes = matches!(a.operation, Operation::Create | Operation::Update);
        // Older kubelets send pod status updates with broken metadata, which the subresource ignores.
        let is_pod_status = a.is_of("", "pods") && a.subresource == "status";
        let (new, old) = (owners(object), a.old.map(owners).unwrap_or_default());
        let changed = new.len() != old.len() || new.iter().zip(old).any(|(new, old)| !new.semantic_eq(old));
        if !writes || is_pod_status || !changed {
            return Ok(());
        }
        if a.operation != Operation::Create {
            let row = a.row;
            let info = RequestInfo {
                namespace: a.namespace.into(),
                subresource: a.subresource.into(),
                name: a.name.into(),
                ..resource_info("delete", row.gvr())
            };
            let why = "cannot set an ownerRef on a resource you can't delete";
            self.must(a, &info).await?.map_err(|reason| a.forbidden(object, format!("{why}: {reason}")))?;
        }
        let blocking = newly_blocking(new, old);
        // A user who may finalize everything needs no per-owner check, so kinds need not be resolved.
        let anything = RequestInfo {
            subresource: "finalizers".into(),
            name: "*".into(),
            ..resource_info("update", GvrRef::new("*", "*", "*"))
        };
        if blocking.is_empty() || self.must(a, &anything).await?.is_ok() {
            return Ok(());
        }
        for owner in blocking {
            let info = self.finalizing(a, object, owner).await?;
            let why =
                "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set finalizers on";
            self.must(a, &info).await?.map_err(|reason| a.forbidden(object, format!("{why}: {reason}")))?;
        }
        Ok(())
    }
}

impl Owners {
    /// Returns the denial reason, if any, in upstream's format, which appends the authorizer's error even if nil.
    async fn must(&self, a: &Attributes<'_>, info: &RequestInfo) -> Result<Result<(), String>, Status> {
        let decision = auth::decide(&*self.authorizer, info, a.user).await?;
        if decision.is_allowed() {
            return Ok(Ok(()));
        }
        Ok(Err(format!("{}, {}", decision.reason, decision.error.as_deref().unwrap_or("<nil>"))))
    }

    /// Returns the action of setting an owner's finalizers.
    async fn finalizing(&self, a: &Attributes<'_>, object: &Value, owner: &Value) -> Result<RequestInfo, Status> {
        let text = |member: &str| owner.str_at(&[member]).unwrap_or_default();
        let (api_version, kind) = (text("apiVersion"), text("kind"));
        let not_found = |why: String| {
            let why = format!(
                "cannot set blockOwnerDeletion in this case because cannot find RESTMapping for APIVersion {api_version} Kind \
                 {kind}: {why}"
            );
            a.forbidden(object, why)
        };
        let (group, version) = match api_version.split_once('/') {
            None => ("", api_version),
            Some((group, version)) if !version.contains('/') => (group, version),
            Some(_) => return Err(not_found(format!("unexpected GroupVersion string: {api_version}"))),
        };
        let entry = self.tables.find_kind(GvkRef::new(group, version, kind)).await?.ok_or_else(|| {
            not_found(format!("no matches for kind {} in version {}", quote(kind), quote(api_version)))
        })?;
        let row = &entry.row;
        Ok(RequestInfo {
            // A namespaced owner is in the same namespace as its dependent.
            namespace: if row.namespaced { a.namespace.into() } else { Str::default() },
            subresource: "finalizers".into(),
            name: text("name").into(),
            ..resource_info("update", row.gvr())
        })
    }
}

fn owners(object: &Value) -> &[Value] {
    object.at(&["metadata", "ownerReferences"]).and_then(Value::as_array).unwrap_or_default()
}

fn blocks(owner: &Value) -> bool {
    owner.get("blockOwnerDeletion").and_then(Value::as_bool).unwrap_or_default()
}

/// Returns the owners whose deletion the object newly blocks.
fn newly_blocking<'a>(new: &'a [Value], old: &[Value]) -> Vec<&'a Value> {
    let uid = |owner: &Value| owner.str_at(&["uid"]).unwrap_or_default().to_owned();
    let before: HashMap<String, bool> = old.iter().map(|owner| (uid(owner), blocks(owner))).collect();
    let newly = |owner: &&Value| blocks(owner) && !before.get(&uid(owner)).copied().unwrap_or_default();
    new.iter().filter(newly).collect()
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    #[test]
    fn owners_that_wait_already_are_not_asked_about() {
        let list = |text: &str| json::decode(text.as_bytes()).expect("JSON").as_array().expect("a list").to_vec();
        let new = list(
            r#"[{"uid":"1","blockOwnerDeletion":true},{"uid":"2","blockOwnerDeletion":true},{"uid":"3"},
                {"uid":"4","blockOwnerDeletion":true}]"#,
        );
        let old = list(r#"[{"uid":"1","blockOwnerDeletion":true},{"uid":"2","blockOwnerDeletion":false}]"#);
        let found: Vec<_> = newly_blocking(&new, &old).iter().filter_map(|owner| owner.str_at(&["uid"])).collect();
        assert_eq!(found, ["2", "4"]);
    }
}
