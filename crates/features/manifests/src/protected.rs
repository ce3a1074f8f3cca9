//! The objects whose deletion destroys more than a manifest can bring back, and the owners that would take them along.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Value,
    codec::{json, scan},
    fields::{items, text},
    meta::{GroupKind, Meta, Status},
};

use crate::{client::Client, marks::reference};

const KINDS: [(&str, &str); 4] = [
    ("", "Namespace"),
    ("apiextensions.k8s.io", "CustomResourceDefinition"),
    ("", "PersistentVolume"),
    ("", "PersistentVolumeClaim"),
];

/// The UIDs of owners, each with the name of a protected object that it would take along.
pub(crate) type Owners = HashMap<String, String>;

pub(crate) fn is_protected(kind: &GroupKind) -> bool {
    KINDS.contains(&(kind.group.as_str(), kind.kind.as_str()))
}

/// Returns the direct and indirect owners of protected objects.
///
/// # Errors
/// One of these objects or owners cannot be read.
pub(crate) async fn owners(client: &Client) -> Result<Owners, Status> {
    // References, each with the namespace of its dependent and the protected object.
    let mut pending: Vec<(Value, String, String)> = Vec::new();
    for (group, kind) in KINDS {
        let Some((_, lister)) = client.stored(&GroupKind::new(group, kind))? else { continue };
        let snapshot = lister.current().await?;
        for object in lister.objects(&snapshot, "") {
            let (object, path) = (object?, ["metadata", "ownerReferences"]);
            let namespace = object.namespace().unwrap_or_default();
            for owner in scan::items(scan::field(&object.json(), &path).unwrap_or_default()) {
                let owner = json::decode(owner).map_err(Status::internal_error)?;
                pending.push((owner, namespace.to_owned(), named(kind, namespace, object.name())));
            }
        }
    }
    let (mut owners, mut visited) = (HashMap::new(), HashSet::new());
    while let Some((owner, namespace, protected)) = pending.pop() {
        let (uid, wanted) = (text(&owner, &["uid"]), reference(&owner, &namespace, text(&owner, &["name"])));
        owners.entry(uid.to_owned()).or_insert_with(|| protected.clone());
        // Not by UID alone: a reference with a wrong name must not hide the right one.
        if visited.insert((uid.to_owned(), json::encode(&wanted)))
            && let Some(live) = client.find(&wanted).await?
            && Meta::of(&live).uid() == uid
        {
            let (above, namespace) = (items(&live, &["metadata", "ownerReferences"]), Meta::of(&live).namespace());
            pending.extend(above.iter().map(|owner| (owner.clone(), namespace.to_owned(), protected.clone())));
        }
    }
    Ok(owners)
}

/// Returns what `status` and the log call an object.
pub(crate) fn named(kind: &str, namespace: &str, name: &str) -> String {
    if namespace.is_empty() { format!("{kind} {name}") } else { format!("{kind} {namespace}/{name}") }
}
