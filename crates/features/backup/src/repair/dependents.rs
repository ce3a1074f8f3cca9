//! Keeps the dependents of lost objects from being collected.
//!
//! Their references to lost owners move to an annotation. That holds for kube-controller-manager's collector too, and
//! lets an owner that is created again, with a new UID, adopt them.

use std::{collections::HashSet, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use apimachinery::{
    Value,
    codec::{json, protobuf},
    meta::Meta,
};
use kube_core::LOST_OWNER;
use storage::{
    Expect, KeyValue, Range, Store, compressed,
    embedded::{Embedded, EmbeddedOptions, Repaired},
    encrypt::{self, Encryption, EncryptionRules},
};

use super::owners::{Keys, Kinds};
use crate::{objects::decode, readable::Resources};

/// The number of values that are read at a time.
const PAGE: usize = 64;
/// How long KMS plugins may take to answer for the first time.
const KMS_TIMEOUT: Duration = Duration::from_secs(5);
const OWNERS: [&str; 2] = ["metadata", "ownerReferences"];
const WITHOUT_COLLECTOR: &str = "start with --controllers='*,-garbage-collector-controller'";

/// Marks the dependents of lost objects in the repaired store in `dir`, and returns the lines of the report.
pub(super) async fn keep(
    dir: PathBuf,
    prefix: String,
    encryption: Option<PathBuf>,
    repaired: Repaired,
) -> Result<Vec<String>> {
    // The report counts the objects that stay unreadable without the keys.
    let rules = EncryptionRules { kms_v1: true, reload: false };
    let encryption = encryption.and_then(|file| Encryption::load(&file, rules).ok());
    if let Some(encryption) = &encryption {
        let _ = encryption.wait_until_well(KMS_TIMEOUT).await;
    }
    let options = EmbeddedOptions { compaction_interval: Duration::ZERO, ..EmbeddedOptions::default() };
    let store = Embedded::open(&dir, options)?;
    let objects = Objects { store: store.clone(), encryption, resources: Resources::new(prefix.clone()), prefix };
    let hit = repaired.lost.is_empty().then(|| repaired.damaged.iter().map(|(key, _)| &**key).collect());
    let lines = objects.keep(hit).await;
    store.close().await;
    lines
}

/// The objects of a store.
struct Objects {
    store: Arc<dyn Store>,
    encryption: Option<Arc<Encryption>>,
    resources: Resources,
    prefix: String,
}

/// What a store has, and what it has lost.
struct Census {
    kinds: Kinds,
    uids: HashSet<String>,
    keys: HashSet<Arc<str>>,
    /// The keys of the objects that depend on others.
    dependents: Vec<Arc<str>>,
    /// The API groups whose objects are in other servers.
    aggregated: HashSet<String>,
    /// The objects that cannot be decrypted.
    unreadable: Keys,
    /// The objects that the damage has hit, unless it may have hit any.
    hit: Option<Keys>,
}

impl Census {
    fn is_hit(&self, key: &str) -> bool {
        self.hit.as_ref().is_none_or(|hit| hit.all.contains(key))
    }

    /// Returns whether an owner is gone, and the damage may be the reason.
    fn is_lost(&self, reference: &Value, namespace: &str) -> bool {
        let owner = self.kinds.owner(reference, namespace);
        let exists = self.uids.contains(reference.str_at(&["uid"]).unwrap_or_default());
        let may_be_hit = match &self.hit {
            Some(hit) => hit.may_have(&owner),
            None => !self.unreadable.may_have(&owner),
        };
        may_be_hit && !exists && !self.aggregated.contains(owner.group.as_str())
    }
}

impl Objects {
    /// `hit` has the keys that the damage has hit, if all are known.
    async fn keep(&self, hit: Option<Vec<&str>>) -> Result<Vec<String>> {
        let (mut census, mut lines) = (self.census().await?, Vec::new());
        if let Some(keys) = hit {
            let hit = census.hit.insert(Keys::default());
            for key in keys {
                hit.insert(key, &self.resources);
            }
        }
        for key in &census.dependents {
            let store = self.store_of(key);
            if let (Some(stored), _) = store.get(key).await? {
                lines.extend(self.keep_one(&*store, &stored, &census).await);
            }
        }
        if lines.iter().any(|line| line.starts_with("dependent")) {
            lines.push(format!(
                "The dependents are kept, and have the label {LOST_OWNER}. Create their owners again, or delete them."
            ));
        }
        let unreadable = census.unreadable.all.len();
        if unreadable > 0 {
            lines.push(format!(
                "at risk: {unreadable} objects cannot be decrypted, and are deleted if their owners were lost. Repair \
                 again with their keys or their KMS plugin, or {WITHOUT_COLLECTOR}"
            ));
        }
        Ok(lines)
    }

    async fn census(&self) -> Result<Census> {
        let mut census = Census {
            kinds: Kinds::new(self.prefix.clone()),
            uids: HashSet::new(),
            keys: HashSet::new(),
            dependents: Vec::new(),
            aggregated: HashSet::new(),
            unreadable: Keys::default(),
            hit: None,
        };
        let mut start = None;
        loop {
            let page = self.store.range(Range { prefix: self.prefix.clone(), start, limit: PAGE, at: None }).await?;
            let Some(last) = page.items.last() else { return Ok(census) };
            start = Some(format!("{}\0", last.key));
            for KeyValue { key, mut value, .. } in page.items {
                census.keys.insert(key.clone());
                let is_encrypted = encrypt::unconfigured(&value).is_some();
                if is_encrypted && let (Some(plain), _) = self.store_of(&key).get(&key).await? {
                    value = plain.value;
                }
                let Some(object) = decode(&value) else {
                    // Another server may read a compressed value, so its dependents have not lost their owner.
                    if is_encrypted || compressed::is_compressed(&value) {
                        census.unreadable.insert(&key, &self.resources);
                    }
                    continue;
                };
                census.uids.insert(Meta::of(&object).uid().to_owned());
                let resource = self.resources.of(&key);
                if resource == Some(("apiextensions.k8s.io", "customresourcedefinitions")) {
                    census.kinds.define(&object);
                }
                match resource {
                    // They expire, and a write would end that.
                    Some(("", "events")) => {}
                    Some(("apiregistration.k8s.io", _)) if object.str_at(&["spec", "service", "name"]).is_some() => {
                        census.aggregated.extend(object.str_at(&["spec", "group"]).map(str::to_owned));
                        census.dependents.push(key.clone());
                    }
                    _ if object.at(&OWNERS).is_some() || self.implied_owner(&key, &object).is_some() => {
                        census.dependents.push(key.clone());
                    }
                    _ => {}
                }
            }
        }
    }

    /// Marks an object if it has lost an owner, and then returns its line of the report.
    async fn keep_one(&self, store: &dyn Store, stored: &KeyValue, census: &Census) -> Option<String> {
        let (key, mut object) = (&stored.key, decode(&stored.value)?);
        let references = object.at(&OWNERS).and_then(Value::as_array).unwrap_or_default();
        let (lost, left): (Vec<_>, Vec<_>) =
            references.iter().cloned().partition(|owner| census.is_lost(owner, Meta::of(&object).namespace()));
        let shown = |owner: &Value| ["kind", "name"].map(|it| owner.str_at(&[it]).unwrap_or_default()).join(" ");
        let mut owners: Vec<String> = lost.iter().map(shown).collect();
        let is_lost = |owner: &String| !census.keys.contains(owner.as_str()) && census.is_hit(owner);
        let implied = self.implied_owner(key, &object).filter(is_lost);
        if let Some(claim) = implied.as_ref().filter(|_| self.resources.of(key) == Some(("", "persistentvolumes"))) {
            // kube-controller-manager would release the volume, and have its data deleted.
            object.set(&["spec", "persistentVolumeReclaimPolicy"], "Retain");
            owners.push(format!("{claim}; its reclaim policy is now Retain"));
        } else {
            owners.extend(implied);
        }
        if owners.is_empty() || Meta::of(&object).is_terminating() {
            return None;
        }
        object.set(&["metadata", "labels", LOST_OWNER], "true");
        if !lost.is_empty() {
            let noted = json::encode(&Value::from(lost));
            object.set(&["metadata", "annotations", LOST_OWNER], &*String::from_utf8_lossy(&noted));
            object.remove_at(&OWNERS);
            if !left.is_empty() {
                object.set(&OWNERS, left);
            }
        }
        let is_protobuf = compressed::unpack(&stored.value).is_ok_and(|plain| plain.starts_with(protobuf::MAGIC));
        let compact = is_protobuf.then(|| protobuf::encode(&object).ok()).flatten();
        let (value, owners) = (compact.unwrap_or_else(|| json::encode(&object)), owners.join(", "));
        Some(match store.put(key, value.into(), Expect::Revision(stored.mod_revision), None).await {
            Ok(_) => format!("dependent: {key}: it has lost {owners}"),
            Err(error) => {
                format!("at risk: {key}: it has lost {owners}, and cannot be written ({error}); {WITHOUT_COLLECTOR}")
            }
        })
    }

    /// Returns the key of the object without which a controller deletes this one, although no reference says so.
    fn implied_owner(&self, key: &str, object: &Value) -> Option<String> {
        let (meta, text) = (Meta::of(object), |path: &[&str]| object.str_at(path));
        let (path, namespace, name) = match self.resources.of(key)? {
            ("", "endpoints") => ("services/specs", meta.namespace(), meta.name()),
            ("", "secrets") if text(&["type"]) == Some("kubernetes.io/service-account-token") => {
                let account = text(&["metadata", "annotations", "kubernetes.io/service-account.name"])?;
                ("serviceaccounts", meta.namespace(), account)
            }
            ("", "persistentvolumes") if text(&["status", "phase"]) == Some("Bound") => {
                let claim = |member| text(&["spec", "claimRef", member]);
                ("persistentvolumeclaims", claim("namespace")?, claim("name")?)
            }
            _ => return None,
        };
        Some(format!("{}{path}/{namespace}/{name}", self.prefix))
    }

    /// Returns the store that decrypts and encrypts a key's values.
    fn store_of(&self, key: &str) -> Arc<dyn Store> {
        match self.encryption.as_ref().zip(self.resources.of(key)) {
            Some((encryption, (group, resource))) => encryption.wrap(self.store.clone(), group, resource),
            None => self.store.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Owners of one name: the key, apiVersion and kind of each, and the namespace of its dependent.
    const NAMESAKES: [[&str; 4]; 9] = [
        ["/p/deployments/a/app", "apps/v1", "Deployment", "a"],
        ["/p/deployments/b/app", "apps/v1", "Deployment", "b"],
        ["/p/secrets/a/app", "v1", "Secret", "a"],
        ["/p/services/specs/a/app", "v1", "Service", "a"],
        ["/p/minions/app", "v1", "Node", "a"],
        ["/p/example.com/services/a/app", "example.com/v1", "Service", "a"],
        ["/p/example.com/sites/app", "example.com/v2", "Site", "a"],
        ["/p/undefined.example.com/things/a/app", "undefined.example.com/v1", "Thing", "a"],
        ["/p/apiregistration.k8s.io/apiservices/app", "apiregistration.k8s.io/v1", "APIService", "a"],
    ];

    /// Returns the owners whose dependents are marked in a store that has no owner, except for an unreadable one.
    async fn reported_lost(hit: Option<Vec<&str>>, unreadable: Option<&str>) -> Vec<&'static str> {
        let (dir, prefix) = (tempfile::tempdir().unwrap(), "/p/".to_owned());
        let store = Embedded::open(dir.path(), EmbeddedOptions::default()).unwrap();
        let mut values = Vec::from_iter(unreadable.map(|key| (key.to_owned(), "k8s:enc:aescbc:v1:lost:data".into())));
        for [kind, plural, scope] in [["Service", "services", "Namespaced"], ["Site", "sites", "Cluster"]] {
            let crd = json!({"spec": {"group": "example.com", "names": {"plural": plural}, "scope": scope},
                "status": {"acceptedNames": {"kind": kind}}});
            values.push((format!("/p/apiextensions.k8s.io/customresourcedefinitions/{plural}"), crd.to_string()));
        }
        let dependent = |n: usize| format!("/p/configmaps/{}/{n}", NAMESAKES[n][3]);
        for (n, [_, api_version, kind, namespace]) in NAMESAKES.iter().enumerate() {
            let owner = json!({"apiVersion": api_version, "kind": kind, "name": "app", "uid": n.to_string()});
            let object = json!({"metadata": {"namespace": namespace, "ownerReferences": [owner]}});
            values.push((dependent(n), object.to_string()));
        }
        for (key, value) in values {
            store.put(&key, value.into(), Expect::Absent, None).await.unwrap();
        }
        let objects =
            Objects { store: store.clone(), encryption: None, resources: Resources::new(prefix.clone()), prefix };
        let report = objects.keep(hit).await.unwrap().concat();
        store.close().await;
        let marked = (0..NAMESAKES.len()).filter(|n| report.contains(&format!("dependent: {}:", dependent(*n))));
        marked.map(|n| NAMESAKES[n][0]).collect()
    }

    #[tokio::test]
    async fn damaged_namesake_is_not_the_owner() {
        for [key, ..] in NAMESAKES {
            assert_eq!(reported_lost(Some(vec![key]), None).await, [key]);
        }
    }

    #[tokio::test]
    async fn unreadable_namesake_does_not_hide_a_lost_owner() {
        for [key, ..] in NAMESAKES {
            let others: Vec<_> = NAMESAKES.iter().map(|owner| owner[0]).filter(|other| *other != key).collect();
            assert_eq!(reported_lost(None, Some(key)).await, others);
        }
    }
}
