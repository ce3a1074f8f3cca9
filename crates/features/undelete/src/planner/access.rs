//! The objects that give access.

use std::collections::HashMap;

use apimachinery::{
    Value,
    fields::{items, text},
    meta::{GrRef, Status},
};

use crate::{
    object::{ACCOUNTS, Object, RBAC},
    present::Present,
    withdrawals::{AccessFate, AccessFates},
};

const BINDINGS: [GrRef<'static>; 2] = [GrRef::new(RBAC, "rolebindings"), GrRef::new(RBAC, "clusterrolebindings")];

/// Returns why an object comes back only with `--revive-access`, if it does.
pub(super) fn withdrawal(Object { place, content, .. }: &Object, fates: &AccessFates) -> Option<&'static str> {
    if !content.gives_access(place) {
        return None;
    }
    match fates.get(&place.key) {
        Some(AccessFate::Collected) => None,
        Some(AccessFate::Deleted) => Some("it may have been deleted to withdraw access"),
        Some(AccessFate::Narrowed) => Some("a later update may have withdrawn access"),
        Some(AccessFate::Unknown) | None => Some("the server's history does not show whether its access was withdrawn"),
    }
}

/// Describes the access that returns, including what the server's remaining bindings give to the accounts.
pub(super) async fn describe(present: &Present, returning: &[&Object]) -> Result<Vec<String>, Status> {
    let accounts = returning.iter().map(|object| &object.place).filter(|place| place.is(ACCOUNTS));
    let mut roles: HashMap<_, _> =
        accounts.map(|it| ((it.namespace.to_string(), it.name.to_string()), String::new())).collect();
    for resource in BINDINGS {
        let note = |binding: Value| {
            let own = text(&binding, &["metadata", "namespace"]);
            for subject in items(&binding, &["subjects"]).iter().filter(|it| text(it, &["kind"]) == "ServiceAccount") {
                let namespace = Some(text(subject, &["namespace"])).filter(|it| !it.is_empty()).unwrap_or(own);
                if let Some(roles) = roles.get_mut(&(namespace.to_owned(), text(subject, &["name"]).to_owned())) {
                    let scope = if own.is_empty() { "the cluster" } else { own };
                    *roles += &format!("; it is still bound to {} in {scope}", named(&binding, &["roleRef"]));
                }
            }
        };
        present.each(resource, note).await?;
    }
    let line = |Object { place, content, .. }: &Object| {
        if place.is(ACCOUNTS) {
            format!(
                "{place}: its unexpired tokens work again{}",
                roles[&(place.namespace.to_string(), place.name.to_string())]
            )
        } else if BINDINGS.iter().any(|resource| place.is(*resource)) {
            let binding = content.value();
            let subjects: Vec<_> = items(&binding, &["subjects"]).iter().map(|subject| named(subject, &[])).collect();
            format!("{place}: {} for {}", named(&binding, &["roleRef"]), subjects.join(", "))
        } else {
            place.to_string()
        }
    };
    Ok(returning.iter().copied().filter(|object| object.content.gives_access(&object.place)).map(line).collect())
}

/// Returns the kind and name of the reference at a path.
fn named(object: &Value, path: &[&str]) -> String {
    let reference = object.at(path).unwrap_or(&Value::Null);
    format!("{} {}", text(reference, &["kind"]), text(reference, &["name"]))
}
